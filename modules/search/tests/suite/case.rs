//! [`Case`]: a store with the module and its jobs.
//!
//! The engine lies on a simulated machine, which can crash. The files of the indexes are real ones.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferrokit_module::env::{Clock, Env, UnixMillis};
use ferrokit_module::host::{EngineUrl, block_on};
use ferrokit_module::store::{ClientId, KeyspaceId, Store, Tally};
use ferrokit_module::{Db, Jobs, Result, Site};
use ferrokit_search::{Definition, Field, Search, Source, Statistics};
use ferrokit_storage::Host;
use ferrokit_storage::log::holding_logs;
use ferrokit_storage::sim::{CrashMode, SimMachine};
pub(crate) use ferrokit_testing::until;

use crate::files::copy_directory;

pub(crate) const LSM: &str = "lsm:PATH?memtable=256KiB";
pub(crate) const INDEX: &str = "index";

/// The wall clock stands still. The other one runs, and also jumps with it.
struct TestClock {
    skipped_millis: AtomicU64,
    system: Arc<dyn Clock>,
}

impl Clock for TestClock {
    fn now(&self) -> UnixMillis {
        UnixMillis(1_800_000_000_000 + self.skipped_millis.load(Ordering::SeqCst))
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic() + Duration::from_millis(self.skipped_millis.load(Ordering::SeqCst))
    }
}

pub(crate) struct Directory(pub(crate) PathBuf);

impl Directory {
    #[expect(clippy::disallowed_methods, reason = "indexes have real files")]
    pub(crate) fn new() -> Self {
        let name = format!("ferrokit-search-{:x}", Env::system().random.next_u64());
        let path = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&path).unwrap();
        Self(path)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        _ = std::fs::remove_dir_all(&self.0);
    }
}

pub(crate) struct Case {
    jobs: Option<Jobs>,
    store: Option<Arc<Store>>,
    pub(crate) machine: SimMachine,
    clock: Arc<TestClock>,
    url: String,
    parameters: &'static [(&'static str, &'static str)],
    directory: Directory,
}

impl Case {
    pub(crate) fn new(url: &str, seed: u64) -> Self {
        Self::with(url, seed, &[("search-timeout", "0")])
    }

    pub(crate) fn with(
        url: &str,
        seed: u64,
        parameters: &'static [(&'static str, &'static str)],
    ) -> Self {
        let directory = Directory::new();
        let url = url.replace("PATH", directory.0.to_str().unwrap());
        let clock = Arc::new(TestClock { skipped_millis: 0.into(), system: Env::system().clock });
        let machine = SimMachine::new(seed);
        let mut case = Self { jobs: None, store: None, machine, clock, url, parameters, directory };
        case.open();
        case
    }

    /// An index of all hashes, in memory.
    pub(crate) fn indexing(fields: impl Into<Vec<Field>>) -> Self {
        let case = Self::new("memory:", 1);
        case.create(Definition::new(Source::Hash, "", fields));
        case
    }

    pub(crate) fn open(&mut self) {
        let env = Env { clock: self.clock.clone(), ..Env::system() };
        let host = Host { env: env.clone(), ..self.machine.threaded_host() };
        let (engine, _held_logs) = holding_logs(|| ferrokit_engines::open(&host, &self.url));
        let engine = engine.unwrap();
        let site = Site::of(&*engine, &EngineUrl::parse(&self.url).unwrap());
        let mut store = Store::new(engine, &env);
        site.into_iter().for_each(|site| store.attach(site));
        let parameter =
            |name: &str| self.parameters.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        let mut jobs = Vec::new();
        for module in [ferrokit_json::module(), ferrokit_search::module()] {
            module.configure.iter().for_each(|configure| configure(&parameter));
            module.setups.into_iter().for_each(|setup| block_on(setup(&mut store)).unwrap());
            jobs.extend(module.jobs);
        }
        let store = Arc::new(store);
        self.jobs = Some(Jobs::start(store.clone(), jobs).unwrap());
        self.store = Some(store);
    }

    /// After this, queries do all the work, and no index is saved.
    pub(crate) fn stop_jobs(&mut self) {
        self.jobs = None;
    }

    pub(crate) fn close(&mut self) {
        self.stop_jobs();
        block_on(self.store.take().unwrap().engine().close()).unwrap();
    }

    /// The jobs still save the indexes, which may then have writes that the engine has lost.
    pub(crate) fn crash(&mut self, seed: u64) {
        self.machine.freeze();
        self.stop_jobs();
        self.store = None;
        self.machine = self.machine.crash(CrashMode::Random(seed));
    }

    /// A crash of the process: the indexes are not saved.
    pub(crate) fn kill(&mut self, mode: CrashMode) {
        let files = Directory::new();
        self.machine.freeze();
        copy_directory(&self.files(), &files.0);
        self.stop_jobs();
        self.store = None;
        self.machine = self.machine.crash(mode);
        copy_directory(&files.0, &self.files());
    }

    pub(crate) fn store(&self) -> &Store {
        self.store.as_ref().unwrap()
    }

    /// The directory of the indexes.
    pub(crate) fn files(&self) -> PathBuf {
        self.directory.0.join("modules/search")
    }

    pub(crate) fn skip(&self, millis: u64) {
        self.clock.skipped_millis.fetch_add(millis, Ordering::SeqCst);
    }

    /// Runs commands on the first database, without waiting until they are durable.
    pub(crate) fn apply<T>(
        &self,
        commands: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>,
    ) -> (Result<T>, Tally) {
        let mut tally = Tally::default();
        let answer =
            block_on(commands(&mut self.store().db(KeyspaceId(0), ClientId(1), &mut tally)));
        (answer, tally)
    }

    pub(crate) fn run<T>(&self, commands: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>) -> Result<T> {
        let (answer, tally) = self.apply(commands);
        block_on(self.store().committed(tally.ticket))?;
        answer
    }

    pub(crate) fn create(&self, definition: Definition) {
        self.run(async |db| ferrokit_search::create(db, INDEX, definition).await).unwrap();
    }

    pub(crate) fn set(&self, key: &str, fields: &[(&str, impl AsRef<[u8]>)]) {
        let fields: Vec<_> =
            fields.iter().map(|(name, value)| (name.as_bytes(), value.as_ref())).collect();
        self.apply(async |db| db.hash_set(key.as_bytes(), &fields).await).0.unwrap();
    }

    pub(crate) fn search(&self, search: Search) -> Result<ferrokit_search::Hits> {
        self.run(async |db| ferrokit_search::search(db, INDEX, search).await)
    }

    /// The keys of the hits in their order, with spaces between them.
    pub(crate) fn keys(&self, search: Search) -> String {
        let hits = self.search(search).unwrap().hits;
        hits.iter().map(|hit| str::from_utf8(&hit.key).unwrap()).collect::<Vec<_>>().join(" ")
    }

    pub(crate) fn count(&self, query: &str) -> u64 {
        self.search(Search::new(query).limit(0, 0)).unwrap().total
    }

    pub(crate) fn statistics(&self) -> Statistics {
        self.run(async |db| ferrokit_search::describe(db, INDEX).await).unwrap().1
    }

    /// A figure of INFO.
    pub(crate) fn figure(&self, name: &str) -> u64 {
        let figures = ferrokit_search::module().report.unwrap()(self.store());
        figures.iter().find(|(known, _)| *known == name).unwrap().1
    }
}

pub(crate) fn blob(vector: &[f32]) -> Vec<u8> {
    vector.iter().flat_map(|number| number.to_le_bytes()).collect()
}
