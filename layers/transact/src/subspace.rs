//! [`Subspace`]: tuple keys with a common prefix.

use ferrokit_engine::{Error, KeyRange, Result, StampAt};

use crate::tuple::{self, Pack, Packer, Unpack};

/// The keys that consist of a prefix and a tuple. The default has an empty prefix.
///
/// Its methods fail like [`tuple::pack`] and [`tuple::unpack`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Subspace {
    prefix: Vec<u8>,
}

impl Subspace {
    /// The subspace whose prefix is a tuple.
    pub fn new(prefix: impl Pack) -> Result<Self> {
        tuple::pack(prefix).map(Self::from_bytes)
    }

    /// The subspace with a raw prefix.
    pub fn from_bytes(prefix: impl Into<Vec<u8>>) -> Self {
        Self { prefix: prefix.into() }
    }

    /// The prefix.
    pub fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    /// The part whose tuples begin with these elements.
    pub fn child(&self, tuple: impl Pack) -> Result<Self> {
        self.pack(tuple).map(Self::from_bytes)
    }

    /// The key of a tuple.
    pub fn pack(&self, tuple: impl Pack) -> Result<Vec<u8>> {
        Packer::of(&self.prefix, &tuple)?.complete()
    }

    /// Like [`tuple::pack_stamped_key`], with the prefix.
    pub fn pack_stamped_key(&self, tuple: impl Pack) -> Result<(Vec<u8>, StampAt)> {
        Packer::of(&self.prefix, &tuple)?.stamped(StampAt::Key)
    }

    /// The tuple of a key. A key without the prefix is an `InvalidArgument`.
    pub fn unpack<T: Unpack>(&self, key: &[u8]) -> Result<T> {
        let outside = || Error::invalid("subspace.unpack", "the prefix differs").with_key(key);
        tuple::unpack(key.strip_prefix(self.prefix()).ok_or_else(outside)?)
    }

    /// Whether a key has the prefix.
    pub fn contains(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
    }

    /// The keys of all tuples except the empty one.
    pub fn range(&self) -> KeyRange {
        KeyRange::half_open(&[self.prefix(), &[0]].concat(), &[self.prefix(), &[0xff]].concat())
    }
}
