//! [`EncodingLimit`]: the sizes up to which collections have the compact encodings of Redis.
//!
//! The encoding decides what OBJECT ENCODING answers, in which order a hash or a set is listed, and
//! whether one step of a scan returns all of it.

use std::sync::atomic::{AtomicI64, Ordering};

use crate::store::Store;

/// A limit, named as the parameter of Redis.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum EncodingLimit {
    /// `hash-max-listpack-entries`.
    HashEntries,
    /// `hash-max-listpack-value`.
    HashValue,
    /// `list-max-listpack-size`: a number of elements, or -1 to -5 for 4 KiB to 64 KiB.
    ListSize,
    /// `set-max-intset-entries`.
    IntsetEntries,
    /// `set-max-listpack-entries`.
    SetEntries,
    /// `set-max-listpack-value`.
    SetValue,
    /// `zset-max-listpack-entries`.
    SortedSetEntries,
    /// `zset-max-listpack-value`.
    SortedSetValue,
    /// `stream-node-max-bytes`. Approximate trimming removes whole nodes.
    StreamNodeBytes,
    /// `stream-node-max-entries`.
    StreamNodeEntries,
}

/// The defaults of Redis, in the order of the variants.
const DEFAULTS: [i64; 10] = [512, 64, -2, 512, 128, 64, 128, 64, 4096, 100];

impl EncodingLimit {
    /// The value in a new store.
    pub const fn default_value(self) -> i64 {
        DEFAULTS[self as usize]
    }
}

/// The value of each limit.
pub(crate) struct EncodingLimits([AtomicI64; DEFAULTS.len()]);

impl Default for EncodingLimits {
    fn default() -> Self {
        Self(DEFAULTS.map(AtomicI64::new))
    }
}

impl Clone for EncodingLimits {
    fn clone(&self) -> Self {
        Self(self.0.each_ref().map(|limit| AtomicI64::new(limit.load(Ordering::Relaxed))))
    }
}

impl Store {
    /// Returns the value of a limit.
    #[inline]
    pub fn encoding_limit(&self, limit: EncodingLimit) -> i64 {
        self.encoding_limits.0[limit as usize].load(Ordering::Relaxed)
    }

    /// Sets a limit. It applies to a collection when that is next written.
    pub fn set_encoding_limit(&self, limit: EncodingLimit, value: i64) {
        self.encoding_limits.0[limit as usize].store(value, Ordering::Relaxed);
    }

    /// Whether a count or a length is beyond a limit.
    #[inline]
    pub fn exceeds(&self, limit: EncodingLimit, size: usize) -> bool {
        i64::try_from(size).unwrap_or(i64::MAX) > self.encoding_limit(limit)
    }
}
