//! The task that runs the relay, the snapshots and the search for expired keys.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_protocol::refusal::{Refusal, Result};

use super::parts::{HELD_TIME, PRUNING_PERIOD};
use crate::concurrency::Boxed;
use crate::concurrency::pace::{before, give_way};
use crate::store::Store;

/// The relay lets records gather for so long once it has caught up, because a step costs as much as
/// many.
const GATHERING_TIME: Duration = Duration::from_millis(1);
/// With so many records waiting it does not, and does no other work.
const GATHERED_RECORDS: u64 = 256;
/// The next try after a failure.
const RETRY_TIME: Duration = Duration::from_secs(1);
/// The next look at what rings no bell: a pause, or a clock that was set.
const POLL_TIME: Duration = Duration::from_millis(100);

impl Store {
    /// Does the work of the feeds until it is dropped. It sleeps while there is none.
    ///
    /// It writes nothing while `may_write` is `false`. `report` gets the first of a row of failures.
    pub async fn run_feeds(
        &self,
        may_write: &(dyn Fn() -> bool + Sync),
        report: &(dyn Fn(&Refusal) + Sync),
    ) -> Infallible {
        let timer = &self.env().timer;
        let journal = &self.recording().journal;
        loop {
            // The relays of many stores share a thread.
            give_way().await;
            let has_records = journal.has_settled();
            let seen = (self.readers(), journal.pending());
            let stepped = match may_write() {
                true => self.feed_step().await,
                false => Ok(Some(POLL_TIME)),
            };
            let earlier =
                std::mem::replace(&mut *self.recording().failure(), stepped.clone().err());
            let wait = match stepped {
                Ok(wait) => wait,
                Err(refusal) => {
                    if earlier.is_none() {
                        report(&refusal);
                    }
                    timer.sleep(RETRY_TIME).await;
                    continue;
                }
            };
            if wait == Some(Duration::ZERO) {
                continue;
            }
            let pending = journal.pending();
            // A record may have many changes, so a step can leave some of even a few.
            let has_caught_up =
                pending.start >= seen.1.end && pending.end - pending.start < GATHERED_RECORDS;
            if has_records && has_caught_up || !may_write() {
                timer.sleep(if may_write() { GATHERING_TIME } else { POLL_TIME }).await;
                continue;
            }
            let rung = journal.listen();
            // A client may have run the relay meanwhile, and have left work for this task.
            let has_news = !Arc::ptr_eq(&seen.0, &self.readers()) || seen.1 != journal.pending();
            if has_news || journal.has_settled() {
                continue;
            }
            // A client may have asked for a review since the step.
            let of_review = self.next_review().map(|wait| wait.max(GATHERING_TIME));
            match wait.into_iter().chain(of_review).min() {
                Some(wait) => _ = before(timer.sleep(wait).as_mut(), rung).await,
                None => rung.await,
            }
        }
    }

    /// Does some of the work of [`run_feeds`](Self::run_feeds). Returns when more is due without a
    /// further write.
    ///
    /// # Errors
    /// The engine's errors.
    pub fn feed_step(&self) -> Boxed<'_, Option<Duration>> {
        Box::pin(async move {
            if self.readers().failure.is_some() {
                self.open_feeds().await?;
            }
            if self.readers().is_relay_held() {
                // A move holds the relays of all tenants, and most have nothing that waits.
                if !self.recording().journal.has_settled() && !self.readers().lags_behind_slots() {
                    self.postpone_review();
                    return Ok(Some(POLL_TIME));
                }
                self.env().timer.sleep(HELD_TIME).await;
                if self.readers().sharding.as_ref().is_some_and(|it| it.is_serving()) {
                    self.follow_slots().await?;
                }
                return Ok(Some(Duration::ZERO));
            }
            self.renew_bypassed_feeds().await?;
            // It may free the space that the relay needs. Its failure must not stop the relay.
            let reviewed = self.review_feeds().await;
            if self.recording().journal.has_settled() {
                self.relay_step().await?;
            }
            reviewed?;
            let pending = self.recording().journal.pending();
            // The other work makes records, and must not outrun the relay.
            if pending.end - pending.start >= GATHERED_RECORDS
                && self.recording().journal.has_settled()
            {
                return Ok(Some(Duration::ZERO));
            }
            self.record_due_keys().await?;
            self.review_deadline_timers().await?;
            self.sweep_deadlines().await?;
            self.prune_parts().await?;
            let of_listing = self.list_step().await?;
            if of_listing == Some(Duration::ZERO) {
                self.relay_changes().await?;
                return Ok(Some(Duration::ZERO));
            }
            let next_deadline = self.next_deadline_work();
            let until = next_deadline.map(|at| at.0.saturating_sub(self.now().0));
            let wait = until.map(|millis| Duration::from_millis(millis).min(RETRY_TIME));
            let has_closed = self.readers().feeds.iter().any(|it| !it.feed.closed.is_empty());
            let wait = wait.or(has_closed.then_some(PRUNING_PERIOD));
            let of_ring = self.empty_ring().await?;
            let of_review = self.next_review().map(|wait| wait.min(RETRY_TIME));
            Ok([wait, of_listing, of_ring, of_review].into_iter().flatten().min())
        })
    }

    /// Does the work of the feeds until none is due, but for no longer than about `limit`. So the
    /// snapshot of a few keys is complete when its command is answered.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn advance_feeds(&self, limit: Duration) -> Result<()> {
        let clock = &self.env().clock;
        let end = clock.monotonic().saturating_add(limit);
        loop {
            self.relay_changes().await?;
            if self.feed_step().await? != Some(Duration::ZERO) || clock.monotonic() >= end {
                return self.relay_changes().await;
            }
            self.pause().await;
        }
    }
}
