//! Repairs for *orphans*: members of a document that arrive below an element which is no object.
//!
//! Each write assigns the objects above it with its own stamp. If the removal of such an object
//! covers that stamp, it came after the write, which it has only heard of through a third region.
//! Then the orphan is removed too. Otherwise the orphan has overtaken its object, as the parts of a
//! large merge can, and the object is assigned.

use ferrokit_redis::Result;
use ferrokit_redis::types::BRANCH;

use super::OpenKey;
use crate::crdt::{Cell, Element, Kind, Rank, Stamp};
use crate::views::{Operation, ancestors};

impl OpenKey<'_> {
    /// Afterwards all that is stale and live lies below objects.
    pub(super) async fn repair_orphans(&mut self) -> Result<()> {
        for index in 0..self.slots().len() {
            let slot = self.slot(index);
            if !slot.is_stale || slot.element.kind != Kind::Json || !slot.cell.is_live() {
                continue;
            }
            let repairs = self.repairs_of_member(index).await?;
            if !repairs.is_empty() {
                self.repair_for_view(Kind::Json, repairs).await?;
            }
            self.db.store().pause().await;
        }
        Ok(())
    }

    async fn repairs_of_member(&mut self, index: usize) -> Result<Vec<Operation>> {
        let member = self.slot(index).element.name.clone();
        let mut repairs = Vec::new();
        for name in ancestors(&member) {
            let above = self.load(&Element { kind: Kind::Json, name: name.into() }).await?;
            self.reveal(above).await?;
            let cell = &self.slots()[above].cell;
            if cell.winner().is_some_and(|it| it.value.as_deref() == Some(BRANCH)) {
                continue;
            }
            let is_covered = |stamp| cell.removal.covers(stamp) || self.head.covers(stamp);
            if live_stamps(&self.slots()[index].cell).all(is_covered) {
                return Ok(vec![Operation::Remove { name: member.clone() }]);
            }
            repairs.push(Operation::Assign {
                name: name.into(),
                value: BRANCH.into(),
                rank: Rank::High,
            });
        }
        Ok(repairs)
    }
}

fn live_stamps(cell: &Cell) -> impl Iterator<Item = Stamp> {
    let assigned = cell.assignments.iter().map(|it| it.stamp);
    let added = cell.runs.iter().filter(|run| run.is_live()).map(|run| run.last);
    assigned.chain(added)
}
