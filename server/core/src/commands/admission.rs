//! Whether a request may run now. [`admit`] decides that for every origin.

use std::sync::atomic::Ordering;

use ferrokit_lua::Flags as ScriptFlags;
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::{Command, Protocol};
use ferrokit_redis::Refusal;

use super::context::{Context, Origin, Request, ScriptState};
use super::entry::{CommandEntry, ScriptSource, Treatment};
use super::permission;
use super::registry::Lookup;
use super::seams::READ_ONLY;
use super::services::Services;
use super::session::{Modes, Session};
use crate::access::denials::Denial;
use crate::clients::client::ClientFlags;
use crate::clients::pause::Paused;
use crate::persistence::data_limit::Evicting;
use crate::scripts::Script;

const UNSAVED: Refusal = Refusal::text(
    "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to \
     persist to disk. Commands that may modify the data set are disabled, because this \
     instance is configured to report errors during writes if RDB snapshotting fails \
     (stop-writes-on-bgsave-error option). Please check the Redis logs for details about \
     the RDB error.",
);
const OUT_OF_MEMORY: Refusal =
    Refusal::text("OOM command not allowed when used memory > 'maxmemory'.");

/// The proof that [`admit`] has let a request pass. No handler runs without one.
#[must_use]
pub struct Admitted(());

/// Why a request does not run.
pub struct Rejection {
    pub refusal: Refusal,
    /// Present if the user lacks a permission.
    pub denial: Option<Box<Denial>>,
    /// A cluster's client acts on the refusal, so EXEC passes it on as it is.
    pub(super) is_redirection: bool,
}

impl Rejection {
    pub(super) fn redirecting(refusal: Refusal) -> Self {
        Self { is_redirection: true, ..refusal.into() }
    }
}

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Self {
        Self { refusal, denial: None, is_redirection: false }
    }
}

/// Refuses a request that may not run now.
#[inline(always)]
pub fn admit(
    services: &Services,
    session: &Session,
    request: Request<'_>,
) -> Result<Admitted, Rejection> {
    if session.modes.contains(Modes::APPLIES) {
        return check_applied(request).map(|()| Admitted(())).map_err(Rejection::from);
    }
    check_access(session, request)?;
    if let Some(membership) = &session.membership {
        membership.check(services, session, request)?;
    }
    if session.routing.is_on {
        session.routing.check(services, session, request).map_err(Rejection::redirecting)?;
    }
    match request.origin {
        Origin::Client | Origin::Run(_) if is_usual(services, session) => {}
        Origin::Client if session.routing.is_for_primary(services, session, request) => {
            return Err(Rejection::redirecting(READ_ONLY));
        }
        Origin::Client | Origin::Run(_) => check_state(services, session, request)?,
        Origin::Script(script) => check_script(services, request.entry, script)?,
        // The state of the server was checked when the client sent the request, and again for EXEC.
        Origin::Exec | Origin::Retry => {}
    }
    Ok(Admitted(()))
}

/// A primary, or a file, may change the data. It may not administer this server, or make it connect.
#[cold]
fn check_applied(request: Request<'_>) -> Outcome {
    let entry = request.entry;
    let is_of_stream = entry.flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE)
        || entry.categories.intersects(Categories::TRANSACTION | Categories::SCRIPTING)
        || entry.treatment.contains(Treatment::SELECTS_DATABASE);
    let fits = if request.origin.is_script() {
        !entry.flags.contains(Flags::NOSCRIPT)
    } else {
        is_of_stream
    };
    // PFDEBUG has the flag too, and is replicated when it converts its key.
    let administers = entry.flags.contains(Flags::ADMIN) && entry.keys.is_empty();
    if !fits || administers || entry.treatment.contains(Treatment::CONNECTS) {
        return Err(Refusal::text("ERR this command is no change of the data"));
    }
    Ok(())
}

/// Whether this client may run the request at all.
#[inline]
fn check_access(session: &Session, request: Request<'_>) -> Result<(), Rejection> {
    if !session.is_authenticated && !request.entry.flags.contains(Flags::NO_AUTH) {
        return Err(Refusal::text("NOAUTH Authentication required.").into());
    }
    let Some(permissions) = session.login.restrictions() else { return Ok(()) };
    permission::check(&permissions, session, request.entry, request.args).map_err(|lack| {
        let (refusal, denial) = lack.denied(session, request);
        Rejection { denial: Some(Box::new(denial)), ..refusal.into() }
    })
}

/// Whether [`check_state`] would refuse no command.
#[inline]
fn is_usual(services: &Services, session: &Session) -> bool {
    !session.modes.contains(Modes::SUBSCRIBED)
        && !services.persistence.is_loading()
        && !services.persistence.saves().has_failed()
        && !services.scripts.running.has_busy()
        && services.restricting_replica_set().is_none()
}

/// Whether the state of the server and of the session allow a client's request.
#[cold]
fn check_state(services: &Services, session: &Session, request: Request<'_>) -> Outcome {
    let entry = request.entry;
    if services.persistence.stops_writes()
        && (flags_with_queue(services, session, request).contains(Flags::WRITE)
            || entry.treatment.contains(Treatment::REPORTS_FAILED_SAVE))
    {
        return Err(UNSAVED);
    }
    let replica_set = services.restricting_replica_set();
    if session.client.is(ClientFlags::FOLLOWS_REDIRECTS) && services.router.is_none() {
        check_redirect(services, session, request)?;
    }
    if let Some(replica_set) = replica_set
        && flags_with_queue(services, session, request).contains(Flags::WRITE)
        && !session.routing.replica_scatters(services, session, request)
    {
        replica_set.check_write()?;
    }
    // In RESP2 a subscriber could not tell other replies from messages.
    if session.modes.contains(Modes::SUBSCRIBED)
        && session.client.protocol() == Protocol::Resp2
        && !entry.treatment.contains(Treatment::WHILE_SUBSCRIBED)
    {
        let text = format!(
            "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
             RESET are allowed in this context",
            entry.name
        );
        return Err(Refusal::Text(text.into()));
    }
    let needs_data =
        !entry.flags.contains(Flags::LOADING) || entry.treatment.contains(Treatment::NEEDS_DATA);
    if let Some(replica_set) = replica_set
        && needs_fresh_data(services, session, request)
    {
        replica_set.check_freshness()?;
    }
    let lacks_data =
        services.role.is_loading() && !entry.treatment.contains(Treatment::DURING_SYNC);
    if needs_data && (services.persistence.is_loading() || lacks_data) {
        return Err(Refusal::LOADING);
    }
    if !entry.flags.contains(Flags::ALLOW_BUSY)
        && let Some(kind) = services.scripts.running.busy()
    {
        return Err(kind.busy());
    }
    Ok(())
}

/// A replica sends such a client to its primary for writes, and for reads unless it has sent READONLY.
fn check_redirect(services: &Services, session: &Session, request: Request<'_>) -> Outcome {
    let flags = flags_with_queue(services, session, request);
    let needs_primary = flags.contains(Flags::WRITE)
        || flags.contains(Flags::READONLY) && !session.client.is(ClientFlags::READ_ONLY);
    let primary = services.replica_set.as_ref().and_then(|it| it.primary());
    match primary.filter(|_| needs_primary && services.role.is_replica()) {
        Some(primary) => {
            Err(Refusal::Text(format!("REDIRECT {}:{}", primary.host, primary.port).into()))
        }
        None => Ok(()),
    }
}

/// Whether a script may run the command.
fn check_script(services: &Services, entry: &CommandEntry, script: ScriptState) -> Outcome {
    let has = |flags| entry.flags.intersects(flags);
    if has(Flags::NOSCRIPT) && !is_allowed_for_tests(services, entry) {
        return Err(Refusal::text("ERR This Redis command is not allowed from script"));
    }
    if script.is_read_only && has(Flags::WRITE | Flags::MAY_REPLICATE) {
        return Err(Refusal::text("ERR Write commands are not allowed from read-only scripts."));
    }
    let replica_set = services.restricting_replica_set();
    if !has(Flags::STALE) && replica_set.is_some_and(|it| it.check_freshness().is_err()) {
        return Err(Refusal::text("ERR Can not execute the command on a stale replica"));
    }
    // A script that has begun to write is not cut off in the middle.
    if !script.has_written {
        if has(Flags::WRITE) && services.persistence.stops_writes() {
            return Err(UNSAVED);
        }
        if let Some(replica_set) = replica_set
            && has(Flags::WRITE)
        {
            replica_set.check_write()?;
        }
        if has(Flags::DENYOOM) && script.lacks_memory {
            return Err(OUT_OF_MEMORY);
        }
    }
    Ok(())
}

/// Scripts and transactions stay refused, since they would wait for the script that runs them. So do
/// a tenant's logins, since a script cannot change its tenant.
fn is_allowed_for_tests(services: &Services, entry: &CommandEntry) -> bool {
    services.scripts.allows_noscript.load(Ordering::Relaxed)
        && !(services.tenancy.is_some() && entry.flags.contains(Flags::NO_AUTH))
        && !entry.categories.intersects(Categories::SCRIPTING | Categories::TRANSACTION)
}

/// Whether [`make_room`] must come before a client's request. A tenant's reads do not ask the engine
/// for its bytes: its writes and its keeper evict.
#[inline]
pub(super) fn lacks_room(cx: &Context<'_>) -> bool {
    let is_read_of_tenant = cx.services.tenancy.is_some()
        && cx.entry.flags.contains(Flags::READONLY)
        && !cx.session.queues(cx.entry);
    !is_read_of_tenant && !cx.services.persistence.is_within_data_limit()
}

/// Evicts keys until the data is within its limit, before a client's request runs or is queued. If
/// that fails, the request is refused if it needs memory.
#[cold]
pub(super) async fn make_room(cx: &mut Context<'_>) -> Outcome {
    let services = cx.services;
    if cx.entry.flags.contains(Flags::ALLOW_BUSY) && services.scripts.running.has_busy() {
        // An eviction could wait for a key of the script that this command is to end.
        return Ok(());
    }
    let needs_memory = cx.session.queues(cx.entry)
        || flags_with_queue(services, cx.session, cx.request()).contains(Flags::DENYOOM);
    let may_write = needs_memory || cx.entry.script.is_some();
    let evicting = if may_write { Evicting::ForWrite } else { Evicting::ForRead };
    // Boxed, since it would make every connection larger.
    let has_room = Box::pin(services.persistence.make_room(evicting, cx.db.tally())).await;
    cx.session.found_no_room = !matches!(has_room, Ok(true));
    let client = &cx.session.client;
    if client.has_pushes() && !cx.session.modes.contains(Modes::REPLIES) {
        // Invalidations of evicted keys come before the reply, which may show such a key again.
        client.take_pushes(cx.reply);
        cx.session.has_pushed = true;
    }
    if !needs_memory || has_room? {
        return Ok(());
    }
    Err(OUT_OF_MEMORY)
}

/// Whether CLIENT PAUSE delays a client's request. A request that will be refused is not delayed.
#[inline]
pub fn is_paused(
    services: &Services,
    session: &Session,
    lookup: Lookup<'_>,
    args: Command<'_>,
) -> bool {
    let pause = &services.clients.pause;
    if !pause.may_be_on() {
        return false;
    }
    let Some(what) = pause.check(services.monotonic()) else { return false };
    let Ok(entry) = lookup else { return false };
    let request = Request { entry, args, origin: Origin::Client };
    let flags = flags_with_queue(services, session, request);
    let is_write = flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE);
    (what == Paused::All || is_write) && check_access(session, request).is_ok()
}

/// The flags of a request. For EXEC they include those of the queued commands.
pub fn flags_with_queue(services: &Services, session: &Session, request: Request<'_>) -> Flags {
    let runs_queue = request.entry.treatment.contains(Treatment::RUNS_QUEUE);
    let queue = session.queue().filter(|_| runs_queue);
    flags_of(services, request) | queue.map_or(Flags::empty(), |queue| queue.flags)
}

fn needs_fresh_data(services: &Services, session: &Session, request: Request<'_>) -> bool {
    let runs_queue = request.entry.treatment.contains(Treatment::RUNS_QUEUE);
    !flags_of(services, request).contains(Flags::STALE)
        || runs_queue && session.queue().is_some_and(|queue| queue.needs_fresh_data)
}

/// The flags of a request. What a script declares replaces what its command assumes.
pub(super) fn flags_of(services: &Services, request: Request<'_>) -> Flags {
    let mut flags = request.entry.flags;
    if request.entry.script.is_none() {
        return flags;
    }
    let declared = declared_flags(services, request);
    flags.set(Flags::STALE, declared.is_some_and(ScriptFlags::allows_stale));
    let Some(declared) = declared else { return flags };
    let added = match (declared.may_write(), declared.allows_oom()) {
        (false, _) => Flags::empty(),
        (true, true) => Flags::WRITE,
        (true, false) => Flags::WRITE | Flags::DENYOOM,
    };
    (flags - Flags::MAY_REPLICATE) | added
}

fn declared_flags(services: &Services, request: Request<'_>) -> Option<ScriptFlags> {
    let source = request.entry.script?;
    let argument = request.args.at(1);
    match source {
        ScriptSource::Text => Script::flags_of(argument),
        ScriptSource::Digest => services.scripts.cache.get(argument)?.flags,
        ScriptSource::Function => {
            let (library, index) = services.scripts.libraries.load().find(argument)?;
            Some(library.functions[index].flags)
        }
    }
}

/// Whether a client's request has to wait until its slot has an owner that serves.
#[inline]
pub fn is_undecided(
    services: &Services,
    session: &Session,
    lookup: Lookup<'_>,
    args: Command<'_>,
) -> bool {
    session.routing.is_on
        && lookup.is_ok_and(|entry| {
            let request = Request { entry, args, origin: Origin::Client };
            session.routing.is_held(services, session, request)
        })
}
