//! [`Frame`]: the unit of the log that has a checksum, and how it is read. [`FrameWriter`] writes
//! it.
//!
//! ```text
//! frame  = checksum(4) tag|length(4) entry*                            length: 12 low bits, not 0
//!        | checksum(4) tag|0(4) length(4) time(8) synced_through(8) payload        a long record
//! entry  = 0 time             the wall clock, in milliseconds
//!        | 1 step             the wall clock has advanced by so many
//!        | 2 distance         the log was synced up to so many bytes before this frame
//!        | 3                  the log was closed; alone in its frame
//!        | 8+length payload   a record
//! ```
//! Numbers without a width are unsigned LEB128. The entries that are no records are *marks*.
//!
//! A frame does not store its position, which enters the tag and the checksum instead
//! ([`Seed`]). The first frame that starts in a *block* of 4 KiB of positions has the whole time and
//! the synced position, so a reader can begin at any block.
//!
//! [`FrameWriter`]: super::frame_writer::FrameWriter

use ferrokit_engine::UnixMillis;
use ferrokit_primitives::leb128;

use super::header::{u32_at, u64_at};
use super::{Appended, LogPosition, version1};

pub(super) const HEADER_BYTES: usize = 8;
pub(super) const LONG_HEADER_BYTES: usize = HEADER_BYTES + 20;
pub(super) const LENGTH_BITS: u32 = 12;
/// The most bytes of entries in a frame. Damage loses no more than that of other records, and an
/// append never sums more under the lock.
pub(super) const ENTRIES_BYTES_MAX: usize = (1 << LENGTH_BITS) - 1;
pub(super) const BLOCK_BYTES: u64 = 4 << 10;

/// The largest stored length that is accepted, regardless of the current configuration.
pub(super) const STORED_RECORD_BYTES_MAX: usize = 1 << 30;

pub(super) const TIME: u8 = 0;
pub(super) const TIME_STEP: u8 = 1;
pub(super) const SYNCED: u8 = 2;
pub(super) const CLOSING: u8 = 3;
/// The first number of an entry that is an empty record.
pub(super) const RECORD: u64 = 8;

/// Binds frames to their log and position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Seed(u64);

impl Seed {
    pub(super) fn new(salt: u32, epoch: u32) -> Self {
        Self(u64::from(epoch) << 32 | u64::from(salt))
    }

    /// Returns the second word of a frame. Its tag lets a search reject nearly all offsets without
    /// a checksum.
    #[inline]
    pub(super) fn tagged(self, position: u64, length: usize) -> u32 {
        (position.wrapping_add(self.0) as u32) << LENGTH_BITS | length as u32
    }

    /// Returns the checksum of a frame, from the crc32c of its content.
    #[inline]
    pub(super) fn checksum(self, position: u64, length: usize, crc: u32) -> u32 {
        // The finalizer of SplitMix64.
        let mut mixed = position.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ self.0;
        mixed = mixed.wrapping_add(length as u64);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        crc ^ (mixed ^ (mixed >> 31)) as u32
    }

    #[inline]
    fn claims(self, bytes: &[u8], position: u64) -> bool {
        bytes.len() >= HEADER_BYTES
            && (u32_at(bytes, 4) ^ self.tagged(position, 0)) >> LENGTH_BITS == 0
    }
}

/// The format of a segment's frames.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Framing {
    Version1 { epoch: u32 },
    Frames(Seed),
}

/// The result of parsing a frame at the start of a buffer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Parsed<'a> {
    Frame(Frame<'a>),
    /// The parser needs this many bytes to decide.
    Incomplete(usize),
    /// No frame.
    Invalid(&'static str),
    /// An intact frame of a later version.
    TooNew,
}

/// An intact frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Frame<'a> {
    pub(super) start: u64,
    pub(super) end: u64,
    /// How far the frame proves the log to be on the device.
    pub(super) synced_through: u64,
    pub(super) content: Content<'a>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Content<'a> {
    /// Entries that are well formed, and end with a record.
    Entries(&'a [u8]),
    Record {
        time: Option<UnixMillis>,
        payload: &'a [u8],
    },
    /// The end of a cleanly closed log.
    Closing,
}

impl Framing {
    /// The bytes that [`claims`](Self::claims) needs at most.
    pub(super) const CLAIM_BYTES: usize = version1::HEADER_BYTES;

    pub(super) fn parse(self, bytes: &[u8], position: u64) -> Parsed<'_> {
        match self {
            Self::Version1 { epoch } => version1::parse(bytes, position, epoch),
            Self::Frames(seed) => parse(bytes, position, seed),
        }
    }

    /// Returns whether `bytes` begin like the frame of `position`, intact or not.
    #[inline]
    pub(super) fn claims(self, bytes: &[u8], position: u64) -> bool {
        match self {
            Self::Version1 { .. } => version1::claims(bytes, position),
            Self::Frames(seed) => seed.claims(bytes, position),
        }
    }

    /// Returns the offsets below `count` at which a frame may start. `bytes` lie at `position`.
    pub(super) fn candidates(self, bytes: &[u8], position: u64, count: usize) -> Vec<usize> {
        const STEP: usize = 1024;
        const ZEROS: [u8; STEP + Framing::CLAIM_BYTES] = [0; _];
        let count = count.min(bytes.len());
        let mut found = Vec::new();
        // Most of what is searched was never written.
        for first in (0..count).step_by(STEP).filter(|at| !bytes[*at..].starts_with(&ZEROS)) {
            let claims = |at: &usize| self.claims(&bytes[*at..], position + *at as u64);
            found.extend((first..count.min(first + STEP)).filter(claims));
        }
        found
    }
}

fn parse(bytes: &[u8], position: u64, seed: Seed) -> Parsed<'_> {
    if bytes.len() < HEADER_BYTES {
        return Parsed::Incomplete(HEADER_BYTES);
    }
    if !seed.claims(bytes, position) {
        return Parsed::Invalid("no frame of this position");
    }
    let length = u32_at(bytes, 4) as usize & ENTRIES_BYTES_MAX;
    if length == 0 {
        return parse_long(bytes, position, seed);
    }
    let total = HEADER_BYTES + length;
    let Some(entries) = bytes.get(HEADER_BYTES..total) else { return Parsed::Incomplete(total) };
    if seed.checksum(position, length, crc32c::crc32c(entries)) != u32_at(bytes, 0) {
        return Parsed::Invalid("the checksum of the frame is wrong");
    }
    let end = position + total as u64;
    if entries == [CLOSING] {
        // The committer syncs all earlier frames first.
        let content = Content::Closing;
        return Parsed::Frame(Frame { start: position, end, synced_through: position, content });
    }
    let mut synced_through = 0;
    let mut ends_with_record = false;
    let mut rest = entries;
    while !rest.is_empty() {
        let entry = take_entry(&mut rest);
        ends_with_record = matches!(entry, Some(Entry::Record(_)));
        match entry {
            None => break,
            Some(Entry::Unknown) => return Parsed::TooNew,
            Some(Entry::Synced(distance)) => synced_through = position.saturating_sub(distance),
            Some(_) => {}
        }
    }
    if !ends_with_record {
        return Parsed::Invalid("the entries of the frame are malformed");
    }
    Parsed::Frame(Frame {
        start: position,
        end,
        synced_through,
        content: Content::Entries(entries),
    })
}

fn parse_long(bytes: &[u8], position: u64, seed: Seed) -> Parsed<'_> {
    let Some(fields) = bytes.get(HEADER_BYTES..LONG_HEADER_BYTES) else {
        return Parsed::Incomplete(LONG_HEADER_BYTES);
    };
    let length = u32_at(fields, 0) as usize;
    if !(1..=STORED_RECORD_BYTES_MAX).contains(&length) {
        return Parsed::Invalid("the length is beyond the limit");
    }
    let total = LONG_HEADER_BYTES + length;
    let Some(payload) = bytes.get(LONG_HEADER_BYTES..total) else {
        return Parsed::Incomplete(total);
    };
    let crc = crc32c::crc32c_append(crc32c::crc32c(payload), fields);
    if seed.checksum(position, 0, crc) != u32_at(bytes, 0) {
        return Parsed::Invalid("the checksum of the frame is wrong");
    }
    Parsed::Frame(Frame {
        start: position,
        end: position + total as u64,
        synced_through: u64_at(fields, 12),
        content: Content::Record { time: Some(UnixMillis(u64_at(fields, 4))), payload },
    })
}

/// Splits the first frame from the rest. This log must have written the frames itself.
pub(super) fn split_frame(frames: &[u8]) -> Option<(&[u8], &[u8])> {
    let total = match u32_at(frames.get(..HEADER_BYTES)?, 4) as usize & ENTRIES_BYTES_MAX {
        0 => LONG_HEADER_BYTES + u32_at(frames.get(..LONG_HEADER_BYTES)?, HEADER_BYTES) as usize,
        length => HEADER_BYTES + length,
    };
    frames.split_at_checked(total)
}

enum Entry<'a> {
    Time(u64),
    TimeStep(u64),
    Synced(u64),
    Unknown,
    Record(&'a [u8]),
}

#[inline]
fn take_entry<'a>(bytes: &mut &'a [u8]) -> Option<Entry<'a>> {
    let first = leb128::take(bytes)?;
    if let Some(length) = first.checked_sub(RECORD) {
        return bytes.split_off(..usize::try_from(length).ok()?).map(Entry::Record);
    }
    match first as u8 {
        TIME => leb128::take(bytes).map(Entry::Time),
        TIME_STEP => leb128::take(bytes).map(Entry::TimeStep),
        SYNCED => leb128::take(bytes).map(Entry::Synced),
        _ => Some(Entry::Unknown),
    }
}

/// A record of a frame.
pub(super) struct Record<'a> {
    /// It begins where its predecessor ends, so it includes the header and the marks before it.
    pub(super) place: Appended,
    pub(super) time: Option<UnixMillis>,
    pub(super) payload: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Returns the records. `time` is that of the record before the frame, if it is known.
    pub(super) fn records(self, mut time: Option<UnixMillis>) -> impl Iterator<Item = Record<'a>> {
        let mut start = self.start;
        let mut content = self.content;
        std::iter::from_fn(move || {
            let (payload, left) = match &mut content {
                Content::Closing => return None,
                Content::Record { time: own, payload } => {
                    time = *own;
                    let payload = *payload;
                    content = Content::Entries(&[]);
                    (payload, 0)
                }
                Content::Entries(rest) => loop {
                    match take_entry(rest)? {
                        Entry::Record(payload) => break (payload, rest.len()),
                        Entry::Time(millis) => time = Some(UnixMillis(millis)),
                        Entry::TimeStep(step) => {
                            time = time.map(|time| UnixMillis(time.0.saturating_add(step)));
                        }
                        Entry::Synced(_) | Entry::Unknown => {}
                    }
                },
            };
            let end = self.end - left as u64;
            let place = Appended { start: LogPosition(start), end: LogPosition(end) };
            start = end;
            Some(Record { place, time, payload })
        })
    }
}
