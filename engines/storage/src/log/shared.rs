//! [`Shared`]: what writers, the committer and readers have in common.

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

/// Beyond this many times its bound, and a longest record, the buffer refuses records.
const OVERFILL_TIMES: u64 = 8;

/// The longest write that holds nobody up: it is a copy into memory.
pub(super) const SHORT_WRITE_BYTES_MAX: usize = 64 << 10;

/// How much is written between two looks of the [`Mapper`](super::tail::Mapper).
const STRETCH_BYTES: u64 = 128 << 10;

/// How much larger a segment is than the one before it, until they have their full size: the log of a small
/// store is small.
const SEGMENT_GROWTH: u64 = 4;

/// The part of a segment's size that is set aside for emptying a full device.
const RESERVED_PART: u64 = 8;

/// What a record does to the space that the store takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// It may take more.
    Ordinary,
    /// It takes less in the end: such a record may use the reserve.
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
    /// The files of the segments after it, and where each begins. Every record has its place in a file from
    /// the moment when it is appended, so that none of them finds a full device.
    planned: VecDeque<(u64, Spare)>,
    /// The first position that neither `current` nor the last of `planned` has space for.
    room_end: u64,
    /// What of it is mapped.
    tail: Tail,
    /// Whether the committer has taken what lies before `bytes`, and has not written it yet.
    is_taken: bool,
    /// Where the first record starts that asked for the device and may not be there: readers stop.
    unsynced: Option<u64>,
    /// Where the closing record starts; nothing follows it.
    closing: Option<u64>,
    /// Whether the last record is the closing one of an earlier opening.
    is_closed_before: bool,
    /// The buffer of an earlier commit, empty.
    unused: Vec<u8>,
}

/// Copies records to the mapped end of the segment; whether all of them are there. One after the other: a
/// process that is killed in the middle leaves no whole record behind one that is not.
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

/// What one commit takes.
pub(super) struct Batch {
    pub(super) bytes: Vec<u8>,
    /// The position of the first of them.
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

    /// The records in it, for the committer.
    fn take(&mut self) -> Batch {
        self.is_taken = true;
        let unused = std::mem::take(&mut self.unused);
        let bytes = std::mem::replace(&mut self.bytes, unused);
        Batch { start: self.end - bytes.len() as u64, bytes, closing: self.closing }
    }

    /// Has the next record begin a segment of its own in `spare`.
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

pub(super) struct Shared {
    config: LogConfig,
    epoch: u32,
    pub(super) store: Arc<Store>,
    buffer: Mutex<Buffer>,
    segments: Mutex<Segments>,
    pub(super) handover: Handover,
    /// Held while files are given up: one after the other, oldest first.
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
    /// Set while what was appended cannot be written for want of space, in spite of the space it has: some
    /// file systems need more.
    stall: Obstacle,
    reserve: Arc<Reserve>,
    /// What [`note_synced`](Self::note_synced) last wrote.
    synced_noted: AtomicU64,
    /// The log was dropped: nothing is committed any more.
    is_abandoned: AtomicBool,
    pub(super) counters: Counters,
}

/// Why something is not possible for the time being, if so.
#[derive(Default)]
struct Obstacle {
    is_set: AtomicBool,
    error: Mutex<Option<Error>>,
}

impl Obstacle {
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

/// Each is stored with Release after what it promises, and read with Acquire. They change with every
/// record: apart from what hardly ever does.
#[repr(align(128))]
struct Positions {
    end: AtomicU64,
    os: AtomicU64,
    synced: AtomicU64,
    /// How far somebody wants the log on the device.
    sync_asked: AtomicU64,
    /// From here on the mapper is to look after the current segment.
    attend_at: AtomicU64,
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

impl Shared {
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
                // A log that is hardly written is not worth the pages.
                attend_at: AtomicU64::new(recovered.current.half().min(end + STRETCH_BYTES)),
            },
            opened_at: end,
            commit_takes_long: AtomicBool::new(false),
            poison: OnceLock::new(),
            stall: Obstacle::default(),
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

    /// Every record before this has the durability it asked for.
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

    /// As [`current`](Self::current), for the mapper, which is called again when some more is written.
    pub(super) fn attend(&self) -> (Segment, u64) {
        let buffer = self.buffer();
        let (segment, written) = (buffer.current.clone(), self.durable(Durability::Os));
        let half = segment.half();
        let next = written + STRETCH_BYTES;
        let next = if written < half { next.min(half) } else { next };
        // Under the lock: a new segment asks for a look at once.
        self.positions.attend_at.store(next, Ordering::Relaxed);
        (segment, written)
    }

    /// Has `change` done to what is mapped of a segment, if that is still being written. What was passed is
    /// dropped.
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

    /// Whether the mapper is to look after the log.
    pub(super) fn needs_attention(&self) -> bool {
        self.durable(Durability::Os) >= self.positions.attend_at.load(Ordering::Relaxed)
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
        // The long part of the checksum is taken before the lock.
        let crc = parts.iter().fold(0, |crc, part| crc32c::crc32c_append(crc, part));
        let mut buffer = self.buffer_with_place(record_bytes(length) as u64, effect)?;
        let appended = self.push(&mut buffer, RecordKind::Data, parts, length, crc, durability);
        if durability > Durability::Memory {
            self.write_in_place(buffer);
        }
        Ok(appended)
    }

    /// The buffer, once a record of `total` bytes has its place in a file. As a rule it has; where the writers
    /// were faster than the job that makes files, or the record is long, one is made here.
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

    /// Notes in the segment how far the log is on the device, once nobody appends: as a rule the next record says
    /// so, and there is none. Blocks: for jobs.
    pub(super) fn note_synced(&self) -> Result<()> {
        // The file stays what it is meanwhile.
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

    /// Writes what is in the buffer if the committer is at rest and a copy is all it takes. A failure ends
    /// commits: threads that wait for the records learn of it.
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

    /// Appends the record that ends a closed log; the log's end.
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
            // By another thread, meanwhile.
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
                // The committer syncs what lies before it first.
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

    /// What is to be committed, if anything. Until [`release`](Self::release) nobody else writes.
    pub(super) fn take_batch(&self) -> Option<Batch> {
        let mut buffer = self.buffer();
        if buffer.bytes.is_empty() || self.poison.get().is_some() {
            return None;
        }
        Some(buffer.take())
    }

    /// As [`take_batch`](Self::take_batch), if it takes no more than a short write into the current segment.
    pub(super) fn take_short_batch(&self) -> Option<Batch> {
        let mut buffer = self.buffer();
        let is_possible = buffer.is_short() && self.poison.get().is_none();
        is_possible.then(|| buffer.take())
    }

    /// The committer has written what it took, from `bytes`. What was appended meanwhile is written, too,
    /// if a copy is all it takes.
    pub(super) fn release(&self, mut bytes: Vec<u8>) {
        bytes.clear();
        let mut buffer = self.buffer();
        // One grown far beyond its bound is freed.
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

    /// Whether enough waits to be committed though nobody asked.
    pub(super) fn is_filling(&self) -> bool {
        self.pending_bytes() > self.config.buffer_bytes as u64 / 2
    }

    /// Counts a reader. A record appended before it is in the buffer by now; a later append
    /// sees the count.
    pub(super) fn add_reader(&self) {
        self.readers.fetch_add(1, Ordering::SeqCst);
    }

    pub(super) fn remove_reader(&self) {
        self.readers.fetch_sub(1, Ordering::SeqCst);
    }

    /// Whether somebody reads the log, and so waits even for records that need not be durable.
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
        // The device comes after the operating system, so the higher of the two waits decides.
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

    /// Why nothing can be committed at the moment.
    pub(super) fn failure(&self) -> Option<Error> {
        if let Some(poison) = self.poison.get() {
            return Some(poison.clone());
        }
        if let Some(stall) = self.stall.get() {
            return Some(stall);
        }
        self.is_abandoned.load(Ordering::Acquire).then(|| closed("log"))
    }

    /// Ends commits for good.
    pub(super) fn fail(&self, error: Error) {
        {
            // A thread that writes in place has done so, or sees it.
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
        // The file may be opened and cut short while somebody still holds on to this.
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

    /// Everything before a position is on the device.
    pub(super) fn publish_synced(&self, synced: u64) {
        let synced = self.positions.synced.fetch_max(synced, Ordering::AcqRel).max(synced);
        let mut buffer = self.buffer();
        // An append for the device asks for the sync under this lock.
        let is_all = self.sync_asked() <= synced;
        buffer.unsynced = buffer.unsynced.filter(|_| !is_all).map(|start| start.max(synced));
        drop(buffer);
        self.waiters.wake(Event::Synced, synced);
        // At the end of a closed log nothing more becomes readable: that is news too.
        self.waiters.wake(Event::Readable, self.end() + 1);
    }

    /// Has the last segment get its name, if it has none; see [`Handover`].
    pub(super) fn finish_handover(&self) -> Result<()> {
        if let Some(start) = self.handover.finish()? {
            self.counters.syncs.fetch_add(1, Ordering::Relaxed);
            self.publish_synced(start);
        }
        Ok(())
    }

    /// The first of the planned segments is being written.
    pub(super) fn add_segment(&self, segment: Segment) {
        self.reserve.raise_goal(segment.file_bytes.min(self.store.segment_bytes) / RESERVED_PART);
        let before = {
            let mut buffer = self.buffer();
            buffer.planned.pop_front();
            buffer.current = segment.clone();
            self.positions.attend_at.store(0, Ordering::Relaxed);
            std::mem::take(&mut buffer.tail)
        };
        drop(before);
        let mut segments = self.segments();
        // A record too long for an empty segment goes to one that takes its place.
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
                // Another one began meanwhile. Without a segment that has its name it would not be found.
                count = count.min(segments.list.len().saturating_sub(2));
            }
            let Segments { list, trimmed, .. } = &mut *segments;
            trimmed.extend(list.drain(..count));
        }
        // One after the other, oldest first, so that a crash never leaves a hole. What fails stays
        // in front: the next trim begins with it.
        while let Some(segment) = self.oldest_trimmed() {
            self.give_up(&segment)?;
            self.segments().trimmed.pop_front();
        }
        Ok(())
    }

    fn oldest_trimmed(&self) -> Option<Segment> {
        self.segments().trimmed.front().cloned()
    }

    /// Recycles or removes the file of a segment; one that is gone was given up by a trim that
    /// failed after that.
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

type Check = fn(&Shared, u64) -> Option<Result<()>>;

/// Waits until a check has an answer.
struct Wait {
    shared: Arc<Shared>,
    event: Event,
    position: u64,
    check: Check,
    key: Option<WaitKey>,
}

impl Wait {
    fn new(shared: &Arc<Shared>, event: Event, position: u64, check: Check) -> Self {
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
        // What happened between the check and the registration woke nobody.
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
