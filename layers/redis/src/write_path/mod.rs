//! The write path: how a write reaches the engine.
//!
//! A command decides what to write under the lock of its keys. That takes one of three ways:
//!
//! | way | for | ends in |
//! |---|---|---|
//! | one key | a string, its page, or the head of a collection | `Store::commit` |
//! | a batch | plain puts, the pages of a collection, the [`Overlay`] of a transaction | `Store::commit_batch` |
//! | an [optimistic transaction](optimistic) | the library | the engine, which owns it |
//!
//! The first way has no room for a [record](recording) or for the writes of a [`Participant`].
//! `Store::needs_overlay` alone closes it for a key. Only `write.rs` calls the write methods of the
//! engine; a test checks that.

mod batch;
mod conditions;
mod exchange;
pub mod optimistic;
mod overlay;
mod participants;
mod recording;
mod tally;
pub mod transaction;
mod write;

pub(crate) use self::batch::{Batch, is_too_large};
pub use self::conditions::{Condition, ExpireConditions, Expiry};
pub(crate) use self::exchange::EXCHANGE_KEY;
pub use self::overlay::WriteStamp;
pub(crate) use self::overlay::{
    Chunk, Committed, DESCRIBED_BYTES_MAX, INTENT_KEY, MARKER, Overlay, PendingEdit, PendingWrite,
    SweepStep, Uncopied, WRITTEN_AHEAD_BYTES,
};
pub(crate) use self::participants::Participant;
pub use self::recording::Cut;
pub(crate) use self::recording::{
    Capturer, Lookups, Record, Source, WholeKey, WholeReason, append,
};
pub use self::tally::Tally;
pub use self::write::Change;
pub(crate) use self::write::Write;
