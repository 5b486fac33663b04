//! Tests of the log on a full device.

use super::*;

/// Appends until the device is full. Returns the error.
fn fill(machine: &SimMachine, log: &Log, records: &mut Records) -> Error {
    machine.set_capacity_bytes(machine.used_bytes() + 3 * 4096);
    for index in 0.. {
        let bytes = payload(0, index);
        match log.append(&[&bytes], Durability::Synced) {
            Ok(appended) => {
                records.push((appended, bytes));
                let ticket = appended.ticket(Durability::Synced);
                machine
                    .host()
                    .wait(log.committed(ticket))
                    .expect("what was accepted has its space");
            }
            // Another record may still fit.
            Err(_) if log.room().wait().is_ok() => {}
            Err(error) => return error,
        }
    }
    unreachable!("a device without end")
}

#[test]
fn a_full_disk_refuses_records_for_good_and_takes_others_again_once_it_has_space() {
    let machine = SimMachine::new(2);
    let host = machine.host();
    let (log, _) = open(&machine).unwrap();
    let mut records = Records::new();
    let full = fill(&machine, &log, &mut records);
    assert_eq!(full.kind(), ErrorKind::OutOfSpace);
    assert!(log.poison().is_none());
    assert!(log.room().wait().is_err());
    let end = log.end();
    assert!(log.append(&[&[1; 3000]], Durability::Os).is_err());
    assert_eq!(log.end(), end, "a refused record leaves no trace");
    host.wait(log.sync(Durability::Synced)).unwrap();
    machine.set_capacity_bytes(1 << 30);
    assert!(log.append(&[b"x"], Durability::Os).is_err(), "still full, but it looks for space");
    host.settle();
    host.wait(log.room()).unwrap();
    records.push((log.append(&[b"y"], Durability::Os).unwrap(), b"y".to_vec()));
    host.wait(log.sync(Durability::Synced)).unwrap();
    let end = log.end().0;
    drop(log);
    check_recovery(&machine.crash(CrashMode::DropUnsynced), &records, end, "full disk");
}

#[test]
fn a_full_disk_takes_what_frees_space_and_opens_and_closes() {
    let mut machine = SimMachine::new(2);
    let (mut log, _) = open(&machine).unwrap();
    let mut records = Records::new();
    fill(&machine, &log, &mut records);
    for round in 0..3 {
        let host = machine.host();
        let mut freed = 0;
        while freed < 2000 {
            host.wait(log.room_to_free()).unwrap();
            let appended = log.append_freeing(&[&[9; 60]], Durability::Synced).unwrap();
            records.push((appended, vec![9; 60]));
            host.wait(log.committed(appended.ticket(Durability::Synced))).unwrap();
            freed += 60;
        }
        assert!(log.append(&[&[1; 9000]], Durability::Os).is_err(), "the reserve is not for this");
        host.wait(log.close()).unwrap();
        drop(log);
        machine = machine.crash(CrashMode::DropUnsynced);
        machine.set_capacity_bytes(machine.used_bytes());
        let end = records.last().unwrap().0.end.0;
        log = check_recovery(&machine, &records, end, &format!("round {round}"));
    }
    // Trimming frees space, which refills the reserve first.
    log.trim(log.end()).unwrap();
    machine.host().settle();
    assert!(log.reserve().is_whole());
    machine.host().wait(log.room()).unwrap();
}

#[test]
fn files_kept_for_reuse_give_way_to_the_reserve() {
    let machine = SimMachine::new(2);
    let host = machine.host();
    let (log, _) = open(&machine).unwrap();
    for _ in 0..60 {
        let appended = log.append(&[&[1; 1000]], Durability::Synced).unwrap();
        host.wait(log.committed(appended.ticket(Durability::Synced))).unwrap();
        host.settle();
    }
    log.trim(log.end()).unwrap();
    host.settle();
    machine.set_capacity_bytes(machine.used_bytes());
    // Raise the goal, as an engine does when it grows.
    log.reserve().set_goal(log.reserve().goal_bytes() + 1024);
    for _ in 0..10 {
        let appended = log.append(&[&[1; 100]], Durability::Synced).unwrap();
        host.wait(log.committed(appended.ticket(Durability::Synced))).unwrap();
        host.settle();
    }
    assert!(log.reserve().is_whole());
}

#[test]
fn space_revives_a_log_whose_writers_only_ask_for_room() {
    let machine = SimMachine::new(2);
    let host = machine.host();
    let (log, _) = open(&machine).unwrap();
    fill(&machine, &log, &mut Records::new());
    host.settle();
    machine.set_capacity_bytes(1 << 30);
    assert!(log.room().wait().is_err(), "still full, but it looks for space");
    host.settle();
    host.wait(log.room()).unwrap();
}

/// Some file systems need free space even to write into an allocated range.
#[test]
fn a_write_refused_despite_preallocation_is_retried() {
    let stalled = || {
        let machine = SimMachine::new(2);
        let (log, _) = open(&machine).unwrap();
        let full = FaultPlan::new().on(OpKind::Write, "log", FaultKind::NoSpace, u64::MAX);
        machine.set_faults(full);
        append(&log, b"a", Durability::Synced);
        machine.host().settle();
        assert_eq!(log.append(&[b"b"], Durability::Os).unwrap_err().kind(), ErrorKind::OutOfSpace);
        machine.set_faults(FaultPlan::new());
        (machine, log)
    };
    let (machine, log) = stalled();
    assert_eq!(log.close().wait().unwrap_err().kind(), ErrorKind::OutOfSpace);
    machine.host().settle();
    machine.host().wait(log.close()).unwrap();
    assert_eq!(open(&machine.crash(CrashMode::DropUnsynced)).unwrap().1.len(), 1);
    let (machine, log) = stalled();
    assert_eq!(log.sync(Durability::Synced).wait().unwrap_err().kind(), ErrorKind::OutOfSpace);
    machine.host().settle();
    machine.host().wait(log.sync(Durability::Synced)).unwrap();
}
