//! Moves the changes that the source has not heard to the present epoch, where they are news again.

use ferrokit_redis::Result;

use super::visit::{Step, Walk};
use crate::crdt::{Cell, Element, Epoch, FieldExpiry, Head, Removal, Stamp};
use crate::keys::OpenKey;
use crate::state::Heard;

/// Goes on with a key whose data came from the regions.
pub(super) async fn advance(
    open: &mut OpenKey<'_>,
    walk: &mut Walk,
    step: &mut Step<'_>,
    heard: &Heard,
) -> Result<()> {
    let mover = Mover { heard, now: step.keys.local().epoch() };
    let mut head = open.head().clone();
    for entry in head.writes.iter_mut().chain(&mut head.lifetimes) {
        mover.move_stamp(&mut entry.stamp);
    }
    while let Some(element) = walk.next(open, step).await? {
        let mut cell = open.cell(&element).await?;
        step.charge(&element, &cell);
        if mover.drop_expiration(open, &element, &cell).await? {
            continue;
        }
        mover.move_cell(&mut cell, &head);
        add_writes(&mut head, &cell, mover.now);
        open.set_cell(&element, cell).await?;
    }
    // Any earlier, the new floor would cover the cells that are still to move.
    if walk.is_done() {
        mover.move_removal(&mut head.deleted);
        mover.move_removal(&mut head.replaced_lifetimes);
        head.expired = Removal::default();
    }
    open.set_head(head);
    Ok(())
}

/// Makes sure that a deletion will find the changes that a cell has in the epoch `now`.
pub(super) fn add_writes(head: &mut Head, cell: &Cell, now: Epoch) {
    let assigned = cell.assignments.iter().map(|it| it.stamp);
    for stamp in assigned.chain(cell.runs.iter().map(|run| run.last)) {
        if stamp.epoch == now && !head.writes.iter().any(|write| write.stamp == stamp) {
            head.write(stamp, head.deadline());
        }
    }
}

struct Mover<'a> {
    heard: &'a Heard,
    now: Epoch,
}

impl Mover<'_> {
    fn is_late(&self, stamp: &Stamp) -> bool {
        !self.heard.covers(stamp.writer, stamp.time)
    }

    /// Forgets that a field has expired, because the others may have given it a longer life. Returns
    /// whether the element has said so.
    async fn drop_expiration(
        &self,
        open: &mut OpenKey<'_>,
        element: &Element,
        cell: &Cell,
    ) -> Result<bool> {
        let Some(field) = element.expiring_field() else { return Ok(false) };
        let is_late = cell.assignments.iter().any(|it| self.is_late(&it.stamp));
        let has_expired = FieldExpiry::has_passed_in(cell);
        if !is_late || !has_expired || open.cell(&field).await?.is_live() {
            return Ok(false);
        }
        open.set_cell(&field, Cell::default()).await?;
        open.set_cell(element, Cell::default()).await?;
        Ok(true)
    }

    fn move_stamp(&self, stamp: &mut Stamp) {
        if self.is_late(stamp) {
            stamp.epoch = stamp.epoch.max(self.now);
        }
    }

    fn move_removal(&self, removal: &mut Removal) {
        if removal.seen.iter().any(|seen| self.is_late(seen)) {
            removal.seen.iter_mut().for_each(|seen| self.move_stamp(seen));
            removal.raise(self.now);
        }
    }

    fn move_cell(&self, cell: &mut Cell, head: &Head) {
        cell.assignments.iter_mut().for_each(|it| self.move_stamp(&mut it.stamp));
        for run in cell.runs.iter_mut().filter(|run| self.is_late(&run.last)) {
            if !run.last.is_known(self.now) || !self.heard.covers(run.last.writer, run.start) {
                self.move_stamp(&mut run.last);
            } else if run.is_live() {
                // The regions may have folded its start into a base, and nobody knows that amount.
                tracing::warn!("a copy drops increments that it cannot tell from counted ones");
            }
        }
        self.move_removal(&mut cell.removal);
        let has_deleted_runs = cell.runs.iter().any(|run| run.removed.is_some())
            && head.deleted.seen.iter().any(|seen| self.is_late(seen));
        if has_deleted_runs || cell.assignments.iter().any(|it| self.is_late(&it.stamp)) {
            cell.removal.raise(self.now);
        }
        cell.drop_removed();
    }
}
