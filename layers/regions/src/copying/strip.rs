//! What a prepared key keeps of its own state, and the note that says how far it has come.

use ferrokit_redis::Result;

use super::visit::Step;
use crate::crdt::{Cell, Element, Epoch, Head, Removal, Run};
use crate::keys::OpenKey;
use crate::state::Copying;

/// How far a copy has come with a key. Its note is this byte, and the copy's id.
#[derive(Debug, Clone, Copy)]
pub(super) enum Note {
    Prepared,
    Copied,
}

impl Note {
    pub(super) fn is_reached(self, open: &OpenKey<'_>, copying: &Copying) -> bool {
        matches!(open.note(), [note, id @ ..] if *note >= self as u8 && id == copying.id.to_le_bytes())
    }

    pub(super) fn set(self, open: &mut OpenKey<'_>, copying: &Copying) {
        let mut note = [self as u8; 9];
        note[1..].copy_from_slice(&copying.id.to_le_bytes());
        open.set_note(&note);
    }
}

/// Drops the known epochs and the expiries. The store may have lacked the key only for being outdated.
pub(super) fn strip_head(head: &Head, now: Epoch) -> Head {
    let mut head = Head { expired: Removal::default(), ..head.clone() };
    head.strip_known(now);
    // Without its successor, this removal would make the source's key immortal.
    if head.lifetimes.is_empty() {
        head.replaced_lifetimes = Removal::default();
    }
    head
}

/// Drops the known epochs, and what an expiry or a dropped adoption has left.
pub(super) fn strip_cell(cell: &mut Cell, head: &Head, now: Epoch) {
    let is_commanded = !cell.removal.seen.is_empty() || cell.removal.epoch <= head.deleted.epoch;
    if !is_commanded && cell.assignments.iter().all(|it| it.stamp.is_known(now)) {
        cell.removal = Removal::default();
        cell.runs.retain(Run::is_live);
    }
    cell.strip_known(now);
}

/// Strips an element that the source does not have.
pub(super) async fn strip_element(
    open: &mut OpenKey<'_>,
    element: &Element,
    step: &mut Step<'_>,
) -> Result<()> {
    let mut cell = open.cell(element).await?;
    step.charge(element, &cell);
    strip_cell(&mut cell, open.head(), step.keys.local().epoch());
    open.set_cell(element, cell).await
}
