//! What a node has promised still holds after a crash on a full device.

use std::time::Duration;

use ferrokit_client::Transact;
use ferrokit_engine::Clock;
use ferrokit_proto::v1::Reason;

use crate::idempotence::{append, send};
use crate::process::PATIENCE;
use crate::support::{Served, reason};

const ENGINES: [&str; 2] = ["logmap:/data?data_limit=4KiB", "logmap:/data"];

async fn fill_store(served: &Served) {
    let client = served.client().await;
    served.machine.set_capacity_bytes(served.machine.used_bytes() + (64 << 10));
    let mut key = 0_u32;
    for bytes in [50_000, 1000, 0] {
        while client.set(key.to_le_bytes(), vec![7; bytes]).await.is_ok() {
            key += 1;
        }
    }
}

#[tokio::test]
async fn no_read_timestamp_is_used_by_two_runs() {
    for engine in ENGINES {
        let mut served = Served::new(engine);
        let mut last = 0;
        for run in 0..3 {
            let txn = served.client().await.begin().await.unwrap();
            let timestamp = txn.read_timestamp().await.unwrap();
            assert!(timestamp > last, "{engine}, run {run}");
            last = timestamp;
            if run == 0 {
                fill_store(&served).await;
            }
            served = served.after_power_loss();
        }
    }
}

#[tokio::test]
async fn an_id_whose_record_was_removed_stays_refused_when_the_clock_returns() {
    for engine in ENGINES {
        let served = Served::new(engine);
        let now = served.machine.clock().now();
        let request = append(&served, false).await;
        send(&served, &request).await.unwrap();
        fill_store(&served).await;
        let removal = async {
            while send(&served, &request).await.is_ok() {
                served.machine.clock().advance(Duration::from_secs(60));
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(PATIENCE, removal).await.unwrap();
        served.machine.clock().set_wall(now);
        let served = served.after_power_loss();
        assert_eq!(reason(send(&served, &request).await), Reason::IdExpired, "{engine}");
    }
}
