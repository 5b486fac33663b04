//! [`Sharing`]: the drafts that outlive a command, in a [`CombinedWrite`] or a [`KeptRead`].
//!
//! `collection/combined.rs` and `collection/kept_read.rs` have the rules of their use.

use ferrokit_engine::{CommitTicket, Durability, UnixMillis};
use ferrokit_protocol::refusal::Refusal;

use super::draft::Draft;
use super::puts::CombinedPuts;
use crate::concurrency::claims::OwnedClaim;
use crate::concurrency::key_name::KeyName;
use crate::layout::header::Header;
use crate::layout::kind::Kind;

/// Where the draft of a command comes from, and goes to at its end.
#[derive(Default)]
pub(crate) enum Sharing<'s> {
    #[default]
    None,
    Combined(&'s mut CombinedWrite),
    Read(&'s mut KeptRead),
}

impl Sharing<'_> {
    #[inline]
    pub(crate) fn reborrow(&mut self) -> Sharing<'_> {
        match self {
            Self::None => Sharing::None,
            Self::Combined(combined) => Sharing::Combined(combined),
            Self::Read(kept) => Sharing::Read(kept),
        }
    }
}

/// The changes that several commands make to one collection, or their puts of strings. Dropping it discards them.
#[derive(Default)]
pub struct CombinedWrite {
    pub(crate) open: Option<OpenWrite>,
    /// Absent while a command has the collection.
    pub(crate) draft: Option<Box<Draft>>,
    pub(crate) puts: CombinedPuts,
    ending: Option<Ending>,
}

impl CombinedWrite {
    /// Whether commands have taken part, and the write has not ended.
    #[inline]
    pub fn is_open(&self) -> bool {
        self.open.is_some() || self.puts.keyspace().is_some()
    }

    /// Returns the ending, if a command has brought it about. The write can then be used again.
    #[inline]
    pub fn take_ending(&mut self) -> Option<Ending> {
        self.ending.take()
    }

    pub(crate) fn end(&mut self, ending: Ending) {
        self.open = None;
        self.puts.clear();
        self.ending = Some(ending);
    }
}

/// How a [`CombinedWrite`] has ended. It is the same for all commands that have taken part.
#[derive(Debug, Clone)]
pub enum Ending {
    /// Their answers are right, and may be shown once the ticket is durable.
    Written(CommitTicket),
    /// Nothing was written, perhaps because of just one command. Each must run again by itself.
    Discarded,
    /// The engine has failed. Either all changes took effect, or none.
    Failed(Refusal),
}

/// The collection between two commands.
pub(crate) struct OpenWrite {
    pub(crate) claim: OwnedClaim,
    pub(crate) kind: Kind,
    pub(crate) expire_at: Option<UnixMillis>,
    /// Covers what the commands have read.
    pub(crate) ticket: CommitTicket,
    /// The strongest that a command has asked for.
    pub(crate) durability: Durability,
    /// The state of the draft after the last command. One that changes it must commit.
    pub(crate) revision: u64,
    pub(crate) header: Header,
}

/// What the last read of a collection has copied.
#[derive(Default)]
pub struct KeptRead {
    pub(crate) source: Option<ReadSource>,
    pub(crate) draft: Option<Box<Draft>>,
}

impl KeptRead {
    /// Forgets the read.
    #[inline]
    pub fn clear(&mut self) {
        self.source = None;
        self.draft.take().into_iter().for_each(Draft::give_back);
    }
}

/// The state of the collection that was read.
pub(crate) struct ReadSource {
    pub(crate) name: KeyName,
    pub(crate) kind: Kind,
    pub(crate) version: u64,
    pub(crate) expire_at: Option<UnixMillis>,
    pub(crate) ticket: CommitTicket,
}
