//! Adopts a list that the source has too. Here the names of elements do not tell what is the same:
//! lists from before they were shared all have the same names, and other lists never have.

use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_redis::Result;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::visit::Step;
use crate::crdt::{Bytes, Cell, Element, Kind};
use crate::keys::OpenKey;
use crate::views::displaced_list_name;

/// What the parts so far have shown of the source's list.
#[derive(Debug, Default)]
pub(super) struct SourceList {
    digest: u64,
    /// Whether the store's own list had one of its names.
    is_related: AtomicBool,
}

impl SourceList {
    /// Notes the next element.
    pub(super) fn add(&mut self, cell: &Cell) {
        self.digest = cell.value().map_or(self.digest, |it| xxh3_64_with_seed(&it, self.digest));
    }

    /// Gives the store's own element another name, if the source has another element by this one.
    pub(super) async fn make_room(
        &self,
        open: &mut OpenKey<'_>,
        element: &Element,
        own: &mut Cell,
        source: &Cell,
    ) -> Result<()> {
        let Some(value) = own.value() else { return Ok(()) };
        self.is_related.store(true, Ordering::Relaxed);
        // An earlier attempt may have left a base of the source here.
        let is_own = is_adopted(own) && own.winner().is_some_and(|it| !it.stamp.is_base());
        if is_own
            && source.value().is_some_and(|it| it != value)
            && let Some(name) = displaced_list_name(&element.name, &value)
        {
            open.set_cell(&Element { kind: Kind::List, name }, std::mem::take(own)).await?;
        }
        Ok(())
    }
}

/// Finds out whether the elements that the source has not sent repeat its list.
#[derive(Debug, Clone, Default)]
pub(super) struct Comparison {
    cursor: Bytes,
    digest: u64,
    outcome: Option<bool>,
}

impl Comparison {
    /// Returns the answer, or `None` if the step is full.
    pub(super) async fn advance(
        &mut self,
        open: &mut OpenKey<'_>,
        step: &mut Step<'_>,
        source: &SourceList,
        is_received: &(dyn Fn(&Element) -> bool + Sync),
    ) -> Result<Option<bool>> {
        let is_list = open.shown().is_some_and(|shown| shown.kind == Kind::List);
        if !is_list || source.is_related.load(Ordering::Relaxed) {
            return Ok(Some(false));
        }
        while self.outcome.is_none() && step.has_room() {
            let scanned = open.scan_value(&self.cursor).await?;
            for (name, value) in scanned.elements {
                let element = Element { kind: Kind::List, name };
                step.charge(&element, &Cell::default());
                if !is_received(&element) && is_adopted(&open.cell(&element).await?) {
                    self.digest = xxh3_64_with_seed(&value, self.digest);
                }
            }
            match scanned.next {
                Some(next) => self.cursor = next,
                None => self.outcome = Some(self.digest == source.digest),
            }
        }
        Ok(self.outcome)
    }
}

/// Whether no client has written the element since the adoption.
pub(super) fn is_adopted(cell: &Cell) -> bool {
    cell.removal.seen.is_empty()
}
