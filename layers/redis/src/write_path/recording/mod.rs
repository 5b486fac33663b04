//! How a commit makes the record of its changes, for [feeds](crate::feeds), a [`Tap`](crate::changes::Tap)
//! and a [replicator](crate::shared).
//!
//! A write of a key that they read *describes* what it does, in its draft, in its overlay or
//! as a plain put. A key whose writes were not all described is recorded as its whole new value, so no
//! write can be missed.

mod capturing;
mod record;
mod tap;

use ferrokit_engine::{KeyspaceId, KvRead};

pub(crate) use self::capturing::{Capturer, append};
pub(crate) use self::record::Record;
pub use self::tap::Cut;
use super::overlay::Overlay;
use super::tally::Tally;
use crate::concurrency::Boxed;
use crate::concurrency::key_name::KeyName;
use crate::layout::type_name::KeyType;
use crate::listeners::feed_counters::Amount;
use crate::listeners::readers::OpenFeed;
use crate::store::Store;

/// A key whose whole value a commit records.
#[derive(Debug)]
pub(crate) struct WholeKey {
    pub(crate) name: KeyName,
    pub(crate) reason: WholeReason,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum WholeReason {
    /// No write of the key was described.
    Written,
    /// Some were. After the last of them the key had this type, or was absent.
    PartlyDescribed(Option<KeyType>),
    /// The snapshot of this feed lists it.
    Listed(u64),
}

/// Where a commit has its new values.
pub(crate) struct Source<'a> {
    pub(crate) overlay: &'a mut Overlay,
    /// What the overlay lies upon, if not the engine.
    pub(crate) base: Option<&'a dyn KvRead>,
}

/// The reads that a record needs, and that only a later room can make.
pub(crate) trait Lookups: Send + Sync {
    /// Adds the changes that give a key the value that it has after the commit.
    fn record_whole<'a>(
        &self,
        source: Source<'a>,
        key: &'a WholeKey,
        record: &'a mut Record<'_>,
        tally: &'a mut Tally,
    ) -> Boxed<'a, ()>;

    /// The encoded items that show the value of a key as the old one.
    fn old_value<'a>(
        &self,
        store: &'a Store,
        overlay: &'a mut Overlay,
        key: (KeyspaceId, &'a [u8]),
        tally: &'a mut Tally,
    ) -> Boxed<'a, Vec<u8>>;

    /// How much more a feed takes before it is full.
    fn room<'a>(&self, store: &'a Store, open: &'a OpenFeed) -> Boxed<'a, Amount>;
}

impl Store {
    /// Must precede the first reader.
    pub(crate) fn set_lookups(&self, lookups: &'static dyn Lookups) {
        self.recording().lookups.get_or_init(|| lookups);
    }

    pub(crate) fn lookups(&self) -> &'static dyn Lookups {
        let lookups = self.recording().lookups.get();
        *lookups.expect("the lookups are set before the first reader")
    }
}
