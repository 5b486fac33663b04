//! Finding a place in an open log without reading it from the start: the frame that holds a
//! position, and the position of a time.
//!
//! Both search the bytes from the start of a block for an intact frame. The first frame of a block
//! tells the whole time.

use std::sync::Arc;

use ferrokit_engine::{Durability, Error, ErrorKind, Result, UnixMillis};

use super::LogPosition;
use super::frame::{BLOCK_BYTES, ENTRIES_BYTES_MAX, Framing, HEADER_BYTES, Parsed};
use super::reader::LogReader;
use super::segment::Segment;
use super::state::LogState;

/// The longest frame that has several records.
const SHARED_FRAME_BYTES_MAX: u64 = (HEADER_BYTES + ENTRIES_BYTES_MAX) as u64;

/// How much a search for a time reads at once.
const PROBE_BYTES: u64 = 4 * BLOCK_BYTES;

/// Written bytes of one segment.
pub(super) struct Chunk {
    segment: Segment,
    start: u64,
    bytes: Vec<u8>,
    /// Whether nothing written follows in this segment.
    pub(super) is_all: bool,
}

fn find_segment(shared: &LogState, position: u64) -> Result<(Segment, Option<u64>)> {
    let found = shared.segments().find(position);
    found.ok_or_else(|| Error::new(ErrorKind::NotFound, "log.read", "the position was trimmed"))
}

impl Chunk {
    /// Reads up to `len` bytes at a position that is written.
    pub(super) async fn read(shared: &LogState, start: u64, len: u64) -> Result<Self> {
        // First, so that the segment has all that is written up to here, or has a successor.
        let written = shared.durable(Durability::Os);
        let (segment, successor) = find_segment(shared, start)?;
        let available = successor.map_or(written, |next| next.min(written)) - start;
        let count = usize::try_from(len.min(available)).unwrap_or(0);
        let bytes = segment.file.read_at(segment.offset_of(start), count).await?;
        Ok(Self { segment, start, bytes, is_all: len >= available })
    }

    pub(super) fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    /// Parses the frame at a position in the chunk.
    pub(super) fn parse(&self, position: u64) -> Parsed<'_> {
        self.segment
            .header
            .framing()
            .parse(&self.bytes[(position - self.start) as usize..], position)
    }

    /// Returns the positions before `end` at which a frame may start.
    fn candidates(&self, end: u64) -> impl Iterator<Item = u64> + use<> {
        let start = self.start;
        let count = (end - start) as usize;
        let offsets = self.segment.header.framing().candidates(&self.bytes, start, count);
        offsets.into_iter().map(move |at| start + at as u64)
    }

    pub(super) fn corruption(&self, what: &'static str, position: u64) -> Error {
        let segment = &self.segment;
        Error::corruption("log.read", what, segment.file.path(), segment.offset_of(position))
    }
}

/// Returns the start of a frame from which a reader gets to the written record at `position`, and
/// learns its time on the way.
pub(super) async fn frame_before(shared: &LogState, position: u64) -> Result<u64> {
    let (segment, _) = find_segment(shared, position)?;
    if matches!(segment.header.framing(), Framing::Version1 { .. }) {
        return Ok(position);
    }
    let earliest = position.saturating_sub(SHARED_FRAME_BYTES_MAX);
    let block = earliest - earliest % BLOCK_BYTES;
    if block <= segment.start {
        return Ok(segment.start);
    }
    let chunk = Chunk::read(shared, block, position - block + SHARED_FRAME_BYTES_MAX).await?;
    let is_frame = |start: &u64| matches!(chunk.parse(*start), Parsed::Frame(_));
    // There is none if a long record ends at the position.
    Ok(chunk.candidates(position).find(is_frame).unwrap_or(position))
}

/// See [`Log::position_at`](super::Log::position_at).
pub(super) async fn position_at(shared: Arc<LogState>, time: UnixMillis) -> Result<LogPosition> {
    let hold = LogReader::at_first(&shared);
    let first = hold.position();
    let end = shared.readable();
    // The result is not before `low`. It is before the first frame that starts from `high` on.
    let mut low = first.0;
    let mut high = end;
    while high.saturating_sub(low) > PROBE_BYTES {
        let middle = (low + (high - low) / 2).next_multiple_of(BLOCK_BYTES);
        match first_record(&shared, middle, high).await? {
            Some((start, its_time)) if its_time <= Some(time) => low = start,
            _ => high = middle,
        }
    }
    let mut reader = LogReader::new(&shared, Some(LogPosition(low)))?;
    let mut found = LogPosition(low);
    let mut is_passed = false;
    while !is_passed && reader.position().0 < end {
        let mut visit = |place: super::Appended, its_time, _: &[u8]| {
            is_passed |= its_time > Some(time);
            if !is_passed {
                found = place.end;
            }
            Ok(())
        };
        reader.visit_readable(PROBE_BYTES as usize, &mut visit).await?;
    }
    if is_passed && found == first && first.0 > 0 {
        let message = "the log begins after that time";
        return Err(Error::new(ErrorKind::NotFound, "log.position_at", message));
    }
    Ok(found)
}

/// Returns the start and the time of the first frame with records from a block's start on, if it
/// starts before `end`.
async fn first_record(
    shared: &LogState,
    mut position: u64,
    end: u64,
) -> Result<Option<(u64, Option<UnixMillis>)>> {
    while position < end {
        let chunk = Chunk::read(shared, position, PROBE_BYTES).await?;
        // The next chunk begins with the positions for which this one has too few bytes.
        let overlap = if chunk.is_all { 0 } else { Framing::CLAIM_BYTES as u64 };
        position = chunk.end() - overlap;
        for start in chunk.candidates(position.min(end)) {
            let longer = match chunk.parse(start) {
                Parsed::Incomplete(bytes) => Some(whole_frame(shared, start, bytes).await?),
                _ => None,
            };
            if let Parsed::Frame(frame) = longer.as_ref().unwrap_or(&chunk).parse(start)
                && let Some(record) = frame.records(None).next()
            {
                return Ok(Some((start, record.time)));
            }
        }
    }
    Ok(None)
}

/// Reads the frame at `start`, which has at least so many bytes.
async fn whole_frame(shared: &LogState, start: u64, mut bytes: usize) -> Result<Chunk> {
    loop {
        let chunk = Chunk::read(shared, start, bytes as u64).await?;
        match chunk.parse(start) {
            Parsed::Incomplete(needed) if !chunk.is_all => bytes = needed,
            _ => return Ok(chunk),
        }
    }
}
