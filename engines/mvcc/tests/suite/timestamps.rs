//! Timestamps that come from outside, prepared transactions, and restarts.

use ferrokit_engine::*;
use ferrokit_mvcc::{BeginOptions, Mvcc, MvccOptions, MvccTransaction};

use crate::common::*;

fn writing(engine: &Mvcc, key: &[u8]) -> MvccTransaction {
    let mut transaction = start(engine, BeginOptions::default());
    transaction.put(KS, key, b"new", None).unwrap();
    transaction
}

fn begin_at(engine: &Mvcc, timestamp: u64) -> Op<'_, MvccTransaction> {
    Op::start(engine.begin_with(BeginOptions::default().timestamp(Sequence(timestamp))))
}

#[test]
fn commits_and_reads_take_timestamps_from_outside() {
    for Bench { engine, .. } in both() {
        let read = |at| {
            begin_at(&engine, at).wait().map(|it| get(&it, b"k").is_some()).map_err(|it| it.kind())
        };
        let commit = |at| {
            block_on(writing(&engine, b"k").commit_at(Sequence(at), WRITE))
                .map(drop)
                .map_err(|it| it.kind())
        };
        let history = block_on(engine.keep_history()).unwrap();
        assert_eq!(
            [50, 50, u64::MAX].map(commit),
            [Ok(()), Err(ErrorKind::Conflict), Err(ErrorKind::InvalidArgument)]
        );
        assert_eq!([49, 50, 60].map(read), [Ok(false), Ok(true), Err(ErrorKind::InvalidArgument)]);
        block_on(engine.advance_to(Sequence(60))).unwrap();
        drop(history);
        assert_eq!([49, 60].map(read), [Err(ErrorKind::NotFound), Ok(true)]);
    }
}

#[test]
fn a_prepared_transaction_stays_valid_and_later_views_wait_for_it() {
    for (Bench { engine, .. }, commits) in
        [true, false].into_iter().flat_map(|it| both().map(|bench| (bench, it)))
    {
        let transaction = writing(&engine, b"written");
        let reader = writing(&engine, b"x");
        assert_eq!((get(&transaction, b"read"), get(&reader, b"written")), (None, None));
        let prepared = block_on(transaction.prepare()).unwrap();
        let first = prepared.timestamp().0;
        expect_conflict(Box::new(reader));
        for key in [&b"read"[..], b"written"] {
            assert_eq!(engine.delete(KS, key, &WRITE).wait().unwrap_err().kind(), ErrorKind::Busy);
        }
        assert_eq!(engine.clear_keyspace(KS, &WRITE).wait().unwrap_err().kind(), ErrorKind::Busy);
        let mut before = engine.snapshot();
        (0..9).for_each(|n| put(&engine, &[n], b""));
        let mut after = engine.snapshot();
        assert!(poll(&mut before).is_pending() && poll(&mut after).is_pending());
        match commits {
            true => drop(block_on(prepared.commit_at(Sequence(first + 5), WRITE)).unwrap()),
            false => drop(prepared),
        }
        assert_eq!(
            [before, after].map(|it| get(&*it.wait().unwrap(), b"written").is_some()),
            [false, commits]
        );
        put(&engine, b"read", b"");
    }
}

#[test]
fn timestamps_rise_across_restarts_even_if_they_were_ahead_of_the_clock() {
    for has_headers in [false, true] {
        let Bench { machine, inner, .. } = over_memory(MvccOptions::default());
        let open = || {
            if has_headers {
                wrap(&machine, &inner, MvccOptions::default())
            } else {
                transparent(&machine, &inner)
            }
        };
        let mut last =
            block_on(writing(&open(), b"k").commit_at(Sequence(3 << 61), WRITE)).unwrap();
        for _ in 0..3 {
            let next = block_on(writing(&open(), b"k").commit_with(WRITE)).unwrap();
            assert!(next.timestamp > last.timestamp);
            last = next;
        }
    }
}

#[test]
fn the_timestamp_of_an_inner_snapshot_names_no_later_state() {
    let Bench { machine, inner, .. } = over_memory(MvccOptions::default());
    let engine = transparent(&machine, &inner);
    let view = start(&engine, BeginOptions::default().read_only());
    put(&engine, b"k", b"");
    let again = begin_at(&engine, view.read_timestamp().0).wait();
    assert_eq!(again.map(drop).unwrap_err().kind(), ErrorKind::NotFound);
}
