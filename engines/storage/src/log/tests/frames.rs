//! Records share frames: what that saves, and that readers and recovery do not notice.

use std::time::Duration;

use super::*;

fn stored_bytes((place, bytes): &(Appended, Vec<u8>)) -> u64 {
    place.end.0 - place.start.0 - bytes.len() as u64
}

#[test]
fn a_record_costs_one_byte_in_a_frame_and_nine_to_thirteen_alone() {
    let machine = SimMachine::new(1);
    let (log, _) = open(&machine).unwrap();
    write(&machine, &log, b"the first has the whole time");
    assert_eq!(stored_bytes(&write(&machine, &log, &[1; 20])), 9);
    machine.clock().advance(Duration::from_millis(100));
    assert_eq!(stored_bytes(&write(&machine, &log, &[1; 20])), 11);
    machine.clock().advance(Duration::from_millis(1));
    machine.host().wait(log.sync(Durability::Synced)).unwrap();
    assert_eq!(stored_bytes(&write(&machine, &log, &[1; 20])), 13);
    let before = log.end().0;
    for _ in 0..100 {
        append(&log, &[1; 20], Durability::Os);
    }
    assert_eq!(log.end().0 - before, 8 + 100 * 21);
}

/// Records of many lengths, around that of a frame too, with a write after every few.
fn mixed(machine: &SimMachine, log: &Log) -> Records {
    let append = |index: u64| {
        let random = random(index);
        let len = match random % 23 {
            0 => 4060 + random as usize % 40,
            1 => 9000,
            2 => 0,
            _ => random as usize % 200,
        };
        let bytes = vec![index as u8; len];
        machine.host().wait(log.room()).unwrap();
        let place = log.append(&[&bytes], Durability::Os).unwrap();
        if random.is_multiple_of(11) {
            machine.host().wait(log.sync(Durability::Os)).unwrap();
        }
        (place, bytes)
    };
    let records = (0..400).map(append).collect();
    machine.host().wait(log.sync(Durability::Synced)).unwrap();
    records
}

#[test]
fn a_reader_begins_at_any_record() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let log = open_large(&machine);
    let records = mixed(&machine, &log);
    for (index, (place, _)) in records.iter().enumerate() {
        let mut reader = log.retain(Some(place.start)).unwrap();
        let mut seen = Records::new();
        let wanted = &records[index..records.len().min(index + 3)];
        while seen.len() < wanted.len() {
            let mut visit = |place, bytes: &[u8]| {
                seen.push((place, bytes.to_vec()));
                Ok(())
            };
            host.wait(reader.next(0, &mut visit)).unwrap();
        }
        assert_eq!(seen, wanted);
        if place.end.0 - place.start.0 > 1 {
            let mut inside = log.retain(Some(LogPosition(place.end.0 - 1))).unwrap();
            assert_eq!(read(&mut inside, &host, 1).unwrap_err().kind(), ErrorKind::Corruption);
        }
    }
}

#[test]
fn a_replay_begins_at_any_record() {
    let machine = SimMachine::new(1);
    let (log, _) = open(&machine).unwrap();
    let records = mixed(&machine, &log);
    for index in (0..records.len()).step_by(17) {
        let image = machine.crash(CrashMode::DropUnsynced);
        assert_eq!(open_from(&image, records[index].0.start).unwrap().1, records[index..]);
    }
}

#[test]
fn a_reader_that_begins_in_the_open_frame_sees_only_later_records() {
    let machine = SimMachine::new(1);
    let (log, _) = open(&machine).unwrap();
    append(&log, b"before", Durability::Os);
    let mut reader = log.retain(None).unwrap();
    append(&log, b"after", Durability::Os);
    assert_eq!(read(&mut reader, &machine.host(), 1 << 20).unwrap(), [b"after"]);
}

/// The frame that first tells of a sync lies next to the synced ones, and may be lost with them.
#[test]
fn each_block_repeats_the_proof_of_a_sync() {
    let machine = SimMachine::new(1);
    let log = open_large(&machine);
    write(&machine, &log, &[1; 100]);
    let synced = log.sync(Durability::Synced);
    append(&log, b"keeps the header from noting the sync", Durability::Memory);
    machine.host().wait(synced).unwrap();
    while log.end().0 < 5000 {
        write(&machine, &log, &[2; 100]);
    }
    let image = machine.crash(CrashMode::KeepAll);
    let file = image.fs().open(FIRST_SEGMENT, OpenMode::ReadWrite).unwrap();
    file.write_at(32, vec![0; 2000]).wait().unwrap();
    let error = open(&image).map(drop).unwrap_err();
    assert_eq!((error.kind(), error.offset()), (ErrorKind::Corruption, Some(HEADER)));
}

#[test]
fn a_frame_is_valid_only_in_its_log_and_at_its_position() {
    let image_of = |seed| {
        let machine = SimMachine::new(seed);
        let (log, _) = open(&machine).unwrap();
        let places = [b"one", b"two", b"six"].map(|bytes| write(&machine, &log, bytes).0);
        let file = machine.fs().open(FIRST_SEGMENT, OpenMode::Read).unwrap();
        let range = |at: Appended| (HEADER + at.start.0) as usize..(HEADER + at.end.0) as usize;
        (file.read_at(0, 4096).wait().unwrap(), places.map(range), places[1].end)
    };
    let (image, [_, second, third], end) = image_of(1);
    assert!(fuzz_segment(&image).unwrap() > end);
    let mut moved = image.clone();
    moved.copy_within(second, third.start);
    assert_eq!(fuzz_segment(&moved).unwrap(), end);
    // The checksum alone finds it, too.
    moved[third.start + 4..third.start + 8].copy_from_slice(&image[third.start + 4..][..4]);
    assert_eq!(fuzz_segment(&moved).unwrap(), end);
    let mut foreign = image;
    foreign[third.clone()].copy_from_slice(&image_of(2).0[third]);
    assert_eq!(fuzz_segment(&foreign).unwrap(), end);
}
