//! Prepares a store for the modules that cargo features have chosen, and runs their jobs.

use std::sync::{Arc, Mutex};

use ferrokit_engine::{EngineUrl, ErrorKind, KvEngine};
use ferrokit_module::{JobBody, Jobs, Module, Site};
use ferrokit_primitives::lock;
use ferrokit_redis::Store;
use ferrokit_storage::{HeldLogs, Host, holding_logs};

use crate::Result;
use crate::oneshot::on_thread;

const CHOSEN: &[fn() -> Module] = &[
    #[cfg(feature = "graph")]
    ferrokit_graph::module,
    #[cfg(feature = "json")]
    ferrokit_json::module,
    #[cfg(feature = "probabilistic")]
    ferrokit_probabilistic::module,
    #[cfg(feature = "search")]
    ferrokit_search::module,
    #[cfg(feature = "timeseries")]
    ferrokit_timeseries::module,
    #[cfg(feature = "vector-sets")]
    ferrokit_vector_sets::module,
];

/// What the builder knows of modules.
#[derive(Default)]
pub(crate) struct ModuleOptions {
    pub(crate) site: Option<Site>,
    pub(crate) index_memory: Option<u64>,
    pub(crate) embedders: String,
    pub(crate) held_logs: Option<HeldLogs>,
}

impl ModuleOptions {
    /// Keeps the engine's log until the modules are set up, since an index may need it after a crash.
    pub(crate) fn open_engine(
        &mut self,
        host: &Host,
        url: &EngineUrl,
    ) -> ferrokit_engine::Result<Arc<dyn KvEngine>> {
        let (opened, held_logs) = holding_logs(|| ferrokit_engines::open_parsed(host, url));
        if opened.as_ref().is_err_and(|error| error.kind() == ErrorKind::OutOfSpace) {
            drop(held_logs);
            return ferrokit_engines::open_parsed(host, url);
        }
        self.held_logs = Some(held_logs);
        opened
    }

    /// Sets the modules up, and returns their jobs.
    pub(crate) fn install(self, store: &mut Store) -> Result<Vec<(&'static str, JobBody)>> {
        self.site.into_iter().for_each(|site| store.attach(site));
        let parameter = |name: &str| match name {
            "search-embedders" => Some(self.embedders.clone()),
            _ if name.ends_with("-max-memory") => self.index_memory.map(|bytes| bytes.to_string()),
            _ => None,
        };
        let mut jobs = Vec::new();
        for make in CHOSEN {
            let module = make();
            module.configure.iter().for_each(|configure| configure(&parameter));
            for setup in module.setups {
                // The future of a setup is not `Send`. Those of these modules do not wait.
                ferrokit_engine::block_on(setup(store))?;
            }
            jobs.extend(module.jobs);
        }
        Ok(jobs)
    }
}

/// The jobs of an open store. Dropping it stops them.
#[derive(Default)]
pub(crate) struct ModuleJobs(Mutex<Option<Jobs>>);

impl ModuleJobs {
    pub(crate) fn start(
        &self,
        store: &Arc<Store>,
        bodies: Vec<(&'static str, JobBody)>,
    ) -> Result<()> {
        let jobs = Jobs::start(Arc::clone(store) as _, bodies)?;
        *lock(&self.0) = Some(jobs);
        Ok(())
    }

    /// Waits until the jobs have saved their state, without blocking this thread.
    pub(crate) async fn stop(&self, store: &Store) {
        let jobs = lock(&self.0).take();
        // If no thread can be started, dropping the closure stops them here.
        _ = on_thread(store.env(), "ferrokit-close", move || drop(jobs)).await;
    }
}
