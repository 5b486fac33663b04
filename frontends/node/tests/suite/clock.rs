//! Clocks that are wrong for a while, and timestamps that pass through a double.

use std::time::Duration;

use ferrokit_client::{Transact, Txn};
use ferrokit_engine::{Clock, UnixMillis};
use ferrokit_proto::v1::{CommitRequest, GetReadVersionRequest, GetRequest, Reason};
use ferrokit_storage::sim::SimMachine;

use crate::idempotence::{append, send};
use crate::process::PATIENCE;
use crate::support::{LSM, Served, config, default, reason};

const MINUTE_MS: u64 = 60_000;
const YEAR_MS: u64 = 365 * 24 * 60 * MINUTE_MS;
/// Where a store that counts nanoseconds is in 2026.
const LONG_TIMESTAMP: u64 = 1_790_000_000_000_000_001;

/// Commits with an id, and lets time pass until the node has removed its record.
async fn forgotten_commit(served: &Served) -> CommitRequest {
    let request = append(served, false).await;
    send(served, &request).await.unwrap();
    let removal = async {
        while send(served, &request).await.is_ok() {
            served.machine.clock().advance(Duration::from_secs(60));
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, removal).await.unwrap();
    request
}

/// Writes and reads, with each read timestamp rounded to a double. Returns the last timestamp.
async fn read_through_doubles(served: &Served) -> u64 {
    let client = served.client().await;
    let mut stub = served.stub();
    let mut read_timestamp = 0;
    for value in 0..20 {
        client.set("a", [value]).await.unwrap();
        let answer = stub.get_read_version(GetReadVersionRequest::default()).await.unwrap();
        read_timestamp = answer.into_inner().read_timestamp as f64 as u64;
        client.set("a", "later").await.unwrap();
        let read = stub.get(GetRequest { key: "a".into(), read_timestamp, ..default() }).await;
        assert_eq!(read.unwrap().into_inner().value.unwrap()[..], [value]);
    }
    read_timestamp
}

#[tokio::test]
async fn a_copy_finds_its_outcome_after_the_clock_was_ahead() {
    for restarts in [false, true] {
        let mut served = Served::new(LSM);
        let now = served.machine.clock().now();
        let request = append(&served, false).await;
        let stamp = send(&served, &request).await.unwrap();
        for time in [now.plus(10 * MINUTE_MS), now] {
            served.machine.clock().set_wall(time);
            if restarts {
                served = served.after_power_loss();
            }
            assert_eq!(send(&served, &request).await.unwrap(), stamp);
        }
        assert_eq!(served.client().await.get("log").await.unwrap().unwrap(), "x");
    }
}

#[tokio::test]
async fn a_forgotten_id_stays_refused_when_the_clock_returns_and_new_ones_work() {
    let check = async |engine| {
        let mut served = Served::new(engine);
        let now = served.machine.clock().now();
        let request = forgotten_commit(&served).await;
        for _ in 0..2 {
            served.machine.clock().set_wall(now);
            assert_eq!(reason(send(&served, &request).await), Reason::IdExpired, "{engine}");
            send(&served, &append(&served, true).await).await.unwrap();
            let client = served.client().await;
            client.run_transaction(|txn| async move { txn.set("a", "").await }).await.unwrap();
            served = served.after_power_loss();
        }
        assert_eq!(served.client().await.get("log").await.unwrap().unwrap(), "xxx");
    };
    tokio::join!(check(LSM), check("logmap:/data"), check("hybridlog:/data?memory=32MiB"));
}

#[tokio::test]
async fn ids_have_the_right_time_again_after_a_long_run_with_a_wrong_clock() {
    let served = Served::new("memory:");
    let now = served.machine.clock().now();
    served.machine.clock().set_wall(now.plus(80 * YEAR_MS));
    forgotten_commit(&served).await;
    served.machine.clock().set_wall(now);
    assert_eq!(served.client().await.status().await.unwrap().time_ms, now.0);
    send(&served, &append(&served, true).await).await.unwrap();
}

#[tokio::test]
async fn timestamps_are_below_2_to_the_53_whatever_the_clock_says() {
    for years in [56, 136, 3000] {
        let machine = SimMachine::new(1);
        machine.clock().set_wall(UnixMillis(years * YEAR_MS));
        assert!(read_through_doubles(&Served::on(machine, config(LSM))).await < 1 << 53);
    }
}

#[tokio::test]
async fn long_timestamps_keep_rising_and_survive_a_double() {
    let mut served = Served::new(LSM);
    let mut last = LONG_TIMESTAMP;
    served.client().await.advance_timestamps(last).await.unwrap();
    for _ in 0..2 {
        let next = read_through_doubles(&served).await;
        assert!(next > last);
        last = next;
        served = served.after_power_loss();
    }
}

#[tokio::test]
async fn the_timestamp_of_any_backup_is_accepted_by_a_node_with_the_right_clock() {
    let machine = SimMachine::new(1);
    machine.clock().set_wall(UnixMillis(3000 * YEAR_MS));
    let source = Served::on(machine, config(LSM));
    source.client().await.advance_timestamps(LONG_TIMESTAMP).await.unwrap();
    let source = source.after_power_loss();
    let txn = source.client().await.begin().await.unwrap();
    let timestamp = txn.read_timestamp().await.unwrap();
    let target = Served::new(LSM);
    target.client().await.advance_timestamps(timestamp).await.unwrap();
    assert!(read_through_doubles(&target).await > timestamp);
}
