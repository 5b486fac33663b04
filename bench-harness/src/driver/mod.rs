//! Runs one workload on one engine, and checks every answer.
//!
//! | module | subject |
//! |---|---|
//! | `operation` | one operation on an engine, and the check of its answer |
//! | `callers` | threads and tasks that do a stream's operations, closed or open loop |
//! | `opening` | the workloads that open an engine |
//! | `verify` | what an engine must hold after a run |
//!
//! Data and operations are generated before the timed part. In it, a thread assembles the value of
//! a write, compares the value of a read, and reads the clock once for each operation.

mod callers;
mod opening;
mod operation;
mod verify;

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use ferrokit_engine::{
    Clock, Durability, Env, Error, ErrorKind, KvEngine, Result, Timer, block_on,
};
use ferrokit_storage::{Host, IoBackend};
use hdrhistogram::Histogram;

use crate::cgroup;
use crate::measurement::{Latency, Measurement, Outcome, latency_curve};
use crate::plan::Plan;
use crate::sampler::{Progress, Sampler};
use crate::stream::Stream;
use crate::subject::{self, Adapter, Subject, SubjectSettings};
use crate::usage::{Usage, disk_bytes, flush_files};
use crate::workload::{Kind, Shape};

pub use opening::load_and_wait;
pub(crate) use operation::wrong;

/// The longest latency that is recorded, an hour.
const LATENCY_NS_MAX: u64 = 3_600_000_000_000;
/// Two significant digits: within 1 %.
const LATENCY_DIGITS: u8 = 2;
/// An engine is settled if it uses less than this share of a core and writes less than the next
/// constant ...
const SETTLED_CPU_SHARE: f64 = 0.02;
const SETTLED_WRITTEN_BYTES: u64 = 64 << 10;
/// ... in this many checks in a row ...
const SETTLED_LOOKS: u32 = 3;
/// ... at this distance. The last constant limits the wait.
const SETTLE_LOOK_EVERY: Duration = Duration::from_millis(100);
const SETTLE_LOOKS_MAX: u32 = 600;

/// Runs plans in this process, one after the other on one load. They differ in their workloads and
/// in numbers of operations.
///
/// # Errors
/// `InvalidArgument` for an invalid plan, or if the engine's URL is refused; `Corruption` for a
/// wrong answer. If an engine cannot do a workload or fails otherwise, that is an outcome.
pub fn measure(adapters: &[Adapter], plans: &[Plan]) -> Result<Vec<Outcome>> {
    Plan::check_all(plans)?;
    let Some(first) = plans.first() else { return Ok(Vec::new()) };
    let host = Host::system(IoBackend::Auto)?;
    host.fs.create_dir_all(&first.directory)?;
    let settings = SubjectSettings {
        directory: first.directory.clone(),
        memory_bytes: first.memory_bytes,
        durability: first.durability.durability(),
    };
    let is_refused = Cell::new(false);
    let open = || {
        let opened = subject::open(&host, adapters, &first.engine, &settings);
        let is_invalid = |error: &Error| error.kind() == ErrorKind::InvalidArgument;
        is_refused.set(opened.as_ref().is_err_and(is_invalid));
        opened
    };
    let results = match first.workload.profile().shape {
        Shape::Open { after_crash } => {
            vec![opening::run(&host.env, &*host.fs, first, after_crash, open)]
        }
        _ => match run(&host.env, plans, open) {
            Ok(results) => results,
            Err(error) => plans.iter().map(|_| Err(error.clone())).collect(),
        },
    };
    let outcome = |result: Result<Measurement>| match result {
        Ok(measurement) => Ok(Outcome::Measured(Box::new(measurement))),
        Err(error) if error.kind() == ErrorKind::Unsupported => {
            Ok(Outcome::Unsupported { reason: error.to_string() })
        }
        Err(error) if error.kind() == ErrorKind::Corruption || is_refused.get() => Err(error),
        Err(error) => Ok(Outcome::Failed { reason: error.to_string() }),
    };
    results.into_iter().map(outcome).collect()
}

/// Runs plans one after the other on one load, on the engine that `open` opens. A plan that the
/// engine cannot do gets the error `Unsupported`.
///
/// # Errors
/// As [`measure`].
pub fn run(
    env: &Env,
    plans: &[Plan],
    open: impl FnOnce() -> Result<Subject>,
) -> Result<Vec<Result<Measurement>>> {
    Plan::check_all(plans)?;
    let streams = Stream::generate_all(plans)?;
    let (Some(first), Some(last)) = (plans.first(), streams.last()) else { return Ok(Vec::new()) };
    let groups = verify::Groups::of(last);
    if let Some(group) = &first.memory_group {
        // After the streams were generated, because their memory is not the engine's.
        cgroup::join(group)?;
    }
    let before_opening = Usage::now()?;
    let subject = open()?;
    let run_of = |stream| Run {
        clock: env.clock.as_ref(),
        timer: &*env.timer,
        durability: first.durability.durability(),
        engine: &*subject.engine,
        stream,
    };
    let mut results = Vec::new();
    let mut done: Vec<&Stream> = Vec::new();
    for (plan, stream) in plans.iter().zip(&streams) {
        if let Err(error) = check_abilities(plan, &*subject.engine) {
            results.push(Err(error));
            continue;
        }
        let run = run_of(stream);
        if done.is_empty() {
            run.load(plan.threads)?;
            sync(&*subject.engine)?;
            settle(run.timer)?;
        }
        done.push(stream);
        let measured = run.measure(env, plan, &before_opening, &subject.settings);
        results.push(Ok(measured.map_err(|error| named(error, plans, plan))?));
    }
    let disk_bytes = disk_bytes(Path::new(&first.directory)).map_err(os_error)?;
    if let Some(last) = done.last() {
        run_of(last).wait_for_expiry()?;
    }
    let live_bytes = verify::verify(&subject, first.caller, &done, &groups)?;
    for measurement in results.iter_mut().flatten() {
        measurement.disk_bytes = disk_bytes;
        measurement.live_bytes = live_bytes;
    }
    subject.engine.close().wait()?;
    Ok(results)
}

/// Adds the workload to an error, if there are several.
fn named(error: Error, plans: &[Plan], plan: &Plan) -> Error {
    match plans.len() {
        1 => error,
        _ => Error::new(error.kind(), "bench", format!("{}: {error}", plan.workload)),
    }
}

/// Refuses a plan that the engine cannot do, before the load.
fn check_abilities(plan: &Plan, engine: &dyn KvEngine) -> Result<()> {
    if plan.workload.scans() && engine.as_ordered().is_none() {
        return Err(Error::unsupported("bench", "the engine keeps its keys in no order"));
    }
    if plan.workload.has(Kind::Batch) && engine.capabilities().max_batch_ops == 0 {
        return Err(Error::unsupported("bench", "the engine has no batches"));
    }
    engine.capabilities().check_durability("bench", plan.durability.durability())
}

/// Makes the data as durable as the engine can.
fn sync(engine: &dyn KvEngine) -> Result<()> {
    engine.sync(engine.capabilities().strongest_durability).wait()
}

/// A running benchmark.
struct Run<'a> {
    clock: &'a dyn Clock,
    timer: &'a dyn Timer,
    durability: Durability,
    engine: &'a dyn KvEngine,
    stream: &'a Stream,
}

/// The results of one thread or of all, in the timed part.
struct Timed {
    begin: Duration,
    end: Duration,
    reads: Histogram<u64>,
    writes: Histogram<u64>,
}

impl Timed {
    fn new(begin: Duration) -> Result<Self> {
        Ok(Self { begin, end: begin, reads: histogram()?, writes: histogram()? })
    }

    fn elapsed(&self) -> Duration {
        self.end.saturating_sub(self.begin)
    }

    #[inline]
    fn record(&mut self, writes: bool, operations: u64, latency: Duration) {
        let histogram = if writes { &mut self.writes } else { &mut self.reads };
        let nanoseconds = u64::try_from(latency.as_nanos()).unwrap_or(LATENCY_NS_MAX);
        // Each operation of a group took as long as the group.
        let value = nanoseconds.clamp(1, LATENCY_NS_MAX);
        if operations == 1 {
            histogram.saturating_record(value);
        } else {
            // Cannot fail: the value was limited to the range.
            let _ = histogram.record_n(value, operations);
        }
    }

    fn join(mut self, other: &Self) -> Result<Self> {
        self.begin = self.begin.min(other.begin);
        self.end = self.end.max(other.end);
        self.reads.add(&other.reads).map_err(histogram_error)?;
        self.writes.add(&other.writes).map_err(histogram_error)?;
        Ok(self)
    }
}

fn histogram() -> Result<Histogram<u64>> {
    Histogram::new_with_bounds(1, LATENCY_NS_MAX, LATENCY_DIGITS).map_err(histogram_error)
}

impl Run<'_> {
    /// Warms up, runs the measured operations, and waits until the engine has settled. The stored
    /// data are counted once, after the last workload.
    fn measure(
        &self,
        env: &Env,
        plan: &Plan,
        before_opening: &Usage,
        settings: &str,
    ) -> Result<Measurement> {
        self.warm_up(plan)?;
        // The kernel counts a page as written when it becomes dirty. Pages that the load left dirty
        // would not count again when the run changes them.
        flush_files(Path::new(&plan.directory)).map_err(os_error)?;

        let progress = Progress::new(plan.threads);
        let sampler = Sampler::start(env, &progress)?;
        let before = Usage::now()?;
        let mut timed = self.timed(plan, &progress)?;
        let after = Usage::now()?;
        let samples = sampler.finish(timed.elapsed())?;

        sync(self.engine)?;
        settle(self.timer)?;
        let settled = Usage::now()?;

        let reads = Latency::of(&timed.reads);
        let writes = Latency::of(&timed.writes);
        timed.reads.add(&timed.writes).map_err(histogram_error)?;
        let elapsed_s = timed.elapsed().as_secs_f64();
        let operations = self.stream.operations();
        let grown = |of: fn(&Usage) -> u64| of(&after).saturating_sub(of(before_opening));
        Ok(Measurement {
            settings: settings.to_owned(),
            operations,
            elapsed_s,
            ops_per_s: operations as f64 / elapsed_s.max(1e-9),
            latency_ns: Latency::of(&timed.reads)
                .ok_or_else(|| Error::invalid("bench", "the run has no operations"))?,
            read_latency_ns: reads,
            write_latency_ns: writes,
            latency_curve: latency_curve(&timed.reads),
            cpu_s: after.cpu_s - before.cpu_s,
            settle_cpu_s: settled.cpu_s - after.cpu_s,
            rss_bytes: grown(|usage| usage.rss_bytes),
            anonymous_bytes: grown(|usage| usage.anonymous_bytes),
            file_mapped_bytes: grown(|usage| usage.file_mapped_bytes),
            disk_bytes: 0,
            live_bytes: 0,
            written_bytes: settled.written_bytes.saturating_sub(before.written_bytes),
            read_bytes: after.read_bytes.saturating_sub(before.read_bytes),
            user_bytes: self.stream.user_bytes(),
            errors: 0,
            samples,
        })
    }

    /// Waits until every entry with an expiry has expired.
    fn wait_for_expiry(&self) -> Result<()> {
        if self.stream.expires() {
            block_on(self.timer.sleep(operation::LIFE_MAX));
        }
        Ok(())
    }
}

/// Waits until the engine's background work is done, for a minute at most.
pub(crate) fn settle(timer: &dyn Timer) -> Result<()> {
    let mut quiet = 0;
    // Without the checks themselves, which cost this thread milliseconds each.
    let others_cpu_s = |usage: &Usage| -> Result<f64> { Ok(usage.cpu_s - Usage::thread_cpu_s()?) };
    let mut before = Usage::now()?;
    let mut cpu_before = others_cpu_s(&before)?;
    for _ in 0..SETTLE_LOOKS_MAX {
        block_on(timer.sleep(SETTLE_LOOK_EVERY));
        let now = Usage::now()?;
        let cpu = others_cpu_s(&now)?;
        let share = (cpu - cpu_before) / SETTLE_LOOK_EVERY.as_secs_f64();
        let written = now.written_bytes.saturating_sub(before.written_bytes);
        let is_quiet = share < SETTLED_CPU_SHARE && written < SETTLED_WRITTEN_BYTES;
        quiet = if is_quiet { quiet + 1 } else { 0 };
        if quiet == SETTLED_LOOKS {
            break;
        }
        before = now;
        cpu_before = cpu;
    }
    Ok(())
}

fn os_error(error: std::io::Error) -> Error {
    Error::io("bench.usage", error)
}

fn histogram_error(error: impl std::fmt::Debug) -> Error {
    Error::invalid("bench.histogram", format!("{error:?}"))
}
