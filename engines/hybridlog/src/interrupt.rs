//! [`Interrupt`]: why an attempt at an operation has to leave its epoch and start again.
//!
//! Index, record log and operations all report it in the same way. `store::retry` waits for what an
//! interrupt names, and makes the next attempt.

use ferrokit_engine::{Error, ErrorKind};

use crate::store::cold::answers::ColdRequest;

/// Keys, each with its physical keyspace.
pub(crate) type OwnedKeys = Vec<(u64, Box<[u8]>)>;

/// Why an attempt stopped. A thread in an epoch must not wait for anything that needs the epoch to
/// advance. So the attempt stops, and its caller waits outside the epoch.
#[derive(Debug)]
pub(crate) enum Interrupt {
    /// Another thread holds a latch, or has changed the chain that the attempt followed.
    Again,
    /// The record log has no free frames.
    NoFrames {
        /// The words that the attempt needs.
        words: u64,
    },
    /// The index has to grow before it takes another entry.
    IndexFull,
    /// The attempt needs records from disk, or the pieces of a long value.
    Cold(Vec<ColdRequest>),
    /// These keys have expired. Their removal must be logged before they are written.
    Expired(OwnedKeys),
    /// A read found these keys expired, and could not remove them at once. They must be removed
    /// before it answers, because the clock may step back.
    ReadExpired(OwnedKeys),
    /// Another operation is replacing the long value that the attempt wants to edit.
    Claimed {
        /// The id of the value.
        id: u64,
    },
    /// Space ran out. The operation fails with this error unless the upkeep job frees some.
    OutOfSpace(Error),
    /// The operation has failed.
    Failed(Error),
}

impl Interrupt {
    /// If frames were lacking, asks for so many more words: those that the next attempt may have to
    /// write again.
    pub(crate) fn needing(self, more_words: u64) -> Self {
        match self {
            Self::NoFrames { words } => Self::NoFrames { words: words + more_words },
            other => other,
        }
    }

    /// Returns the error for a caller that cannot wait.
    pub(crate) fn into_error(self, operation: &'static str) -> Error {
        match self {
            Self::OutOfSpace(error) | Self::Failed(error) => error,
            _ => Error::new(ErrorKind::Busy, operation, "the operation would have to wait"),
        }
    }
}

impl From<Error> for Interrupt {
    fn from(error: Error) -> Self {
        match error.kind() {
            ErrorKind::OutOfSpace => Self::OutOfSpace(error),
            _ => Self::Failed(error),
        }
    }
}

/// The result of an attempt.
pub(crate) type Attempt<T> = Result<T, Interrupt>;

/// The cold requests of several steps of an attempt. They are served together, so their waits
/// overlap.
#[derive(Default)]
pub(crate) struct Gathered(Vec<ColdRequest>);

impl Gathered {
    /// Returns a step's result, or `None` if it has cold requests.
    #[inline]
    pub(crate) fn add<T>(&mut self, step: Attempt<T>) -> Attempt<Option<T>> {
        match step {
            Err(Interrupt::Cold(requests)) => {
                self.0.extend(requests);
                Ok(None)
            }
            other => other.map(Some),
        }
    }

    /// Interrupts the attempt if any step has cold requests.
    #[inline]
    pub(crate) fn finish(self) -> Attempt<()> {
        if self.0.is_empty() { Ok(()) } else { Err(Interrupt::Cold(self.0)) }
    }
}
