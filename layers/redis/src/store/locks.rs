//! [`Locks`]: the locks of a store's keys and databases.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use async_lock::RwLock;
use ferrokit_engine::{KeyspaceId, KeyspaceLen, Result};
use ferrokit_work::Urgency;

use super::Store;
use crate::concurrency::claims::{Claim, Claimed};
use crate::concurrency::pace::give_way;
use crate::concurrency::reservation::Reservations;
use crate::concurrency::stripes::Stripes;
use crate::concurrency::swap_seqlock::SwapSeqlock;

/// Such commits are rare and short, so their readers poll.
const POLL_TIME: Duration = Duration::from_millis(1);
/// A step that nothing has woken for so long waits for a key.
const STANDSTILL_TIME: Duration = Duration::from_millis(20);

type Timer = Pin<Box<dyn Future<Output = ()> + Send>>;

/// What keeps the users of keys apart.
pub(super) struct Locks {
    stripes: Stripes,
    swap_seqlock: SwapSeqlock,
    reservations: Arc<Reservations>,
    demotion: RwLock<()>,
    applier: Urgency,
}

impl Locks {
    pub(super) fn new() -> Self {
        Self {
            stripes: Stripes::new(),
            swap_seqlock: SwapSeqlock::default(),
            reservations: Arc::default(),
            demotion: RwLock::new(()),
            applier: Urgency::default(),
        }
    }
}

impl Store {
    /// This store, but commands that wait for one key are woken one at a time, and not all at each
    /// release. The caller must then poll or drop every command that is woken, because the others
    /// wait for that.
    #[must_use]
    pub fn with_waiting_lines(mut self) -> Self {
        self.locks.stripes.has_lines = true;
        self
    }

    #[inline]
    pub(crate) fn stripes(&self) -> &Stripes {
        &self.locks.stripes
    }

    #[inline]
    pub(crate) fn swap_seqlock(&self) -> &SwapSeqlock {
        &self.locks.swap_seqlock
    }

    #[inline]
    pub(crate) fn reservations(&self) -> &Arc<Reservations> {
        &self.locks.reservations
    }

    /// Orders a demotion and the writes on behalf of all tenants, which share it. Those claim no key,
    /// because a script may hold all keys for long. It comes after the keys.
    pub(crate) fn demotion(&self) -> &RwLock<()> {
        &self.locks.demotion
    }

    /// Locks keys for the applier of a replica. Long commands end rather than hold that up.
    pub(crate) async fn claim_for_applier(&self, keys: Claimed) -> Claim<'_> {
        let _urge = self.locks.applier.urge();
        self.stripes().claim(keys).await
    }

    /// Awaits a step of replication that takes its locks by itself. Once it stands still, long
    /// commands end rather than keep their keys. A step that only pauses or reads ends none.
    pub async fn urgently<T>(&self, step: impl Future<Output = T>) -> T {
        let mut step = pin!(step);
        let mut patience = None;
        let mut urge = None;
        poll_fn(|cx| {
            let has_stood_still =
                patience.take().is_some_and(|mut timer: Timer| timer.as_mut().poll(cx).is_ready());
            let polled = step.as_mut().poll(cx);
            if polled.is_ready() || urge.is_some() {
                return polled;
            }
            let mut timer = self.env().timer.sleep(STANDSTILL_TIME);
            if has_stood_still || timer.as_mut().poll(cx).is_ready() {
                urge = Some(self.locks.applier.urge());
            } else {
                patience = Some(timer);
            }
            polled
        })
        .await
    }

    /// Whether a step of replication [waits](Self::urgently).
    pub fn holds_up_applier(&self) -> bool {
        self.locks.applier.is_urged()
    }

    /// This store, but its own work also leaves alone the keys that a [move](crate::transfer) of
    /// `other` selects. A move takes the same slots of all tenants.
    #[must_use]
    pub fn moving_with(mut self, other: &Self) -> Self {
        self.locks.reservations = Arc::clone(other.reservations());
        self
    }

    /// Waits until no commit is between its steps.
    pub async fn swaps_done(&self) {
        while !self.swap_seqlock().begin_read().is_valid() {
            // The commit may run on this thread, and a simulated sleep ends at once.
            give_way().await;
            self.env().timer.sleep(POLL_TIME).await;
        }
    }

    /// The length of a keyspace, but not between the steps of a commit.
    pub(crate) async fn len_between_commits(&self, keyspace: KeyspaceId) -> Result<KeyspaceLen> {
        loop {
            let start = self.swap_seqlock().begin_read();
            let len = self.engine().keyspace_len(keyspace).await?;
            if start.is_valid() {
                return Ok(len);
            }
            self.swaps_done().await;
        }
    }
}
