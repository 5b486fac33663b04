//! [`Node`]: one store on a simulated machine.

use std::cell::{Cell, Ref, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;

use ferrokit_engine::{KeyspaceId, UnixMillis};
use ferrokit_redis::{ClientId, Db, Result, Store, Tally};
use ferrokit_regions::crdt::Epoch;
use ferrokit_regions::keys::{Applied, ExportCursor, Keys};
use ferrokit_regions::log::Log;
use ferrokit_regions::state::Local;
use ferrokit_regions::{Scope, shadows};
use ferrokit_storage::Host;
use ferrokit_storage::sim::SimMachine;

use super::commands;

/// What all clocks show at first.
pub(crate) const START: UnixMillis = UnixMillis(1_800_000_000_000);

/// A store that shares all its keys.
pub(crate) struct Node {
    pub(crate) machine: SimMachine,
    pub(crate) host: Host,
    pub(crate) store: Store,
    pub(crate) local: Arc<Local>,
    pub(crate) log: Arc<Log>,
    pub(crate) keys: Arc<Keys>,
    /// The store and the index of each commit that was delivered here.
    pub(super) received: RefCell<BTreeSet<(usize, usize)>>,
    commits: RefCell<Vec<(Epoch, Vec<u8>)>>,
    next_number: Cell<u64>,
}

impl Node {
    pub(crate) fn new(index: usize, seed: u64) -> Self {
        Self::prepared(index, seed, &|_, _| {})
    }

    /// `prepare` runs before the keys are shared.
    pub(crate) fn prepared(index: usize, seed: u64, prepare: &dyn Fn(&Host, &Store)) -> Self {
        Self::on_engine(index, seed, "memory:", prepare)
    }

    pub(crate) fn on_engine(
        index: usize,
        seed: u64,
        url: &str,
        prepare: &dyn Fn(&Host, &Store),
    ) -> Self {
        let machine = SimMachine::new(seed << 8 | index as u64);
        machine.clock().set_wall(START);
        let host = machine.host();
        let mut store = Store::new(ferrokit_engines::open(&host, url).unwrap(), &host.env);
        store.register_type(ferrokit_json::Json).unwrap();
        prepare(&host, &store);
        let local = Arc::new(Local::new(&format!("region{index}"), Scope::all(), &host.env));
        let log = Arc::new(host.wait(Log::open(&store)).unwrap());
        let keys = Arc::new(Keys::new(Arc::clone(&local), Arc::clone(&log)));
        host.wait(store.set_replicator(Some(Arc::clone(&keys) as _))).unwrap();
        Self {
            machine,
            host,
            store,
            local,
            log,
            keys,
            received: RefCell::default(),
            commits: RefCell::default(),
            next_number: Cell::default(),
        }
    }

    /// Calls methods of the first database.
    pub(crate) fn with_db<T>(&self, call: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>) -> Result<T> {
        let mut tally = Tally::default();
        self.host.wait(call(&mut self.store.db(KeyspaceId(0), ClientId(0), &mut tally)))
    }

    /// Runs a command, such as `HSET key field 1`. Several with `; ` between them are a transaction.
    pub(crate) fn try_run(&self, command: &str) -> Result<()> {
        self.with_db(async |db| commands::run(db, command).await)
    }

    /// The value of a key as text, with any deadline after ` @`, in milliseconds since [`START`].
    pub(crate) fn show(&self, key: &str) -> String {
        self.with_db(async |db| commands::show(db, key.as_bytes()).await).unwrap()
    }

    /// All commits that the store has logged, with their epochs.
    pub(crate) fn commits(&self) -> Ref<'_, Vec<(Epoch, Vec<u8>)>> {
        while self.next_number.get() < self.log.next() {
            let read = self.host.wait(self.log.read(&self.store, self.next_number.get())).unwrap();
            assert!(read.numbers.end > self.next_number.get(), "a commit has not ended");
            self.next_number.set(read.numbers.end);
            let epoch = self.local.epoch();
            self.commits.borrow_mut().extend(read.iter().map(|commit| (epoch, commit.to_vec())));
        }
        self.commits.borrow()
    }

    pub(crate) fn apply(&self, commits: &[Vec<u8>]) -> Applied {
        self.try_apply(commits).unwrap()
    }

    pub(crate) fn try_apply(&self, commits: &[Vec<u8>]) -> ferrokit_regions::Result<Applied> {
        let commits: Vec<_> = commits.iter().map(Vec::as_slice).collect();
        self.host.wait(self.keys.apply(&self.store, &commits))
    }

    /// The unsettled state, as some commits.
    pub(crate) fn export(&self) -> Vec<Vec<u8>> {
        let mut cursor = ExportCursor::default();
        let mut parts = Vec::new();
        loop {
            let mut part = Vec::new();
            let step = self.keys.export_step(&self.store, &mut cursor, &|_, _| true, &mut part);
            let has_more = self.host.wait(step).unwrap();
            parts.push(part);
            if !has_more {
                return parts;
            }
        }
    }

    /// Enters an epoch, whether that is legal or not.
    pub(crate) fn enter(&self, epoch: Epoch) {
        // The commits so far belong to the old epoch.
        drop(self.commits());
        self.local.set_epoch(epoch);
    }

    /// Repairs and settles all that is due.
    pub(crate) fn settle(&self) {
        while self.host.wait(self.keys.settle_step(&self.store, &|_, _| true)).unwrap() {}
    }

    /// Removes the fields that have expired.
    pub(crate) fn expire(&self) {
        self.host.wait(self.store.run_expiry_cycle(1000)).unwrap();
    }

    pub(crate) fn shadow_entries(&self) -> u64 {
        self.host.wait(shadows::entry_count(&self.store)).unwrap()
    }
}
