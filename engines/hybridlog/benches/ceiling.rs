//! Estimates how many puts a second any number of cores can make, from the time of the journal's
//! serial sections. It needs two cores.
//!
//! `CEILING_DIRECTORY=<new directory> cargo bench -p ferrokit-hybridlog --bench ceiling`; as a test
//! it does nothing.

#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark")]
#![allow(clippy::disallowed_methods, reason = "it times real threads")]

use std::hint::black_box;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ferrokit_engine::{
    CommitTicket, Durability, Entry, KeyspaceId, KvEngine, KvRead, ReadOptions, WriteBatch,
    WriteOptions,
};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::{Host, IoBackend, Log, LogConfig, LogPosition};

const KEYSPACE: KeyspaceId = KeyspaceId::DEFAULT;
const APPLIED: WriteOptions = WriteOptions::with_durability(Durability::Os).applied();
const KEYS: u64 = 100_000;
const VALUE: [u8; 100] = [7; 100];
/// A put of a 16-byte key and such a value in the journal.
const LOGGED_BYTES: usize = 119;
/// The puts or gets of one thread in a round.
const OPERATIONS: u64 = 1 << 18;
/// Many cores append this many puts while the committer writes the earlier ones.
const PUTS_PER_WRITE: u64 = 1024;
const ROUNDS: usize = 5;
/// The cache lines that move to the next holder of the append lock: two of the lock and its
/// fields, the log's end, and the last line of the buffer.
const LINES_UNDER_LOCK: f64 = 4.0;

fn median(mut round: impl FnMut() -> f64) -> f64 {
    let mut figures = [0.0; ROUNDS].map(|_| round());
    figures.sort_by(f64::total_cmp);
    figures[ROUNDS / 2]
}

fn nanos_each(time: Duration) -> f64 {
    time.as_nanos() as f64 / OPERATIONS as f64
}

/// Runs `work` on each of so many threads. Returns the nanoseconds for one operation of a thread.
fn on_threads(threads: u64, work: impl Fn(u64) + Sync) -> f64 {
    let start = Instant::now();
    std::thread::scope(|scope| {
        for thread in 0..threads {
            let work = &work;
            scope.spawn(move || work(thread));
        }
    });
    nanos_each(start.elapsed())
}

/// Returns the nanoseconds in which a cache line passes from one core to another.
fn line_transfer() -> f64 {
    let turn = AtomicU64::new(0);
    let round_trip = on_threads(2, |thread| {
        for own in (0..OPERATIONS).map(|number| 2 * number + thread) {
            while turn.compare_exchange(own, own + 1, Ordering::AcqRel, Ordering::Acquire).is_err()
            {
            }
        }
    });
    round_trip / 2.0
}

/// Appends records of `puts` puts each. Returns the times of the appends and of the writes.
fn append_and_write(log: &Log, puts: u64) -> (Duration, Duration) {
    let record = vec![7; puts as usize * LOGGED_BYTES];
    let mut appending = Duration::ZERO;
    let mut writing = Duration::ZERO;
    for _ in 0..OPERATIONS / PUTS_PER_WRITE {
        let start = Instant::now();
        for _ in 0..PUTS_PER_WRITE / puts {
            log.append(&[&record], Durability::Os).unwrap();
        }
        let appended = Instant::now();
        log.sync(Durability::Os).wait().unwrap();
        appending += appended - start;
        writing += appended.elapsed();
    }
    (appending, writing)
}

/// Prints the serial times of a put in a record of `puts`, and the ceiling that follows.
fn journal(log: &Log, puts: u64, transfer: f64, clock: f64) {
    let trim = || {
        log.sync(Durability::Synced).wait().unwrap();
        log.trim(log.end()).unwrap();
    };
    let round = |threads, pick: fn((Duration, Duration)) -> Duration| {
        trim();
        std::thread::scope(|scope| {
            let running: Vec<_> =
                (0..threads).map(|_| scope.spawn(|| append_and_write(log, puts))).collect();
            let times = running.into_iter().map(|thread| pick(thread.join().unwrap()));
            nanos_each(times.max().unwrap())
        })
    };
    let append = median(|| round(1, |(appending, _)| appending)) - clock / puts as f64;
    let write = median(|| round(1, |(_, writing)| writing));
    let contended = median(|| round(2, |(appending, writing)| appending + writing));
    let transfers = LINES_UNDER_LOCK * transfer / puts as f64;
    // The committer writes without the append lock, so the slower of the two sets the ceiling.
    let ceiling = 1e3 / (append + transfers).max(write);
    println!(
        "journal, {puts} in a record: append {append:.0} ns, line transfers {transfers:.0} ns, \
         write {write:.0} ns; ceiling {ceiling:.1} M/s; two threads reach {:.1} M/s",
        2e3 / contended
    );
}

fn key(thread: u64, turn: u64) -> [u8; 16] {
    let hash = xxhash_rust::xxh3::xxh3_64(&(turn << 1 | thread).to_le_bytes());
    (u128::from(hash % KEYS) * 0x9e37_79b9_7f4a_7c15).to_le_bytes()
}

fn put(engine: &HybridLogEngine, thread: u64, puts: u64) {
    let mut batch = WriteBatch::new();
    let mut ticket = CommitTicket::NONE;
    for turn in 1..=OPERATIONS {
        let key = key(thread, turn);
        if puts == 1 {
            ticket = engine.put(KEYSPACE, &key, &VALUE, None, &APPLIED).wait().unwrap().ticket;
        } else if batch.put(KEYSPACE, &key, &VALUE, None).len() as u64 == puts {
            ticket = engine.write(&batch, &APPLIED).wait().unwrap().ticket;
            batch.clear();
        }
        if turn % PUTS_PER_WRITE == 0 {
            engine.committed(ticket).wait().unwrap();
        }
    }
}

fn get(engine: &HybridLogEngine, thread: u64) {
    for turn in 0..OPERATIONS {
        let key = key(thread, turn);
        let mut visit = |entry: Entry<'_>| _ = black_box(entry.value);
        engine.get_with(KEYSPACE, &key, &ReadOptions::default(), &mut visit).wait().unwrap();
    }
}

/// Prints the time of a whole operation, alone and beside another thread.
fn whole(name: &str, work: impl Fn(u64) + Sync) {
    let [alone, beside] = [1, 2].map(|threads| median(|| on_threads(threads, &work)));
    println!("{name}: {alone:.0} ns on one thread, {beside:.0} ns on each of two");
}

fn main() {
    let Ok(directory) = std::env::var("CEILING_DIRECTORY") else { return };
    let host = Host::system(IoBackend::Auto).unwrap();
    assert!(!host.fs.exists(&directory).unwrap(), "{directory} exists, and would be removed");
    let transfer = median(line_transfer);
    println!("a cache line passes to another core in {transfer:.0} ns");
    // An append reads the clock before it takes the lock.
    let read_clock = |_| (0..OPERATIONS).for_each(|_| _ = black_box(host.env.clock.timestamp()));
    let clock = median(|| on_threads(1, read_clock));
    let log =
        Log::open(&host, &directory, LogConfig::default(), LogPosition(0), &mut |_, _| Ok(()));
    let log = log.unwrap();
    for puts in [1, 16, 64] {
        journal(&log, puts, transfer, clock);
    }
    drop(log);
    host.fs.remove_dir_all(&directory).unwrap();
    // Checkpoints would take one of two cores.
    let config = HybridLogConfig {
        directory: directory.clone(),
        checkpoint_bytes: 1 << 40,
        ..HybridLogConfig::default()
    };
    let engine = HybridLogEngine::open(&host, config).unwrap();
    for puts in [1, 16, 64] {
        whole(&format!("put, {puts} in a write"), |thread| put(&engine, thread, puts));
    }
    engine.sync(Durability::Synced).wait().unwrap();
    whole("get", |thread| get(&engine, thread));
    drop(engine);
    host.fs.remove_dir_all(&directory).unwrap();
}
