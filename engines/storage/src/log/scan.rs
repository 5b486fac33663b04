//! [`Scan`]: a pass over the frames of a segment that is not being written, and the search for
//! intact frames after damage.

use ferrokit_engine::{Error, ErrorKind, Result, UnixMillis};

use super::frame::{Content, Frame, Framing, HEADER_BYTES, Parsed};
use super::header::SegmentHeader;
use super::segment::Segment;
use super::store::bad_header;
use super::{Appended, LogPosition};

/// How much of a file is read at once.
pub(super) const CHUNK_BYTES: usize = 1 << 20;

pub(super) type Visit<'a> = dyn FnMut(Appended, &[u8]) -> Result<()> + 'a;

/// Where a log ends.
#[derive(Clone, Copy)]
pub(super) struct End {
    pub(super) position: u64,
    pub(super) is_closed: bool,
    /// Whether a crash left intact frames after the end.
    pub(super) has_lost_records: bool,
}

/// Parses the image of a segment file, as recovery does with the last segment; nothing is read or
/// written. For fuzzing: no input may cause a panic.
///
/// # Errors
/// `Corruption`, `VersionTooNew`.
pub fn fuzz_segment(bytes: &[u8]) -> Result<LogPosition> {
    const PATH: &str = "segment";
    let header = SegmentHeader::decode(bytes).map_err(|bad| bad_header(bad, PATH))?;
    let mut read = |offset: u64, len: usize| {
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        let range = start..start.saturating_add(len);
        bytes.get(range).map(<[u8]>::to_vec).ok_or_else(|| {
            Error::new(ErrorKind::Io, "log.open", "a read beyond the end of the segment")
        })
    };
    let mut scan = Scan::of(&header, PATH, Cursor::new(&mut read, bytes.len() as u64));
    scan.records(None, &mut |_, _| Ok(())).map(|end| LogPosition(end.position))
}

/// The evidence in a segment of how far the log was synced.
#[derive(Default)]
pub(super) struct Proof {
    /// The highest synced position in the header or any intact frame.
    pub(super) synced_through: u64,
    /// The number of intact records, including those after damage.
    pub(super) records: u64,
}

impl Proof {
    pub(super) fn of(segment: &Segment) -> Result<Self> {
        let mut read = |offset: u64, len: usize| segment.file.read_at(offset, len).wait();
        let mut proof = Self { synced_through: segment.header.synced_through, records: 0 };
        Scan::new(segment, &mut read).search(segment.start, |frame| {
            proof.add(frame);
            false
        })?;
        Ok(proof)
    }

    fn add(&mut self, frame: &Frame<'_>) {
        self.synced_through = self.synced_through.max(frame.synced_through);
        self.records += frame.records(None).count() as u64;
    }
}

/// A pass over one segment.
pub(super) struct Scan<'a> {
    header: &'a SegmentHeader,
    path: &'a str,
    cursor: Cursor<'a>,
    /// The highest position that the frames visited so far prove to be synced.
    pub(super) synced_through: u64,
    /// Whether the segment was written during the current boot. This does not prove that a gap is
    /// corruption: a write that the device refused looks the same as a power failure.
    is_of_this_boot: bool,
    /// Whether the last frame visited is a closing one.
    is_closed: bool,
    /// The time of the last record visited, if it is known.
    time: Option<UnixMillis>,
    /// The times of the first and the last record visited whose times are known.
    pub(super) times: Option<(UnixMillis, UnixMillis)>,
}

impl<'a> Scan<'a> {
    pub(super) fn new(segment: &'a Segment, read: &'a mut Read<'a>) -> Self {
        let cursor = Cursor::new(read, segment.file_bytes);
        let is_of_this_boot = segment.is_of_this_boot;
        Self { is_of_this_boot, ..Self::of(&segment.header, segment.file.path(), cursor) }
    }

    fn of(header: &'a SegmentHeader, path: &'a str, cursor: Cursor<'a>) -> Self {
        Self {
            header,
            path,
            cursor,
            synced_through: header.start.max(header.synced_through),
            is_of_this_boot: false,
            is_closed: false,
            time: None,
            times: None,
        }
    }

    /// Visits the records up to the successor's start, or to a tail that may be torn. Returns
    /// where they end.
    pub(super) fn records(&mut self, successor: Option<u64>, visit: &mut Visit<'_>) -> Result<End> {
        let mut position = self.header.start;
        let mut read_again = None;
        loop {
            if successor.is_some_and(|next| position >= next) {
                if successor == Some(position) {
                    return Ok(End { position, is_closed: false, has_lost_records: false });
                }
                return Err(self.corruption("a record reaches into the next segment", position));
            }
            match self.frame(position, visit)? {
                Some(end) => position = end,
                None if read_again == Some(position) => break,
                None => {
                    // Read again: a bit that flipped during the read must not end the log.
                    read_again = Some(position);
                    self.cursor.forget();
                }
            }
        }
        if successor.is_some() {
            return Err(self.corruption("a record is missing before the next segment", position));
        }
        let lost = self.search_for_proof(position)?;
        if lost.is_some() || self.begins_frame(position)? {
            let cause = if self.is_of_this_boot {
                "a process that ended, or a write that the device refused"
            } else {
                "a loss of power"
            };
            tracing::warn!(
                file = self.path,
                offset = self.header.offset_of(position),
                intact_records_dropped = lost.unwrap_or(0),
                "the log ends in a record that is not whole, as after {cause}; it is cut there",
            );
        }
        Ok(End { position, is_closed: self.is_closed, has_lost_records: lost.is_some() })
    }

    /// Visits the records of the frame at a position. Returns the frame's end, or `None` if no
    /// intact frame starts there.
    pub(super) fn frame(&mut self, position: u64, visit: &mut Visit<'_>) -> Result<Option<u64>> {
        let mut time = self.time;
        let mut times = self.times;
        let visited = self.with_frame(position, |frame| {
            for record in frame.records(time) {
                time = record.time;
                if let Some(time) = time {
                    times = Some((times.map_or(time, |(first, _)| first), time));
                }
                visit(record.place, record.payload)?;
            }
            Ok((frame.end, frame.synced_through, frame.content == Content::Closing))
        })?;
        let Some((end, synced_through, is_closed)) = visited else { return Ok(None) };
        self.synced_through = self.synced_through.max(synced_through);
        self.is_closed = is_closed;
        self.time = time;
        self.times = times;
        Ok(Some(end))
    }

    /// Calls `look` with the frame at a position, if an intact one starts there.
    fn with_frame<T>(
        &mut self,
        position: u64,
        look: impl FnOnce(&Frame<'_>) -> Result<T>,
    ) -> Result<Option<T>> {
        let offset = self.header.offset_of(position);
        let mut wanted = HEADER_BYTES;
        loop {
            let is_in_file = offset.saturating_add(wanted as u64) <= self.cursor.file_bytes;
            if !is_in_file {
                return Ok(None);
            }
            match self.header.framing().parse(self.cursor.bytes(offset, wanted)?, position) {
                Parsed::Frame(frame) => return look(&frame).map(Some),
                Parsed::Incomplete(needed) if needed > wanted => wanted = needed,
                Parsed::Incomplete(_) | Parsed::Invalid(_) => return Ok(None),
                Parsed::TooNew => {
                    let message = "a record was written by a newer version";
                    let error = Error::new(ErrorKind::VersionTooNew, "log.open", message);
                    return Err(error.with_file(self.path).with_offset(offset));
                }
            }
        }
    }

    /// Returns whether there is a frame at a position, damaged or not.
    fn begins_frame(&mut self, position: u64) -> Result<bool> {
        let bytes = self.cursor.bytes(self.header.offset_of(position), Framing::CLAIM_BYTES)?;
        Ok(self.header.framing().claims(bytes, position))
    }

    /// Decides whether the apparent end of the log at `end` is corruption. It is if the segment
    /// header or a later frame shows that the log was synced beyond `end`. The mere presence of
    /// later frames proves nothing, even without a reboot: a failed sync may have lost the earlier
    /// ones. Returns the number of intact records after a torn tail, if there are frames.
    fn search_for_proof(&mut self, end: u64) -> Result<Option<u64>> {
        let mut lost: Option<Proof> = None;
        let is_proof = |frame: &Frame<'_>| {
            lost.get_or_insert_default().add(frame);
            frame.synced_through > end
        };
        if self.synced_through > end || self.search(end + 1, is_proof)?.is_some() {
            return Err(self.corruption("a record that was on the device is damaged", end));
        }
        Ok(lost.map(|lost| lost.records))
    }

    /// Returns the position of the first intact frame from `position` on that `is_wanted` accepts.
    pub(super) fn search(
        &mut self,
        mut position: u64,
        mut is_wanted: impl FnMut(&Frame<'_>) -> bool,
    ) -> Result<Option<u64>> {
        // The skipped bytes may have had a time mark.
        self.time = None;
        loop {
            let chunk = self.cursor.bytes(self.header.offset_of(position), CHUNK_BYTES)?;
            let is_last = chunk.len() < CHUNK_BYTES;
            // The next chunk begins with the offsets for which this one has too few bytes.
            let count = if is_last { chunk.len() } else { chunk.len() - Framing::CLAIM_BYTES };
            for at in self.header.framing().candidates(chunk, position, count) {
                let candidate = position + at as u64;
                if self.with_frame(candidate, |frame| Ok(is_wanted(frame)))? == Some(true) {
                    return Ok(Some(candidate));
                }
            }
            if is_last {
                return Ok(None);
            }
            position += count as u64;
        }
    }

    pub(super) fn corruption(&self, what: &'static str, position: u64) -> Error {
        Error::corruption("log.open", what, self.path, self.header.offset_of(position))
    }
}

type Read<'a> = dyn FnMut(u64, usize) -> Result<Vec<u8>> + 'a;

/// Reads a file forwards, in chunks.
struct Cursor<'a> {
    read: &'a mut Read<'a>,
    file_bytes: u64,
    buffer: Vec<u8>,
    buffer_offset: u64,
}

impl<'a> Cursor<'a> {
    fn new(read: &'a mut Read<'a>, file_bytes: u64) -> Self {
        Self { read, file_bytes, buffer: Vec::new(), buffer_offset: 0 }
    }

    /// Discards the buffer, so that the next bytes are read from the file again.
    fn forget(&mut self) {
        self.buffer.clear();
    }

    /// Returns the bytes at `offset`: at least `wanted`, or fewer if the file ends.
    fn bytes(&mut self, offset: u64, wanted: usize) -> Result<&[u8]> {
        let left = usize::try_from(self.file_bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        if left == 0 {
            return Ok(&[]);
        }
        let wanted = wanted.min(left);
        let within = |this: &Self| {
            let at = usize::try_from(offset.checked_sub(this.buffer_offset)?).ok()?;
            (this.buffer.len().checked_sub(at)? >= wanted).then_some(at)
        };
        let at = match within(self) {
            Some(at) => at,
            None => {
                self.buffer = (self.read)(offset, wanted.max(CHUNK_BYTES).min(left))?;
                self.buffer_offset = offset;
                0
            }
        };
        Ok(self.buffer.get(at..).unwrap_or_default())
    }
}
