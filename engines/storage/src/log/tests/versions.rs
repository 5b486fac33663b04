//! Logs of version 1 open whole and go on in the present format, whose bytes do not change.

use ferrokit_engine::UnixMillis;

use super::*;
use crate::log::header::SegmentHeader;

fn put_file(machine: &SimMachine, path: &str, bytes: Vec<u8>) {
    let fs = machine.fs();
    fs.create_dir_all(DIRECTORY).unwrap();
    let file = fs.open(path, OpenMode::CreateNew).unwrap();
    file.write_at(0, bytes).wait().unwrap();
    file.sync_all().wait().unwrap();
    fs.sync_dir(DIRECTORY).unwrap();
}

/// Returns a log of version 1 with so many records in each segment. The last has the name `prefix`.
fn version_1(counts: &[usize], prefix: &str, is_closed: bool) -> (SimMachine, Records) {
    let machine = SimMachine::new(1);
    let mut records = Records::new();
    let mut start = 0;
    for (index, count) in counts.iter().enumerate() {
        let is_last = index + 1 == counts.len();
        let header = SegmentHeader { version: 1, ..SegmentHeader::first(start, 1, 0) };
        let mut bytes = header.encode();
        let end_of = |bytes: &[u8]| start + bytes.len() as u64 - 64;
        for _ in 0..*count {
            let payload = vec![records.len() as u8; 3 + records.len()];
            let start = LogPosition(end_of(&bytes));
            bytes.extend(version1::encode(start.0, 0, Some(&payload)));
            records.push((Appended { start, end: LogPosition(end_of(&bytes)) }, payload));
        }
        if is_last && is_closed {
            bytes.extend(version1::encode(end_of(&bytes), end_of(&bytes), None));
        }
        let end = end_of(&bytes);
        bytes.resize(4096, 0);
        let prefix = if is_last { prefix } else { "log" };
        put_file(&machine, &format!("{DIRECTORY}/{prefix}-{start:016x}.log"), bytes);
        start = end;
    }
    (machine, records)
}

#[test]
fn a_log_of_version_1_goes_on_after_a_crash_at_any_step() {
    let shapes: [(&[usize], _, _); 4] = [
        (&[5], "log", true),
        (&[5, 4], "next", false),
        (&[5, 0], "log", false),
        (&[0], "log", false),
    ];
    for (counts, prefix, is_closed) in shapes {
        for cut in 0.. {
            let (machine, mut records) = version_1(counts, prefix, is_closed);
            machine.crash_at(machine.io_count() + cut);
            let is_whole = open(&machine).is_ok();
            let machine = machine.crash(CrashMode::Random(cut));
            let (log, found) = open(&machine).unwrap();
            assert_eq!(found, records, "{counts:?}, cut {cut}");
            records.push(write(&machine, &log, b"new"));
            let mut reader = log.retain(Some(records[records.len() / 2].0.start)).unwrap();
            for (_, bytes) in &records[records.len() / 2..] {
                assert_eq!(read(&mut reader, &machine.host(), 0).unwrap(), [&bytes[..]]);
            }
            assert_eq!(open(&machine.crash(CrashMode::ProcessKill)).unwrap().1, records);
            if is_whole {
                break;
            }
        }
    }
}

#[test]
fn a_log_of_version_1_opens_on_a_full_device() {
    let (machine, records) = version_1(&[5], "log", true);
    drop(crate::Reserve::open(&machine.host().fs, DIRECTORY).unwrap());
    machine.set_capacity_bytes(machine.used_bytes());
    assert_eq!(open(&machine).unwrap().1, records);
}

#[test]
fn damage_in_a_closed_log_of_version_1_is_found() {
    let (machine, records) = version_1(&[5], "log", true);
    damage(&machine, FIRST_SEGMENT, 64 + records[2].0.start.0 + 33);
    let check = Log::check(&machine.host(), DIRECTORY, LogPosition(0), &mut |_, _| Ok(())).unwrap();
    assert_eq!((check.records, check.damage.len()), (4, 1));
    assert_eq!(open(&machine).map(drop).unwrap_err().offset(), Some(64 + records[2].0.start.0));
}

#[test]
fn records_of_version_1_are_earlier_than_any_time() {
    let (machine, records) = version_1(&[5], "log", false);
    let (log, _) = open(&machine).unwrap();
    write(&machine, &log, b"new");
    assert_eq!(machine.host().wait(log.position_at(UnixMillis(1))).unwrap(), records[4].0.end);
}

/// The payloads of the fixture, and their times.
fn fixture_records() -> Vec<(Vec<u8>, UnixMillis)> {
    let records = [(0, 0), (5, 0), (200, 3), (4100, 3), (7, 900), (7, 20)];
    records.map(|(len, time)| (vec![len as u8; len], UnixMillis(1_800_000_000_000 + time))).into()
}

/// `FERROKIT_FIXTURE=FILE` writes a segment of the present format.
#[expect(clippy::disallowed_methods, reason = "a fixture is written to the real disk")]
#[test]
fn the_present_format_is_that_of_the_fixture() {
    let fixture = include_bytes!("../../../tests/fixtures/segment-2.log");
    let machine = SimMachine::new(1);
    drop(open_large(&machine));
    let log = open_large(&machine);
    for (index, (bytes, time)) in fixture_records().into_iter().enumerate() {
        machine.clock().set_wall(time);
        append(&log, &bytes, Durability::Os);
        if index == 1 {
            machine.host().wait(log.sync(Durability::Synced)).unwrap();
        }
    }
    machine.host().wait(log.close()).unwrap();
    let file = machine.fs().open(FIRST_SEGMENT, OpenMode::Read).unwrap();
    let written = file.read_at(0, (HEADER + log.end().0) as usize).wait().unwrap();
    if let Ok(path) = std::env::var("FERROKIT_FIXTURE") {
        return std::fs::write(path, written).unwrap();
    }
    assert_eq!(written.len(), fixture.len());

    let machine = SimMachine::new(2);
    put_file(&machine, FIRST_SEGMENT, fixture.to_vec());
    let report = Log::inspect(&machine.host(), DIRECTORY, LogPosition(0), &mut |_, _| Ok(()));
    assert_eq!(report.unwrap().history.unwrap().forks().count(), 1);
    let log = open_large(&machine);
    let mut reader = log.retain(Some(LogPosition(0))).unwrap();
    let mut found = Vec::new();
    let mut visit = |_, time: Option<UnixMillis>, bytes: &[u8]| {
        found.push((bytes.to_vec(), time.unwrap()));
        Ok(())
    };
    machine.host().wait(reader.next_timed(1 << 20, &mut visit)).unwrap();
    assert_eq!(found, fixture_records());
}
