//! [`Case`]: a store with the module, on a simulated machine.

use ferrokit_module::store::{ClientId, KeyspaceId, Store, Tally};
use ferrokit_module::{Db, Result};
use ferrokit_storage::Host;
use ferrokit_storage::sim::SimMachine;
use ferrokit_testing::{seed, variable};
use ferrokit_timeseries::{
    self as series, Aggregator, Buckets, Change, DuplicatePolicy, Info, Options, Query, Write,
    any_key,
};

pub(crate) const HYBRIDLOG: &str = "hybridlog:data?memory=256KiB&page=16KiB";
pub(crate) const LSM: &str = "lsm:data?memtable=64KiB";

pub(crate) struct Case {
    pub(crate) store: Store,
    pub(crate) host: Host,
    pub(crate) machine: SimMachine,
}

/// The seeds of a random test: `count` in a row, times FERROKIT_SOAK.
pub(crate) fn seeds(count: u64) -> impl Iterator<Item = u64> {
    let first = seed();
    let count = count * variable::<u64>("FERROKIT_SOAK").unwrap_or(1);
    (first..first + count).inspect(|seed| println!("FERROKIT_SEED={seed}"))
}

pub(crate) fn sample(timestamp: u64, value: f64) -> Change {
    Change::Add { timestamp: Some(timestamp), value, on_duplicate: Some(DuplicatePolicy::Last) }
}

impl Case {
    pub(crate) fn in_memory() -> Self {
        Self::open("memory:", SimMachine::new(1))
    }

    pub(crate) fn open(url: &str, machine: SimMachine) -> Self {
        let host = machine.host();
        let mut store = Store::new(ferrokit_engines::open(&host, url).unwrap(), &host.env);
        for setup in series::module().setups {
            host.wait(setup(&mut store)).unwrap();
        }
        Self { store, host, machine }
    }

    /// Runs commands on the first database, and waits until they are durable.
    pub(crate) fn run<T>(&self, commands: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>) -> Result<T> {
        let mut tally = Tally::default();
        let mut db = self.store.db(KeyspaceId(0), ClientId(0), &mut tally);
        let answer = self.host.wait(commands(&mut db))?;
        self.host.wait(self.store.committed(tally.ticket))?;
        Ok(answer)
    }

    pub(crate) fn create(&self, key: &str, options: &Options) {
        self.run(async |db| series::create(db, key.as_bytes(), options).await).unwrap();
    }

    pub(crate) fn change(&self, key: &str, change: Change) -> Result<u64> {
        let write = Write { key: key.as_bytes(), change, if_absent: None };
        self.run(async |db| series::apply(db, write, &any_key).await)
    }

    #[track_caller]
    pub(crate) fn add(&self, key: &str, timestamp: u64, value: f64) {
        self.change(key, sample(timestamp, value)).unwrap();
    }

    pub(crate) fn create_rule(
        &self,
        source: &str,
        destination: &str,
        aggregator: Aggregator,
        buckets: Buckets,
    ) -> Result<()> {
        self.run(async |db| {
            series::create_rule(db, source.as_bytes(), destination.as_bytes(), aggregator, buckets)
                .await
        })
    }

    pub(crate) fn range(&self, key: &str, query: &Query) -> Vec<(u64, f64)> {
        let rows = self.run(async |db| series::range(db, key.as_bytes(), query).await).unwrap();
        rows.samples().map(|it| (it.timestamp, it.value)).collect()
    }

    pub(crate) fn samples(&self, key: &str) -> Vec<(u64, f64)> {
        self.range(key, &Query::default())
    }

    pub(crate) fn info(&self, key: &str) -> Info {
        self.run(async |db| series::info(db, key.as_bytes()).await).unwrap()
    }

    pub(crate) fn dump(&self, key: &str) -> Vec<u8> {
        self.run(async |db| db.dump(key.as_bytes()).await).unwrap().unwrap()
    }

    pub(crate) fn restore(&self, key: &str, payload: &[u8]) -> Result<bool> {
        let options =
            ferrokit_module::builtin::RestoreOptions { replaces: true, ..Default::default() };
        self.run(async |db| db.restore(key.as_bytes(), payload, &options).await)
    }
}
