//! Makes an [`Errand`] of a request for an upstream. The connection carries it out after the batch.

use std::sync::Arc;

use ferrokit_module::{Flags, Outcome};
use ferrokit_protocol::Command;
use ferrokit_redis::{Refusal, Result};

use super::placement::{Place, check_forwarding};
use super::{Rules, keys};
use crate::cluster::forwarding::errand::{Errand, Merge, Part, Target};
use crate::cluster::forwarding::upstream::Upstream;
use crate::commands::blocked::Blocked;
use crate::commands::context::{Context, Origin, Request};
use crate::commands::entry::{CommandEntry, ScriptSource, Treatment};
use crate::commands::services::Services;
use crate::commands::session::{Modes, Session};
use crate::commands::transacting::Queue;
use crate::commands::{admission, invocation, permission};

/// So many requests of a pipeline go out together. They share one time limit.
const PARTS_MAX: usize = 64;
const WRITES: Flags = Flags::WRITE.union(Flags::MAY_REPLICATE);

/// Returns `false` if the request runs here.
pub(super) fn try_forward(cx: &mut Context<'_>, rules: &Rules) -> Result<bool> {
    let Context { services, entry, args, .. } = *cx;
    if rules.routes().is_none() {
        return Ok(false);
    }
    if entry.treatment.contains(Treatment::RUNS_QUEUE) {
        return try_forward_queue(cx, rules).inspect_err(|_| cx.session.end_transaction(services));
    }
    check_wait(cx.session, entry)?;
    let place = Place::of(rules, entry, args)?;
    // Beside EXEC, only WATCH has keys and is not queued.
    let is_watch = entry.treatment.contains(Treatment::NOT_QUEUED) && entry.has_keys();
    if is_watch {
        if cx.session.is_queueing() {
            return Ok(false);
        }
        place_of_watches(cx.session).and(place)?;
    }
    let Place::Upstream(upstream) = place else { return Ok(false) };
    if cx.origin.is_in_transaction() {
        let text = format!("CROSSSERVER A script or transaction on this server cannot use {place}");
        return Err(Refusal::Text(text.into()));
    }
    check_forwarding(rules, upstream, cx.session, entry, args)?;
    let part = add(services, Part::new(Target::Upstream), entry, args);
    let errand = errand_of(cx.session, upstream, if is_watch { Merge::Watch } else { Merge::Any });
    errand.parts.push(part);
    errand.writes |= entry.flags.intersects(WRITES);
    errand.may_block = may_block(entry, args);
    if errand.may_block || is_watch {
        errand.awaited_keys = keys(entry, args).map(Box::from).collect();
    }
    Ok(true)
}

/// Whether [`try_forward`] would add a request to the errand that the session has. Then it writes
/// no reply, which would overtake those of the errand.
pub(in crate::commands) fn joins_errand(session: &Session, request: Request<'_>) -> bool {
    let Request { entry, args, .. } = request;
    let blocked = session.blocked.as_ref().filter(|blocked| blocked.is_answered);
    let Some(errand) = blocked.and_then(|blocked| blocked.errand.as_ref()) else { return false };
    let (Some(upstream), Some(rules)) = (&errand.upstream, &session.rules.current) else {
        return false;
    };
    errand.merge == Merge::Any
        && !errand.may_block
        && errand.parts.len() < PARTS_MAX
        && !session.modes.intersects(Modes::REPLIES | Modes::CACHING | Modes::SLOT_METERING)
        && !may_block(entry, args)
        && !entry.treatment.contains(Treatment::NOT_QUEUED)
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
pub(super) fn spoil_watches(session: &mut Session) {
    if place_of_watches(session) != Place::Anywhere {
        session.routing.unwatch_elsewhere();
        session.transacting.get_or_insert_default().has_watched_nothing = true;
    }
}

fn place_of_watches(session: &Session) -> Place<'_> {
    let has_watches_here = session.transacting.as_ref().is_some_and(|it| !it.watched.is_empty())
        || session.routing.slot_watched_elsewhere().is_some();
    match session.routing.forwarder.as_ref().and_then(|it| it.watched_upstream()) {
        Some(upstream) => Place::Upstream(upstream),
        None if has_watches_here => Place::Here,
        None => Place::Anywhere,
    }
}

fn check_wait(session: &Session, entry: &CommandEntry) -> Outcome {
    let has_written = session.routing.forwarder.as_ref().is_some_and(|it| it.has_written_upstream);
    if has_written && matches!(entry.name, "wait" | "waitaof" | "region|wait") {
        return Err(Refusal::text(
            "ERR this connection has written to an upstream, which WAIT and WAITAOF do not cover",
        ));
    }
    Ok(())
}

/// EXEC. The errand has the queued commands and EXEC, and its link sends MULTI.
fn try_forward_queue(cx: &mut Context<'_>, rules: &Rules) -> Result<bool> {
    let services = cx.services;
    let session = &*cx.session;
    let Some(queue) = session.queue() else { return Ok(false) };
    if queue.is_spoiled || session.transacting.as_ref().is_some_and(|it| it.has_watched_nothing) {
        // The handler answers that, and runs nothing.
        cx.session.routing.unwatch_elsewhere();
        return Ok(false);
    }
    if session.routing.slot_watched_elsewhere().is_some() {
        // The same, since another server of the cluster has the watches.
        return Ok(false);
    }
    let mut place = place_of_watches(session);
    for Request { entry, args, .. } in requests(services, queue) {
        place = place.and(Place::of(rules, entry, args)?)?;
    }
    let Place::Upstream(upstream) = place else { return Ok(false) };
    let upstream = Arc::clone(upstream);
    let mut part = Part::new(Target::Upstream);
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
    let errand = errand_of(cx.session, &upstream, Merge::Exec);
    errand.parts.push(part.with(cx.args.from(0)));
    errand.writes = queue.flags.intersects(WRITES);
    Ok(true)
}

fn requests<'q>(services: &'q Services, queue: &'q Queue) -> impl Iterator<Item = Request<'q>> {
    queue.requests.iter().map(|(number, request)| Request {
        entry: services.registry.by_number(*number),
        args: request.as_command(),
        origin: Origin::Exec,
    })
}

/// The errand of the requests before this one, or a new one.
fn errand_of<'s>(
    session: &'s mut Session,
    upstream: &Arc<Upstream>,
    merge: Merge,
) -> &'s mut Errand {
    let blocked = session.blocked.get_or_insert_with(|| Box::new(Blocked::by(None)));
    blocked.errand.get_or_insert_with(|| Errand {
        upstream: Some(Arc::clone(upstream)),
        ..Errand::new(Vec::new(), merge, false)
    })
}

/// A script that this server knows is sent as its text. Repeating a request after NOSCRIPT could
/// run it twice, because a script can give that answer itself.
fn add(services: &Services, part: Part, entry: &CommandEntry, args: Command<'_>) -> Part {
    let digest = args.get(1).filter(|_| entry.script == Some(ScriptSource::Digest));
    let Some(script) = digest.and_then(|digest| services.scripts.cache.get(digest)) else {
        return part.with(args.from(0));
    };
    let name = if entry.flags.contains(Flags::READONLY) { "EVAL_RO" } else { "EVAL" };
    let mut words: Vec<&[u8]> = vec![name.as_bytes(), &script.source.text];
    words.extend((2..args.len()).map(|index| args.at(index)));
    part.with(words)
}
