//! [`Contents`]: a whole value in memory, independent of how it is stored or encoded.

use crate::streams::StreamContents;
use crate::value::Type;

/// A value of any type.
#[derive(Debug, Clone, PartialEq)]
pub enum Contents {
    /// The bytes of a string.
    String(Vec<u8>),
    /// The elements of a list, from its front.
    List(Strings),
    /// The members of a set.
    Set(Strings),
    /// The fields of a hash, each followed by its value.
    Hash(Strings),
    /// The members of a sorted set, and their scores in the same order.
    SortedSet(Strings, Vec<f64>),
    /// A stream with its consumer groups.
    Stream(StreamContents),
}

impl Contents {
    /// The type of the value.
    pub const fn kind(&self) -> Type {
        match self {
            Self::String(_) => Type::String,
            Self::List(_) => Type::List,
            Self::Set(_) => Type::Set,
            Self::Hash(_) => Type::Hash,
            Self::SortedSet(..) => Type::SortedSet,
            Self::Stream(_) => Type::Stream,
        }
    }
}

/// A sequence of byte strings that share one buffer, so that none needs an allocation of its own.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Strings {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Strings {
    /// Appends a string.
    pub fn push(&mut self, string: &[u8]) {
        self.bytes.extend_from_slice(string);
        self.ends.push(self.bytes.len());
    }

    /// The number of strings.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether there are no strings.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// The strings in order.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len()).map(move |index| self.at(index))
    }

    /// The strings two at a time.
    pub fn pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        (0..self.len() / 2).map(move |pair| (self.at(2 * pair), self.at(2 * pair + 1)))
    }

    /// Appends the string that `write` appends to a buffer, and returns it.
    #[inline]
    pub(crate) fn push_with<E>(
        &mut self,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<&[u8], E> {
        let start = self.bytes.len();
        write(&mut self.bytes)?;
        self.ends.push(self.bytes.len());
        Ok(&self.bytes[start..])
    }

    /// The bytes of all strings.
    pub(crate) fn total_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Removes all strings, and keeps up to so many bytes of memory.
    pub(crate) fn clear(&mut self, kept_bytes: usize) {
        self.bytes.clear();
        self.bytes.shrink_to(kept_bytes);
        self.ends.clear();
    }

    #[inline]
    fn at(&self, index: usize) -> &[u8] {
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.bytes[start..self.ends[index]]
    }
}
