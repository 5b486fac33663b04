//! [`Tally`]: what commands have done, and what must be durable before they are answered.

use ferrokit_engine::CommitTicket;

/// What commands have done, beside their answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Tally {
    /// Must be durable before the answers are shown.
    pub ticket: CommitTicket,
    /// Keys that were read and found.
    pub hits: u64,
    /// Keys that were read and not found.
    pub misses: u64,
    /// Keys that were changed.
    pub changes: u64,
}

impl Tally {
    /// Adds to what must be durable.
    #[inline]
    pub fn join(&mut self, ticket: CommitTicket) {
        self.ticket = self.ticket.join(ticket);
    }
}
