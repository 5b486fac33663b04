//! The change log and its feeds.
//!
//! Changes are stored only while an open feed needs them. Without an open feed, a write only
//! advances the log's position. So a feed that is opened later cannot start before it, and does not
//! miss a change unnoticed.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use ferrokit_engine::deltas::{decode_batch, encode_batch};
use ferrokit_engine::{
    Change, ChangeBatch, ChangeFeed, ChangePosition, Delta, DeltaBatch, DeltaFeed, Error,
    ErrorKind, Op, Result, Sequence,
};

use crate::state::LockedState;

/// Bytes counted for a change beyond its key and value.
const CHANGE_OVERHEAD_BYTES: usize = 64;

/// Changes that have taken effect together.
#[derive(Debug)]
struct OwnedBatch {
    sequence: Sequence,
    encoded: Vec<u8>,
    bytes: usize,
}

/// How a feed reports an edit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FeedKind {
    WholeValues,
    Deltas,
}

#[derive(Debug)]
struct FeedSlot {
    kind: FeedKind,
    position: u64,
    waker: Option<Waker>,
}

/// The log of changes, whose size is limited.
#[derive(Debug, Default)]
pub(crate) struct ChangeLog {
    /// The position of the first stored batch.
    first: u64,
    batches: VecDeque<Arc<OwnedBatch>>,
    bytes: usize,
    max_bytes: usize,
    feeds: BTreeMap<u64, FeedSlot>,
    next_feed: u64,
}

impl ChangeLog {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self { max_bytes, ..Self::default() }
    }

    /// The position after the last change.
    pub(crate) fn end(&self) -> u64 {
        self.first + self.batches.len() as u64
    }

    pub(crate) fn open_feeds(&self) -> usize {
        self.feeds.len()
    }

    /// Whether an open feed needs each edit to be logged as a put.
    pub(crate) fn needs_whole_values(&self) -> bool {
        self.feeds.values().any(|feed| feed.kind == FeedKind::WholeValues)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_half_full(&self) -> bool {
        self.bytes > self.max_bytes / 2
    }

    /// Whether a batch of `changes` fits. A log that is not half full accepts a batch of any size,
    /// because nobody has been told to make room.
    pub(crate) fn has_room(&self, changes: &[Delta<'_>]) -> bool {
        !self.is_half_full()
            || self.feeds.is_empty()
            || self.bytes.saturating_add(batch_bytes(changes)) <= self.max_bytes
    }

    /// Appends a batch. Returns the wakers of waiting feeds, to be woken after the lock is
    /// released.
    #[must_use]
    pub(crate) fn push(&mut self, changes: &[Delta<'_>], sequence: Sequence) -> Vec<Waker> {
        if self.feeds.is_empty() {
            self.first += 1;
            return Vec::new();
        }
        let bytes = batch_bytes(changes);
        let mut encoded = Vec::with_capacity(bytes);
        let next = ChangePosition(self.end() + 1);
        encode_batch(&mut encoded, &DeltaBatch { next, sequence: None, deltas: changes });
        self.batches.push_back(Arc::new(OwnedBatch { sequence, encoded, bytes }));
        self.bytes += bytes;
        self.take_wakers()
    }

    /// The wakers of all waiting feeds.
    pub(crate) fn take_wakers(&mut self) -> Vec<Waker> {
        self.feeds.values_mut().filter_map(|feed| feed.waker.take()).collect()
    }

    /// Opens a feed. Returns its number and position.
    pub(crate) fn subscribe(
        &mut self,
        from: Option<ChangePosition>,
        kind: FeedKind,
    ) -> Result<(u64, u64)> {
        let position = from.map_or(self.end(), |from| from.0);
        if position < self.first {
            return Err(Error::new(
                ErrorKind::NotFound,
                "subscribe",
                format!("position {position} was trimmed; the log begins at {}", self.first),
            ));
        }
        if position > self.end() {
            return Err(Error::invalid(
                "subscribe",
                format!("position {position} is ahead of the log, which ends at {}", self.end()),
            ));
        }
        let feed = self.next_feed;
        self.next_feed += 1;
        self.feeds.insert(feed, FeedSlot { kind, position, waker: None });
        Ok((feed, position))
    }

    fn unsubscribe(&mut self, feed: u64) {
        self.feeds.remove(&feed);
        self.trim();
    }

    /// The batches from `position` on, up to about `budget_bytes`.
    fn read(&self, position: u64, budget_bytes: usize) -> Vec<Arc<OwnedBatch>> {
        let skip = usize::try_from(position.saturating_sub(self.first)).unwrap_or(usize::MAX);
        let mut bytes = 0usize;
        let mut batches = Vec::new();
        for batch in self.batches.iter().skip(skip) {
            batches.push(Arc::clone(batch));
            bytes = bytes.saturating_add(batch.bytes);
            if bytes >= budget_bytes {
                break;
            }
        }
        batches
    }

    fn advance(&mut self, feed: u64, position: u64) {
        if let Some(slot) = self.feeds.get_mut(&feed) {
            slot.position = position;
        }
        self.trim();
    }

    /// Removes the batches that no feed needs.
    fn trim(&mut self) {
        let needed = self.feeds.values().map(|feed| feed.position).min().unwrap_or(self.end());
        while self.first < needed
            && let Some(batch) = self.batches.pop_front()
        {
            self.bytes -= batch.bytes;
            self.first += 1;
        }
    }
}

fn batch_bytes(changes: &[Delta<'_>]) -> usize {
    changes.iter().fold(0, |bytes: usize, change| {
        let payload = match change {
            Delta::Edit(edit) => edit.key.len() + edit.splices.as_bytes().len(),
            Delta::Change(Change::Put { key, value, .. }) => key.len() + value.len(),
            Delta::Change(Change::Delete { key, .. } | Change::Expired { key, .. }) => key.len(),
            Delta::Change(Change::DeleteRange { from, to, .. }) => {
                from.len() + to.map_or(0, <[u8]>::len)
            }
            Delta::Change(Change::Clear { .. } | Change::Swap { .. }) => 0,
        };
        bytes.saturating_add(CHANGE_OVERHEAD_BYTES + payload)
    })
}

/// An open feed of the engine.
pub(crate) struct MemoryFeed {
    shared: Arc<LockedState>,
    feed: u64,
    position: u64,
}

impl MemoryFeed {
    pub(crate) fn new(shared: Arc<LockedState>, feed: u64, position: u64) -> Self {
        Self { shared, feed, position }
    }

    /// Visits the available batches. If there are none, it stores `waker` and returns `None`.
    fn try_next(
        &mut self,
        budget_bytes: usize,
        visit: &mut impl FnMut(&DeltaBatch<'_>) -> Result<()>,
        waker: Option<&Waker>,
    ) -> Option<Result<ChangePosition>> {
        let batches = {
            let mut state = self.shared.state();
            let batches = state.log.read(self.position, budget_bytes);
            if batches.is_empty() {
                if self.shared.is_closed() {
                    return Some(Err(LockedState::closed("changes.next")));
                }
                if let (Some(waker), Some(slot)) = (waker, state.log.feeds.get_mut(&self.feed)) {
                    slot.waker = Some(waker.clone());
                }
                return None;
            }
            batches
        };
        let visited = batches.iter().try_for_each(|batch| {
            let mut deltas = Vec::new();
            let next = decode_batch(&mut &batch.encoded[..], &mut deltas)?;
            visit(&DeltaBatch { next, sequence: Some(batch.sequence), deltas: &deltas })?;
            self.position = next.0;
            Ok(())
        });
        self.shared.state().log.advance(self.feed, self.position);
        Some(visited.map(|()| ChangePosition(self.position)))
    }

    /// Visits at least one batch.
    fn next<'a>(
        &'a mut self,
        budget_bytes: usize,
        mut visit: impl FnMut(&DeltaBatch<'_>) -> Result<()> + Send + 'a,
    ) -> Op<'a, ChangePosition> {
        if let Some(result) = self.try_next(budget_bytes, &mut visit, None) {
            return Op::Ready(result);
        }
        Op::pending(poll_fn(move |cx| {
            let result = self.try_next(budget_bytes, &mut visit, Some(cx.waker()));
            result.map_or(Poll::Pending, Poll::Ready)
        }))
    }
}

impl DeltaFeed for MemoryFeed {
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&DeltaBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition> {
        self.next(budget_bytes, |batch| {
            visit(batch);
            Ok(())
        })
    }

    fn position(&self) -> ChangePosition {
        ChangePosition(self.position)
    }
}

impl ChangeFeed for MemoryFeed {
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&ChangeBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition> {
        self.next(budget_bytes, |batch| {
            let changes = batch.deltas.iter().map(|delta| delta.into_change());
            let changes = changes.collect::<Result<Vec<_>>>()?;
            visit(&ChangeBatch { next: batch.next, sequence: batch.sequence, changes: &changes });
            Ok(())
        })
    }

    fn position(&self) -> ChangePosition {
        ChangePosition(self.position)
    }
}

impl Drop for MemoryFeed {
    fn drop(&mut self) {
        self.shared.state().log.unsubscribe(self.feed);
    }
}
