//! Turns data that the regions have never had into changes of the present epoch.
//!
//! The value counts, not the shadow. A lone region may have been in a later epoch than its source, and
//! then its old removals cover the writes since the copy began.
//!
//! An adopted change has a removal without stamps, which tells it from the write of a member.

use ferrokit_redis::Result;

use super::late::add_writes;
use super::visit::{Step, Walk};
use crate::crdt::{Assignment, Bytes, Cell, Head, Lifetime, Rank, Run, Stamp};
use crate::keys::OpenKey;
use crate::state::Heard;

/// Goes on with the adoption of a key.
pub(super) async fn advance(
    open: &mut OpenKey<'_>,
    walk: &mut Walk,
    step: &mut Step<'_>,
    heard: &Heard,
) -> Result<()> {
    let stamp = step.keys.local().stamp();
    if walk.is_at_start() {
        open.set_head(adopt_head(open, stamp, heard));
    }
    let mut head = open.head().clone();
    while let Some(element) = walk.next(open, step).await? {
        let cell = match open.shown_value(&element).await? {
            Some(value) => adopt_cell(open.cell(&element).await?, value, stamp, heard),
            None => Cell::default(),
        };
        step.charge(&element, &cell);
        add_writes(&mut head, &cell, stamp.epoch);
        open.set_cell(&element, cell).await?;
    }
    open.set_head(head);
    Ok(())
}

fn adopt_head(open: &OpenKey<'_>, stamp: Stamp, heard: &Heard) -> Head {
    let mut head = Head::default();
    let Some(shown) = open.shown() else { return head };
    head.write(stamp, shown.deadline);
    if open.head().lifetimes.iter().any(|it| !heard.covers(it.stamp.writer, it.stamp.time)) {
        head.lifetimes.push(Lifetime { stamp, deadline: shown.deadline });
        head.replaced_lifetimes.raise(stamp.epoch);
    }
    head
}

fn adopt_cell(mut old: Cell, value: Bytes, stamp: Stamp, heard: &Heard) -> Cell {
    if old.value().as_ref() != Some(&value) {
        old = Cell::base(stamp.epoch, Some(value));
    }
    let mut cell = Cell::default();
    // They become one new run, because the epoch of their birth may come again.
    let is_late = |run: &mut Run| run.is_live() && !heard.covers(run.last.writer, run.start);
    for run in old.runs.extract_if(.., is_late) {
        if let Some(amount) = run.live_amount() {
            cell.add(stamp, amount.into_owned());
        }
    }
    let Some(value) = old.value() else { return cell };
    let (stamp, rank) = match old.winner() {
        Some(it) if !heard.covers(it.stamp.writer, it.stamp.time) => {
            (Stamp { epoch: stamp.epoch, ..it.stamp }, it.rank)
        }
        _ => (stamp, Rank::Low),
    };
    cell.assignments.push(Assignment { stamp, rank, value: Some(value) });
    cell.removal.raise(stamp.epoch);
    cell
}
