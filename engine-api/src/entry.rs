//! The small types of the engine API: keyspaces, sequence numbers, time, entries, updates.

use std::fmt;

/// A namespace of keys inside one engine. Ids are below
/// [`Capabilities::max_keyspaces`](crate::Capabilities::max_keyspaces).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct KeyspaceId(pub u32);

impl KeyspaceId {
    /// The keyspace that always exists.
    pub const DEFAULT: Self = Self(0);
}

/// The number of a write. Numbers rise in the order in which writes take effect in one engine
/// instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Sequence(pub u64);

/// A point in time: milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct UnixMillis(pub u64);

impl UnixMillis {
    /// Returns this time plus `millis`, saturating.
    #[must_use]
    pub const fn plus(self, millis: u64) -> Self {
        Self(self.0.saturating_add(millis))
    }
}

impl fmt::Display for UnixMillis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", self.0)
    }
}

/// A stored value and its metadata, borrowed by a visitor. The engine does not change the bytes
/// meanwhile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry<'a> {
    /// The value.
    pub value: &'a [u8],
    /// When the entry expires, if ever.
    pub expire_at: Option<UnixMillis>,
    /// The write that stored it, if the engine numbers writes.
    pub sequence: Option<Sequence>,
}

impl Entry<'_> {
    /// Returns whether an entry with this expiry has expired: `now` is at or after the expiry.
    #[inline]
    pub fn is_expired_at(expire_at: Option<UnixMillis>, now: UnixMillis) -> bool {
        expire_at.is_some_and(|at| at <= now)
    }
}

/// The decision of an [`update`](crate::KvEngine::update) or an [`edit`](crate::KvEngine::edit).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Update {
    /// The entry does not change.
    Keep,
    /// The new value is stored, with this expiry.
    Put {
        /// When the new entry expires, if ever.
        expire_at: Option<UnixMillis>,
    },
    /// The entry is removed.
    Delete,
}
