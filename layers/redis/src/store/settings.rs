//! [`Settings`]: the durability of writes, and the limits of strings and of compact encodings.
//!
//! The encoding decides what OBJECT ENCODING answers, in which order a hash or a set is listed, and
//! whether one step of a scan returns all of it.

use std::sync::atomic::{AtomicI64, AtomicU8, AtomicU64, AtomicUsize, Ordering};

use ferrokit_engine::{Capabilities, Durability};

use super::Store;

/// The default limit for the length of a string.
const STRING_BYTES_MAX: usize = 512 << 20;
/// The stored form of a string is at most this much longer.
const VALUE_SPARE_BYTES: usize = 16;
/// The default limit for the length of a sparse HyperLogLog.
const SPARSE_SKETCH_BYTES_MAX: usize = 3000;
/// A feed may keep so much, however small its share is.
const FEED_SHARE_BYTES_MIN: usize = 256 << 10;

/// The defaults of Redis, in the order of the variants.
const DEFAULTS: [i64; 12] = [512, 64, -2, 512, 128, 64, 128, 64, 4096, 100, 100, 100];

/// The parameters that may change while the store serves.
pub(super) struct Settings {
    durability: AtomicU8,
    string_bytes_max: AtomicUsize,
    sparse_sketch_bytes_max: AtomicUsize,
    feed_bytes_max: AtomicUsize,
    relayed_bytes_max: AtomicUsize,
    feed_bytes_default: AtomicUsize,
    /// 0 is none.
    pub(super) quota_bytes: AtomicU64,
    encoding_limits: [AtomicI64; DEFAULTS.len()],
}

impl Settings {
    pub(super) fn new(capabilities: &Capabilities) -> Self {
        Self {
            durability: AtomicU8::new(capabilities.strongest_durability as u8),
            string_bytes_max: AtomicUsize::new(longest_string(capabilities.max_value_bytes)),
            sparse_sketch_bytes_max: AtomicUsize::new(SPARSE_SKETCH_BYTES_MAX),
            feed_bytes_max: AtomicUsize::new(usize::MAX),
            relayed_bytes_max: AtomicUsize::new(usize::MAX),
            feed_bytes_default: AtomicUsize::new(usize::MAX),
            quota_bytes: AtomicU64::new(0),
            encoding_limits: DEFAULTS.map(AtomicI64::new),
        }
    }
}

impl Clone for Settings {
    fn clone(&self) -> Self {
        let limits = self.encoding_limits.each_ref();
        Self {
            durability: self.durability.load(Ordering::Relaxed).into(),
            string_bytes_max: self.string_bytes_max.load(Ordering::Relaxed).into(),
            sparse_sketch_bytes_max: self.sparse_sketch_bytes_max.load(Ordering::Relaxed).into(),
            feed_bytes_max: self.feed_bytes_max.load(Ordering::Relaxed).into(),
            relayed_bytes_max: self.relayed_bytes_max.load(Ordering::Relaxed).into(),
            feed_bytes_default: self.feed_bytes_default.load(Ordering::Relaxed).into(),
            quota_bytes: self.quota_bytes.load(Ordering::Relaxed).into(),
            encoding_limits: limits.map(|limit| limit.load(Ordering::Relaxed).into()),
        }
    }
}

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
    /// `stream-idmp-duration`: how long a stream remembers the messages of idempotent producers.
    StreamMessageSecs,
    /// `stream-idmp-maxsize`: how many of each producer.
    StreamMessages,
}

impl EncodingLimit {
    /// The value in a new store.
    pub const fn default_value(self) -> i64 {
        DEFAULTS[self as usize]
    }
}

impl Store {
    /// Sets the durability of later writes.
    ///
    /// # Errors
    /// `Unsupported` if the engine cannot give it.
    pub fn set_durability(&self, level: Durability) -> ferrokit_engine::Result<()> {
        self.own_engine().capabilities().check_durability("store.durability", level)?;
        self.settings.durability.store(level as u8, Ordering::Relaxed);
        Ok(())
    }

    /// How durable writes are.
    pub fn durability(&self) -> Durability {
        match self.settings.durability.load(Ordering::Relaxed) {
            0 => Durability::Memory,
            1 => Durability::Os,
            _ => Durability::Synced,
        }
    }

    /// The longest string that commands such as APPEND may make. The last field of a BITFIELD that
    /// begins within it may end a few bytes beyond.
    pub fn string_bytes_max(&self) -> usize {
        self.settings.string_bytes_max.load(Ordering::Relaxed)
    }

    /// Limits the strings that commands such as APPEND may make, up to what the engine allows.
    pub fn set_string_bytes_max(&self, bytes: usize) {
        let longest = longest_string(self.own_engine().capabilities().max_value_bytes);
        self.settings.string_bytes_max.store(bytes.min(longest), Ordering::Relaxed);
    }

    /// The longest HyperLogLog that stays sparse (`hll-sparse-max-bytes`).
    pub fn sparse_sketch_bytes_max(&self) -> usize {
        self.settings.sparse_sketch_bytes_max.load(Ordering::Relaxed)
    }

    /// Bounds HyperLogLogs that are kept sparse.
    pub fn set_sparse_sketch_bytes_max(&self, bytes: usize) {
        self.settings.sparse_sketch_bytes_max.store(bytes, Ordering::Relaxed);
    }

    /// The most bytes of a feed that has this limit of its own.
    pub(crate) fn bytes_max_of_feed(&self, own: Option<usize>) -> usize {
        let feeds = self.readers().feeds.len().max(1);
        let share_of = |all: &AtomicUsize| match all.load(Ordering::Relaxed) {
            usize::MAX => usize::MAX,
            bytes => (bytes / feeds).max(FEED_SHARE_BYTES_MIN),
        };
        let wanted = own.unwrap_or_else(|| share_of(&self.settings.feed_bytes_default));
        wanted.min(share_of(&self.settings.feed_bytes_max))
    }

    pub(crate) fn relayed_bytes_max(&self) -> usize {
        self.settings.relayed_bytes_max.load(Ordering::Relaxed)
    }

    /// Bounds the entries that one change gives all [feeds](crate::feeds) together. The relay holds
    /// three copies of them. A longer string comes in pieces, and a longer element is refused.
    pub fn set_relayed_bytes_max(&self, bytes: usize) {
        self.settings.relayed_bytes_max.store(bytes, Ordering::Relaxed);
    }

    /// Bounds the entries of all [feeds](crate::feeds) together. Each feed gets an equal share.
    pub fn set_feed_bytes_max(&self, bytes: usize) {
        self.settings.feed_bytes_max.store(bytes, Ordering::Relaxed);
        self.review_all_feeds();
    }

    /// Like [`set_feed_bytes_max`](Self::set_feed_bytes_max), but a feed with its own
    /// [`max_bytes`](crate::feeds::FeedOptions::max_bytes) may exceed its share.
    pub fn set_feed_bytes_default(&self, bytes: usize) {
        self.settings.feed_bytes_default.store(bytes, Ordering::Relaxed);
        self.review_all_feeds();
    }

    /// Returns the value of a limit.
    #[inline]
    pub fn encoding_limit(&self, limit: EncodingLimit) -> i64 {
        self.settings.encoding_limits[limit as usize].load(Ordering::Relaxed)
    }

    /// Sets a limit. It applies to a collection when that is next written.
    pub fn set_encoding_limit(&self, limit: EncodingLimit, value: i64) {
        self.settings.encoding_limits[limit as usize].store(value, Ordering::Relaxed);
    }

    /// Whether a count or a length is beyond a limit.
    #[inline]
    pub fn exceeds(&self, limit: EncodingLimit, size: usize) -> bool {
        i64::try_from(size).unwrap_or(i64::MAX) > self.encoding_limit(limit)
    }
}

/// The longest string that an engine can store, with its mark and the end of a BITFIELD's last
/// field.
fn longest_string(value_bytes_max: usize) -> usize {
    STRING_BYTES_MAX.min(value_bytes_max.saturating_sub(VALUE_SPARE_BYTES))
}
