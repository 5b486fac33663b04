//! [`Supervisor`]: keeps one courier running for each pipeline and source stream of this server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::feeds::Feed;
use ferrokit_redis::pace::give_way;
use ferrokit_redis::streams::BatchLimits;
use ferrokit_redis::{ClientId, Result, Tally};
use ferrokit_server_cluster::state::owns;
use ferrokit_server_core::system::pool::{Lane, Stop, Task};
use tokio::time::sleep;

use super::assignment::Assignment;
use super::{PipelineServices, courier};
use crate::pipelines::catalog::Catalog;
use crate::pipelines::definition::Definition;
use crate::pipelines::sources;

/// A change of the definitions wakes the supervisor. It looks for the other changes so often.
const PERIOD: Duration = Duration::from_millis(200);
const PERIOD_WHILE_ENDING: Duration = Duration::from_millis(2);
const PERIOD_AFTER_FAILURE: Duration = Duration::from_secs(10);

const COURIERS: Lane = Lane::new("ferrokit-pipeline", 8);

pub(crate) async fn supervise(services: Arc<PipelineServices>, stop: Stop) {
    let store = services.store();
    let mut supervisor = Supervisor {
        services: Arc::clone(&services),
        couriers: BTreeMap::new(),
        measured_at: None,
    };
    let mut wake_ups = 0;
    while !stop.is_requested() {
        let pause = supervisor.adjust().await.unwrap_or_else(|refusal| {
            tracing::error!(%refusal, "the definitions of the pipelines cannot be read");
            Some(PERIOD_AFTER_FAILURE)
        });
        tokio::select! {
            count = store.woken(wake_ups) => wake_ups = count,
            () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
            () = stop.requested() => {}
        }
        give_way().await;
    }
    supervisor.couriers.values().for_each(|courier| _ = courier.task.stop());
    for courier in supervisor.couriers.into_values() {
        courier.task.finish().await;
    }
}

/// The name of a pipeline, and the key of one of its sources.
type Place = (String, Vec<u8>);

struct Supervisor {
    services: Arc<PipelineServices>,
    couriers: BTreeMap<Place, Running>,
    measured_at: Option<Duration>,
}

struct Running {
    definition: Arc<Definition>,
    task: Task,
}

impl Supervisor {
    /// Returns when to look again. A server without pipelines does not look.
    async fn adjust(&mut self) -> Result<Option<Duration>> {
        let services = Arc::clone(&self.services);
        let mut tally = Tally::default();
        let mut db = services.store().db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally);
        let catalog = services.state.pipelines.catalog(&mut db).await?;
        services.state.pipelines.retain_statuses(|name| catalog.get(name.as_bytes()).is_some());
        // The job is also woken for other modules, so a server without pipelines reads nothing.
        let has_any = catalog.count() > 0;
        let feeds = if has_any { services.store().feeds().await? } else { Vec::new() };
        let mut wanted = BTreeMap::new();
        for definition in catalog.all().filter(|definition| !definition.is_paused) {
            let keys = self.served_sources(&feeds, definition).into_iter();
            wanted.extend(keys.map(|key| ((definition.name.clone(), key), definition)));
        }
        self.couriers.retain(|_, courier| !courier.task.reap());
        let mut is_any_ending = false;
        for (place, courier) in &mut self.couriers {
            // The successor waits for the end of this courier, so that their batches do not mix.
            if wanted.remove(place) != Some(&courier.definition) {
                is_any_ending |= courier.task.stop();
            }
        }
        for (place, definition) in wanted {
            self.begin(place, definition);
        }
        for definition in catalog.all().filter(|it| services.state.pipelines.is_partitioned(it)) {
            if services.takes_write_of(None) {
                // It fails while slots move, and the next look repeats it.
                _ = sources::repeat_renamed(&mut db, &feeds, definition).await;
            }
        }
        self.measure(&catalog, &feeds).await;
        let has_work = has_any || !self.couriers.is_empty();
        Ok(has_work.then_some(if is_any_ending { PERIOD_WHILE_ENDING } else { PERIOD }))
    }

    fn served_sources(&self, feeds: &[Feed], definition: &Definition) -> Vec<Vec<u8>> {
        let replication = &self.services.state.replication;
        let cluster = &self.services.state.cluster;
        if replication.role.is_replica() {
            return Vec::new();
        }
        let view = cluster.as_ref().map(|cluster| cluster.gate.view());
        let mut keys = sources::keys(feeds, definition);
        keys.retain(|key| view.as_ref().is_none_or(|view| owns(view, key)));
        keys
    }

    fn begin(&mut self, place: Place, definition: &Arc<Definition>) {
        let services = Arc::clone(&self.services);
        let assigned = Arc::clone(definition);
        let source = place.1.clone();
        let status = services.state.pipelines.status(&definition.name);
        let work = async move |stop| {
            courier::run(&Assignment { services, definition: assigned, source, status, stop }).await
        };
        match self.services.pool.spawn(COURIERS, work) {
            Ok(task) => {
                let definition = Arc::clone(definition);
                self.couriers.insert(place, Running { definition, task });
            }
            Err(error) => {
                let status = self.services.state.pipelines.status(&definition.name);
                status.set_error(&place.1, Some(format!("it cannot start: {error}")));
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
            let status = self.services.state.pipelines.status(&definition.name);
            status.lag.set(lag);
            status.paused.set(definition.is_paused.into());
        }
    }
}
