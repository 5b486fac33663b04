//! Which thread writes, and by which way.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Wake, Waker};

use ferrokit_engine::{Completion, Durability, Stats, WaitsAlone};

use super::*;
use crate::background::Background;
use crate::durable::SpaceEffect;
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
fn a_waiter_copies_into_the_mapping_without_the_committer() {
    let machine = SimMachine::new(1);
    let log = open_mapped(&machine);
    let before = commits(&log);
    let start = log.end().0;
    let synced = append(&log, 20, Durability::Synced);
    let committer = log.committer.committer.lock().unwrap();
    let ticket = append(&log, 20, Durability::Os);
    assert!(!log.is_committed(ticket).unwrap(), "an append only fills the frame");
    assert!(log.committed(ticket).is_ready());
    drop(committer);
    assert_eq!(commits(&log), before);
    assert_eq!(log.shared.readable(), start, "readers wait for the sync");
    machine.host().settle();
    assert!(log.is_committed(synced).unwrap());
    assert_eq!(log.shared.readable(), log.end().0);
    let killed = machine.crash(CrashMode::ProcessKill);
    assert_eq!(open(&killed).end(), log.end());
}

#[test]
fn an_awaited_append_writes_buffered_records_and_wakes_their_waiter() {
    let machine = SimMachine::new(1);
    let log = open_mapped(&machine);
    let ticket = append(&log, 20, Durability::Os);
    let mut waits = pin!(log.shared.wait_for_commit(ticket));
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(Arc::clone(&woken));
    assert!(waits.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    log.append_for(Completion::Durable, &[b"x"], Durability::Os, SpaceEffect::Takes).unwrap();
    assert!(woken.0.load(Ordering::Relaxed));
    assert_eq!(log.durable(Durability::Os), log.end());
}

#[test]
fn the_segment_is_mapped_only_while_writes_are_small() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let config = LogConfig::default();
    let log = Log::open(&host, "log", config, LogPosition(0), &mut |_, _| Ok(())).unwrap();
    for (records, is_mapped) in [(1, true), (20, false), (1, true)] {
        let write = |count| {
            for _ in 0..count {
                (0..records).for_each(|_| _ = append(&log, 500, Durability::Os));
                host.wait(log.sync(Durability::Os)).unwrap();
                host.settle();
            }
        };
        write(3000 / records);
        let before = commits(&log);
        write(10);
        assert_eq!(commits(&log) - before < 5, is_mapped, "{records} records in a write");
    }
}

#[test]
fn the_segment_is_mapped_only_while_syncs_are_rare() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let log = open(&machine);
    for (sync_period, is_mapped) in [(1, false), (20, true)] {
        let write = |count| {
            for number in 0..count {
                let is_synced = number % sync_period == 0;
                let durability = if is_synced { Durability::Synced } else { Durability::Os };
                host.wait(log.committed(append(&log, 50, durability))).unwrap();
                host.settle();
            }
        };
        write(200);
        let before = commits(&log);
        write(200);
        assert_eq!(commits(&log) - before < 200, is_mapped, "a sync after {sync_period} writes");
    }
}

#[test]
fn the_zeros_of_a_spare_file_reach_the_device_step_by_step() {
    let machine = SimMachine::new(1);
    let log = open(&machine);
    let store = &log.shared.store;
    let spare = store.create_spare(4 << 20).unwrap();
    assert_eq!(store.fill_spare(&spare, 0).unwrap(), Some(256 << 10));
    machine.set_faults(FaultPlan::new().on(OpKind::Sync, "spare", FaultKind::Error, 1));
    assert!(store.fill_spare(&spare, 256 << 10).is_err(), "each step syncs");
}

/// A waker that writes a record, and notes whether that was possible at once.
struct WritesWhenWoken(Arc<Log>, Mutex<Option<bool>>);

impl Wake for WritesWhenWoken {
    fn wake(self: Arc<Self>) {
        let ticket = append(&self.0, 20, Durability::Os);
        *self.1.lock().unwrap() = Some(self.0.committed(ticket).is_ready());
    }
}

#[test]
fn a_sync_does_not_hold_up_a_short_write_without_a_mapping() {
    let machine = SimMachine::new(1);
    let log = open(&machine);
    // Its waker runs at the end of the sync, under the same locks.
    let mut waits = pin!(log.committed(append(&log, 20, Durability::Synced)));
    let other = Arc::new(WritesWhenWoken(Arc::clone(&log), Mutex::new(None)));
    let waker = Waker::from(Arc::clone(&other));
    assert!(waits.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    machine.host().settle();
    assert_eq!(*other.1.lock().unwrap(), Some(true));
    assert_eq!(commits(&log), 2);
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
