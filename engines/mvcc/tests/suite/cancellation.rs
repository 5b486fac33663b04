//! Operations beside a write that the inner engine has not applied yet.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use ferrokit_engine::*;
use ferrokit_memory::{MemoryConfig, MemoryEngine};
use ferrokit_mvcc::{Mvcc, MvccOptions, ViewOptions};
use ferrokit_storage::sim::SimMachine;

use crate::common::*;

/// An engine whose puts, batches and swaps wait until the test lets them pass.
struct Slow {
    inner: Arc<dyn KvEngine>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    is_slow: bool,
    /// The ticket that reads return.
    seen: CommitTicket,
}

impl Slow {
    fn set_slow(&self, is_slow: bool) {
        self.state.lock().unwrap().is_slow = is_slow;
    }

    fn enqueue(&self, batch: WriteBatch) -> Op<'_, Written> {
        self.delay(move || self.inner.write(&batch, &WRITE).wait())
    }

    fn delay<'a>(&'a self, write: impl Fn() -> Result<Written> + Send + 'a) -> Op<'a, Written> {
        Op::start(poll_fn(move |_| match self.state.lock().unwrap().is_slow {
            true => Poll::Pending,
            false => Poll::Ready(write()),
        }))
    }
}

impl KvRead for Slow {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        let ticket = self.state.lock().unwrap().seen;
        self.inner.get_with(keyspace, key, options, visit).map(move |seen| Seen { ticket, ..seen })
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.inner.get_many_with(keyspace, keys, options, visit)
    }

    fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) -> bool {
        self.inner.prefetch(keyspace, keys)
    }

    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        self.inner.sweep(keyspace, cursor, budget, options, visit)
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        None
    }
}

impl KvEngine for Slow {
    fn put<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
        _: &WriteOptions,
    ) -> Op<'a, Written> {
        let mut batch = WriteBatch::new();
        batch.put(keyspace, key, value, expire_at);
        self.enqueue(batch)
    }

    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
    ) -> Op<'a, Written> {
        self.inner.delete(keyspace, key, options)
    }

    fn update<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &WriteOptions,
        change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written> {
        self.inner.update(keyspace, key, options, change)
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, _: &WriteOptions) -> Op<'a, Written> {
        self.enqueue(batch.clone())
    }

    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()> {
        self.inner.committed(ticket)
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        self.inner.sync(level)
    }

    fn clear_keyspace(&self, keyspace: KeyspaceId, options: &WriteOptions) -> Op<'_, Written> {
        self.inner.clear_keyspace(keyspace, options)
    }

    fn swap_keyspaces(&self, a: KeyspaceId, b: KeyspaceId, _: &WriteOptions) -> Op<'_, Written> {
        self.delay(move || self.inner.swap_keyspaces(a, b, &WRITE).wait())
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        self.inner.keyspace_len(keyspace)
    }

    fn capabilities(&self) -> &Capabilities {
        self.inner.capabilities()
    }

    fn stats(&self) -> Stats {
        self.inner.stats()
    }

    fn close(&self) -> Op<'_, ()> {
        self.inner.close()
    }

    fn as_bulk(&self) -> Option<&dyn Bulk> {
        self.inner.as_bulk()
    }

    fn as_snapshots(&self) -> Option<&dyn Snapshots> {
        None
    }

    fn as_checkpoint(&self) -> Option<&dyn Checkpoint> {
        None
    }

    fn as_changes(&self) -> Option<&dyn Changes> {
        None
    }

    fn as_transactions(&self) -> Option<&dyn Transactions> {
        None
    }
}

/// Both layouts, each with the key `k`.
fn open() -> [(Arc<Slow>, Arc<Mvcc>); 2] {
    open_on(&SimMachine::new(1))
}

fn open_on(machine: &SimMachine) -> [(Arc<Slow>, Arc<Mvcc>); 2] {
    [true, false].map(|has_headers| {
        let inner = MemoryEngine::open(&machine.host(), MemoryConfig::default()).unwrap();
        let slow = Arc::new(Slow { inner, state: Mutex::default() });
        let options = MvccOptions { clock: machine.host().env.clock, ..MvccOptions::default() };
        let engine = match has_headers {
            true => Mvcc::new(slow.clone(), options).unwrap(),
            false => {
                Mvcc::transparent(slow.clone(), options, ViewOptions::default(), None).unwrap()
            }
        };
        put(&engine, b"k", b"old");
        slow.set_slow(true);
        (slow, engine)
    })
}

#[test]
fn the_first_view_waits_for_direct_writes_also_after_earlier_views() {
    for (slow, engine) in open() {
        for _ in 0..2 {
            slow.set_slow(true);
            let write = engine.put(KS, b"k", b"new", None, &WRITE);
            let mut view = engine.begin(&TransactionOptions::default());
            assert!(poll(&mut view).is_pending());
            slow.set_slow(false);
            write.wait().unwrap();
            assert_eq!(get(&*view.wait().unwrap(), b"k").unwrap(), b"new");
            (0..3000).for_each(|_| put(&engine, b"k", b"old"));
        }
    }
}

#[test]
fn only_a_later_read_of_its_key_waits_for_a_tracked_write() {
    for is_dropped in [false, true] {
        for (slow, engine) in open() {
            let earlier = begin(&engine, Isolation::Serializable);
            let write = engine.put(KS, b"k", b"new", None, &WRITE);
            let later = begin(&engine, Isolation::Serializable);
            assert_eq!(
                (get(&*earlier, b"k").unwrap(), get(&*later, b"other")),
                (b"old".to_vec(), None)
            );
            let options = ReadOptions::default();
            let start = SweepCursor::start();
            assert!(poll(&mut later.get_with(KS, b"k", &options, &mut |_| {})).is_pending());
            assert!(poll(&mut engine.get_with(KS, b"k", &options, &mut |_| {})).is_pending());
            assert!(poll(&mut engine.sweep(KS, &start, 9, &options, &mut |_, _| {})).is_pending());
            assert!(poll(&mut later.sweep(KS, &start, 9, &options, &mut |_, _| {})).is_pending());
            assert!(
                poll(&mut earlier.watch(KS, b"k")).is_pending()
                    && poll(&mut engine.snapshot()).is_pending()
            );
            slow.set_slow(false);
            if is_dropped {
                drop(write)
            } else {
                _ = write.wait().unwrap()
            }
            put(&engine, b"k", b"newest");
            assert_eq!(get(&*earlier, b"k").unwrap(), b"old");
            assert_eq!(get(&*later, b"k").unwrap(), if is_dropped { b"old" } else { b"new" });
        }
    }
}

#[test]
fn reads_and_watches_that_are_not_polled_hold_up_no_writer() {
    for (slow, engine) in open() {
        let earlier = begin(&engine, Isolation::Serializable);
        let write = engine.put(KS, b"k", b"new", None, &WRITE);
        let later = begin(&engine, Isolation::Serializable);
        let options = ReadOptions::default();
        let start = SweepCursor::start();
        let mut visit = |entry: Entry<'_>| assert_eq!(entry.value, b"new");
        let mut ignore = |_: &[u8], _: Entry<'_>| {};
        let mut watch = earlier.watch(KS, b"k");
        let mut read = later.get_with(KS, b"k", &options, &mut visit);
        let mut sweep = engine.sweep(KS, &start, 9, &options, &mut ignore);
        assert!(poll(&mut watch).is_pending());
        slow.set_slow(false);
        write.wait().unwrap();
        assert!(engine.put(KS, b"k", b"newest", None, &WRITE).is_ready());
        assert!(poll(&mut watch).is_ready() && poll(&mut sweep).is_ready());
        assert!(matches!(poll(&mut read), Poll::Ready(Ok(Seen { found: 1, .. }))));
    }
}

#[test]
fn a_read_entry_that_expires_while_the_commit_waits_is_a_conflict() {
    let machine = SimMachine::new(1);
    for (slow, engine) in open_on(&machine) {
        slow.set_slow(false);
        engine.put(KS, b"n", &[10], Some(machine.clock().now().plus(10)), &WRITE).wait().unwrap();
        let mut transaction = begin(&engine, Isolation::Serializable);
        assert_eq!(get(&*transaction, b"n").unwrap(), [10]);
        transaction.mutate(KS, b"n", Mutation::Add, &[1]).unwrap();
        transaction.mutate(KS, b"k", Mutation::Append, b"!").unwrap();
        slow.set_slow(true);
        let write = engine.put(KS, b"k", b"new", None, &WRITE);
        let commit = transaction.commit(&WRITE);
        machine.clock().advance(Duration::from_millis(10));
        slow.set_slow(false);
        write.wait().unwrap();
        assert_eq!(commit.wait().unwrap_err().kind(), ErrorKind::Conflict);
        assert_eq!(get(&*engine, b"n"), None);
    }
}

#[test]
fn a_view_waits_for_a_swap_and_refuses_its_keyspaces_if_it_is_dropped() {
    for is_dropped in [false, true] {
        for (slow, engine) in open() {
            let view = engine.snapshot().wait().unwrap();
            let options = ReadOptions::default();
            let swap = engine.swap_keyspaces(KS, KeyspaceId(1), &WRITE);
            let mut visit = |entry: Entry<'_>| assert_eq!(entry.value, b"old");
            let read = view.get_with(KS, b"k", &options, &mut visit);
            assert!(!read.is_ready());
            slow.set_slow(false);
            if is_dropped {
                drop(swap);
                assert_eq!(read.wait().unwrap_err().kind(), ErrorKind::Conflict);
                assert_eq!(get(&*engine.snapshot().wait().unwrap(), b"k").unwrap(), b"old");
            } else {
                swap.wait().unwrap();
                assert_eq!(read.wait().unwrap().found, 1);
            }
            assert_eq!(get_in(&*view, KeyspaceId(2), b"k"), None);
        }
    }
}

#[test]
fn writes_and_commits_return_the_ticket_of_what_they_saw() {
    for (slow, engine) in open() {
        let seen = CommitTicket::at(77, Durability::Synced);
        *slow.state.lock().unwrap() = State { is_slow: false, seen };
        let transaction = begin(&engine, Isolation::Serializable);
        let options = WRITE.applied().reporting_existed();
        let written = engine.put(KS, b"k", b"", None, &options).wait().unwrap();
        assert_eq!((written.existed, written.ticket), (Some(true), seen));
        let written = engine.delete(KS, b"absent", &options).wait().unwrap();
        assert_eq!((written.existed, written.ticket), (Some(false), seen));
        // Now only the older version has that ticket.
        slow.state.lock().unwrap().seen = CommitTicket::NONE;
        transaction.get_with(KS, b"k", &ReadOptions::APPLIED, &mut |_| {}).wait().unwrap();
        assert_eq!(transaction.commit(&options).wait().unwrap().ticket, seen);
    }
}

#[test]
fn the_timestamp_does_not_advance_during_a_commit_of_versionstamped_keys() {
    for (slow, engine) in open() {
        let mut transaction = begin(&engine, Isolation::Serializable);
        transaction.put_versionstamped(KS, &[0; 10], b"", None, StampAt::Key(0)).unwrap();
        let commit = transaction.commit(&WRITE);
        let mut advance = Op::start(engine.advance_to(Sequence(engine.last_timestamp().0 + 1)));
        let mut ingest = engine.ingest(KS);
        assert!(poll(&mut advance).is_pending() && poll(&mut ingest).is_pending());
        slow.set_slow(false);
        commit.wait().unwrap();
        advance.wait().unwrap();
        ingest.wait().unwrap();
    }
}

#[test]
fn a_commit_dropped_after_its_engine_holds_nothing() {
    for (slow, engine) in open() {
        let mut transaction = begin(&engine, Isolation::Serializable);
        transaction.put(KS, b"k", b"v", None).unwrap();
        let mut commit = transaction.commit(&WRITE);
        assert!(poll(&mut commit).is_pending());
        drop((engine, commit));
        assert_eq!(Arc::strong_count(&slow), 1, "the inner engine stays open for ever");
    }
}

#[test]
fn an_inner_engine_without_edit_batches_gets_whole_values() {
    let [(slow, engine), _] = open();
    slow.set_slow(false);
    let mut batch = EditBatch::new();
    batch.edit(KS, b"k", Edit::new().write(1, b"d").splices(), None).writes.delete(KS, b"other");
    engine.write_edits(&batch, &WRITE).wait().unwrap();
    assert_eq!(get(&*engine, b"k").unwrap(), b"odd");
}
