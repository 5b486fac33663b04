//! The thread of replication: it carries out one [`Order`] after the other.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::EngineUrl;
use ferrokit_redis::replica::Applier;
use ferrokit_server_core::configuration::settings::primary::Primary;

use super::fault::{Fault, Result};
use super::handshake::{self, Answer};
use super::link::Link;
use super::seeding::LogHold;
use super::{ReplicationServices, from_ferrokit, from_redis, incumbent, promotion, starting};
use crate::parameters::ReplicationSettings;
use crate::state::attachment::{Accession, is_recorded_as_detached, outside_roles};
use crate::state::command_streams::Extent;
use crate::state::replicas::Replica;
use crate::state::role::{Failover, Order, Phase};

/// The pause after a broken link. It doubles with each attempt that fails.
const RETRY_AFTER_MIN: Duration = Duration::from_millis(100);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(1);
/// The same after a full sync that has failed, which has cost the primary much more.
const RETRY_SYNC_AFTER_MAX: Duration = Duration::from_secs(30);
/// The primary's data may have shrunk by then.
const RETRY_WITHOUT_ROOM_AFTER: Duration = Duration::from_secs(600);
/// A primary that does not answer within this time counts as gone.
const PROBE_TIME: Duration = Duration::from_secs(1);
const TICK_TIME: Duration = Duration::from_secs(1);
const CATCH_UP_POLL_TIME: Duration = Duration::from_millis(2);

/// Runs until the server stops. The engine must be open.
pub(crate) fn run(services: &Arc<ReplicationServices>, mut hold: Option<LogHold>) {
    let _applier = Applier::begin();
    let role = &services.state.role;
    while !role.is_stopping() {
        let order = role.order();
        let hold = hold.take().filter(|_| order.primary.is_some());
        match (&order.primary, &order.failover) {
            (Some(primary), _) => follow(services, &order, primary, hold),
            (None, Some(failover)) => hand_over(services, &order, failover),
            (None, None) if order.is_standing_by => stand_by(services, &order),
            (None, None) if order.is_starting => starting::await_replicas(services, &order),
            (None, None) => lead(services, &order),
        }
    }
}

fn stand_by(services: &ReplicationServices, order: &Order) {
    services.host.wait(promotion::stop_writes(services));
    services.state.role.note_fulfilled(order);
    services.state.role.wait_for_next(order, Duration::MAX);
}

fn lead(services: &Arc<ReplicationServices>, order: &Order) {
    let role = &services.state.role;
    let accession = services.store().is_replica().then(|| accession(services, order));
    match services.host.wait(promotion::promote(services)) {
        Ok(()) => {
            if let Some(accession) = accession {
                services.host.wait(services.state.review_attachment(services, accession));
            }
            let keep_open = |renewal| {
                services.state.hooks.region().is_none_or(|it| it.keep_open(services, renewal))
            };
            let mut is_open = keep_open(order.renewal);
            role.note_fulfilled(order);
            while !role.is_outdated(order) && !role.is_stopping() {
                if let Err(error) = services.host.wait(services.state.tick(services.store())) {
                    tracing::debug!(%error, "the lineage gets its tick later");
                }
                services.host.wait(services.state.heed_lost_deliveries(services));
                role.wait_for_next(order, TICK_TIME);
                is_open = is_open || keep_open(None);
            }
        }
        Err(error) => {
            tracing::error!(%error, "the server cannot become a primary yet");
            // Writes then fail, which tells more than a wait.
            role.note_fulfilled(order);
            role.wait_for_next(order, RETRY_AFTER_MAX);
        }
    }
}

/// Tells a failover from a replica that is only to stand on its own, while its primary goes on.
fn accession(services: &Arc<ReplicationServices>, order: &Order) -> Accession {
    // Redis feeds no sink, and is no region. A detached primary is no original.
    let may_be_original = || {
        services.state.contact().redis.is_none()
            && services.host.wait(outside_roles(services)).is_ok_and(|roles| !roles.is_empty())
            && !services.host.wait(is_recorded_as_detached(services.store())).unwrap_or(false)
    };
    let left = order.left.as_ref().filter(|_| may_be_original());
    match left.and_then(|primary| Link::probe(services, order, primary, PROBE_TIME).ok()) {
        Some(original) => {
            services.state.note_original(original);
            Accession::Departure
        }
        None => Accession::Failover,
    }
}

/// The first half of a failover: waits until a replica has every change, and then follows it.
fn hand_over(services: &ReplicationServices, order: &Order, failover: &Failover) {
    let is_region = services.state.hooks.leads_region();
    let replication = &services.state;
    services.host.wait(promotion::stop_writes(services));
    let offset = replication.stream.offset(services.store());
    let ends = replication.command_streams.ask_for_acks();
    let end_for = |replica: &Replica| ends.iter().find(|it| Some(it.edition) == replica.edition);
    let has_all = |replica: &Replica| {
        let in_commands = end_for(replica).map(|it| it.position.offset);
        let end = if replica.is_ferrokit() { Some(offset) } else { in_commands };
        replica.ack().zip(end).is_some_and(|(ack, end)| ack.offset >= end)
    };
    while !replication.role.is_outdated(order) {
        let replicas = replication.replicas.all();
        let has_ferrokit = replicas.iter().any(|replica| replica.is_ferrokit());
        let mut candidates = replicas.iter().filter(|replica| match &failover.target {
            Some(target) => *target == replica.address(),
            None => replica.is_ferrokit() || !has_ferrokit && !is_region,
        });
        let complete = candidates.find(|replica| has_all(replica));
        let mut target = complete.map(|replica| replica.address());
        let is_late = failover.deadline.is_some_and(|deadline| services.monotonic() >= deadline);
        if is_late && failover.is_forced {
            target.clone_from(&failover.target);
        }
        if let Some(primary) = target {
            let chosen = replicas.iter().find(|replica| replica.address() == primary);
            if services.tenants.count() > 0 && chosen.is_some_and(|it| !it.takes_tenants) {
                tracing::warn!(%primary, "failover aborted: the replica has no tenants");
                return replication.role.replace(order, Order::default());
            }
            tracing::info!(%primary, "failover: the replica is asked to take over");
            let progress = chosen.and_then(|it| end_for(it)).map(Extent::progress);
            let failover = Some(Failover { progress, ..failover.clone() });
            let next =
                Order { primary: Some(primary), is_confirmed: true, failover, ..order.clone() };
            return replication.role.replace(order, next);
        }
        if is_late {
            tracing::warn!("failover aborted: no replica has caught up in time");
            return replication.role.replace(order, Order::default());
        }
        replication.role.wait_for_next(order, CATCH_UP_POLL_TIME);
    }
}

fn follow(
    services: &Arc<ReplicationServices>,
    order: &Order,
    primary: &Primary,
    mut hold: Option<LogHold>,
) {
    let role = &services.state.role;
    services.host.wait(promotion::demote(services));
    let mut pause = RETRY_AFTER_MIN;
    while !role.is_outdated(order) {
        // An attempt may have used up the confirmation, or ended the failover.
        let order = &Order { number: order.number, ..role.order() };
        let free_before = free_bytes(services);
        let Err(fault) = attempt(services, order, primary, hold.take());
        let current = role.order();
        if current.failover.is_some() && !role.is_outdated(order) {
            tracing::warn!(%primary, %fault, "failover aborted: the replica has not taken over");
            return role.replace(order, Order::default());
        }
        if order.is_starting {
            // Writes then fail, which tells more than a wait.
            role.note_fulfilled(order);
        }
        let phase = role.link().phase;
        if role.note_broken(order, &fault.to_string()) {
            tracing::warn!(%primary, %fault, "the link to the primary is down");
        }
        if fault.is_final {
            tracing::error!(%primary, "replication has stopped until the next REPLICAOF");
            // Sentinel is told at once, even if the record cannot be written.
            _ = services.host.wait(services.state.end_contact(services.store()));
            return role.wait_for_next(order, Duration::MAX);
        }
        if fault.lacks_room && phase == Phase::Sync && !role.is_loading() {
            wait_for_room(services, order, free_before);
        }
        pause = match phase {
            Phase::Connected => RETRY_AFTER_MIN,
            Phase::Sync => (pause * 2).min(RETRY_SYNC_AFTER_MAX),
            Phase::Connect | Phase::Connecting => (pause * 2).min(RETRY_AFTER_MAX),
        };
        role.wait_for_next(order, pause);
    }
}

/// Another attempt with the same room would only fill the device again.
fn wait_for_room(services: &ReplicationServices, order: &Order, free_before: u64) {
    let role = &services.state.role;
    let deadline = services.monotonic() + RETRY_WITHOUT_ROOM_AFTER;
    let promising = free_before.saturating_add(free_before / 4 + (1 << 20));
    while !role.is_outdated(order)
        && !services.settings.replication().replica_drop_data_first.get()
        && free_bytes(services) < promising
        && services.monotonic() < deadline
    {
        role.wait_for_next(order, RETRY_AFTER_MIN);
    }
}

/// Of the store's device; 0 if that is not known.
fn free_bytes(services: &ReplicationServices) -> u64 {
    let url = EngineUrl::parse(&services.settings.engine_url()).ok();
    url.and_then(|url| services.host.fs.free_bytes(url.path())).unwrap_or(0)
}

/// Connects, and follows until something goes wrong.
fn attempt(
    services: &Arc<ReplicationServices>,
    order: &Order,
    primary: &Primary,
    hold: Option<LogHold>,
) -> Result<std::convert::Infallible> {
    services.store().check_replicable()?;
    let mut own = services.host.wait(incumbent::load(services, order, primary))?;
    if let Some(Failover { progress: Some(progress), .. }) = order.failover {
        own.progress = Some(progress);
    }
    services.state.role.change_link(order, |link| link.phase = Phase::Connecting);
    let mut link = Link::connect(services, order, primary)?;
    match handshake::shake(&mut link, &own)? {
        Answer::Ferrokit { round_trip } => from_ferrokit::follow(link, &own, round_trip, hold),
        Answer::Redis(start) => {
            match services.state.hooks.region().and_then(|region| region.name(services)) {
                Some(name) => Err(Fault::lasting(format!(
                    "a server of the region '{name}' cannot follow Redis or Valkey"
                ))),
                None => from_redis::follow(link, &own, start),
            }
        }
    }
}
