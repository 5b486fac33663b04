//! Drops the cells and heads that all regions have seen, and refreshes values after a capture.

use ferrokit_engine::SweepCursor;
use ferrokit_redis::{Result, Store};

use super::loading::Reach;
use super::oversized::may_need_steps;
use super::queue::{Name, Queue, Refresh};
use super::{KeyFilter, Keys, OpenKey};
use crate::crdt::{Bytes, Cell, Element, Epoch};
use crate::planted::{self, Fault};
use crate::shadows::{self, Shadow};
use crate::state::Phase;
use crate::views::Sweep;

const SWEPT_ENTRIES: usize = 256;
/// The bounds of one transaction.
const STEP_KEYS_MAX: usize = 64;
const STEP_CELLS_MAX: usize = 512;

/// The work that settling has begun.
#[derive(Default)]
pub(super) struct Settling {
    sweep: Option<SweepCursor>,
    /// No key comes twice.
    visits: Vec<Visit>,
    refreshes: Vec<Refresh>,
    side_entries: Sweep,
}

/// One pass over the cells of a key.
#[derive(Clone)]
struct Visit {
    name: Name,
    /// The epoch at its start. The removals that were settled then have met all cells at its end.
    began: Epoch,
    cursor: u64,
    /// The queue may lack the key.
    is_swept: bool,
}

impl Keys {
    /// Refreshes, repairs and settles some keys. Returns whether more is due. Call it every 20 ms
    /// or so, while no slot can move: it is cheap if nothing is due.
    pub async fn settle_step(&self, store: &Store, owns: &KeyFilter<'_>) -> Result<bool> {
        let mut settling = self.settling.lock().await;
        if self.local.phase() != Phase::Live || planted::is(Fault::NeverSettles) {
            // The copy has changed the epoch.
            *settling = Settling::default();
            *self.queue() = Queue::new();
            return Ok(false);
        }
        Box::pin(self.refresh_some(store, &mut settling.refreshes, owns)).await?;
        let sweeps_on = Box::pin(settling.side_entries.step(store, owns)).await?;
        if settling.visits.is_empty() && !self.find_visits(store, &mut settling).await? {
            return Ok(sweeps_on || !settling.refreshes.is_empty());
        }
        settling.visits.retain(|visit| owns(visit.name.0, &visit.name.1));
        // The visits stay in the list meanwhile, because this future may be dropped.
        let start = settling.visits.len().saturating_sub(STEP_KEYS_MAX);
        let visits = &settling.visits[start..];
        let mut outcome = Ok(true);
        let unfinished = match Box::pin(self.visit(store, visits)).await {
            Ok(unfinished) => unfinished,
            Err(_) => Box::pin(self.visit_each(store, visits, &mut outcome)).await,
        };
        settling.visits.truncate(start);
        settling.visits.extend(unfinished);
        outcome
    }

    /// Makes settling look at all shadows, as it must after the store has got new slots.
    pub fn request_sweep(&self) {
        self.queue().needs_sweep = true;
    }

    /// Returns `false` if nothing is due.
    async fn find_visits(&self, store: &Store, settling: &mut Settling) -> Result<bool> {
        let began = self.local.epoch();
        let mut names = self.queue().take_due(began.settled());
        let is_swept = names.is_empty();
        if is_swept {
            if settling.sweep.is_none() && std::mem::take(&mut self.queue().needs_sweep) {
                settling.sweep = Some(SweepCursor::start());
            }
            let Some(cursor) = &settling.sweep else { return Ok(false) };
            let mut keep = |database, key: &[u8]| names.push((database, Bytes::from_slice(key)));
            settling.sweep = shadows::sweep(store, cursor, SWEPT_ENTRIES, &mut keep).await?;
        }
        names.sort_unstable();
        names.dedup();
        let visit_of = |name| Visit { name, began, cursor: 0, is_swept };
        settling.visits.extend(names.into_iter().map(visit_of));
        Ok(true)
    }

    /// Takes one step of some visits in one transaction. Returns those that go on.
    async fn visit(&self, store: &Store, visits: &[Visit]) -> Result<Vec<Visit>> {
        let names: Vec<_> = visits.iter().map(|it| (it.name.0, &*it.name.1)).collect();
        let mut locked = self.lock(store, &names).await;
        let mut unfinished = Vec::new();
        if self.local.phase() != Phase::Live {
            return Ok(unfinished);
        }
        shadows::prefetch(store, names.iter().copied());
        let mut cells = 0;
        for visit in visits {
            let mut next = Some(visit.cursor);
            if store.is_moving(&visit.name.1) {
                self.queue_again(Epoch(0), &visit.name);
                next = None;
            } else if cells < STEP_CELLS_MAX {
                let (database, key) = &visit.name;
                let mut shadow = Shadow::open(store, *database, key).await?;
                if !visit.is_swept && locked.settle_overwrite(&mut shadow, visit.began).await? {
                    continue;
                }
                let mut open = locked.open_with(*database, key, shadow)?;
                store.pause().await;
                next = open.settle(visit).await?;
                cells += open.slots().len();
            }
            unfinished.extend(next.map(|cursor| Visit { cursor, ..visit.clone() }));
        }
        locked.commit().await?;
        Ok(unfinished)
    }

    /// Keeps one key that fails from holding up the others. It is tried again in the next epoch.
    async fn visit_each(
        &self,
        store: &Store,
        visits: &[Visit],
        outcome: &mut Result<bool>,
    ) -> Vec<Visit> {
        let mut unfinished = Vec::new();
        for visit in visits {
            let (database, key) = &visit.name;
            match self.visit(store, std::slice::from_ref(visit)).await {
                Ok(more) => unfinished.extend(more),
                Err(mut refusal) => {
                    if may_need_steps(&refusal) {
                        let removed = self.remove_lapsed_runs(store, *database, key).await;
                        refusal = removed.err().unwrap_or(refusal);
                    }
                    self.queue_again(Epoch(0), &visit.name);
                    *outcome = Err(refusal);
                }
            }
        }
        unfinished
    }

    fn queue_again(&self, epoch: Epoch, (database, key): &Name) {
        let now = self.local.epoch();
        let next = Epoch(now.settled().0 + 1);
        self.enqueue(epoch.min(now).max(next), *database, key);
    }

    async fn refresh_some(
        &self,
        store: &Store,
        waiting: &mut Vec<Refresh>,
        owns: &KeyFilter<'_>,
    ) -> Result<()> {
        if waiting.is_empty() {
            *waiting = self.queue().take_refreshes();
        }
        let mut taken = waiting.split_off(waiting.len().saturating_sub(STEP_KEYS_MAX));
        taken.retain(|((database, key), _)| owns(*database, key));
        for of_key in taken.chunk_by(have_one_key) {
            let (database, key) = &of_key[0].0;
            let mut locked = self.lock(store, &[(*database, key)]).await;
            if store.is_moving(key) {
                continue;
            }
            let mut open = locked.open(*database, key).await?;
            open.check_kinds().await?;
            for (_, element) in of_key {
                if let Some(element) = element {
                    open.load_checked(element).await?;
                }
            }
            open.close().await?;
            locked.commit().await?;
        }
        Ok(())
    }
}

impl OpenKey<'_> {
    /// Returns where the visit goes on.
    async fn settle(&mut self, visit: &Visit) -> Result<Option<u64>> {
        if !self.shadow.exists() {
            return Ok(None);
        }
        if !self.keys.local.scope().contains(self.db.keyspace(), self.key) {
            return self.discard(visit.cursor).await;
        }
        // A shard that was an epoch ahead has put the key into its own queue, not into this one.
        self.status.queued = self.status.queued.min(self.now);
        self.look_at_value().await?;
        // If the head has this deadline, all regions let the key expire without being told.
        if self.status.is_mixed || self.has_lapsed_early() || !self.has_passed(self.head.deadline())
        {
            self.record_lapse().await?;
        }
        let next = match self.status.is_mixed && !self.has_lapsed {
            true => Box::pin(self.settle_kinds()).await?.then_some(0),
            false => self.settle_cells(visit).await?,
        };
        self.save().await?;
        let is_queued = !visit.is_swept && self.status.queued > visit.began.settled();
        if next.is_none() && self.shadow.exists() && !is_queued {
            self.keys.queue_again(self.status.queued, &visit.name);
        }
        Ok(next)
    }

    async fn settle_cells(&mut self, visit: &Visit) -> Result<Option<u64>> {
        let (elements, next) = self.scan_cells(visit.cursor).await?;
        for element in &elements {
            self.load_checked(element).await?;
        }
        self.show().await?;
        if self.status.has_field_expiries && !self.has_lapsed {
            Box::pin(self.remove_settled_orphans()).await?;
        }
        for slot in &mut self.outbox.slots.list {
            // The stored cell must lose what a removal covers before the head forgets that.
            slot.is_changed |= slot.is_pruned | slot.cell.settle(self.now, &self.head);
            if slot.cell.is_settled(self.now) && !self.status.is_mixed {
                slot.cell = Cell::default();
                slot.is_changed = true;
            }
        }
        self.save_cells().await?;
        if next != 0 {
            return Ok(Some(next));
        }
        if visit.cursor == 0 {
            self.status.has_runs = self.slots().iter().any(|slot| slot.cell.has_live_runs());
        }
        self.head.settle(visit.began.min(self.now));
        self.status.note.clear();
        if self.shadow.cell_count() == 0 && self.head.is_settled(self.now) {
            self.shadow.set_head(&[]);
        }
        Ok(None)
    }

    /// Returns whether the visit goes on.
    async fn settle_kinds(&mut self) -> Result<bool> {
        self.check_kinds().await?;
        self.show().await?;
        let has_more = self.remove_other_kinds(self.now.known()).await?;
        Ok(has_more || !self.status.is_mixed)
    }

    /// Loads a cell whose kind has precedence over the shown one, if there is any.
    async fn check_kinds(&mut self) -> Result<()> {
        let shown = self.shown_kind();
        if self.status.is_mixed {
            let reach = Reach::Cells;
            self.gather(reach, 1, &|it| it.is_part_of_value() && Some(it.element.kind) > shown)
                .await?;
        }
        Ok(())
    }

    /// Loads a cell, and notes if the command that incremented it has stored another value.
    async fn load_checked(&mut self, element: &Element) -> Result<()> {
        let index = self.load(element).await?;
        if self.slot(index).cell.has_live_runs() {
            self.reveal(index).await?;
            self.compare(index).await?;
        }
        Ok(())
    }

    /// Removes the shadow of a key that is no longer shared.
    async fn discard(&mut self, cursor: u64) -> Result<Option<u64>> {
        let (elements, next) = self.scan_cells(cursor).await?;
        for element in &elements {
            self.set_cell(element, Cell::default()).await?;
        }
        self.save_cells().await?;
        if self.shadow.cell_count() == 0 {
            self.shadow.set_head(&[]);
        }
        self.shadow.save(self.batch);
        Ok(Some(next).filter(|next| *next != 0))
    }
}

fn have_one_key(first: &Refresh, second: &Refresh) -> bool {
    first.0 == second.0
}
