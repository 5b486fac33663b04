//! Log recovery: finds the end of the log, replays its records, and truncates a torn tail.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use ferrokit_engine::{Error, ErrorKind, Result};

use super::format::{
    ALIGNMENT, Expected, Parsed, RECORD_HEADER_BYTES, RecordKind, SEGMENT_HEADER_BYTES,
    SegmentHeader, parse, position_of_candidate,
};
use super::segment::{Segment, Spare};
use super::store::{Store, bad_header};
use super::{Appended, LogConfig, LogPosition};
use crate::host::Host;
use crate::reserve::Reserve;

/// How much of a file is read at once.
const CHUNK_BYTES: usize = 1 << 20;

/// A log ready to be appended to.
pub(super) struct Recovered {
    pub(super) store: Arc<Store>,
    /// All segments; `current` is the last.
    pub(super) segments: VecDeque<Segment>,
    pub(super) current: Segment,
    pub(super) spares: Vec<Spare>,
    pub(super) end: u64,
    pub(super) epoch: u32,
    /// Whether the log ends in a closing record.
    pub(super) is_closed: bool,
    pub(super) reserve: Arc<Reserve>,
}

pub(super) type Visit<'a> = dyn FnMut(Appended, &[u8]) -> Result<()> + 'a;

pub(super) fn recover(
    host: &Host,
    directory: &str,
    config: &LogConfig,
    reserve: Arc<Reserve>,
    from: LogPosition,
    replay: &mut Visit<'_>,
) -> Result<Recovered> {
    let from = from.0;
    if !from.is_multiple_of(ALIGNMENT as u64) {
        return Err(Error::invalid("log.open", format!("no record starts at {from}")));
    }
    host.fs.create_dir_all(directory)?;
    let mut store = Store {
        fs: Arc::clone(&host.fs),
        directory: directory.to_owned(),
        segment_bytes: config.segment_bytes,
        next_spare: AtomicU64::new(0),
    };
    let found = store.find()?;
    let next_spare = found.spares.iter().max().map_or(0, |number| number.wrapping_add(1));
    store.next_spare = AtomicU64::new(next_spare);
    let mut segments = VecDeque::new();
    for start in found.segments {
        segments.push_back(store.open_segment(start)?);
    }
    check_epochs(&segments)?;
    let mut spares = usable_spares(&store, &found.spares, config.recycle_segments.max(1))?;

    let end = replay_from(&store, &mut segments, &found.successors, from, replay)?;
    if let Some(end) = end
        && end.position >= from
    {
        let current = reopen_last(&store, &mut segments, &end)?;
        let is_closed = end.is_closed;
        let end = end.position;
        let epoch = current.epoch;
        let store = Arc::new(store);
        return Ok(Recovered { store, segments, current, spares, end, epoch, is_closed, reserve });
    }
    // Start a new epoch at `from`. The remaining segments would not be contiguous with new records.
    let epoch = segments.back().map_or(Some(1), |last: &Segment| last.epoch.checked_add(1));
    let epoch = epoch.ok_or_else(|| {
        Error::new(ErrorKind::Unsupported, "log.open", "the log was begun anew too often")
    })?;
    let spare = match spares.pop() {
        Some(spare) => spare,
        None => reserve.with_room(|| store.create_spare(store.first_segment_bytes()))?,
    };
    let current = store.become_segment(&spare, from, epoch)?;
    // Remove the old segments last: a log without segments looks the same as a lost log.
    for old in segments {
        store.fs.remove_file(&store.segment_path(old.start))?;
    }
    let segments = VecDeque::from([current.clone()]);
    let store = Arc::new(store);
    let end = from;
    let is_closed = false;
    Ok(Recovered { store, segments, current, spares, end, epoch, is_closed, reserve })
}

/// Prepares the last segment for appends at the end of the log, and returns it.
fn reopen_last(store: &Store, segments: &mut VecDeque<Segment>, end: &End) -> Result<Segment> {
    let missing = || Error::new(ErrorKind::Corruption, "log.open", "the log has no segment");
    let last = segments.back_mut().ok_or_else(missing)?;
    if end.has_lost_records {
        // Truncate the lost records: they would reappear if a new record ended exactly where one of
        // them starts. Then allocate the file's space again, if possible.
        let offset = last.offset_of(end.position);
        let file_bytes = last.file_bytes;
        last.file.set_len(offset).wait()?;
        let allocated = last.file.allocate(offset, file_bytes - offset).wait();
        if let Err(error) = &allocated {
            tracing::debug!(%error, "the last segment of the log stays short");
            last.file.set_len(offset).wait()?;
        }
        last.file.sync_all().wait()?;
        last.file_bytes = if allocated.is_ok() { file_bytes } else { offset };
    }
    // The replayed records are synced by now. Record that, so that later damage to them is not
    // mistaken for a torn tail.
    if last.synced_noted < end.position || !last.is_of_this_boot {
        store.note_synced(last, end.position)?;
        last.synced_noted = end.position;
    }
    // The previous process may have renamed the file without syncing the directory.
    store.fs.sync_dir(&store.directory)?;
    Ok(last.clone())
}

fn check_epochs(segments: &VecDeque<Segment>) -> Result<()> {
    for (earlier, later) in segments.iter().zip(segments.iter().skip(1)) {
        if earlier.epoch > later.epoch {
            let what = "the segment is older than the one before it";
            return Err(Error::corruption("log.open", what, later.file.path(), 0));
        }
    }
    Ok(())
}

/// Returns up to `most` spare files of a usable size, and removes the others.
fn usable_spares(store: &Store, numbers: &[u64], most: usize) -> Result<Vec<Spare>> {
    let mut spares = Vec::new();
    for number in numbers {
        let spare = store.open_spare(*number)?;
        let sizes = store.first_segment_bytes()..=store.segment_bytes;
        if sizes.contains(&spare.file_bytes) && spares.len() < most {
            spares.push(spare);
        } else {
            store.discard_spare(&spare);
        }
    }
    Ok(spares)
}

/// Where a log ends.
#[derive(Clone, Copy)]
struct End {
    position: u64,
    is_closed: bool,
    /// Whether a crash left intact records after the end.
    has_lost_records: bool,
}

/// Replays the segments, starting with the segment that contains `from`, and syncs the replayed
/// records. Returns the end of the log, or `None` if there are no segments.
fn replay_from(
    store: &Store,
    segments: &mut VecDeque<Segment>,
    successors: &[u64],
    from: u64,
    replay: &mut Visit<'_>,
) -> Result<Option<End>> {
    let mut successors = successors;
    if segments.is_empty() {
        segments.extend(adopt_successor(store, successors, from)?);
        successors = &[];
    }
    let Some(first) = segments.front() else { return Ok(None) };
    if from < first.start {
        return Err(Error::new(
            ErrorKind::NotFound,
            "log.open",
            format!("records from {from} on are wanted, but the log begins at {}", first.start),
        )
        .with_file(first.file.path()));
    }
    let mut index = segments.partition_point(|segment| segment.start <= from) - 1;
    let mut end = End { position: from, is_closed: false, has_lost_records: false };
    let mut successors = Some(successors);
    while let Some(segment) = segments.get(index) {
        index += 1;
        let successor = segments.get(index).map(|next| next.start);
        let mut read = |offset: u64, len: usize| segment.file.read_at(offset, len).wait();
        let mut scan = Scan::new(segment, &mut read);
        end = scan.records(successor, &mut |place, payload| {
            if place.start.0 < from && from < place.end.0 {
                return Err(Error::invalid("log.open", format!("no record starts at {from}")));
            }
            if place.start.0 < from { Ok(()) } else { replay(place, payload) }
        })?;
        if successor.is_none() {
            let proven = scan.synced_through;
            let end = end.position;
            write_again(segment, proven.min(end), end)?;
            let joined = successors.take().map(|all| join_successor(store, all, segment, end));
            if let Some(next) = joined.transpose()?.flatten() {
                // A record was too long for an empty segment, so a larger segment with the same
                // start replaces it.
                if segments.back().is_some_and(|last| last.start == next.start) {
                    segments.pop_back();
                    index -= 1;
                }
                segments.push_back(next);
            }
        }
    }
    Ok(Some(end))
}

/// Adopts a `next-` segment as the log's only segment. This happens if its predecessors were
/// trimmed before it got its final name. Removes all other successors.
fn adopt_successor(store: &Store, successors: &[u64], from: u64) -> Result<Option<Segment>> {
    let mut adopted = None;
    let mut discarded = Discarded::default();
    for &start in successors.iter().rev() {
        match store.open_successor(start) {
            Ok(next) if start <= from && adopted.is_none() => {
                store.write_header_again(&next)?;
                store.name_successor(&next.file, start)?;
                adopted = Some(store.open_segment(start)?);
                continue;
            }
            Ok(_) => {}
            // Its header never reached the device.
            Err(error) if error.kind() == ErrorKind::Corruption => {}
            Err(error) => return Err(error),
        }
        discarded.add(store, start)?;
    }
    discarded.finish(store)?;
    Ok(adopted)
}

/// Returns the `next-` segment that starts where the last `log-` segment, now synced, ends. Removes
/// all other successors, because records before them are lost.
fn join_successor(
    store: &Store,
    successors: &[u64],
    last: &Segment,
    end: u64,
) -> Result<Option<Segment>> {
    let mut joined = None;
    let mut discarded = Discarded::default();
    for &start in successors {
        match store.open_successor(start) {
            Ok(next) if start == end && next.epoch == last.epoch => {
                store.write_header_again(&next)?;
                store.name_successor(&next.file, start)?;
                joined = Some(store.open_segment(start)?);
                continue;
            }
            Ok(next) => {
                let Proof { synced_through, records: dropped } = Proof::of(&next)?;
                if synced_through > end {
                    let what = "a record that was on the device is damaged";
                    let offset = last.offset_of(end);
                    return Err(Error::corruption("log.open", what, last.file.path(), offset));
                }
                if dropped > 0 {
                    tracing::warn!(
                        file = next.file.path(),
                        offset = next.offset_of(next.start),
                        intact_records_dropped = dropped,
                        "a crash lost records before these; the log is cut there",
                    );
                }
            }
            // Its header never reached the device.
            Err(error) if error.kind() == ErrorKind::Corruption => {}
            Err(error) => return Err(error),
        }
        discarded.add(store, start)?;
    }
    discarded.finish(store)?;
    Ok(joined)
}

/// Removes segments that are not contiguous with the log. The removal is durable: otherwise a crash
/// could bring a segment back after the log has grown to its start.
#[derive(Default)]
struct Discarded(bool);

impl Discarded {
    fn add(&mut self, store: &Store, start: u64) -> Result<()> {
        self.0 = true;
        store.discard_successor(start)
    }

    fn finish(self, store: &Store) -> Result<()> {
        if self.0 { store.fs.sync_dir(&store.directory) } else { Ok(()) }
    }
}

/// Writes the end of the log once more and syncs it.
///
/// The records may have been read from pages that an earlier, failed sync marked clean. A sync
/// alone would then succeed without writing anything (Rebello et al., USENIX ATC 2020).
fn write_again(segment: &Segment, mut from: u64, end: u64) -> Result<()> {
    while from < end {
        let count = usize::try_from(end - from).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
        let bytes = segment.file.read_at(segment.offset_of(from), count).wait()?;
        // Read twice and compare. Otherwise a bit that flipped during the read would be written
        // back permanently.
        if segment.file.read_at(segment.offset_of(from), count).wait()? != bytes {
            let what = "two reads of the same bytes differ";
            let path = segment.file.path();
            return Err(Error::corruption("log.open", what, path, segment.offset_of(from)));
        }
        segment.file.write_at(segment.offset_of(from), bytes).wait()?;
        from += count as u64;
    }
    segment.file.sync_data().wait()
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
    let mut scan = Scan {
        start: header.start,
        epoch: header.epoch,
        path: PATH,
        cursor: Cursor::new(&mut read, bytes.len() as u64),
        synced_through: header.start.max(header.synced_through),
        is_of_this_boot: false,
        is_closed: false,
    };
    scan.records(None, &mut |_, _| Ok(())).map(|end| LogPosition(end.position))
}

/// The evidence in a segment of how far the log was synced.
#[derive(Default)]
pub(super) struct Proof {
    /// The highest synced position in the header or any intact record.
    pub(super) synced_through: u64,
    /// The number of intact records, including those after damage.
    pub(super) records: u64,
}

impl Proof {
    pub(super) fn of(segment: &Segment) -> Result<Self> {
        let mut read = |offset: u64, len: usize| segment.file.read_at(offset, len).wait();
        let mut scan = Scan::new(segment, &mut read);
        scan.synced_through = segment.synced_noted;
        let mut records = 0;
        let mut position = segment.start;
        while let Some(total) = scan.record(position, &mut |_, _| Ok(()))? {
            records += 1;
            position = position.saturating_add(total);
        }
        let behind = Cell::new(0);
        let further = Cell::new(scan.synced_through);
        scan.next_behind(position, |proven| {
            behind.set(behind.get() + 1);
            further.set(further.get().max(proven));
            false
        })?;
        Ok(Self { synced_through: further.get(), records: records + behind.get() })
    }
}

/// A pass over one segment.
pub(super) struct Scan<'a> {
    start: u64,
    epoch: u32,
    path: &'a str,
    cursor: Cursor<'a>,
    /// The highest position that the records seen so far prove to be synced.
    synced_through: u64,
    /// Whether the segment was written during the current boot. This does not prove that a gap is
    /// corruption: a write that the device refused looks the same as a power failure.
    is_of_this_boot: bool,
    /// Whether the last record seen is a closing one.
    is_closed: bool,
}

impl<'a> Scan<'a> {
    pub(super) fn new(segment: &'a Segment, read: &'a mut Read<'a>) -> Self {
        Self {
            start: segment.start,
            epoch: segment.epoch,
            path: segment.file.path(),
            cursor: Cursor::new(read, segment.file_bytes),
            synced_through: segment.start.max(segment.synced_noted),
            is_of_this_boot: segment.is_of_this_boot,
            is_closed: false,
        }
    }

    /// Visits the records up to the successor's start, or to a tail that may be torn. Returns
    /// where they end.
    fn records(&mut self, successor: Option<u64>, visit: &mut Visit<'_>) -> Result<End> {
        let mut position = self.start;
        let mut read_again = None;
        loop {
            if successor.is_some_and(|next| position >= next) {
                if successor == Some(position) {
                    return Ok(End { position, is_closed: false, has_lost_records: false });
                }
                return Err(self.corruption("a record reaches into the next segment", position));
            }
            let Some(total) = self.record(position, visit)? else {
                if read_again == Some(position) {
                    break;
                }
                // Read again: a bit that flipped during the read must not end the log.
                read_again = Some(position);
                self.cursor.forget();
                continue;
            };
            position = position
                .checked_add(total)
                .ok_or_else(|| self.corruption("positions run over", position))?;
        }
        if successor.is_some() {
            return Err(self.corruption("a record is missing before the next segment", position));
        }
        let is_closed = self.is_closed;
        let lost = self.search_for_proof(position)?;
        if lost > 0 || self.begins_record(position)? {
            let cause = if self.is_of_this_boot {
                "a process that ended, or a write that the device refused"
            } else {
                "a loss of power"
            };
            tracing::warn!(
                file = self.path,
                offset = self.offset_of(position),
                intact_records_dropped = lost,
                "the log ends in a record that is not whole, as after {cause}; it is cut there",
            );
        }
        Ok(End { position, is_closed, has_lost_records: lost > 0 })
    }

    /// Visits the record at a position. Returns its size, or `None` if no intact record starts
    /// there.
    pub(super) fn record(&mut self, position: u64, visit: &mut Visit<'_>) -> Result<Option<u64>> {
        let offset = self.offset_of(position);
        let expected = Expected { position, epoch: self.epoch };
        let mut wanted = RECORD_HEADER_BYTES;
        loop {
            let bytes = self.cursor.bytes(offset, wanted)?;
            let have = bytes.len();
            match parse(bytes, &expected) {
                Parsed::Incomplete(needed) if have < wanted.max(needed) && needed > wanted => {
                    wanted = needed;
                }
                Parsed::Incomplete(_) | Parsed::Invalid(_) => return Ok(None),
                Parsed::TooNew(version) => {
                    return Err(Error::new(
                        ErrorKind::VersionTooNew,
                        "log.open",
                        format!("a record has version {version}; this code knows 1"),
                    )
                    .with_file(self.path)
                    .with_offset(offset));
                }
                Parsed::Record { header, payload, total } => {
                    self.synced_through = self.synced_through.max(header.synced_through);
                    self.is_closed = header.kind == RecordKind::Closing as u8;
                    if header.kind == RecordKind::Data as u8 {
                        let end = LogPosition(position.saturating_add(total as u64));
                        visit(Appended { start: LogPosition(position), end }, payload)?;
                    }
                    return Ok(Some(total as u64));
                }
            }
        }
    }

    /// Returns whether there is a record at a position, damaged or not.
    fn begins_record(&mut self, position: u64) -> Result<bool> {
        let bytes = self.cursor.bytes(self.offset_of(position), RECORD_HEADER_BYTES)?;
        Ok(position > 0 && position_of_candidate(bytes, 0) == Some(position))
    }

    /// Decides whether the apparent end of the log at `end` is corruption. It is if the segment
    /// header or a later record shows that the log was synced beyond `end`. The mere presence of
    /// later records proves nothing, even without a reboot: a failed sync may have lost the earlier
    /// ones. Returns the number of intact records after a torn tail.
    fn search_for_proof(&mut self, end: u64) -> Result<u64> {
        let lost = Cell::new(0);
        let is_proof = |proven| {
            lost.set(lost.get() + 1);
            proven > end
        };
        if self.synced_through > end {
            return Err(self.corruption("a record that was on the device is damaged", end));
        }
        match self.next_behind(end, is_proof)? {
            None => Ok(lost.get()),
            Some(_) => Err(self.corruption("a record that was on the device is damaged", end)),
        }
    }

    /// Returns the position of the first intact record after `end` that `is_wanted` accepts.
    /// `is_wanted` gets the synced position that the record proves.
    pub(super) fn next_behind(
        &mut self,
        end: u64,
        is_wanted: impl Fn(u64) -> bool,
    ) -> Result<Option<u64>> {
        let mut position = end + ALIGNMENT as u64;
        loop {
            let offset = self.offset_of(position);
            let chunk = self.cursor.bytes(offset, CHUNK_BYTES)?;
            let slots = chunk.len().saturating_sub(RECORD_HEADER_BYTES - 1).div_ceil(ALIGNMENT);
            if slots == 0 {
                return Ok(None);
            }
            let candidates: Vec<u64> = (0..slots)
                .map(|slot| (slot * ALIGNMENT, position + (slot * ALIGNMENT) as u64))
                .filter(|(at, position)| position_of_candidate(chunk, *at) == Some(*position))
                .map(|(_, position)| position)
                .collect();
            for candidate in candidates {
                let before = std::mem::take(&mut self.synced_through);
                let found = self.record(candidate, &mut |_, _| Ok(()))?;
                let proven = std::mem::replace(&mut self.synced_through, before);
                if found.is_some() && is_wanted(proven) {
                    return Ok(Some(candidate));
                }
            }
            position += (slots * ALIGNMENT) as u64;
        }
    }

    fn offset_of(&self, position: u64) -> u64 {
        (position - self.start).saturating_add(SEGMENT_HEADER_BYTES as u64)
    }

    pub(super) fn corruption(&self, what: &'static str, position: u64) -> Error {
        Error::corruption("log.open", what, self.path, self.offset_of(position))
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
    pub(super) fn new(read: &'a mut Read<'a>, file_bytes: u64) -> Self {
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
