//! [`Runner`]: runs the commands of Redis' replication stream, or of an append-only file.

mod translation;

use std::sync::Arc;

use ferrokit_engine::{CommitTicket, KeyspaceId};
use ferrokit_protocol::{
    Arguments, Command, ParseLimits, Parsed, Protocol, Reply, parse_within, shown,
};
use ferrokit_redis::Tally;
use ferrokit_server_core::clients::client::Client;
use ferrokit_server_core::commands::{Caller, Scratch, Services, Session, Sharing, metering};

use self::translation::{Translation, moves_slots, translate};
use super::fault::{Fault, Result};

/// The writer has taken these commands, whatever the limits here are.
const LIMITS: ParseLimits = ParseLimits {
    arguments: i32::MAX as u32,
    bulk_bytes: u32::MAX,
    line_bytes: 64 << 10,
    request_bytes: u32::MAX as usize,
};
const REPLY_BYTES_KEPT: usize = 1 << 20;
/// Its keys would arrive in a shard that does not own their slots.
const RESHARDED: &str = "slots move in the followed cluster, but not in this one";

/// What [`Runner::run_next`] has found.
pub(super) enum Ran {
    /// The input has no whole command.
    Nothing,
    /// A command of so many bytes.
    Command(usize),
    /// `REPLCONF GETACK`, of so many bytes.
    AckRequest(usize),
    /// A command of so many bytes, which has failed here although it succeeded where it came from.
    Failure(usize, String),
}

/// A session that may write on a replica. Its thread must be the applier, and have a runtime.
pub(super) struct Runner<'r> {
    services: &'r Arc<Services>,
    session: Session,
    arguments: Arguments,
    reply: Reply,
    scratch: Scratch,
    /// Covers all commands so far.
    pub ticket: CommitTicket,
}

impl<'r> Runner<'r> {
    pub(crate) fn new(services: &'r Arc<Services>, client: Arc<Client>, database: u32) -> Self {
        Self {
            services,
            session: Session::of_applier(services, client, KeyspaceId(database)),
            arguments: Arguments::new(),
            reply: Reply::default(),
            scratch: Scratch::default(),
            ticket: CommitTicket::NONE,
        }
    }

    pub(super) fn database(&self) -> u32 {
        self.session.keyspace.0
    }

    /// Whether commands are queued for an EXEC that has not come.
    pub(crate) fn is_in_transaction(&self) -> bool {
        self.session.is_queueing()
    }

    /// Runs the command at the front of `input`. After [`Ran::Nothing`], the next call must have the
    /// same bytes and more.
    ///
    /// # Errors
    /// Bytes that are no command.
    pub(super) async fn run_next(&mut self, input: &[u8]) -> Result<Ran> {
        if !self.arguments.is_unfinished() {
            self.arguments.reset();
        }
        let len = match parse_within(&LIMITS, input, &mut self.arguments) {
            Ok(Parsed::Request { len }) => len,
            Ok(Parsed::Incomplete { .. }) => return Ok(Ran::Nothing),
            Err(error) => return Err(Fault::lasting(error.text())),
        };
        let args = self.arguments.command(input);
        if args.is(0, "replconf") && args.is(1, "getack") {
            return Ok(Ran::AckRequest(len));
        }
        let services = self.services;
        if services.router.as_ref().is_some_and(|it| moves_slots(args) && it.has_foreign_slots()) {
            return Ok(Ran::Failure(len, RESHARDED.to_owned()));
        }
        let translation = translate(args);
        let ours = match &translation {
            Translation::Same => args,
            Translation::Nothing => return Ok(Ran::Command(len)),
            Translation::Other(command) => command.as_command(),
        };
        let mut tally = Tally::default();
        self.reply.prepare(Protocol::Resp2, usize::MAX);
        self.reply.shrink_to(REPLY_BYTES_KEPT);
        metering::begin_batch(services, &mut self.session);
        let caller = Caller {
            services,
            session: &mut self.session,
            tally: &mut tally,
            reply: &mut self.reply,
            scratch: &mut self.scratch,
        };
        let running = caller.execute(services.registry.find(ours), ours, Sharing::None);
        services.store().urgently(running).await;
        metering::end_batch(services, &mut self.session);
        services.clients.tracking.flush();
        let stats = services.statistics.of_applier();
        stats.commands.add(1);
        stats.add(&tally);
        self.ticket = self.ticket.join(tally.ticket);
        self.session.blocked = None;
        match self.session.take_failure() {
            Some(error) => Ok(Ran::Failure(len, describe(args, self.session.keyspace, &error))),
            None => Ok(Ran::Command(len)),
        }
    }
}

impl Drop for Runner<'_> {
    fn drop(&mut self) {
        self.session.end_transaction(self.services);
    }
}

fn describe(args: Command<'_>, database: KeyspaceId, error: &str) -> String {
    let name = shown(args.at(0));
    let key = args.get(1).map(|key| format!(" '{}'", shown(key))).unwrap_or_default();
    let why = format!("the command {name}{key} in database {} fails here: {error}", database.0);
    why.replace(char::is_control, " ")
}
