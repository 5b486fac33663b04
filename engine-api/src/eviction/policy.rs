//! [`EvictionPolicy`]: which keys may be evicted, and which of them first.

use crate::entry::UnixMillis;

/// Which keys may be evicted, and which of them first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum EvictionPolicy {
    /// No key: writes are refused.
    #[default]
    NoEviction,
    /// Any key: the least recently used first.
    AllKeysLru,
    /// Any key: the least frequently used first.
    AllKeysLfu,
    /// Any key, at random.
    AllKeysRandom,
    /// Keys with an expiry: the least recently used first.
    VolatileLru,
    /// Keys with an expiry: the least frequently used first.
    VolatileLfu,
    /// Keys with an expiry, at random.
    VolatileRandom,
    /// Keys with an expiry: the one that expires first.
    VolatileTtl,
}

impl EvictionPolicy {
    /// The policies, by the names that Redis gives them.
    pub const NAMES: &'static [(&'static str, Self)] = &[
        ("volatile-lru", Self::VolatileLru),
        ("volatile-lfu", Self::VolatileLfu),
        ("volatile-random", Self::VolatileRandom),
        ("volatile-ttl", Self::VolatileTtl),
        ("allkeys-lru", Self::AllKeysLru),
        ("allkeys-lfu", Self::AllKeysLfu),
        ("allkeys-random", Self::AllKeysRandom),
        ("noeviction", Self::NoEviction),
    ];

    /// Whether the policy depends on how often keys are used.
    pub const fn counts_frequencies(self) -> bool {
        matches!(self, Self::AllKeysLfu | Self::VolatileLfu)
    }

    /// Whether the policy depends on when or how often keys are used.
    pub const fn goes_by_use(self) -> bool {
        let goes_by_time = matches!(self, Self::AllKeysLru | Self::VolatileLru);
        goes_by_time || self.counts_frequencies()
    }

    /// Whether the policy allows an entry with this expiry to be evicted.
    pub const fn admits(self, expire_at: Option<UnixMillis>) -> bool {
        !matches!(self, Self::NoEviction) && (!self.is_volatile() || expire_at.is_some())
    }

    /// Whether the policy evicts only keys with an expiry.
    pub const fn is_volatile(self) -> bool {
        matches!(
            self,
            Self::VolatileLru | Self::VolatileLfu | Self::VolatileRandom | Self::VolatileTtl
        )
    }
}
