//! Finds the data blocks of a table whose index is damaged.
//!
//! Blocks are found by their checksums.
//! Index blocks are recognised by their values, which are the positions of earlier blocks.

use std::sync::Arc;

use ferrokit_engine::{ErrorKind, Result};
use ferrokit_storage::{BlockCodec, BlockContext, Compression, File};

use super::table_reader::Visit;
use crate::records::key::{StoredKey, compare_versions, split_stored_key};
use crate::tables::Found;
use crate::tables::sst::block::Block;
use crate::tables::sst::format::{FOOTER_BYTES, Footer};
use crate::tables::sst::search::{BLOCK_BYTES_MAX, CHECKSUM_BYTES, HEADER_BYTES, next_block};
use crate::tables::sst::{BlockHandle, expiry_list, v1, v2};
use crate::tables::value_log::ValueLog;

/// Visits the versions in all data blocks that can be found in a file.
pub(super) fn find_blocks(
    file: &Arc<dyn File>,
    id: u64,
    values: &ValueLog,
    visit: &mut Visit<'_>,
) -> Result<()> {
    let len = usize::try_from(file.len()?).unwrap_or(usize::MAX);
    let bytes = file.read_at(0, len).wait()?;
    let footer = bytes.len().checked_sub(FOOTER_BYTES).and_then(|at| bytes.get(at..));
    let version = footer.and_then(|it| Some(Footer::decode(it).ok()?.version));
    let codec = BlockCodec::new(Compression::None, 1 << 30)?;
    let mut last: Option<(StoredKey, u64)> = None;
    let mut at = 0;
    // There is no limit directly after an intact block.
    let mut bytes_max = None;
    while at < bytes.len() {
        let found = match next_block(&bytes, 0, id, at, bytes_max) {
            Some((start, stored)) => {
                let context = BlockContext { file: file.path(), file_id: id, offset: start as u64 };
                let plain = if_readable(codec.decode(context, stored))?;
                plain.map(|plain| (start, start + stored.len(), plain))
            }
            None => None,
        };
        let Some((start, end, plain)) = found else {
            at += 1;
            bytes_max = Some(BLOCK_BYTES_MAX);
            continue;
        };
        if !plain.starts_with(expiry_list::MAGIC)
            && let Some(bytes) = as_present(plain, version)
            && let Ok(block) = Block::parse(&bytes[..])
            && !is_index(block, start as u64)
        {
            visit_block(block, values, &mut last, visit)?;
        }
        at = end;
        bytes_max = None;
    }
    Ok(())
}

/// Returns `None` for what is lost. Data that only needs a missing cargo feature is not lost, and a
/// repair must not go on without it.
fn if_readable<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(error) if error.kind() == ErrorKind::Unsupported => Err(error),
        read => Ok(read.ok()),
    }
}

/// Converts a block to the current format. The version is in the footer. If that is damaged, the
/// first format is used that makes sense of the block.
fn as_present(plain: Vec<u8>, version: Option<u32>) -> Option<Vec<u8>> {
    let is_sound = || {
        Block::parse(&plain[..])
            .is_ok_and(|block| (0..block.len()).all(|at| block.record(at).is_ok()))
    };
    match version {
        Some(1) => v1::convert(&plain).ok(),
        Some(2) => v2::convert(&plain).ok(),
        _ if is_sound() => Some(plain),
        _ => v2::convert(&plain).or_else(|_| v1::convert(&plain)).ok(),
    }
}

/// Whether a block at position `at` is an index block: its values are ascending positions before
/// it.
fn is_index(block: Block<&[u8]>, at: u64) -> bool {
    let mut end = 0;
    (0..block.len()).all(|index| {
        let record = block.record(index).ok();
        let handle = record.and_then(|it| BlockHandle::from_index_value(block.value(&it)).ok());
        handle.is_some_and(|handle| {
            let is_behind =
                handle.offset >= end && handle.len > (HEADER_BYTES + CHECKSUM_BYTES) as u32;
            end = handle.offset.saturating_add(u64::from(handle.len));
            is_behind && end <= at
        })
    })
}

fn visit_block(
    block: Block<&[u8]>,
    values: &ValueLog,
    last: &mut Option<(StoredKey, u64)>,
    visit: &mut Visit<'_>,
) -> Result<()> {
    for at in 0..block.len() {
        let (Ok(record), Ok(key)) = (block.record(at), block.key(at)) else { continue };
        let sequence = record.sequence;
        let is_behind = last
            .as_ref()
            .is_none_or(|(last, newer)| compare_versions((last, *newer), (&key, sequence)).is_lt());
        if is_behind && split_stored_key(&key).is_some() {
            let pointer = record.is_in_value_log.then(|| block.value(&record));
            let files =
                pointer.and_then(|pointer| values.open_pointer(pointer).ok()).unwrap_or_default();
            let found = Found::in_block(block, &record, &files);
            if if_readable(found.value_now())?.is_none() {
                continue;
            }
            visit(&key, found)?;
            *last = Some((StoredKey::from_slice(&key), sequence));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::sst::PAGE_BYTES;

    #[cfg(not(feature = "zstd"))]
    #[test]
    fn a_repair_discards_no_block_for_a_missing_feature() {
        let host = ferrokit_storage::sim::SimMachine::new(1).host();
        // A table that has lost all but one block of zstd.
        let mut table = vec![2, 9, 0, 0, 0, 42];
        let place = [5_u64, 0].map(u64::to_le_bytes).concat();
        let checksum = crc32c::crc32c_append(crc32c::crc32c(&place), &table);
        table.extend_from_slice(&checksum.to_le_bytes());
        host.fs.create_dir_all("data").unwrap();
        host.wait(ferrokit_storage::replace_file(&*host.fs, "data", "000005.sst", table)).unwrap();
        let error = crate::tools::repair(&host, &crate::LsmConfig::new("data")).unwrap_err();
        assert!(error.to_string().contains("feature `zstd`"), "{error}");
        assert!(host.fs.exists("data/000005.sst").unwrap());
    }

    /// The zeros that fill a page, and the bytes after them, must not be taken for the header of a
    /// block.
    #[test]
    fn a_block_after_page_padding_is_found() {
        const PAGE: usize = PAGE_BYTES as usize;
        let codec = BlockCodec::new(Compression::None, PAGE).unwrap();
        for filling in 1..=16 {
            let plain = vec![7; PAGE - codec.overhead_bytes() - filling];
            let mut bytes = Vec::new();
            for offset in [0, PAGE_BYTES] {
                bytes.resize(offset as usize, 0);
                let context = BlockContext { file: "table", file_id: 5, offset };
                codec.encode(context, &plain, &mut bytes).unwrap();
            }
            let (at, first) = next_block(&bytes, 0, 5, 0, None).unwrap();
            assert_eq!((at, first.len()), (0, PAGE - filling));
            let (at, second) = next_block(&bytes, 0, 5, first.len(), None).unwrap();
            assert_eq!((at, second.len()), (PAGE, PAGE - filling));
        }
    }
}
