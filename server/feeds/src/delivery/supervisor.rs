//! [`Supervisor`]: keeps one thread running for each pipeline and source stream of this server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_module::{Job, JobBody};
use ferrokit_redis::feeds::Feed;
use ferrokit_redis::streams::BatchLimits;
use ferrokit_redis::{ClientId, Result, Tally};
use ferrokit_server_cluster::state::owns;
use tokio::sync::watch;

use super::assignment::Assignment;
use super::{PipelineServices, courier};
use crate::pipelines::catalog::Catalog;
use crate::pipelines::definition::Definition;
use crate::pipelines::sources;

/// A change of the definitions wakes the supervisor. It looks for the other changes so often.
const PERIOD: Duration = Duration::from_millis(200);
const PERIOD_WHILE_ENDING: Duration = Duration::from_millis(2);
const PERIOD_AFTER_FAILURE: Duration = Duration::from_secs(10);

/// The supervisor as a job. It ends before the engine is closed.
pub(crate) fn job(services: Arc<PipelineServices>) -> (&'static str, JobBody) {
    let supervisor = Supervisor { services, threads: BTreeMap::new(), measured_at: None };
    ("ferrokit-pipelines", Box::new(move |job| Box::pin(supervisor.run(job))))
}

/// The name of a pipeline, and the key of one of its sources.
type Place = (String, Vec<u8>);

struct Supervisor {
    services: Arc<PipelineServices>,
    threads: BTreeMap<Place, Thread>,
    measured_at: Option<Duration>,
}

struct Thread {
    definition: Arc<Definition>,
    /// Dropping it stops the thread.
    stop: Option<watch::Sender<()>>,
    handle: JoinHandle<()>,
}

impl Supervisor {
    async fn run(mut self, mut job: Job<'_>) {
        while !job.is_stopping() {
            let pause = self.adjust().await.unwrap_or_else(|refusal| {
                tracing::error!(%refusal, "the definitions of the pipelines cannot be read");
                Some(PERIOD_AFTER_FAILURE)
            });
            job.idle(pause).await;
        }
        self.threads.values_mut().for_each(|thread| thread.stop = None);
        // A panic has been printed by its thread.
        self.threads.into_values().for_each(|thread| _ = thread.handle.join());
    }

    /// Returns when to look again. A server without pipelines does not look.
    async fn adjust(&mut self) -> Result<Option<Duration>> {
        let services = Arc::clone(&self.services);
        let mut tally = Tally::default();
        let mut db = services.store().db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally);
        let catalog = services.pipelines.catalog(&mut db).await?;
        services.pipelines.retain_statuses(|name| catalog.get(name.as_bytes()).is_some());
        // The job is also woken for other modules, so a server without pipelines reads nothing.
        let has_any = catalog.count() > 0;
        let feeds = if has_any { services.store().feeds().await? } else { Vec::new() };
        let mut wanted = BTreeMap::new();
        for definition in catalog.all().filter(|definition| !definition.is_paused) {
            let keys = self.served_sources(&feeds, definition).into_iter();
            wanted.extend(keys.map(|key| ((definition.name.clone(), key), definition)));
        }
        self.threads.retain(|_, thread| !thread.handle.is_finished());
        let mut is_any_ending = false;
        for (place, thread) in &mut self.threads {
            // The successor waits for the end of this thread, so that their batches do not mix.
            if wanted.remove(place) != Some(&thread.definition) {
                is_any_ending |= thread.stop.take().is_some();
            }
        }
        for (place, definition) in wanted {
            self.begin(place, definition);
        }
        self.measure(&catalog, &feeds).await;
        let has_work = has_any || !self.threads.is_empty();
        Ok(has_work.then_some(if is_any_ending { PERIOD_WHILE_ENDING } else { PERIOD }))
    }

    fn served_sources(&self, feeds: &[Feed], definition: &Definition) -> Vec<Vec<u8>> {
        let replication = &self.services.replication;
        let cluster = &self.services.cluster;
        if replication.role.is_replica() {
            return Vec::new();
        }
        let view = cluster.as_ref().map(|cluster| cluster.gate.view());
        let mut keys = sources::keys(feeds, definition);
        keys.retain(|key| view.as_ref().is_none_or(|view| owns(view, key)));
        keys
    }

    fn begin(&mut self, place: Place, definition: &Arc<Definition>) {
        let (stop, stopped) = watch::channel(());
        let assignment = Assignment {
            services: Arc::clone(&self.services),
            definition: Arc::clone(definition),
            source: place.1.clone(),
            status: self.services.pipelines.status(&definition.name),
            stopped,
        };
        let body = Box::new(move || courier::run(&assignment));
        match self.services.host.env.spawner.spawn("ferrokit-pipeline", body) {
            Ok(handle) => {
                let definition = Arc::clone(definition);
                self.threads.insert(place, Thread { definition, stop: Some(stop), handle });
            }
            Err(error) => {
                let status = self.services.pipelines.status(&definition.name);
                status.set_error(&place.1, Some(format!("no thread can be started: {error}")));
            }
        }
    }

    /// Sets the gauges, so that INFO and the metrics need not read the store.
    async fn measure(&mut self, catalog: &Catalog, feeds: &[Feed]) {
        let now = self.services.monotonic();
        if self.measured_at.is_some_and(|at| now < at + PERIOD / 2) {
            return;
        }
        self.measured_at = Some(now);
        let mut tally = Tally::default();
        for definition in catalog.all() {
            let db = self.services.store().db(definition.database, ClientId::default(), &mut tally);
            let mut db = db.unnoticed();
            let mut lag = 0;
            for key in self.served_sources(feeds, definition) {
                let counted = BatchLimits::default();
                let backlog = db.stream_backlog(&key, &definition.group(), counted).await;
                // The pipeline reports a source that cannot be read.
                lag += backlog.ok().flatten().map_or(0, |backlog| backlog.len as u64);
            }
            let status = self.services.pipelines.status(&definition.name);
            status.lag.set(lag);
            status.paused.set(definition.is_paused.into());
        }
    }
}
