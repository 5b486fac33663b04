//! The local changes of an [`OpenKey`], by commands and by repairs. Each adds to the key's delta.

use ferrokit_redis::Result;

use super::OpenKey;
use super::loading::{Reach, Slot};
use super::open::Loss;
use crate::crdt::{Amount, Bytes, Cell, Element, Epoch, Head, Kind, Stamp, Writer};
use crate::views::Operation;

/// The most cells that one commit repairs, if it has the choice.
pub(super) const REPAIRED_CELLS_MAX: usize = 1024;

impl OpenKey<'_> {
    /// Begins a further change.
    pub(super) fn tick(&mut self) -> Stamp {
        let local = &self.keys.local;
        // A mark of a later epoch must wait for this commit.
        self.outbox.number.get_or_insert_with(|| self.keys.log.reserve(self.db.now()));
        let stamp = match self.stamps {
            Some((first, _)) => Stamp { time: local.tick(), ..first },
            None => local.stamp(),
        };
        self.stamps.get_or_insert((stamp, stamp)).1 = stamp;
        self.is_changed = true;
        stamp
    }

    /// The stamp of the present change.
    pub(super) fn stamp(&mut self) -> Stamp {
        match self.stamps {
            Some((_, last)) => last,
            None => self.tick(),
        }
    }

    pub(super) fn begin_repair(&mut self) -> Stamp {
        self.keys.local.counters.repairs.add(1);
        self.tick()
    }

    /// The caller then records the write in the head.
    pub(super) async fn operate(&mut self, kind: Kind, operation: Operation) -> Result<()> {
        match operation {
            Operation::Assign { name, value, rank } => {
                let index = self.load(&Element { kind, name }).await?;
                let stamp = self.stamp_for(index);
                let delta = self.slot(index).cell.assign(stamp, rank, value);
                self.send(index, delta);
            }
            Operation::Add { name, amount, old, new } => {
                let index = self.load(&Element { kind, name }).await?;
                self.add(index, amount, old, &new);
            }
            Operation::Remove { name } => {
                let index = self.load(&Element { kind, name }).await?;
                self.remove(index);
            }
            Operation::Clear => self.delete().await?,
        }
        Ok(())
    }

    /// Removes all that this store has seen of the key.
    pub(super) async fn delete(&mut self) -> Result<()> {
        let stamp = self.tick();
        self.head.delete(stamp);
        self.lose_all().await
    }

    /// As [`delete`](Self::delete), for a key whose live cells are among these.
    pub(super) async fn delete_elements(&mut self, elements: &[Element]) -> Result<()> {
        self.status.has_runs = false;
        self.delete().await?;
        for element in elements {
            self.load(element).await?;
        }
        self.remove_loaded_runs(None);
        Ok(())
    }

    /// Follows a local removal of all writes.
    pub(super) async fn lose_all(&mut self) -> Result<()> {
        self.loss = Loss::All;
        self.status.is_mixed = false;
        if self.status.has_runs {
            Box::pin(self.remove_runs(None, usize::MAX)).await?;
        }
        Ok(())
    }

    /// Removes the runs of one writer or of all, from about `count_max` cells. Returns whether none
    /// is left.
    pub(super) async fn remove_runs(
        &mut self,
        writer: Option<Writer>,
        count_max: usize,
    ) -> Result<bool> {
        let now = self.stamp().epoch;
        let is_wanted = |slot: &Slot| has_runs(slot, now, writer);
        let is_complete = self.gather(Reach::Cells, count_max, &is_wanted).await?;
        self.remove_loaded_runs(writer);
        self.status.has_runs &= writer.is_some() || !is_complete;
        Ok(is_complete)
    }

    fn remove_loaded_runs(&mut self, writer: Option<Writer>) {
        let now = self.stamp().epoch;
        for index in 0..self.slots().len() {
            self.prune(index);
            let slot = self.slot(index);
            if has_runs(slot, now, writer)
                && let Some(delta) = slot.cell.remove_runs(now, writer)
            {
                self.send(index, delta);
            }
        }
    }

    /// Removes the elements of the kinds that the key does not show, if their changes are of the
    /// epochs up to `last`. Returns whether another commit can remove more.
    pub(super) async fn remove_other_kinds(&mut self, last: Epoch) -> Result<bool> {
        let shown = self.status.kind;
        let is_other = |slot: &Slot| Some(slot.element.kind) != shown && slot.cell.is_live();
        let is_complete = self.gather(Reach::Cells, REPAIRED_CELLS_MAX, &is_other).await?;
        let mut is_any_left = false;
        for index in 0..self.slots().len() {
            let slot = self.slot(index);
            let is_due = slot.cell.assignments.iter().all(|it| it.stamp.epoch <= last)
                && slot.cell.runs.iter().all(|run| run.last.epoch <= last);
            match is_other(slot) {
                true if is_due => self.remove(index),
                true => is_any_left = true,
                false => {}
            }
        }
        self.keys.local.counters.repairs.add(u64::from(!self.sent.is_empty()));
        self.status.is_mixed = is_any_left || !is_complete;
        Ok(!is_complete && !is_any_left)
    }

    /// Adds the delta of a cell that has changed.
    pub(super) fn send(&mut self, index: usize, delta: Cell) {
        let slot = &mut self.outbox.slots.list[index];
        slot.note_change(true);
        match slot.sent {
            Some(at) => _ = self.sent[at].1.join(&delta, &Head::default()),
            None => {
                slot.sent = Some(self.sent.len());
                self.sent.push((slot.element.clone(), delta));
            }
        }
    }

    /// One stamp changes a cell only once.
    pub(super) fn stamp_for(&mut self, index: usize) -> Stamp {
        if self.slot(index).sent.is_some() { self.tick() } else { self.stamp() }
    }

    fn remove(&mut self, index: usize) {
        let stamp = self.stamp_for(index);
        let delta = self.slot(index).cell.remove(stamp);
        self.send(index, delta);
    }

    fn add(&mut self, index: usize, amount: Amount, old: Option<Bytes>, new: &[u8]) {
        let stamp = self.stamp_for(index);
        let slot = &mut self.outbox.slots.list[index];
        match old {
            Some(old) if slot.cell.is_empty() => slot.cell = Cell::base(self.base_epoch, Some(old)),
            Some(old) => slot.cell.reveal(&old),
            None => {}
        }
        let delta = slot.cell.add(stamp, amount);
        let is_exact = slot.cell.runs.iter().all(|run| run.total.is_exact());
        if !is_exact && slot.cell.value().as_deref() != Some(new) {
            self.keys.queue().refresh(self.db.keyspace(), self.key, Some(&slot.element));
        }
        self.status.has_runs = true;
        self.send(index, delta);
    }
}

/// Whether a removal must name increments of the cell, of one writer or of any.
fn has_runs(slot: &Slot, now: Epoch, writer: Option<Writer>) -> bool {
    let mut live = slot.cell.runs.iter().filter(|run| run.is_live());
    live.any(|run| !run.last.is_known(now) && writer.is_none_or(|it| it == run.last.writer))
}
