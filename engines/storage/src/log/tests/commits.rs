//! Group commit: what one write and one sync cover, and which waiters they wake.

use super::*;

#[test]
fn commits_proceed_without_waiters() {
    let machine = SimMachine::new(2);
    let host = machine.host();
    let (log, _) = open(&machine).unwrap();
    let ticket = append(&log, b"a", Durability::Synced);
    assert!(!log.is_committed(ticket).unwrap());
    {
        let mut cx = Context::from_waker(Waker::noop());
        let mut op = pin!(log.committed(ticket));
        assert!(op.as_mut().poll(&mut cx).is_pending());
        let mut stats = Stats::new();
        log.stats_into(&mut stats);
        assert_eq!(stats.get("log_waiters"), Some(1));
    }
    let mut stats = Stats::new();
    log.stats_into(&mut stats);
    assert_eq!(stats.get("log_waiters"), Some(0), "a dropped waiter leaves nothing behind");
    host.settle();
    assert!(log.is_committed(ticket).unwrap());
    assert!(log.committed(ticket).is_ready());
    let beyond = CommitTicket { os: log.end().0 + 8, synced: 0 };
    assert_eq!(log.committed(beyond).wait().unwrap_err().kind(), ErrorKind::InvalidArgument);
}

#[test]
fn many_records_share_one_sync() {
    let machine = SimMachine::new(2);
    let (log, _) = open(&machine).unwrap();
    let tickets: Vec<_> = (0..20).map(|_| append(&log, b"a", Durability::Synced)).collect();
    machine.host().wait(log.committed(tickets[19])).unwrap();
    let mut stats = Stats::new();
    log.stats_into(&mut stats);
    assert_eq!((stats.get("log_syncs"), stats.get("log_commits")), (Some(1), Some(1)));
    assert!(tickets.iter().all(|ticket| log.is_committed(*ticket).unwrap()));
    // No write requested a sync, so none is done.
    machine.host().wait(log.committed(append(&log, b"b", Durability::Os))).unwrap();
    let mut stats = Stats::new();
    log.stats_into(&mut stats);
    assert_eq!(stats.get("log_syncs"), Some(1));
    assert!(log.durable(Durability::Os) > log.durable(Durability::Synced));
}

#[test]
fn many_threads_commit_while_one_reads() {
    const WRITERS: u64 = 4;
    const RECORDS: u64 = 200;
    let machine = SimMachine::new(2);
    let host = machine.threaded_host();
    let nothing_yet = &mut |_, _: &[u8]| panic!("the log is new");
    let log = Log::open(&host, DIRECTORY, small(), LogPosition(0), nothing_yet).unwrap();
    let mut reader = log.retain(Some(LogPosition(0))).unwrap();
    let mut read_back = Vec::new();
    std::thread::scope(|scope| {
        for writer in 0..WRITERS {
            let log = &log;
            scope.spawn(move || {
                for index in 0..RECORDS {
                    log.room().wait().unwrap();
                    let durability =
                        if index % 2 == 0 { Durability::Synced } else { Durability::Os };
                    let bytes = [writer.to_le_bytes(), index.to_le_bytes()].concat();
                    let ticket = append(log, &bytes, durability);
                    log.committed(ticket).wait().unwrap();
                    assert!(log.durable(durability).0 >= ticket.os);
                }
            });
        }
        while read_back.len() < (WRITERS * RECORDS) as usize {
            read_back.extend(read(&mut reader, &host, 500).unwrap());
        }
    });
    let end = log.durable(Durability::Synced);
    drop((reader, log));
    let (log, recovered) = open(&machine.crash(CrashMode::DropUnsynced)).unwrap();
    assert!(log.end() >= end);
    for (index, (_, bytes)) in recovered.iter().enumerate() {
        assert_eq!(*bytes, read_back[index]);
    }
    for writer in 0..WRITERS {
        let of_writer = read_back.iter().filter(|bytes| bytes[..8] == writer.to_le_bytes());
        let indexes: Vec<u64> =
            of_writer.map(|bytes| u64::from_le_bytes(bytes[8..].try_into().unwrap())).collect();
        assert_eq!(indexes, (0..RECORDS).collect::<Vec<u64>>());
    }
}

#[test]
fn a_full_buffer_holds_writers_back() {
    let machine = SimMachine::new(2);
    let (log, _) = open(&machine).unwrap();
    while log.room().is_ready() {
        append(&log, &[0; 500], Durability::Memory);
    }
    let mut busy = None;
    for _ in 0..100 {
        busy = log.append(&[&[0; 500]], Durability::Memory).err().map(|error| error.kind());
        if busy.is_some() {
            break;
        }
    }
    assert_eq!(busy, Some(ErrorKind::Busy), "the buffer never grows without end");
    machine.host().wait(log.room()).unwrap();
    append(&log, &[0; 500], Durability::Memory);
    let long = vec![0; small().max_record_bytes + 1];
    let refused = log.append(&[&long], Durability::Os).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::InvalidArgument);
}

#[test]
fn a_dropped_log_completes_its_waiters() {
    let machine = SimMachine::new(2);
    let (log, _) = open(&machine).unwrap();
    let waiting = log.committed(append(&log, b"a", Durability::Synced));
    let mut reader = log.retain(None).unwrap();
    drop(log);
    assert_eq!(waiting.wait().unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(read(&mut reader, &machine.host(), 1).unwrap_err().kind(), ErrorKind::Closed);
}

#[test]
fn the_next_segment_is_written_ahead_only_while_commits_sync() {
    for (durability, is_written) in [(Durability::Os, false), (Durability::Synced, true)] {
        let machine = SimMachine::new(2);
        let host = machine.host();
        let config = LogConfig { segment_bytes: 64 << 10, ..LogConfig::default() };
        let log = Log::open(&host, DIRECTORY, config, LogPosition(0), &mut |_, _| Ok(())).unwrap();
        while log.end().0 < 20 << 10 {
            host.wait(log.committed(append(&log, &[7; 300], durability))).unwrap();
        }
        // A write to the preallocated file fails, and the file is removed.
        machine.set_faults(FaultPlan::new().on(OpKind::Write, "spare", FaultKind::Error, 99));
        while log.end().0 < 60 << 10 {
            host.wait(log.committed(append(&log, &[7; 300], durability))).unwrap();
        }
        host.settle();
        let files = host.fs.list(DIRECTORY).unwrap();
        let is_there = files.iter().any(|entry| entry.name.starts_with("spare"));
        assert_eq!(is_there, !is_written, "{durability:?}");
    }
}

#[test]
fn a_panicking_waker_does_not_affect_other_waiters() {
    struct Panics;
    impl std::task::Wake for Panics {
        fn wake(self: Arc<Self>) {
            panic!("planted");
        }
    }
    let machine = SimMachine::new(2);
    let host = machine.host();
    let (log, _) = open(&machine).unwrap();
    let mut doomed = pin!(log.committed(append(&log, b"a", Durability::Synced)));
    let waker = Waker::from(Arc::new(Panics));
    assert!(doomed.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    host.wait(log.committed(append(&log, b"b", Durability::Synced))).unwrap();
    assert!(doomed.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready());
}
