//! Crashes and faults at every place of the log's life.

use super::*;

/// The first segment of a log is short. A record that is too long for it begins another file of the
/// same start.
#[test]
fn a_process_killed_before_the_first_long_record_has_its_file_named_loses_nothing() {
    let machine = SimMachine::new(1);
    let config = LogConfig { segment_bytes: 1 << 20, ..small() };
    let open = |machine: &SimMachine| {
        let mut records = Vec::new();
        let log = Log::open(&machine.host(), DIRECTORY, config, LogPosition(0), &mut |_, bytes| {
            records.push(bytes.len());
            Ok(())
        });
        (log.unwrap(), records)
    };
    let long = vec![1; 16 << 10];
    let (log, _) = open(&machine);
    let appended = log.append(&[&long], Durability::Os).unwrap();
    machine.host().wait(log.committed(appended.ticket(Durability::Os))).unwrap();
    drop(log);

    let machine = machine.crash(CrashMode::ProcessKill);
    let (log, records) = open(&machine);
    assert_eq!(records, [long.len()]);
    log.trim(LogPosition(0)).unwrap();
    let appended = log.append(&[b"synced"], Durability::Synced).unwrap();
    machine.host().wait(log.committed(appended.ticket(Durability::Synced))).unwrap();
    drop(log);

    let (_, records) = open(&machine.crash(CrashMode::DropUnsynced));
    assert_eq!(records, [long.len(), 6]);
}

#[test]
fn every_cut_leaves_a_prefix_with_everything_acknowledged() {
    for seed in 0..6 {
        let whole = SimMachine::new(seed);
        let (log, _) = open(&whole).unwrap();
        work(&whole, &log, seed, 30, &mut Records::new());
        let io_count = whole.io_count();
        assert!(io_count > 25, "{io_count}");
        for cut in 0..io_count {
            let machine = SimMachine::new(seed);
            machine.crash_at(cut);
            let mut records = Records::new();
            let mut durable = (0, 0);
            if let Ok((log, _)) = open(&machine) {
                work(&machine, &log, seed, 30, &mut records);
                durable = (log.durable(Durability::Os).0, log.durable(Durability::Synced).0);
            }
            let modes = [
                (CrashMode::DropUnsynced, durable.1),
                (CrashMode::KeepAll, durable.1),
                (CrashMode::Random(cut), durable.1),
                (CrashMode::Random(cut ^ 0xabcd), durable.1),
                (CrashMode::ProcessKill, durable.0),
            ];
            for (mode, least) in modes {
                let what = format!("seed {seed}, cut {cut}, {mode:?}");
                let image = machine.crash(mode);
                let log = check_recovery(&image, &records, least, &what);
                drop(log);
                go_on(&image, seed ^ cut, &what);
            }
        }
    }
}

/// Crash, reopen and append, a few times over on one disk.
fn go_on(image: &SimMachine, seed: u64, what: &str) {
    let mut machine = image.clone();
    let mut acknowledged = 0;
    for round in 0..3 {
        let (log, mut records) = open(&machine).unwrap_or_else(|e| panic!("{what}: {e}"));
        assert!(log.end().0 >= acknowledged, "{what}, round {round}");
        work(&machine, &log, seed ^ (round << 8), 4, &mut records);
        acknowledged = log.durable(Durability::Synced).0;
        machine = machine.crash(CrashMode::Random(seed ^ round));
        let what = format!("{what}, round {round}");
        drop(check_recovery(&machine, &records, acknowledged, &what));
    }
}

#[test]
fn every_fault_is_an_error_or_nothing() {
    let faults = [
        FaultKind::Error,
        FaultKind::NoSpace,
        FaultKind::ShortWrite { bytes: 700 },
        FaultKind::SyncLosesWrites,
        FaultKind::Slow { polls: 3 },
    ];
    for seed in 0..3 {
        let whole = SimMachine::new(seed);
        let (log, _) = open(&whole).unwrap();
        work(&whole, &log, seed, 20, &mut Records::new());
        for number in 0..whole.io_count() {
            for fault in faults {
                let what = format!("seed {seed}, io {number}, {fault:?}");
                let machine = SimMachine::new(seed);
                machine.set_faults(FaultPlan::new().at_io(number, fault));
                let mut records = Records::new();
                let mut durable = (0, 0);
                if let Ok((log, _)) = open(&machine) {
                    work(&machine, &log, seed, 20, &mut records);
                    durable = (log.durable(Durability::Os).0, log.durable(Durability::Synced).0);
                    if let Some(poison) = log.poison() {
                        assert_eq!(poison.kind(), ErrorKind::Poisoned, "{what}");
                        assert!(log.append(&[b"x"], Durability::Os).is_err(), "{what}");
                    } else if !matches!(fault, FaultKind::NoSpace) {
                        assert_eq!(records.len(), 20, "{what}");
                    }
                }
                drop(check_recovery(
                    &machine.crash(CrashMode::DropUnsynced),
                    &records,
                    durable.1,
                    &what,
                ));
                let killed = machine.crash(CrashMode::ProcessKill);
                let log = check_recovery(&killed, &records, durable.0, &what);
                // The recovered records are durable, even if an earlier failed sync dropped them.
                let end = log.end().0;
                drop(log);
                let lost = killed.crash(CrashMode::DropUnsynced);
                drop(check_recovery(&lost, &records, end, &what));
            }
        }
    }
}

#[test]
fn a_log_that_ends_before_the_requested_position_continues_there() {
    let machine = SimMachine::new(2);
    let (log, _) = open(&machine).unwrap();
    append(&log, b"lost", Durability::Memory);
    let from = log.end();
    drop(log);
    let machine = machine.crash(CrashMode::DropUnsynced);
    let (log, recovered) = open_from(&machine, from).unwrap();
    assert!(recovered.is_empty());
    assert_eq!((log.first(), log.end()), (from, from));
    machine.host().wait(log.committed(append(&log, b"new", Durability::Synced))).unwrap();
    drop(log);
    let machine = machine.crash(CrashMode::DropUnsynced);
    assert_eq!(open_from(&machine, from).unwrap().1.len(), 1);
}

/// A log without any segment cannot be told from one that is lost.
#[test]
fn a_log_that_begins_anew_is_never_without_a_segment() {
    let machine = SimMachine::new(3);
    let (log, _) = open(&machine).unwrap();
    append(&log, b"lost", Durability::Memory);
    let from = log.end();
    drop(log);
    for cut in 0.. {
        let opening = machine.crash(CrashMode::DropUnsynced);
        opening.crash_at(opening.io_count() + cut);
        let is_whole = open_from(&opening, from).is_ok();
        for mode in [CrashMode::DropUnsynced, CrashMode::KeepAll, CrashMode::Random(cut)] {
            let image = opening.crash(mode);
            let check = Log::check(&image.host(), DIRECTORY, from, &mut |_, _| Ok(())).unwrap();
            assert!(check.segments > 0 && check.damage.is_empty(), "cut {cut}: {check:?}");
            assert_eq!(open_from(&image, from).unwrap().0.end(), from, "cut {cut}");
        }
        if is_whole {
            assert!(cut > 3);
            break;
        }
    }
}

#[test]
fn reopening_creates_no_new_segment() {
    let machine = SimMachine::new(2);
    let host = machine.host();
    let mut records = Records::new();
    for round in 0..30 {
        let (log, found) = open(&machine).unwrap();
        assert_eq!(found, records);
        if round % 3 == 0 {
            records.push((log.append(&[&[7; 10]], Durability::Os).unwrap(), vec![7; 10]));
        }
        let before = log.end();
        host.wait(log.close()).unwrap();
        assert_eq!(log.end() == before, round % 3 != 0, "closing a closed log appends nothing");
    }
    let files = host.fs.list(DIRECTORY).unwrap();
    assert_eq!(files.iter().filter(|file| file.name.ends_with(".log")).count(), 1, "{files:?}");
}

#[test]
fn a_failed_sync_fails_every_writer() {
    let machine = SimMachine::new(2);
    let host = machine.host();
    let (log, _) = open(&machine).unwrap();
    machine.set_faults(FaultPlan::new().on(OpKind::Sync, "", FaultKind::SyncLosesWrites, 1));
    let ticket = append(&log, b"a", Durability::Synced);
    let error = host.wait(log.committed(ticket)).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Poisoned);
    assert!(error.to_string().contains("simulated EIO"), "{error}");
    assert_eq!(log.append(&[b"b"], Durability::Memory).unwrap_err().kind(), ErrorKind::Poisoned);
    assert!(log.is_committed(ticket).is_err() && log.poison().is_some());
    assert!(log.close().wait().is_err() && log.room().wait().is_err());
    assert_eq!(log.durable(Durability::Synced), LogPosition(0));
}

#[test]
fn every_cut_of_closing_leaves_a_log() {
    let build = || {
        let machine = SimMachine::new(9);
        let (log, _) = open(&machine).unwrap();
        (machine, log)
    };
    cut_everywhere(build, |machine, log| {
        for _ in 0..3 {
            let _ = log.append(&[&[1; 600]], Durability::Os);
        }
        let _ = machine.host().wait(log.close());
    });
}
