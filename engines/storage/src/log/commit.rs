//! [`Committer`]: writes and syncs the log.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, TryLockError};

use ferrokit_engine::{CommitTicket, Durability, Error, ErrorKind, Result};
use ferrokit_primitives::lock;

use super::buffer::{Batch, SHORT_WRITE_BYTES_MAX};
use super::frame_writer::Frames;
use super::recovery::Recovered;
use super::segment::Segment;
use super::state::LogState;
use super::store::Store;
use crate::background::{Job, JobHandle, Progress};

/// The most batches that a waiting thread writes before it leaves the rest to the commit job.
const WRITES_HERE_MAX: usize = 4;
/// How often a thread spins while another thread does a short write. The spin lasts a few
/// microseconds: about as long as the write, and much less than sleeping and being woken.
const SPINS_MAX: usize = 200;

/// Does all log writes other than copies into mapped pages.
pub(super) struct Committer {
    shared: Arc<LogState>,
    store: Arc<Store>,
    current: Segment,
    /// The batch that could not be written for lack of space.
    stalled: Option<Batch>,
    preparer: Arc<JobHandle>,
}

enum Outcome {
    /// The batch was written; its buffer can be reused.
    Done(Vec<u8>),
    Stalled,
}

impl Committer {
    pub(super) fn new(
        shared: Arc<LogState>,
        recovered: Recovered,
        preparer: Arc<JobHandle>,
    ) -> Self {
        Self { shared, store: recovered.store, current: recovered.current, stalled: None, preparer }
    }

    /// Returns how far the log is written. Other threads advance this position while the
    /// committer holds no batch.
    fn written(&self) -> u64 {
        self.shared.durable(Durability::Os)
    }

    /// Writes the buffer, unless that needs a sync, a new segment or a long copy. Returns whether
    /// the buffer was written.
    fn write_here(&mut self) -> Result<bool> {
        if self.stalled.is_some() || self.shared.failure().is_some() {
            return Ok(false);
        }
        let Some(batch) = self.shared.take_short_batch() else { return Ok(false) };
        match self.write(batch)? {
            Outcome::Done(buffer) => self.shared.release(buffer),
            Outcome::Stalled => return Ok(false),
        }
        Ok(true)
    }

    /// Writes the buffer, whatever that takes. Returns `false` if the device has no space for it.
    fn write_buffer(&mut self) -> Result<bool> {
        if let Some(batch) = self.stalled.take() {
            let Outcome::Done(buffer) = self.write(batch)? else { return Ok(false) };
            self.shared.release(buffer);
        }
        if let Some(batch) = self.shared.take_batch() {
            let Outcome::Done(buffer) = self.write(batch)? else { return Ok(false) };
            self.shared.release(buffer);
        }
        self.shared.poison().map_or(Ok(true), Err)
    }

    /// Writes a batch. If the file system runs out of space despite preallocation, the batch is
    /// kept for the next step.
    fn write(&mut self, batch: Batch) -> Result<Outcome> {
        match self.write_all(&batch) {
            Ok(()) => {
                self.shared.set_stall(None);
                Ok(Outcome::Done(batch.frames.last))
            }
            Err(error) if error.kind() == ErrorKind::OutOfSpace => {
                self.stalled = Some(batch);
                self.shared.set_stall(Some(error));
                Ok(Outcome::Stalled)
            }
            Err(error) => Err(error),
        }
    }

    /// Writes the unwritten part of a batch, each record into its planned segment.
    fn write_all(&mut self, batch: &Batch) -> Result<()> {
        let end = batch.start + batch.frames.len() as u64;
        loop {
            let written = self.written();
            if written >= end {
                return Ok(());
            }
            let mut until = end;
            match batch.closing {
                // The closing frame asserts that all earlier records are synced.
                Some(closing) if closing == written => {
                    let _long = TakesLong::new(&self.shared);
                    sync(&self.shared, &self.current, &self.preparer)?;
                }
                Some(closing) if closing > written => until = closing,
                _ => {}
            }
            match self.shared.planned_start() {
                Some(start) if start <= written => {
                    self.next_segment()?;
                    continue;
                }
                Some(start) => until = until.min(start),
                None => {}
            }
            let part = (written - batch.start) as usize..(until - batch.start) as usize;
            self.write_part(&batch.frames, part)?;
        }
    }

    /// Writes whole frames into the current segment.
    fn write_part(&mut self, frames: &Frames, part: Range<usize>) -> Result<()> {
        let mut end = self.written();
        let long = (part.len() > SHORT_WRITE_BYTES_MAX).then(|| TakesLong::new(&self.shared));
        let file = &self.current.file;
        for bytes in frames.slices(part) {
            let offset = self.current.offset_of(end);
            self.shared.reserve().with_room(|| file.write_from(offset, bytes))?;
            end += bytes.len() as u64;
        }
        drop(long);
        self.shared.counters.commits.fetch_add(1, Ordering::Relaxed);
        self.shared.publish_written(end)
    }

    /// Writes the buffer, and begins the segments that are planned at its end.
    fn begin_planned_segments(&mut self) -> Result<()> {
        self.shared.poison().map_or(Ok(()), Err)?;
        self.write_buffer()?;
        self.shared.failure().map_or(Ok(()), Err)?;
        while self.shared.planned_start().is_some_and(|start| start <= self.written()) {
            self.next_segment()?;
        }
        Ok(())
    }

    /// Switches to the next planned segment.
    fn next_segment(&mut self) -> Result<()> {
        let long = TakesLong::new(&self.shared);
        // At most one segment may have an unsynced predecessor.
        self.shared.finish_handover()?;
        let Some(spare) = self.shared.planned() else { return Ok(()) };
        let written = self.written();
        let begin = || self.store.begin_successor(&spare, written, &self.current);
        let next = self.shared.reserve().with_room(begin)?;
        let before = std::mem::replace(&mut self.current, next.clone());
        let unsynced = (self.shared.durable(Durability::Synced) < written).then_some(before.file);
        self.shared.handover.begin(unsynced, Arc::clone(&next.file), next.start);
        self.shared.add_segment(next);
        drop(long);
        self.preparer.wake();
        Ok(())
    }
}

/// Syncs the written records. Other threads may go on writing to `current`, but none may begin a
/// new segment.
fn sync(shared: &LogState, current: &Segment, preparer: &JobHandle) -> Result<()> {
    let written = shared.durable(Durability::Os);
    if shared.durable(Durability::Synced) < written {
        shared.finish_handover()?;
        current.file.sync_data_now()?;
        shared.counters.syncs.fetch_add(1, Ordering::Relaxed);
        shared.publish_synced(written);
        preparer.wake_soon();
    }
    Ok(())
}

/// A guard that marks a slow commit, so that waiting threads sleep instead of spinning.
struct TakesLong(Arc<LogState>);

impl TakesLong {
    fn new(shared: &Arc<LogState>) -> Self {
        shared.commit_takes_long.store(true, Ordering::Relaxed);
        Self(Arc::clone(shared))
    }
}

impl Drop for TakesLong {
    fn drop(&mut self) {
        self.0.commit_takes_long.store(false, Ordering::Relaxed);
    }
}

/// The committer, shared by its job and by threads that wait for a short write.
///
/// A thread that finds the committer locked spins briefly, and wakes the job if it gives up. So no
/// record stays unwritten.
#[derive(Clone)]
pub(super) struct SharedCommitter {
    /// Held for a *step*, which writes the buffer, and syncs if a caller asked for that. Only a step
    /// begins a new segment.
    stepping: Arc<Mutex<()>>,
    /// Free during the sync of a step, so that short writes go on.
    committer: Arc<Mutex<Committer>>,
    /// The number of threads that spin for the committer's lock.
    spinners: Arc<AtomicUsize>,
    shared: Arc<LogState>,
}

impl SharedCommitter {
    pub(super) fn new(committer: Committer) -> Self {
        Self {
            shared: Arc::clone(&committer.shared),
            stepping: Arc::default(),
            committer: Arc::new(Mutex::new(committer)),
            spinners: Arc::default(),
        }
    }

    /// Writes the buffer on this thread until `ticket` is committed, if a short write suffices and
    /// the committer is idle. This saves the two thread switches to the job and back. Returns
    /// whether the job must be woken for records that a thread waits for.
    pub(super) fn write_here(&self, ticket: CommitTicket) -> bool {
        let is_settled = || self.shared.is_committed(ticket).unwrap_or(true);
        if self.shared.write_in_place(self.shared.buffer()) || is_settled() {
            return false;
        }
        self.shared.ask_for_write(ticket.os);
        for _ in 0..WRITES_HERE_MAX {
            let committer = try_lock(&self.committer).or_else(|| self.spin_for_committer(ticket));
            let Some(mut committer) = committer else { return !is_settled() };
            let unwinding = FailOnUnwind::new(&self.shared);
            // The previous holder may have written all that is waited for.
            let has_written = self.shared.is_write_due()
                && committer.write_here().unwrap_or_else(|error| {
                    self.shared.fail(error);
                    false
                });
            drop((committer, unwinding));
            if !self.shared.is_write_due() {
                return false;
            }
            if !has_written {
                break;
            }
            if self.spinners.load(Ordering::SeqCst) > 0 {
                // The spinning threads will write the remaining records.
                return false;
            }
        }
        true
    }

    /// Writes and syncs the buffer on this thread, unless another thread does. Returns whether the
    /// job must be woken for the remaining work.
    pub(super) fn sync_here(&self) -> bool {
        match try_lock(&self.stepping) {
            Some(stepping) if self.shared.failure().is_none() => {
                self.step(stepping) == Progress::More
            }
            _ => true,
        }
    }

    /// Begins the planned segments on this thread, even if no record is appended to them.
    pub(super) fn begin_planned_segments(&self) -> Result<()> {
        let _stepping = lock(&self.stepping);
        let mut committer = lock(&self.committer);
        let _unwinding = FailOnUnwind::new(&self.shared);
        committer.begin_planned_segments().inspect_err(|error| {
            if error.kind() != ErrorKind::OutOfSpace {
                self.shared.fail(error.clone());
            }
        })
    }

    fn step(&self, stepping: MutexGuard<'_, ()>) -> Progress {
        let unwinding = FailOnUnwind::new(&self.shared);
        let progress = match self.write_and_sync() {
            Ok(true) if self.is_sync_due() || self.shared.is_write_due() => Progress::More,
            // An append that needs another step has woken the job.
            Ok(_) => Progress::Idle,
            Err(error) => {
                self.shared.fail(error);
                Progress::Finished
            }
        };
        drop((stepping, unwinding));
        progress
    }

    /// Returns `false` if the device has no space for the buffer.
    fn write_and_sync(&self) -> Result<bool> {
        let mut committer = lock(&self.committer);
        if let Some(poison) = self.shared.poison() {
            return Err(poison);
        }
        // Under the lock, so that no write follows a failed one.
        if !committer.write_buffer().inspect_err(|error| self.shared.fail(error.clone()))? {
            return Ok(false);
        }
        if self.is_sync_due() {
            let current = committer.current.clone();
            let preparer = Arc::clone(&committer.preparer);
            drop(committer);
            sync(&self.shared, &current, &preparer)?;
        }
        Ok(true)
    }

    fn is_sync_due(&self) -> bool {
        self.shared.sync_asked() > self.shared.durable(Durability::Synced)
    }

    /// Spins briefly for the committer's lock. Returns `None` if the holder takes longer, or has
    /// committed `ticket` too.
    #[cold]
    fn spin_for_committer(&self, ticket: CommitTicket) -> Option<MutexGuard<'_, Committer>> {
        self.spinners.fetch_add(1, Ordering::SeqCst);
        let mut committer = None;
        for _ in 0..SPINS_MAX {
            if self.shared.commit_takes_long.load(Ordering::Relaxed)
                || self.shared.is_committed(ticket).unwrap_or(true)
            {
                break;
            }
            std::hint::spin_loop();
            committer = try_lock(&self.committer);
            if committer.is_some() {
                break;
            }
        }
        self.spinners.fetch_sub(1, Ordering::SeqCst);
        committer
    }
}

impl Job for SharedCommitter {
    fn run(&mut self) -> Progress {
        self.shared.look_for_space();
        self.step(lock(&self.stepping))
    }
}

fn try_lock<T>(mutex: &Mutex<T>) -> Option<MutexGuard<'_, T>> {
    match mutex.try_lock() {
        Ok(guard) => Some(guard),
        Err(TryLockError::Poisoned(guard)) => Some(guard.into_inner()),
        Err(TryLockError::WouldBlock) => None,
    }
}

/// A guard that fails the log if the committer panics, so that waiting threads do not hang.
struct FailOnUnwind<'s> {
    shared: &'s LogState,
    /// A thread may commit while it is already unwinding. That does not count as a committer panic.
    was_panicking: bool,
}

impl<'s> FailOnUnwind<'s> {
    fn new(shared: &'s LogState) -> Self {
        Self { shared, was_panicking: std::thread::panicking() }
    }
}

impl Drop for FailOnUnwind<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() && !self.was_panicking {
            self.shared.fail(Error::new(
                ErrorKind::Poisoned,
                "log.commit",
                "the committer panicked",
            ));
        }
    }
}

#[cfg(test)]
mod tests;
