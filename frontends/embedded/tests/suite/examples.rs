//! Runs the crate's examples as tests.

use std::path::PathBuf;

use ferrokit::block_on;

use crate::common::URLS;

macro_rules! example {
    ($name:ident, $path:literal) => {
        #[path = $path]
        #[expect(dead_code, reason = "its main is for cargo run")]
        mod $name;
    };
}

example!(backup, "../../examples/backup.rs");
example!(transfers, "../../examples/transfers.rs");
example!(counters, "../../examples/counters.rs");
example!(engine_swap, "../../examples/engine_swap.rs");
example!(event_log, "../../examples/event_log.rs");
example!(leaderboard, "../../examples/leaderboard.rs");
example!(login_cache, "../../examples/login_cache.rs");
example!(queue, "../../examples/queue.rs");
example!(reliable_queue, "../../examples/reliable_queue.rs");

/// Runs `body` with a directory of its own.
fn with_directory(name: &str, body: impl FnOnce(&str)) {
    let path: PathBuf =
        std::env::temp_dir().join(format!("ferrokit-example-{name}-{}", std::process::id()));
    std::fs::remove_dir_all(&path).ok();
    body(&path.display().to_string());
    std::fs::remove_dir_all(&path).unwrap();
}

#[test]
fn backups_are_made_and_restored() {
    with_directory("backup", |directory| backup::run(directory).unwrap());
}

#[test]
fn the_counters_example_runs() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).build().unwrap();
    runtime.block_on(counters::run("memory:")).unwrap();
    with_directory("counters", |directory| {
        runtime.block_on(counters::run(&format!("lsm:{directory}"))).unwrap();
    });
}

#[test]
fn one_application_runs_on_every_engine() {
    with_directory("engine_swap", |directory| {
        for (name, url) in URLS {
            let url = url.replace(":data", &format!(":{directory}/{name}"));
            block_on(engine_swap::run(&url)).unwrap();
        }
    });
}

#[test]
fn the_login_cache_example_runs() {
    block_on(login_cache::run("memory:")).unwrap();
}

#[test]
fn the_queue_example_runs() {
    with_directory("queue", |directory| {
        smol::block_on(queue::run(&format!("lsm:{directory}"))).unwrap();
    });
}

#[test]
fn the_examples_of_collections_run() {
    with_directory("collections", |directory| {
        for url in ["memory:", &format!("lsm:{directory}")] {
            block_on(transfers::run(url)).unwrap();
            leaderboard::run(url).unwrap();
            smol::block_on(reliable_queue::run(url)).unwrap();
            block_on(event_log::run(url)).unwrap();
        }
    });
}
