//! Keeps the cell of a field and that of [its expiry](FieldExpiry) in step.
//!
//! A hash shows an expiry only while it has the field. A race can leave an expiry without its field,
//! which is an *orphan*. It counts again if a concurrent write brings the field back.

use ferrokit_redis::Result;
use foldhash::{HashMap, HashSet};

use super::OpenKey;
use super::loading::Slot;
use super::retraction::Retraction;
use crate::crdt::{Bytes, Cell, Delta, Element, FieldExpiry, Kind, Rank};
use crate::views::Operation;

impl OpenKey<'_> {
    /// Precedes a command's write of a field, so that a new field inherits no orphan. If the field
    /// keeps an expiry, the command assigns that again.
    pub(super) async fn remove_expiry_of(&mut self, field: &[u8]) -> Result<()> {
        let field = Element { kind: Kind::Hash, name: Bytes::from_slice(field) };
        let Some(expiry) = field.expiry() else { return Ok(()) };
        let is_earlier = |slot: &Slot| slot.cell.is_live() && slot.sent.is_none();
        if self.load_if(&expiry, &is_earlier).await?.is_some() {
            self.operate(Kind::Hash, Operation::Remove { name: expiry.name }).await?;
        }
        Ok(())
    }

    /// Makes the expiries of the stale fields stale too, because they may have been orphans.
    pub(super) async fn load_expiries(&mut self) -> Result<()> {
        let is_stored = |slot: &Slot| slot.cell.is_live() && !slot.cell.is_hidden();
        for index in 0..self.slots().len() {
            let slot = &self.slots()[index];
            if slot.is_stale
                && slot.is_part_of_value()
                && let Some(expiry) = slot.element.expiry()
                && let Some(found) = self.load_if(&expiry, &is_stored).await?
            {
                self.slot(found).is_stale = true;
            }
        }
        Ok(())
    }

    /// Removes the orphans that are about to settle, as a repair. A store that only dropped one would
    /// not remove it with its next write of the field, and another store may still have it then.
    pub(super) async fn remove_settled_orphans(&mut self) -> Result<()> {
        let mut repairs = Vec::new();
        for index in 0..self.slots().len() {
            let slot = &self.slots()[index];
            let is_due = slot.element.is_expiry() && slot.cell.is_settled(self.now);
            if is_due && slot.value().is_some() {
                let expiry = slot.element.clone();
                if self.shown_value(&expiry).await?.is_none() {
                    repairs.push(Operation::Remove { name: expiry.name });
                }
            }
        }
        self.repair_hash(repairs).await
    }

    /// Assigns again the fields that have expired in another region, if they have a longer life here.
    /// It precedes the join of the delta.
    pub(super) async fn rescue_fields(&mut self, delta: &Delta) -> Result<()> {
        let joined = self.head.clone().join(&delta.head);
        if self.shown_kind() != Some(Kind::Hash) || joined.deletes_more || joined.expires_more {
            return Ok(());
        }
        let arriving: HashMap<&Element, &Cell> =
            delta.cells.iter().map(|(element, cell)| (element, cell)).collect();
        let mut repairs = Vec::new();
        for (expiry, cell) in delta.cells.iter().filter(|it| is_expiration(it)) {
            if let Some(field) = expiry.expiring_field()
                && let Some(removal) = arriving.get(&field).filter(|it| !it.is_live())
                && self.outlives(expiry, cell).await?
                && let Some(value) = self.value_lost_by(&field, removal).await?
            {
                repairs.push(Operation::Assign { name: field.name, value, rank: Rank::Low });
            }
            self.db.store().pause().await;
        }
        self.status.has_rescued_fields |= !repairs.is_empty();
        self.repair_hash(repairs).await
    }

    /// Takes back the rescue of the fields that a command has removed or replaced elsewhere. That
    /// command meant the rescued value, but could not name its new stamp. It precedes the join.
    pub(super) async fn retract_fields(&mut self, delta: &Delta) -> Result<()> {
        if self.head.clone().join(&delta.head).deletes_more {
            return self.retract(Retraction::Key).await;
        }
        let expirations = delta.cells.iter().filter(|it| is_expiration(it));
        let expired: HashSet<_> = expirations.filter_map(|(it, _)| it.expiring_field()).collect();
        let mut removed = Vec::new();
        for (element, arriving) in &delta.cells {
            let is_field = element.kind == Kind::Hash && !element.is_expiry();
            let is_rescue = arriving.assignments.iter().any(|it| it.rank == Rank::Low);
            if is_field && !is_rescue && !expired.contains(element) {
                let index = self.load(element).await?;
                let is_news = self.slot(index).cell.removal.clone().join(&arriving.removal);
                removed.extend(is_news.then_some(element));
            }
            self.db.store().pause().await;
        }
        self.retract(Retraction::Elements(removed)).await
    }

    /// Whether an arriving expiration is news, and leaves an expiry that has not passed.
    async fn outlives(&mut self, expiry: &Element, arriving: &Cell) -> Result<bool> {
        let mut cell = self.cell(expiry).await?;
        let is_news = cell.join(arriving, &self.head).is_changed;
        Ok(is_news && FieldExpiry::of(&cell) > Some(FieldExpiry::At(self.db.now())))
    }

    /// The value of a field, if a removal takes all of it, or what was assigned. Increments that
    /// survive alone may be those of a new field, as in the next window of a rate limiter.
    async fn value_lost_by(&mut self, field: &Element, removal: &Cell) -> Result<Option<Bytes>> {
        let before = self.cell(field).await?;
        let mut after = before.clone();
        after.join(removal, &self.head);
        let is_lost = !after.is_live() || (before.winner().is_some() && after.winner().is_none());
        Ok(before.value().filter(|_| is_lost))
    }

    async fn repair_hash(&mut self, repairs: Vec<Operation>) -> Result<()> {
        if repairs.is_empty() { Ok(()) } else { self.repair_for_view(Kind::Hash, repairs).await }
    }
}

/// Whether a cell says that its field has expired.
pub(super) fn is_expiration((element, cell): &(Element, Cell)) -> bool {
    element.is_expiry() && FieldExpiry::has_passed_in(cell)
}
