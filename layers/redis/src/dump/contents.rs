//! [`Contents`]: a whole value in memory, independent of how it is stored or encoded.

use std::ops::ControlFlow;

use ferrokit_protocol::refusal::{Refusal, Result};

use crate::collection::sections::MEMBERS;
use crate::collection::{Collection, Deque, End, scored};
use crate::datatypes::hashes;
use crate::datatypes::streams::{self, StreamContents};
use crate::layout::element::Element;
use crate::layout::value::Type;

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
    pub(super) fn at(&self, index: usize) -> &[u8] {
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.bytes[start..self.ends[index]]
    }
}

pub(crate) async fn contents_of(collection: &mut Collection<'_>, kind: Type) -> Result<Contents> {
    if kind == Type::Stream {
        return streams::export(collection).await.map(Contents::Stream);
    }
    let mut strings = Strings::default();
    let mut scores = Vec::new();
    let mut keep = |string: &[u8], score: Option<f64>| {
        strings.push(string);
        scores.extend(score);
    };
    for_each_string(collection, kind, &mut keep).await?;
    Ok(match kind {
        Type::List => Contents::List(strings),
        Type::Set => Contents::Set(strings),
        Type::Hash => Contents::Hash(strings),
        _ => Contents::SortedSet(strings, scores),
    })
}

/// Receives a string, with its score if it is a member of a sorted set.
type VisitString<'a> = dyn FnMut(&[u8], Option<f64>) + Send + 'a;

/// Visits a list, a set, a hash or a sorted set. Each field of a hash is followed by its value.
pub(super) async fn for_each_string(
    collection: &mut Collection<'_>,
    kind: Type,
    visit: &mut VisitString<'_>,
) -> Result<()> {
    match kind {
        Type::String | Type::Stream => return Err(Refusal::WRONG_TYPE),
        Type::List => {
            let ranks = 0..Deque::len(collection);
            let mut pass = |element: Element<'_>| {
                visit(element.value, None);
                ControlFlow::Continue(())
            };
            Deque::visit(collection, ranks, End::Front, &mut pass).await?;
        }
        Type::Set => {
            let mut pass = |member: Element<'_>| visit(member.key, None);
            MEMBERS.for_each(collection, &mut pass).await?;
        }
        Type::Hash => {
            let mut pass = |field: &[u8], value: &[u8], _| {
                visit(field, None);
                visit(value, None);
            };
            hashes::for_each_expiring(collection, &mut pass).await?;
        }
        Type::SortedSet => {
            let mut pass = |member: &[u8], score: f64| visit(member, Some(score));
            scored::for_each(collection, &mut pass).await?;
        }
    }
    Ok(())
}
