//! [`Partitions`]: many small groups of keyspaces, which cost nothing until they are written to.

mod feed;
mod limits;
mod view;

use std::ops::Range;

pub use self::limits::PartitionLimits;
pub use self::view::{PartitionView, shifted_view};
use crate::entry::KeyspaceId;
use crate::inventory::Usage;
use crate::op::Op;

/// The id of the first keyspace of the first partition. No engine has so many ordinary keyspaces.
const FIRST_KEYSPACE: u32 = 1 << 20;

/// A group of keyspaces beyond the ordinary ones. Stored data depend on the ids of its keyspaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId(u32);

impl PartitionId {
    /// The number of partitions.
    pub const COUNT: u32 = 1 << 20;
    /// The number of keyspaces in each.
    pub const KEYSPACES: u32 = 512;
    /// The engine's ids of the keyspaces of all partitions.
    pub const ALL_KEYSPACES: Range<KeyspaceId> =
        KeyspaceId(FIRST_KEYSPACE)..KeyspaceId(FIRST_KEYSPACE + Self::COUNT * Self::KEYSPACES);

    /// `None` unless the number is below [`COUNT`](Self::COUNT).
    pub const fn new(number: u32) -> Option<Self> {
        if number < Self::COUNT { Some(Self(number)) } else { None }
    }

    /// Its number.
    pub const fn number(self) -> u32 {
        self.0
    }

    /// The engine's id for a keyspace of this partition. `None` if it has no such keyspace.
    #[inline]
    pub const fn keyspace(self, local: KeyspaceId) -> Option<KeyspaceId> {
        if local.0 >= Self::KEYSPACES {
            return None;
        }
        Some(KeyspaceId(FIRST_KEYSPACE + self.0 * Self::KEYSPACES + local.0))
    }

    /// The engine's ids of all its keyspaces.
    #[inline]
    pub const fn keyspaces(self) -> Range<KeyspaceId> {
        let first = FIRST_KEYSPACE + self.0 * Self::KEYSPACES;
        KeyspaceId(first)..KeyspaceId(first + Self::KEYSPACES)
    }

    /// The partition of a keyspace. `None` for an id outside the partitions.
    #[inline]
    pub fn of(keyspace: KeyspaceId) -> Option<Self> {
        Self::split(keyspace).map(|(partition, _)| partition)
    }

    /// The id that a keyspace of the engine has within this partition, if it is there.
    #[inline]
    pub fn local(self, keyspace: KeyspaceId) -> Option<KeyspaceId> {
        Self::split(keyspace).and_then(|(partition, local)| (partition == self).then_some(local))
    }

    /// The inverse of [`keyspace`](Self::keyspace). `None` for an id outside the partitions.
    #[inline]
    pub fn split(keyspace: KeyspaceId) -> Option<(Self, KeyspaceId)> {
        let offset = keyspace.0.checked_sub(FIRST_KEYSPACE)?;
        Some((Self::new(offset / Self::KEYSPACES)?, KeyspaceId(offset % Self::KEYSPACES)))
    }
}

/// An engine with this extension takes the [keyspaces of partitions](PartitionId::keyspace) in all
/// operations of [`KvEngine`](crate::KvEngine) and [`EditBatches`](crate::EditBatches). They share its
/// log, feeds and checkpoints. A swap must stay within one partition.
///
/// The usage and the walk of the engine's [`Inventory`](crate::Inventory) leave them out.
pub trait Partitions: Send + Sync {
    /// The engine's ids of the keyspaces that may have entries, in ascending order: those of one
    /// partition, or of all. A keyspace is listed before a write to it becomes visible, and is not
    /// listed after a clear.
    ///
    /// # Errors
    /// `Corruption`, `Io`, `Closed`.
    fn used_keyspaces(&self, partition: Option<PartitionId>) -> Op<'_, Vec<KeyspaceId>>;

    /// What a partition holds, as far as [`Inventory::count`](crate::Inventory::count) has come. It is
    /// cheap enough to be called before each write.
    fn partition_usage(&self, partition: PartitionId) -> Usage;

    /// Completes when the store's files hold no key or value of the keyspaces that were cleared
    /// before the call, not even an overwritten one. That may rewrite all files. It waits for the
    /// feeds that still need the log.
    ///
    /// # Errors
    /// `Corruption`, `Io`, `OutOfSpace`, `Closed`.
    fn erase_cleared(&self) -> Op<'_, ()>;
}
