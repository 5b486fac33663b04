//! Joins deltas into the head and the cells of an [`OpenKey`].

use ferrokit_redis::Result;

use super::OpenKey;
use super::field_expiries::is_expiration;
use super::loading::PREFETCHED_CELLS;
use super::open::Loss;
use super::patches::is_patch;
use super::status::cell_name;
use super::stray_sums::may_replace_array;
use crate::crdt::{Delta, Head};

impl OpenKey<'_> {
    /// Joins a delta as it is, also its known epochs.
    pub async fn join(&mut self, delta: Delta) -> Result<()> {
        self.join_parts(&delta, Loss::Unknown).await
    }

    /// Joins a delta that a link has brought, with the repairs that must precede it. Returns `false`
    /// if only a merge can bring its value.
    pub(super) async fn receive(&mut self, delta: &mut Delta) -> Result<bool> {
        delta.strip_known(self.now);
        if delta.is_empty() {
            return Ok(true);
        }
        let mut loss = Loss::Unknown;
        if self.shown.is_none() {
            self.status.since = Some(self.db.now());
            self.record_absence(&delta.head).await?;
        }
        let has_patch = delta.cells.iter().any(|(element, _)| is_patch(element));
        if has_patch && !Box::pin(self.resolve_patches(delta)).await? {
            return Ok(false);
        }
        if let Some(rescue) = self.plan_rescue(delta) {
            loss = Box::pin(self.rescue(&rescue)).await?;
        }
        if self.status.has_rescued_fields {
            Box::pin(self.retract_fields(delta)).await?;
        }
        if delta.cells.iter().any(is_expiration) {
            Box::pin(self.rescue_fields(delta)).await?;
        }
        let retraction = self.plan_retraction(delta);
        self.join_parts(delta, loss).await?;
        if let Some(retraction) = retraction {
            Box::pin(self.retract(retraction)).await?;
        }
        if self.status.has_runs && delta.cells.iter().any(may_replace_array) {
            Box::pin(self.withdraw_stray_sums(delta)).await?;
        }
        Ok(true)
    }

    /// Whether the removals of a head leave nothing of this key.
    pub(super) fn is_covered_by(&self, other: &Head) -> bool {
        !self.status.has_runs
            && other.floor() >= self.now.settled()
            && self.head.writes.iter().all(|write| other.covers(write.stamp))
    }

    /// `loss` is that of a new removal which leaves something.
    async fn join_parts(&mut self, delta: &Delta, loss: Loss) -> Result<()> {
        let local = &self.keys.local;
        delta.head.writes.iter().for_each(|write| local.observe(write.stamp.time));
        let is_covered = self.is_covered_by(&delta.head);
        let joined = self.head.join(&delta.head);
        if joined.deletes_more || joined.expires_more {
            self.loss = self.loss.max(if is_covered { Loss::All } else { loss });
            self.is_expiring = !joined.deletes_more;
        }
        self.is_changed |= joined.is_changed;
        let mut conflicts = 0;
        for (at, (element, cell)) in delta.cells.iter().enumerate() {
            if at.is_multiple_of(PREFETCHED_CELLS) && at + 1 < delta.cells.len() {
                let next = delta.cells[at..].iter().take(PREFETCHED_CELLS);
                self.shadow.prefetch(&mut next.map(|(element, _)| cell_name(element)));
            }
            let index = self.load(element).await?;
            // A guess would stand in for the base that arrives.
            if cell.assignments.first().is_some_and(|it| it.stamp.is_base()) {
                self.reveal(index).await?;
            }
            let slot = &mut self.outbox.slots.list[index];
            let joined = slot.cell.join(cell, &self.head);
            slot.note_change(joined.is_changed);
            self.status.has_runs |= slot.cell.has_live_runs();
            self.is_changed |= joined.is_changed;
            conflicts += u64::from(joined.is_conflict);
            self.db.store().pause().await;
        }
        if conflicts > 0 || joined.is_conflict {
            local.counters.conflicts.add(conflicts.max(1));
        }
        Ok(())
    }
}
