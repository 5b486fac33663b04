//! A small durable engine, to test the suite itself. It must pass the suite. With one fault at a
//! time, it must fail the cases that are named for the fault.

mod compact;
mod engine;
mod record;
mod segments;
mod store;

use std::sync::Arc;

use ferrokit_conformance::{EngineFactory, Options};
use ferrokit_engine::{KvEngine, Result};
use ferrokit_storage::Host;

use engine::JournalEngine;

/// A fault that can be planted in the engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Commits do not sync.
    SyncSkipped,
    /// `Os` writes are acknowledged while they are still in a buffer.
    WriteDelayed,
    /// Each write of a batch becomes a record of its own.
    BatchSplit,
    /// Other threads can look between the writes of a batch.
    BatchSeenHalf,
    /// Compaction drops a delete although an older segment still has the value.
    TombstoneDropped,
    /// Compaction drops an expired value although an older segment has an earlier one.
    ExpiredUncovers,
    /// Scans return expired entries.
    ExpiryIgnoredInScans,
    /// The clock starts anew each time the engine is opened.
    ClockForgotten,
    /// Checksums are not checked.
    ChecksumUnchecked,
    /// A writer commits in its own future. If that is dropped, no other writer can commit.
    CommitByCaller,
    /// Reads do not wait until what they saw is durable.
    ReadTooEarly,
    /// A failed sync is forgotten.
    PoisonForgotten,
    /// An update reads and writes in two steps.
    UpdateLost,
    /// Some reads return the previous value.
    StaleRead,
    /// A sweep omits entries that were overwritten since it began.
    SweepMisses,
    /// A torn record at the end of the log is accepted.
    TornTailBelieved,
    /// `existed` reports the state before the previous write.
    ExistedWrong,
    /// A batched read reads each key at a different moment.
    BatchedReadTorn,
    /// The log gets an edit with the wrong offsets.
    WrongEditLogged,
    /// An eviction takes a key without an expiry for one that has an expiry.
    LastingKeyEvicted,
}

/// Opens the engine, with or without a fault.
pub(crate) struct JournalFactory(pub(crate) Option<Fault>);

impl EngineFactory for JournalFactory {
    fn name(&self) -> &'static str {
        "journal"
    }

    fn open(&self, host: &Host, directory: &str, options: &Options) -> Result<Arc<dyn KvEngine>> {
        let segment_bytes = if options.is_tiny() { 4 << 10 } else { 1 << 20 };
        Ok(Arc::new(JournalEngine::open(host, directory, segment_bytes, self.0)?))
    }

    fn durable(&self) -> bool {
        true
    }
}
