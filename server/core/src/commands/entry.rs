//! [`CommandEntry`]: a command as the registry keeps it.

use std::ops::Deref;

use bitflags::bitflags;
use ferrokit_module::{Categories, Declaration, Flags, KeyPlace, Outcome, Running};
use ferrokit_protocol::Command;
use smallvec::SmallVec;

use super::admission::Admitted;
use super::context::Context;
use super::tenancy::Scope;

/// A declaration with its handler.
pub struct CommandEntry {
    pub(super) declaration: Declaration,
    /// Its index in the registry and in the statistics.
    pub number: u16,
    /// How many entries after this one are its subcommands.
    pub subcommands: usize,
    handler: Handler,
    pub treatment: Treatment,
    /// A command that has not declared one is refused to tenants.
    pub scope: Option<Scope>,
    /// Present if the command runs a script or a function.
    pub script: Option<ScriptSource>,
    /// Present if its handler also takes a [`Run`](super::run::Run) of requests that each write their keys.
    pub(super) count_puts: Option<CountPuts>,
    /// Whether it may be ended before its commit. Others always run to their end.
    pub(super) is_stoppable: bool,
    /// Whether it reads or writes keys, and leaves the session alone.
    pub(super) only_uses_keys: bool,
    /// The module that a program has added it with.
    pub module: Option<&'static str>,
}

impl CommandEntry {
    /// An entry that has no place in a registry yet.
    pub fn new(declaration: Declaration, handler: Handler) -> Self {
        Self {
            declaration,
            number: 0,
            subcommands: 0,
            handler,
            treatment: Treatment::empty(),
            scope: None,
            script: None,
            count_puts: None,
            is_stoppable: false,
            only_uses_keys: false,
            module: None,
        }
    }

    /// Whether its handler also takes a [`Run`](super::run::Run) of several requests.
    #[inline]
    pub(crate) fn takes_runs(&self) -> bool {
        self.treatment.contains(Treatment::RUNS_TOGETHER) || self.count_puts.is_some()
    }

    /// Whether it can take part in a [`CombinedWrite`](ferrokit_redis::CombinedWrite).
    #[inline]
    pub(crate) fn combines(&self) -> bool {
        self.treatment.contains(Treatment::COMBINES)
            || self.flags.contains(Flags::COMBINES | Flags::WRITE)
    }

    /// Whether the audit log shows it: it administers the server, or changes whole databases or the
    /// functions.
    #[inline]
    pub(super) fn is_audited(&self) -> bool {
        let is_sweeping = self.categories.intersects(Categories::DANGEROUS | Categories::SCRIPTING)
            && self.flags.contains(Flags::WRITE)
            && self.keys.is_empty();
        is_sweeping || self.flags.contains(Flags::ADMIN)
    }

    /// The handler, for a request that is admitted. There is no other way to it.
    #[inline]
    pub(super) fn handler(&self, _: Admitted) -> &Handler {
        &self.handler
    }
}

impl Deref for CommandEntry {
    type Target = Declaration;

    #[inline]
    fn deref(&self) -> &Declaration {
        &self.declaration
    }
}

bitflags! {
    /// How the server treats one of its own commands, beyond what flags can say.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct Treatment: u32 {
        /// After MULTI it runs at once.
        const NOT_QUEUED = 1;
        /// It runs the queued commands. So it has their flags, and its refusal discards them.
        const RUNS_QUEUE = 1 << 1;
        /// A subscriber may run it in RESP2.
        const WHILE_SUBSCRIBED = 1 << 2;
        /// It is refused like a write after a failed save, so that health checks notice.
        const REPORTS_FAILED_SAVE = 1 << 3;
        /// Redis runs it while it loads, but here it needs the open engine.
        const NEEDS_DATA = 1 << 4;
        /// It usually takes microseconds, although Redis does not call it fast.
        const QUICK = 1 << 5;
        /// Its argument is the database of the commands after it.
        const SELECTS_DATABASE = 1 << 6;
        /// It has no keys and no effects, so a script that starts over may run it again.
        const REPEATABLE = 1 << 7;
        /// It reads one key, and its handler also takes a [`Run`](super::run::Run) of several.
        const RUNS_TOGETHER = 1 << 8;
        /// It does not use up a CLIENT CACHING.
        const KEEPS_CACHING = 1 << 9;
        /// It changes the collection at its first argument and does nothing else, so it can take
        /// part in a [`CombinedWrite`](ferrokit_redis::CombinedWrite).
        const COMBINES = 1 << 10;
        /// Its first argument is a channel that the user must be allowed.
        const PUBLISHES = 1 << 11;
        /// All its arguments are.
        const SUBSCRIBES = 1 << 12;
        /// These channels are patterns.
        const TAKES_PATTERNS = 1 << 13;
        /// It needs the open engine, but not the data that a full sync is still bringing.
        const DURING_SYNC = 1 << 14;
        /// It connects to another server.
        const CONNECTS = 1 << 15;
        /// It renames its first argument, and so changes the values that are linked with that.
        const RENAMES = 1 << 16;
        /// Its key is the name of a feed, which in a cluster lies in no slot.
        const NAMES_FEED = 1 << 17;
        /// Its key is a cursor. The first one, `0`, lies in no slot.
        const NAMES_CURSOR = 1 << 18;
        /// With `ALL_SHARDS`: it also runs on the shards that have no slots, as far as they answer.
        const ON_EMPTY_SHARDS = 1 << 19;
        /// With that: it fails if one of those is away.
        const NEEDS_EMPTY_SHARDS = 1 << 20;
        /// Where it can be part of a run it only puts strings. So the requests of several clients
        /// can take part in one combined write.
        const PUTS_STRINGS = 1 << 21;
    }
}

/// Returns the number of keys that a request writes. `None` if it cannot be part of a run.
pub type CountPuts = fn(Command<'_>) -> Option<usize>;

/// What the first argument of a command that runs Lua is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScriptSource {
    Text,
    Digest,
    Function,
}

/// The code of a command.
pub enum Handler {
    /// It never waits, so it needs no future.
    Immediate(Immediate),
    Async(Box<dyn AsyncHandler>),
    Module(Box<dyn ferrokit_module::Handler>),
    /// The command only has subcommands.
    Container,
}

pub(super) type Immediate = fn(&mut Context<'_>) -> Outcome;

/// An async function of a [`Context`]. Its future is boxed, so that it does not make every
/// connection larger.
pub trait AsyncHandler: Send + Sync {
    fn start<'a>(&'a self, cx: &'a mut Context<'_>) -> Running<'a>;
}

impl<F: AsyncFn(&mut Context<'_>) -> Outcome + Send + Sync> AsyncHandler for F {
    fn start<'a>(&'a self, cx: &'a mut Context<'_>) -> Running<'a> {
        // Allocated first, so that the future is built in place and not copied.
        let memory = Box::new_uninit();
        let future = Box::into_pin(Box::write(memory, self(cx)));
        future as Running<'a>
    }
}

/// Where a request names keys.
pub fn key_indexes(entry: &CommandEntry, args: Command<'_>) -> SmallVec<[usize; 4]> {
    if let Some(find_keys) = entry.find_keys.filter(|_| entry.flags.contains(Flags::MOVABLEKEYS)) {
        return find_keys(args).into_iter().map(|(index, _)| index).collect();
    }
    let mut indexes = SmallVec::new();
    for keys in entry.keys.iter().filter(|keys| keys.are_keys()) {
        match keys.place {
            // The keyword may come again, and the handler may take any of its keys.
            KeyPlace::Behind { keyword, from } => {
                indexes.extend((from + 1..args.len()).filter(|index| args.is(index - 1, keyword)));
            }
            _ => indexes.extend(keys.positions(args)),
        }
    }
    indexes
}
