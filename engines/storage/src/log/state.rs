//! [`LogState`]: the state that the log's writers, readers and jobs share.
//!
//! An append gives a record its position and adds it to the [`Buffer`], under one lock. The writer
//! may then copy the buffer into the mapped end of the segment. Otherwise the committer takes the
//! buffer and writes it. Atomic positions tell how far the log is appended, written and synced.
//! Waiters are woken as these advance.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering, compiler_fence};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll};

use ferrokit_engine::{CommitTicket, Durability, Error, ErrorKind, Op, Result, Stats};

use super::format::{RECORD_HEADER_BYTES, RecordHeader, RecordKind, record_bytes, split_record};
use super::handover::Handover;
use super::recovery::Recovered;
use super::segment::{Segment, Segments, Spare};
use super::store::Store;
use super::tail::Tail;
use super::waiters::{Event, WaitKey, Waiters};
use super::{Appended, LogConfig, LogPosition};
use crate::reserve::Reserve;

/// Appends are refused once the buffer exceeds this multiple of its bound, plus a longest record.
const OVERFILL_TIMES: u64 = 8;

/// The longest write that counts as short: a copy into memory that delays no other thread much.
pub(super) const SHORT_WRITE_BYTES_MAX: usize = 64 << 10;

/// The bytes written between two runs of the [`Mapper`](super::tail::Mapper).
const MAPPER_INTERVAL_BYTES: u64 = 128 << 10;

/// Segments grow by this factor up to their full size, so that a small store has a small log.
const SEGMENT_GROWTH: u64 = 4;

/// The reserve holds at least one part in so many of a segment's size.
const RESERVED_PART: u64 = 8;

/// How a record affects the store's size on the device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// The store may grow.
    Ordinary,
    /// The store shrinks in the end, so the record may use the reserve.
    Freeing,
}

/// The end of the log.
struct Buffer {
    /// Records that are not written yet.
    bytes: Vec<u8>,
    /// The position after the last record.
    end: u64,
    /// The segment being written.
    current: Segment,
    /// The start positions and files of the next segments. A record has its place in a file as soon
    /// as it is appended, so writing it cannot find the device full.
    planned: VecDeque<(u64, Spare)>,
    /// The first position that neither `current` nor the last of `planned` has space for.
    room_end: u64,
    /// The mapped part of the current segment.
    tail: Tail,
    /// Whether the committer has taken the records before `bytes`, and has not written them yet.
    is_taken: bool,
    /// The start of the first `Synced` record that may not be synced yet. Readers stop there.
    unsynced: Option<u64>,
    /// Where the closing record starts; nothing follows it.
    closing: Option<u64>,
    /// Whether the last record is the closing one of an earlier opening.
    is_closed_before: bool,
    /// The buffer of an earlier commit, empty.
    unused: Vec<u8>,
}

/// Copies records to the mapped end of the segment. Returns whether all were copied. They are
/// copied in order, so a killed process leaves no complete record after a torn one.
fn write_records(tail: &mut Tail, mut offset: u64, mut records: &[u8]) -> Result<bool> {
    while let Some((record, others)) = split_record(records) {
        if !tail.write(offset, record)? {
            return Ok(false);
        }
        compiler_fence(Ordering::SeqCst);
        offset += record.len() as u64;
        records = others;
    }
    debug_assert!(records.is_empty(), "the buffer holds whole records");
    Ok(records.is_empty())
}

/// The records of one commit.
pub(super) struct Batch {
    pub(super) bytes: Vec<u8>,
    /// The position of the first record.
    pub(super) start: u64,
    pub(super) closing: Option<u64>,
}

impl Buffer {
    /// Whether there are records, and a short write into the current segment is all they need.
    fn is_short(&self) -> bool {
        (1..=SHORT_WRITE_BYTES_MAX).contains(&self.bytes.len())
            && self.planned.is_empty()
            && self.closing.is_none()
    }

    /// Takes the buffered records, for the committer.
    fn take(&mut self) -> Batch {
        self.is_taken = true;
        let unused = std::mem::take(&mut self.unused);
        let bytes = std::mem::replace(&mut self.bytes, unused);
        Batch { start: self.end - bytes.len() as u64, bytes, closing: self.closing }
    }

    /// Plans a new segment in `spare`, which begins with the next record.
    fn plan(&mut self, spare: Spare) {
        self.room_end = self.end + spare.capacity();
        self.planned.push_back((self.end, spare));
    }

    /// The usual size of the segment after the last one there is, or is planned.
    fn next_file_bytes(&self, most: u64) -> u64 {
        let last = self.planned.back().map_or(self.current.file_bytes, |(_, last)| last.file_bytes);
        last.saturating_mul(SEGMENT_GROWTH).min(most)
    }
}

pub(super) struct LogState {
    config: LogConfig,
    epoch: u32,
    pub(super) store: Arc<Store>,
    buffer: Mutex<Buffer>,
    segments: Mutex<Segments>,
    pub(super) handover: Handover,
    /// Held during a trim, so that files are removed in order, oldest first.
    trimming: Mutex<()>,
    /// How many readers there are.
    readers: AtomicUsize,
    pub(super) waiters: Waiters,

    positions: Positions,
    /// Where this opening of the log began.
    opened_at: u64,

    /// Whether the committer syncs, or does something else that takes longer than a short write.
    pub(super) commit_takes_long: AtomicBool,
    poison: OnceLock<Error>,
    /// Set while appended records cannot be written for lack of space. Some file systems need new
    /// space even to write to allocated blocks.
    stall: TemporaryError,
    reserve: Arc<Reserve>,
    /// The position that [`note_synced`](Self::note_synced) last wrote.
    synced_noted: AtomicU64,
    /// The log was dropped: nothing is committed any more.
    is_abandoned: AtomicBool,
    pub(super) counters: Counters,
}

/// A temporary error that can be checked without a lock while it is not set.
#[derive(Default)]
struct TemporaryError {
    is_set: AtomicBool,
    error: Mutex<Option<Error>>,
}

impl TemporaryError {
    fn get(&self) -> Option<Error> {
        if !self.is_set.load(Ordering::Acquire) {
            return None;
        }
        self.error.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, error: Option<Error>) {
        let is_set = error.is_some();
        *self.error.lock().unwrap_or_else(PoisonError::into_inner) = error;
        self.is_set.store(is_set, Ordering::Release);
    }
}

/// How far the log has come. A position is stored with Release after the work that it reports, and
/// loaded with Acquire. Positions change with every record, so they have their own cache line.
#[repr(align(128))]
struct Positions {
    end: AtomicU64,
    os: AtomicU64,
    synced: AtomicU64,
    /// The highest position for which a sync was requested.
    sync_asked: AtomicU64,
    /// The written position at which the mapper runs next.
    mapper_due_at: AtomicU64,
}

#[derive(Default)]
pub(super) struct Counters {
    records: AtomicU64,
    pub(super) commits: AtomicU64,
    pub(super) syncs: AtomicU64,
    pub(super) segments_created: AtomicU64,
    segments_recycled: AtomicU64,
    room_waits: AtomicU64,
}

impl LogState {
    pub(super) fn new(config: LogConfig, recovered: &Recovered) -> Self {
        let end = recovered.end;
        Self {
            config,
            epoch: recovered.epoch,
            store: Arc::clone(&recovered.store),
            buffer: Mutex::new(Buffer {
                bytes: Vec::new(),
                end,
                current: recovered.current.clone(),
                planned: VecDeque::new(),
                room_end: recovered.current.capacity_end(),
                tail: Tail::default(),
                is_taken: false,
                unsynced: None,
                closing: None,
                is_closed_before: recovered.is_closed,
                unused: Vec::new(),
            }),
            segments: Mutex::new(Segments {
                list: recovered.segments.clone(),
                spares: recovered.spares.clone(),
                trimmed: VecDeque::new(),
                holds: Default::default(),
                next_hold: 0,
            }),
            handover: Handover::new(Arc::clone(&recovered.store)),
            trimming: Mutex::new(()),
            readers: AtomicUsize::new(0),
            waiters: Waiters::default(),
            positions: Positions {
                end: AtomicU64::new(end),
                os: AtomicU64::new(end),
                synced: AtomicU64::new(end),
                sync_asked: AtomicU64::new(end),
                // A log with few writes is not worth mapping.
                mapper_due_at: AtomicU64::new(
                    recovered.current.half().min(end + MAPPER_INTERVAL_BYTES),
                ),
            },
            opened_at: end,
            commit_takes_long: AtomicBool::new(false),
            poison: OnceLock::new(),
            stall: TemporaryError::default(),
            reserve: Arc::clone(&recovered.reserve),
            synced_noted: AtomicU64::new(recovered.current.synced_noted),
            is_abandoned: AtomicBool::new(false),
            counters: Counters::default(),
        }
    }

    fn buffer(&self) -> MutexGuard<'_, Buffer> {
        self.buffer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn segments(&self) -> MutexGuard<'_, Segments> {
        self.segments.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn end(&self) -> u64 {
        self.positions.end.load(Ordering::Acquire)
    }

    /// Returns the position before which every record has its requested durability.
    pub(super) fn readable(&self) -> u64 {
        let buffer = self.buffer();
        let os = self.durable(Durability::Os);
        buffer.unsynced.map_or(os, |unsynced| unsynced.min(os))
    }

    /// Bytes appended and not yet written.
    fn pending_bytes(&self) -> u64 {
        self.end().saturating_sub(self.durable(Durability::Os))
    }

    /// The segment being written, and how far the log is written.
    pub(super) fn current(&self) -> (Segment, u64) {
        let buffer = self.buffer();
        (buffer.current.clone(), self.durable(Durability::Os))
    }

    /// As [`current`](Self::current), for the mapper. Also sets the position of the mapper's next
    /// run.
    pub(super) fn attend(&self) -> (Segment, u64) {
        let buffer = self.buffer();
        let segment = buffer.current.clone();
        let written = self.durable(Durability::Os);
        let half = segment.half();
        let next = written + MAPPER_INTERVAL_BYTES;
        let next = if written < half { next.min(half) } else { next };
        // Under the lock, so that this cannot overwrite a new segment's request for an immediate
        // run.
        self.positions.mapper_due_at.store(next, Ordering::Relaxed);
        (segment, written)
    }

    /// Applies `change` to the segment's mappings, and drops those that the writers have passed.
    /// Returns `None` if the segment is no longer the current one.
    pub(super) fn with_tail<T>(
        &self,
        segment: &Segment,
        change: impl FnOnce(&mut Tail) -> T,
    ) -> Option<T> {
        let mut buffer = self.buffer();
        if !Arc::ptr_eq(&buffer.current.file, &segment.file) {
            return None;
        }
        let changed = change(&mut buffer.tail);
        let passed = buffer.tail.take_passed();
        drop(buffer);
        drop(passed);
        Some(changed)
    }

    /// Whether the mapper is due to run.
    pub(super) fn is_mapper_due(&self) -> bool {
        self.durable(Durability::Os) >= self.positions.mapper_due_at.load(Ordering::Relaxed)
    }

    pub(super) fn durable(&self, level: Durability) -> u64 {
        match level {
            Durability::Memory => self.end(),
            Durability::Os => self.positions.os.load(Ordering::Acquire),
            Durability::Synced => self.positions.synced.load(Ordering::Acquire),
        }
    }

    pub(super) fn sync_asked(&self) -> u64 {
        self.positions.sync_asked.load(Ordering::Acquire)
    }

    pub(super) fn ask_for_sync(&self, through: u64) {
        self.positions.sync_asked.fetch_max(through, Ordering::AcqRel);
    }

    pub(super) fn append(
        &self,
        parts: &[&[u8]],
        durability: Durability,
        effect: Effect,
    ) -> Result<Appended> {
        if let Some(failure) = self.failure() {
            return Err(failure);
        }
        let limit = self.config.max_record_bytes;
        let length = parts.iter().fold(0usize, |sum, part| sum.saturating_add(part.len()));
        if length > limit {
            return Err(Error::invalid(
                "log.append",
                format!("record bytes: {length}, the limit is {limit}"),
            ));
        }
        let overfull = (self.config.buffer_bytes as u64)
            .saturating_mul(OVERFILL_TIMES)
            .saturating_add(limit as u64);
        if self.pending_bytes() > overfull {
            return Err(Error::new(
                ErrorKind::Busy,
                "log.append",
                "the commit buffer is full; await room first",
            ));
        }
        // Checksum the payload before taking the lock.
        let crc = parts.iter().fold(0, |crc, part| crc32c::crc32c_append(crc, part));
        let mut buffer = self.buffer_with_place(record_bytes(length) as u64, effect)?;
        let appended = self.push(&mut buffer, RecordKind::Data, parts, length, crc, durability);
        if durability > Durability::Memory {
            self.write_in_place(buffer);
        }
        Ok(appended)
    }

    /// Locks the buffer once a segment file has room for a record of `total` bytes. Creates a file
    /// if the writers have outrun the preparer, or if the record is too long for a spare file.
    fn buffer_with_place(&self, total: u64, effect: Effect) -> Result<MutexGuard<'_, Buffer>> {
        if effect == Effect::Ordinary
            && let Some(full) = self.fullness()
        {
            return Err(full);
        }
        let mut made = None;
        loop {
            let mut buffer = self.buffer();
            if buffer.closing.is_some() {
                return Err(closed("log.append"));
            }
            let is_room = buffer.end + total <= buffer.room_end;
            match made {
                None if is_room => return Ok(buffer),
                Some(spare) if is_room => {
                    self.segments().spares.push(spare);
                    return Ok(buffer);
                }
                Some(spare) => {
                    buffer.plan(spare);
                    return Ok(buffer);
                }
                None => {
                    let usual = buffer.next_file_bytes(self.store.segment_bytes);
                    drop(buffer);
                    made = Some(self.find_spare(total, usual, effect)?);
                }
            }
        }
    }

    /// The usual size of the next segment.
    pub(super) fn next_file_bytes(&self) -> u64 {
        self.buffer().next_file_bytes(self.store.segment_bytes)
    }

    /// Writes the synced position into the segment if the log is idle. Normally the next record
    /// carries that position. Blocks: for jobs.
    pub(super) fn note_synced(&self) -> Result<()> {
        // Keeps a trim from recycling the file meanwhile.
        let _trimming = self.trimming.lock().unwrap_or_else(PoisonError::into_inner);
        let (segment, _) = self.current();
        let synced = self.durable(Durability::Synced);
        let is_idle = synced == self.end() && synced > segment.start;
        if is_idle && self.synced_noted.swap(synced, Ordering::Relaxed) != synced {
            self.store.note_synced(&segment, synced)?;
        }
        Ok(())
    }

    pub(super) fn reserve(&self) -> &Arc<Reserve> {
        &self.reserve
    }

    /// Copies the buffer into the mapping, if it is short and the committer holds no earlier
    /// records. A failure poisons the log, and wakes all waiters.
    fn write_in_place(&self, mut guard: MutexGuard<'_, Buffer>) {
        let buffer = &mut *guard;
        let is_possible = !buffer.is_taken && buffer.is_short() && self.poison.get().is_none();
        if !is_possible {
            return;
        }
        let end = buffer.end;
        let offset = buffer.current.offset_of(end - buffer.bytes.len() as u64);
        let written = write_records(&mut buffer.tail, offset, &buffer.bytes);
        match &written {
            Ok(true) => {
                buffer.bytes.clear();
                self.positions.os.store(end, Ordering::Release);
            }
            Ok(false) => {}
            Err(error) => {
                let _first_one_stays = self.poison.set(error.clone().into_poison());
            }
        }
        drop(guard);
        match written {
            Ok(true) => self.wake_for_written(end),
            Ok(false) => {}
            Err(_) => self.waiters.wake_all(),
        }
    }

    /// Appends the closing record. Returns the end of the log.
    pub(super) fn append_closing_record(&self) -> Result<u64> {
        if let Some(failure) = self.failure() {
            return Err(failure);
        }
        let mut buffer = self.buffer();
        if buffer.is_closed_before {
            buffer.closing = Some(buffer.end);
        }
        if buffer.closing.is_some() {
            return Ok(buffer.end);
        }
        drop(buffer);
        let mut buffer = match self.buffer_with_place(record_bytes(0) as u64, Effect::Freeing) {
            // Another thread has closed the log meanwhile.
            Err(error) if error.kind() == ErrorKind::Closed => return Ok(self.end()),
            buffer => buffer?,
        };
        let record = self.push(&mut buffer, RecordKind::Closing, &[], 0, 0, Durability::Synced);
        buffer.closing = Some(record.start.0);
        Ok(buffer.end)
    }

    fn push(
        &self,
        buffer: &mut Buffer,
        kind: RecordKind,
        parts: &[&[u8]],
        length: usize,
        payload_crc: u32,
        durability: Durability,
    ) -> Appended {
        let start = buffer.end;
        let total = record_bytes(length);
        let end = start + total as u64;
        let header = RecordHeader {
            // Below the limit of a record, which is below 4 GiB.
            length: length as u32,
            position: start,
            synced_through: match kind {
                RecordKind::Data => self.positions.synced.load(Ordering::Acquire),
                // The committer syncs all earlier records first.
                RecordKind::Closing => start,
            },
            epoch: self.epoch,
            kind: kind as u8,
        };
        let bytes = &mut buffer.bytes;
        bytes.reserve(total);
        bytes.extend_from_slice(&header.encode(payload_crc));
        parts.iter().for_each(|part| bytes.extend_from_slice(part));
        bytes.resize(bytes.len() + (total - RECORD_HEADER_BYTES - length), 0);
        buffer.end = end;
        buffer.is_closed_before = false;
        if durability == Durability::Synced {
            buffer.unsynced.get_or_insert(start);
            self.ask_for_sync(end);
        }
        self.positions.end.store(end, Ordering::Release);
        // Only changed under the lock.
        let records = self.counters.records.load(Ordering::Relaxed);
        self.counters.records.store(records + 1, Ordering::Relaxed);
        Appended { start: LogPosition(start), end: LogPosition(end) }
    }

    /// Takes the buffered records, if there are any. No other thread writes until
    /// [`release`](Self::release).
    pub(super) fn take_batch(&self) -> Option<Batch> {
        let mut buffer = self.buffer();
        if buffer.bytes.is_empty() || self.poison.get().is_some() {
            return None;
        }
        Some(buffer.take())
    }

    /// As [`take_batch`](Self::take_batch), if it takes no more than a short write into the current
    /// segment.
    pub(super) fn take_short_batch(&self) -> Option<Batch> {
        let mut buffer = self.buffer();
        let is_possible = buffer.is_short() && self.poison.get().is_none();
        is_possible.then(|| buffer.take())
    }

    /// Gives `bytes` back after the committer has written them. Copies newer records into the
    /// mapping, if that is possible.
    pub(super) fn release(&self, mut bytes: Vec<u8>) {
        bytes.clear();
        let mut buffer = self.buffer();
        // A buffer that grew far beyond its bound is freed.
        if bytes.capacity() <= self.config.buffer_bytes.saturating_mul(2) {
            buffer.unused = bytes;
        }
        buffer.is_taken = false;
        self.write_in_place(buffer);
    }

    /// Where the next segment is to begin, if records wait for it.
    pub(super) fn planned_start(&self) -> Option<u64> {
        self.buffer().planned.front().map(|(start, _)| *start)
    }

    /// The file of the next segment.
    pub(super) fn planned(&self) -> Option<Spare> {
        self.buffer().planned.front().map(|(_, spare)| spare.clone())
    }

    pub(super) fn has_batch(&self) -> bool {
        !self.buffer().bytes.is_empty()
    }

    /// Whether the buffer is full enough to be committed without a request.
    pub(super) fn is_filling(&self) -> bool {
        self.pending_bytes() > self.config.buffer_bytes as u64 / 2
    }

    /// Registers a reader. Earlier records are in the buffer by now, and later appends see the
    /// count.
    pub(super) fn add_reader(&self) {
        self.readers.fetch_add(1, Ordering::SeqCst);
    }

    pub(super) fn remove_reader(&self) {
        self.readers.fetch_sub(1, Ordering::SeqCst);
    }

    /// Whether the log has a reader. Readers wait even for records that need not be durable.
    pub(super) fn is_read(&self) -> bool {
        self.readers.load(Ordering::SeqCst) > 0
    }

    pub(super) fn is_committed(&self, ticket: CommitTicket) -> Result<bool> {
        if self.positions.os.load(Ordering::Acquire) >= ticket.os
            && self.positions.synced.load(Ordering::Acquire) >= ticket.synced
        {
            return Ok(true);
        }
        self.failure().map_or(Ok(false), Err)
    }

    pub(super) fn room_now(&self, effect: Effect) -> Option<Result<()>> {
        if let Some(failure) = self.failure() {
            return Some(Err(failure));
        }
        if effect == Effect::Ordinary
            && let Some(full) = self.fullness()
        {
            return Some(Err(full));
        }
        (self.pending_bytes() < self.config.buffer_bytes as u64).then_some(Ok(()))
    }

    pub(super) fn wait_for_room(self: &Arc<Self>, effect: Effect) -> Op<'static, ()> {
        self.counters.room_waits.fetch_add(1, Ordering::Relaxed);
        let check: Check = match effect {
            Effect::Ordinary => |shared, _| shared.room_now(Effect::Ordinary),
            Effect::Freeing => |shared, _| shared.room_now(Effect::Freeing),
        };
        Op::pending(Wait::new(self, Event::Room, 0, check))
    }

    pub(super) fn wait_for_commit(self: &Arc<Self>, ticket: CommitTicket) -> Op<'static, ()> {
        // Synced records are also written, so `os` needs its own wait only if it is higher.
        let os = CommitTicket { os: ticket.os, synced: 0 };
        let synced = Wait::new(self, Event::Synced, ticket.synced, |shared, position| {
            settled(shared.is_committed(CommitTicket { os: 0, synced: position }))
        });
        if ticket.os <= ticket.synced {
            return Op::pending(synced);
        }
        let os = Wait::new(self, Event::Os, os.os, |shared, position| {
            settled(shared.is_committed(CommitTicket { os: position, synced: 0 }))
        });
        if ticket.synced == 0 {
            return Op::pending(os);
        }
        Op::pending(async move {
            synced.await?;
            os.await
        })
    }

    /// Completes when something after `position` is readable.
    pub(super) fn wait_for_readable(
        self: &Arc<Self>,
        position: u64,
    ) -> impl Future<Output = Result<()>> + Send + 'static {
        Wait::new(self, Event::Readable, position + 1, |shared, position| {
            if shared.readable() >= position {
                return Some(Ok(()));
            }
            if let Some(poison) = shared.poison() {
                return Some(Err(poison));
            }
            let is_closed = shared.buffer().closing.is_some();
            let is_over = shared.is_abandoned.load(Ordering::Acquire)
                || (is_closed && shared.readable() == shared.end());
            is_over.then(|| Err(closed("log.read")))
        })
    }

    pub(super) fn poison(&self) -> Option<Error> {
        self.poison.get().cloned()
    }

    /// Returns the error that prevents commits at the moment, if there is one.
    pub(super) fn failure(&self) -> Option<Error> {
        if let Some(poison) = self.poison.get() {
            return Some(poison.clone());
        }
        if let Some(stall) = self.stall.get() {
            return Some(stall);
        }
        self.is_abandoned.load(Ordering::Acquire).then(|| closed("log"))
    }

    /// Poisons the log.
    pub(super) fn fail(&self, error: Error) {
        {
            // With the lock, a thread that copies into the mapping has finished, or sees the
            // poison.
            let _buffer = self.buffer();
            let _first_one_stays = self.poison.set(error.into_poison());
        }
        self.waiters.wake_all();
    }

    pub(super) fn set_stall(&self, stall: Option<Error>) {
        let is_stalled = stall.is_some();
        if is_stalled || self.stall.is_set.load(Ordering::Relaxed) {
            self.stall.set(stall);
        }
        if is_stalled {
            self.waiters.wake_all();
        }
    }

    pub(super) fn abandon(&self) {
        self.is_abandoned.store(true, Ordering::Release);
        // Unmap now: the file may be reopened and truncated while this state is still referenced.
        let tail = std::mem::take(&mut self.buffer().tail);
        drop(tail);
        self.waiters.wake_all();
    }

    /// The committer has written the log up to `os`.
    pub(super) fn publish_written(&self, os: u64) {
        self.positions.os.store(os, Ordering::Release);
        self.wake_for_written(os);
    }

    fn wake_for_written(&self, os: u64) {
        if self.waiters.has_any() {
            self.waiters.wake(Event::Os, os);
            self.waiters.wake(Event::Room, 0);
            self.waiters.wake(Event::Readable, os);
        }
    }

    /// Publishes that the log is synced up to a position, and wakes the waiters.
    pub(super) fn publish_synced(&self, synced: u64) {
        let synced = self.positions.synced.fetch_max(synced, Ordering::AcqRel).max(synced);
        let mut buffer = self.buffer();
        // A `Synced` append requests its sync under this lock.
        let is_all = self.sync_asked() <= synced;
        buffer.unsynced = buffer.unsynced.filter(|_| !is_all).map(|start| start.max(synced));
        drop(buffer);
        self.waiters.wake(Event::Synced, synced);
        // Wake readers at the end, too: they must learn if the log is closed.
        self.waiters.wake(Event::Readable, self.end() + 1);
    }

    /// Gives the newest segment its final name, if it lacks it; see [`Handover`].
    pub(super) fn finish_handover(&self) -> Result<()> {
        if let Some(start) = self.handover.finish()? {
            self.counters.syncs.fetch_add(1, Ordering::Relaxed);
            self.publish_synced(start);
        }
        Ok(())
    }

    /// Makes the first planned segment the current one.
    pub(super) fn add_segment(&self, segment: Segment) {
        self.reserve.raise_goal(segment.file_bytes.min(self.store.segment_bytes) / RESERVED_PART);
        let before = {
            let mut buffer = self.buffer();
            buffer.planned.pop_front();
            buffer.current = segment.clone();
            self.positions.mapper_due_at.store(0, Ordering::Relaxed);
            std::mem::take(&mut buffer.tail)
        };
        drop(before);
        let mut segments = self.segments();
        // If a record was too long for an empty segment, the new segment replaces that one.
        if segments.list.back().is_some_and(|last| last.start == segment.start) {
            segments.list.pop_back();
        }
        segments.list.push_back(segment);
        drop(segments);
        self.counters.segments_created.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn trim(&self, before: LogPosition) -> Result<()> {
        let _trimming = self.trimming.lock().unwrap_or_else(PoisonError::into_inner);
        self.finish_handover()?;
        {
            let mut segments = self.segments();
            let mut count = segments.trimmable(before.0.min(self.durable(Durability::Synced)));
            if self.handover.is_due() {
                // A new segment began meanwhile. Recovery finds it only through a segment that has
                // its final name.
                count = count.min(segments.list.len().saturating_sub(2));
            }
            let Segments { list, trimmed, .. } = &mut *segments;
            trimmed.extend(list.drain(..count));
        }
        // Oldest first, so that a crash never leaves a hole. After a failure the segment stays in
        // the queue, and the next trim begins with it.
        while let Some(segment) = self.oldest_trimmed() {
            self.give_up(&segment)?;
            self.segments().trimmed.pop_front();
        }
        Ok(())
    }

    fn oldest_trimmed(&self) -> Option<Segment> {
        self.segments().trimmed.front().cloned()
    }

    /// Recycles or removes a segment's file. A missing file is no error: an earlier trim may have
    /// failed after removing it.
    fn give_up(&self, segment: &Segment) -> Result<()> {
        let is_done = |result: Result<()>| match result {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            result => result.map(|()| true),
        };
        let store = &self.store;
        let path = store.segment_path(segment.start);
        let recycles = self.segments().spares.len() < self.config.recycle_segments
            && segment.file_bytes == store.segment_bytes
            && self.fullness().is_none();
        if !recycles {
            is_done(store.fs.remove_file(&path))?;
            return store.fs.sync_dir(&store.directory);
        }
        let spare_path = store.new_spare_path();
        let is_renamed = is_done(store.fs.rename(&path, &spare_path))?;
        // The file must not be written again while a crash could bring its old name back.
        store.fs.sync_dir(&store.directory)?;
        if !is_renamed {
            return Ok(());
        }
        let spare = store.open_spare_at(spare_path)?;
        self.segments().spares.push(spare);
        self.counters.segments_recycled.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn stats_into(&self, stats: &mut Stats) {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let counters = &self.counters;
        stats
            .push("log_records", load(&counters.records))
            .push("log_bytes", self.end() - self.opened_at)
            .push("log_commits", load(&counters.commits))
            .push("log_syncs", load(&counters.syncs))
            .push("log_pending_bytes", self.pending_bytes())
            .push("log_room_waits", load(&counters.room_waits))
            .push("log_waiters", self.waiters.len() as u64)
            .push("log_segments", self.segments().list.len() as u64)
            .push("log_segments_created", load(&counters.segments_created))
            .push("log_segments_recycled", load(&counters.segments_recycled));
    }
}

pub(super) fn closed(operation: &'static str) -> Error {
    Error::new(ErrorKind::Closed, operation, "the log is closed")
}

fn settled(answer: Result<bool>) -> Option<Result<()>> {
    match answer {
        Ok(false) => None,
        Ok(true) => Some(Ok(())),
        Err(error) => Some(Err(error)),
    }
}

type Check = fn(&LogState, u64) -> Option<Result<()>>;

/// A future that completes when `check` returns a result.
struct Wait {
    shared: Arc<LogState>,
    event: Event,
    position: u64,
    check: Check,
    key: Option<WaitKey>,
}

impl Wait {
    fn new(shared: &Arc<LogState>, event: Event, position: u64, check: Check) -> Self {
        Self { shared: Arc::clone(shared), event, position, check, key: None }
    }

    fn unregister(&mut self) {
        if let Some(key) = self.key.take() {
            self.shared.waiters.remove(key);
        }
    }
}

impl Future for Wait {
    type Output = Result<()>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some(result) = (self.check)(&self.shared, self.position) {
            return Poll::Ready(result);
        }
        self.unregister();
        self.key = Some(self.shared.waiters.register(self.event, self.position, cx.waker()));
        // Check again: an event just before the registration did not wake this task.
        match (self.check)(&self.shared, self.position) {
            Some(result) => Poll::Ready(result),
            None => Poll::Pending,
        }
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.unregister();
    }
}
