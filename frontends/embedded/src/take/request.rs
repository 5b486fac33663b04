//! [`Take`]: what an operation removes for its caller, and how that is undone.

use bytes::Bytes;
use ferrokit_engine::{CommitTicket, UnixMillis};
use ferrokit_redis::keys::ExpireConditions;
use ferrokit_redis::lists::ListSearch;
use ferrokit_redis::sorted_sets::AddConditions;
use ferrokit_redis::streams::{GroupRead, ReadItem};
use ferrokit_redis::{Awaited, Db, End, Result, Type};
use smallvec::SmallVec;

use super::Reader;
use crate::StreamEntry;
use crate::operations::{self, owned};

#[derive(Clone)]
pub(crate) struct Take {
    pub(crate) key: Bytes,
    /// The keys that are tried if the first is absent.
    pub(crate) others: Vec<Bytes>,
    pub(crate) kind: Kind,
    /// The most elements to take.
    pub(crate) count: usize,
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Kind {
    List(End),
    Move { destination: Bytes, from: End, to: End },
    SortedSet(End),
    Set,
    String,
    Entries(Reader),
}

/// What a [`Take`] has removed, in the order of removal.
#[derive(Default)]
pub(crate) struct Taken {
    /// The place of the key in [`Take::keys`].
    pub(crate) key_index: usize,
    /// Elements, members, or a string.
    pub(crate) values: Vec<Bytes>,
    /// The scores of the members of a sorted set.
    pub(crate) scores: Vec<f64>,
    pub(crate) entries: Vec<StreamEntry>,
    /// The expiry that the key had.
    pub(super) expire_at: Option<UnixMillis>,
    /// Covers the removal.
    pub(super) ticket: CommitTicket,
}

/// Whether an earlier attempt of a take has found nothing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Round {
    First,
    Retry,
}

impl Take {
    pub(crate) fn new(key: Bytes, kind: Kind, count: usize) -> Self {
        Self { key, others: Vec::new(), kind, count }
    }

    /// The keys to take from.
    pub(crate) fn keys(&self) -> SmallVec<[&[u8]; 1]> {
        std::iter::once(&self.key).chain(&self.others).map(|key| &key[..]).collect()
    }

    /// The keys that the take or its undoing may write.
    pub(super) fn written_keys(&self) -> SmallVec<[&[u8]; 1]> {
        let mut keys = self.keys();
        if let Kind::Move { destination, .. } = &self.kind {
            keys.push(destination);
        }
        keys
    }

    pub(crate) fn awaited(&self) -> Awaited {
        match self.kind {
            Kind::List(_) | Kind::Move { .. } => Awaited::Type(Type::List),
            Kind::SortedSet(_) => Awaited::Type(Type::SortedSet),
            Kind::Set | Kind::String | Kind::Entries(_) => Awaited::AnyWrite,
        }
    }

    pub(super) fn may_remove_key(&self) -> bool {
        !matches!(self.kind, Kind::Entries(_))
    }

    /// The end of a list that the take shortens.
    pub(super) fn list_end(&self) -> Option<End> {
        match self.kind {
            Kind::List(end) | Kind::Move { from: end, .. } => Some(end),
            _ => None,
        }
    }

    /// `None` if there was nothing to take.
    pub(crate) async fn run(&self, db: &mut Db<'_>, round: Round) -> Result<Option<Taken>> {
        let key = &self.key[..];
        let mut taken = Taken::default();
        match &self.kind {
            Kind::List(end) => {
                if let Some(popped) = db.list_pop_first(&self.keys(), *end, self.count).await? {
                    taken.key_index = popped.0;
                    taken.values = popped.1.into_iter().map(Bytes::from).collect();
                }
            }
            Kind::Move { destination, from, to } => {
                let moved = Box::pin(db.list_move((key, *from), (destination, *to))).await?;
                taken.values.extend(moved.map(Bytes::from));
            }
            Kind::SortedSet(end) => {
                let mut keep = |member: &[u8], score| {
                    taken.values.push(owned(member));
                    taken.scores.push(score);
                };
                db.sorted_set_pop(key, *end, self.count, &mut keep).await?;
            }
            Kind::Set => {
                db.set_pop(key, self.count, &mut |member| taken.values.push(owned(member))).await?;
            }
            Kind::String => taken.values.extend(operations::get_del(db, key).await?),
            Kind::Entries(reader) => {
                let read = GroupRead {
                    name: reader.name(),
                    count: self.count,
                    skips_pending: false,
                    is_retry: round == Round::Retry,
                };
                let mut keep =
                    |item: ReadItem<'_>| taken.entries.extend(StreamEntry::of_item(item));
                Box::pin(db.stream_read_group(&[key], &[None], read, &mut keep)).await?;
            }
        }
        Ok(Some(taken).filter(|taken| !taken.values.is_empty() || !taken.entries.is_empty()))
    }

    /// Undoes the take inside a transaction. `ahead` are elements of a list that were popped
    /// earlier and have been put back already.
    pub(super) async fn undo(&self, db: &mut Db<'_>, taken: &Taken, ahead: &[Bytes]) -> Result<()> {
        let key = self.keys()[taken.key_index];
        let values: Vec<&[u8]> = taken.values.iter().map(|value| &value[..]).collect();
        if let Kind::Move { destination, to, .. } = &self.kind
            && db.list_remove(destination, values[0], ListSearch::first(1, *to)).await? == 0
        {
            // Another caller has taken the element from the destination.
            return Ok(());
        }
        let is_new = db.expire_time(key).await?.is_none();
        match self.kind {
            Kind::List(end) | Kind::Move { from: end, .. } => {
                push_behind(db, key, end, &values, ahead).await?;
            }
            Kind::SortedSet(_) => {
                let members: Vec<_> = values.into_iter().zip(taken.scores.clone()).collect();
                let if_absent = AddConditions { if_absent: true, ..AddConditions::default() };
                db.sorted_set_add(key, &members, if_absent).await?;
            }
            Kind::Set => _ = db.set_add(key, &values).await?,
            Kind::String if is_new => db.set(key, values[0], None).await?,
            // A newer string stays, and a stream has kept its entries.
            Kind::String | Kind::Entries(_) => {}
        }
        if let Some(at) = taken.expire_at.filter(|_| is_new) {
            db.expire(key, at, ExpireConditions::default()).await?;
        }
        Ok(())
    }
}

impl Taken {
    /// Splits off the first `count` values.
    pub(super) fn split_first(&mut self, count: usize) -> Self {
        Self {
            values: self.values.drain(..count.min(self.values.len())).collect(),
            scores: self.scores.drain(..count.min(self.scores.len())).collect(),
            entries: Vec::new(),
            ..*self
        }
    }

    /// Splits off the last `count` values, in the order in which the other end would give them.
    pub(super) fn split_last(&mut self, count: usize) -> Self {
        Self {
            values: self.values.drain(self.values.len().saturating_sub(count)..).rev().collect(),
            scores: self.scores.drain(self.scores.len().saturating_sub(count)..).rev().collect(),
            entries: Vec::new(),
            ..*self
        }
    }
}

/// Pushes popped elements back in their old order, behind those of `ahead` that are at the end.
async fn push_behind(
    db: &mut Db<'_>,
    key: &[u8],
    end: End,
    elements: &[&[u8]],
    ahead: &[Bytes],
) -> Result<()> {
    let mut outer = Vec::new();
    if !ahead.is_empty() {
        let count = ahead.len() as i64;
        let (first, last) = if end == End::Front { (0, count - 1) } else { (-count, -1) };
        db.list_range(key, first, last, |element| outer.push(owned(element))).await?;
        if end == End::Back {
            outer.reverse();
        }
        outer.truncate(outer.iter().take_while(|element| ahead.contains(element)).count());
    }
    let in_order = outer.iter().map(|element| &element[..]).chain(elements.iter().copied());
    let pushed: Vec<&[u8]> = in_order.rev().collect();
    db.list_push(key, end, &pushed, false).await?;
    // The old copies go last, so that the list never becomes empty and keeps its expiry.
    for element in &outer {
        let copies = pushed.iter().filter(|it| **it == &element[..]).count();
        let behind_pushed = ListSearch { skipped: copies, ..ListSearch::first(1, end) };
        db.list_remove(key, element, behind_pushed).await?;
    }
    Ok(())
}
