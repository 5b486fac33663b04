//! [`Assignment`]: one source stream of one pipeline, and what its courier asks of the server.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_protocol::shown;
use ferrokit_redis::streams::{BatchLimits, StreamId};
use ferrokit_redis::{ClientId, Db, Refusal, Tally};
use ferrokit_server_core::system::pool::Stop;
use ferrokit_server_federation::parameters::FederationSettings;
use ferrokit_server_federation::prefixes::Limited;
use ferrokit_server_replication::state::replicas::Quorum;
use ferrokit_server_replication::state::stream::changes_of;
use ferrokit_slots::{Intent, Route, slot_of};
use tokio::time::{sleep, timeout};

use super::PipelineServices;
use super::retry::Failure;
use super::step::Step;
use crate::pipelines::access::PipelineAccess;
use crate::pipelines::catalog::Catalog;
use crate::pipelines::definition::Definition;
use crate::pipelines::status::Status;
use crate::pipelines::{histories, sources, targets};

/// An attempt waits so long for replicas.
pub(super) const REPLICAS_TIME_MAX: Duration = Duration::from_secs(5);
/// Nothing tells when the server takes writes again, so a courier asks so often.
pub(super) const GATE_PERIOD: Duration = Duration::from_millis(20);

/// The work of one courier.
pub(super) struct Assignment {
    pub(super) services: Arc<PipelineServices>,
    pub(super) definition: Arc<Definition>,
    pub(super) source: Vec<u8>,
    pub(super) status: Arc<Status>,
    pub(super) stop: Stop,
}

/// How an attempt has ended, unless it has failed.
pub(super) enum Ending {
    Committed,
    /// The definition or the position has changed meanwhile.
    Outdated,
    /// The server takes no write now.
    Held,
}

impl Assignment {
    pub(super) fn db<'d>(&'d self, tally: &'d mut Tally) -> Db<'d> {
        self.services.store().db(self.definition.database, ClientId::default(), tally).unnoticed()
    }

    pub(super) fn is_remote(&self, key: &[u8]) -> bool {
        self.services.router.is_some() && slot_of(key) != slot_of(&self.source)
    }

    pub(super) fn may_write(&self) -> bool {
        sources::may_deliver(&self.services, &self.definition, &self.source)
    }

    pub(super) async fn await_gate(&self) {
        while !self.may_write() {
            sleep(GATE_PERIOD).await;
        }
    }

    /// A copy of the store must not feed the sink of its original.
    pub(super) fn check_attached(&self) -> Result<(), Refusal> {
        self.definition.sink().map_or(Ok(()), |_| self.services.state.replication.check_attached())
    }

    pub(super) async fn await_attachment(&self) {
        while let Err(refusal) = self.check_attached() {
            self.report(Some(&refusal.into_text()));
            sleep(GATE_PERIOD).await;
        }
    }

    pub(super) fn reads_feed(&self) -> bool {
        self.services.store().is_feed(self.definition.database, &self.source)
    }

    pub(super) fn is_current_in(&self, catalog: &Catalog) -> bool {
        catalog.get(self.definition.name.as_bytes()) == Some(&self.definition)
    }

    /// The creation has given the named source its group. A part of a feed may be younger.
    pub(super) fn must_have_group(&self) -> bool {
        self.source == self.definition.source
    }

    /// Shows an error or its end, and logs a change.
    pub(super) fn report(&self, error: Option<&str>) {
        let pipeline = &self.definition.name;
        let earlier = self.status.set_error(&self.source, error.map(str::to_owned));
        let policies = &self.services.settings.federation().key_policies;
        match error {
            _ if earlier.as_deref() == error => {}
            Some(_) if policies.get().redacts_pipelines() => {
                tracing::warn!(pipeline, "a pipeline is stalled; PIPELINE.INFO tells why");
            }
            Some(error) => tracing::warn!(pipeline, error, "a pipeline is stalled"),
            None => tracing::info!(pipeline, "a pipeline continues"),
        }
    }

    /// The user may have lost a permission since the creation, and a key may have got a route.
    pub(super) fn check_user(&self) -> Result<(), Failure> {
        let Self { services, definition, .. } = self;
        let user = services.access.users.get(&definition.user).ok_or_else(|| {
            Failure::other(&format!("the user '{}' does not exist", shown(&definition.user)))
        })?;
        services.state.pipelines.check_local(services, definition)?;
        let permissions = &user.permissions();
        Ok(PipelineAccess { services, permissions, definition }.check_running()?)
    }

    /// Brings what was read to the device, whatever `appendfsync` says, and to the replicas. No crash
    /// can then take back an entry that another system has.
    pub(super) async fn secure_source(&self) -> Result<(), Failure> {
        let Self { services, definition, .. } = self;
        let offset = changes_of(services.store()).map_or(0, |changes| changes.position().0);
        let engine = services.persistence.engine();
        engine.sync(engine.capabilities().strongest_durability).await.map_err(Refusal::from)?;
        if definition.replicas == 0 {
            return Ok(());
        }
        let command_ends = services.state.replication.command_streams.ends();
        let replicas = definition.replicas as usize;
        let quorum = Quorum { replicas, offset, command_ends, is_synced: false };
        let reached =
            timeout(REPLICAS_TIME_MAX, services.state.replication.replicas.reached(quorum));
        reached.await.map_err(|_| Failure::other("too few replicas have the entries"))
    }

    /// Moves the position, and writes the streams of the source's slot.
    pub(super) async fn commit(&self, step: &Step) -> Result<Ending, Refusal> {
        let mut tally = Tally::default();
        let ending = self.write(step, &mut tally).await?;
        let services = &self.services;
        services.clients.tracking.flush();
        services.statistics.of_applier().changes.add(tally.changes);
        services.store().committed(tally.ticket).await?;
        Ok(ending)
    }

    async fn write(&self, step: &Step, tally: &mut Tally) -> Result<Ending, Refusal> {
        let Self { services, definition, source, .. } = self;
        let group = &definition.group();
        // As for a command, a move of the slot waits until the pass is given back.
        let passage =
            services.state.cluster.as_ref().map(|cluster| (&cluster.gate, cluster.gate.pass(0)));
        let mut writes: Vec<_> = step.writes(definition).collect();
        writes.retain(|(target, _)| !self.is_remote(&target.key));
        let keys = writes.iter().map(|(target, _)| &target.key).chain([source]);
        let mut db = self.db(tally);
        // Otherwise a later logged write of the source could keep the position without the entries.
        let mut scope = db.begin_logged(db.key_set(keys.map(Vec::as_slice))).await;
        let inside = &mut db.within(&mut scope);
        let is_served = passage.as_ref().is_none_or(|(gate, pass)| {
            gate.route(pass, slot_of(source), Intent::Primary, services.monotonic()) == Route::Here
        });
        let has_room = writes.is_empty() || services.takes_write_of(Some(source));
        if !is_served || !self.may_write() || !has_room {
            return Ok(Ending::Held);
        }
        let backlog = inside.stream_backlog(source, group, BatchLimits::default()).await?;
        let catalog = services.state.pipelines.catalog(inside).await?;
        if backlog.map(|it| it.position) != step.from || !self.is_current_in(&catalog) {
            return Ok(Ending::Outdated);
        }
        let rules = services.state.pipelines.prefixes.rules(services);
        let mut limited = Limited::new(&rules);
        for (target, entries) in writes {
            limited.add(inside, &target.key).await?;
            targets::append(inside, target, entries).await?;
        }
        limited.enforce(inside).await?;
        if step.from.is_some() && inside.is_shared(source) {
            let ids = Vec::from_iter(step.originals.iter().map(|entry| entry.id));
            inside.stream_pass(source, group, &ids, step.lost).await?;
        } else {
            sources::set_position(inside, source, group, step.end()).await?;
        }
        if step.from.is_none() && definition.sink().is_some() {
            histories::begin(inside, source, group, StreamId::MIN).await?;
        }
        db.commit(scope).await?;
        Ok(Ending::Committed)
    }
}
