//! [`Caller`] takes a client's requests from its connection to the commands.

use std::sync::Arc;

use ferrokit_module::{Flags, Outcome};
use ferrokit_protocol::{Command, Reply, shown};
use ferrokit_redis::{ClientId, Refusal, Tally};

use super::admission::{self, Admitted, Rejection};
use super::blocked::Retry;
use super::context::{Context, Origin, Request};
use super::entry::{CommandEntry, Treatment};
use super::registry::{Lookup, NotFound};
use super::run::{Run, needs_single_commands};
use super::scratch::Scratch;
use super::seams::CROSS_SLOT;
use super::services::Services;
use super::session::{Modes, Session};
use super::sharing::Sharing;
use super::suspension::{Resumption, SuspendedRequest};
use super::{invocation, last_write, slot_metering};
use crate::clients::client::ClientFlags;

/// The most bytes of arguments that the error of an unknown command shows.
const SHOWN_BYTES: usize = 128;

/// A client, with what its connection lends to a command.
pub struct Caller<'c> {
    pub services: &'c Arc<Services>,
    pub session: &'c mut Session,
    pub tally: &'c mut Tally,
    pub reply: &'c mut Reply,
    pub scratch: &'c mut Scratch,
}

impl<'c> Caller<'c> {
    /// Runs one request and writes its reply, or queues it.
    pub async fn execute(self, lookup: Lookup<'c>, args: Command<'c>, sharing: Sharing<'c>) {
        let entry = match lookup {
            Ok(entry) => entry,
            Err(why) => return self.refuse_unknown(why, args),
        };
        self.session.client.set_last_command(entry.number);
        let request = Request { entry, args, origin: Origin::Client };
        // The store is taken after the admission. Loading may end at any moment, and a write that
        // went to the placeholder would be lost.
        let mut admitted = admission::admit(self.services, self.session, request);
        // A request is combined only within the data limit, and then it must not evict.
        let may_evict = !matches!(sharing, Sharing::Combined(_));
        let cx = &mut self.into_context(request, sharing);
        if admitted.is_ok() && may_evict && admission::lacks_room(cx) {
            admitted = admission::make_room(cx).await.map_err(Rejection::from).and(admitted);
        }
        let refused = match admitted {
            Ok(_) if cx.session.queues(entry) => queue(cx).err().map(Rejection::from),
            Ok(admitted) => {
                invocation::invoke(cx, admitted).await;
                None
            }
            Err(rejection)
                if rejection.is_redirection
                    && cx.session.routing.forwards(cx.services, cx.session) =>
            {
                forward(cx, rejection.refusal).err().map(Rejection::redirecting)
            }
            Err(rejection) => Some(rejection),
        };
        if let Some(rejection) = refused {
            reject(cx.services, cx.session, cx.reply, Some(entry), rejection);
        }
        if cx.session.modes.intersects(Modes::CACHING | Modes::SLOT_METERING) {
            slot_metering::end(cx);
            if cx.session.modes.contains(Modes::CACHING) {
                cx.session.forget_caching(entry);
            }
        }
    }

    /// Admits a request that [may join a streak](may_join_streak). [`execute`](Self::execute) has
    /// the answer for one that is refused.
    #[inline(always)]
    pub(crate) fn admit(&self, entry: &CommandEntry, args: Command<'_>) -> Option<Admitted> {
        let request = Request { entry, args, origin: Origin::Client };
        admission::admit(self.services, self.session, request).ok()
    }

    /// The context in which such a request is invoked.
    #[inline(always)]
    pub(crate) fn into_client_context(
        self,
        entry: &'c CommandEntry,
        args: Command<'c>,
        sharing: Sharing<'c>,
    ) -> Context<'c> {
        self.session.client.set_last_command(entry.number);
        self.into_context(Request { entry, args, origin: Origin::Client }, sharing)
    }

    /// Runs the requests of a run, which lie in `input`. Returns `false` if the handler has declined
    /// them. Then none of them counts as run, and neither do several reads whose reply overflows.
    pub(crate) async fn execute_run(self, run: &'c mut Run, input: &'c [u8]) -> bool {
        let origin = Origin::Run(run.len());
        let Some((number, args, admitted)) = run.take(input) else { return true };
        self.session.client.set_last_command(number);
        let entry = self.services.registry.by_number(number);
        let cx = &mut self.into_context(Request { entry, args, origin }, Sharing::None);
        invocation::invoke(cx, admitted).await;
        !std::mem::take(&mut cx.scratch.is_run_declined)
    }

    /// Adds a request to the errand of the session's rules. Returns `false` if it must run by
    /// itself afterwards.
    pub(crate) async fn join_errand(self, lookup: Lookup<'c>, args: Command<'c>) -> bool {
        let Ok(entry) = lookup else { return false };
        let request = Request { entry, args, origin: Origin::Client };
        let rules = self.session.rules.current.as_ref();
        let joins = rules.is_some_and(|rules| rules.joins_errand(self.session, request))
            && self.services.persistence.is_within_data_limit()
            && !admission::is_paused(self.services, self.session, lookup, args);
        let admitted = joins.then(|| admission::admit(self.services, self.session, request));
        let Some(Ok(admitted)) = admitted else { return false };
        self.session.client.set_last_command(entry.number);
        invocation::invoke(&mut self.into_context(request, Sharing::None), admitted).await;
        true
    }

    /// Runs a waiting command again, and returns whether it is answered.
    pub(crate) async fn retry(self, retry: &'c Retry) -> bool {
        let entry = self.services.registry.by_number(retry.number);
        let args = retry.request.as_command();
        let request = Request { entry, args, origin: Origin::Retry };
        if self.session.routing.is_held(self.services, self.session, request) {
            return false;
        }
        let cx = &mut self.into_context(request, Sharing::None);
        run_again(cx).await;
        // The connection finds an errand in the session.
        let waits_on = cx.session.blocked.take_if(|blocked| blocked.errand.is_none()).is_some();
        !waits_on && cx.session.blocked.is_none()
    }

    /// Runs the handler of a module after its wait. If that does not answer the command, the
    /// session is blocked again.
    pub async fn resume(self, request: &'c SuspendedRequest, resumption: Resumption) {
        let request = request.get(self.services);
        let cx = &mut self.into_context(request, Sharing::None);
        cx.scratch.resumption = Some(resumption);
        run_again(cx).await;
        cx.scratch.resumption = None;
    }

    /// Whether this server serves the slot of a waiting command.
    pub fn serves(services: &Services, session: &Session, retry: &Retry) -> bool {
        let entry = services.registry.by_number(retry.number);
        let request = Request { entry, args: retry.request.as_command(), origin: Origin::Retry };
        session.routing.is_served(services, session, request)
    }

    #[inline]
    fn into_context(self, request: Request<'c>, sharing: Sharing<'c>) -> Context<'c> {
        let Self { services, session, tally, reply, scratch } = self;
        let Request { entry, args, origin } = request;
        let db = services.store().db(session.keyspace, ClientId(session.client.id), tally);
        let mut db = match sharing {
            Sharing::None => db,
            Sharing::Combined(combined) => db.combining(combined),
            Sharing::Read(kept) => db.keeping_read(kept),
        };
        if session.client.is(ClientFlags::NO_TOUCH) {
            db.set_touching(false);
        }
        Context { services, session, db, reply, scratch, args, entry, origin, held: None }
    }

    #[cold]
    fn refuse_unknown(self, why: NotFound<'_>, args: Command<'_>) {
        // A malicious web page can make a browser send commands as the lines of an HTTP request.
        if args.is(0, "post") || args.is(0, "host:") {
            let client = &self.session.client.peer;
            tracing::warn!(%client, "disconnected: it speaks HTTP, somebody may misuse a browser");
            self.session.is_closing = true;
            return;
        }
        let refusal = match why {
            NotFound::Command => {
                let explained =
                    self.services.features.iter().find_map(|it| it.explain_unknown(args));
                explained.unwrap_or_else(|| unknown_command(args))
            }
            NotFound::Subcommand(container) => unknown_subcommand(container, args.at(1)),
            NotFound::Arity(entry) => Refusal::wrong_arity(entry.name),
        };
        let entry = self.services.registry.named_by(args).ok();
        reject(self.services, self.session, self.reply, entry, refusal.into());
    }
}

/// Whether [`Caller::execute`] would only admit a request and invoke it.
#[inline]
pub(crate) fn may_join_streak(
    services: &Services,
    session: &Session,
    entry: &CommandEntry,
    args: Command<'_>,
) -> bool {
    entry.only_uses_keys
        && !needs_single_commands(services, session)
        && session.rules.current.is_none()
        && services.persistence.is_within_data_limit()
        && !admission::is_undecided(services, session, Ok(entry), args)
}

/// Runs a command that has waited, or forwards it if its slot has moved meanwhile.
async fn run_again(cx: &mut Context<'_>) {
    cx.session.refresh_rules(cx.services);
    if cx.session.routing.forwards(cx.services, cx.session)
        && !cx.session.routing.is_served(cx.services, cx.session, cx.request())
        && cx.with_router(|router, cx| router.forward(cx, CROSS_SLOT)).is_ok()
    {
        return;
    }
    invocation::admit_and_invoke(cx).await;
    if cx.session.modes.contains(Modes::SLOT_METERING) {
        slot_metering::end(cx);
    }
}

/// A queued command is forwarded with its transaction.
#[cold]
fn forward(cx: &mut Context<'_>, redirection: Refusal) -> Outcome {
    if cx.session.queues(cx.entry) {
        queue(cx)
    } else {
        last_write::note_forwarded(cx);
        cx.with_router(|router, cx| router.forward(cx, redirection))
    }
}

/// Queues the current command for EXEC.
fn queue(cx: &mut Context<'_>) -> Outcome {
    if cx.entry.flags.contains(Flags::NO_MULTI) {
        return Err(Refusal::text("ERR Command not allowed inside a transaction"));
    }
    let flags = admission::flags_of(cx.services, cx.request());
    let Some(queue) = cx.session.queue_mut() else { return Ok(()) };
    queue.push(cx.entry.number, cx.args, flags)?;
    if cx.entry.treatment.contains(Treatment::SELECTS_DATABASE) {
        queue.database = cx.args.integer(1).ok().or(queue.database);
    }
    let queued = queue.requests.len();
    cx.session.client.show_queued(Some(queued));
    if cx.session.modes.contains(Modes::SLOT_METERING) {
        slot_metering::begin(cx);
    }
    cx.reply.status("QUEUED");
    Ok(())
}

/// Answers a request whose bytes were dropped.
pub(crate) fn refuse_unread(
    services: &Arc<Services>,
    session: &mut Session,
    reply: &mut Reply,
    refusal: Refusal,
) {
    let mark = reply.mark();
    reject(services, session, reply, None, refusal.into());
    if !session.wants_reply() {
        reply.rewind(mark);
    }
}

/// Answers a request that does not run. After MULTI that makes the transaction fail.
#[cold]
fn reject(
    services: &Arc<Services>,
    session: &mut Session,
    reply: &mut Reply,
    entry: Option<&CommandEntry>,
    rejection: Rejection,
) {
    let Rejection { mut refusal, denial, is_redirection } = rejection;
    if let Some(entry) = entry.filter(|_| !session.is_authenticated) {
        session.audit_missing_login(services, entry.name);
    }
    services.persistence.note_refusal(&refusal);
    session.note_failure(&refusal.to_string());
    if entry.is_some_and(|entry| entry.treatment.contains(Treatment::RUNS_QUEUE)) {
        session.end_transaction(services);
        if !is_redirection {
            let text = refusal.into_text();
            let why = text.strip_prefix("ERR ").unwrap_or(&text);
            refusal =
                Refusal::Text(format!("EXECABORT Transaction discarded because of: {why}").into());
        }
    } else if let Some(queue) = session.queue_mut() {
        queue.is_spoiled = true;
    }
    invocation::reject(reply, entry, Rejection { refusal, denial, is_redirection })
        .apply(services, session);
}

fn unknown_command(args: Command<'_>) -> Refusal {
    let mut arguments = String::new();
    for argument in args.from(1) {
        if arguments.len() >= SHOWN_BYTES {
            break;
        }
        let room = SHOWN_BYTES - arguments.len();
        let argument = argument.get(..room).unwrap_or(argument);
        arguments.push('\'');
        arguments.push_str(&String::from_utf8_lossy(argument));
        arguments.push_str("' ");
    }
    let name = shown(args.at(0));
    let text = format!("ERR unknown command '{name}', with args beginning with: {arguments}");
    Refusal::Text(text.into())
}

fn unknown_subcommand(container: &CommandEntry, name: &[u8]) -> Refusal {
    let name = shown(name);
    let container = container.name.to_ascii_uppercase();
    Refusal::Text(format!("ERR unknown subcommand '{name}'. Try {container} HELP.").into())
}
