//! [`Attempt`]: checks and runs the commands of a script, for one run of it.

use ferrokit_engine::KeyspaceId;
use ferrokit_lua::{Entry, Flags as ScriptFlags, Host, LogLevel, Stop};
use ferrokit_module::Flags;
use ferrokit_protocol::{Arguments, Command, ParseLimits, Parsed, Protocol, Reply, parse_within};
use ferrokit_redis::{Db, Refusal, Transaction};

use super::execution::{Code, Program};
use crate::commands::admission::Rejection;
use crate::commands::builtin::transactions;
use crate::commands::context::{Context, Origin, Request, ScriptState};
use crate::commands::effects::{Effect, Effects};
use crate::commands::entry::{CommandEntry, Treatment};
use crate::commands::registry::NotFound;
use crate::commands::scratch::ScriptBuffers;
use crate::commands::{admission, invocation, metering, permission};
use crate::scripts::{Kind, Watchdog};

pub(super) const CONFLICT: Stop = Stop("a key of the script is locked");
pub(super) const NEEDS_ALL_KEYS: Stop = Stop("the script needs all keys");
/// The commit then fails, and its refusal replaces the reply.
const CANNOT_COMMIT: Stop = Stop("the writes of the script cannot be committed");

/// A script that holds back more than this runs again with all keys, and then holds back nothing.
const HELD_BYTES_MAX: usize = 4 << 20;
/// More keys than this cost more than a lock on all keys.
const UNDECLARED_KEYS_MAX: usize = 8192;
/// A quick command is short if its request and its reply have up to this many bytes.
const SHORT_COMMAND_BYTES_MAX: usize = 4 << 10;
const REPLY_BYTES_MAX: usize = 1 << 30;

/// The keys that an attempt holds.
pub(super) enum Locks<'a, 's> {
    Some {
        transaction: &'a mut Transaction<'s>,
        undeclared: &'a mut Vec<(KeyspaceId, Box<[u8]>)>,
    },
    All(&'a mut Transaction<'s>),
    /// EXEC holds all keys, and the context is inside its transaction.
    OfExec,
}

impl Locks<'_, '_> {
    /// Returns the view inside the script's transaction.
    fn apply_to<'d>(&'d mut self, db: Db<'d>) -> Db<'d> {
        match self {
            Self::Some { transaction, .. } | Self::All(transaction) => {
                db.inside(transaction.overlay())
            }
            Self::OfExec => db,
        }
    }
}

pub(super) struct Attempt<'a, 'c, 's> {
    cx: &'a mut Context<'c>,
    locks: Locks<'a, 's>,
    watchdog: Watchdog<'c>,
    effects: Effects,
    arguments: Arguments,
    reply: Reply,
    is_read_only: bool,
    /// The data was over its limit at the start, and the script does not allow that.
    lacks_memory: bool,
    keeps_to_one_slot: bool,
    stop: Option<Stop>,
}

impl<'a, 'c, 's> Attempt<'a, 'c, 's> {
    pub(super) fn new(
        cx: &'a mut Context<'c>,
        program: &Program<'_>,
        mut locks: Locks<'a, 's>,
        busy: Option<Watchdog<'c>>,
    ) -> Self {
        if let Locks::Some { transaction, .. } | Locks::All(transaction) = &mut locks {
            transactions::prepare(cx.services, transaction);
        }
        let is_script = matches!(program.code, Code::Lua(Entry::Script(_)));
        let kind = if is_script { Kind::Eval } else { Kind::Function };
        let services = cx.services;
        let is_full = cx.session.found_no_room && !services.persistence.is_within_data_limit();
        let ScriptBuffers { effects, arguments, reply } = std::mem::take(&mut cx.scratch.script);
        Self {
            locks,
            watchdog: busy.unwrap_or_else(|| {
                Watchdog::new(
                    &services.scripts.running,
                    &services.settings,
                    &*services.host.env.clock,
                    kind,
                    cx.args,
                )
            }),
            effects,
            arguments,
            reply,
            is_read_only: cx.entry.flags.contains(Flags::READONLY)
                || !program.flags.is_none_or(ScriptFlags::may_write),
            lacks_memory: is_full && !program.flags.is_some_and(ScriptFlags::allows_oom),
            keeps_to_one_slot: program.flags.is_some_and(|it| !it.allows_cross_slot_keys()),
            stop: None,
            cx,
        }
    }

    /// Why the script was stopped, if it was. The buffers have the effects that are still held back.
    pub(super) fn finish(self) -> (Option<Stop>, ScriptBuffers, Option<Watchdog<'c>>) {
        let Self { stop, watchdog, effects, arguments, reply, .. } = self;
        (stop, ScriptBuffers { effects, arguments, reply }, watchdog.for_next_attempt())
    }

    async fn answer(&mut self, args: Command<'_>, request_bytes: usize) -> Result<(), Stop> {
        let services = self.cx.services;
        match services.registry.find(args) {
            Ok(entry) => self.run(entry, args, request_bytes).await?,
            Err(NotFound::Arity(entry)) => {
                let text = "ERR Wrong number of args calling Redis command from script";
                self.reject(Some(entry), Refusal::text(text).into());
            }
            Err(NotFound::Command | NotFound::Subcommand(_)) => {
                let text = "ERR Unknown Redis command called from script";
                self.reject(None, Refusal::text(text).into());
            }
        }
        self.settle_effects()
    }

    fn reject(&mut self, entry: Option<&CommandEntry>, rejection: Rejection) {
        self.effects.push(invocation::reject(&mut self.reply, entry, rejection));
    }

    async fn lock_keys(&mut self, entry: &CommandEntry, args: Command<'_>) -> Result<(), Stop> {
        let Locks::Some { transaction, undeclared } = &mut self.locks else { return Ok(()) };
        if !entry.has_keys() {
            // Other commands without keys may use a whole database, or have effects that must
            // not happen twice.
            let is_repeatable = entry.flags.contains(Flags::PUBSUB)
                || entry.treatment.contains(Treatment::REPEATABLE);
            return if is_repeatable { Ok(()) } else { Err(NEEDS_ALL_KEYS) };
        }
        if entry.may_use_any_key() || undeclared.len() > UNDECLARED_KEYS_MAX {
            return Err(NEEDS_ALL_KEYS);
        }
        let keyspace = self.cx.session.keyspace;
        for key in entry.keys_of(args) {
            if !transaction.covers(keyspace, key) {
                undeclared.push((keyspace, key.into()));
                if !transaction.try_cover(keyspace, key).await {
                    return Err(CONFLICT);
                }
            }
        }
        if entry.treatment.contains(Treatment::RENAMES) {
            let mut db = self.cx.db.at(keyspace).inside(transaction.overlay());
            if Box::pin(db.linked_keys(args.at(1))).await.is_ok_and(|keys| !keys.is_empty()) {
                return Err(NEEDS_ALL_KEYS);
            }
        }
        Ok(())
    }

    async fn run(
        &mut self,
        entry: &CommandEntry,
        args: Command<'_>,
        request_bytes: usize,
    ) -> Result<(), Stop> {
        let services = self.cx.services;
        let origin = Origin::Script(ScriptState {
            is_read_only: self.is_read_only,
            lacks_memory: self.lacks_memory,
            has_written: self.watchdog.has_written(),
            keeps_to_one_slot: self.keeps_to_one_slot,
            is_busy: self.watchdog.is_busy(),
        });
        let request = Request { entry, args, origin };
        let admitted = match admission::admit(services, self.cx.session, request) {
            Ok(admitted) => admitted,
            Err(rejection) => {
                self.reject(Some(entry), rejection);
                return Ok(());
            }
        };
        self.lock_keys(entry, args).await?;
        if entry.flags.contains(Flags::WRITE) {
            self.watchdog.begin_write()?;
        }
        let mut inner = Context {
            services,
            db: self.locks.apply_to(self.cx.db.at(self.cx.session.keyspace)),
            session: self.cx.session,
            reply: &mut self.reply,
            scratch: self.cx.scratch,
            args,
            entry,
            origin,
            held: Some(&mut self.effects),
        };
        invocation::invoke(&mut inner, admitted).await;
        let bytes = request_bytes + self.reply.unsent().len();
        let is_short = metering::is_quick(entry) && bytes <= SHORT_COMMAND_BYTES_MAX;
        if is_short && self.watchdog.try_skip_check() {
            return Ok(());
        }
        self.watchdog.check().await?;
        self.maintain_transaction().await
    }

    async fn maintain_transaction(&mut self) -> Result<(), Stop> {
        let mut db = self.locks.apply_to(self.cx.db.at(self.cx.session.keyspace));
        db.maintain_transaction().await.map_err(|_| CANNOT_COMMIT)
    }

    fn settle_effects(&mut self) -> Result<(), Stop> {
        match self.locks {
            Locks::Some { .. } if self.effects.bytes() > HELD_BYTES_MAX => {
                return Err(NEEDS_ALL_KEYS);
            }
            Locks::Some { .. } => {}
            Locks::All(_) | Locks::OfExec => self.effects.apply(self.cx.services, self.cx.session),
        }
        Ok(())
    }
}

impl Host for Attempt<'_, '_, '_> {
    async fn call(
        &mut self,
        request: &[u8],
        protocol: ferrokit_lua::Protocol,
    ) -> Result<&[u8], Stop> {
        let protocol = match protocol {
            ferrokit_lua::Protocol::Resp2 => Protocol::Resp2,
            ferrokit_lua::Protocol::Resp3 => Protocol::Resp3,
        };
        self.reply.prepare(protocol, REPLY_BYTES_MAX);
        let mut arguments = std::mem::take(&mut self.arguments);
        match parse(request, &mut arguments) {
            Some(args) => self
                .answer(args, request.len())
                .await
                .inspect_err(|stop| self.stop = Some(*stop))?,
            None => self.reply.error(&Refusal::TOO_LONG.into_text()),
        }
        self.arguments = arguments;
        Ok(self.reply.unsent())
    }

    fn permits(&mut self, request: &[u8]) -> Option<bool> {
        let args = parse(request, &mut self.arguments)?;
        let entry = self.cx.services.registry.named_by(args).ok()?;
        let restrictions = self.cx.session.login.restrictions();
        Some(
            restrictions
                .is_none_or(|it| permission::check(&it, self.cx.session, entry, args).is_ok()),
        )
    }

    fn log(&mut self, level: LogLevel, message: String) -> Result<(), Stop> {
        self.effects.push(Effect::Log(level, message));
        self.settle_effects().inspect_err(|stop| self.stop = Some(*stop))
    }

    async fn pause(&mut self) -> Result<(), Stop> {
        let checked = self.watchdog.check().await.and(self.maintain_transaction().await);
        checked.inspect_err(|stop| self.stop = Some(*stop))
    }

    fn was_pause_late(&self) -> bool {
        self.watchdog.was_check_late()
    }
}

/// `None` if the request is too large.
fn parse<'r>(request: &'r [u8], arguments: &'r mut Arguments) -> Option<Command<'r>> {
    arguments.reset();
    let parsed = parse_within(&ParseLimits::default(), request, arguments);
    matches!(parsed, Ok(Parsed::Request { .. })).then(|| arguments.command(request))
}
