//! Makes an [`Errand`] of a request for an upstream. The connection carries it out after the batch.

use std::sync::Arc;

use ferrokit_module::{Flags, Outcome};
use ferrokit_protocol::Command;
use ferrokit_redis::{Refusal, Result};
use ferrokit_redis_client::Requests;
use ferrokit_server_core::commands::blocked::Blocked;
use ferrokit_server_core::commands::context::{Context, Origin, Request};
use ferrokit_server_core::commands::entry::{CommandEntry, ScriptSource, Treatment};
use ferrokit_server_core::commands::seams::{self, Carrier};
use ferrokit_server_core::commands::services::Services;
use ferrokit_server_core::commands::session::{Modes, Session};
use ferrokit_server_core::commands::transacting::Queue;
use ferrokit_server_core::commands::{admission, invocation, permission};
use ferrokit_server_core::system::lock;

use super::placement::{Place, check_forwarding};
use super::{Rules, SessionRules, keys, searching};
use crate::upstream::errand::{Errand, Kind};
use crate::upstream::{Progress, Upstream};

/// So many requests of a pipeline go out together. They share one time limit.
const PARTS_MAX: usize = 64;
const WRITES: Flags = Flags::WRITE.union(Flags::MAY_REPLICATE);

/// Returns `false` if the request runs here.
pub(super) fn try_forward(cx: &mut Context<'_>, own: &SessionRules) -> Result<bool> {
    let rules = &*own.rules;
    let Context { services, entry, args, .. } = *cx;
    if !rules.forwards_any() {
        return Ok(false);
    }
    if entry.treatment.contains(Treatment::RUNS_QUEUE) {
        return try_forward_queue(cx, own).inspect_err(|_| cx.session.end_transaction(services));
    }
    check_wait(own, entry)?;
    searching::check_index_query(rules, entry, &cx.db)?;
    let place = Place::of(rules, entry, args)?;
    if place == Place::Here {
        searching::check_new_feed(rules, entry, args)?;
    }
    // Beside EXEC, only WATCH has keys and is not queued.
    let is_watch = entry.treatment.contains(Treatment::NOT_QUEUED) && entry.has_keys();
    if is_watch {
        if cx.session.is_queueing() {
            return Ok(false);
        }
        place_of_watches(cx.session, own.watched_upstream().as_ref()).and(place)?;
    }
    let Place::Upstream(upstream) = place else { return Ok(false) };
    if cx.origin.is_in_transaction() {
        let text = format!("CROSSSERVER A script or transaction on this server cannot use {place}");
        return Err(Refusal::Text(text.into()));
    }
    check_home(services, rules, upstream)?;
    check_forwarding(rules, upstream, cx.session, entry, args)?;
    let part = add(services, Requests::default(), entry, args);
    let may_block = may_block(entry, args);
    let awaited = (may_block || is_watch).then(|| keys(entry, args).map(Box::from).collect());
    let errand = Errand {
        upstream: Arc::clone(upstream),
        parts: vec![part],
        kind: if is_watch { Kind::Watch } else { Kind::Pipeline },
        writes: entry.flags.intersects(WRITES),
        may_block,
        awaited_keys: awaited.unwrap_or_default(),
    };
    send(cx.session, own, errand);
    Ok(true)
}

/// Whether [`try_forward`] would add a request to the errand that the session has. Then it writes
/// no reply, which would overtake those of the errand.
pub(crate) fn joins_errand(session: &Session, own: &SessionRules, request: Request<'_>) -> bool {
    let Request { entry, args, .. } = request;
    let blocked = session.blocked.as_ref().filter(|blocked| blocked.is_answered);
    let is_own = blocked.and_then(|it| it.errand).is_some_and(|it| it.carrier == Carrier::Rules);
    let state = lock(&own.state);
    let Some((errand, _)) = state.errand.as_ref().filter(|_| is_own) else { return false };
    let upstream = &errand.upstream;
    let rules = &*own.rules;
    errand.kind == Kind::Pipeline
        && !errand.may_block
        && errand.parts.len() < PARTS_MAX
        && !session.modes.intersects(Modes::REPLIES | Modes::CACHING | Modes::SLOT_METERING)
        && !may_block(entry, args)
        && !entry.treatment.contains(Treatment::NOT_QUEUED)
        && !searching::may_refuse(rules, entry)
        && Place::of(rules, entry, args).is_ok_and(|place| place == Place::Upstream(upstream))
        && check_forwarding(rules, upstream, session, entry, args).is_ok()
}

fn may_block(entry: &CommandEntry, args: Command<'_>) -> bool {
    match entry.name {
        "xread" | "xreadgroup" => (1..args.len()).any(|index| args.is(index, "block")),
        _ => entry.flags.contains(Flags::BLOCKING),
    }
}

/// Makes the next EXEC fail if the client watches keys, since these may have another server now.
pub(super) fn spoil_watches(session: &mut Session, own: &SessionRules) {
    if place_of_watches(session, own.watched_upstream().as_ref()) != Place::Anywhere {
        session.unwatch_elsewhere();
        session.transacting.get_or_insert_default().has_watched_nothing = true;
    }
}

fn place_of_watches<'u>(session: &Session, watched: Option<&'u Arc<Upstream>>) -> Place<'u> {
    let has_watches_here = session.transacting.as_ref().is_some_and(|it| !it.watched.is_empty())
        || session.routing.slot_watched_elsewhere().is_some();
    match watched {
        Some(upstream) => Place::Upstream(upstream),
        None if has_watches_here => Place::Here,
        None => Place::Anywhere,
    }
}

/// The writes of a detached copy must not reach another region.
fn check_home(services: &Services, rules: &Rules, upstream: &Arc<Upstream>) -> Outcome {
    let is_home = || rules.homes.iter().any(|(_, home)| home.as_ref() == Some(upstream));
    match services.replica_set.as_ref().map(|it| it.check_attached()) {
        Some(Err(refusal)) if is_home() => Err(refusal),
        _ => Ok(()),
    }
}

fn check_wait(own: &SessionRules, entry: &CommandEntry) -> Outcome {
    let has_written =
        || lock(&own.state).forwarder.as_ref().is_some_and(|it| it.has_written_upstream);
    if matches!(entry.name, "wait" | "waitaof" | "region|wait") && has_written() {
        return Err(Refusal::text(
            "ERR this connection has written to an upstream, which WAIT, WAITAOF and REGION WAIT do \
             not cover",
        ));
    }
    Ok(())
}

/// EXEC. The errand has the queued commands and EXEC, and its link sends MULTI.
fn try_forward_queue(cx: &mut Context<'_>, own: &SessionRules) -> Result<bool> {
    let rules = &*own.rules;
    let services = cx.services;
    let session = &*cx.session;
    let Some(queue) = session.queue() else { return Ok(false) };
    if queue.is_spoiled || session.transacting.as_ref().is_some_and(|it| it.has_watched_nothing) {
        // The handler answers that, and runs nothing.
        cx.session.unwatch_elsewhere();
        return Ok(false);
    }
    if session.routing.slot_watched_elsewhere().is_some() {
        // The same, since another server of the cluster has the watches.
        return Ok(false);
    }
    let watched = own.watched_upstream();
    let mut place = place_of_watches(session, watched.as_ref());
    for Request { entry, args, .. } in requests(services, queue) {
        searching::check_index_query(rules, entry, &cx.db)?;
        place = place.and(Place::of(rules, entry, args)?)?;
    }
    let Place::Upstream(upstream) = place else { return Ok(false) };
    check_home(services, rules, upstream)?;
    let upstream = Arc::clone(upstream);
    let mut part = Requests::default();
    for request in requests(services, queue) {
        // The user may have lost a permission since the command was queued.
        if let Err(rejection) = admission::admit(services, session, request) {
            rejection.denial.into_iter().for_each(|it| permission::record(services, session, *it));
            return Err(rejection.refusal);
        }
        check_forwarding(rules, &upstream, session, request.entry, request.args)?;
        part = add(services, part, request.entry, request.args);
    }
    let queue = cx.session.queue_mut().map(std::mem::take).unwrap_or_default();
    requests(services, &queue).for_each(|request| invocation::note_forwarded(cx, request));
    cx.session.end_transaction_here(services);
    let errand = Errand {
        upstream,
        parts: vec![part.with(cx.args.from(0))],
        kind: Kind::Exec,
        writes: queue.flags.intersects(WRITES),
        may_block: false,
        awaited_keys: Vec::new(),
    };
    send(cx.session, own, errand);
    Ok(true)
}

pub(super) fn requests<'q>(
    services: &'q Services,
    queue: &'q Queue,
) -> impl Iterator<Item = Request<'q>> {
    queue.requests.iter().map(|(number, request)| Request {
        entry: services.registry.by_number(*number),
        args: request.as_command(),
        origin: Origin::Exec,
    })
}

/// Has the connection carry an errand out, together with the requests that are already waiting.
fn send(session: &mut Session, own: &SessionRules, errand: Errand) {
    let blocked = session.blocked.get_or_insert_with(|| Box::new(Blocked::by(None)));
    let notice = seams::Errand { carrier: Carrier::Rules, may_block: errand.may_block };
    let is_joining = blocked.errand.replace(notice).is_some();
    match &mut lock(&own.state).errand {
        Some((waiting, _)) if is_joining => {
            waiting.parts.extend(errand.parts);
            waiting.writes |= errand.writes;
        }
        place => *place = Some((errand, Progress::default())),
    }
}

/// A script that this server knows is sent as its text. Repeating a request after NOSCRIPT could
/// run it twice, because a script can give that answer itself.
fn add(services: &Services, part: Requests, entry: &CommandEntry, args: Command<'_>) -> Requests {
    let digest = args.get(1).filter(|_| entry.script == Some(ScriptSource::Digest));
    let Some(script) = digest.and_then(|digest| services.scripts.cache.get(digest)) else {
        return part.with(args.from(0));
    };
    let name = if entry.flags.contains(Flags::READONLY) { "EVAL_RO" } else { "EVAL" };
    let mut words: Vec<&[u8]> = vec![name.as_bytes(), &script.source.text];
    words.extend((2..args.len()).map(|index| args.at(index)));
    part.with(words)
}
