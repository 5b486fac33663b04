//! Withdraws the increments within an array whose items a concurrent write has removed.
//!
//! They have no effect, but a later append of a similar item would get them. Only their writer can
//! tell them from increments whose items are still on their way.

use ferrokit_redis::Result;

use super::OpenKey;
use crate::crdt::{Cell, Delta, Element, Kind};
use crate::state::Phase;

impl OpenKey<'_> {
    /// Follows the join of a delta.
    pub(super) async fn withdraw_stray_sums(&mut self, delta: &Delta) -> Result<()> {
        if self.has_lapsed || self.keys.local.phase() != Phase::Live {
            return Ok(());
        }
        for (element, _) in delta.cells.iter().filter(|it| may_replace_array(it)) {
            let index = self.load(element).await?;
            let strays = self.slots()[index].cell.stray_sums(self.keys.local.writer());
            if !strays.is_empty() {
                let stamp = self.begin_repair();
                let withdrawal = self.slot(index).cell.withdraw_runs(stamp, &strays);
                self.send(index, withdrawal);
            }
        }
        Ok(())
    }
}

pub(super) fn may_replace_array((element, cell): &(Element, Cell)) -> bool {
    element.kind == Kind::Json && !(cell.assignments.is_empty() && cell.removal.is_empty())
}
