//! Vector sets on a store. They are one program, which builds faster than many.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod caching;
mod causes;
mod format;
mod model;

use std::sync::Arc;

use ferrokit_module::host::KvEngine;
use ferrokit_module::store::{ClientId, KeyspaceId, Store, Tally};
use ferrokit_module::{Db, Module, Result};
use ferrokit_storage::Host;
use ferrokit_storage::sim::SimMachine;
use ferrokit_vector_sets::{self as sets, AddOptions, Match, Probe, SearchOptions};
use rand::RngExt;
use rand::rngs::SmallRng;

const DATABASE: KeyspaceId = KeyspaceId(0);
const KEY: &[u8] = b"set";

/// A store with the module, on a simulated machine.
struct Case {
    store: Store,
    module: Module,
    host: Host,
}

impl Case {
    fn open(url: &str, machine: &SimMachine) -> Self {
        let host = machine.host();
        Self::over(ferrokit_engines::open(&host, url).unwrap(), host)
    }

    fn in_memory() -> Self {
        Self::open("memory:", &SimMachine::new(1))
    }

    /// Another store on the same engine. Like a replica, its cache sees no writes.
    fn onlooker(&self) -> Self {
        Self::over(Arc::clone(self.store.own_engine()), self.host.clone())
    }

    fn over(engine: Arc<dyn KvEngine>, host: Host) -> Self {
        let mut store = Store::new(engine, &host.env);
        let mut module = sets::module();
        module.setups.drain(..).for_each(|setup| host.wait(setup(&mut store)).unwrap());
        Self { store, module, host }
    }

    fn limit_cache(&self, bytes: usize) {
        self.module.configure.as_ref().unwrap()(&|_| Some(bytes.to_string()));
    }

    fn figure(&self, name: &str) -> u64 {
        self.module.report.unwrap()(&self.store).into_iter().find(|it| it.0 == name).unwrap().1
    }

    /// Runs commands, and waits until they are durable.
    fn run<T>(&self, commands: impl AsyncFnOnce(&mut Db<'_>) -> Result<T>) -> Result<T> {
        let mut tally = Tally::default();
        let answer =
            self.host.wait(commands(&mut self.store.db(DATABASE, ClientId(0), &mut tally)))?;
        self.host.wait(self.store.committed(tally.ticket))?;
        Ok(answer)
    }

    fn add(&self, name: usize, vector: &[f32], options: AddOptions<'_>) {
        let name = name.to_string();
        self.run(async |db| sets::add(db, KEY, name.as_bytes(), vector, options).await).unwrap();
    }

    fn similar(&self, vector: &[f32], options: SearchOptions<'_>) -> Vec<Match> {
        let probe = Probe::Vector(vector);
        self.run(async |db| sets::similar(db, KEY, probe, options).await).unwrap().unwrap()
    }
}

/// Options that are quick without optimisation.
fn sparse() -> AddOptions<'static> {
    AddOptions { degree: 4, width: 12, ..AddOptions::default() }
}

fn random_vector(random: &mut SmallRng, dimensions: usize) -> Vec<f32> {
    (0..dimensions).map(|_| random.random_range(-1.0..1.0)).collect()
}
