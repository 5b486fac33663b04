//! [`Oracle`]: gives commits their timestamps, and knows which versions open views need.
//!
//! A view opens at the last allocated timestamp, `T`, and waits until all commits up to `T` are
//! applied. Commits that are allocated later see the registered view and keep the versions that
//! they replace. Commits that were allocated earlier have timestamps up to `T`: the view sees what
//! they wrote and needs nothing that they replaced. Without an open view no version is kept.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use ferrokit_engine::{CommitTicket, Error, ErrorKind, Result};

use crate::record::Timestamp;
use crate::wait_list::WaitList;

/// The timestamps and the open views. See the module's documentation.
pub(crate) struct Oracle {
    state: Mutex<State>,
    finished: WaitList,
    max_views: usize,
}

struct State {
    last: Timestamp,
    /// The end of the reserved timestamps. Later ones must be reserved in the inner engine first.
    reserved: Timestamp,
    in_flight: BTreeSet<Timestamp>,
    views: BTreeMap<Timestamp, Views>,
    views_open: usize,
    /// Covers every applied commit.
    ticket: CommitTicket,
}

struct Views {
    count: usize,
    first_opened: Duration,
}

/// What a commit tells the oracle when it asks for a timestamp.
pub(crate) struct CommitRequest<'a> {
    /// Whether the caller has read the versions that it replaces. It must have if a view is open.
    pub(crate) has_replaced: bool,
    /// The commit only removes keys, and the device has no room to reserve timestamps. Without an
    /// open view it stores no timestamp, so it may have one that the next run uses again.
    pub(crate) is_unreserved: bool,
    /// Physical keyspaces that must not have been written after the timestamp beside each.
    pub(crate) unchanged: &'a [(Arc<LastCommit>, Timestamp)],
    /// The physical keyspaces that the commit writes.
    pub(crate) written: &'a [Arc<LastCommit>],
}

/// The timestamp of the last commit to a physical keyspace. It changes under the oracle's lock.
#[derive(Default)]
pub(crate) struct LastCommit(std::sync::atomic::AtomicU64);

/// The oracle's answer to a request for a timestamp.
pub(crate) enum Allocated {
    /// No timestamps are left: the caller reserves some and asks again.
    Reserve,
    /// A view is open: the caller reads the versions that it replaces and asks again.
    ReadReplaced,
    /// A physical keyspace that the transaction has read was written since.
    Conflict,
    /// The commit has its timestamp.
    Commit(Commit),
}

/// A commit that is being applied. Dropping it ends it, whether it was applied or not.
pub(crate) struct Commit {
    oracle: Arc<Oracle>,
    pub(crate) timestamp: Timestamp,
    /// The timestamps of the views that were open when the commit got its timestamp, rising.
    views: Vec<Timestamp>,
}

impl Commit {
    /// Whether a view needs a replaced version with the timestamp `since`.
    pub(crate) fn is_needed(&self, since: Timestamp) -> bool {
        self.views.last().is_some_and(|view| *view >= since)
    }

    /// Whether a view reads before `timestamp`.
    pub(crate) fn has_view_before(&self, timestamp: Timestamp) -> bool {
        self.views.first().is_some_and(|view| *view < timestamp)
    }

    /// Adds the ticket of the inner write to the one that new views wait for.
    pub(crate) fn applied(&self, ticket: CommitTicket) {
        let mut state = self.oracle.state();
        state.ticket = state.ticket.join(ticket);
    }
}

impl Drop for Commit {
    fn drop(&mut self) {
        let waited_for = {
            let mut state = self.oracle.state();
            state.in_flight.remove(&self.timestamp);
            !state.views.is_empty()
        };
        if waited_for {
            self.oracle.finished.wake_all();
        }
    }
}

/// A registered view. Dropping it closes the view.
pub(crate) struct Reader {
    oracle: Arc<Oracle>,
    pub(crate) timestamp: Timestamp,
}

impl Drop for Reader {
    fn drop(&mut self) {
        let mut state = self.oracle.state();
        state.views_open -= 1;
        if let Some(views) = state.views.get_mut(&self.timestamp) {
            views.count -= 1;
            if views.count == 0 {
                state.views.remove(&self.timestamp);
            }
        }
    }
}

impl Oracle {
    /// An oracle that continues after `last`, with nothing reserved yet.
    pub(crate) fn new(last: Timestamp, max_views: usize) -> Self {
        let state = State {
            last,
            reserved: last,
            in_flight: BTreeSet::new(),
            views: BTreeMap::new(),
            views_open: 0,
            ticket: CommitTicket::NONE,
        };
        Self { state: Mutex::new(state), finished: WaitList::default(), max_views }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Allocates the next timestamp, or says what the caller must do first.
    pub(crate) fn allocate(self: &Arc<Self>, request: &CommitRequest<'_>) -> Allocated {
        use std::sync::atomic::Ordering::Relaxed;
        let mut state = self.state();
        let may_exceed = request.is_unreserved && state.views.is_empty() && state.last.0 < u64::MAX;
        if state.last >= state.reserved && !may_exceed {
            return Allocated::Reserve;
        }
        if !state.views.is_empty() && !request.has_replaced {
            return Allocated::ReadReplaced;
        }
        if request.unchanged.iter().any(|(clock, since)| clock.0.load(Relaxed) > since.0) {
            return Allocated::Conflict;
        }
        let timestamp = Timestamp(state.last.0 + 1);
        state.last = timestamp;
        state.in_flight.insert(timestamp);
        for clock in request.written {
            clock.0.store(timestamp.0, Relaxed);
        }
        let views = state.views.keys().copied().collect();
        Allocated::Commit(Commit { oracle: Arc::clone(self), timestamp, views })
    }

    /// Registers a view at the last allocated timestamp. It may read after
    /// [`wait_applied`](Self::wait_applied).
    ///
    /// # Errors
    /// `Busy` if too many views are open.
    pub(crate) fn register(self: &Arc<Self>, now: Duration) -> Result<Reader> {
        let mut state = self.state();
        if state.views_open >= self.max_views {
            return Err(Error::new(
                ErrorKind::Busy,
                "mvcc.view",
                format!("{} snapshots and transactions are open, the limit", self.max_views),
            ));
        }
        let timestamp = state.last;
        state.views_open += 1;
        let opened = Views { count: 0, first_opened: now };
        state.views.entry(timestamp).or_insert(opened).count += 1;
        Ok(Reader { oracle: Arc::clone(self), timestamp })
    }

    /// Waits until all commits up to `timestamp` are applied. The ticket covers them.
    pub(crate) async fn wait_applied(
        &self,
        timestamp: Timestamp,
        poll_detached: impl Fn(),
    ) -> CommitTicket {
        let look = || {
            let state = self.state();
            let is_applied = state.in_flight.first().is_none_or(|first| *first > timestamp);
            is_applied.then_some(state.ticket)
        };
        poll_fn(|cx| {
            if let Some(ticket) = look() {
                return Poll::Ready(ticket);
            }
            self.finished.register(cx);
            poll_detached();
            look().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    pub(crate) fn wake_all(&self) {
        self.finished.wake_all();
    }

    /// The last allocated timestamp.
    pub(crate) fn last(&self) -> Timestamp {
        self.state().last
    }

    /// The last timestamp, if new ones must be reserved before the next commit.
    pub(crate) fn reserve_from(&self) -> Option<Timestamp> {
        let state = self.state();
        (state.last >= state.reserved).then_some(state.last)
    }

    /// Allows timestamps below `end` to be allocated.
    pub(crate) fn reserved(&self, end: Timestamp) {
        let mut state = self.state();
        state.reserved = state.reserved.max(end);
    }

    /// The timestamp of the oldest open view. No view, open or later, reads before it.
    pub(crate) fn watermark(&self) -> Timestamp {
        self.state().views.first_key_value().map_or(Timestamp(u64::MAX), |(oldest, _)| *oldest)
    }

    /// The number of open views, and the timestamp and opening time of the oldest.
    pub(crate) fn views(&self) -> (usize, Option<(Timestamp, Duration)>) {
        let state = self.state();
        let oldest =
            state.views.first_key_value().map(|(oldest, views)| (*oldest, views.first_opened));
        (state.views_open, oldest)
    }
}
