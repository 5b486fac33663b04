//! Reads blocks of FerroSST version 2, and converts them to the current format.
//!
//! ```text
//! block   = prefix record* slot* fingerprint* count(4) prefix_len(4)
//! record  = flags(1) expire_at(8, if flagged) suffix_len value_len sequence key_suffix value
//! slot    = offset of a record (2 bytes; 4 in a wide block)
//! count   = records(30 bits) | has fingerprints(1) | is wide(1)
//! ```
//! Only data blocks have fingerprints.

use super::block::BlockBuilder;
use super::converter::BlockConverter;
use crate::records::encoding::{Malformed, Reader};

const COUNT_IS_WIDE: u32 = 1 << 31;
const COUNT_HAS_FINGERPRINTS: u32 = 1 << 30;

/// Converts a block to the current format.
pub(crate) fn convert(bytes: &[u8]) -> Result<Vec<u8>, Malformed> {
    let (body, trailer) = bytes.split_last_chunk::<8>().ok_or(Malformed("no trailer"))?;
    let mut trailer = Reader::new(trailer);
    let flagged = trailer.u32()?;
    let prefix_len = trailer.u32()? as usize;
    let count = (flagged & !(COUNT_IS_WIDE | COUNT_HAS_FINGERPRINTS)) as usize;
    let slot_bytes = if flagged & COUNT_IS_WIDE != 0 { 4 } else { 2 };
    let is_data = flagged & COUNT_HAS_FINGERPRINTS != 0;
    let records_end = count
        .checked_mul(slot_bytes + usize::from(is_data))
        .and_then(|bytes| body.len().checked_sub(bytes))
        .ok_or(Malformed("more slots than bytes"))?;
    let (records, slots) = body.split_at_checked(records_end).unwrap_or_default();
    let prefix = records.get(..prefix_len).ok_or(Malformed("a prefix beyond the records"))?;
    let builder = if is_data { BlockBuilder::data() } else { BlockBuilder::index() };
    let mut converter = BlockConverter::new(builder, prefix, bytes.len());
    for slot in slots.chunks_exact(slot_bytes).take(count) {
        let offset = slot.iter().rev().fold(0, |offset, byte| offset << 8 | usize::from(*byte));
        let mut reader = Reader::new(
            records.get(offset..).ok_or(Malformed("a slot points outside of the records"))?,
        );
        let head = BlockConverter::head(&mut reader)?;
        let suffix = reader.length()?;
        let value = reader.length()?;
        let sequence = reader.varint()?;
        converter.add(prefix_len, reader.take(suffix)?, sequence, head, reader.take(value)?)?;
    }
    converter.finish()
}
