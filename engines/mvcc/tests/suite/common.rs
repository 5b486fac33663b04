//! Wrapped engines, and short forms of their operations.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use ferrokit_engine::*;
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_memory::{MemoryConfig, MemoryEngine};
use ferrokit_mvcc::{BeginOptions, Mvcc, MvccOptions, MvccTransaction, ViewOptions};
use ferrokit_storage::sim::SimMachine;

pub(crate) const KS: KeyspaceId = KeyspaceId::DEFAULT;
pub(crate) const WRITE: WriteOptions = WriteOptions::with_durability(Durability::Memory);

pub(crate) struct Bench {
    pub(crate) machine: SimMachine,
    pub(crate) inner: Arc<dyn KvEngine>,
    pub(crate) engine: Arc<Mvcc>,
}

pub(crate) fn wrap(
    machine: &SimMachine,
    inner: &Arc<dyn KvEngine>,
    options: MvccOptions,
) -> Arc<Mvcc> {
    let clock = machine.host().env.clock;
    Mvcc::new(Arc::clone(inner), MvccOptions { clock, ..options }).unwrap()
}

pub(crate) fn over_memory(options: MvccOptions) -> Bench {
    let machine = SimMachine::new(1);
    let inner: Arc<dyn KvEngine> =
        MemoryEngine::open(&machine.host(), MemoryConfig::default()).unwrap();
    Bench { engine: wrap(&machine, &inner, options), machine, inner }
}

pub(crate) fn over_hybridlog() -> Bench {
    let machine = SimMachine::new(1);
    let config = HybridLogConfig {
        memory_bytes: 4 << 20,
        page_bytes: 32 << 10,
        index_bytes: 64,
        index_bytes_max: 1 << 20,
        keyspaces: 16,
        ..HybridLogConfig::default()
    };
    let inner: Arc<dyn KvEngine> = HybridLogEngine::open(&machine.host(), config).unwrap();
    Bench { engine: wrap(&machine, &inner, MvccOptions::default()), machine, inner }
}

pub(crate) fn both() -> [Bench; 2] {
    [over_memory(MvccOptions::default()), over_hybridlog()]
}

pub(crate) fn put(engine: &Mvcc, key: &[u8], value: &[u8]) {
    engine.put(KS, key, value, None, &WRITE).wait().unwrap();
}

pub(crate) fn begin(engine: &Mvcc, isolation: Isolation) -> Box<dyn Transaction> {
    let options = TransactionOptions { isolation };
    engine.as_transactions().unwrap().begin(&options).wait().unwrap()
}

pub(crate) fn get(reader: &(impl KvRead + ?Sized), key: &[u8]) -> Option<Vec<u8>> {
    get_in(reader, KS, key)
}

pub(crate) fn get_in(
    reader: &(impl KvRead + ?Sized),
    keyspace: KeyspaceId,
    key: &[u8],
) -> Option<Vec<u8>> {
    let mut found = None;
    let mut visit = |entry: Entry<'_>| found = Some(entry.value.to_vec());
    let seen = reader.get_with(keyspace, key, &ReadOptions::default(), &mut visit).wait().unwrap();
    assert_eq!(seen.found, usize::from(found.is_some()));
    found
}

pub(crate) fn sweep(
    reader: &(impl KvRead + ?Sized),
    keyspace: KeyspaceId,
) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut found = BTreeMap::new();
    let mut cursor = Some(SweepCursor::start());
    while let Some(at) = cursor {
        let mut visit = |key: &[u8], entry: Entry<'_>| {
            found.insert(key.to_vec(), entry.value.to_vec());
        };
        let options = ReadOptions::default();
        cursor = reader.sweep(keyspace, &at, 3, &options, &mut visit).wait().unwrap().next;
    }
    found
}

pub(crate) fn commit(transaction: Box<dyn Transaction>) -> Result<()> {
    transaction.commit(&WRITE).wait().map(|_| ())
}

pub(crate) fn expect_conflict(transaction: Box<dyn Transaction>) {
    assert_eq!(commit(transaction).unwrap_err().kind(), ErrorKind::Conflict);
}

pub(crate) fn stat(engine: &Mvcc, name: &str) -> u64 {
    engine.stats().get(name).unwrap()
}

pub(crate) fn poll<T>(op: &mut Op<'_, T>) -> Poll<Result<T>> {
    Pin::new(op).poll(&mut Context::from_waker(Waker::noop()))
}

pub(crate) fn transparent(machine: &SimMachine, inner: &Arc<dyn KvEngine>) -> Arc<Mvcc> {
    let options = MvccOptions { clock: machine.host().env.clock, ..MvccOptions::default() };
    let counter = Some((KeyspaceId(8), &b"counter"[..]));
    Mvcc::transparent(Arc::clone(inner), options, ViewOptions::default(), counter).unwrap()
}

pub(crate) fn start(engine: &Mvcc, options: BeginOptions) -> MvccTransaction {
    block_on(engine.begin_with(options)).unwrap()
}

pub(crate) fn scan(
    from: &dyn Ordered,
    keyspace: KeyspaceId,
    range: &KeyRange,
    direction: Direction,
    step: usize,
) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut found = Vec::new();
    let mut rest = Some(range.clone());
    while let Some(range) = rest {
        let mut visit =
            |key: &[u8], entry: Entry<'_>| found.push((key.to_vec(), entry.value.to_vec()));
        let limits = ScanLimits::entries(step);
        let options = ReadOptions::default();
        let scanned = from
            .scan_with(keyspace, &range, direction, limits, &options, &mut visit)
            .wait()
            .unwrap();
        assert!(scanned.visited <= step);
        rest = scanned.rest;
    }
    found
}
