//! Measures a store that is much larger than its memory. A tenth of its keys expire after a day.
//!
//! `STORE='hybridlog:data?memory=256MiB' KEYS=2500000 VALUE_BYTES=2000 STEPS=load,get cargo bench -p
//! ferrokit-hybridlog --bench beyond_memory`; without `STORE` it does nothing. The steps are `load`,
//! `set`, `get`, `miss`, `idle` and `close`. Without `close` the process ends as in a crash, and the
//! next run times the recovery. `OPERATIONS` is the length of `set`, `get` and `miss`.

#![expect(clippy::unwrap_used, clippy::print_stdout, reason = "a benchmark")]
#![allow(clippy::disallowed_methods, reason = "it measures the time that passes")]

use std::time::{Duration, Instant};

use ferrokit_engine::{
    Durability, EngineUrl, Expiries, KeyspaceId, KvEngine, KvRead, ReadOptions, WriteOptions,
};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine, HybridLogOptions};
use ferrokit_storage::{Host, IoBackend};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

const OS: WriteOptions = WriteOptions::with_durability(Durability::Os);
const VALUES: usize = 4096;
const WORDS: [&str; 16] = [
    "black", "white", "steel", "cotton", "leather", "wireless", "compact", "outdoor", "kitchen",
    "cable", "jacket", "bottle", "lamp", "charger", "notebook", "speaker",
];

fn setting(name: &str, default: usize) -> usize {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

fn main() {
    let Ok(url) = std::env::var("STORE") else { return };
    let url = EngineUrl::parse(&url).unwrap();
    let keys = setting("KEYS", 10_000_000);
    let operations = setting("OPERATIONS", 50_000);
    let mut random = SmallRng::seed_from_u64(std::process::id().into());
    let values =
        Vec::from_iter((0..VALUES).map(|_| value(&mut random, setting("VALUE_BYTES", 24))));
    let host = Host::system(IoBackend::Auto).unwrap();
    let start = Instant::now();
    let options = HybridLogOptions::from_url(&url).unwrap();
    let engine =
        HybridLogEngine::open_with(&host, HybridLogConfig::from_url(&url).unwrap(), options)
            .unwrap();
    let key = |n: usize| format!("key:{n:012}").into_bytes();
    let has = |n| {
        engine
            .get_with(KeyspaceId::DEFAULT, &key(n), &ReadOptions::default(), &mut |_| {})
            .wait()
            .unwrap()
            .found
            > 0
    };
    let put = |n: usize| {
        let expire_at = n.is_multiple_of(10).then(|| host.env.clock.now().plus(86_400_000));
        engine
            .put(KeyspaceId::DEFAULT, &key(n), &values[n % VALUES], expire_at, &OS)
            .wait()
            .unwrap();
    };
    has(0);
    println!("first get after {:.2?}, {:.2} cpu-s", start.elapsed(), cpu_seconds());
    for step in std::env::var("STEPS").unwrap_or_default().split_terminator(',') {
        print!("{step}: ");
        match step {
            "load" => measure(keys, put),
            "set" => measure(operations, |_| put(random.random_range(0..keys))),
            "get" => measure(operations, |_| assert!(has(random.random_range(0..keys)))),
            "miss" => measure(operations, |n| assert!(!has(keys + n))),
            "idle" => measure(100, |_| {
                std::thread::sleep(Duration::from_millis(100));
                engine.remove_due(1000).wait().unwrap();
            }),
            "close" => measure(1, |_| engine.close().wait().unwrap()),
            _ => panic!("no such step"),
        }
    }
    for name in
        ["data_bytes", "disk_bytes", "checkpoints", "cold_index_merges", "index_buckets_shared"]
    {
        print!("{name} {}, ", engine.stats().get(name).unwrap());
    }
    print!("{} MiB anonymous, ", own_figure("status", "RssAnon:") >> 10);
    println!("at most {} MiB resident", own_figure("status", "VmHWM:") >> 10);
    std::process::exit(0);
}

/// A token, followed by JSON.
fn value(random: &mut SmallRng, bytes: usize) -> Vec<u8> {
    let mut text = format!("{:032x}", random.random::<u128>());
    while text.len() < bytes {
        let [a, b, c, d] = [(); 4].map(|()| WORDS[random.random_range(0..WORDS.len())]);
        let id: u64 = random.random();
        let cents: u16 = random.random();
        let time = random.random_range(1_700_000_000..1_730_000_000);
        text += &format!(r#"{{"id":"{id:016x}","title":"{a} {b} {c}","price_cents":{cents},"#);
        text += &format!(
            r#""currency":"EUR","quantity":{},"group":"{d}","updated_at":{time}}},"#,
            id % 4
        );
    }
    text.as_bytes()[..bytes].to_vec()
}

fn measure(count: usize, mut operation: impl FnMut(usize)) {
    let figures = || {
        [
            cpu_seconds() * 1e6,
            own_figure("io", "syscr:") as f64,
            own_figure("io", "read_bytes:") as f64,
        ]
    };
    let before = figures();
    let start = Instant::now();
    let mut last = start;
    let mut longest = Duration::ZERO;
    for n in 0..count {
        operation(n);
        let began = std::mem::replace(&mut last, Instant::now());
        longest = longest.max(last - began);
    }
    let after = figures();
    let [cpu, reads, bytes] = [0, 1, 2].map(|it| (after[it] - before[it]) / count as f64);
    print!("{:.1?}, longest {longest:.0?}; ", last - start);
    println!("each {cpu:.2} cpu-us, {reads:.2} read calls, {bytes:.0} bytes from the device");
}

/// Returns 0 on a system without `/proc`.
fn own_figure(file: &str, name: &str) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/self/{file}")).unwrap_or_default();
    text.split_whitespace()
        .skip_while(|word| *word != name)
        .nth(1)
        .map_or(0, |it| it.parse().unwrap())
}

fn cpu_seconds() -> f64 {
    let text = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    text.split(' ').skip(13).take(2).map(|ticks| ticks.parse::<f64>().unwrap() / 100.0).sum()
}
