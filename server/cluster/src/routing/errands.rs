//! `cluster-forwarding`: makes an [`Errand`] of a request that would be redirected.

use std::collections::{BTreeMap, BTreeSet};

use ferrokit_module::{Flags, Gather, KeyPlace, Outcome, Reach};
use ferrokit_protocol::Command;
use ferrokit_redis::Refusal;
use ferrokit_server_core::commands::admission;
use ferrokit_server_core::commands::blocked::Blocked;
use ferrokit_server_core::commands::context::{Context, Request};
use ferrokit_server_core::commands::entry::{CommandEntry, ScriptSource, Treatment};
use ferrokit_server_core::commands::seams::{self, CROSS_SLOT, Carrier, SessionRouter};
use ferrokit_server_core::commands::services::Services;
use ferrokit_server_core::commands::session::Session;
use ferrokit_slots::{NodeId, Slot, slot_of};

use super::decisions::Demand;
use super::session::Routing;
use crate::forwarding::errand::{EmptyShards, Errand, Merge, Part, Target};

const NOT_IN_TRANSACTION: Refusal = Refusal::text(
    "ERR this command asks all shards of the cluster, so a transaction or a script cannot run it",
);

/// The shard whose primary gets a write without keys, if this server is a replica that forwards.
pub(super) fn shard_for_write(
    routing: &Routing,
    services: &Services,
    session: &Session,
    request: Request<'_>,
) -> Option<u64> {
    let shard = routing.shard_as_replica()?;
    let is_for_primary = routing.forwards(services, session)
        && admission::flags_with_queue(services, session, request).contains(Flags::WRITE)
        && !Demand::of(routing, services, session, request).has_keys()
        && !routing.replica_scatters(services, session, request);
    is_for_primary.then_some(shard)
}

/// Has the connection forward the current request, which this server does not serve alone.
pub(super) fn forward(
    routing: &mut Routing,
    cx: &mut Context<'_>,
    redirection: Refusal,
) -> Outcome {
    let demand = Demand::of(routing, cx.services, cx.session, cx.request());
    let flags = admission::flags_with_queue(cx.services, cx.session, cx.request());
    let shard = shard_for_write(routing, cx.services, cx.session, cx.request());
    let target = demand.single_slot().map(Target::Slot).or(shard.map(Target::Shard));
    let (parts, merge) = match target {
        _ if cx.entry.treatment.contains(Treatment::SUBSCRIBES) => return Err(redirection),
        None => split(cx.entry, cx.args).ok_or(redirection)?,
        Some(target) if cx.entry.treatment.contains(Treatment::RUNS_QUEUE) => {
            if let Target::Slot(slot) = target {
                check_watches(routing, cx.session, slot)?;
            }
            let Some(part) = transaction(routing, cx, target) else { return Ok(()) };
            (vec![part], Merge::Exec)
        }
        // Beside EXEC, only WATCH has keys and is not queued.
        Some(Target::Slot(slot)) if cx.entry.treatment.contains(Treatment::NOT_QUEUED) => {
            check_watches(routing, cx.session, slot)?;
            if cx.session.is_queueing() {
                return Err(Refusal::text("ERR WATCH inside MULTI is not allowed"));
            }
            (vec![Part::new(Target::Slot(slot)).with(cx.args.from(0))], Merge::Watch)
        }
        Some(target) => (vec![add(cx.services, Part::new(target), cx.entry, cx.args)], Merge::Any),
    };
    let writes = flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE);
    let may_block = cx.entry.flags.contains(Flags::BLOCKING);
    send(routing, cx, Errand { may_block, ..Errand::new(parts, merge, writes) });
    Ok(())
}

/// Lets WAIT ask the servers that have taken this client's writes. Returns false if there are none.
pub(super) fn forward_wait(routing: &mut Routing, cx: &mut Context<'_>) -> Result<bool, Refusal> {
    let Some(forwarder) = routing.forwarder.as_ref().filter(|it| it.has_written()) else {
        return Ok(false);
    };
    let merge = Merge::Wait(cx.args.integer(1)?);
    let mut servers = forwarder.written().clone();
    if !routing.begin_wait() || cx.origin.is_in_transaction() {
        cx.reply.integer(0);
        return Ok(true);
    }
    servers.extend(routing.pass.as_ref().filter(|_| routing.has_unawaited()).map(|pass| pass.node));
    send_wait(routing, cx, servers, merge, &[]);
    Ok(true)
}

/// Lets REGION WAIT ask the servers that have taken this client's writes, and this one if it leads.
/// Returns false if no write was forwarded.
pub(super) fn forward_region_wait(
    routing: &mut Routing,
    cx: &mut Context<'_>,
    regions: i64,
    further: &[Vec<u8>],
) -> bool {
    let servers = routing.forwarder.as_ref().map(|it| it.unconfirmed.servers.clone());
    let Some(mut servers) = servers.filter(|it| !it.is_empty()) else { return false };
    if cx.origin.is_in_transaction() || routing.has_lost_tenure() && !routing.begin_wait() {
        cx.reply.integer(0);
        return true;
    }
    let leads_slots = routing.cluster.gate.view().leads_slots();
    servers.extend(routing.pass.as_ref().filter(|_| leads_slots).map(|pass| pass.node));
    send_wait(routing, cx, servers, Merge::RegionWait(regions), further);
    true
}

fn send_wait(
    routing: &mut Routing,
    cx: &mut Context<'_>,
    to: BTreeSet<NodeId>,
    merge: Merge,
    further: &[Vec<u8>],
) {
    let words = words_with(cx.args, further);
    let parts = to.into_iter().map(|node| Part::new(Target::Server(node)).with(words.clone()));
    send(routing, cx, Errand { may_block: true, ..Errand::new(parts.collect(), merge, false) });
}

/// Has the connection send the current request to every shard.
pub(super) fn scatter(
    routing: &mut Routing,
    cx: &mut Context<'_>,
    gather: Gather,
    further: &[Vec<u8>],
) {
    let part = Part::new(Target::Shard(0)).with(words_with(cx.args, further));
    let errand = Errand::new(vec![part], Merge::Any, cx.entry.flags.contains(Flags::WRITE));
    let empty_shards = match cx.entry.treatment {
        treatment if treatment.contains(Treatment::NEEDS_EMPTY_SHARDS) => EmptyShards::Needed,
        treatment if treatment.contains(Treatment::ON_EMPTY_SHARDS) => EmptyShards::Tried,
        _ => EmptyShards::Skipped,
    };
    send(routing, cx, Errand { gather: Some(gather), empty_shards, ..errand });
}

fn words_with<'a>(args: Command<'a>, further: &'a [Vec<u8>]) -> Vec<&'a [u8]> {
    args.from(0).chain(further.iter().map(Vec::as_slice)).collect()
}

fn send(routing: &mut Routing, cx: &mut Context<'_>, errand: Errand) {
    cx.stats().forwarded.add(1);
    let notice = seams::Errand { carrier: Carrier::Router, may_block: errand.may_block };
    cx.session.blocked = Some(Box::new(Blocked::by(Some(notice))));
    routing.errand = Some(Box::new(errand));
}

/// One server must see all watches of a transaction.
fn check_watches(routing: &Routing, session: &Session, slot: Slot) -> Outcome {
    let here =
        session.transacting.iter().flat_map(|it| it.watched.keys()).map(|(_, key)| slot_of(key));
    let upstream = session.rules.current.iter().flat_map(|it| it.slots_watched_elsewhere());
    let mut watched = here.chain(upstream).chain(routing.slot_watched_elsewhere());
    if watched.all(|watched| watched == slot) { Ok(()) } else { Err(CROSS_SLOT) }
}

/// Whether the server that gets a transaction would not know of some watches. Their slot has moved,
/// or the routes have changed.
fn has_watches_here(session: &Session) -> bool {
    session.transacting.as_ref().is_some_and(|it| !it.watched.is_empty() || it.has_watched_nothing)
        || session.rules.current.as_ref().is_some_and(|it| !it.slots_watched_elsewhere().is_empty())
}

/// Ends the transaction here. `None` if that has answered it.
fn transaction(routing: &mut Routing, cx: &mut Context<'_>, target: Target) -> Option<Part> {
    let queue = cx.session.queue()?;
    let mut part = Part::new(target).with([b"MULTI".as_slice()]);
    let leaves_shard = match (target, &routing.pass) {
        (Target::Slot(slot), Some(pass)) => pass.foreign.contains(slot),
        _ => false,
    };
    let mut concerns_this_server = false;
    for (number, request) in &queue.requests {
        let entry = cx.services.registry.by_number(*number);
        let stays_here = match entry.flags.contains(Flags::WRITE) {
            true => leaves_shard,
            false => entry.flags.intersects(Flags::ADMIN | Flags::NOSCRIPT),
        };
        concerns_this_server |= entry.keys.is_empty() && stays_here;
        part = add(cx.services, part, entry, request.as_command());
    }
    let is_spoiled = queue.is_spoiled;
    let has_watches_here = has_watches_here(cx.session);
    cx.session.end_transaction_here(cx.services);
    if is_spoiled {
        cx.reply.error("EXECABORT Transaction discarded because of previous errors.");
    } else if concerns_this_server {
        cx.reply.error("EXECABORT Transaction discarded: its keys are on another server, and one of its commands is for this one");
    } else if has_watches_here {
        cx.reply.null_array();
    } else {
        return Some(part.with(cx.args.from(0)));
    }
    routing.unwatch_elsewhere();
    cx.session.rules.unwatch_elsewhere();
    None
}

fn add(services: &Services, mut part: Part, entry: &CommandEntry, args: Command<'_>) -> Part {
    if entry.script == Some(ScriptSource::Digest) {
        part.scripts.extend(services.scripts.cache.get(args.at(1)));
    }
    part.with(args.from(0))
}

/// One part for each slot, if the command's tips allow that and all its arguments go with keys.
fn split(entry: &CommandEntry, args: Command<'_>) -> Option<(Vec<Part>, Merge)> {
    let merge = match entry.tips {
        ["request_policy:multi_shard"] => Merge::ByKey,
        ["request_policy:multi_shard", "response_policy:agg_sum"] => Merge::Sum,
        ["request_policy:multi_shard", "response_policy:all_succeeded"] => Merge::Any,
        _ => return None,
    };
    let [keys] = &entry.keys[..] else { return None };
    let starts: Vec<usize> = keys.positions(args).collect();
    let step = starts.get(1)? - starts.first()?;
    if !matches!(keys.place, KeyPlace::Range { .. }) || starts.len() * step + 1 != args.len() {
        return None;
    }
    let mut by_slot: BTreeMap<Slot, Vec<usize>> = BTreeMap::new();
    for (place, start) in starts.iter().enumerate() {
        by_slot.entry(slot_of(args.at(*start))).or_default().push(place);
    }
    let part = |(slot, places): (Slot, Vec<usize>)| {
        let words = places.iter().flat_map(|place| args.from(starts[*place]).take(step));
        let mut part = Part::new(Target::Slot(slot)).with(args.from(0).take(1).chain(words));
        part.places = places;
        part
    };
    Some((by_slot.into_iter().map(part).collect(), merge))
}

pub(super) fn reach_of(routing: &Routing, cx: &Context<'_>) -> Result<Reach, Refusal> {
    let pass = routing.pass.as_ref().filter(|_| cx.entry.flags.contains(Flags::ALL_SHARDS));
    let reaches_empty_shards = cx.entry.treatment.contains(Treatment::ON_EMPTY_SHARDS);
    match pass {
        Some(_) if cx.session.routing.is_forwarded && !cx.origin.is_in_transaction() => {
            Ok(Reach::Part)
        }
        Some(pass) if !pass.foreign.is_empty() => match cx.origin.is_in_transaction() {
            true => Err(NOT_IN_TRANSACTION),
            false => Ok(Reach::Scattered),
        },
        Some(pass) if reaches_empty_shards && pass.map.shards.len() > 1 => Ok(Reach::Scattered),
        Some(_) if routing.replica_scatters(cx.services, cx.session, cx.request()) => {
            Ok(Reach::Scattered)
        }
        _ => Ok(Reach::Whole),
    }
}
