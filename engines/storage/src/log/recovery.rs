//! Log recovery: finds the end of the log, replays its records, and truncates a torn tail.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use ferrokit_engine::{Error, ErrorKind, Random, Result};

use super::header::{FORMAT_VERSION, Opening, SegmentHeader};
use super::history::History;
use super::scan::{CHUNK_BYTES, End, Proof, Scan, Visit};
use super::segment::{Segment, Spare};
use super::store::Store;
use super::{LogConfig, LogPosition};
use crate::host::Host;
use crate::reserve::Reserve;

/// A log ready to be appended to.
pub(super) struct Recovered {
    pub(super) store: Arc<Store>,
    /// All segments; `current` is the last.
    pub(super) segments: VecDeque<Segment>,
    pub(super) current: Segment,
    pub(super) spares: Vec<Spare>,
    pub(super) end: u64,
    pub(super) history: History,
    /// Whether the log ends in a closing frame.
    pub(super) is_closed: bool,
    pub(super) reserve: Arc<Reserve>,
}

pub(super) fn recover(
    host: &Host,
    directory: &str,
    config: &LogConfig,
    reserve: Arc<Reserve>,
    from: LogPosition,
    replay: &mut Visit<'_>,
) -> Result<Recovered> {
    let from = from.0;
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
    let random = &*host.env.random;
    let mut epoch = segments.back().map_or(1, |last| last.header.epoch);
    let (start, history) = match (end, segments.back_mut()) {
        (Some(end), Some(last))
            if end.position >= from && last.header.version == FORMAT_VERSION =>
        {
            let history = history_after(random, last, &end)?;
            reopen_last(&store, &reserve, last, &end, history)?;
            let current = last.clone();
            let store = Arc::new(store);
            let End { position: end, is_closed, .. } = end;
            return Ok(Recovered {
                store,
                segments,
                current,
                spares,
                end,
                history,
                is_closed,
                reserve,
            });
        }
        // A segment of an older format takes no more records. Its unused space may be all that the
        // device has for the next segment.
        (Some(end), Some(last)) if end.position >= from => {
            last.file_bytes = last.offset_of(end.position);
            last.file.set_len(last.file_bytes).wait()?;
            last.file.sync_all().wait()?;
            (end.position, History::begin(random, None))
        }
        // The log starts over at `from`, in a new epoch.
        (Some(end), Some(last)) => {
            epoch = epoch.checked_add(1).ok_or_else(|| {
                Error::new(ErrorKind::Unsupported, "log.open", "the log was begun anew too often")
            })?;
            let previous = last.header.opening.map(|it| (it.history, LogPosition(end.position)));
            (from, History::begin(random, previous))
        }
        _ => (from, History::begin_at_origin(random, &*host.fs, directory, LogPosition(from))?),
    };
    let spare = match spares.pop() {
        Some(spare) => spare,
        None => reserve.with_room(|| store.create_spare(store.first_segment_bytes()))?,
    };
    let opening = Some(Opening { history, opened_at: start, file: 0 });
    let header =
        SegmentHeader { opening, ..SegmentHeader::first(start, epoch, random.next_u64() as u32) };
    let current = store.become_segment(&spare, header)?;
    // The new file has replaced an empty segment of the same name.
    segments.retain(|old| old.start != start);
    if end.is_some_and(|end| end.position < start) {
        // They are not contiguous with the new records. Remove them last: a log without segments
        // looks the same as a lost log.
        for old in segments.drain(..) {
            store.fs.remove_file(&store.segment_path(old.start))?;
        }
    }
    segments.push_back(current.clone());
    let store = Arc::new(store);
    let is_closed = false;
    Ok(Recovered { store, segments, current, spares, end: start, history, is_closed, reserve })
}

/// Returns the history in which the log goes on at `end`.
///
/// It stays the same only if the last opening closed the log, in this very file. Otherwise readers
/// may have seen records that are lost, or the original of a copy may go on, too.
fn history_after(random: &dyn Random, last: &Segment, end: &End) -> Result<History> {
    let Some(Opening { history, opened_at, file }) = last.header.opening else {
        return Ok(History::begin(random, None));
    };
    let identity = last.file.identity()?;
    let is_copy = identity != 0 && file != 0 && identity != file;
    if end.is_closed && end.position > opened_at && !end.has_lost_records && !is_copy {
        return Ok(history);
    }
    Ok(History::begin(random, Some((history, LogPosition(end.position)))))
}

/// Prepares the last segment for appends at the end of the log.
fn reopen_last(
    store: &Store,
    reserve: &Reserve,
    last: &mut Segment,
    end: &End,
    history: History,
) -> Result<()> {
    if end.has_lost_records {
        // Truncate the lost frames: they would reappear if a new frame ended exactly where one of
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
    last.header.synced_through = end.position;
    last.header.boot = store.fs.boot_id();
    last.header.opening =
        Some(Opening { history, opened_at: end.position, file: last.file.identity()? });
    reserve.with_room(|| store.write_header_again(last))?;
    // Before any position is handed out. A crash could otherwise hide that the log was opened.
    last.file.sync_data().wait()?;
    // The previous process may have renamed the file without syncing the directory.
    store.fs.sync_dir(&store.directory)
}

fn check_epochs(segments: &VecDeque<Segment>) -> Result<()> {
    for (earlier, later) in segments.iter().zip(segments.iter().skip(1)) {
        if earlier.header.epoch > later.header.epoch {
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
            Ok(next) if start == end && next.header.framing() == last.header.framing() => {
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
