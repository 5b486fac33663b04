//! Whether a request runs here, waits, or is redirected.

use std::time::Duration;

use ferrokit_module::{Flags, Outcome};
use ferrokit_protocol::Command;
use ferrokit_redis::Refusal;
use ferrokit_server_core::clients::client::ClientFlags;
use ferrokit_server_core::commands::admission;
use ferrokit_server_core::commands::context::{Origin, Request, ScriptState};
use ferrokit_server_core::commands::entry::{CommandEntry, Treatment};
use ferrokit_server_core::commands::seams::{CROSS_SLOT, DOWN};
use ferrokit_server_core::commands::services::Services;
use ferrokit_server_core::commands::session::Session;
use ferrokit_slots::{Intent, Pass, Route, Slot, slot_of};

use super::session::Routing;
use crate::forwarding::NOT_RUN;
use crate::parameters::ClusterSettings;
use crate::state::endpoints::Endpoints;
use crate::state::refusals::{DOWN_FOR_WRITES, TRY_AGAIN, UNASSIGNED, moved};

const FOREIGN_KEY: Refusal =
    Refusal::text("ERR Script attempted to access a non local key in a cluster node");
const SEVERAL_SLOTS: Refusal =
    Refusal::text("ERR Script attempted to access keys that do not hash to the same slot");

/// What a request needs of the cluster.
#[derive(Default, Clone, Copy)]
pub(super) struct Demand {
    slot: Option<Slot>,
    has_several_slots: bool,
    /// It may change any key, as FLUSHALL does, or answers for all keys of the shard.
    uses_any: bool,
}

impl Demand {
    /// For EXEC, that of the queued commands.
    #[inline]
    pub(crate) fn of(
        routing: &Routing,
        services: &Services,
        session: &Session,
        request: Request<'_>,
    ) -> Self {
        let mut demand = Self::default();
        demand.add(request.entry, request.args);
        if request.entry.flags.contains(Flags::ALL_SHARDS) {
            demand.slot.take_if(|_| request.entry.treatment.contains(Treatment::NAMES_FEED));
            // A request that is scattered uses no data here.
            let is_whole = routing.pass.as_ref().is_some_and(|it| it.foreign.is_empty());
            demand.uses_any = is_whole || session.routing.is_forwarded;
        }
        if request.entry.treatment.contains(Treatment::NAMES_CURSOR) {
            demand.slot.take_if(|_| request.args.at(1) == b"0");
        }
        if request.entry.treatment.contains(Treatment::RUNS_QUEUE) {
            for (number, queued) in session.queue().iter().flat_map(|queue| &queue.requests) {
                demand.add(services.registry.by_number(*number), queued.as_command());
            }
        }
        demand
    }

    pub(super) fn has_keys(self) -> bool {
        self.slot.is_some()
    }

    pub(super) fn single_slot(self) -> Option<Slot> {
        self.slot.filter(|_| !self.has_several_slots)
    }

    #[inline]
    fn add(&mut self, entry: &CommandEntry, args: Command<'_>) {
        self.uses_any |= entry.keys.is_empty() && entry.flags.contains(Flags::WRITE);
        let mut add_key = |index: usize| {
            let slot = slot_of(args.at(index));
            self.has_several_slots |= *self.slot.get_or_insert(slot) != slot;
        };
        match entry.find_keys.filter(|_| entry.flags.contains(Flags::MOVABLEKEYS)) {
            Some(find_keys) => find_keys(args).into_iter().for_each(|(index, _)| add_key(index)),
            None => entry.keys.iter().for_each(|keys| keys.positions(args).for_each(&mut add_key)),
        }
    }
}

/// A session in cluster mode, during a batch.
#[derive(Clone, Copy)]
pub(super) struct Decider<'r> {
    services: &'r Services,
    routing: &'r Routing,
    session: &'r Session,
    pass: &'r Pass,
    now: Duration,
}

impl<'r> Decider<'r> {
    #[inline]
    pub(super) fn new(
        routing: &'r Routing,
        services: &'r Services,
        session: &'r Session,
        origin: Origin,
    ) -> Option<Self> {
        let pass = routing.pass.as_ref()?;
        // A reply is confirmed by the clock, so an older reading serves here.
        let now = if matches!(origin, Origin::Retry) {
            services.monotonic()
        } else {
            session.meter.seen()
        };
        Some(Self { services, routing, session, pass, now })
    }

    /// Refuses a request that this server does not serve now.
    #[inline]
    pub(super) fn check(&self, request: Request<'_>) -> Outcome {
        let demand = self.demand(request);
        match request.origin {
            // EXEC was routed as a whole.
            Origin::Exec => Ok(()),
            Origin::Script(script) => self.check_in_script(request, demand, script),
            _ if self.pass.map.servers.is_empty()
                && !request.entry.flags.contains(Flags::LOADING) =>
            {
                Err(self.for_peer(Refusal::LOADING))
            }
            _ if demand.has_several_slots => Err(CROSS_SLOT),
            _ => {
                self.session.routing.slot.set(demand.slot);
                self.check_route(request, demand).map_err(|refusal| self.for_peer(refusal))
            }
        }
    }

    pub(super) fn is_held(&self, request: Request<'_>) -> bool {
        let gate = &self.routing.cluster.gate;
        let is_undecided = || self.route(request, self.demand(request)) == Some(Route::Undecided);
        self.session.is_authenticated
            && (!gate.is_settled(self.pass, self.now) && is_undecided()
                || gate.is_braking() && self.is_braked(request))
    }

    /// Only what can add data waits. So the consumers of queues and feeds keep their pace.
    #[cold]
    fn is_braked(&self, request: Request<'_>) -> bool {
        let flags = admission::flags_with_queue(self.services, self.session, request);
        flags.intersects(Flags::DENYOOM | Flags::MAY_REPLICATE)
            && !flags.contains(Flags::PUBSUB)
            && self.demand(request).slot.is_some_and(|it| self.routing.cluster.gate.brakes(it))
    }

    pub(super) fn is_served(&self, request: Request<'_>) -> bool {
        let route = self.route(request, self.demand(request));
        matches!(route, None | Some(Route::Here | Route::OnCopy))
    }

    #[inline]
    fn demand(&self, request: Request<'_>) -> Demand {
        Demand::of(self.routing, self.services, self.session, request)
    }

    /// `None` if any server will do.
    #[inline]
    fn route(&self, request: Request<'_>, demand: Demand) -> Option<Route<'r>> {
        let gate = &self.routing.cluster.gate;
        let of_any = demand.uses_any.then(|| gate.route_any(self.pass, self.now));
        let Some(slot) = demand.slot else { return of_any };
        match gate.route(self.pass, slot, Intent::Primary, self.now) {
            Route::Here if self.pass.is_covered => of_any.or(Some(Route::Here)),
            route => Some(self.route_unusual(request, slot, route)),
        }
    }

    #[cold]
    fn route_unusual(&self, request: Request<'_>, slot: Slot, route: Route<'r>) -> Route<'r> {
        let Self { services, session, pass, .. } = *self;
        let settings = &services.settings;
        let flags = admission::flags_with_queue(services, session, request);
        let is_channel = request.entry.flags.contains(Flags::PUBSUB);
        let may_use_copy = !flags.contains(Flags::WRITE)
            && (is_channel || session.client.is(ClientFlags::READ_ONLY));
        let route = match route {
            Route::Elsewhere(_) if may_use_copy => {
                self.routing.cluster.gate.route(pass, slot, Intent::AnyCopy, self.now)
            }
            route => route,
        };
        let is_down = route == Route::Down
            || !pass.is_covered && settings.cluster().require_full_coverage.get();
        if !is_down || route == Route::Unassigned {
            return route;
        }
        let is_allowed = match is_channel {
            true => settings.cluster().allow_pubsubshard_when_down.get(),
            false => {
                settings.cluster().allow_reads_when_down.get()
                    && !flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE)
            }
        };
        match pass.owner(slot).filter(|_| is_allowed) {
            Some(_) if route != Route::Down => route,
            Some(owner) if owner.primary == pass.node => Route::OnCopy,
            Some(_) if may_use_copy && !pass.foreign.contains(slot) => Route::OnCopy,
            _ => Route::Down,
        }
    }

    #[cold]
    fn refusal(&self, route: Route<'_>, slot: Option<Slot>) -> Refusal {
        let settings = &self.services.settings;
        match route {
            _ if self.pass.map.servers.is_empty() => Refusal::LOADING,
            Route::Elsewhere(server) => {
                let endpoints = Endpoints::new(settings, self.pass, &self.session.client);
                moved(slot.unwrap_or_default(), server, endpoints)
            }
            Route::Unassigned => UNASSIGNED,
            Route::Down if settings.cluster().allow_reads_when_down.get() => DOWN_FOR_WRITES,
            Route::Down => DOWN,
            Route::Here | Route::OnCopy | Route::Undecided | Route::Overdue => TRY_AGAIN,
        }
    }

    #[cold]
    fn for_peer(&self, refusal: Refusal) -> Refusal {
        if self.session.routing.is_forwarded { Refusal::text(NOT_RUN) } else { refusal }
    }

    #[inline]
    fn check_route(&self, request: Request<'_>, demand: Demand) -> Outcome {
        match self.route(request, demand) {
            Some(Route::Here) => self.routing.note_served(self.pass),
            // Only the primary answers for a shard.
            Some(Route::OnCopy) if demand.uses_any && self.session.routing.is_forwarded => {
                return Err(TRY_AGAIN);
            }
            None | Some(Route::OnCopy) => {}
            Some(route) => return Err(self.refusal(route, demand.slot)),
        }
        Ok(())
    }

    fn check_in_script(
        &self,
        request: Request<'_>,
        demand: Demand,
        script: ScriptState,
    ) -> Outcome {
        let first = &self.session.routing.slot;
        first.set(first.get().or(demand.slot));
        let is_of_other_slot = demand.slot.is_some_and(|slot| first.get() != Some(slot));
        let checked = self.check_route(request, demand);
        if checked.is_err() && matches!(self.route(request, demand), Some(Route::Elsewhere(_))) {
            return Err(FOREIGN_KEY);
        }
        if demand.has_several_slots || is_of_other_slot && script.keeps_to_one_slot {
            return Err(SEVERAL_SLOTS);
        }
        checked
    }
}
