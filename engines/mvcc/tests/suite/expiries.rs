//! The index of expiries with headers: beside views, and in stores that were written without it.

use std::ops::Range;
use std::sync::{Arc, Mutex};

use ferrokit_engine::expiries::Remover;
use ferrokit_engine::partitions::shifted_view;
use ferrokit_engine::*;
use ferrokit_mvcc::{BeginOptions, Mvcc, MvccOptions};
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::common::{KS, WRITE, begin, get, poll, start, stat, wrap};

const DURABLE: [&str; 4] = ["lsm", "hybridlog", "dash", "logmap"];
const OTHER: KeyspaceId = KeyspaceId(1);
/// Where the inner engine has the entries of `KS`.
const INNER_KS: KeyspaceId = KeyspaceId(2);
const SOON: UnixMillis = UnixMillis(3_000_000_000_000);

#[derive(Default)]
struct Reports(Mutex<Vec<u8>>);

impl ExpiryListener for Reports {
    fn expired(&self, _: KeyspaceId, key: &[u8]) {
        self.0.lock().unwrap().extend(key);
    }

    fn needs_every_expiry(&self) -> bool {
        true
    }
}

/// Its keys are single bytes.
struct Store {
    name: &'static str,
    machine: SimMachine,
    inner: Arc<dyn KvEngine>,
    engine: Arc<Mvcc>,
    reports: Arc<Reports>,
}

impl Store {
    fn open(name: &'static str, machine: SimMachine) -> Self {
        println!("over {name}");
        let inner = crate::engines::open(&machine.host(), name, "data").unwrap();
        let engine = wrap(&machine, &inner, MvccOptions::default());
        let reports = Arc::new(Reports::default());
        engine.as_expiries().unwrap().listen(KS..KeyspaceId(2), Arc::downgrade(&reports) as _);
        Self { name, machine, inner, engine, reports }
    }

    fn crash(self, mode: CrashMode) -> Self {
        Self::open(self.name, self.machine.crash(mode))
    }

    fn restart(self) -> Self {
        self.wait(self.inner.close());
        self.crash(CrashMode::ProcessKill)
    }

    /// Writes as a release without the index does, and opens the store again.
    fn with_unindexed(mut self, keyspace: KeyspaceId, keys: Range<u8>) -> Self {
        let all = KS..KeyspaceId(self.inner.capabilities().max_keyspaces);
        let plain = shifted_view(Arc::clone(&self.inner), all);
        self.engine = wrap(&self.machine, &plain, MvccOptions::default());
        assert!(self.engine.as_expiries().is_none());
        self.put(keyspace, keys);
        self.restart()
    }

    fn wait<T>(&self, op: impl Future<Output = Result<T>>) -> T {
        self.machine.host().wait(op).unwrap()
    }

    fn logged(&self) -> WriteOptions {
        let strongest = self.engine.capabilities().strongest_durability;
        WriteOptions::with_durability(strongest.min(Durability::Os))
    }

    fn put(&self, keyspace: KeyspaceId, keys: Range<u8>) {
        for key in keys {
            self.wait(self.engine.put(keyspace, &[key], b"v", Some(SOON), &self.logged()));
        }
    }

    fn index(&self) -> &dyn Expiries {
        self.engine.as_expiries().unwrap()
    }

    fn try_remove_due(&self) -> Result<()> {
        for _ in 0..1000 {
            if !self.machine.host().wait(self.index().remove_due(16))? {
                return Ok(());
            }
        }
        panic!("the removal does not end");
    }

    fn expire(&self) {
        let left = SOON.0 - self.machine.host().env.clock.now().0;
        self.machine.clock().advance(std::time::Duration::from_millis(left));
    }

    /// Checks that the index leads to exactly these keys.
    #[track_caller]
    fn expect_expiry_of(&self, keys: Range<u8>) {
        self.try_remove_due().unwrap();
        self.expire();
        self.try_remove_due().unwrap();
        let mut reports = std::mem::take(&mut *self.reports.0.lock().unwrap());
        reports.sort_unstable();
        assert_eq!(reports, keys.collect::<Vec<_>>());
        assert_eq!(self.index().next_due(), None);
    }
}

fn stores() -> impl Iterator<Item = Store> {
    DURABLE.into_iter().map(|name| Store::open(name, SimMachine::new(1)))
}

/// For the tests that do not restart.
fn stores_and_memory() -> impl Iterator<Item = Store> {
    stores().chain(std::iter::once_with(|| Store::open("memory", SimMachine::new(1))))
}

#[test]
fn views_keep_what_is_removed_or_cleared() {
    for store in stores_and_memory() {
        store.put(KS, 0..5);
        let before_clear = start(&store.engine, BeginOptions::default());
        store.wait(store.engine.clear_keyspace(KS, &store.logged()));
        store.put(KS, 5..10);
        let transaction = begin(&store.engine, Isolation::Serializable);
        let snapshot = store.wait(store.engine.snapshot());
        let kept = stat(&store.engine, "mvcc_versions_kept");
        store.expect_expiry_of(5..10);
        assert_eq!(stat(&store.engine, "mvcc_versions_kept"), kept + 5, "none for a spare");
        assert!(get(&before_clear, &[0]).is_some());
        assert!(get(&*transaction, &[5]).is_some() && get(&*snapshot, &[5]).is_some());
    }
}

#[test]
fn an_edit_is_indexed_and_a_transaction_reports_what_it_replaces() {
    for store in stores_and_memory() {
        store.put(KS, 0..1);
        store.wait(store.engine.put(KS, &[1], b"v", None, &store.logged()));
        let mut limit = |_: Option<Parts<'_>>, _: &mut Edit| Update::Put { expire_at: Some(SOON) };
        store.wait(store.engine.edit(KS, &[1], &[], &store.logged(), &mut limit));
        store.expire();
        let mut transaction = begin(&store.engine, Isolation::Serializable);
        transaction.put(KS, &[0], b"new", None).unwrap();
        store.wait(transaction.commit(&store.logged()));
        store.expect_expiry_of(0..2);
    }
}

#[test]
fn an_ingestion_is_indexed() {
    let store = Store::open("lsm", SimMachine::new(1));
    let mut ingest = store.wait(store.engine.ingest(KS));
    store.wait(ingest.put(&[0], b"v", Some(UnixMillis(5))));
    store.wait(ingest.put(&[1], b"v", Some(SOON)));
    store.wait(ingest.finish());
    store.expect_expiry_of(1..2);
}

#[test]
fn a_refused_removal_is_repeated() {
    let indexed = stores_and_memory().inspect(|store| store.put(KS, 0..3));
    for store in indexed.chain(stores().map(|store| store.with_unindexed(KS, 0..3))) {
        let mut transaction = start(&store.engine, BeginOptions::default());
        Transaction::delete(&mut transaction, KS, &[1]).unwrap();
        let prepared = store.wait(transaction.prepare());
        store.expire();
        assert_eq!(store.try_remove_due().unwrap_err().kind(), ErrorKind::Busy);
        drop(prepared);
        store.expect_expiry_of(0..3);
    }
}

#[test]
fn a_damaged_header_holds_up_no_other_entry() {
    for store in stores_and_memory() {
        let early = Some(UnixMillis(1 << 42));
        store.wait(store.inner.put(INNER_KS, &[9], b"no header", early, &store.logged()));
        store.put(KS, 0..3);
        store.expect_expiry_of(0..3);
    }
}

#[test]
fn an_entry_that_a_remover_misses_stays_in_the_index() {
    struct Missing;

    impl Remover for Missing {
        fn until(&self) -> UnixMillis {
            UnixMillis(u64::MAX)
        }

        fn remove<'a>(&'a self, _: KeyspaceId, _: &'a [u8]) -> Op<'a, bool> {
            Op::ok(true)
        }
    }

    for store in stores_and_memory() {
        store.put(KS, 0..3);
        let index = store.inner.as_expiries().unwrap().as_delegated_removal().unwrap();
        assert!(store.wait(index.remove_due_with(16, &Missing)));
        store.expect_expiry_of(0..3);
    }
}

#[test]
fn the_backfill_runs_once_after_each_writer_without_the_index() {
    for mut store in stores() {
        for (keyspace, keys) in [(KS, 0..50), (OTHER, 50..100)] {
            store = store.with_unindexed(keyspace, keys);
            store.wait(store.engine.set(KS, b"reserves timestamps", b"v"));
            store = store.restart();
            assert!(store.index().summary(keyspace).is_some());
            store.try_remove_due().unwrap();
            store = store.crash(CrashMode::DropUnsynced);
            // dash fills its index in the background. No job runs the backfill.
            store.machine.host().settle();
            assert_eq!(store.index().next_due(), Some(SOON));
        }
        store.expect_expiry_of(0..100);
    }
}

#[test]
fn the_backfill_removes_expired_entries_also_in_partitions() {
    let keyspace = PartitionId::new(3).unwrap().keyspace(KS).unwrap();
    for store in stores() {
        let store = store.with_unindexed(keyspace, 0..20);
        let listener = Arc::downgrade(&store.reports);
        store.index().listen(keyspace..KeyspaceId(keyspace.0 + 1), listener);
        store.expire();
        store.expect_expiry_of(0..20);
    }
}

#[test]
fn a_tombstone_of_an_earlier_release_is_removed_without_a_report() {
    let mut tombstone = [0; 32];
    tombstone[..2].fill(1);
    let checksum = xxhash_rust::xxh3::xxh3_64(&tombstone) as u32;
    tombstone[4..8].copy_from_slice(&checksum.to_le_bytes());
    let store = Store::open("lsm", SimMachine::new(1)).with_unindexed(KS, 0..1);
    store.wait(store.inner.set(INNER_KS, &[9], &tombstone));
    store.expect_expiry_of(0..1);
    assert_eq!(store.wait(store.inner.get(INNER_KS, &[9])), None);
}

#[test]
fn feeds_and_transactions_do_not_notice_the_backfill() {
    for store in stores().filter(|store| store.engine.capabilities().changes) {
        let store = store.with_unindexed(KS, 0..20);
        let mut feed = store.wait(store.engine.as_changes().unwrap().subscribe(None));
        let mut transaction = begin(&store.engine, Isolation::Serializable);
        transaction.delete(KS, &[0]).unwrap();
        store.try_remove_due().unwrap();
        store.wait(transaction.commit(&WriteOptions::default()));
        let mut check = |batch: &ChangeBatch<'_>| {
            assert!(matches!(batch.changes, [Change::Delete { .. }]), "{:?}", batch.changes);
        };
        store.wait(feed.next_with(1 << 20, &mut check));
    }
}

#[test]
fn a_swap_hides_nothing_from_the_backfill() {
    for steps in [1, 4] {
        for store in stores() {
            let store = store.with_unindexed(KS, 100..140).with_unindexed(OTHER, 0..100);
            (0..steps).for_each(|_| _ = store.wait(store.index().remove_due(16)));
            _ = poll(&mut store.index().remove_due(1));
            store.wait(store.engine.swap_keyspaces(KS, OTHER, &store.logged()));
            store.expect_expiry_of(0..140);
        }
    }
}

#[test]
fn a_crash_after_an_unlogged_swap_copies_no_entry() {
    for store in stores() {
        let store = store.with_unindexed(OTHER, 0..40);
        store.wait(store.engine.swap_keyspaces(KS, OTHER, &WRITE));
        store.wait(store.index().remove_due(16));
        store.wait(store.engine.set(KS, b"durable", b"v"));
        store.crash(CrashMode::DropUnsynced).expect_expiry_of(0..40);
    }
}

#[test]
fn a_crash_after_an_unlogged_swap_removes_no_other_entry() {
    for store in stores() {
        let store = store.with_unindexed(OTHER, 0..1);
        store.try_remove_due().unwrap();
        store.wait(store.engine.set(KS, &[0], b"kept"));
        store.wait(store.engine.swap_keyspaces(KS, OTHER, &WRITE));
        store.expire();
        store.try_remove_due().unwrap();
        store.wait(store.engine.set(KS, b"durable", b"v"));
        let store = store.crash(CrashMode::DropUnsynced);
        assert_eq!(store.wait(store.engine.get(OTHER, &[0])).as_deref(), Some(&b"kept"[..]));
    }
}

#[test]
fn an_unlogged_write_hides_nothing_from_the_backfill() {
    for store in stores() {
        let store = store.with_unindexed(KS, 0..3);
        store.wait(store.engine.put(KS, &[0], b"new", Some(SOON), &WRITE));
        store.try_remove_due().unwrap();
        store.crash(CrashMode::DropUnsynced).expect_expiry_of(0..3);
    }
}

#[test]
fn the_backfill_survives_a_power_cut_at_every_io() {
    for name in DURABLE {
        for cut in 0.. {
            let store = Store::open(name, SimMachine::new(1)).with_unindexed(KS, 0..40);
            store.machine.crash_at(store.machine.io_count() + cut);
            let is_done = store.try_remove_due().is_ok();
            store.crash(CrashMode::Random(cut)).expect_expiry_of(0..40);
            if is_done {
                break;
            }
        }
    }
}

/// Each line has an entry of the inner engine: keyspace, key, expiry or 0, and the value in hex.
#[test]
fn the_stored_entries_are_those_of_the_fixture() {
    let store = Store::open("lsm", SimMachine::new(1));
    store.put(KS, b'a'..b'c');
    store.wait(store.engine.set(KS, b"c", b"v"));
    let mut lines = Vec::new();
    for keyspace in [KeyspaceId(0), INNER_KS] {
        let mut print = |key: &[u8], entry: Entry<'_>| {
            let value: Vec<_> = entry.value.iter().map(|byte| format!("{byte:02x}")).collect();
            let expiry = entry.expire_at.map_or(0, |at| at.0);
            lines.push(format!(
                "{} {} {expiry} {}",
                keyspace.0,
                key.escape_ascii(),
                value.concat()
            ));
        };
        let start = SweepCursor::start();
        store.wait(store.inner.sweep(keyspace, &start, 99, &ReadOptions::APPLIED, &mut print));
    }
    assert_eq!(lines, include_str!("../fixtures/indexed.txt").lines().collect::<Vec<_>>());
    let store = store.restart();
    assert_eq!(store.index().next_due(), Some(SOON));
    store.expect_expiry_of(b'a'..b'c');
}
