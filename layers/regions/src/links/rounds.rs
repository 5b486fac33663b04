//! Enters the next round when all other regions have marked this one.

use std::time::Duration;

use tokio::time::timeout;

use super::Primary;
use super::primary::State;
use super::sessions::Session;
use crate::Result;
use crate::crdt::Epoch;
use crate::state::Round;

/// A change settles this many epochs after its own.
const SETTLING_EPOCHS: u64 = 4;
const ROUNDS_PER_SETTLE_TIME: u32 = 64;
const ROUND_TIME_MIN: Duration = Duration::from_millis(1);
/// The shadows then settle in seconds, before they fill their budget and writes are refused.
const QUICK_ROUND_TIME: Duration = Duration::from_millis(100);
/// Only a last resort, because each round syncs the log in every region.
const URGENT_ROUND_TIME: Duration = Duration::from_millis(15);
/// Neither writes nor changes of the slots wake this job.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Primary {
    pub(super) async fn keep_advancing(&self) -> Result<()> {
        let mut entered = self.now();
        loop {
            self.rest_while_paused().await;
            let changed = self.changed.notified();
            self.refresh_slots();
            self.secure_mark().await?;
            self.state().want(Epoch(self.local.last_unsettled().0 + SETTLING_EPOCHS));
            let rest = self.round_time().saturating_sub(self.now() - entered);
            if !self.state().can_advance() {
                timeout(POLL_INTERVAL, changed).await.ok();
            } else if rest.is_zero() {
                self.advance().await?;
                entered = self.now();
            } else {
                timeout(rest.min(POLL_INTERVAL), changed).await.ok();
            }
        }
    }

    /// The least time that the present round takes.
    fn round_time(&self) -> Duration {
        let usual = (self.state().tuning.settle_time / ROUNDS_PER_SETTLE_TIME).max(ROUND_TIME_MIN);
        let budget = &self.keys.budget;
        if self.site.is_moving_slots() {
            // The target must still be within a few rounds of the source when the slots switch.
            usual
        } else if budget.exceeds_quarters(3) || self.state().is_behind() {
            // A peer that has gone ahead may be short of room, and cannot settle without this store.
            usual.min(URGENT_ROUND_TIME)
        } else if budget.exceeds_quarters(2) {
            usual.min(QUICK_ROUND_TIME)
        } else {
            usual
        }
    }

    async fn advance(&self) -> Result<()> {
        self.update(&|record| {
            self.refresh_slots();
            record.round.0 += u64::from(self.state().can_advance());
            Ok(())
        })
        .await
    }

    /// Lets the links mark the present round, once no successor can fall back behind it.
    async fn secure_mark(&self) -> Result<()> {
        let (term, round) = {
            let state = self.state();
            if state.is_marked() || !state.is_live() || !state.record.has_peers() {
                return Ok(());
            }
            (state.term, state.record.round)
        };
        // All commits with an earlier epoch have their numbers by now.
        let position = self.log.next();
        self.site.secured().await?;
        let mut state = self.state();
        if state.term == term {
            state.mark = Some((round, position));
            self.changed.notify_waiters();
        }
        Ok(())
    }
}

impl State {
    /// Lets the rounds go on until an epoch.
    pub(super) fn want(&mut self, epoch: Epoch) {
        // No peer is more than one epoch ahead.
        let limit = Epoch(self.record.round.epoch().0 + SETTLING_EPOCHS + 1);
        self.wanted = self.wanted.max(epoch.min(limit));
    }

    /// Returns whether the store has slots, and is up to date.
    pub(super) fn is_live(&self) -> bool {
        !self.slots.is_empty() && self.record.stale.is_none()
    }

    fn is_marked(&self) -> bool {
        self.mark.is_some_and(|(round, _)| round == self.record.round)
    }

    fn is_behind(&self) -> bool {
        self.sessions.iter().any(|session| mark_of(session) > Some(self.record.round))
    }

    fn can_advance(&self) -> bool {
        let record = &self.record;
        if !self.is_live() || record.round.epoch() >= self.wanted && !self.is_behind() {
            return false;
        }
        if !record.has_peers() {
            return record.is_alone();
        }
        let has_marked = |session: &Session| mark_of(session) >= Some(record.round);
        let is_ready = |name| self.sessions.cover(name, &has_marked) || !record.must_await(name);
        self.is_marked() && record.peers().all(|(name, _)| is_ready(name))
    }
}

/// A mark counts only while its link lasts, since the next one may come from a successor that lags.
fn mark_of(session: &Session) -> Option<Round> {
    session.link().and(session.mark)
}
