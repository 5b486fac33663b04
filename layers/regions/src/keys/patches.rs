//! Sends the edit of a long string as a *patch* of the value before it.
//!
//! A patch is an assignment like any other, but only the log has it in this form. Its element has a
//! name, which that of a string lacks, and its value is:
//!
//! ```text
//! patch = time writer epoch (offset bytes)*      the stamp is that of the predecessor
//! ```
//!
//! A receiver that lacks the predecessor asks for a merge, which brings the whole string. So no patch
//! is made during a merge, or while another region writes the key too. The patch of a new string has
//! no predecessor, and only saves the zeros between its ranges.

use std::sync::Arc;

use ferrokit_engine::Error;
use ferrokit_redis::Result;
use ferrokit_redis::changes::{Change, Item};
use ferrokit_redis::integer::parse_integer;

use super::OpenKey;
use super::loading::Slot;
use super::open::Loss;
use crate::crdt::wire::{Reader, damaged, put_bytes, put_number};
use crate::crdt::{Bytes, Cell, Delta, Element, Epoch, Kind, Rank, Stamp, Time, Writer};
use crate::state::Phase;

const PATCH_NAME: &[u8] = b"p";
/// A shorter string is not worth the risk of a merge.
const PATCHED_BYTES_MIN: usize = 4 << 10;
/// The predecessor of a new string. An earlier release does not find it, and so asks for a merge.
const NOTHING: Stamp = Stamp { time: Time(0), writer: Writer(1), epoch: Epoch(u64::MAX) };

struct Patch<'a> {
    predecessor: Stamp,
    ranges: Vec<(usize, &'a [u8])>,
}

impl OpenKey<'_> {
    /// Captures edits of a string as a patch. Returns `false` if they need the whole string.
    pub(super) async fn capture_patch(
        &mut self,
        changes: &[Change<'_>],
        is_new: bool,
    ) -> Result<bool> {
        let Some(ranges) = changes.iter().map(range_of).collect() else { return Ok(false) };
        if !self.may_patch() || !is_new && self.db.strlen(self.key).await? < PATCHED_BYTES_MIN {
            return Ok(false);
        }
        let index = self.load(&string()).await?;
        let Slot { cell, sent, .. } = &self.slots()[index];
        if cell.has_live_runs() || sent.is_some() {
            return Ok(false);
        }
        let predecessor = match cell.winner() {
            _ if is_new => NOTHING,
            Some(winner) => winner.stamp,
            None => Stamp::base(self.base_epoch),
        };
        let patch = Patch { predecessor, ranges }.encode();
        let stamp = self.stamp();
        let slot = self.slot(index);
        let delta = slot.cell.assign(stamp, Rank::Normal, patch);
        slot.cell.hide();
        slot.is_changed = true;
        self.sent.push((Element { name: PATCH_NAME.into(), ..string() }, delta));
        Ok(true)
    }

    /// Turns the patches of a delta into assignments. Returns `false` if a predecessor is missing.
    pub(super) async fn resolve_patches(&mut self, delta: &mut Delta) -> Result<bool> {
        for (element, cell) in &mut delta.cells {
            if is_patch(element) {
                *element = string();
                if !self.resolve_patch(cell).await? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn may_patch(&self) -> bool {
        let local = &self.keys.local;
        let mut writes = self.head.writes.iter().map(|write| write.stamp);
        writes.all(|stamp| stamp.writer == local.writer() || stamp.is_known(self.now))
            && !self.status.is_mixed
            && Arc::strong_count(&self.keys.exports) == 1
            && local.phase() == Phase::Live
    }

    async fn resolve_patch(&mut self, arriving: &mut Cell) -> Result<bool> {
        let Some(mut assignment) = arriving.assignments.pop() else { return Ok(true) };
        let encoded = assignment.value.take().unwrap_or_default();
        let patch = Patch::decode(&encoded).ok_or_else(|| damaged("a patch"))?;
        let stamp = assignment.stamp;
        let index = self.load(&string()).await?;
        let slot = &self.slots()[index];
        let is_there = slot.cell.assignments.iter().any(|it| is_same_change(it.stamp, stamp));
        if is_there || self.has_lapsed || slot.cell.removal.covers(stamp) || self.head.covers(stamp)
        {
            return Ok(true);
        }
        let bytes_max = self.db.store().engine().capabilities().max_value_bytes;
        if patch.end() > bytes_max {
            let why = format!("a string of this region may have up to {bytes_max} bytes");
            return Err(Error::invalid("regions", why).with_key(self.key).into());
        }
        if patch.predecessor == NOTHING {
            assignment.value = Some(patch.apply(Bytes::new()));
            arriving.assignments.push(assignment);
            return Ok(true);
        }
        let Some(at) = self.find_predecessor(&slot.cell, patch.predecessor, stamp) else {
            return Ok(false);
        };
        // The sender may allow its commands longer strings.
        let fits = patch.end() <= self.db.store().string_bytes_max();
        if fits && slot.is_shown() && slot.cell.assignments.len() == 1 && self.loss == Loss::None {
            // The key then shows the new assignment, which therefore needs no value.
            for (offset, bytes) in &patch.ranges {
                self.db.set_range(self.key, *offset, bytes).await?;
            }
            self.slot(index).is_guessed = false;
        } else {
            self.reveal(index).await?;
            let old = self.slot(index).cell.assignments.get(at).and_then(|it| it.value.clone());
            let Some(old) = old else { return Ok(false) };
            assignment.value = Some(patch.apply(old));
        }
        arriving.assignments.push(assignment);
        Ok(true)
    }

    /// One of the two stores may have settled the predecessor, and so lost its stamp. Both then have
    /// all that was concurrent with it, so it is the winner.
    fn find_predecessor(&self, cell: &Cell, wanted: Stamp, patch: Stamp) -> Option<usize> {
        let winner = cell.winner()?.stamp;
        let is_settled = match wanted.is_base() {
            true => winner.is_settled(patch.epoch),
            false => winner.is_base() && wanted.is_settled(self.now),
        };
        let is_sure = !cell.has_live_runs() && self.keys.local.phase() == Phase::Live;
        let wanted = match is_settled && is_sure {
            true => winner,
            false => Some(wanted).filter(|it| !it.is_base())?,
        };
        cell.assignments.iter().position(|it| is_same_change(it.stamp, wanted))
    }
}

impl<'a> Patch<'a> {
    fn encode(&self) -> Bytes {
        let Stamp { time, writer, epoch } = self.predecessor;
        let mut out = Vec::new();
        [time.0, writer.0, epoch.0].into_iter().for_each(|number| put_number(&mut out, number));
        for (offset, bytes) in &self.ranges {
            put_number(&mut out, *offset as u64);
            put_bytes(&mut out, bytes);
        }
        out.into()
    }

    fn decode(encoded: &'a [u8]) -> Option<Self> {
        let mut reader = Reader(encoded);
        let predecessor = Stamp {
            time: Time(reader.number()?),
            writer: Writer(reader.number()?),
            epoch: Epoch(reader.number()?),
        };
        let mut ranges = Vec::new();
        while !reader.0.is_empty() {
            let offset = usize::try_from(reader.number()?).ok()?;
            ranges.push((offset, reader.bytes()?));
        }
        Some(Self { predecessor, ranges })
    }

    /// The length that it needs.
    fn end(&self) -> usize {
        let ends = self.ranges.iter().map(|(offset, bytes)| offset.saturating_add(bytes.len()));
        ends.max().unwrap_or(0)
    }

    fn apply(&self, mut string: Bytes) -> Bytes {
        for (offset, bytes) in &self.ranges {
            let end = offset + bytes.len();
            string.resize(end.max(string.len()), 0);
            string[*offset..end].copy_from_slice(bytes);
        }
        string
    }
}

pub(super) fn is_patch(element: &Element) -> bool {
    element.kind == Kind::String && !element.name.is_empty()
}

fn string() -> Element {
    Element { kind: Kind::String, name: Bytes::new() }
}

fn is_same_change(first: Stamp, second: Stamp) -> bool {
    first.time == second.time && first.writer == second.writer
}

fn range_of<'a>(change: &Change<'a>) -> Option<(usize, &'a [u8])> {
    match change.items().next().filter(|_| change.command == "setrange")? {
        Item::Put(offset, bytes) => Some((parse_integer(offset)?.try_into().ok()?, bytes)),
        _ => None,
    }
}
