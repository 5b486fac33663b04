//! Reads blocks of FerroSST version 1, and converts them to the current format.
//!
//! ```text
//! block  = record* restart* restart_count(4)
//! restart = offset(4) of a record whose key shares nothing
//! record  = flags(1) expire_at(8, if flagged) shared_len suffix_len value_len sequence
//!           key_suffix value
//! ```
//! A key consists of the first `shared_len` bytes of the previous key, and the suffix.

use super::block::BlockBuilder;
use super::converter::BlockConverter;
use crate::records::encoding::{Malformed, Reader};

/// Converts a block to the current format.
pub(crate) fn convert(bytes: &[u8]) -> Result<Vec<u8>, Malformed> {
    let (body, count) = bytes.split_last_chunk::<4>().ok_or(Malformed("block without restarts"))?;
    let records_end = (u32::from_le_bytes(*count) as usize)
        .checked_mul(4)
        .and_then(|restart_bytes| body.len().checked_sub(restart_bytes))
        .ok_or(Malformed("more restarts than bytes"))?;
    let mut reader = Reader::new(body.get(..records_end).unwrap_or_default());
    let mut converter = BlockConverter::new(BlockBuilder::data(), &[], bytes.len());
    while !reader.is_empty() {
        let head = BlockConverter::head(&mut reader)?;
        let shared = reader.length()?;
        let suffix = reader.length()?;
        let value = reader.length()?;
        let sequence = reader.varint()?;
        converter.add(shared, reader.take(suffix)?, sequence, head, reader.take(value)?)?;
    }
    converter.finish()
}
