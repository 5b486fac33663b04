//! [`SegmentHeader`]: the first bytes of a segment file. All integers are little-endian.

use super::frame::{Framing, Seed};
use super::history::{FORKS_BYTES, History, HistoryId};
use super::version1;
use crate::fs::BootId;

/// The first bytes of a segment file.
const MAGIC: [u8; 8] = *b"FKLOGSEG";
/// The newest format this code reads, and the one it writes.
pub(super) const FORMAT_VERSION: u32 = 2;
/// The length of the header that this code writes.
pub(super) const SEGMENT_HEADER_BYTES: usize = 192;
/// The part that all versions share, so that each can tell that a segment is too new for it.
const COMMON_BYTES: usize = 64;
const FORKS_AT: usize = 88;
const LAST_CHECKSUM_AT: usize = SEGMENT_HEADER_BYTES - 4;

/// A position that no log reaches. Below it, adding a size to a position cannot overflow.
const POSITION_MAX: u64 = 1 << 62;

const _: () = assert!(FORKS_AT + FORKS_BYTES <= LAST_CHECKSUM_AT);

/// ```text
/// magic(8) version(4) salt(4) start(8) epoch(4) crc32c(4)
/// synced_through(8) boot(16) 0(4) crc32c(4)
/// history(8) opened_at(8) file(8) forks(96) 0(4) crc32c(4)        not in version 1
/// ```
///
/// The second and the third part are rewritten while the segment is in use. If the checksum of one
/// of them fails, its fields count as unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SegmentHeader {
    pub(super) version: u32,
    /// A random number that enters the checksums, so that no payload can pass for a frame.
    pub(super) salt: u32,
    /// The position of the first frame.
    pub(super) start: u64,
    /// Incremented when the log starts over after losing its tail. It never decreases along the
    /// log.
    pub(super) epoch: u32,
    /// How far the log was on the device when the header was written; earlier versions left it 0.
    pub(super) synced_through: u64,
    /// The boot during which the segment was last written. Earlier versions did not record it.
    pub(super) boot: BootId,
    pub(super) opening: Option<Opening>,
}

/// The last opening of the log that wrote to a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Opening {
    pub(super) history: History,
    /// The end of the log at that time. Only a closing mark after it shows that this opening has
    /// lost nothing.
    pub(super) opened_at: u64,
    /// The [identity](crate::File::identity) of the file, which a copy does not share.
    pub(super) file: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BadHeader {
    Damaged(&'static str),
    TooNew(u32),
}

impl SegmentHeader {
    /// Returns the header of a log's first segment.
    pub(super) fn first(start: u64, epoch: u32, salt: u32) -> Self {
        Self {
            version: FORMAT_VERSION,
            salt,
            start,
            epoch,
            synced_through: start,
            boot: BootId::default(),
            opening: None,
        }
    }

    /// Returns the header's length in the file.
    pub(super) fn stored_bytes(&self) -> usize {
        if self.version == 1 { COMMON_BYTES } else { SEGMENT_HEADER_BYTES }
    }

    /// Returns the file offset of `position`, which must not be before the segment's start.
    pub(super) fn offset_of(&self, position: u64) -> u64 {
        (position - self.start).saturating_add(self.stored_bytes() as u64)
    }

    pub(super) fn seed(&self) -> Seed {
        Seed::new(self.salt, self.epoch)
    }

    pub(super) fn framing(&self) -> Framing {
        match self.version {
            1 => Framing::Version1 { epoch: self.epoch },
            _ => Framing::Frames(self.seed()),
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = [0; SEGMENT_HEADER_BYTES];
        bytes[..8].copy_from_slice(&MAGIC);
        bytes[8..12].copy_from_slice(&self.version.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.salt.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.start.to_le_bytes());
        bytes[24..28].copy_from_slice(&self.epoch.to_le_bytes());
        let crc = crc32c::crc32c(&bytes[..28]);
        bytes[28..32].copy_from_slice(&crc.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.synced_through.to_le_bytes());
        bytes[40..56].copy_from_slice(&self.boot.0);
        let crc = crc32c::crc32c(&bytes[..60]);
        bytes[60..64].copy_from_slice(&crc.to_le_bytes());
        if let Some(Opening { history, opened_at, file }) = &self.opening {
            bytes[64..72].copy_from_slice(&history.id().0.to_le_bytes());
            bytes[72..80].copy_from_slice(&opened_at.to_le_bytes());
            bytes[80..88].copy_from_slice(&file.to_le_bytes());
            bytes[FORKS_AT..][..FORKS_BYTES].copy_from_slice(&history.encode_forks());
            let crc = opening_checksum(&bytes);
            bytes[LAST_CHECKSUM_AT..].copy_from_slice(&crc.to_le_bytes());
        }
        bytes[..self.stored_bytes()].to_vec()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, BadHeader> {
        let too_short = BadHeader::Damaged("the file is shorter than a segment header");
        if bytes.len() < COMMON_BYTES {
            return Err(too_short);
        }
        if bytes[..8] != MAGIC {
            return Err(BadHeader::Damaged("this is no log segment"));
        }
        let is_whole = u32_at(bytes, 60) == crc32c::crc32c(&bytes[..60]);
        if !is_whole && u32_at(bytes, 28) != crc32c::crc32c(&bytes[..28]) {
            return Err(BadHeader::Damaged("the checksum of the segment header is wrong"));
        }
        let version = u32_at(bytes, 8);
        if version > FORMAT_VERSION {
            return Err(BadHeader::TooNew(version));
        }
        let first = Self::first(u64_at(bytes, 16), u32_at(bytes, 24), u32_at(bytes, 12));
        let mut header = Self { version, synced_through: 0, ..first };
        if is_whole {
            header.synced_through = u64_at(bytes, 32);
            header.boot.0.copy_from_slice(&bytes[40..56]);
        }
        let is_aligned = version > 1 || header.start.is_multiple_of(version1::ALIGNMENT as u64);
        if version == 0 || !is_aligned || header.start > POSITION_MAX {
            return Err(BadHeader::Damaged("the segment header makes no sense"));
        }
        if version > 1 {
            header.opening = decode_opening(bytes.first_chunk().ok_or(too_short)?);
        }
        Ok(header)
    }
}

fn decode_opening(bytes: &[u8; SEGMENT_HEADER_BYTES]) -> Option<Opening> {
    if u32_at(bytes, LAST_CHECKSUM_AT) != opening_checksum(bytes) {
        return None;
    }
    let history = History::decode(HistoryId(u64_at(bytes, 64)), bytes[FORKS_AT..].first_chunk()?);
    Some(Opening { history, opened_at: u64_at(bytes, 72), file: u64_at(bytes, 80) })
}

/// Covers the first part, too, so that the old content of a recycled file does not count.
fn opening_checksum(bytes: &[u8; SEGMENT_HEADER_BYTES]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&bytes[..28]), &bytes[COMMON_BYTES..LAST_CHECKSUM_AT])
}

/// Returns the number at an offset that the caller has checked.
pub(super) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut field = [0; 4];
    field.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(field)
}

/// Returns the number at an offset that the caller has checked.
pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut field = [0; 8];
    field.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(field)
}
