//! Prepares a store for the modules that cargo features have chosen, and runs their jobs.

use std::sync::{Arc, Mutex, PoisonError};

use ferrokit_module::{JobBody, Jobs, Module, Site};
use ferrokit_redis::Store;

use crate::Result;

const CHOSEN: &[fn() -> Module] = &[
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
}

impl ModuleOptions {
    /// Sets the modules up, and returns their jobs.
    pub(crate) fn install(self, store: &mut Store) -> Result<Vec<(&'static str, JobBody)>> {
        self.site.into_iter().for_each(|site| store.attach(site));
        let parameter = |name: &str| {
            let memory = self.index_memory.filter(|_| name.ends_with("-max-memory"));
            memory.map(|bytes| bytes.to_string())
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
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(jobs);
        Ok(())
    }

    /// Waits until the jobs have saved their state, without blocking this thread.
    pub(crate) async fn stop(&self, store: &Store) {
        let jobs = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        let (sender, stopped) = crate::oneshot::oneshot();
        let stop = move || {
            drop(jobs);
            sender.send(());
        };
        // If no thread can be started, dropping the closure stops them here.
        _ = store.env().spawner.spawn("ferrokit-close", Box::new(stop));
        stopped.await;
    }
}
