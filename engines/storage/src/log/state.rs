//! [`LogState`]: the state that the log's writers, readers and jobs share.
//!
//! An append gives a record its position and adds it to the [`Buffer`], under one lock. A thread
//! that waits for the record copies the buffer into the mapped end of the segment. If it cannot,
//! the committer takes the buffer and writes it. Atomic positions tell how far the log is appended,
//! written and synced. Waiters are woken as these advance.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, RwLock};

use ferrokit_engine::{Clock, CommitTicket, Durability, Error, ErrorKind, Result, Stats};
use ferrokit_primitives::lock;

use super::LogConfig;
use super::buffer::{Batch, Buffer};
use super::handover::Handover;
use super::history::History;
use super::recovery::Recovered;
use super::segment::{Segment, Segments, Spare};
use super::store::Store;
use super::tail::Tail;
use super::waiters::{Event, Waiters};
use crate::reserve::Reserve;

/// The bytes written between two runs of the [`Mapper`](super::tail::Mapper).
const MAPPER_INTERVAL_BYTES: u64 = 128 << 10;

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

pub(super) struct LogState {
    pub(super) config: LogConfig,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) history: History,
    pub(super) store: Arc<Store>,
    /// The size that segments grow to: the configured one, or a lower limit.
    pub(super) segment_bytes: AtomicU64,
    buffer: Apart<Mutex<Buffer>>,
    segments: Mutex<Segments>,
    pub(super) handover: Handover,
    /// Held during a trim, so that files are removed in order, oldest first.
    pub(super) trimming: Mutex<()>,
    /// Shared by the appends that have taken a spare file, and have not planned it yet.
    pub(super) planning: RwLock<()>,
    /// How many readers there are.
    readers: AtomicUsize,
    pub(super) waiters: Waiters,

    pub(super) positions: Positions,
    /// Where this opening of the log began.
    pub(super) opened_at: u64,
    /// Whether the log ended in a closing frame then.
    pub(super) was_closed: bool,

    /// Whether the committer does something that takes longer than a short write.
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

/// A value on its own cache lines. Every append writes the buffer's lock, which would take the
/// fields beside it from the caches of all other threads.
#[repr(align(128))]
struct Apart<T>(T);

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
        lock(&self.error).clone()
    }

    fn set(&self, error: Option<Error>) {
        let is_set = error.is_some();
        *lock(&self.error) = error;
        self.is_set.store(is_set, Ordering::Release);
    }
}

/// How far the log has come. A position is stored with Release after the work that it reports, and
/// loaded with Acquire. Positions change with every record, so they have their own cache line.
#[repr(align(128))]
pub(super) struct Positions {
    pub(super) end: AtomicU64,
    os: AtomicU64,
    synced: AtomicU64,
    /// The highest position for which a sync was requested.
    sync_asked: AtomicU64,
    /// The highest position that a waiting thread could not write itself.
    write_asked: AtomicU64,
    /// The written position at which the mapper runs next.
    mapper_due_at: AtomicU64,
}

#[derive(Default)]
pub(super) struct Counters {
    pub(super) commits: AtomicU64,
    pub(super) syncs: AtomicU64,
    pub(super) segments_created: AtomicU64,
    pub(super) segments_recycled: AtomicU64,
    pub(super) room_waits: AtomicU64,
}

impl LogState {
    pub(super) fn new(config: LogConfig, clock: Arc<dyn Clock>, recovered: &Recovered) -> Self {
        let end = recovered.end;
        Self {
            config,
            clock,
            history: recovered.history,
            store: Arc::clone(&recovered.store),
            segment_bytes: AtomicU64::new(config.segment_bytes),
            buffer: Apart(Mutex::new(Buffer::new(recovered))),
            segments: Mutex::new(Segments {
                list: recovered.segments.clone(),
                spares: recovered.spares.clone(),
                trimmed: VecDeque::new(),
                holds: Default::default(),
                next_hold: 0,
                recycled_from: 0,
                eraser: None,
            }),
            handover: Handover::new(Arc::clone(&recovered.store)),
            trimming: Mutex::new(()),
            planning: RwLock::new(()),
            readers: AtomicUsize::new(0),
            waiters: Waiters::default(),
            positions: Positions {
                end: AtomicU64::new(end),
                os: AtomicU64::new(end),
                synced: AtomicU64::new(end),
                sync_asked: AtomicU64::new(end),
                write_asked: AtomicU64::new(end),
                // A log with few writes is not worth mapping.
                mapper_due_at: AtomicU64::new(
                    recovered.current.half().min(end + MAPPER_INTERVAL_BYTES),
                ),
            },
            opened_at: end,
            was_closed: recovered.is_closed,
            commit_takes_long: AtomicBool::new(false),
            poison: OnceLock::new(),
            stall: TemporaryError::default(),
            reserve: Arc::clone(&recovered.reserve),
            synced_noted: AtomicU64::new(recovered.current.header.synced_through),
            is_abandoned: AtomicBool::new(false),
            counters: Counters::default(),
        }
    }

    pub(super) fn buffer(&self) -> MutexGuard<'_, Buffer> {
        lock(&self.buffer.0)
    }

    pub(super) fn segments(&self) -> MutexGuard<'_, Segments> {
        lock(&self.segments)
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
    pub(super) fn pending_bytes(&self) -> u64 {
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

    /// Notes that a thread waits for the log to be written through a position.
    pub(super) fn ask_for_write(&self, through: u64) {
        self.positions.write_asked.fetch_max(through, Ordering::SeqCst);
    }

    /// Whether a thread waits for records that are not written.
    pub(super) fn is_write_due(&self) -> bool {
        self.positions.write_asked.load(Ordering::SeqCst) > self.durable(Durability::Os)
    }

    /// The usual size of the next segment.
    pub(super) fn next_file_bytes(&self) -> u64 {
        self.buffer().next_file_bytes(self.full_file_bytes())
    }

    /// The size that segments grow to.
    pub(super) fn full_file_bytes(&self) -> u64 {
        self.segment_bytes.load(Ordering::Relaxed)
    }

    /// Writes the synced position into the segment if the log is idle. Normally a mark before the
    /// next record carries that position. Blocks: for jobs.
    pub(super) fn note_synced(&self) -> Result<()> {
        // Keeps a trim from recycling the file meanwhile.
        let _trimming = lock(&self.trimming);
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

    /// Copies the buffer into the mapping, if that is possible, and unlocks it. Returns whether it
    /// was copied. A failure poisons the log, and wakes all waiters.
    #[inline]
    pub(super) fn write_in_place(&self, mut buffer: MutexGuard<'_, Buffer>) -> bool {
        if self.poison.get().is_some() {
            return false;
        }
        match buffer.copy_to_mapping() {
            Ok(false) => false,
            Ok(true) => {
                let end = buffer.frames.end();
                self.positions.os.store(end, Ordering::Release);
                drop(buffer);
                self.wake_for_written(end);
                true
            }
            Err(error) => {
                let _first_one_stays = self.poison.set(error.into_poison());
                drop(buffer);
                self.waiters.wake_all();
                false
            }
        }
    }

    /// Begins a step of the commit job: copies the buffer into the mapping, or else takes its
    /// frames. No other thread writes from then until [`release`](Self::release).
    pub(super) fn take_batch(&self) -> Option<Batch> {
        let mut buffer = self.buffer();
        buffer.is_scheduled = false;
        if self.write_in_place(buffer) {
            return None;
        }
        let mut buffer = self.buffer();
        let is_possible = buffer.frames.len() > 0 && self.poison.get().is_none();
        is_possible.then(|| buffer.take())
    }

    /// Takes the buffer's frames, if they need no more than a short write into the current segment.
    pub(super) fn take_short_batch(&self) -> Option<Batch> {
        let mut buffer = self.buffer();
        let is_possible = buffer.is_short() && self.poison.get().is_none();
        is_possible.then(|| buffer.take())
    }

    /// Gives `bytes` back after the committer has written them.
    pub(super) fn release(&self, bytes: Vec<u8>) {
        // A buffer that grew far beyond its bound is freed.
        let is_kept = bytes.capacity() <= self.config.buffer_bytes.saturating_mul(2);
        let bytes = if is_kept { bytes } else { Vec::new() };
        self.buffer().give_back(bytes);
    }

    /// Where the next segment is to begin, if records wait for it.
    pub(super) fn planned_start(&self) -> Option<u64> {
        self.buffer().planned.front().map(|(start, _)| *start)
    }

    /// The file of the next segment.
    pub(super) fn planned(&self) -> Option<Spare> {
        self.buffer().planned.front().map(|(_, spare)| spare.clone())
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

    #[inline]
    pub(super) fn is_committed(&self, ticket: CommitTicket) -> Result<bool> {
        if self.positions.os.load(Ordering::Acquire) >= ticket.os
            && self.positions.synced.load(Ordering::Acquire) >= ticket.synced
        {
            return Ok(true);
        }
        self.failure().map_or(Ok(false), Err)
    }

    #[inline]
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

    pub(super) fn poison(&self) -> Option<Error> {
        self.poison.get().cloned()
    }

    /// Returns the error that prevents commits at the moment, if there is one.
    #[inline]
    pub(super) fn failure(&self) -> Option<Error> {
        if let Some(poison) = self.poison.get() {
            return Some(poison.clone());
        }
        if let Some(stall) = self.stall.get() {
            return Some(stall);
        }
        self.is_abandoned().then(|| closed("log"))
    }

    /// Whether the log was dropped.
    pub(super) fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Ordering::Acquire)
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
    ///
    /// # Errors
    /// `Poisoned` if a sync has failed meanwhile.
    pub(super) fn publish_written(&self, os: u64) -> Result<()> {
        let buffer = self.buffer();
        if let Some(poison) = self.poison() {
            return Err(poison);
        }
        self.positions.os.store(os, Ordering::Release);
        drop(buffer);
        self.wake_for_written(os);
        Ok(())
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
        self.reserve.raise_goal(segment.file_bytes.min(self.full_file_bytes()) / RESERVED_PART);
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

    pub(super) fn stats_into(&self, stats: &mut Stats) {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let counters = &self.counters;
        let buffer = self.buffer();
        let records = buffer.records;
        let time = buffer.frames.time();
        let buffer_bytes = buffer.allocated_bytes();
        drop(buffer);
        stats
            .push("log_records", records)
            .push("log_bytes", self.end() - self.opened_at)
            .push("log_commits", load(&counters.commits))
            .push("log_syncs", load(&counters.syncs))
            .push("log_pending_bytes", self.pending_bytes())
            .push("log_buffer_bytes", buffer_bytes as u64)
            .push("log_room_waits", load(&counters.room_waits))
            .push("log_waiters", self.waiters.len() as u64)
            .push("log_segments", self.segments().list.len() as u64)
            .push("log_segments_created", load(&counters.segments_created))
            .push("log_segments_recycled", load(&counters.segments_recycled))
            .push("log_last_record_unix_ms", time.0)
            .push_label("log_history", self.history.id().to_string());
        if let Some(fork) = self.history.forks().next() {
            stats
                .push("log_fork_position", fork.position.0)
                .push_label("log_previous_history", fork.previous.to_string());
        }
    }
}

pub(super) fn closed(operation: &'static str) -> Error {
    Error::new(ErrorKind::Closed, operation, "the log is closed")
}
