//! Trimming, and the reuse of trimmed files.

use super::*;

/// A `next-` segment may start at the synced position. Then only the pending handover prevents
/// trimming of its predecessor.
#[test]
fn records_after_a_trimmed_segment_survive_a_process_crash() {
    for (len, count) in (100..1500).step_by(156).flat_map(|len| (1..30).map(move |n| (len, n))) {
        let machine = SimMachine::new(4);
        let (log, _) = open(&machine).unwrap();
        let host = machine.host();
        for _ in 0..count {
            host.wait(log.committed(append(&log, &vec![1; len], Durability::Synced))).unwrap();
        }
        let from = log.end();
        let ticket = append(&log, &[2; 200], Durability::Os);
        // Step only until the write is committed, so that the segment is not renamed yet.
        while !log.is_committed(ticket).unwrap() {
            assert!(machine.background().step());
        }
        log.trim(from).unwrap();
        let image = machine.crash(CrashMode::ProcessKill);
        let found = open_from(&image, from).unwrap().1;
        assert_eq!(found.len(), 1, "behind {count} records of {len} bytes");
    }
}

#[test]
fn a_reader_holds_back_trimming_and_trimmed_files_are_recycled() {
    let machine = SimMachine::new(2);
    let host = machine.host();
    let (log, _) = open(&machine).unwrap();
    let mut reader = log.retain(Some(LogPosition(0))).unwrap();
    let mut count = 0;
    while log.end().0 < 5 * 4096 {
        host.wait(log.committed(append(&log, &[3; 700], Durability::Os))).unwrap();
        count += 1;
    }
    log.trim(log.end()).unwrap();
    assert_eq!(log.first(), LogPosition(0), "the reader still needs it");
    let mut seen = 0;
    while seen < count {
        seen += read(&mut reader, &host, 1500).unwrap().len();
    }
    assert_eq!(seen, count);
    log.trim(log.end()).unwrap();
    assert!(log.first() > LogPosition(0));
    assert_eq!(log.retain(Some(LogPosition(0))).err().unwrap().kind(), ErrorKind::NotFound);
    let ahead = log.retain(Some(LogPosition(log.end().0 + 8))).err().unwrap();
    assert_eq!(ahead.kind(), ErrorKind::InvalidArgument);
    let mut stats = Stats::new();
    log.stats_into(&mut stats);
    assert!(stats.get("log_segments_recycled").unwrap() > 0);
    // Recycled files hold old records; none of them is ever taken for a new one.
    let from = log.end();
    for index in 0..40u8 {
        host.wait(log.committed(append(&log, &[index; 600], Durability::Synced))).unwrap();
    }
    drop(log);
    for seed in 0..20 {
        let image = machine.crash(CrashMode::Random(seed));
        let (_, recovered) = open_from(&image, from).unwrap();
        let bytes: Vec<u8> = recovered.iter().map(|(_, bytes)| bytes[0]).collect();
        assert_eq!(bytes, (0..40).collect::<Vec<u8>>());
    }
}

#[test]
fn further_spare_files_stay_until_the_next_trim() {
    let machine = SimMachine::new(2);
    let (log, _) = open(&machine).unwrap();
    for index in 0..60u8 {
        let ticket = append(&log, &[index; 600], Durability::Synced);
        machine.host().wait(log.committed(ticket)).unwrap();
    }
    let spares = || log.shared.store.find().unwrap().spares.len();
    log.trim_recycling(log.end(), 5).unwrap();
    assert_eq!(spares(), 5);
    log.trim(log.end()).unwrap();
    assert_eq!(spares(), 2);
}

#[test]
fn every_cut_of_trimming_leaves_a_log() {
    let build = || {
        let machine = SimMachine::new(9);
        let (log, _) = open(&machine).unwrap();
        for index in 0..40u8 {
            let ticket = append(&log, &[index; 600], Durability::Synced);
            machine.host().wait(log.committed(ticket)).unwrap();
        }
        (machine, log)
    };
    let (machine, log) = build();
    let before = machine.io_count();
    log.trim(log.end()).unwrap();
    for cut in before..machine.io_count() {
        for seed in 0..10 {
            let (machine, log) = build();
            machine.crash_at(cut);
            assert!(log.trim(log.end()).is_err());
            let from = log.first();
            let image = machine.crash(CrashMode::Random(seed));
            let (_, recovered) = open_from(&image, from)
                .unwrap_or_else(|error| panic!("cut {cut}, seed {seed}: {error}"));
            assert_eq!(recovered.last().unwrap().1[0], 39);
        }
    }
}

#[test]
fn every_cut_of_a_recycled_files_reuse_leaves_a_log() {
    let build = || {
        let machine = SimMachine::new(9);
        let (log, _) = open(&machine).unwrap();
        for index in 0..14u8 {
            append(&log, &[index; 600], Durability::Synced);
            machine.host().settle();
        }
        (machine, log)
    };
    cut_everywhere(build, |machine, log| {
        // The crash makes these calls fail. Only the state on disk matters.
        let _ = log.trim(log.end());
        for index in 0..14u8 {
            let _ = log.append(&[&[index; 600]], Durability::Synced);
            machine.host().settle();
        }
    });
}

#[test]
fn a_trim_that_failed_goes_on_with_the_next_one() {
    for kind in [OpKind::Rename, OpKind::Remove, OpKind::SyncDir] {
        let machine = SimMachine::new(2);
        let (log, _) = open(&machine).unwrap();
        let fill = || {
            for index in 0..40u8 {
                append(&log, &[index; 600], Durability::Synced);
                machine.host().settle();
            }
        };
        fill();
        machine.set_faults(FaultPlan::new().on(kind, "", FaultKind::Error, 1));
        assert!(log.trim(log.end()).is_err(), "{kind:?}");
        fill();
        log.trim(log.end()).unwrap();
        let names = machine.host().fs.list(DIRECTORY).unwrap();
        let segments = names.iter().filter(|entry| entry.name.starts_with("log-")).count();
        assert_eq!(segments, 1, "{kind:?}: trimmed files were leaked");
        let from = log.first();
        drop(log);
        let (log, _) = open_from(&machine.crash(CrashMode::DropUnsynced), from).unwrap();
        assert!(log.end() > from);
    }
}

#[test]
fn unused_space_is_released_and_the_records_stay() {
    let machine = SimMachine::new(3);
    let (log, _) = open(&machine).unwrap();
    for _ in 0..6 {
        machine.host().wait(log.committed(append(&log, &[3; 2100], Durability::Synced))).unwrap();
    }
    let machine = machine.crash(CrashMode::DropUnsynced);
    let (log, _) = open(&machine).unwrap();
    let first_file_bytes = || log.shared.segments().list[0].file.len().unwrap();
    let reader = log.retain(Some(LogPosition(0))).unwrap();
    log.release_unused_space().unwrap();
    assert_eq!(first_file_bytes(), 4096);
    drop(reader);
    log.release_unused_space().unwrap();
    assert!(first_file_bytes() < 3000);
    assert_eq!(open(&machine.crash(CrashMode::ProcessKill)).unwrap().1.len(), 6);
}
