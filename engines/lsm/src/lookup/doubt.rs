//! Reading around [holes](Hole): which versions are in doubt.

use ferrokit_engine::Direction;
use ferrokit_primitives::sort;

use super::merge::MergeIter;
use crate::tables::sst::hole::Hole;
use crate::tables::{BlockSource, Fault, Found, TableSet};

/// Returns the version that a reader at `sequence` has found in the tables or, if that is in
/// doubt, one whose value cannot be read.
#[cold]
pub(super) fn unless_in_doubt<'a>(
    holes: &'a [Hole],
    key: &[u8],
    found: Option<Found<'a>>,
    sequence: u64,
) -> Option<Found<'a>> {
    let version = found.map_or(0, |found| found.sequence);
    let doubting = holes.iter().filter(|hole| hole.doubts(key, version, sequence));
    doubting.max_by_key(|hole| hole.sequence_max).map(Found::in_hole).or(found)
}

/// Sets [`Hole::spared`], unless it is set. The damaged table is in `tables`.
pub(crate) fn spare_newer_versions(
    hole: &Hole,
    tables: &TableSet,
    blocks: &mut impl BlockSource,
) -> Result<(), Fault> {
    if hole.spared.get().is_some() {
        return Ok(());
    }
    let damaged = tables.tables().find(|(_, table)| table.id() == hole.table);
    let damaged_level = damaged.map_or(0, |(level, _)| level);
    let higher = tables.filtered(|level, table| {
        level < damaged_level && table.properties().sequence_min <= hole.sequence_max
    });
    let range = hole.range(0);
    let mut versions = MergeIter::new(std::iter::empty(), &higher, &range, Direction::Forward);
    let mut spared = Vec::new();
    versions.start(blocks)?;
    while let Some((key, found)) = versions.current() {
        if found.sequence <= hole.sequence_max && hole.may_hold(key) {
            spared.push(found.sequence);
        }
        versions.advance(blocks)?;
    }
    sort::ascending(&mut spared);
    spared.dedup();
    hole.spared.get_or_init(|| spared);
    Ok(())
}
