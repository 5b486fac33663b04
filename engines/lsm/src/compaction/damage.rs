//! Records the damaged blocks that a compaction has passed as [holes].

use std::sync::Arc;

use ferrokit_engine::Result;

use crate::lookup::spare_newer_versions;
use crate::tables::holes::{self, saved_filter};
use crate::tables::sst::hole::{Hole, HoleFilter};
use crate::tables::{LoadedBlocks, expect_loaded};
use crate::tree::Tree;

/// Adds the holes that a compaction has met to the tree, durably. Blocks.
pub(super) fn record_holes(tree: &Tree, found: Vec<Hole>) -> Result<()> {
    if found.is_empty() {
        return Ok(());
    }
    // The manifest lock protects changes of the table set.
    let _manifest = tree.lock_manifest();
    let mut table_set = Arc::clone(&tree.view.load().table_set);
    let mut holes = table_set.holes.to_vec();
    for mut hole in found {
        if holes.iter().any(|known| known.contains(&hole)) {
            continue;
        }
        let mut blocks = LoadedBlocks::passing_damage();
        expect_loaded(spare_newer_versions(&hole, &table_set, &mut blocks))?;
        if let Some(sibling) = holes.iter().find(|known| known.table == hole.table) {
            hole.filter = sibling.filter.clone();
        } else if let HoleFilter::OfTable(table) = &hole.filter {
            hole.filter = saved_filter(&table.read_filter()?).unwrap_or(HoleFilter::Absent);
        }
        holes.push(hole);
    }
    holes::write(&*tree.host.fs, &tree.config.directory, &holes)?;
    Arc::make_mut(&mut table_set).holes = holes.into();
    let before = tree.change_view(&tree.lock_writer_only(), |view| view.table_set = table_set);
    drop(before);
    Ok(())
}
