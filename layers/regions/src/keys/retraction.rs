//! Takes back a rescue that was too early: the region that extended the key's life had already
//! removed the key or an element, and that was still on its way. The removal cannot cover the new
//! stamps, so the rescuer removes them itself.

use ferrokit_redis::Result;

use super::OpenKey;
use super::loading::{Reach, Slot};
use super::writing::REPAIRED_CELLS_MAX;
use crate::crdt::{Cell, Delta, Element, Rank, Removal};

/// What a delta removes, after its writer has seen a lifetime for which this store has rescued.
pub(super) enum Retraction<'d> {
    Key,
    Elements(Vec<&'d Element>),
}

impl OpenKey<'_> {
    /// Must precede the join, which drops the lifetimes.
    pub(super) fn plan_retraction<'d>(&self, delta: &'d Delta) -> Option<Retraction<'d>> {
        if !self.status.has_rescued {
            return None;
        }
        let is_later = |it: &Removal| self.head.lifetimes.iter().any(|own| it.covers(own.stamp));
        if is_later(&delta.head.deleted) {
            return Some(Retraction::Key);
        }
        let removes = |cell: &Cell| {
            cell.assignments.is_empty() && !cell.removal.seen.is_empty() && is_later(&cell.removal)
        };
        let removed = delta.cells.iter().filter(|(_, cell)| removes(cell));
        Some(Retraction::Elements(removed.map(|(element, _)| element).collect()))
    }

    /// Follows the join, if it was [planned](Self::plan_retraction).
    pub(super) async fn retract(&mut self, retraction: Retraction<'_>) -> Result<()> {
        let Retraction::Elements(elements) = retraction else { return self.retract_key().await };
        for element in elements {
            let index = self.load(element).await?;
            self.retract_element(index);
        }
        Ok(())
    }

    async fn retract_key(&mut self) -> Result<()> {
        self.status.has_rescued = false;
        let is_written =
            |it: &Slot| it.cell.has_live_runs() || it.cell.is_live() && !is_rescued(it);
        let is_complete = self.gather(Reach::Cells, REPAIRED_CELLS_MAX, &is_rescued).await?;
        (0..self.slots().len()).for_each(|index| self.prune(index));
        if !is_complete {
            self.gather(Reach::Cells, 1, &is_written).await?;
            if !self.slots().iter().any(is_written) {
                self.begin_repair();
                return self.delete().await;
            }
        }
        (0..self.slots().len()).for_each(|index| self.retract_element(index));
        Ok(())
    }

    fn retract_element(&mut self, index: usize) {
        if !is_rescued(self.slot(index)) {
            return;
        }
        let stamp = self.begin_repair();
        let cell = &mut self.outbox.slots.list[index].cell;
        let mut delta = Cell::default();
        delta.removal.record(stamp, cell.assignments.iter().map(|it| it.stamp));
        cell.join(&delta, &self.head);
        self.send(index, delta);
    }
}

fn is_rescued(slot: &Slot) -> bool {
    slot.cell.winner().is_some_and(|it| it.rank == Rank::Low)
}
