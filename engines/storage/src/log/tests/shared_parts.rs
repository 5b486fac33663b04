//! Long parts of records, which the log keeps instead of copying them.

use ferrokit_engine::Completion;

use super::*;
use crate::durable::SpaceEffect;

/// Segments take about two of the long records.
fn open(machine: &SimMachine) -> Result<(Arc<Log>, Records)> {
    let config = LogConfig { segment_bytes: 5 * SHARED_BYTES_MIN as u64, ..LogConfig::default() };
    let mut records = Records::new();
    let log =
        Log::open(&machine.host(), DIRECTORY, config, LogPosition(0), &mut |place, bytes| {
            records.push((place, bytes.to_vec()));
            Ok(())
        })?;
    Ok((log, records))
}

fn owner(seed: u64) -> Arc<Vec<u8>> {
    Arc::new(random(seed).to_le_bytes().repeat(SHARED_BYTES_MIN / 8))
}

fn append_sharing(log: &Log, parts: &[&[u8]], owners: &[Arc<Vec<u8>>]) -> Result<Appended> {
    log.append_sharing(Completion::Applied, parts, owners, Durability::Synced, SpaceEffect::Takes)
}

fn buffer_bytes(log: &Log) -> u64 {
    let mut stats = Stats::new();
    log.stats_into(&mut stats);
    stats.get("log_buffer_bytes").unwrap()
}

#[test]
fn an_owner_is_kept_and_counted_until_its_record_is_written() {
    let machine = SimMachine::new(1);
    let (log, _) = open(&machine).unwrap();
    let owners = [owner(1), owner(2), Arc::new(vec![3; 100])];
    let parts = [&owners[0][..], &owners[1][1..], &owners[2][..]];
    let appended = append_sharing(&log, &parts, &owners).unwrap();
    assert_eq!(owners.each_ref().map(Arc::strong_count), [2, 1, 1], "only whole, long ones");
    let unwritten_bytes = buffer_bytes(&log);
    assert!(unwritten_bytes > 2 * SHARED_BYTES_MIN as u64);
    machine.host().settle();
    assert_eq!(Arc::strong_count(&owners[0]), 1);
    assert!(buffer_bytes(&log) <= unwritten_bytes - SHARED_BYTES_MIN as u64);
    let (_, records) = open(&machine.crash(CrashMode::DropUnsynced)).unwrap();
    assert_eq!(records, [(appended, parts.concat())]);
}

/// Commits two batches that span segments. Shared parts begin and end records, and lie side by side.
fn work(machine: &SimMachine, log: &Log, records: &mut Records) -> Result<()> {
    for round in 0..2 {
        let owners = [owner(round), owner(round + 2)];
        let [first, second] = owners.each_ref().map(|owner| owner.as_slice());
        let shapes: [&[&[u8]]; 5] = [
            &[b"short"],
            &[first, second],
            &[b"short"],
            &[b"a", first, b"b"],
            &[second, b"c", first],
        ];
        for parts in shapes {
            records.push((append_sharing(log, parts, &owners)?, parts.concat()));
        }
        machine.host().wait(log.sync(Durability::Synced))?;
    }
    Ok(())
}

#[test]
fn every_cut_leaves_a_prefix_of_records_with_shared_parts() {
    let whole = SimMachine::new(1);
    work(&whole, &open(&whole).unwrap().0, &mut Records::new()).unwrap();
    for cut in 0..=whole.io_count() {
        let machine = SimMachine::new(1);
        machine.crash_at(cut);
        let mut records = Records::new();
        let mut synced = LogPosition(0);
        if let Ok((log, _)) = open(&machine) {
            _ = work(&machine, &log, &mut records);
            synced = log.durable(Durability::Synced);
        }
        for mode in [CrashMode::Random(cut), CrashMode::ProcessKill] {
            let (log, recovered) = open(&machine.crash(mode)).unwrap();
            assert!(records.starts_with(&recovered), "cut {cut}, {mode:?}");
            assert!(log.end() >= synced, "cut {cut}, {mode:?}");
            assert!(cut < whole.io_count() || recovered.len() == 10);
        }
    }
}
