//! Measures the CPU time and the journal bytes of writes at `Os`, and of reading and editing values
//! like the pages of a collection. The time is that of the whole process, with the kernel's part
//! and the background jobs.
//!
//! `COSTS_DIRECTORY=<new directory> cargo bench -p ferrokit-hybridlog --bench costs`; as a test it
//! does nothing. It needs Linux.

#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark")]
#![allow(clippy::disallowed_methods, reason = "it reads the times of its threads")]

use std::hint::black_box;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferrokit_engine::{
    CommitTicket, Durability, Edit, EditBatch, EditBatches, Entry, KeyspaceId, KvEngine, KvRead,
    ReadOptions, WriteBatch, WriteOptions,
};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::{Host, IoBackend};

const KEYSPACE: KeyspaceId = KeyspaceId::DEFAULT;
const AWAITED: WriteOptions = WriteOptions::with_durability(Durability::Os);
const APPLIED: WriteOptions = AWAITED.applied();
const KEYS: u64 = 20_000;
/// The keys that each load touches, one after the other.
const TOUCHED: u64 = 400_000;
/// A prime, so that consecutive keys differ and lie far apart.
const STRIDE: u64 = 7919;

fn key(turn: u64) -> [u8; 16] {
    u128::from(turn * STRIDE % KEYS).to_be_bytes()
}

/// Returns the nanoseconds that the threads of this process have run.
fn cpu_time() -> u64 {
    let of_thread = |entry: std::io::Result<std::fs::DirEntry>| {
        let text = std::fs::read_to_string(entry.unwrap().path().join("schedstat")).unwrap();
        text.split(' ').next().unwrap().parse::<u64>().unwrap()
    };
    std::fs::read_dir("/proc/self/task").unwrap().map(of_thread).sum()
}

/// Returns the allocated bytes of a file or a directory. Files may vanish meanwhile.
fn disk_bytes(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| disk_bytes(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.blocks() * 512),
    }
}

struct Bench {
    host: Host,
    directory: String,
}

impl Bench {
    fn open(&self) -> Arc<HybridLogEngine> {
        let directory = self.directory.clone();
        let config = HybridLogConfig { directory, ..HybridLogConfig::default() };
        HybridLogEngine::open(&self.host, config).unwrap()
    }

    /// Fills a store with values of `value_len` bytes. Then calls `operate` with the turns of
    /// `keys` keys each, and waits for the log after every `per_wait` calls.
    fn run(
        &self,
        name: &str,
        value_len: usize,
        (keys, per_wait): (u64, u64),
        mut operate: impl FnMut(&HybridLogEngine, std::ops::Range<u64>) -> CommitTicket,
    ) {
        let engine = self.open();
        for turn in 0..KEYS {
            engine.put(KEYSPACE, &key(turn), &vec![1; value_len], None, &APPLIED).wait().unwrap();
        }
        engine.sync(Durability::Os).wait().unwrap();
        let logged = || engine.stats().get("log_bytes").unwrap();
        let logged_before = logged();
        let time_before = cpu_time();
        let mut ticket = CommitTicket::NONE;
        for call in 0..TOUCHED / keys {
            ticket = ticket.join(operate(&engine, call * keys..(call + 1) * keys));
            if (call + 1) % per_wait == 0 {
                engine.committed(std::mem::take(&mut ticket)).wait().unwrap();
            }
        }
        let nanos = (cpu_time() - time_before) / TOUCHED;
        let bytes = (logged() - logged_before) as f64 / TOUCHED as f64;
        println!("{name}: {nanos} ns and {bytes:.1} bytes for each key");
        drop(engine);
        self.host.fs.remove_dir_all(&self.directory).unwrap();
    }

    fn puts(&self) {
        for (options, per_wait) in [(AWAITED, 1), (APPLIED, 16), (APPLIED, 800)] {
            self.run(&format!("put, {per_wait} for a wait"), 16, (1, per_wait), |engine, turns| {
                let key = key(turns.start);
                engine.put(KEYSPACE, &key, &[2; 16], None, &options).wait().unwrap().ticket
            });
        }
        let mut batch = WriteBatch::new();
        self.run("batches of 4 puts, 16 for a wait", 16, (4, 16), |engine, turns| {
            batch.clear();
            turns.for_each(|turn| _ = batch.put(KEYSPACE, &key(turn), &[2; 16], None));
            engine.write(&batch, &APPLIED).wait().unwrap().ticket
        });
    }

    /// Reads values of 1,200 bytes, and inserts or removes 22 bytes in their middle.
    fn pages(&self) {
        for (keys, per_wait) in [(4, 16), (1000, 1)] {
            let mut batch = EditBatch::new();
            let mut edit = Edit::new();
            let name = format!("read and edit, batches of {keys}");
            self.run(&name, 1200, (keys, per_wait), |engine, turns| {
                batch.clear();
                for key in turns.map(key) {
                    let mut len = 0;
                    let mut visit = |entry: Entry<'_>| len = black_box(entry.value).len();
                    engine
                        .get_with(KEYSPACE, &key, &ReadOptions::APPLIED, &mut visit)
                        .wait()
                        .unwrap();
                    edit.clear();
                    match len {
                        1200 => edit.splice(600, 0, &[3; 22]),
                        _ => edit.splice(600, 22, &[]),
                    };
                    batch.edit(KEYSPACE, &key, edit.splices(), None);
                }
                engine.write_edits(&batch, &APPLIED).wait().unwrap().ticket
            });
        }
    }

    /// Overwrites 16 MB of keys and values at random, and samples the size of the directory.
    fn disk(&self, checkpoint_bytes: u64, per_second_max: u64) {
        const RECORDS: u64 = 138_000;
        const WRITES: u64 = 4_500_000;
        let directory = self.directory.clone();
        let config = HybridLogConfig { directory, checkpoint_bytes, ..HybridLogConfig::default() };
        let engine = HybridLogEngine::open(&self.host, config).unwrap();
        let mut sizes = Vec::new();
        let mut batch = WriteBatch::new();
        let time_before = cpu_time();
        let start = Instant::now();
        for turn in 0..WRITES {
            let number = xxhash_rust::xxh3::xxh3_64(&turn.to_le_bytes()) % RECORDS;
            batch.put(KEYSPACE, &u128::from(number).to_be_bytes(), &[turn as u8; 100], None);
            if batch.len() == 16 {
                engine.write(&batch, &AWAITED).wait().unwrap();
                batch.clear();
            }
            if turn > 0 && turn % 5000 == 0 {
                let due = Duration::from_micros(turn * 1_000_000 / per_second_max);
                std::thread::sleep(due.saturating_sub(start.elapsed()));
                sizes.push(disk_bytes(Path::new(&self.directory)) / 1_000_000);
            }
        }
        let nanos = (cpu_time() - time_before) / WRITES;
        let mean = sizes.iter().sum::<u64>() / sizes.len() as u64;
        let peak = sizes.iter().max().unwrap();
        let rate = WRITES / start.elapsed().as_millis() as u64;
        println!(
            "overwrites of 16 MB, checkpoint={}MiB, {rate} k/s: {nanos} ns for each key; \
             disk {mean} MB, at most {peak} MB",
            checkpoint_bytes >> 20
        );
        drop(engine);
        self.host.fs.remove_dir_all(&self.directory).unwrap();
    }

    /// Inserts a million members of 24 bytes into values that are split when they reach 2 KiB.
    fn growth(&self) {
        const MEMBER: [u8; 24] = [4; 24];
        let engine = self.open();
        let mut lens = vec![0];
        engine.put(KEYSPACE, &0_usize.to_be_bytes(), &[], None, &APPLIED).wait().unwrap();
        for turn in 0..1_000_000_u64 {
            let number = (turn.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as usize % lens.len();
            let mut batch = EditBatch::new();
            let mut edit = Edit::new();
            edit.splice(lens[number] / 2, 0, &MEMBER);
            lens[number] += MEMBER.len();
            if lens[number] > 2048 {
                let half = lens[number] / 2;
                lens[number] -= half;
                edit.resize(lens[number]);
                batch.writes.put(KEYSPACE, &lens.len().to_be_bytes(), &vec![4; half], None);
                lens.push(half);
            }
            batch.edit(KEYSPACE, &number.to_be_bytes(), edit.splices(), None);
            engine.write_edits(&batch, &APPLIED).wait().unwrap();
        }
        let live = lens.iter().sum::<usize>() >> 20;
        let used = engine.stats().get("pages_used_bytes").unwrap() >> 20;
        println!("growing values: {live} MiB of them in {used} MiB of pages");
        drop(engine);
        self.host.fs.remove_dir_all(&self.directory).unwrap();
    }
}

fn main() {
    let Ok(directory) = std::env::var("COSTS_DIRECTORY") else { return };
    let host = Host::system(IoBackend::Auto).unwrap();
    assert!(!host.fs.exists(&directory).unwrap(), "{directory} exists, and would be removed");
    let bench = Bench { host, directory };
    bench.puts();
    bench.pages();
    bench.growth();
    let checkpoint_bytes = HybridLogConfig::default().checkpoint_bytes;
    for per_second in [400_000, u64::MAX] {
        bench.disk(checkpoint_bytes, per_second);
        // With this, even a small store takes a checkpoint only for each 256 MiB.
        bench.disk(10 * checkpoint_bytes, per_second);
    }
}
