use ferrokit_storage::sim::SimMachine;
use futures_util::FutureExt;

use super::*;

fn store() -> Store {
    let host = SimMachine::new(1).threaded_host();
    Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env)
}

/// Some are too long for the ring.
fn commit_of(number: u64) -> Vec<u8> {
    number.to_be_bytes().repeat(if number.is_multiple_of(500) { 1000 } else { 1 })
}

fn fails(number: u64) -> bool {
    number % 7 == 3
}

async fn append(store: &Store, log: &Log, count: usize) {
    for _ in 0..count {
        let number = log.reserve(store.now());
        let mut batch = WriteBatch::new();
        log.add_to(store, number, &mut commit_of(number), &mut batch).unwrap();
        if !fails(number) {
            store.write_beside(&batch).await.unwrap();
        }
        // A write can report a failure and yet take effect.
        log.end(number, !fails(number) && number % 7 != 4);
    }
}

async fn assert_has(store: &Store, log: &Log, mut numbers: std::ops::Range<u64>) {
    while !numbers.is_empty() {
        let read = log.read(store, numbers.start).await.unwrap();
        assert!(read.numbers.start == numbers.start && !read.numbers.is_empty());
        assert!(read.iter().eq(read.numbers.clone().filter(|it| !fails(*it)).map(commit_of)));
        numbers.start = read.numbers.end;
    }
}

#[tokio::test]
async fn commits_outlive_packing_and_restarts_until_they_are_acknowledged() {
    let store = store();
    let mut log = Log::open(&store).await.unwrap();
    for (end, acknowledged) in [(5000, 10), (10_000, 3000)] {
        append(&store, &log, 5000).await;
        assert_has(&store, &log, acknowledged..end).await;
        log.maintain(&store, acknowledged, u64::MAX).await.unwrap();
        log = Log::open(&store).await.unwrap();
        assert_has(&store, &log, acknowledged..end - 1).await;
    }
    log.maintain(&store, 0, 60_000).await.unwrap();
    assert!((30_000..=60_000).contains(&log.bytes()));
    assert!(log.read(&store, 3000).await.unwrap().numbers.start > 3000);
    log.maintain(&store, log.next(), u64::MAX).await.unwrap();
    log.empty_ring(&store).await.unwrap();
    assert_eq!(log.bytes(), 0);
    assert_eq!(store.engine().keyspace_len(REGION).await.unwrap().entries, 1);
}

#[tokio::test]
async fn a_commit_under_way_holds_back_the_later_ones() {
    let store = store();
    let log = Log::open(&store).await.unwrap();
    let open = log.reserve(store.now());
    append(&store, &log, 2).await;
    log.maintain(&store, 3, 0).await.unwrap();
    let mut waiting = pin!(log.wait_for(0));
    assert!(waiting.as_mut().now_or_never().is_none());
    assert!(log.read(&store, 0).await.unwrap().numbers.is_empty());
    log.end(open, false);
    assert!(waiting.now_or_never().is_some());
    assert_eq!(log.read(&store, 0).await.unwrap().iter().count(), 2);
}
