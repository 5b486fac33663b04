//! One run of one subject. Each has a process of its own, so that none inherits a warm heap.
//!
//! A run prints its figures as lines of a name, a tab and a number.

use std::io::{self, Read};
use std::time::{Duration, Instant};

use ferrokit_engine::Durability;

use crate::Result;
use crate::loads::{Calls, KEY_BYTES, Load, key};
use crate::subjects::{DashMap, Engine, Lmdb, Papaya, Scc, Subject};

/// A durable store gets this long. It ends with fewer keys than the others, which favours it.
const STORE_TIME: Duration = Duration::from_secs(2);

/// The figures that come from dash's statistics.
pub(crate) const STATS: [(&str, &str); 4] = [
    ("fences per insert", "fences_per_write_permille"),
    ("flushed lines per insert", "flushed_lines_per_write_permille"),
    ("load factor at a split", "split_load_factor_permille"),
    ("pool over keys and values", "region_taken_bytes"),
];

/// `task` is `single`, `batched`, `synced`, `fill` or `open`.
pub(crate) fn run(task: &str, subject: &str, directory: &str, load: Load) -> Result<()> {
    let open = |durability| Engine::open(subject, directory, durability);
    let calls = if task == "batched" { Calls::Batched } else { Calls::Single };
    let brief = Load { time_max: STORE_TIME, ..load };
    match (task, subject) {
        ("synced", _) => insert(&open(Durability::Synced)?, calls, Load { threads: 32, ..brief }),
        ("fill", _) => fill_until_killed(&open(Durability::Os)?, load),
        ("open", _) => {
            let start = Instant::now();
            let engine = open(Durability::Os)?;
            let mut is_found = false;
            engine.search(&key(0), &mut |_| is_found = true)?;
            print("open", start.elapsed().as_secs_f64() * 1000.0);
            if is_found { Ok(()) } else { Err("a key was lost".into()) }
        }
        (_, "dashmap") => insert_and_search(&DashMap::default(), calls, load),
        (_, "papaya") => insert_and_search(&Papaya::default(), calls, load),
        (_, "scc") => insert_and_search(&Scc::default(), calls, load),
        (_, "lmdb") => insert(&Lmdb::open(directory)?, calls, brief),
        _ if subject.starts_with("dash:") => insert_and_search(&open(Durability::Os)?, calls, load),
        _ => insert(&open(Durability::Os)?, calls, brief),
    }
}

fn print(name: &str, figure: f64) {
    println!("{name}\t{figure}");
}

fn insert(subject: &impl Subject, calls: Calls, load: Load) -> Result<()> {
    let name = if calls == Calls::Single { "insert" } else { "batched insert" };
    print(name, load.insert(subject, calls)?);
    Ok(())
}

/// Ends the process, because dropping a map takes seconds.
fn insert_and_search(subject: &impl Subject, calls: Calls, load: Load) -> Result<()> {
    insert(subject, calls, load)?;
    if calls == Calls::Single {
        print("positive search", load.search(subject, Calls::Single, true)?);
        print("negative search", load.search(subject, Calls::Single, false)?);
        print("batched search", load.search(subject, Calls::Batched, true)?);
        print_stats(subject, load);
    }
    std::process::exit(0)
}

fn print_stats(subject: &impl Subject, load: Load) {
    let payload_bytes = load.keys * (KEY_BYTES + load.value_bytes) as u64;
    for (name, stat) in STATS {
        let unit = if stat.ends_with("permille") { 1000 } else { payload_bytes };
        subject.stat(stat).inspect(|value| print(name, *value as f64 / unit as f64));
    }
}

fn fill_until_killed(engine: &Engine, load: Load) -> Result<()> {
    insert(engine, Calls::Batched, load)?;
    io::stdin().read_to_end(&mut Vec::new())?;
    Ok(())
}
