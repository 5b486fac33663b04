//! [`Transacting`]: the watches of a session, and the commands that it has queued for EXEC.

use ferrokit_module::{Flags, Outcome};
use ferrokit_protocol::{Command, OwnedCommand};
use ferrokit_redis::{Refusal, WatchList};
use ferrokit_work::{Purpose, Reservation};

/// The most bytes of queued requests, since they use the server's memory.
const QUEUE_BYTES_MAX: usize = 1 << 30;
/// The size of a queued request without its arguments.
const QUEUED_BYTES: usize = size_of::<(u16, OwnedCommand)>() + 32;

/// The state of a session that watches keys or queues commands.
#[derive(Default)]
pub struct Transacting {
    pub watched: WatchList,
    /// Keys were watched before the engine was open, or under other routes. So their changes were
    /// not seen.
    pub has_watched_nothing: bool,
    /// The commands queued since MULTI.
    pub queue: Option<Queue>,
}

impl Transacting {
    /// The size of the queue.
    pub(super) fn queued_bytes(&self) -> usize {
        self.queue.as_ref().map_or(0, |queue| queue.bytes)
    }

    /// The size of the watches.
    pub(super) fn watched_bytes(&self) -> usize {
        self.watched.bytes()
    }
}

/// The commands between MULTI and EXEC.
#[derive(Default)]
pub struct Queue {
    /// Each request with the number of its command.
    pub requests: Vec<(u16, OwnedCommand)>,
    bytes: usize,
    memory: Reservation,
    /// The flags of all queued commands.
    pub flags: Flags,
    /// One of them lacks the flag `STALE`.
    pub(super) needs_fresh_data: bool,
    /// The argument of the last SELECT among them.
    pub database: Option<i64>,
    /// A command was refused, so EXEC runs none.
    pub is_spoiled: bool,
}

impl Queue {
    pub fn push(&mut self, number: u16, args: Command<'_>, flags: Flags) -> Outcome {
        let request = args.to_owned();
        self.bytes += request.bytes() + QUEUED_BYTES;
        if self.bytes > QUEUE_BYTES_MAX {
            *self = Self { is_spoiled: true, ..Self::default() };
            return Err(Refusal::text(
                "ERR the transaction is too large: its commands are over 1 GiB",
            ));
        }
        if let Err(stop) = self.memory.try_cover(Purpose::Transactions, self.bytes) {
            *self = Self { is_spoiled: true, ..Self::default() };
            return Err(stop.into());
        }
        self.requests.push((number, request));
        self.flags |= flags;
        self.needs_fresh_data |= !flags.contains(Flags::STALE);
        Ok(())
    }
}
