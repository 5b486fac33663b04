//! [`Committer`]: writes and syncs the log.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};

use ferrokit_engine::{CommitTicket, Durability, Error, ErrorKind, Result};

use super::recovery::Recovered;
use super::segment::Segment;
use super::state::{Batch, LogState, SHORT_WRITE_BYTES_MAX};
use super::store::Store;
use crate::background::{Job, JobHandle, Progress};

/// The most batches that a waiting thread writes before it leaves the rest to the commit job.
const WRITES_HERE_MAX: usize = 4;
/// How often a thread spins while another thread does a short write. The spin lasts a few
/// microseconds: about as long as the write, and much less than sleeping and being woken.
const SPINS_MAX: usize = 200;

/// Does all log writes other than copies into mapped pages. One step takes the buffer, writes it,
/// and syncs if a caller requested a sync.
pub(super) struct Committer {
    shared: Arc<LogState>,
    store: Arc<Store>,
    epoch: u32,
    current: Segment,
    /// Everything before this is on the device.
    synced: u64,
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
        Self {
            shared,
            store: recovered.store,
            epoch: recovered.epoch,
            current: recovered.current,
            synced: recovered.end,
            stalled: None,
            preparer,
        }
    }

    /// Returns how far the log is written. Appending threads advance this position while the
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

    fn step(&mut self) -> Result<Progress> {
        if let Some(batch) = self.stalled.take().or_else(|| self.shared.take_batch()) {
            match self.write(batch)? {
                Outcome::Done(buffer) => self.shared.release(buffer),
                Outcome::Stalled => return Ok(Progress::Idle),
            }
        }
        if let Some(poison) = self.shared.poison() {
            return Err(poison);
        }
        if self.is_sync_due() {
            self.sync()?;
        }
        let is_idle = !self.is_sync_due() && !self.shared.has_batch();
        Ok(if is_idle { Progress::Idle } else { Progress::More })
    }

    fn is_sync_due(&self) -> bool {
        self.shared.sync_asked() > self.synced
    }

    /// Writes a batch. If the file system runs out of space despite preallocation, the batch is
    /// kept for the next step.
    fn write(&mut self, batch: Batch) -> Result<Outcome> {
        match self.write_all(&batch) {
            Ok(()) => {
                self.shared.set_stall(None);
                Ok(Outcome::Done(batch.bytes))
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
        let end = batch.start + batch.bytes.len() as u64;
        loop {
            let written = self.written();
            if written >= end {
                return Ok(());
            }
            let mut until = end;
            match batch.closing {
                // The closing record asserts that all earlier records are synced.
                Some(closing) if closing == written => self.sync()?,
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
            self.write_part(batch.bytes.get(part).unwrap_or_default())?;
        }
    }

    /// Writes whole records into the current segment.
    fn write_part(&mut self, bytes: &[u8]) -> Result<()> {
        let start = self.written();
        let end = start + bytes.len() as u64;
        let long = (bytes.len() > SHORT_WRITE_BYTES_MAX).then(|| TakesLong::new(&self.shared));
        let offset = self.current.offset_of(start);
        let file = &self.current.file;
        self.shared.reserve().with_room(|| file.write_from(offset, bytes))?;
        drop(long);
        self.shared.counters.commits.fetch_add(1, Ordering::Relaxed);
        self.shared.publish_written(end);
        Ok(())
    }

    /// Syncs the written records. Appending threads keep writing meanwhile.
    fn sync(&mut self) -> Result<()> {
        let written = self.written();
        if self.synced < written {
            let long = TakesLong::new(&self.shared);
            self.shared.finish_handover()?;
            self.current.file.sync_data_now()?;
            drop(long);
            self.synced = written;
            self.shared.counters.syncs.fetch_add(1, Ordering::Relaxed);
            self.shared.publish_synced(written);
            self.preparer.wake_soon();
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
        let begin = || self.store.begin_successor(&spare, written, self.epoch);
        let next = self.shared.reserve().with_room(begin)?;
        let before = std::mem::replace(&mut self.current, next.clone());
        let unsynced = (self.synced < written).then_some(before.file);
        self.shared.handover.begin(unsynced, Arc::clone(&next.file), next.start);
        self.shared.add_segment(next);
        drop(long);
        self.preparer.wake();
        Ok(())
    }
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
/// It comes first in the log's lock order. A thread that finds the committer locked spins briefly,
/// and wakes the job if it gives up. So no record stays unwritten.
#[derive(Clone)]
pub(super) struct SharedCommitter {
    committer: Arc<Mutex<Committer>>,
    /// The number of threads that spin for the committer's lock.
    spinners: Arc<AtomicUsize>,
    shared: Arc<LogState>,
}

impl SharedCommitter {
    pub(super) fn new(committer: Committer) -> Self {
        Self {
            shared: Arc::clone(&committer.shared),
            committer: Arc::new(Mutex::new(committer)),
            spinners: Arc::default(),
        }
    }

    /// Writes the buffer on this thread until `ticket` is committed, if a short copy suffices and
    /// the committer is idle. This saves the two thread switches to the job and back. Returns
    /// whether the job must be woken for the remaining records.
    pub(super) fn write_here(&self, ticket: CommitTicket) -> bool {
        for _ in 0..WRITES_HERE_MAX {
            let Some(mut committer) = self.try_lock().or_else(|| self.spin_for_committer(ticket))
            else {
                return !self.shared.is_committed(ticket).unwrap_or(true);
            };
            let unwinding = FailOnUnwind::new(&self.shared);
            let has_written = committer.write_here().unwrap_or_else(|error| {
                self.shared.fail(error);
                false
            });
            drop((committer, unwinding));
            if !self.shared.has_batch() {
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

    /// Writes and syncs the buffer on this thread, if the committer is idle. Returns whether the
    /// job must be woken for the remaining work.
    pub(super) fn sync_here(&self) -> bool {
        match self.try_lock() {
            Some(committer) if self.shared.failure().is_none() => {
                self.step(committer) == Progress::More
            }
            _ => true,
        }
    }

    fn step(&self, mut committer: MutexGuard<'_, Committer>) -> Progress {
        let unwinding = FailOnUnwind::new(&self.shared);
        let progress = committer.step().unwrap_or_else(|error| {
            self.shared.fail(error);
            Progress::Finished
        });
        drop((committer, unwinding));
        let is_idle = progress == Progress::Idle && self.shared.failure().is_none();
        if is_idle && self.shared.has_batch() { Progress::More } else { progress }
    }

    fn try_lock(&self) -> Option<MutexGuard<'_, Committer>> {
        match self.committer.try_lock() {
            Ok(committer) => Some(committer),
            Err(TryLockError::Poisoned(committer)) => Some(committer.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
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
            committer = self.try_lock();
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
        let committer = self.committer.lock().unwrap_or_else(PoisonError::into_inner);
        if self.shared.poison().is_some() {
            return Progress::Finished;
        }
        self.step(committer)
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
mod tests {
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Wake, Waker};

    use ferrokit_engine::{Durability, Stats, WaitsAlone};

    use super::*;
    use crate::background::Background;
    use crate::fs::Fs;
    use crate::host::Woken;
    use crate::log::{Log, LogConfig, LogPosition};
    use crate::sim::{CrashMode, FaultKind, FaultPlan, OpKind, SimMachine};

    fn open(machine: &SimMachine) -> Arc<Log> {
        let config = LogConfig { segment_bytes: 4096, ..LogConfig::default() };
        Log::open(&machine.host(), "log", config, LogPosition(0), &mut |_, _| Ok(())).unwrap()
    }

    fn append(log: &Log, bytes: usize, durability: Durability) -> CommitTicket {
        log.append(&[&vec![7; bytes]], durability).unwrap().ticket(durability)
    }

    fn commits(log: &Log) -> u64 {
        let mut stats = Stats::new();
        log.stats_into(&mut stats);
        stats.get("log_commits").unwrap()
    }

    #[test]
    fn a_thread_waiting_for_os_durability_writes_the_buffer_itself() {
        let machine = SimMachine::new(1);
        let log = open(&machine);
        append(&log, 100, Durability::Memory);
        append(&log, 100, Durability::Os);
        let ticket = append(&log, 100, Durability::Os);
        let before = commits(&log);
        assert!(log.committed(ticket).is_ready(), "no step of the job was needed");
        assert_eq!(commits(&log), before + 1);
        assert_eq!(log.durable(Durability::Os), log.end());
        assert!(log.durable(Durability::Synced) < log.end());
    }

    #[test]
    fn a_thread_that_may_block_does_the_sync_itself() {
        let machine = SimMachine::new(1);
        let log = open(&machine);
        append(&log, 100, Durability::Os);
        let ticket = append(&log, 3000, Durability::Synced);
        let mut context = Context::from_waker(Waker::noop());
        {
            let mut busy = pin!(log.committed(ticket));
            assert!(busy.as_mut().poll(&mut context).is_pending(), "others need this thread");
            let _alone = WaitsAlone::begin();
            let mut alone = pin!(log.committed(ticket));
            assert!(alone.as_mut().poll(&mut context).is_ready(), "no step of the job was needed");
        }
        assert_eq!(log.durable(Durability::Synced), log.end());
    }

    #[test]
    fn an_os_write_waits_for_no_sync() {
        let machine = SimMachine::new(1);
        let log = open(&machine);
        let synced = append(&log, 100, Durability::Synced);
        let os = append(&log, 100, Durability::Os);
        assert!(log.committed(os).is_ready() && !log.is_committed(synced).unwrap());
        machine.host().settle();
        assert!(log.is_committed(synced).unwrap());
    }

    #[test]
    fn a_new_segment_or_a_long_copy_is_left_to_the_job() {
        let machine = SimMachine::new(1);
        let host = machine.host();
        let log = open(&machine);
        append(&log, 3000, Durability::Memory);
        let ticket = append(&log, 3000, Durability::Os);
        assert!(!log.committed(ticket).is_ready());
        host.wait(log.committed(ticket)).unwrap();
        let ticket = append(&log, SHORT_WRITE_BYTES_MAX, Durability::Os);
        assert!(!log.committed(ticket).is_ready(), "a long copy is left to the job");
        host.wait(log.committed(ticket)).unwrap();
    }

    /// Opens a log and writes enough for its tail to be mapped.
    fn open_mapped(machine: &SimMachine) -> Arc<Log> {
        let log = open(machine);
        for bytes in [2100, 20] {
            append(&log, bytes, Durability::Os);
            machine.host().settle();
        }
        log
    }

    #[test]
    fn an_append_is_written_at_once_where_the_segment_is_ready_also_during_a_sync() {
        let machine = SimMachine::new(1);
        let log = open_mapped(&machine);
        let before = commits(&log);
        // No caller waits for the sync, and the committer is locked.
        let synced = append(&log, 20, Durability::Synced);
        let committer = log.committer.try_lock().unwrap();
        let ticket = append(&log, 20, Durability::Os);
        assert!(log.is_committed(ticket).unwrap());
        drop(committer);
        assert_eq!(commits(&log), before);
        assert_eq!(log.shared.readable(), synced.synced - 56, "readers wait for the sync");
        machine.host().settle();
        assert!(log.is_committed(synced).unwrap());
        assert_eq!(log.shared.readable(), log.end().0);
        let killed = machine.crash(CrashMode::ProcessKill);
        assert_eq!(open(&killed).end(), log.end());
    }

    #[test]
    fn the_next_append_writes_buffered_records_and_wakes_their_waiter() {
        let machine = SimMachine::new(1);
        let log = open_mapped(&machine);
        append(&log, 20, Durability::Memory);
        let committer = log.committer.try_lock().unwrap();
        let mut waits = pin!(log.sync(Durability::Os));
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(Arc::clone(&woken));
        assert!(waits.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        append(&log, 20, Durability::Os);
        assert!(woken.0.load(Ordering::Relaxed));
        assert!(waits.as_mut().poll(&mut Context::from_waker(&waker)).is_ready());
        drop(committer);
    }

    /// Returns a log that has switched to a new segment without any sync.
    fn went_on() -> (SimMachine, Arc<Log>) {
        let machine = SimMachine::new(1);
        let log = open(&machine);
        append(&log, 3000, Durability::Os);
        let ticket = append(&log, 3000, Durability::Os);
        while !log.is_committed(ticket).unwrap() {
            assert!(machine.background().step());
        }
        assert_eq!(log.durable(Durability::Synced), LogPosition(0), "nothing was synced for it");
        assert!(!is_handed_over(&machine));
        (machine, log)
    }

    fn is_handed_over(machine: &SimMachine) -> bool {
        let names = machine.fs().list("log").unwrap();
        !names.iter().any(|entry| entry.name.starts_with("next-"))
    }

    #[test]
    fn syncing_a_full_segment_does_not_block_os_writes() {
        let (machine, log) = went_on();
        machine.host().settle();
        assert!(is_handed_over(&machine));
        let synced = log.durable(Durability::Synced);
        let end = log.end();
        assert!(LogPosition(0) < synced && synced < end, "{synced:?}: up to the new segment");
        let (machine, log) = went_on();
        let killed = machine.crash(CrashMode::ProcessKill);
        assert_eq!(open(&killed).end(), log.end());
        assert!(is_handed_over(&killed));
    }

    #[test]
    fn a_full_segment_that_cannot_be_synced_fails_the_log() {
        let machine = SimMachine::new(1);
        let log = open(&machine);
        append(&log, 3000, Durability::Os);
        let ticket = append(&log, 3000, Durability::Os);
        machine.set_faults(FaultPlan::new().on(OpKind::Sync, "log", FaultKind::Error, 1));
        machine.host().settle();
        assert!(log.is_committed(ticket).unwrap(), "the record was written");
        let synced = log.sync(Durability::Synced);
        assert_eq!(machine.host().wait(synced).unwrap_err().kind(), ErrorKind::Poisoned);
    }

    #[test]
    fn a_failed_write_stops_all_later_writes() {
        let machine = SimMachine::new(1);
        let host = machine.host();
        let log = open(&machine);
        machine.set_faults(FaultPlan::new().on(OpKind::Write, "log", FaultKind::Error, 1));
        let ticket = append(&log, 100, Durability::Os);
        let error = log.committed(ticket).wait().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Poisoned);
        let writes = machine.io_count();
        host.settle();
        assert!(log.committed(ticket).wait().is_err());
        assert_eq!(machine.io_count(), writes, "neither here nor by the job");
    }

    /// A waker that appends. It runs under the committer's lock.
    struct AppendsWhenWoken(Arc<Log>, Mutex<Option<CommitTicket>>);

    impl Wake for AppendsWhenWoken {
        fn wake(self: Arc<Self>) {
            let ticket = append(&self.0, 20, Durability::Os);
            assert!(!self.0.committed(ticket).is_ready(), "the committer is taken");
            *self.1.lock().unwrap() = Some(ticket);
        }
    }

    #[test]
    fn a_record_appended_while_the_committer_is_locked_is_committed() {
        let machine = SimMachine::new(1);
        let log = open(&machine);
        let mut reader = log.retain(None).unwrap();
        let other = Arc::new(AppendsWhenWoken(Arc::clone(&log), Mutex::new(None)));
        let waker = Waker::from(Arc::clone(&other));
        let mut visit = |_, _: &[u8]| Ok(());
        {
            let mut next = pin!(reader.next(1, &mut visit));
            assert!(next.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
            let ticket = append(&log, 20, Durability::Os);
            assert!(log.committed(ticket).is_ready());
        }
        let ticket = other.1.lock().unwrap().unwrap();
        assert!(log.is_committed(ticket).unwrap(), "and the job has not made a step");
    }

    #[test]
    fn a_write_made_while_unwinding_is_a_write_like_any_other() {
        struct Writes(Arc<Log>);
        impl Drop for Writes {
            fn drop(&mut self) {
                let ticket = append(&self.0, 20, Durability::Os);
                assert!(self.0.committed(ticket).is_ready());
            }
        }
        let log = open(&SimMachine::new(1));
        let writes = Writes(Arc::clone(&log));
        let unwound = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let _writes = writes;
            panic!("planted");
        }));
        assert!(unwound.is_err() && log.poison().is_none());
    }

    #[test]
    fn many_threads_write_for_each_other() {
        let machine = SimMachine::new(1);
        let host = machine.threaded_host();
        let config = LogConfig::default();
        let log = Log::open(&host, "log", config, LogPosition(0), &mut |_, _| Ok(())).unwrap();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..2000 {
                        let ticket = append(&log, 20, Durability::Os);
                        log.committed(ticket).wait().unwrap();
                        assert!(log.is_committed(ticket).unwrap());
                    }
                });
            }
        });
        assert_eq!(log.durable(Durability::Os), log.end());
    }

    #[test]
    fn a_record_without_waiters_is_committed_soon() {
        let machine = SimMachine::new(1);
        let host = machine.threaded_host();
        let config = LogConfig::default();
        let log = Log::open(&host, "log", config, LogPosition(0), &mut |_, _| Ok(())).unwrap();
        let ticket = append(&log, 100, Durability::Os);
        while !log.is_committed(ticket).unwrap() {
            std::thread::yield_now();
        }
        // The wakes of a busy writer are coalesced into one step every few milliseconds.
        let before = commits(&log);
        for _ in 0..1000 {
            append(&log, 100, Durability::Os);
        }
        assert!(commits(&log) - before < 100);
    }
}
