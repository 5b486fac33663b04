//! Entry points for fuzz targets: the readers of untrusted bytes. With any input they return; they
//! never panic, hang or allocate by a length from the input.

use std::sync::Arc;

use ferrokit_engine::{Direction, Result};
use ferrokit_storage::OpenMode;
use ferrokit_storage::sim::SimMachine;

use crate::manifest;
use crate::records::key::StoredRange;
use crate::records::wal;
use crate::tables::sst::iter::TableIter;
use crate::tables::sst::{Table, TableContext};
use crate::tables::{LoadedBlocks, expect_loaded};

/// Opens a FerroSST image and reads all of it in both directions. Returns the number of versions
/// read.
///
/// # Errors
/// `Corruption`, `VersionTooNew`.
pub fn read_table(image: &[u8]) -> Result<usize> {
    let host = SimMachine::new(0).host();
    let file = host.fs.open("table", OpenMode::CreateNew)?;
    file.write_at(0, image.to_vec()).wait()?;
    let table = Table::open(file, 1, &Arc::new(TableContext::default()))?;
    let mut versions = 0;
    for direction in [Direction::Forward, Direction::Backward] {
        let range = StoredRange::all();
        let mut blocks = LoadedBlocks::default();
        let mut iter = TableIter::new(&table, &range, direction);
        expect_loaded(iter.start(&mut blocks))?;
        // A damaged index may contain a loop. A table cannot have more records than bytes.
        while iter.current().is_some() && versions <= 2 * image.len() {
            versions += 1;
            expect_loaded(iter.advance(&mut blocks))?;
        }
    }
    Ok(versions)
}

/// Reads a manifest image.
///
/// # Errors
/// `Corruption`, `VersionTooNew`.
pub fn read_manifest(image: &[u8]) -> Result<()> {
    manifest::parse(image)
}

/// Whether a record of the engine's log can be decoded.
pub fn read_log_record(record: &[u8]) -> bool {
    wal::decode(record).is_ok()
}
