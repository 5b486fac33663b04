//! [`KeyHash`] and [`KeyName`]: the identity of a key in lock tables.

use std::hash::{Hash, Hasher};

use ferrokit_engine::KeyspaceId;
use smallvec::SmallVec;

/// The hash of a key. It selects the key's stripe and its slot in the access table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyHash(pub(crate) u64);

impl KeyHash {
    #[inline]
    pub(crate) fn of(keyspace: KeyspaceId, key: &[u8]) -> Self {
        if key.len() <= 240 {
            return Self(xxhash_rust::xxh3::xxh3_64_with_seed(key, u64::from(keyspace.0)));
        }
        let mut hasher = xxhash_rust::xxh3::Xxh3Default::default();
        hasher.write_u32(keyspace.0);
        hasher.write(key);
        Self(hasher.finish())
    }

    /// The stripe is the highest bits, so sorting keys by hash also sorts them by stripe.
    #[inline]
    pub(crate) fn stripe(self) -> usize {
        (self.0 >> 54) as usize
    }
}

/// The identity of a key in a lock table.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyName {
    pub(crate) hash: KeyHash,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) key: SmallVec<[u8; 40]>,
}

impl KeyName {
    pub(crate) fn new(keyspace: KeyspaceId, key: &[u8]) -> Self {
        Self::with_hash(KeyHash::of(keyspace, key), keyspace, key)
    }

    pub(crate) fn with_hash(hash: KeyHash, keyspace: KeyspaceId, key: &[u8]) -> Self {
        Self { hash, keyspace, key: SmallVec::from_slice(key) }
    }

    #[inline]
    pub(crate) fn is(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        // The keys of a transaction often differ only at their ends.
        self.keyspace == keyspace && self.key.last() == key.last() && *self.key == *key
    }
}

// A derived one would copy the key byte by byte.
impl Clone for KeyName {
    fn clone(&self) -> Self {
        Self::with_hash(self.hash, self.keyspace, &self.key)
    }
}

impl Hash for KeyName {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // All names in one table belong to one stripe, so their highest bits are equal: hash the
        // lower ones.
        state.write_u64(self.hash.0.rotate_left(32));
    }
}

/// A hasher for names, which already contain their hash.
#[derive(Default)]
pub(crate) struct NameHasher(u64);

impl Hasher for NameHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |hash, byte| hash.rotate_left(8) ^ u64::from(*byte));
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
