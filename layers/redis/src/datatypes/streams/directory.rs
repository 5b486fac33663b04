//! The groups and consumers of a stream, in one tree.
//!
//! Each has a number, which begins the keys of all that it owns. So these keys are adjacent, and
//! their count is a difference of ranks.
//!
//! ```text
//! 0 name      -> group millis sequence [entries_read]        numbers are unsigned LEB128
//! group name  -> consumer seen_at [active_at]
//! consumer    -> name
//! ```

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use ferrokit_primitives::leb128;
use ferrokit_primitives::sort;
use ferrokit_protocol::refusal::Result;
use smallvec::SmallVec;

use super::groups::ConsumerName;
use super::state::State;
use super::{DIRECTORY, PENDING, notify, steps};
use crate::collection::{Collection, End, Tree};
use crate::concurrency::Boxed;
use crate::layout::element::{Element, push_number};
use crate::layout::stream_id::StreamId;

/// A search in a tree costs about as much as a walk over this many elements.
pub(super) const ELEMENTS_PER_SEARCH: usize = 32;

/// A key or a value of the directory or of the pending entries.
pub(super) type Bytes = SmallVec<[u8; 64]>;

/// The number of a group or a consumer. A stream never uses one twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Owner(pub(super) u64);

impl Owner {
    /// Owns the groups, and the pending entries that are released.
    pub(super) const STREAM: Self = Self(0);

    /// Takes the next number. This saves the [`State`], and so creates an absent stream.
    pub(super) fn allocate(stream: &mut Collection<'_>) -> Result<Self> {
        let mut state = State::of(stream)?;
        let number = state.last_owner.checked_add(1).ok_or_else(|| stream.damaged())?;
        state.last_owner = number;
        state.save(stream);
        Ok(Self(number))
    }

    pub(crate) fn key(self, rest: &[u8]) -> Bytes {
        let mut key = encode(&[self.0], None);
        key.extend_from_slice(rest);
        key
    }

    /// Returns the ranks of this owner's keys.
    pub(super) async fn ranks(
        self,
        stream: &mut Collection<'_>,
        tree: Tree,
    ) -> Result<Range<usize>> {
        ranks_of_prefix(stream, tree, self.key(&[])).await
    }

    /// Removes this owner's keys from both trees.
    pub(super) async fn clear(self, stream: &mut Collection<'_>) -> Result<()> {
        for tree in [DIRECTORY, PENDING] {
            let ranks = self.ranks(stream, tree).await?;
            tree.remove_range(stream, ranks).await?;
        }
        Ok(())
    }
}

/// A consumer group.
#[derive(Debug, Clone, Copy)]
pub(super) struct Group {
    pub(super) owner: Owner,
    pub(super) last_id: StreamId,
    pub(super) entries_read: Option<u64>,
}

impl Group {
    pub(super) async fn find(stream: &mut Collection<'_>, name: &[u8]) -> Result<Option<Self>> {
        let found = DIRECTORY.get(stream, &Owner::STREAM.key(name)).await?.map(Self::decode);
        found.map(|group| group.ok_or_else(|| stream.damaged())).transpose()
    }

    /// Returns all groups, ordered by their names.
    pub(super) async fn all(stream: &mut Collection<'_>) -> Result<Vec<(Vec<u8>, Self)>> {
        let ranks = Owner::STREAM.ranks(stream, DIRECTORY).await?;
        collect(stream, DIRECTORY, ranks, |it| Some((name_in(it.key)?, Self::decode(it.value)?)))
            .await
    }

    pub(super) async fn save(self, stream: &mut Collection<'_>, name: &[u8]) -> Result<()> {
        let value =
            encode(&[self.owner.0, self.last_id.millis, self.last_id.sequence], self.entries_read);
        DIRECTORY.put(stream, &Owner::STREAM.key(name), &value).await.map(drop)
    }

    /// Saves the new position of a group, and describes it.
    pub(super) async fn advance(self, stream: &mut Collection<'_>, name: &[u8]) -> Result<()> {
        self.save(stream, name).await?;
        stream.describe_by_reading(|stream| self.describe_position(stream, name)).await
    }

    fn describe_position<'a>(
        self,
        stream: &'a mut Collection<'_>,
        name: &'a [u8],
    ) -> Boxed<'a, ()> {
        Box::pin(async move {
            let state = State::of(stream)?;
            stream.describe_with(|out| steps::move_group(out, &state, name, self));
            Ok(())
        })
    }

    fn decode(mut value: &[u8]) -> Option<Self> {
        let mut next = || leb128::take(&mut value);
        Some(Self {
            owner: Owner(next()?),
            last_id: StreamId::new(next()?, next()?),
            entries_read: next(),
        })
    }
}

/// A consumer of a group.
#[derive(Debug, Clone, Copy)]
pub(super) struct Consumer {
    pub(super) owner: Owner,
    pub(super) seen_at: u64,
    pub(super) active_at: Option<u64>,
}

impl Consumer {
    pub(super) async fn find(
        stream: &mut Collection<'_>,
        group: Owner,
        name: &[u8],
    ) -> Result<Option<Self>> {
        let found = DIRECTORY.get(stream, &group.key(name)).await?.map(Self::decode);
        found.map(|consumer| consumer.ok_or_else(|| stream.damaged())).transpose()
    }

    /// Returns the consumers of a group, ordered by their names.
    pub(super) async fn all(
        stream: &mut Collection<'_>,
        group: Owner,
    ) -> Result<Vec<(Vec<u8>, Self)>> {
        let ranks = group.ranks(stream, DIRECTORY).await?;
        collect(stream, DIRECTORY, ranks, |it| Some((name_in(it.key)?, Self::decode(it.value)?)))
            .await
    }

    /// Returns some consumers of a group, ordered by their names.
    pub(super) async fn with_numbers(
        stream: &mut Collection<'_>,
        group: Owner,
        owners: Vec<Owner>,
    ) -> Result<Vec<(Vec<u8>, Self)>> {
        let mut found = Vec::with_capacity(owners.len());
        for owner in owners {
            let name = Self::name_of(stream, owner).await?;
            let consumer = Self::find(stream, group, &name).await?;
            found.push((name.to_vec(), consumer.ok_or_else(|| stream.damaged())?));
            stream.pace(found.len()).await;
        }
        sort::by(&mut found, |(a, _), (b, _)| a.cmp(b));
        Ok(found)
    }

    /// Finds or creates a consumer, and sets `seen_at` to the present. The caller must save it.
    pub(super) async fn seen_now(
        stream: &mut Collection<'_>,
        group: Owner,
        name: ConsumerName<'_>,
    ) -> Result<Self> {
        let seen_at = stream.timestamp().0;
        if let Some(consumer) = Self::find(stream, group, name.consumer).await? {
            return Ok(Self { seen_at, ..consumer });
        }
        notify(stream, "xgroup-createconsumer");
        let owner = Self::register(stream, name.consumer).await?;
        stream.describe_with(|out| steps::create_consumer(out, name));
        Ok(Self { owner, seen_at, active_at: None })
    }

    /// Gives a new consumer its number.
    pub(super) async fn register(stream: &mut Collection<'_>, name: &[u8]) -> Result<Owner> {
        let owner = Owner::allocate(stream)?;
        DIRECTORY.put(stream, &owner.key(&[]), name).await?;
        Ok(owner)
    }

    pub(super) async fn name_of(stream: &mut Collection<'_>, owner: Owner) -> Result<Arc<[u8]>> {
        let name = DIRECTORY.get(stream, &owner.key(&[])).await?.map(Arc::<[u8]>::from);
        name.ok_or_else(|| stream.damaged())
    }

    pub(super) async fn save(
        self,
        stream: &mut Collection<'_>,
        group: Owner,
        name: &[u8],
    ) -> Result<()> {
        let value = encode(&[self.owner.0, self.seen_at], self.active_at);
        DIRECTORY.put(stream, &group.key(name), &value).await.map(drop)
    }

    fn decode(mut value: &[u8]) -> Option<Self> {
        let mut next = || leb128::take(&mut value);
        Some(Self { owner: Owner(next()?), seen_at: next()?, active_at: next() })
    }
}

/// Returns the ranks of the keys that begin with a prefix. Its last byte is below 255, as that of a
/// number is.
pub(super) async fn ranks_of_prefix(
    stream: &mut Collection<'_>,
    tree: Tree,
    mut prefix: Bytes,
) -> Result<Range<usize>> {
    let (start, _) = tree.rank(stream, &prefix).await?;
    if let Some(last) = prefix.last_mut() {
        *last += 1;
    }
    Ok(start..tree.rank(stream, &prefix).await?.0)
}

/// Encodes numbers, of which the last may be missing.
pub(super) fn encode(numbers: &[u64], last: Option<u64>) -> Bytes {
    let mut encoded = Bytes::new();
    numbers.iter().copied().chain(last).for_each(|number| push_number(&mut encoded, number));
    encoded
}

/// Decodes the elements with these ranks.
pub(super) async fn collect<T: Send>(
    stream: &mut Collection<'_>,
    tree: Tree,
    ranks: Range<usize>,
    decode: fn(Element<'_>) -> Option<T>,
) -> Result<Vec<T>> {
    let mut all = Vec::new();
    let mut keep = |element: Element<'_>| {
        let Some(decoded) = decode(element) else { return ControlFlow::Break(()) };
        all.push(decoded);
        ControlFlow::Continue(())
    };
    let is_whole = tree.visit(stream, ranks, End::Front, &mut keep).await?;
    if is_whole { Ok(all) } else { Err(stream.damaged()) }
}

fn name_in(mut key: &[u8]) -> Option<Vec<u8>> {
    leb128::take(&mut key)?;
    Some(key.to_vec())
}
