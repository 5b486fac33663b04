//! Compressed pages in local segments.
//!
//! ```text
//! slot = "FKHLPAGE" chunks(8) end* block* hole          little-endian
//! end  = among the records(4) in the slot(4)
//! ```
//! A *chunk* has whole records, and is stored as one block of storage's codec. The ends are also in
//! memory and in the checkpoint, so a record takes one read. Only a repair needs those in the slot.

mod reading;
pub(crate) mod table;

use std::ops::Range;

use ferrokit_engine::Result;
use ferrokit_storage::{BlockCodec, BlockContext, Compression};

use self::table::{Boundary, ChunkTable};
use super::image::record_bytes;
use super::segment::Layout;

/// A chunk ends with the record that takes it to this length. Longer chunks compress better, and
/// make each read dearer.
const CHUNK_BYTES: usize = 4000;
/// From half of that on, it also ends with so many records. Short ones take long to decompress.
const CHUNK_RECORDS: usize = 32;
/// One in so many chunks is compressed first, to see whether the page is worth it.
const SAMPLED_PARTS: usize = 64;
/// A page must shrink by one part in so many, and by a block of the file system.
const SAVED_PARTS: usize = 3;
const SAVED_BYTES_MIN: usize = 4096;
/// A page of short records must shrink by half. Its table is twice as large, and the read of one record
/// decodes dozens, which costs a cold read a third more CPU time.
const SAVED_PARTS_OF_SHORT_RECORDS: usize = 2;

/// Compresses pages with one algorithm, and reads those of all.
#[derive(Clone)]
pub(crate) struct PageCodec {
    blocks: BlockCodec,
    compression: Compression,
    layout: Layout,
}

impl PageCodec {
    /// # Errors
    /// `Unsupported` for an algorithm without its cargo feature.
    pub(crate) fn new(compression: Compression, layout: Layout) -> Result<Self> {
        Ok(Self {
            blocks: BlockCodec::new(compression, layout.page_bytes as usize)?,
            compression,
            layout,
        })
    }

    /// Returns the bytes for a page's slot. They are its records, unless compression pays.
    pub(super) fn encode(
        &self,
        page: u64,
        records: Vec<u8>,
    ) -> Result<(Vec<u8>, Option<ChunkTable>)> {
        if self.compression == Compression::None {
            return Ok((records, None));
        }
        let chunks = cut(&records);
        if !self.seems_to_pay(&records, &chunks)? {
            return Ok((records, None));
        }
        let mut slot = Vec::with_capacity(records.len());
        slot.resize(ChunkTable::header_bytes(chunks.len()), 0);
        let mut ends = Vec::with_capacity(chunks.len());
        for chunk in chunks {
            self.blocks.encode(
                self.context("", page, slot.len()),
                &records[chunk.clone()],
                &mut slot,
            )?;
            ends.push(Boundary { plain: chunk.end as u32, stored: slot.len() as u32 });
        }
        if slot.len() + SAVED_BYTES_MIN > records.len() {
            return Ok((records, None));
        }
        let table = ChunkTable(ends.into());
        let header = table.header();
        slot[..header.len()].copy_from_slice(&header);
        Ok((slot, Some(table)))
    }

    fn seems_to_pay(&self, records: &[u8], chunks: &[Range<usize>]) -> Result<bool> {
        let mut stored = Vec::new();
        let mut plain_bytes = 0;
        for chunk in chunks.iter().step_by(SAMPLED_PARTS) {
            // Of a long record, the beginning will do.
            let sample = &records[chunk.start..chunk.end.min(chunk.start + 4 * CHUNK_BYTES)];
            self.blocks.encode(self.context("", 0, 0), sample, &mut stored)?;
            plain_bytes += sample.len();
        }
        let is_short = records.len() < chunks.len() * CHUNK_BYTES * 3 / 4;
        let parts = if is_short { SAVED_PARTS_OF_SHORT_RECORDS } else { SAVED_PARTS };
        Ok(stored.len() + plain_bytes / parts < plain_bytes)
    }

    /// A block is valid only in its own page and engine.
    fn context<'f>(&self, file: &'f str, page: u64, at: usize) -> BlockContext<'f> {
        BlockContext {
            file,
            file_id: self.layout.engine ^ page,
            offset: self.layout.offset_of(page) + at as u64,
        }
    }
}

/// Cuts the records of a page into chunks. After damage, the rest is one chunk.
fn cut(records: &[u8]) -> Vec<Range<usize>> {
    let mut chunks = Vec::new();
    let mut chunk = 0..0;
    let mut count = 0;
    while chunk.end < records.len() {
        let rest = &records[chunk.end..];
        let size = record_bytes(rest).map_or(rest.len(), |size| size.min(rest.len()));
        let full_bytes = if count < CHUNK_RECORDS { CHUNK_BYTES } else { CHUNK_BYTES / 2 };
        // The read of a short record is not to pay for a long one.
        if size > 2 * CHUNK_BYTES && !chunk.is_empty() || chunk.len() >= full_bytes {
            chunks.push(chunk.clone());
            chunk.start = chunk.end;
            count = 0;
        }
        count += 1;
        chunk.end += size;
    }
    chunks.push(chunk);
    chunks
}
