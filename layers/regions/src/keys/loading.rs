//! Brings the cells of an [`OpenKey`] into memory.
//!
//! The value is written only when the key is closed. Until then it has what the cells leave out.

use ferrokit_redis::Result;
use foldhash::HashMap;

use super::OpenKey;
use super::open::Loss;
use super::status::{cell_name, element_of};
use crate::crdt::wire::damaged;
use crate::crdt::{Bytes, Cell, Element, FieldExpiry, Kind};
use crate::state::Phase;
use crate::views::Scanned;

/// So many slots are searched one by one.
const SEARCHED_SLOTS: usize = 2;
pub(super) const PREFETCHED_CELLS: usize = 16;
const SCANNED_CELLS: usize = 128;

/// A cell in memory.
pub(super) struct Slot {
    pub(super) element: Element,
    pub(super) cell: Cell,
    /// The cell has a base, but the value was not asked whether it has the element.
    pub(super) is_guessed: bool,
    /// The stored cell has more, which the head covers.
    pub(super) is_pruned: bool,
    /// The shadow must get it.
    pub(super) is_changed: bool,
    /// The key may show another value.
    pub(super) is_stale: bool,
    /// Its place in the delta of the local changes.
    pub(super) sent: Option<usize>,
}

impl Slot {
    pub(super) fn note_change(&mut self, is_changed: bool) {
        self.is_changed |= is_changed;
        self.is_stale |= is_changed;
    }

    /// What the key is to show for a revealed cell.
    pub(super) fn value(&self) -> Option<Bytes> {
        if !self.element.is_expiry() {
            return self.cell.value();
        }
        FieldExpiry::of(&self.cell).filter(|it| it.deadline().is_some()).map(FieldExpiry::encode)
    }

    /// Whether it makes the key exist with its kind. The expiry of a field does not.
    pub(super) fn is_part_of_value(&self) -> bool {
        self.cell.is_live() && !self.element.is_expiry()
    }

    /// Whether its value is the one that it leaves out.
    pub(super) fn is_shown(&self) -> bool {
        self.cell.winner().is_some_and(|it| it.value.is_none()) && !self.cell.has_live_runs()
    }
}

/// Slots in the order in which they were loaded.
#[derive(Default)]
pub(super) struct Slots {
    pub(super) list: Vec<Slot>,
    indexes: Option<HashMap<Element, usize>>,
}

impl Slots {
    pub(super) fn clear(&mut self) {
        self.list.clear();
        self.indexes.iter_mut().for_each(HashMap::clear);
    }

    fn find(&self, element: &Element) -> Option<usize> {
        let first = self.list.iter().take(SEARCHED_SLOTS).position(|it| it.element == *element);
        first.or_else(|| self.indexes.as_ref()?.get(element).copied())
    }

    fn push(&mut self, slot: Slot) -> usize {
        let index = self.list.len();
        if index >= SEARCHED_SLOTS {
            self.indexes.get_or_insert_default().insert(slot.element.clone(), index);
        }
        self.list.push(slot);
        index
    }
}

/// Where a pass over the elements of a key goes on. An element may come twice.
#[derive(Debug, Default)]
pub(super) enum Walk {
    #[default]
    Loaded,
    Cells(u64),
    Value(Bytes),
    Done,
}

/// The elements that a [`Walk`] visits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    Cells,
    CellsAndBases,
}

impl OpenKey<'_> {
    /// The cell of an element, with its base and all values, after the removals of the head.
    pub async fn cell(&mut self, element: &Element) -> Result<Cell> {
        let index = self.load(element).await?;
        self.reveal(index).await?;
        Ok(self.slot(index).cell.clone())
    }

    /// The value that the key showed for an element when it was opened.
    pub async fn shown_value(&mut self, element: &Element) -> Result<Option<Bytes>> {
        let index = self.load(element).await?;
        self.read_element(index).await
    }

    /// Replaces a cell, and so the element's value. A cell that is only a base is not stored.
    pub async fn set_cell(&mut self, element: &Element, cell: Cell) -> Result<()> {
        let index = self.load(element).await?;
        self.is_changed |= self.shadow.exists();
        self.status.has_runs |= cell.has_live_runs();
        let slot = self.slot(index);
        slot.cell = cell;
        slot.is_guessed = false;
        slot.is_changed = true;
        self.compare(index).await
    }

    /// Some elements that have a stored cell, and the next cursor. 0 is the start and the end.
    pub async fn scan_cells(&mut self, cursor: u64) -> Result<(Vec<Element>, u64)> {
        self.scan_some_cells(cursor, SCANNED_CELLS).await
    }

    /// Some elements of the shown value. The first cursor is empty.
    pub async fn scan_value(&mut self, cursor: &[u8]) -> Result<Scanned> {
        match self.shown_kind() {
            Some(kind) => self.views.of(kind).scan(&mut self.db, self.key, cursor).await,
            None => Ok(Scanned::default()),
        }
    }

    pub(super) async fn scan_some_cells(
        &mut self,
        cursor: u64,
        count: usize,
    ) -> Result<(Vec<Element>, u64)> {
        let mut found = Vec::new();
        let next =
            self.shadow.scan(cursor, count, &mut |name, _| found.push(element_of(name))).await?;
        let elements: Option<_> = found.into_iter().collect();
        Ok((elements.ok_or_else(|| damaged("the name of a cell"))?, next))
    }

    /// The next elements of a pass, or `None` after its end.
    pub(super) async fn walk(
        &mut self,
        walk: &mut Walk,
        reach: Reach,
    ) -> Result<Option<Vec<Element>>> {
        self.db.store().pause().await;
        match (&*walk, self.shown_kind()) {
            (Walk::Loaded, _) => {
                *walk = Walk::Cells(0);
                Ok(Some(self.slots().iter().map(|slot| slot.element.clone()).collect()))
            }
            (Walk::Cells(cursor), _) => {
                let (elements, next) = self.scan_cells(*cursor).await?;
                *walk = if next == 0 { Walk::Value(Bytes::new()) } else { Walk::Cells(next) };
                Ok(Some(elements))
            }
            (Walk::Value(cursor), Some(kind)) if reach == Reach::CellsAndBases => {
                let Scanned { elements, next } = self.scan_value(cursor).await?;
                *walk = next.map_or(Walk::Done, Walk::Value);
                Ok(Some(elements.into_iter().map(|(name, _)| Element { kind, name }).collect()))
            }
            _ => Ok(None),
        }
    }

    /// Loads the cells that are wanted, until about `count_max` more are in memory. Returns whether
    /// those were all.
    pub(super) async fn gather(
        &mut self,
        reach: Reach,
        count_max: usize,
        is_wanted: &(dyn Fn(&Slot) -> bool + Sync),
    ) -> Result<bool> {
        let end = self.slots().len().saturating_add(count_max);
        let mut walk = Walk::Cells(0);
        while let Some(elements) = self.walk(&mut walk, reach).await? {
            if self.slots().len() >= end {
                return Ok(false);
            }
            for element in &elements {
                self.load_if(element, is_wanted).await?;
            }
        }
        Ok(true)
    }

    /// All elements of a hash or a sorted set that has fewer than its shadow has cells, as a lock
    /// with changing owners does. No other cell is live. `kind` is that of the value.
    pub(super) async fn few_elements(
        &mut self,
        kind: Option<Kind>,
    ) -> Result<Option<Vec<Element>>> {
        let is_table = |kind: &Kind| matches!(kind, Kind::Hash | Kind::SortedSet);
        let cells = self.shadow.cell_count();
        let shows_all = !self.status.is_mixed && self.keys.local.phase() == Phase::Live;
        let Some(kind) = kind.filter(is_table).filter(|_| shows_all && cells > 1) else {
            return Ok(None);
        };
        let Scanned { elements, next } =
            self.views.of(kind).scan(&mut self.db, self.key, &[]).await?;
        // An empty one has expired, and its cells may be live.
        let are_few = next.is_none() && (1..cells).contains(&(elements.len() as u64));
        Ok(are_few.then(|| elements.into_iter().map(|(name, _)| Element { kind, name }).collect()))
    }

    pub(super) fn slots(&self) -> &[Slot] {
        &self.outbox.slots.list
    }

    pub(super) fn slot(&mut self, index: usize) -> &mut Slot {
        &mut self.outbox.slots.list[index]
    }

    /// Returns the index of an element's slot.
    pub(super) async fn load(&mut self, element: &Element) -> Result<usize> {
        if let Some(index) = self.outbox.slots.find(element) {
            self.prune(index);
            return Ok(index);
        }
        let slot = self.read_slot(element).await?;
        Ok(self.outbox.slots.push(slot))
    }

    /// Like [`load`](Self::load), but a slot that is not wanted takes no memory.
    pub(super) async fn load_if(
        &mut self,
        element: &Element,
        is_wanted: &(dyn Fn(&Slot) -> bool + Sync),
    ) -> Result<Option<usize>> {
        if let Some(index) = self.outbox.slots.find(element) {
            self.prune(index);
            return Ok(is_wanted(self.slot(index)).then_some(index));
        }
        let slot = self.read_slot(element).await?;
        Ok(is_wanted(&slot).then(|| self.outbox.slots.push(slot)))
    }

    /// Applies the new removals of the head to a slot.
    pub(super) fn prune(&mut self, index: usize) {
        if self.loss != Loss::None {
            let slot = &mut self.outbox.slots.list[index];
            slot.is_stale |= slot.cell.drop_covered(&self.head);
        }
    }

    /// Gives a cell the value that it leaves out.
    pub(super) async fn reveal(&mut self, index: usize) -> Result<()> {
        if self.slot(index).cell.is_hidden() {
            let shown = self.read_element(index).await?;
            let cell = &mut self.slot(index).cell;
            match shown {
                Some(value) => cell.reveal(&value),
                None => cell.assignments.retain(|it| it.value.is_some()),
            }
        }
        self.slot(index).is_guessed = false;
        Ok(())
    }

    /// Finds out whether the key shows the value of a revealed cell.
    pub(super) async fn compare(&mut self, index: usize) -> Result<()> {
        let shown = self.read_element(index).await?;
        let slot = self.slot(index);
        slot.is_stale = slot.value() != shown;
        Ok(())
    }

    async fn read_element(&mut self, index: usize) -> Result<Option<Bytes>> {
        let element = &self.outbox.slots.list[index].element;
        if self.shown_kind() != Some(element.kind) {
            return Ok(None);
        }
        self.views.of(element.kind).get(&mut self.db, self.key, &element.name).await
    }

    async fn read_slot(&mut self, element: &Element) -> Result<Slot> {
        let may_have_base =
            self.has_bases && self.shown_kind() == Some(element.kind) && self.loss != Loss::All;
        let stored = self.shadow.get(&cell_name(element)).await?;
        let is_guessed = stored.is_none() && may_have_base;
        let mut cell = match stored {
            Some(stored) => Cell::decode(stored)?,
            None if is_guessed => Cell::base(self.base_epoch, None),
            None => Cell::default(),
        };
        // The epoch of a joiner can go back. Its old removals must spare the increments since then.
        let is_newer =
            self.head.floor() >= self.now && cell.runs.iter().any(|it| it.born == self.now);
        let is_pruned = !is_newer && cell.drop_covered(&self.head);
        let is_stale = is_pruned && self.loss != Loss::None;
        let element = element.clone();
        Ok(Slot { element, cell, is_guessed, is_pruned, is_changed: false, is_stale, sent: None })
    }
}
