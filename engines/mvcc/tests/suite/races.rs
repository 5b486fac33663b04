//! Views beside writers on other threads, while the tracking of writes begins and ends.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use ferrokit_engine::*;
use ferrokit_mvcc::Mvcc;

use crate::common::*;

fn number(reader: &dyn KvRead, keyspace: u32, key: &[u8]) -> u64 {
    get_in(reader, KeyspaceId(keyspace), key)
        .map_or(0, |it| String::from_utf8(it).unwrap().parse().unwrap())
}

/// Ends the writers also if the reader panics.
struct Stop<'s>(&'s AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

fn race(engine: &Mvcc) {
    let is_over = AtomicBool::new(false);
    let added = AtomicU64::new(0);
    let write = || {
        while !is_over.load(SeqCst) {
            block_on(engine.incr(KS, b"n", 1, &WRITE)).unwrap();
            let count = added.fetch_add(1, SeqCst);
            let mut batch = WriteBatch::new();
            let text = count.to_string();
            batch.put(KeyspaceId(1), b"a", text.as_bytes(), None).put(
                KeyspaceId(1),
                b"b",
                text.as_bytes(),
                None,
            );
            engine.write(&batch, &WRITE).wait().unwrap();
            if count.is_multiple_of(32) {
                engine.swap_keyspaces(KeyspaceId(1), KeyspaceId(2), &WRITE).wait().unwrap();
            }
        }
    };
    std::thread::scope(|scope| {
        let _stop = Stop(&is_over);
        let writers = [scope.spawn(write), scope.spawn(write)];
        for round in 0..600 {
            let pause_until = added.load(SeqCst) + if round % 100 == 0 { 1100 } else { 0 };
            while added.load(SeqCst) < pause_until && !writers[0].is_finished() {
                std::thread::yield_now();
            }
            let at_least = added.load(SeqCst);
            let mut transaction = begin(engine, Isolation::Serializable);
            let count = number(&*transaction, 0, b"n");
            if round % 2 == 1 {
                let first = number(&*transaction, 1, b"a").to_string();
                // A sweep of hybridlog becomes slow as the rewritten records pile up.
                if round < 10 || engine.capabilities().ordered {
                    assert!(
                        sweep(&*transaction, KeyspaceId(1))
                            .values()
                            .all(|it| it == first.as_bytes())
                    );
                }
                assert_eq!(number(&*transaction, 1, b"b").to_string(), first);
            }
            assert!(count >= at_least && count == number(&*transaction, 0, b"n"));
            transaction.put(KS, b"n", (count + 1).to_string().as_bytes(), None).unwrap();
            added.fetch_add(commit(transaction).is_ok().into(), SeqCst);
        }
    });
    assert_eq!(number(engine, 0, b"n"), added.into_inner());
}

#[test]
fn no_view_changes_and_no_update_is_lost() {
    both().into_iter().for_each(|bench| race(&bench.engine));
    both().into_iter().for_each(|bench| race(&transparent(&bench.machine, &bench.inner)));
}
