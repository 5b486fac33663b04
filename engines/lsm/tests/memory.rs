//! The memory of the process stays within the budget.

#![cfg(target_os = "linux")]
#![expect(clippy::unwrap_used, reason = "a test")]

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ferrokit_engine::{Durability, KeyspaceId, KvEngine, KvEngineExt, WriteOptions, block_on};
use ferrokit_lsm::{LsmConfig, LsmEngine};
use ferrokit_storage::{Host, IoBackend};
use ferrokit_testing::effort;

const MEMORY: WriteOptions = WriteOptions::with_durability(Durability::Memory);
const BUDGET: u64 = 64 << 20;

/// The resident memory of the process that is not backed by a file.
fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("RssAnon:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() << 10
}

fn key(number: u64) -> [u8; 8] {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes()
}

#[test]
fn the_process_keeps_within_the_budget() {
    let directory = format!("{}/memory-{}", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    let host = Host::system(IoBackend::Auto).unwrap();
    let before = resident_bytes();
    let engine =
        LsmEngine::open(&host, LsmConfig::new(directory.as_str()).with_memory(BUDGET)).unwrap();
    let entries = effort(400_000, 600_000);
    let most = AtomicU64::new(0);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                most.fetch_max(resident_bytes(), Ordering::Relaxed);
                block_on(host.env.timer.sleep(Duration::from_micros(200)));
            }
        });
        for number in 0..entries {
            let key = key(number);
            engine.put(KeyspaceId::DEFAULT, &key, &[7; 200], None, &MEMORY).wait().unwrap();
        }
        for number in (0..entries).step_by(3) {
            assert!(host.wait(engine.get(KeyspaceId::DEFAULT, &key(number))).unwrap().is_some());
        }
        is_done.store(true, Ordering::Relaxed);
    });
    engine.close().wait().unwrap();
    drop(engine);
    host.fs.remove_dir_all(&directory).unwrap();
    let most = most.into_inner() - before;
    assert!(most <= BUDGET + BUDGET / 10, "{most} bytes of {BUDGET}");
    assert!(most >= BUDGET / 2, "the budget is made use of");
}
