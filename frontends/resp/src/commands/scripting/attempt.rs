//! [`Attempt`]: checks and runs the commands of a script, for one run of it.

use std::sync::atomic::Ordering;

use ferrokit_engine::KeyspaceId;
use ferrokit_lua::{Entry, Flags, Host, LogLevel, Stop};
use ferrokit_redis::{Db, Transaction};

use super::effects::{Effect, Effects};
use super::execution::Program;
use crate::commands::client::tracking;
use crate::commands::table::{self, CommandInfo, category, flag};
use crate::commands::{
    Context, OUT_OF_MEMORY, Refusal, key_specs, metering, monitor, preconditions, server,
    transactions,
};
use crate::measurements::TimedCalls;
use crate::resp::{Arguments, Command, ParseLimits, Parsed, Protocol, Reply, parse_within};
use crate::scripts::{Kind, Watchdog};
use crate::shared::special;

pub(super) const CONFLICT: Stop = Stop("a key of the script is locked");
pub(super) const NEEDS_ALL_KEYS: Stop = Stop("the script needs all keys");
/// The commit then fails, and its refusal replaces the reply.
const CANNOT_COMMIT: Stop = Stop("the writes of the script cannot be committed");

/// A script that holds back more than this runs again with all keys, and then holds back nothing.
const HELD_BYTES_MAX: usize = 4 << 20;
/// More keys than this cost more than a lock on all keys.
const UNDECLARED_KEYS_MAX: usize = 8192;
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
    stop: Option<Stop>,
}

impl<'a, 'c, 's> Attempt<'a, 'c, 's> {
    pub(super) fn new(
        cx: &'a mut Context<'c>,
        program: &Program<'_>,
        mut locks: Locks<'a, 's>,
    ) -> Self {
        if let Locks::Some { transaction, .. } | Locks::All(transaction) = &mut locks {
            transactions::prepare(cx.shared, transaction);
        }
        let kind =
            if matches!(program.entry, Entry::Script(_)) { Kind::Eval } else { Kind::Function };
        let is_full = cx.session.found_no_room && !cx.shared.is_within_data_limit();
        Self {
            locks,
            watchdog: Watchdog::new(cx.shared, kind, cx.args),
            effects: Effects::default(),
            arguments: Arguments::new(),
            reply: Reply::default(),
            is_read_only: cx.info.flags & flag::READONLY != 0
                || !program.flags.is_none_or(Flags::may_write),
            lacks_memory: is_full && !program.flags.is_some_and(Flags::allows_oom),
            stop: None,
            cx,
        }
    }

    /// Why the script was stopped, if it was, and the effects that are still held back.
    pub(super) fn finish(self) -> (Option<Stop>, Effects) {
        (self.stop, self.effects)
    }

    async fn answer(&mut self, args: Command<'_>) -> Result<(), Stop> {
        let info = table::named_by(args);
        match self.admit(info, args) {
            Ok(info) => {
                self.lock_keys(info, args).await?;
                if info.flags & flag::WRITE != 0 {
                    self.watchdog.begin_write()?;
                }
                self.run(info, args).await?;
                self.maintain_transaction().await?;
                if info.name == "time" && self.watchdog.is_busy() {
                    // As in Redis, TIME moves on once the script is busy.
                    self.reply.rewind(0);
                    server::write_time(&mut self.reply, self.cx.shared.unix_micros());
                }
            }
            Err(refusal) => {
                let text = refusal.into_text();
                self.reply.error(&text);
                self.effects.push(Effect::Rejected(info, text.into()));
            }
        }
        self.settle_effects()
    }

    fn admit(
        &self,
        info: Option<&'static CommandInfo>,
        args: Command<'_>,
    ) -> Result<&'static CommandInfo, Refusal> {
        let info = info.ok_or(Refusal::text("ERR Unknown Redis command called from script"))?;
        let has = |flags: u32| info.flags & flags != 0;
        if !info.admits(args.len()) {
            return Err(Refusal::text(
                "ERR Wrong number of args calling Redis command from script",
            ));
        }
        if has(flag::NOSCRIPT) && !self.is_allowed_for_tests(info) {
            return Err(Refusal::text("ERR This Redis command is not allowed from script"));
        }
        if self.is_read_only && has(flag::WRITE | flag::MAY_REPLICATE) {
            return Err(Refusal::text(
                "ERR Write commands are not allowed from read-only scripts.",
            ));
        }
        // A script that has begun to write is not cut off in the middle.
        if !self.watchdog.has_written() {
            if has(flag::WRITE) && preconditions::stops_writes(self.cx.shared) {
                return Err(preconditions::UNSAVED);
            }
            if has(flag::DENYOOM) && self.lacks_memory {
                return Err(OUT_OF_MEMORY);
            }
        }
        Ok(info)
    }

    /// Scripts and transactions stay refused, since they would wait for this script.
    fn is_allowed_for_tests(&self, info: &CommandInfo) -> bool {
        self.cx.shared.scripts.allows_noscript.load(Ordering::Relaxed)
            && info.categories & (category::SCRIPTING | category::TRANSACTION) == 0
    }

    async fn lock_keys(&mut self, info: &CommandInfo, args: Command<'_>) -> Result<(), Stop> {
        let Locks::Some { transaction, undeclared } = &mut self.locks else { return Ok(()) };
        if !key_specs::has_keys(info) {
            // Other commands without keys may use a whole database, or have effects that must
            // not happen twice.
            let is_repeatable = info.flags & flag::PUBSUB != 0
                || matches!(info.name, "ping" | "echo" | "time" | "select");
            return if is_repeatable { Ok(()) } else { Err(NEEDS_ALL_KEYS) };
        }
        if transactions::touches_any_key(info) || undeclared.len() > UNDECLARED_KEYS_MAX {
            return Err(NEEDS_ALL_KEYS);
        }
        let keyspace = self.cx.session.keyspace;
        for key in table::keys(info, args) {
            if !transaction.covers(keyspace, key) {
                undeclared.push((keyspace, key.into()));
                if !transaction.try_cover(keyspace, key).await {
                    return Err(CONFLICT);
                }
            }
        }
        Ok(())
    }

    async fn run(&mut self, info: &'static CommandInfo, args: Command<'_>) -> Result<(), Stop> {
        let shared = self.cx.shared;
        let db = self.locks.apply_to(self.cx.db.at(self.cx.session.keyspace));
        let (session, scratch) = (&mut *self.cx.session, &mut *self.cx.scratch);
        let mut inner =
            Context { shared, session, db, reply: &mut self.reply, scratch, args, info };
        tracking::remember(&mut inner);
        let began = shared.host.env.clock.monotonic();
        let mut outcome = info.handler.run(&mut inner).await;
        let now = shared.host.env.clock.monotonic();
        if shared.special() & special::MONITORED != 0
            && let Some(line) = monitor::line(&inner, &"lua")
        {
            self.effects.push(Effect::MonitorLine(line));
        }
        let taken = TimedCalls { number: info.number, calls: 1, time: now.saturating_sub(began) };
        self.effects.push(Effect::Ran(
            taken,
            metering::is_slow(shared, taken.time).then(|| args.to_owned()),
        ));
        if self.reply.has_overflowed() {
            outcome = Err(Refusal::text("ERR the reply is too large for a script"));
        }
        if let Err(refusal) = outcome {
            shared.note_refusal(&refusal);
            let text = refusal.into_text();
            self.reply.recover(0);
            self.reply.error(&text);
            self.effects.push(Effect::Failed(info, text.into()));
        }
        self.watchdog.check(now).await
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
            Locks::All(_) | Locks::OfExec => self.effects.apply(self.cx),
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
            Some(args) => self.answer(args).await.inspect_err(|stop| self.stop = Some(*stop))?,
            None => self.reply.error(&Refusal::TOO_LONG.into_text()),
        }
        self.arguments = arguments;
        Ok(self.reply.unsent())
    }

    /// The only user may run every command.
    fn permits(&mut self, request: &[u8]) -> Option<bool> {
        table::named_by(parse(request, &mut self.arguments)?).map(|_| true)
    }

    fn log(&mut self, level: LogLevel, message: String) -> Result<(), Stop> {
        self.effects.push(Effect::Log(level, message));
        self.settle_effects().inspect_err(|stop| self.stop = Some(*stop))
    }

    async fn pause(&mut self) -> Result<(), Stop> {
        let now = self.cx.shared.host.env.clock.monotonic();
        let checked = self.watchdog.check(now).await.and(self.maintain_transaction().await);
        checked.inspect_err(|stop| self.stop = Some(*stop))
    }
}

/// `None` if the request is too large.
fn parse<'r>(request: &'r [u8], arguments: &'r mut Arguments) -> Option<Command<'r>> {
    arguments.reset();
    let parsed = parse_within(&ParseLimits::default(), request, arguments);
    matches!(parsed, Ok(Parsed::Request { .. })).then(|| arguments.command(request))
}
