//! The write path: how a write reaches the engine.
//!
//! A command decides what to write under the lock of its keys, and describes that as a [`Write`]:
//!
//! | command | its write | made in |
//! |---|---|---|
//! | on one string, or on the head of a collection | one put, delete, update or edit | `db/write.rs` |
//! | on a long string | its page, then its head | `db/paged.rs` |
//! | on a collection with pages | one batch of splices | `collection/commit.rs` |
//! | in a transaction, or on a key that a [`Participant`] covers or whose changes are [recorded](recording) | one batch of the whole [`Overlay`] | `overlay/commit.rs` |
//!
//! The first three are shortcuts of the last, and `Store::needs_overlay` alone turns them off for a
//! key. Only `write.rs` calls the write methods of the engine; a test checks that. An
//! [optimistic transaction](optimistic) commits elsewhere, because the engine owns it.

mod conditions;
mod exchange;
pub mod optimistic;
mod overlay;
mod participants;
mod recording;
mod tally;
pub mod transaction;
mod write;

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
