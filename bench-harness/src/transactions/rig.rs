//! [`Rig`]: what all rows share, and a timed run of threads.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferrokit_engine::{Durability, Error, Result, block_on};
use ferrokit_storage::{Host, IoBackend};

use super::args::TransactionArgs;
use super::client::{Client, Tally};
use crate::dataset::{Dataset, KeyOrder};
use crate::driver;
use crate::server::Stop;
use crate::subject::SubjectSettings;
use crate::usage::{Usage, flush_files};

/// How often a run looks for a signal or a failed thread.
const STOP_INTERVAL: Duration = Duration::from_millis(100);

/// One operation of a thread.
pub(super) type Step<'a> = dyn Fn(&mut Client<'_>) -> Result<()> + Sync + 'a;

pub(super) struct Rig<'a> {
    pub(super) args: &'a TransactionArgs,
    pub(super) host: Host,
    pub(super) dataset: Dataset,
    pub(super) stop: Stop,
    directory: String,
    /// Numbers the directories and the runs.
    serial: AtomicU64,
}

/// The result of a timed run.
pub(super) struct Timed {
    pub(super) threads: Vec<Tally>,
    pub(super) elapsed_s: f64,
}

impl Timed {
    pub(super) fn sum(&self, of: fn(&Tally) -> u64) -> u64 {
        self.threads.iter().map(of).sum()
    }

    pub(super) fn rate(&self) -> f64 {
        self.sum(|tally| tally.done) as f64 / self.elapsed_s
    }

    /// The CPU time of the calling threads for an operation. Other programs change it less than the
    /// rate.
    pub(super) fn cpu_us(&self) -> f64 {
        self.sum(|it| it.cpu_ns) as f64 / 1e3 / self.sum(|it| it.done).max(1) as f64
    }

    /// The share of attempts that conflicted or got `Busy`.
    pub(super) fn refused_share(&self) -> f64 {
        self.sum(|it| it.refused) as f64 / self.sum(|it| it.done + it.refused).max(1) as f64
    }
}

impl<'a> Rig<'a> {
    pub(super) fn new(args: &'a TransactionArgs) -> Result<Self> {
        let host = Host::system(IoBackend::Auto)?;
        let stop = Stop::on_signals(&host.env)?;
        let dataset = Dataset::new(args.seed, KeyOrder::Hashed, args.value_size.into());
        let directory = format!("{}/transactions-{}", args.directory, std::process::id());
        Ok(Self { args, host, dataset, stop, directory, serial: AtomicU64::new(1) })
    }

    /// Creates the directory of a new store.
    pub(super) fn settings(&self, durability: Durability) -> Result<SubjectSettings> {
        let directory =
            format!("{}/{}", self.directory, self.serial.fetch_add(1, Ordering::Relaxed));
        self.host.fs.create_dir_all(&directory)?;
        Ok(SubjectSettings { directory, memory_bytes: self.args.memory, durability })
    }

    /// Waits for the background work of all stores, and for the kernel's.
    pub(super) fn settle(&self) -> Result<()> {
        if self.args.no_settle {
            return Ok(());
        }
        driver::settle(&*self.host.env.timer)?;
        flush_files(Path::new(&self.directory)).map_err(|error| Error::io("bench.settle", error))
    }

    /// Repeats `step` in each thread for `time`, at least once.
    pub(super) fn timed(&self, threads: u64, time: Duration, step: &Step<'_>) -> Result<Timed> {
        // Each run draws new keys. On a shared store, the same ones would be in the cache.
        let run = self.serial.fetch_add(1, Ordering::Relaxed);
        let end = self.stop.nested();
        let env = &self.host.env;
        let work = &|index: u64| -> Result<Tally> {
            let mut client = Client::new(self, run, index, threads);
            loop {
                step(&mut client).inspect_err(|_| end.tell())?;
                if end.is_told() {
                    let cpu_ns = (Usage::thread_cpu_s()? * 1e9) as u64;
                    return Ok(Tally { cpu_ns, ..client.tally });
                }
            }
        };
        let begin = env.clock.monotonic();
        let elapsed = || env.clock.monotonic().saturating_sub(begin);
        let tallies = std::thread::scope(|scope| -> Result<Vec<Tally>> {
            let spawn =
                |index| std::thread::Builder::new().spawn_scoped(scope, move || work(index));
            let running: std::io::Result<Vec<_>> = (0..threads).map(spawn).collect();
            while running.is_ok() && !end.is_told() && elapsed() < time {
                block_on(env.timer.sleep(time.saturating_sub(elapsed()).min(STOP_INTERVAL)));
            }
            end.tell();
            let running = running.map_err(|error| Error::io("bench.threads", error))?;
            running
                .into_iter()
                .map(|it| it.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                .collect()
        })?;
        self.stop.check()?;
        Ok(Timed { threads: tallies, elapsed_s: elapsed().as_secs_f64() })
    }
}

impl Drop for Rig<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.host.fs.remove_dir_all(&self.directory) {
            eprintln!("ferrokit-bench: {error}");
        }
    }
}
