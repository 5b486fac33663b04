//! [`Context`]: all that the handler of one of the server's own commands gets.

use std::sync::Arc;

use ferrokit_protocol::{Command, Reply};
use ferrokit_redis::Db;

use super::effects::{Effect, Effects};
use super::entry::CommandEntry;
pub use super::replying::Replying;
use super::scratch::Scratch;
use super::services::Services;
use super::session::Session;
use crate::statistics::counters::WorkerStats;

/// One call of a command.
pub struct Context<'c> {
    pub services: &'c Arc<Services>,
    pub session: &'c mut Session,
    /// The session's database, as seen from within the running transaction, if there is one.
    pub db: Db<'c>,
    /// If the handler refuses the command, what it wrote is removed and the refusal is the reply.
    pub reply: &'c mut Reply,
    pub scratch: &'c mut Scratch,
    pub args: Command<'c>,
    pub entry: &'c CommandEntry,
    pub origin: Origin,
    /// Holds back the effects of a script's commands.
    pub held: Option<&'c mut Effects>,
}

impl<'c> Context<'c> {
    #[inline]
    pub fn request(&self) -> Request<'c> {
        Request { entry: self.entry, args: self.args, origin: self.origin }
    }

    pub fn stats(&self) -> &'c WorkerStats {
        &self.services.statistics.workers[self.session.worker]
    }

    /// How many requests the call answers.
    #[inline]
    pub fn calls(&self) -> usize {
        if let Origin::Run(calls) = self.origin { calls } else { 1 }
    }

    /// Applies an effect, or holds it back for a script.
    pub(super) fn record(&mut self, effect: Effect) {
        match &mut self.held {
            Some(held) => held.push(effect),
            None => effect.apply(self.services, self.session),
        }
    }
}

/// A request whose command is known, and whose arity is right.
#[derive(Clone, Copy)]
pub struct Request<'r> {
    pub entry: &'r CommandEntry,
    pub args: Command<'r>,
    pub origin: Origin,
}

/// Where a request comes from.
#[derive(Debug, Clone, Copy)]
pub enum Origin {
    /// The client has just sent it.
    Client,
    /// The client has sent it in a [`Run`](super::run::Run) of so many requests.
    Run(usize),
    /// It has waited for a key, and runs again.
    Retry,
    /// MULTI has queued it, and EXEC runs it.
    Exec,
    /// A script has sent it.
    Script(ScriptState),
}

impl Origin {
    /// Whether the command is part of EXEC or of a script. Then it cannot wait for another client.
    pub fn is_in_transaction(self) -> bool {
        matches!(self, Self::Exec | Self::Script(_))
    }

    pub fn is_script(self) -> bool {
        matches!(self, Self::Script(_))
    }
}

/// What a script has declared and done, when it sends a command.
#[derive(Debug, Clone, Copy)]
pub struct ScriptState {
    pub(super) is_read_only: bool,
    /// The data was over its limit at the start, and the script does not allow that.
    pub(super) lacks_memory: bool,
    pub(super) has_written: bool,
    /// In a cluster, all its keys must have one slot.
    pub keeps_to_one_slot: bool,
    /// It has run for longer than `busy-reply-threshold`.
    pub(super) is_busy: bool,
}
