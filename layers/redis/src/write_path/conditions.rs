//! The conditions and expiries that the writes of keys and of fields share.

use ferrokit_engine::UnixMillis;

/// The condition under which SET writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Condition {
    /// Always.
    #[default]
    Always,
    /// NX: only if the key is absent.
    IfAbsent,
    /// XX: only if the key exists.
    IfPresent,
}

impl Condition {
    pub(crate) fn holds(self, exists: bool) -> bool {
        self == Self::Always || exists == (self == Self::IfPresent)
    }
}

/// The expiry of a key after a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Expiry {
    /// The key no longer expires.
    #[default]
    Remove,
    /// The expiry does not change.
    Keep,
    /// The key expires at this time.
    At(UnixMillis),
}

impl Expiry {
    pub(crate) fn applied_to(self, current: Option<UnixMillis>) -> Option<UnixMillis> {
        match self {
            Self::Remove => None,
            Self::Keep => current,
            Self::At(at) => Some(at),
        }
    }
}

/// The conditions under which EXPIRE changes an expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ExpireConditions {
    /// NX: the key has no expiry.
    pub absent: bool,
    /// XX: the key has an expiry.
    pub present: bool,
    /// GT: the new expiry is later. A key without an expiry counts as the latest.
    pub later: bool,
    /// LT: the new expiry is earlier.
    pub earlier: bool,
}

impl ExpireConditions {
    pub(crate) fn hold(self, current: Option<UnixMillis>, new: UnixMillis) -> bool {
        !(self.absent && current.is_some()
            || self.present && current.is_none()
            || self.later && current.is_none_or(|current| new <= current)
            || self.earlier && current.is_some_and(|current| new >= current))
    }
}
