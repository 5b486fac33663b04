//! The log on a simulated machine: crashes, faults and damage at every place.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use ferrokit_engine::{Durability, ErrorKind, Result, Stats};

use super::*;
use crate::background::Background;
use crate::fs::{Fs, OpenMode};
use crate::sim::{CrashMode, FaultKind, FaultPlan, OpKind, SimMachine};

mod commits;
mod crashes;
mod damage;
mod frames;
mod histories;
mod readers;
mod shared_parts;
mod space;
mod times;
mod trimming;
mod versions;

const DIRECTORY: &str = "log";

const FIRST_SEGMENT: &str = "log/log-0000000000000000.log";
/// The file offset of a segment's first position.
const HEADER: u64 = header::SEGMENT_HEADER_BYTES as u64;

fn small() -> LogConfig {
    LogConfig {
        segment_bytes: 4096,
        buffer_bytes: 2048,
        max_record_bytes: 16 << 10,
        recycle_segments: 2,
    }
}

type Records = Vec<(Appended, Vec<u8>)>;

fn open_from(machine: &SimMachine, from: LogPosition) -> Result<(Arc<Log>, Records)> {
    let mut records = Records::new();
    let log = Log::open(&machine.host(), DIRECTORY, small(), from, &mut |place, bytes| {
        records.push((place, bytes.to_vec()));
        Ok(())
    })?;
    Ok((log, records))
}

fn open(machine: &SimMachine) -> Result<(Arc<Log>, Records)> {
    open_from(machine, LogPosition(0))
}

fn payload(seed: u64, index: u64) -> Vec<u8> {
    let random = random(seed ^ index);
    let len = if random.is_multiple_of(13) { 5000 } else { random as usize % 300 };
    let mut bytes = vec![random as u8 | 1; len];
    bytes.extend_from_slice(&index.to_le_bytes());
    bytes
}

fn random(seed: u64) -> u64 {
    let mut z = seed.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 7
}

/// Appends, waits and steps as the seed says, until `count` records or an error.
fn work(machine: &SimMachine, log: &Arc<Log>, seed: u64, count: u64, records: &mut Records) {
    let host = machine.host();
    let first = records.len() as u64;
    for index in 0..count {
        let bytes = payload(seed, first + index);
        let choice = random(seed ^ (index << 20));
        let durability =
            [Durability::Memory, Durability::Os, Durability::Synced][choice as usize % 3];
        let (head, tail) = bytes.split_at(bytes.len() / 2);
        let Ok(appended) = log.append(&[head, tail], durability) else { break };
        records.push((appended, bytes));
        let failed = match choice / 3 % 4 {
            0 => host.wait(log.committed(appended.ticket(durability))).is_err(),
            1 => host.wait(log.sync(durability)).is_err(),
            2 => {
                host.background.step();
                false
            }
            _ => false,
        };
        if failed {
            break;
        }
    }
}

/// Checks that a machine recovers a prefix of `records` that reaches `least`.
fn check_recovery(image: &SimMachine, records: &Records, least: u64, what: &str) -> Arc<Log> {
    let (log, recovered) = open(image).unwrap_or_else(|error| panic!("{what}: {error}"));
    assert!(recovered.len() <= records.len(), "{what}: more than was appended");
    assert_eq!(recovered, records[..recovered.len()], "{what}: not a prefix");
    assert!(log.end().0 >= least, "{what}: ends at {:?}, acknowledged {least}", log.end());
    log
}

fn append(log: &Log, bytes: &[u8], durability: Durability) -> CommitTicket {
    log.append(&[bytes], durability).unwrap().ticket(durability)
}

/// Appends a record in a frame of its own, and writes it.
fn write(machine: &SimMachine, log: &Log, bytes: &[u8]) -> (Appended, Vec<u8>) {
    let appended = log.append(&[bytes], Durability::Os).unwrap();
    machine.host().wait(log.committed(appended.ticket(Durability::Os))).unwrap();
    (appended, bytes.to_vec())
}

/// Opens a log with the default sizes.
fn open_large(machine: &SimMachine) -> Arc<Log> {
    let config = LogConfig::default();
    Log::open(&machine.host(), DIRECTORY, config, LogPosition(0), &mut |_, _| Ok(())).unwrap()
}

/// Inverts a bit of a file.
fn damage(machine: &SimMachine, path: &str, offset: u64) {
    let file = machine.fs().open(path, OpenMode::ReadWrite).unwrap();
    let mut byte = file.read_at(offset, 1).wait().unwrap();
    byte[0] ^= 0x10;
    file.write_at(offset, byte).wait().unwrap();
    file.sync_all().wait().unwrap();
}

fn read(reader: &mut LogReader, host: &Host, budget: usize) -> Result<Vec<Vec<u8>>> {
    let mut seen = Vec::new();
    let mut visit = |_, bytes: &[u8]| {
        seen.push(bytes.to_vec());
        Ok(())
    };
    host.wait(reader.next(budget, &mut visit))?;
    Ok(seen)
}

/// Crashes `act` at every I/O, in several crash modes. The log must always reopen from `first`.
fn cut_everywhere(build: impl Fn() -> (SimMachine, Arc<Log>), act: impl Fn(&SimMachine, &Log)) {
    let (machine, log) = build();
    let before = machine.io_count();
    act(&machine, &log);
    let after = machine.io_count();
    assert!(before < after);
    for cut in before..after {
        for seed in 0..20 {
            let (machine, log) = build();
            machine.crash_at(cut);
            act(&machine, &log);
            let from = log.first();
            let least = log.durable(Durability::Synced);
            let image = machine.crash(CrashMode::Random(seed));
            let (log, _) = open_from(&image, from)
                .unwrap_or_else(|error| panic!("cut {cut}, seed {seed}: {error}"));
            assert!(log.end() >= least, "cut {cut}, seed {seed}");
        }
    }
}
