//! Assigns again what an arriving expiry removes, if the key has a longer lifetime.
//!
//! The delta of a rescued cell has both the removal and its replacement. So it changes no value, and
//! a large key is rescued in several commits before the expiry is joined.

use ferrokit_engine::UnixMillis;
use ferrokit_redis::Result;
use foldhash::HashMap;

use super::OpenKey;
use super::loading::{Reach, Slot, Walk};
use super::open::Loss;
use super::oversized::needs_steps;
use super::writing::REPAIRED_CELLS_MAX;
use crate::crdt::{Assignment, Cell, Delta, Element, Head, Rank, Removal, Run, Stamp};

/// An expiry that a lifetime survives.
pub(super) struct Rescue<'d> {
    head: &'d Head,
    cells: HashMap<&'d Element, &'d Cell>,
    deadline: Option<UnixMillis>,
    deletes_more: bool,
    reach: Reach,
}

impl OpenKey<'_> {
    /// The delta's own lifetimes do not count, because they may be those of a new key.
    pub(super) fn plan_rescue<'d>(&self, delta: &'d Delta) -> Option<Rescue<'d>> {
        let head = &delta.head;
        if self.has_lapsed || head.expired.is_empty() || head.expired == self.head.expired {
            return None;
        }
        let mut after = self.head.clone();
        let joined = after.join(&Head { lifetimes: Default::default(), ..head.clone() });
        let deadline = after.deadline();
        if !joined.expires_more || after.lifetimes.is_empty() || self.has_passed(deadline) {
            return None;
        }
        if self.began_after(&head.expired) {
            return None;
        }
        let base = Stamp::base(self.base_epoch);
        let has_bases = head.expired.covers(base) && !after.deleted.covers(base);
        Some(Rescue {
            head,
            cells: delta.cells.iter().map(|(element, cell)| (element, cell)).collect(),
            deadline,
            deletes_more: joined.deletes_more,
            reach: if has_bases { Reach::CellsAndBases } else { Reach::Cells },
        })
    }

    /// Whether the key is a new one, so that its lifetime has not extended what has expired. After a
    /// partition, a rate limiter would otherwise get back all past windows of the other region.
    fn began_after(&self, expired: &Removal) -> bool {
        let entries = self.head.writes.iter().chain(&self.head.lifetimes);
        let ended = entries.filter(|it| expired.covers(it.stamp));
        let end = ended.map(|it| it.deadline.unwrap_or(UnixMillis(u64::MAX))).max();
        end.is_some() && end < self.status.since
    }

    /// Rescues a small key. Returns what the delta can still remove.
    pub(super) async fn rescue(&mut self, rescue: &Rescue<'_>) -> Result<Loss> {
        let mut walk = Walk::default();
        while self.rescue_step(rescue, &mut walk).await? {
            if self.sent.len() > REPAIRED_CELLS_MAX {
                return Err(needs_steps());
            }
        }
        Ok(if rescue.deletes_more { Loss::Unknown } else { Loss::Loaded })
    }

    /// Returns whether more follows.
    pub(super) async fn rescue_step(
        &mut self,
        rescue: &Rescue<'_>,
        walk: &mut Walk,
    ) -> Result<bool> {
        let Some(elements) = self.walk(walk, rescue.reach).await? else { return Ok(false) };
        let is_affected = |slot: &Slot| {
            slot.cell.has_live_runs()
                || slot.cell.assignments.iter().any(|it| rescue.head.expired.covers(it.stamp))
        };
        let mut is_first = true;
        for element in &elements {
            let Some(index) = self.load_if(element, &is_affected).await? else { continue };
            self.reveal(index).await?;
            let Some((mut cell, dying)) = rescue.split(self.slot(index)) else { continue };
            let value @ Some(_) = dying.value() else { continue };
            if std::mem::take(&mut is_first) {
                self.begin_repair();
                self.status.has_rescued = true;
            }
            let stamp = self.stamp_for(index);
            cell.assignments.push(Assignment { stamp, rank: Rank::Low, value });
            self.head.write(stamp, rescue.deadline);
            self.slot(index).cell = cell.clone();
            self.send(index, cell);
        }
        Ok(true)
    }
}

impl Rescue<'_> {
    /// Returns the cell after the expiry, which has no assignment, and the part to assign again.
    fn split(&self, slot: &Slot) -> Option<(Cell, Cell)> {
        let mut dying = slot.cell.clone();
        dying.drop_covered_by(&self.head.deleted);
        let mut expiry = Cell { removal: self.head.expired.clone(), ..Cell::default() };
        if let Some(arriving) = self.cells.get(&slot.element) {
            let is_replaced = arriving.removal.seen.iter().any(|it| !dying.removal.covers(*it));
            if is_replaced || self.deletes_more {
                return None;
            }
            expiry.runs.clone_from(&arriving.runs);
        }
        let mut after = dying.clone();
        after.join(&expiry, &Head::default());
        dying.runs = dying.runs.iter().filter_map(|run| dying_part(run, &after)).collect();
        if let Some(winner) = after.winner() {
            // An earlier rescue takes in the increments that have expired since.
            if winner.rank != Rank::Low || dying.runs.is_empty() {
                return None;
            }
            for assignment in after.assignments.drain(..) {
                after.removal.observe(assignment.stamp);
            }
        }
        Some((after, dying))
    }
}

/// The increments of a run that no longer count in the cell `after`.
fn dying_part(run: &Run, after: &Cell) -> Option<Run> {
    let mut dying = run.clone();
    if let Some(kept) = after.runs.iter().find(|it| it.id() == run.id() && it.start == run.start) {
        let (time, total) = kept.removed.clone()?;
        dying.last.time = time;
        dying.total = total;
    }
    Some(dying).filter(Run::is_live)
}
