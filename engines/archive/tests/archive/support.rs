//! [`Case`]: an archived store, and the model of its data.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_archive::{Archive, ArchiveOptions, Archiver, Listing, Target};
use ferrokit_engine::{
    Clock, Durability, EngineUrl, Env, KeyspaceId, KvEngine, KvEngineExt, Result, UnixMillis,
    WriteOptions,
};
use ferrokit_storage::atomic_file::{join, read_file};
use ferrokit_storage::object::DirectoryTier;
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, SimClock, SimMachine};
use ferrokit_storage::{Fs, Host, replace_file};
pub(crate) use ferrokit_testing::PATIENCE;

pub(crate) const LSM: &str = "lsm:data?memory=1MiB&memtable=16KiB&log_segment=8KiB";
pub(crate) const HYBRIDLOG: &str = "hybridlog:data?memory=256KiB&page=4KiB&index=1KiB\
                                    &segment=32KiB&checkpoint=32KiB&log_segment=8KiB&mapped=0";
pub(crate) const KEYSPACES: u32 = 3;
pub(crate) const KEYS: u64 = 12;
pub(crate) const OS: WriteOptions = WriteOptions::with_durability(Durability::Os);
const DIRECTORY: &str = "archive";

/// Values and expiries, by keyspace and number of the key.
pub(crate) type Data = BTreeMap<(u32, u64), (Vec<u8>, Option<UnixMillis>)>;

pub(crate) fn key(number: u64) -> Vec<u8> {
    format!("key:{number}").into_bytes()
}

pub(crate) fn data_of(host: &Host, engine: &dyn KvEngine) -> Data {
    let names = (0..KEYSPACES).flat_map(|keyspace| (0..KEYS).map(move |number| (keyspace, number)));
    let entry = |(keyspace, number)| {
        let entry = host.wait(engine.get_entry(KeyspaceId(keyspace), &key(number))).unwrap()?;
        Some(((keyspace, number), (entry.value, entry.expire_at)))
    };
    names.filter_map(entry).collect()
}

/// The data of a store with one value in each of its first keys.
pub(crate) fn values(values: &[&str]) -> Data {
    (0..).zip(values).map(|(number, it)| ((0, number), (it.as_bytes().to_vec(), None))).collect()
}

/// A destination on a machine of its own.
pub(crate) struct Destination(pub(crate) SimMachine);

impl Destination {
    pub(crate) fn new(seed: u64) -> Self {
        Self(SimMachine::new(seed ^ 0xa5a5))
    }

    pub(crate) fn tier(&self) -> DirectoryTier {
        DirectoryTier::open(self.0.host().fs, DIRECTORY).unwrap()
    }

    pub(crate) fn archive(&self) -> Archive {
        Archive::in_tier(Arc::new(self.tier()))
    }

    pub(crate) fn go_down(&self) {
        self.0.set_faults(FaultPlan::new().on(None, DIRECTORY, FaultKind::Error, u64::MAX));
    }

    pub(crate) fn come_back(&self) {
        self.0.set_faults(FaultPlan::new());
    }

    pub(crate) fn names(&self, prefix: &str) -> Vec<String> {
        let names = self.0.fs().list(DIRECTORY).unwrap().into_iter().map(|entry| entry.name);
        names.filter(|name| name.starts_with(prefix)).collect()
    }

    pub(crate) fn read(&self, name: &str) -> Vec<u8> {
        self.0.host().wait(read_file(&self.0.fs(), &join(DIRECTORY, name), 64 << 20)).unwrap()
    }

    pub(crate) fn write(&self, name: &str, bytes: Vec<u8>) {
        self.0.host().wait(replace_file(&self.0.fs(), DIRECTORY, name, bytes)).unwrap();
    }

    pub(crate) fn remove(&self, name: &str) {
        self.0.fs().remove_file(&join(DIRECTORY, name)).unwrap();
    }
}

pub(crate) struct Case {
    pub(crate) url: EngineUrl,
    pub(crate) options: ArchiveOptions,
    pub(crate) machine: SimMachine,
    pub(crate) destination: Destination,
    pub(crate) archive: Archive,
    pub(crate) engine: Option<Arc<dyn KvEngine>>,
    pub(crate) archiver: Option<Archiver>,
}

impl Case {
    /// A store that is not open yet.
    pub(crate) fn new(url: &str, seed: u64) -> Self {
        let destination = Destination::new(seed);
        Self {
            url: EngineUrl::parse(url).unwrap(),
            options: ArchiveOptions::default(),
            machine: SimMachine::new(seed),
            archive: destination.archive(),
            destination,
            engine: None,
            archiver: None,
        }
    }

    /// A store whose first checkpoint is archived.
    pub(crate) fn archived(url: &str) -> Self {
        let mut case = Self::new(url, 1);
        case.open().unwrap();
        case.catch_up().unwrap();
        case
    }

    pub(crate) fn host(&self) -> Host {
        self.machine.host()
    }

    pub(crate) fn engine(&self) -> &Arc<dyn KvEngine> {
        self.engine.as_ref().unwrap()
    }

    pub(crate) fn archiver(&self) -> &Archiver {
        self.archiver.as_ref().unwrap()
    }

    pub(crate) fn open(&mut self) -> Result<()> {
        self.pass(2);
        let host = self.host();
        let engine = self.engine.insert(ferrokit_engines::open_parsed(&host, &self.url)?);
        self.archiver =
            Some(Archiver::start(&host, engine, &self.url, &self.archive, self.options)?);
        Ok(())
    }

    pub(crate) fn close(&mut self) {
        self.archiver.iter().for_each(Archiver::stop);
        self.host().wait(self.engine.take().unwrap().close()).unwrap();
        self.archiver = None;
    }

    pub(crate) fn crash(&mut self, mode: CrashMode) {
        self.machine = self.machine.crash(mode);
        self.archiver = None;
        self.engine = None;
    }

    pub(crate) fn catch_up(&self) -> Result<()> {
        self.archiver().catch_up(PATIENCE)
    }

    pub(crate) fn now(&self) -> UnixMillis {
        self.machine.clock().now()
    }

    pub(crate) fn pass(&self, millis: u64) {
        self.machine.clock().advance(Duration::from_millis(millis));
    }

    /// Writes a key in a millisecond of its own, and returns that moment.
    pub(crate) fn set(&self, number: u64, value: &str) -> UnixMillis {
        self.pass(10);
        let key = key(number);
        let put = self.engine().put(KeyspaceId(0), &key, value.as_bytes(), None, &OS);
        self.host().wait(put).unwrap();
        self.now()
    }

    pub(crate) fn list(&self) -> Listing {
        self.archive.list(&self.host()).unwrap()
    }

    pub(crate) fn restore_into(&self, directory: &str, target: Target) -> Result<EngineUrl> {
        let url = self.url.clone().with_path(directory)?;
        self.archive.restore(&self.host(), target, &url, |_| Ok(())).map(|_| url)
    }

    /// Restores a moment, and reads its data by the clock of that moment.
    pub(crate) fn at(&self, time: UnixMillis) -> Result<Data> {
        self.restored(Target::at(time), time)
    }

    pub(crate) fn latest(&self) -> Result<Data> {
        self.restored(Target::latest(), self.now())
    }

    pub(crate) fn restored(&self, target: Target, clock: UnixMillis) -> Result<Data> {
        let restored = self.restore_into("restored", target);
        assert_eq!(self.machine.fs().exists("restored").unwrap(), restored.is_ok());
        let env = Env { clock: Arc::new(SimClock::new(clock)), ..self.host().env };
        let host = Host { env, ..self.host() };
        let engine = ferrokit_engines::open_parsed(&host, &restored?).unwrap();
        let data = data_of(&host, &*engine);
        host.wait(engine.close()).unwrap();
        drop(engine);
        host.fs.remove_dir_all("restored").unwrap();
        Ok(data)
    }
}

#[track_caller]
pub(crate) fn assert_refused<T>(outcome: Result<T>, part: &str) {
    let error = outcome.map(drop).unwrap_err().to_string();
    assert!(error.contains(part), "{error}");
}
