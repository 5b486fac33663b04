//! The records of segments of version 1, which are still read. Each counts as a [`Frame`] of its
//! own, without a time.
//!
//! ```text
//! crc32c(4) length(4) position(8) synced_through(8) epoch(4) kind(1) version(1) 0(2) payload padding
//! ```
//! The checksum covers the payload, then the header from `length` on.

use super::frame::{Content, Frame, Parsed, STORED_RECORD_BYTES_MAX};
use super::header::{u32_at, u64_at};

pub(super) const HEADER_BYTES: usize = 32;
/// Records start at multiples of this.
pub(super) const ALIGNMENT: usize = 8;

const RECORD_VERSION: u8 = 1;
const DATA: u8 = 0;
const CLOSING: u8 = 1;

pub(super) fn parse(bytes: &[u8], position: u64, epoch: u32) -> Parsed<'_> {
    let Some(head) = bytes.first_chunk::<HEADER_BYTES>() else {
        return Parsed::Incomplete(HEADER_BYTES);
    };
    if !claims(head, position) {
        return Parsed::Invalid("no record of this position");
    }
    if u32_at(head, 24) != epoch {
        return Parsed::Invalid("a record of another opening of the log");
    }
    let length = u32_at(head, 4) as usize;
    if length > STORED_RECORD_BYTES_MAX {
        return Parsed::Invalid("the length is beyond the limit");
    }
    let total = (HEADER_BYTES + length).next_multiple_of(ALIGNMENT);
    let Some(body) = bytes.get(HEADER_BYTES..total) else {
        return Parsed::Incomplete(total);
    };
    let (payload, padding) = body.split_at(length);
    if crc32c::crc32c_append(crc32c::crc32c(payload), &head[4..]) != u32_at(head, 0) {
        return Parsed::Invalid("the checksum of the record is wrong");
    }
    if padding.iter().any(|byte| *byte != 0) {
        return Parsed::Invalid("the padding of the record is not zero");
    }
    let content = match (head[29], head[28]) {
        (RECORD_VERSION, DATA) => Content::Record { time: None, payload },
        (RECORD_VERSION, CLOSING) => Content::Closing,
        _ => return Parsed::TooNew,
    };
    let end = position + total as u64;
    Parsed::Frame(Frame { start: position, end, synced_through: u64_at(head, 16), content })
}

/// Returns whether `bytes` begin like the record of `position`.
pub(super) fn claims(bytes: &[u8], position: u64) -> bool {
    // Zeros claim position 0, but no epoch is 0.
    position.is_multiple_of(ALIGNMENT as u64)
        && bytes.len() >= HEADER_BYTES
        && u64_at(bytes, 8) == position
        && u32_at(bytes, 24) != 0
}

/// Returns a record as version 1 wrote it; the closing one for no payload.
#[cfg(test)]
pub(super) fn encode(position: u64, synced_through: u64, payload: Option<&[u8]>) -> Vec<u8> {
    let kind = if payload.is_some() { DATA } else { CLOSING };
    let payload = payload.unwrap_or_default();
    let mut head = (payload.len() as u32).to_le_bytes().to_vec();
    head.extend_from_slice(&position.to_le_bytes());
    head.extend_from_slice(&synced_through.to_le_bytes());
    head.extend_from_slice(&[1, 0, 0, 0, kind, RECORD_VERSION, 0, 0]);
    let crc = crc32c::crc32c_append(crc32c::crc32c(payload), &head);
    let mut bytes = [&crc.to_le_bytes(), &head[..], payload].concat();
    bytes.resize(bytes.len().next_multiple_of(ALIGNMENT), 0);
    bytes
}
