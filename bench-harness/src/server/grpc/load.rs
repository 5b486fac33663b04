//! The load generator: load, settle, warm up, measure, verify.
//!
//! The key accesses of a run are numbered. An access's number determines its record, and is in the
//! value that it writes. So a value that is read back shows which access wrote it.

use std::cell::RefCell;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use ferrokit_engine::{Env, Result};
use futures_util::future::try_join_all;
use hdrhistogram::Histogram;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::runtime::Runtime;

use super::caller::{COMMIT_WRITES, Caller, Endpoint, Pair};
use super::keys::Keys;
use super::{cores, failed, runtime};
use crate::dataset::{Dataset, KeyOrder, Stamp, mix};
use crate::distribution::{Choice, Chooser};
use crate::server::check::wrong_answer;
use crate::server::client::{
    LATENCY_DIGITS, LATENCY_NS_MAX, PATIENCE, STOP_INTERVAL, Schedule, Timed,
};
use crate::server::command::Workload;
use crate::server::measure::{OPEN_LOOP_LEAD, WARMUP_OPERATIONS_MAX, measurement, merge, settle};
use crate::server::{ServerMeasurement, ServerPlan, ServerUsage, Stop};

/// Connections of the load and the verification, and calls in flight on each.
const SWEEP_CONNECTIONS: usize = 8;
const SWEEP_PIPELINE: usize = 32;
/// The last writes of a run are read back.
const VERIFIED_WRITES_MAX: u64 = 10_000;

pub(super) struct Load<'a> {
    pub(super) env: &'a Env,
    pub(super) workload: Workload,
    pub(super) keys: Keys,
    pub(super) plan: &'a ServerPlan,
    pub(super) stop: Stop,
}

impl Load<'_> {
    pub(super) fn measure(
        &self,
        endpoint: Endpoint<'_>,
        usage: &dyn Fn() -> Result<ServerUsage>,
    ) -> Result<ServerMeasurement> {
        let plan = self.plan;
        let run = Run {
            load: self,
            dataset: Dataset::new(plan.seed, KeyOrder::Hashed, plan.value_bytes),
            chooser: Chooser::new(plan.distribution, plan.records),
        };
        let (action, writes) = match (self.workload, endpoint) {
            (_, Endpoint::Empty(_)) => (Action::GetConstant, 0),
            (Workload::Get, _) => (Action::Get, 0),
            (Workload::Commit, _) => (Action::Commit, COMMIT_WRITES as u64),
            _ => (Action::Set, 1),
        };
        let sweep = |action: Action, numbers: Range<u64>| -> Result<()> {
            let mut workers = connect(endpoint, 1, SWEEP_CONNECTIONS, SWEEP_PIPELINE)?;
            run.phase(&mut workers, action, numbers, None).map(drop)
        };
        if action != Action::GetConstant {
            sweep(Action::Load, 0..plan.records)?;
            settle(self.env, &self.stop, usage)?;
        }
        // The embedded store works on its callers' threads, so it gets as many as the node has.
        let threads =
            if matches!(endpoint, Endpoint::Embedded(_)) { cores() } else { plan.threads };
        let mut workers = connect(endpoint, threads, plan.connections, plan.pipeline)?;
        let warmup = (plan.operations / 10).min(WARMUP_OPERATIONS_MAX);
        let end = warmup + plan.operations;
        run.phase(&mut workers, action, 0..warmup, None)?;

        let before = usage()?;
        let timed = run.phase(&mut workers, action, warmup..end, plan.rate_per_s)?;
        let after = usage()?;

        drop(workers);
        if writes > 0 {
            sweep(
                Action::Verify,
                (end * writes).saturating_sub(VERIFIED_WRITES_MAX)..end * writes,
            )?;
        }
        measurement(plan, &timed, before, after)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Load,
    Get,
    GetConstant,
    Set,
    Commit,
    Verify,
}

/// A client thread. Each of its callers has one call in flight.
struct Worker<'a> {
    callers: Vec<Caller<'a>>,
    runtime: Runtime,
}

fn connect(
    endpoint: Endpoint<'_>,
    threads: usize,
    connections: usize,
    pipeline: usize,
) -> Result<Vec<Worker<'_>>> {
    let mut workers = Vec::new();
    for thread in 0..threads.min(connections) {
        let runtime = runtime()?;
        let mut callers = Vec::new();
        for number in (thread..connections).step_by(threads) {
            let caller = match callers.first() {
                // As in a program, the callers share a client, which has its own connections.
                Some(client @ Caller::Client(_)) => client.clone(),
                _ => runtime.block_on(Caller::connect(endpoint, number))?,
            };
            callers.extend(std::iter::repeat_n(caller, pipeline));
        }
        workers.push(Worker { callers, runtime });
    }
    Ok(workers)
}

/// Operations that the callers take in turn.
struct Phase {
    action: Action,
    numbers: Range<u64>,
    next: AtomicU64,
    schedule: Option<Schedule>,
}

struct Run<'a> {
    load: &'a Load<'a>,
    dataset: Dataset,
    chooser: Chooser,
}

impl Run<'_> {
    fn phase(
        &self,
        workers: &mut [Worker<'_>],
        action: Action,
        numbers: Range<u64>,
        rate_per_s: Option<f64>,
    ) -> Result<Timed> {
        let start = self.load.env.clock.monotonic() + OPEN_LOOP_LEAD;
        let schedule = rate_per_s.map(|rate| Schedule {
            start,
            interval_ns: 1e9 / rate,
            client: 0,
            clients: 1,
        });
        let phase = &Phase { action, next: AtomicU64::new(numbers.start), numbers, schedule };
        merge(std::thread::scope(|scope| {
            let mut threads = Vec::new();
            for Worker { callers, runtime } in workers {
                threads.push(scope.spawn(move || {
                    runtime
                        .block_on(self.work(callers, phase))
                        .inspect_err(|_| self.load.stop.tell())
                }));
            }
            threads
                .into_iter()
                .map(|thread| thread.join().unwrap_or_else(|_| Err(failed("a panic"))))
                .collect()
        }))
    }

    async fn work(&self, callers: &mut [Caller<'_>], phase: &Phase) -> Result<Timed> {
        let begin = phase.schedule.map_or_else(|| self.load.env.clock.monotonic(), |it| it.start);
        let latency_ns =
            Histogram::new_with_bounds(1, LATENCY_NS_MAX, LATENCY_DIGITS).map_err(failed)?;
        let timed = RefCell::new(Timed { begin, end: begin, latency_ns });
        let mut loops = Vec::new();
        for caller in callers {
            loops.push(self.repeat(caller, phase, &timed));
        }
        tokio::select! {
            done = try_join_all(loops) => drop(done?),
            stopped = self.watch(phase, &timed) => stopped?,
        }
        Ok(timed.into_inner())
    }

    /// Fails on a stop, or when the server has fallen silent.
    async fn watch(&self, phase: &Phase, timed: &RefCell<Timed>) -> Result<()> {
        loop {
            tokio::time::sleep(STOP_INTERVAL).await;
            self.load.stop.check()?;
            // At a low rate, the callers may all be waiting for their time.
            let taken = phase.next.load(Ordering::Relaxed) - phase.numbers.start;
            let due = phase.schedule.map(|it| it.begin(taken)).unwrap_or_default();
            if self.load.env.clock.monotonic() > due.max(timed.borrow().end) + PATIENCE {
                return Err(failed(format!("no answer for {} s", PATIENCE.as_secs())));
            }
        }
    }

    async fn repeat(
        &self,
        caller: &mut Caller<'_>,
        phase: &Phase,
        timed: &RefCell<Timed>,
    ) -> Result<()> {
        let clock = &self.load.env.clock;
        loop {
            self.load.stop.check()?;
            let number = phase.next.fetch_add(1, Ordering::Relaxed);
            if number >= phase.numbers.end {
                return Ok(());
            }
            let now = clock.monotonic();
            let due = phase.schedule.map_or(now, |it| it.begin(number - phase.numbers.start));
            if due > now {
                tokio::time::sleep(due - now).await;
            }
            self.operate(caller, phase.action, number).await?;
            let end = clock.monotonic();
            let mut timed = timed.borrow_mut();
            timed.latency_ns.saturating_record(end.saturating_sub(due).as_nanos() as u64);
            timed.end = end;
        }
    }

    async fn operate(&self, caller: &mut Caller<'_>, action: Action, number: u64) -> Result<()> {
        let write = |access: u64| self.pair(self.item(access), Stamp(access + 1));
        match action {
            Action::Load => caller.set(self.pair(number, Stamp::LOADED)).await,
            Action::Set => caller.set(write(number)).await,
            Action::Commit => {
                let first = number * COMMIT_WRITES as u64;
                caller.commit(&*self.load.env.clock, number, [write(first), write(first + 1)]).await
            }
            Action::Get | Action::GetConstant | Action::Verify => {
                let item = self.item(number);
                let key = self.key(item);
                let value = caller.get(key.clone()).await?;
                self.check(action, item, value).map_err(|what| wrong_answer(what).with_key(&key))
            }
        }
    }

    fn check(&self, action: Action, item: u64, value: Option<Bytes>) -> Result<(), &'static str> {
        let value = value.ok_or("a record that was written is not there")?;
        if action == Action::GetConstant {
            let is_right = value.len() == self.load.plan.value_bytes;
            return is_right.then_some(()).ok_or("a value of another length");
        }
        match (action, self.dataset.check_value(item, &value)?.stamp.0.checked_sub(1)) {
            (Action::Get, None) => Ok(()),
            (Action::Verify, Some(access)) if self.item(access) == item => Ok(()),
            _ => Err("a value of another time"),
        }
    }

    fn item(&self, access: u64) -> u64 {
        let mut random = SmallRng::seed_from_u64(self.load.plan.seed ^ mix(access));
        let (Choice::Loaded(item) | Choice::Inserted(item)) =
            self.chooser.choose(&mut random, access, 0);
        self.load.keys.item(access, item, self.load.plan.records)
    }

    fn key(&self, item: u64) -> Bytes {
        self.load.keys.key(item, &self.dataset.key(item))
    }

    fn pair(&self, item: u64, stamp: Stamp) -> Pair {
        let mut value = Vec::with_capacity(self.load.plan.value_bytes);
        self.dataset.write_value(item, stamp, self.load.plan.value_bytes, &mut value);
        (self.key(item), value.into())
    }
}
