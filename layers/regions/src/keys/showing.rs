//! Brings the value of an [`OpenKey`] up to date with its head and its cells.

use ferrokit_redis::keys::ExpireConditions;
use ferrokit_redis::{Event, EventClass, Result};
use smallvec::SmallVec;

use super::loading::{Reach, Slot};
use super::open::Loss;
use super::{OpenKey, Shown};
use crate::crdt::wire::damaged;
use crate::crdt::{Bytes, FieldExpiry, Kind};
use crate::views::{Operation, Update};

/// A value that loses more elements is built anew, because new pages need not fit into one batch.
const REMOVED_BY_NAME_MAX: usize = 256;
/// A repair of a view may call for another one, at most for each level of a document.
const VIEW_REPAIRS_MAX: usize = 1024;

impl OpenKey<'_> {
    pub(super) async fn show(&mut self) -> Result<()> {
        if self.has_lapsed {
            return Ok(());
        }
        let has_elements = self.shown.is_some() || self.top_kind().is_some();
        if has_elements && self.has_passed(self.head.deadline()) {
            Box::pin(self.expire_writers()).await?;
        }
        if self.loss == Loss::Unknown && self.shown.is_some() {
            Box::pin(self.find_losses()).await?;
        }
        self.write_value().await?;
        if self.status.is_mixed && self.shown.is_none() {
            Box::pin(self.show_other_kind()).await?;
        }
        self.status.kind = self.shown_kind();
        if self.shown.is_some_and(|shown| shown.deadline != self.head.deadline()) {
            Box::pin(self.write_deadline()).await?;
        }
        Ok(())
    }

    /// Loads all live cells, so that the value is built anew.
    pub(super) async fn gather_survivors(&mut self, reach: Reach) -> Result<()> {
        self.gather(reach, usize::MAX, &|slot| slot.cell.is_live()).await?;
        self.loss = Loss::All;
        Ok(())
    }

    /// Loads the elements that the head's new removals affect, or else those that survive.
    async fn find_losses(&mut self) -> Result<()> {
        let loses_bases = self.has_bases && self.head.floor() >= self.base_epoch;
        let keeps_bases = self.head.floor() < self.now.settled();
        let is_stale = |slot: &Slot| slot.is_stale;
        if !loses_bases && let Some(elements) = self.few_elements(self.shown_kind()).await? {
            for element in &elements {
                self.load_if(element, &is_stale).await?;
                // The hash does not show an expiry that has no deadline.
                if let Some(expiry) = element.expiry().filter(|_| self.status.has_field_expiries) {
                    self.load_if(&expiry, &is_stale).await?;
                }
            }
            return Ok(());
        }
        // A stream would lose its consumers, which are local.
        if self.shown_kind() == Some(Kind::Stream) || keeps_bases {
            let reach = if loses_bases { Reach::CellsAndBases } else { Reach::Cells };
            self.gather(reach, usize::MAX, &is_stale).await?;
        } else if loses_bases || !self.gather(Reach::Cells, REMOVED_BY_NAME_MAX, &is_stale).await? {
            self.gather_survivors(Reach::Cells).await?;
        }
        Ok(())
    }

    async fn show_other_kind(&mut self) -> Result<()> {
        self.gather_survivors(Reach::Cells).await?;
        self.write_value().await
    }

    /// The kind with precedence among the loaded cells.
    fn top_kind(&self) -> Option<Kind> {
        self.slots().iter().filter(|it| it.is_part_of_value()).map(|it| it.element.kind).max()
    }

    async fn write_value(&mut self) -> Result<()> {
        (0..self.slots().len()).for_each(|index| self.prune(index));
        let is_contested = self.shown.is_some() || self.status.is_mixed;
        if self.loss != Loss::All && is_contested && self.top_kind() > self.shown_kind() {
            Box::pin(self.gather_survivors(Reach::CellsAndBases)).await?;
        }
        let is_anew = self.loss == Loss::All;
        self.reveal_needed(is_anew).await?;
        let kind = self.shown_kind().filter(|_| !is_anew).or(self.top_kind());
        self.status.is_mixed &= !is_anew;
        for slot in &mut self.outbox.slots.list {
            let is_other = Some(slot.element.kind) != kind && slot.cell.is_live();
            self.status.is_mixed |= is_other && slot.is_part_of_value();
            // The shadow must get the value that the key no longer shows.
            slot.is_changed |= is_other && is_anew;
        }
        if is_anew {
            self.loss = Loss::Loaded;
            let is_overwritten = kind == Some(Kind::String) && kind == self.shown_kind();
            if let Some(shown) = self.shown.filter(|_| !is_overwritten) {
                Box::pin(self.remove_value(shown.kind, kind.is_none())).await?;
            }
        }
        match kind {
            Some(kind) => self.put_elements(kind).await,
            None => Ok(()),
        }
    }

    /// Reads the values that are about to be displaced. Afterwards the stale slots are those to put.
    async fn reveal_needed(&mut self, is_anew: bool) -> Result<()> {
        for index in 0..self.slots().len() {
            let slot = self.slot(index);
            slot.is_stale &= !slot.is_shown() || slot.is_guessed;
            if is_anew || slot.is_stale {
                self.reveal(index).await?;
                self.db.store().pause().await;
            }
            if is_anew {
                let slot = self.slot(index);
                slot.is_stale = slot.cell.is_live();
            }
        }
        Ok(())
    }

    async fn remove_value(&mut self, kind: Kind, stays_absent: bool) -> Result<()> {
        self.views.of(kind).clear(&mut self.db, self.key).await?;
        self.db.remove(self.key).await?;
        self.shown = None;
        if stays_absent {
            let event = match self.is_expiring {
                true => Event::new(EventClass::EXPIRED, "expired"),
                false => Event::generic("del"),
            };
            self.db.happened(event, self.key);
        }
        Ok(())
    }

    async fn put_elements(&mut self, kind: Kind) -> Result<()> {
        if kind == Kind::Json {
            Box::pin(self.repair_orphans()).await?;
        } else if kind == Kind::Hash && self.status.has_field_expiries {
            Box::pin(self.load_expiries()).await?;
        }
        for _ in 0..VIEW_REPAIRS_MAX {
            let updates = self.take_updates(kind);
            if updates.is_empty() {
                return Ok(());
            }
            let repairs = self.views.of(kind).put(&mut self.db, self.key, &updates).await?;
            let is_expiry = FieldExpiry::field_in(&updates[0].name).is_some();
            if kind <= Kind::Hash && updates[0].value.is_some() && !is_expiry {
                // The outcome needs no read: only a string loses its deadline.
                let kept = self.shown.filter(|_| kind != Kind::String);
                self.shown = kept.or(Some(Shown { kind, deadline: None }));
            } else {
                self.read_shown().await?;
            }
            if !repairs.is_empty() {
                Box::pin(self.repair_for_view(kind, repairs)).await?;
            }
        }
        Err(damaged("the structure of a shared value"))
    }

    fn take_updates(&mut self, kind: Kind) -> SmallVec<[Update; 1]> {
        let mut updates = SmallVec::new();
        for slot in self.outbox.slots.list.iter_mut().filter(|it| it.element.kind == kind) {
            if std::mem::take(&mut slot.is_stale) {
                updates.push(Update {
                    name: Bytes::from_slice(&slot.element.name),
                    value: slot.value(),
                });
            }
        }
        updates
    }

    pub(super) async fn repair_for_view(
        &mut self,
        kind: Kind,
        repairs: Vec<Operation>,
    ) -> Result<()> {
        let deadline = self.head.deadline();
        let only_removes = repairs.iter().all(|it| matches!(it, Operation::Remove { .. }));
        self.begin_repair();
        for operation in repairs {
            self.operate(kind, operation).await?;
        }
        if !only_removes {
            let stamp = self.stamp();
            self.head.write(stamp, deadline);
        }
        Ok(())
    }

    async fn write_deadline(&mut self) -> Result<bool> {
        match self.head.deadline() {
            Some(at) => self.db.expire(self.key, at, ExpireConditions::default()).await,
            None => self.db.persist(self.key).await,
        }
    }
}
