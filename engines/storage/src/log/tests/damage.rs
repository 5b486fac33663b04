//! Tests that recovery truncates torn tails and reports damaged bytes as corruption.

use super::*;
use crate::log::header::SegmentHeader;

#[test]
fn every_damaged_byte_of_a_closed_log_is_found() {
    let machine = SimMachine::new(5);
    let (log, _) = open(&machine).unwrap();
    let mut records = Records::new();
    for index in 0..12u64 {
        let bytes = vec![index as u8; 400 + index as usize];
        records.push((log.append(&[&bytes], Durability::Os).unwrap(), bytes));
    }
    let end = log.end();
    machine.host().wait(log.close()).unwrap();
    assert_eq!(log.append(&[b"x"], Durability::Os).unwrap_err().kind(), ErrorKind::Closed);
    drop(log);
    let machine = machine.crash(CrashMode::DropUnsynced);
    let segments: Vec<_> = machine.fs().list(DIRECTORY).unwrap();
    let starts: Vec<u64> = segments
        .iter()
        .filter_map(|entry| {
            u64::from_str_radix(entry.name.strip_prefix("log-")?.strip_suffix(".log")?, 16).ok()
        })
        .collect();
    assert_eq!(starts.len(), 2);
    let mut found = 0;
    for (index, start) in starts.iter().enumerate() {
        let segment_end = starts.get(index + 1).map_or(end.0, |next| *next);
        let path = format!("{DIRECTORY}/log-{start:016x}.log");
        for offset in 0..4096 {
            let image = machine.crash(CrashMode::KeepAll);
            damage(&image, &path, offset);
            // The notes of how far the log was synced, and of its history, may be missing.
            let is_note = (32..HEADER).contains(&offset);
            let is_used = !is_note && offset < HEADER + segment_end - start;
            match open(&image) {
                Err(error) => {
                    assert!(is_used, "a byte without meaning is no corruption: {error}");
                    let kind = error.kind();
                    assert_eq!(kind, ErrorKind::Corruption, "{error}");
                    assert_eq!(error.file(), Some(path.as_str()));
                    assert!(error.offset().is_some());
                    found += 1;
                }
                Ok((_, recovered)) => {
                    assert!(!is_used, "byte {offset} of {path} is damaged");
                    assert_eq!(recovered, records);
                }
            }
        }
    }
    assert!(found as u64 > end.0);
}

#[test]
fn a_cut_tail_never_comes_back() {
    let machine = SimMachine::new(2);
    let host = machine.host();
    let (log, _) = open(&machine).unwrap();
    host.wait(log.committed(append(&log, b"aaaa", Durability::Synced))).unwrap();
    let torn = log.end();
    host.wait(log.committed(append(&log, b"bbbb", Durability::Os))).unwrap();
    host.wait(log.committed(append(&log, b"cccc", Durability::Os))).unwrap();
    drop(log);
    let machine = machine.crash(CrashMode::KeepAll);
    damage(&machine, "log/log-0000000000000000.log", HEADER + torn.0 + 10);
    let (log, recovered) = open(&machine).unwrap();
    assert_eq!((recovered.len(), log.end()), (1, torn));
    // The new record has the same size, so the stale record after it has a matching position.
    machine.host().wait(log.committed(append(&log, b"dddd", Durability::Synced))).unwrap();
    drop(log);
    let (_, recovered) = open(&machine.crash(CrashMode::KeepAll)).unwrap();
    let bytes: Vec<&[u8]> = recovered.iter().map(|(_, bytes)| bytes.as_slice()).collect();
    assert_eq!(bytes, [b"aaaa", b"dddd"]);
}

#[test]
fn a_synced_record_before_a_later_one_is_corruption_when_damaged() {
    let machine = SimMachine::new(2);
    let host = machine.host();
    let (log, _) = open(&machine).unwrap();
    host.wait(log.committed(append(&log, b"aaaa", Durability::Synced))).unwrap();
    host.wait(log.committed(append(&log, b"bbbb", Durability::Os))).unwrap();
    drop(log);
    let machine = machine.crash(CrashMode::ProcessKill);
    damage(&machine, "log/log-0000000000000000.log", HEADER + 10);
    let error = open(&machine).err().unwrap();
    assert_eq!((error.kind(), error.offset()), (ErrorKind::Corruption, Some(HEADER)));
}

/// Writes twenty frames and syncs once, so that no frame proves the sync.
fn synced_at_once(machine: &SimMachine) -> (Arc<Log>, Records) {
    let (log, _) = open(machine).unwrap();
    let records: Records = (0..20).map(|index| write(machine, &log, &[index; 50])).collect();
    machine.host().wait(log.sync(Durability::Synced)).unwrap();
    (log, records)
}

#[test]
fn damage_is_detected_once_a_later_record_proves_the_sync() {
    let machine = SimMachine::new(1);
    let (log, records) = synced_at_once(&machine);
    append(&log, b"later", Durability::Os);
    machine.host().wait(log.sync(Durability::Os)).unwrap();
    let path = "log/log-0000000000000000.log";
    for mode in [CrashMode::KeepAll, CrashMode::ProcessKill] {
        for (at, _) in &records {
            let machine = machine.crash(mode);
            damage(&machine, path, HEADER + at.start.0 + 40);
            let error = open(&machine).map(drop).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Corruption, "{mode:?}: {error}");
            assert_eq!((error.file(), error.offset()), (Some(path), Some(HEADER + at.start.0)));
        }
    }
}

/// Zeroes a record, as if the page cache had evicted a page that it failed to write.
fn lose(machine: &SimMachine, segment: u64, record: &Appended) {
    let path = format!("{DIRECTORY}/log-{segment:016x}.log");
    let file = machine.fs().open(&path, OpenMode::ReadWrite).unwrap();
    let zeros = vec![0; (record.end.0 - record.start.0) as usize];
    file.write_at(HEADER + record.start.0 - segment, zeros).wait().unwrap();
}

#[test]
fn an_unsynced_tail_may_be_torn_with_or_without_a_reboot() {
    let machine = SimMachine::new(1);
    let (log, mut records) = synced_at_once(&machine);
    let synced = records.len();
    for index in 0..10_u8 {
        records.push(write(&machine, &log, &[index; 50]));
    }
    machine.host().wait(log.sync(Durability::Os)).unwrap();
    machine.set_faults(FaultPlan::new().on(OpKind::Sync, "", FaultKind::Error, 1));
    assert!(machine.host().wait(log.sync(Durability::Synced)).is_err());
    drop(log);
    for mode in [CrashMode::KeepAll, CrashMode::ProcessKill] {
        for (index, (at, _)) in records.iter().enumerate() {
            let machine = machine.crash(mode);
            lose(&machine, 0, at);
            let check = Log::check(&machine.host(), DIRECTORY, LogPosition(0), &mut |_, _| Ok(()));
            let is_damaged = !check.unwrap().damage.is_empty();
            let opened = open(&machine).map(|(_, found)| found);
            assert_eq!(is_damaged, index < synced, "{mode:?}, record {index}");
            if index < synced {
                let error = opened.unwrap_err();
                assert_eq!(error.kind(), ErrorKind::Corruption, "{error}");
                assert_eq!(error.offset(), Some(HEADER + at.start.0));
            } else {
                assert_eq!(opened.unwrap(), records[..index], "{mode:?}");
                let (_, found) = open(&machine.crash(CrashMode::DropUnsynced)).unwrap();
                assert_eq!(found, records[..index], "the cut is durable");
            }
        }
    }
}

/// Repeats the torn-tail case after the log has switched to a `next-` segment. See
/// [`an_unsynced_tail_may_be_torn_with_or_without_a_reboot`].
#[test]
fn a_segment_behind_a_lost_tail_is_dropped_unless_it_proves_a_sync() {
    for is_proven in [false, true] {
        let machine = SimMachine::new(1);
        let (log, _) = open(&machine).unwrap();
        let host = machine.host();
        let (first, _) = write(&machine, &log, &[1; 1500]);
        let (second, _) = write(&machine, &log, &[2; 1500]);
        if is_proven {
            // Only the records of the next segment prove this sync.
            host.wait(log.sync(Durability::Synced)).unwrap();
        }
        let ticket = append(&log, &[3; 1500], Durability::Os);
        while !log.is_committed(ticket).unwrap() {
            assert!(machine.background().step());
        }
        drop(log);
        let machine = machine.crash(CrashMode::ProcessKill);
        assert!(
            machine.fs().list(DIRECTORY).unwrap().iter().any(|file| file.name.starts_with("next-"))
        );
        lose(&machine, 0, &second);
        let mut seen = 0;
        let check = Log::check(&machine.host(), DIRECTORY, LogPosition(0), &mut |_, _| {
            seen += 1;
            Ok(())
        });
        assert_eq!((check.unwrap().damage.len(), seen), if is_proven { (1, 2) } else { (0, 1) });
        match open(&machine) {
            Ok((log, found)) => {
                assert!(!is_proven);
                assert_eq!((found.len(), log.end()), (1, first.end));
            }
            Err(error) => {
                assert!(is_proven, "{error}");
                assert_eq!(
                    (error.kind(), error.offset()),
                    (ErrorKind::Corruption, Some(HEADER + second.start.0))
                );
            }
        }
    }
}

#[test]
fn recovered_records_are_marked_as_synced() {
    let machine = SimMachine::new(1);
    let (log, records) = synced_at_once(&machine);
    drop(log);
    let machine = machine.crash(CrashMode::ProcessKill);
    drop(open(&machine).unwrap());
    for (at, _) in &records {
        let machine = machine.crash(CrashMode::ProcessKill);
        lose(&machine, 0, at);
        assert_eq!(open(&machine).map(drop).unwrap_err().kind(), ErrorKind::Corruption);
    }
}

#[test]
fn an_idle_log_records_its_synced_position() {
    let machine = SimMachine::new(1);
    let (_log, records) = synced_at_once(&machine);
    machine.host().settle();
    for mode in [CrashMode::KeepAll, CrashMode::ProcessKill] {
        for (at, _) in &records {
            let machine = machine.crash(mode);
            damage(&machine, "log/log-0000000000000000.log", HEADER + at.start.0 + 40);
            let error = open(&machine).map(drop).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Corruption, "{mode:?}: {error}");
        }
    }
}

#[test]
fn a_missing_or_newer_segment_is_refused() {
    let machine = SimMachine::new(2);
    let (log, _) = open(&machine).unwrap();
    for _ in 0..10 {
        append(&log, &[1; 2000], Durability::Os);
    }
    let second = log.append(&[b"x"], Durability::Os).unwrap();
    machine.host().wait(log.close()).unwrap();
    drop(log);
    let names: Vec<String> = machine
        .fs()
        .list(DIRECTORY)
        .unwrap()
        .into_iter()
        .map(|entry| entry.name)
        .filter(|name| name.starts_with("log-"))
        .collect();
    let image = machine.crash(CrashMode::KeepAll);
    image.fs().remove_file(&format!("{DIRECTORY}/{}", names[1])).unwrap();
    assert_eq!(open(&image).err().unwrap().kind(), ErrorKind::Corruption);
    let image = machine.crash(CrashMode::KeepAll);
    image.fs().remove_file(&format!("{DIRECTORY}/{}", names[0])).unwrap();
    assert_eq!(open(&image).err().unwrap().kind(), ErrorKind::NotFound);

    let image = machine.crash(CrashMode::KeepAll);
    let inside = open_from(&image, LogPosition(second.start.0 - 8)).err().unwrap();
    assert_eq!(inside.kind(), ErrorKind::InvalidArgument);
    let header = SegmentHeader { version: 3, ..SegmentHeader::first(0, 1, 0) }.encode();
    let path = format!("{DIRECTORY}/{}", names[0]);
    let file = image.fs().open(&path, OpenMode::ReadWrite).unwrap();
    file.write_at(0, header).wait().unwrap();
    assert_eq!(open(&image).err().unwrap().kind(), ErrorKind::VersionTooNew);
}

proptest::proptest! {
    #[test]
    fn any_segment_image_gives_an_answer(
        rest in proptest::collection::vec(0u8..4, 0..600),
        entries in proptest::collection::vec(proptest::prop_oneof![0u8..12, 250u8..], 0..40),
        version in 1u32..3,
    ) {
        let header = SegmentHeader { version, ..SegmentHeader::first(8, 1, 0) };
        let checksum = header.seed().checksum(8, entries.len(), crc32c::crc32c(&entries));
        let frame = [checksum, header.seed().tagged(8, entries.len())].map(u32::to_le_bytes);
        let bytes = [header.encode(), frame.concat(), entries, rest].concat();
        let _ = fuzz_segment(&bytes[64..]);
        let _ = fuzz_segment(&bytes);
    }
}

/// Positions near `u64::MAX` must not overflow while recovery searches for records.
#[test]
fn a_segment_beyond_all_positions_is_refused() {
    for start in [u64::MAX - 7, (1 << 62) + 8] {
        let mut bytes = SegmentHeader::first(start, 1, 0).encode();
        bytes.resize(256, 0);
        assert_eq!(fuzz_segment(&bytes).unwrap_err().kind(), ErrorKind::Corruption);
    }
    let mut bytes = SegmentHeader::first(1 << 62, 1, 0).encode();
    bytes.resize(256, 0);
    assert_eq!(fuzz_segment(&bytes).unwrap(), LogPosition(1 << 62));
}

/// Recovery rewrites the end of the log. It must write back the same bytes that it verified.
#[test]
fn recovery_does_not_write_back_a_bit_flipped_by_a_read() {
    let mut refused = 0;
    for number in 0.. {
        let machine = SimMachine::new(3);
        let (log, _) = open(&machine).unwrap();
        for index in 0..20 {
            let _ = append(&log, &payload(5, index), Durability::Synced);
        }
        machine.host().wait(log.sync(Durability::Synced)).unwrap();
        drop(log);
        let first = machine.read_count();
        let flip = FaultKind::FlipBit { byte: None, bit: (number % 8) as u8 };
        machine.set_faults(FaultPlan::new().at_read(first + number, flip));
        let opened = open(&machine).map(|(log, records)| {
            drop(log);
            records.len()
        });
        if machine.read_count() - first <= number {
            break;
        }
        machine.set_faults(FaultPlan::new());
        match opened {
            Ok(found) => assert_eq!(found, 20, "read {number} of the opening"),
            Err(error) => refused += usize::from(error.to_string().contains("two reads")),
        }
        assert_eq!(open(&machine).unwrap().1.len(), 20, "read {number} of the opening");
    }
    assert!(refused > 0, "no such read was met");
}
