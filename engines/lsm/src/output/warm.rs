//! Cache warming: after a flush or a compaction, the blocks of a new table are cached if readers
//! used the same entries before. So reads do not become slower when a table is replaced.

use std::sync::Arc;

use ferrokit_engine::Result;

use crate::tables::sst::block::Block;
use crate::tables::sst::builder::HotBlock;
use crate::tables::sst::{BlockRef, Table};
use crate::tables::{BlockSource, LoadedBlocks, expect_loaded};
use crate::tree::Tree;

/// Caches these data blocks of a table, and the index partitions above them. Must be called before
/// readers see the table.
pub(crate) fn warm(tree: &Tree, table: &Arc<Table>, hot: &[HotBlock]) -> Result<()> {
    let mut blocks = LoadedBlocks::default();
    let mut fetch = |block_ref: &BlockRef<'_>| -> Result<Block<Vec<u8>>> {
        let block = expect_loaded(blocks.block(block_ref))?;
        table.locate_records(block_ref.position(), block.lend().bytes());
        tree.cache.insert_used(table.slots(), block_ref.position(), block.lend().bytes());
        Ok(block)
    };
    let mut partition: Option<(usize, Block<Vec<u8>>)> = None;
    for &HotBlock { partition: above, index } in hot {
        if !table.two_level_index {
            table.child_of_top(index).map(|block_ref| fetch(&block_ref)).transpose()?;
            continue;
        }
        if partition.as_ref().is_none_or(|(at, _)| *at != above) {
            let fetched =
                table.child_of_top(above).map(|block_ref| fetch(&block_ref)).transpose()?;
            partition = fetched.map(|block| (above, block));
        }
        let block_ref =
            partition.as_ref().and_then(|(at, it)| table.child_of_partition(*at, it.lend(), index));
        block_ref.map(|block_ref| fetch(&block_ref)).transpose()?;
    }
    Ok(())
}
