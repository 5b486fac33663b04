//! The repairs that record an expiry. To the engine that is no write.
//!
//! They only add removals, and no removal calls for another one. So they end.
//!
//! A key that has expired only because the clock is far ahead gets no repair, which would remove it
//! everywhere. It stays absent here, and the store copies once the clocks agree.

use ferrokit_engine::UnixMillis;
use ferrokit_redis::Result;

use super::OpenKey;
use super::open::Loss;
use crate::crdt::{Head, Kind};
use crate::state::Phase;

impl OpenKey<'_> {
    pub(super) fn has_passed(&self, deadline: Option<UnixMillis>) -> bool {
        deadline.is_some_and(|at| at <= self.db.now())
    }

    /// If the key has expired since its last write, removes all that it had.
    pub(super) async fn record_lapse(&mut self) -> Result<()> {
        if self.has_lapsed_early() {
            self.keys.local.note_early_expiry();
            return Ok(());
        }
        self.expire_if_lapsed().await
    }

    /// Whether the key is gone by a clock that is far ahead, or that has been set back since.
    pub(super) fn has_lapsed_early(&self) -> bool {
        let deadline = self.head.deadline().filter(|_| self.has_lapsed);
        let is_ahead = deadline.is_some() && !self.has_passed(deadline);
        self.is_early(deadline) || (is_ahead && self.keys.local.phase() == Phase::Live)
    }

    fn is_early(&self, deadline: Option<UnixMillis>) -> bool {
        deadline.is_some_and(|at| self.keys.local.is_expired_early(at))
    }

    async fn expire_if_lapsed(&mut self) -> Result<()> {
        if !std::mem::take(&mut self.has_lapsed) {
            return Ok(());
        }
        let stamp = self.begin_repair();
        self.head.expire(stamp);
        self.lose_all().await
    }

    /// Removes what other regions may still have of an absent key, unless an arriving head does so.
    pub(super) async fn record_absence(&mut self, arriving: &Head) -> Result<()> {
        self.has_lapsed = self.has_lapsed && !self.is_covered_by(arriving);
        // A shadow would tell what has become of the settled elements.
        let had_bases =
            !self.shadow.exists() && self.head.floor().max(arriving.floor()) < self.now.settled();
        if !self.has_lapsed && !had_bases {
            return Ok(());
        }
        let mut joined = self.head.clone();
        joined.join(arriving);
        let deadline = joined.deadline();
        if self.is_early(deadline) || (deadline == self.head.deadline() && self.has_lapsed_early())
        {
            self.keys.local.note_early_expiry();
            // Any kind says that the repair is still owed.
            self.status.kind.get_or_insert(Kind::String);
            self.has_lapsed = true;
        } else if self.has_lapsed {
            self.expire_if_lapsed().await?;
        } else {
            let stamp = self.begin_repair();
            self.head.expire_known(stamp.epoch, None);
            self.loss = self.loss.max(Loss::Unknown);
        }
        Ok(())
    }

    /// Removes the changes of each writer whose deadline wins and has passed. Those of the others
    /// were made without knowing it, and survive.
    pub(super) async fn expire_writers(&mut self) -> Result<()> {
        for _ in 0..self.head.writes.len() + self.head.lifetimes.len() {
            let Some(passed) = self.head.lifetime().filter(|it| self.has_passed(it.deadline))
            else {
                break;
            };
            if self.is_early(passed.deadline) {
                self.keys.local.note_early_expiry();
                break;
            }
            let writer = passed.stamp.writer;
            let write = self.head.writes.iter().find(|it| it.stamp.writer == writer);
            let last = write.map_or(passed.stamp, |write| write.stamp.max(passed.stamp));
            let stamp = self.begin_repair();
            self.head.expire_known(stamp.epoch, Some(last));
            self.loss = self.loss.max(Loss::Unknown);
            self.is_expiring = true;
            if self.status.has_runs {
                self.remove_runs(Some(writer), usize::MAX).await?;
            }
        }
        Ok(())
    }
}
