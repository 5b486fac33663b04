//! [`Channel`]: a [`Link`] that carries the messages of ferrokit servers.

use std::time::Duration;

use super::fault::Result;
use super::link::{Link, TICK};
use crate::parameters::{Compressing, ReplicationSettings};
use crate::state::framing::{Deframer, Framer};
use crate::state::message::{FROM_PRIMARY_BYTES_MAX, FromReplica};

/// From this round trip on, a primary is far enough for compression to pay.
const FAR: Duration = Duration::from_millis(5);
pub(super) const HEARTBEAT_TIME: Duration = Duration::from_millis(500);

pub(super) struct Channel<'l> {
    pub link: Link<'l>,
    deframer: Deframer,
    framer: Framer,
}

impl<'l> Channel<'l> {
    pub(crate) fn new(link: Link<'l>) -> Result<Self> {
        Ok(Self { link, deframer: Deframer::new(FROM_PRIMARY_BYTES_MAX)?, framer: Framer::new()? })
    }

    pub(super) fn wants_compression(&self, round_trip: Duration) -> bool {
        match self.link.services.settings.replication().repl_compression.get() {
            Compressing::Auto => round_trip >= FAR,
            Compressing::Yes => true,
            Compressing::No => false,
        }
    }

    pub(super) fn since_last_sent(&self) -> Duration {
        self.link.services.monotonic().saturating_sub(self.link.sent_at)
    }

    /// For a replica that has nothing to acknowledge yet.
    pub(super) fn keep_alive(&mut self) -> Result<()> {
        if self.since_last_sent() >= HEARTBEAT_TIME {
            self.send(FromReplica::Heartbeat)?;
        }
        Ok(())
    }

    pub(crate) fn send(&mut self, message: FromReplica) -> Result<()> {
        self.framer.push(&message.encode())?;
        self.link.send(&self.framer.output)?;
        self.framer.output.clear();
        Ok(())
    }

    /// The next message among the bytes that were received.
    pub(super) fn take_message(&mut self) -> Result<Option<Vec<u8>>> {
        let mut input = self.link.unread();
        let message = self.deframer.next(&mut input)?;
        self.link.skip(self.link.unread().len() - input.len());
        Ok(message)
    }

    pub(super) fn wait_for_message(&mut self) -> Result<Vec<u8>> {
        loop {
            self.keep_alive()?;
            if let Some(message) = self.take_message()? {
                return Ok(message);
            }
            self.link.receive(TICK)?;
        }
    }
}
