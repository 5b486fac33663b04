//! [`Routing`]: what a session keeps for cluster mode.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ferrokit_module::{Flags, Gather, Outcome, Reach};
use ferrokit_protocol::{Reply, SlotSet};
use ferrokit_redis::Refusal;
use ferrokit_server_core::clients::client::ClientFlags;
use ferrokit_server_core::commands::context::{Context, Request};
use ferrokit_server_core::commands::seams::{Acknowledgers, Progress, Sender, SessionRouter};
use ferrokit_server_core::commands::session::Modes;
use ferrokit_server_core::commands::{Services, Session};
use ferrokit_slots::{Intent, Pass, Route, Slot, slot_of};

use super::decisions::Decider;
use super::errands;
use crate::forwarding::errand::Errand;
use crate::forwarding::{Failure, Forwarder, Origin, scatter};
use crate::parameters::ClusterSettings;
use crate::state::{Clustering, owns};

/// Views do not tell when a lease lapses or a hold ends, so a wait looks this often.
const RECHECK_PERIOD: Duration = Duration::from_millis(20);
const BLOCKED_RECHECK_PERIOD: Duration = Duration::from_secs(1);

/// The state of a session in cluster mode.
pub(super) struct Routing {
    pub(super) cluster: Arc<Clustering>,
    /// Present while a batch of the client's requests runs.
    pub(crate) pass: Option<Pass>,
    /// Those of its last view.
    serial: u64,
    tenure: u64,
    /// The tenure of the first command that has run as the primary, and has not been answered.
    unconfirmed: Cell<Option<u64>>,
    /// The same since the last WAIT.
    unawaited: Option<u64>,
    /// The last WAIT has found that writes may be lost. Repeating it does not change that.
    is_in_doubt: bool,
    /// Present once a request of the client was forwarded.
    pub forwarder: Option<Box<Forwarder>>,
    /// The request that the connection forwards after the batch.
    pub(super) errand: Option<Box<Errand>>,
}

impl Routing {
    pub(crate) fn new(cluster: Arc<Clustering>) -> Self {
        Self {
            cluster,
            pass: None,
            serial: 0,
            tenure: 0,
            unconfirmed: Cell::new(None),
            unawaited: None,
            is_in_doubt: false,
            forwarder: None,
            errand: None,
        }
    }

    /// The shard of this server, if another server is its primary.
    pub(crate) fn shard_as_replica(&self) -> Option<u64> {
        let pass = self.pass.as_ref()?;
        pass.shard().filter(|shard| shard.primary != pass.node).map(|shard| shard.id)
    }

    /// Notes that a command runs as the primary.
    #[inline]
    pub(crate) fn note_served(&self, pass: &Pass) {
        self.unconfirmed.set(self.unconfirmed.get().or(Some(pass.tenure())));
    }

    /// The tenure of the first command that has run here since the last WAIT.
    fn first_unawaited(&self) -> Option<u64> {
        self.unawaited.or(self.unconfirmed.get())
    }

    pub(crate) fn has_unawaited(&self) -> bool {
        self.first_unawaited().is_some()
    }

    /// Whether a failover may have lost a write that has run here since the last WAIT.
    pub(crate) fn has_lost_tenure(&self) -> bool {
        self.first_unawaited().is_some_and(|tenure| tenure != self.tenure)
    }
}

#[async_trait(?Send)]
impl SessionRouter for Routing {
    fn begin(&mut self, worker: usize) {
        let pass = self.cluster.gate.pass(worker);
        self.serial = pass.serial;
        self.tenure = pass.tenure();
        self.pass = Some(pass);
    }

    fn end(&mut self) {
        self.pass = None;
    }

    fn forget_served(&self) {
        self.unconfirmed.set(None);
    }

    fn serial(&self) -> u64 {
        self.serial
    }

    fn tenure(&self) -> u64 {
        self.tenure
    }

    fn begin_wait(&mut self) -> bool {
        let here = self.first_unawaited().map(|tenure| tenure == self.tenure);
        let elsewhere = self.forwarder.as_mut().and_then(|it| it.begin_wait());
        if here.is_some() || elsewhere.is_some() {
            self.is_in_doubt = here == Some(false) || elsewhere == Some(false);
        }
        if self.is_in_doubt {
            self.forget_unawaited();
        }
        !self.is_in_doubt
    }

    fn forget_unawaited(&mut self) {
        self.unawaited = None;
    }

    fn slot_watched_elsewhere(&self) -> Option<Slot> {
        self.forwarder.as_ref()?.watched_slot()
    }

    fn unwatch_elsewhere(&mut self) {
        self.forwarder.iter_mut().for_each(|forwarder| forwarder.unwatch());
    }

    fn check(&self, services: &Services, session: &Session, request: Request<'_>) -> Outcome {
        let decider = Decider::new(self, services, session, request.origin);
        decider.map_or(Ok(()), |it| it.check(request))
    }

    fn is_held(&self, services: &Services, session: &Session, request: Request<'_>) -> bool {
        let decider = Decider::new(self, services, session, request.origin);
        decider.is_some_and(|it| it.is_held(request))
    }

    fn is_served(&self, services: &Services, session: &Session, request: Request<'_>) -> bool {
        let decider = Decider::new(self, services, session, request.origin);
        decider.is_none_or(|it| it.is_served(request))
    }

    fn is_for_primary(&self, services: &Services, session: &Session, request: Request<'_>) -> bool {
        errands::shard_for_write(self, services, session, request).is_some()
    }

    fn replica_scatters(
        &self,
        services: &Services,
        session: &Session,
        request: Request<'_>,
    ) -> bool {
        let flags = request.entry.flags;
        // As for keys, a client whose writes are forwarded must be able to read them.
        let needs_primary = flags.contains(Flags::WRITE)
            || self.forwards(services, session) && !session.client.is(ClientFlags::READ_ONLY);
        flags.contains(Flags::ALL_SHARDS)
            && needs_primary
            && self.shard_as_replica().is_some()
            && !session.is_queueing()
            && !request.origin.is_in_transaction()
    }

    fn serves_key(&self, session: &Session, key: &[u8]) -> bool {
        let Some(pass) = &self.pass else { return true };
        let route =
            self.cluster.gate.route(pass, slot_of(key), Intent::AnyCopy, session.meter.seen());
        matches!(route, Route::Here | Route::OnCopy)
    }

    fn owns(&self, key: &[u8]) -> bool {
        self.pass.as_ref().is_none_or(|pass| owns(pass, key))
    }

    fn foreign_slots(&self) -> Option<&SlotSet> {
        self.pass.as_ref().map(|pass| &pass.foreign)
    }

    fn confirm(&mut self, services: &Services) -> Option<bool> {
        let Some(tenure) = self.unconfirmed.get() else { return Some(true) };
        self.unawaited.get_or_insert(tenure);
        let is_confirmed = self.cluster.gate.confirms(tenure, services.monotonic())?;
        self.unconfirmed.set(None);
        Some(is_confirmed)
    }

    fn rerouting(&self, was_served: bool) -> Option<Pin<Box<dyn Future<Output = ()>>>> {
        let serial = self.serial;
        let period = if was_served { BLOCKED_RECHECK_PERIOD } else { RECHECK_PERIOD };
        let mut views = self.cluster.gate.subscribe();
        let brake_changed = self.cluster.gate.brake_changed();
        Some(Box::pin(async move {
            tokio::select! {
                _ = tokio::time::timeout(period, views.wait_for(|view| view.serial != serial)) => {}
                () = brake_changed, if !was_served => {}
            }
        }))
    }

    /// Invalidations and messages would not come back.
    fn forwards(&self, services: &Services, session: &Session) -> bool {
        // A browser cannot follow a redirection.
        (services.settings.cluster().forwarding.get() || session.client.is_of_studio)
            && !session.routing.is_forwarded
            && !session.modes.intersects(Modes::TRACKING | Modes::SUBSCRIBED)
    }

    fn forward(&mut self, cx: &mut Context<'_>, redirection: Refusal) -> Outcome {
        errands::forward(self, cx, redirection)
    }

    fn forward_wait(
        &mut self,
        cx: &mut Context<'_>,
        of: Acknowledgers<'_>,
    ) -> Result<bool, Refusal> {
        match of {
            Acknowledgers::Replicas => errands::forward_wait(self, cx),
            Acknowledgers::Peers(further) => {
                Ok(errands::forward_region_wait(self, cx, cx.args.integer(2)?, further))
            }
        }
    }

    fn has_forwarded_writes(&self) -> bool {
        self.forwarder.as_ref().is_some_and(|it| it.has_written())
    }

    fn reach(&self, cx: &Context<'_>) -> Result<Reach, Refusal> {
        errands::reach_of(self, cx)
    }

    fn scatter(&mut self, cx: &mut Context<'_>, gather: Gather, further: &[Vec<u8>]) {
        errands::scatter(self, cx, gather, further);
    }

    fn begin_answer(&self, reply: &mut Reply) {
        self.pass.iter().for_each(|pass| scatter::begin_answer(pass, reply));
    }

    async fn carry_out(&mut self, sender: &Sender, answer: &mut Reply) -> Progress {
        let Some(mut errand) = self.errand.take() else { return Progress::Lost };
        let Sender { services, client, .. } = sender;
        let origin = Origin {
            gate: &self.cluster.gate,
            clock: &*services.host.env.clock,
            settings: &services.settings,
            user: &sender.user.name,
            protocol: answer.protocol(),
            reply_bytes_max: services.limits.output_hard_bytes,
            is_interactive: client.is_of_studio,
        };
        // It is taken, so that its links end if this work is dropped.
        let forwarder = self.forwarder.take();
        let mut forwarder =
            forwarder.unwrap_or_else(|| Box::new(Forwarder::of_client(&client.identity().name)));
        let outcome = forwarder.run(&origin, &mut errand, answer).await;
        if errand.is_wait() && !forwarder.has_written() {
            self.forget_unawaited();
        }
        self.forwarder = Some(forwarder);
        match outcome {
            Ok(()) => {}
            Err(Failure::Refused(refusal)) => {
                let text = refusal.into_text();
                sender.stats().count_errors(&text, 1);
                answer.error(&text);
            }
            Err(Failure::Lost) => {
                let client = &client.peer;
                tracing::warn!(%client, "disconnected: the link broke while its request was forwarded");
                return Progress::Lost;
            }
        }
        Progress::Done
    }

    fn close_links(&mut self) {
        self.forwarder = None;
    }
}
