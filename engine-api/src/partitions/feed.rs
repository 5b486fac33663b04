//! [`PartitionFeed`]: the part of an engine's feed that concerns one partition.
//!
//! Batches of other keyspaces are left out. If a step ends with such batches, one empty batch
//! carries the position after them, so that an idle partition does not hold the log.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use ferrokit_primitives::lock;

use super::{PartitionId, view};
use crate::deltas::VisitTimed;
use crate::*;

/// Ends the feeds of a view when the view is closed.
pub(super) struct OpenFeeds {
    engine: Arc<dyn KvEngine>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The position at which the view was closed.
    end: Option<ChangePosition>,
    opened: u64,
    wakers: BTreeMap<u64, Waker>,
}

impl OpenFeeds {
    pub(super) fn new(engine: Arc<dyn KvEngine>) -> Self {
        Self { engine, state: Mutex::default() }
    }

    pub(super) fn end_at(&self, end: ChangePosition) {
        let mut state = lock(&self.state);
        state.end.get_or_insert(end);
        let wakers = std::mem::take(&mut state.wakers);
        drop(state);
        wakers.into_values().for_each(Waker::wake);
    }

    /// Fails if the view is closed, and has no change after `position`.
    fn check_end(&self, position: ChangePosition) -> Result<()> {
        let Some(end) = lock(&self.state).end else { return Ok(()) };
        let changes = self.engine.as_changes();
        if position >= end || changes.is_some_and(|it| it.has_no_change_between(position, end)) {
            return Err(view::closed("feed"));
        }
        Ok(())
    }

    /// Waits for a step that a feed takes from the position `from`.
    async fn wait(
        &self,
        feed: u64,
        from: ChangePosition,
        mut step: Op<'_, ChangePosition>,
    ) -> Result<ChangePosition> {
        poll_fn(|context| {
            let polled = Pin::new(&mut step).poll(context);
            if polled.is_ready() {
                return polled;
            }
            lock(&self.state).wakers.insert(feed, context.waker().clone());
            self.check_end(from)?;
            Poll::Pending
        })
        .await
    }
}

pub(super) struct PartitionFeed<F> {
    inner: F,
    partition: PartitionId,
    feeds: Arc<OpenFeeds>,
    number: u64,
}

impl<F> PartitionFeed<F> {
    pub(super) fn new(inner: F, partition: PartitionId, feeds: &Arc<OpenFeeds>) -> Self {
        let mut state = lock(&feeds.state);
        state.opened += 1;
        Self { inner, partition, feeds: Arc::clone(feeds), number: state.opened }
    }
}

impl<F> Drop for PartitionFeed<F> {
    fn drop(&mut self) {
        lock(&self.feeds.state).wakers.remove(&self.number);
    }
}

impl ChangeFeed for PartitionFeed<Box<dyn ChangeFeed>> {
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&ChangeBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition> {
        let partition = self.partition;
        Op::start(async move {
            let from = self.inner.position();
            self.feeds.check_end(from)?;
            let mut passed = None;
            let mut filter = |batch: &ChangeBatch<'_>| {
                let own = batch.changes.iter().filter_map(|it| partition.local_change(*it));
                let changes: Vec<_> = own.collect();
                passed = changes.is_empty().then_some((batch.next, batch.sequence));
                if passed.is_none() {
                    visit(&ChangeBatch { changes: &changes, ..*batch });
                }
            };
            let step = self.inner.next_with(budget_bytes, &mut filter);
            let position = self.feeds.wait(self.number, from, step).await?;
            if let Some((next, sequence)) = passed {
                visit(&ChangeBatch { next, sequence, changes: &[] });
            }
            Ok(position)
        })
    }

    fn position(&self) -> ChangePosition {
        self.inner.position()
    }
}

impl DeltaFeed for PartitionFeed<Box<dyn DeltaFeed>> {
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&DeltaBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition> {
        Op::start(async move { self.next_timed_with(budget_bytes, &mut |it, _| visit(it)).await })
    }

    fn next_timed_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut VisitTimed<'a>,
    ) -> Op<'a, ChangePosition> {
        let partition = self.partition;
        Op::start(async move {
            let from = self.inner.position();
            self.feeds.check_end(from)?;
            let mut passed = None;
            let mut filter = |batch: &DeltaBatch<'_>, time: Option<UnixMillis>| {
                let own = batch.deltas.iter().filter_map(|it| partition.local_delta(*it));
                let deltas: Vec<_> = own.collect();
                passed = deltas.is_empty().then_some((batch.next, batch.sequence, time));
                if passed.is_none() {
                    visit(&DeltaBatch { deltas: &deltas, ..*batch }, time);
                }
            };
            let step = self.inner.next_timed_with(budget_bytes, &mut filter);
            let position = self.feeds.wait(self.number, from, step).await?;
            if let Some((next, sequence, time)) = passed {
                visit(&DeltaBatch { next, sequence, deltas: &[] }, time);
            }
            Ok(position)
        })
    }

    fn position(&self) -> ChangePosition {
        self.inner.position()
    }
}

impl PartitionId {
    /// Returns a delta of the engine as this partition's view names it. `None` if it concerns other
    /// keyspaces.
    pub fn local_delta(self, delta: Delta<'_>) -> Option<Delta<'_>> {
        match delta {
            Delta::Change(change) => self.local_change(change).map(Delta::Change),
            Delta::Edit(edit) => {
                Some(Delta::Edit(KeyEdit { keyspace: self.local(edit.keyspace)?, ..edit }))
            }
        }
    }

    fn local_change(self, mut change: Change<'_>) -> Option<Change<'_>> {
        match &mut change {
            Change::Put { keyspace, .. }
            | Change::Delete { keyspace, .. }
            | Change::DeleteRange { keyspace, .. }
            | Change::Expired { keyspace, .. }
            | Change::Clear { keyspace } => *keyspace = self.local(*keyspace)?,
            Change::Swap { a, b } => {
                *a = self.local(*a)?;
                *b = self.local(*b)?;
            }
        }
        Some(change)
    }
}
