//! [`Run`]: drives a workload on threads, and records what happens.
//!
//! Each thread interleaves the steps of several clients. So transactions overlap even on one core.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use ferrokit_engine::{Env, block_on};

use super::history::{Access, History, Record, Version};
use super::store::{Outcome, StepResult, Store, StoreTxn};
use super::workload::{STEPS_MAX, Step, Workload};
use crate::random::Rng;

const THREADS: usize = 3;
const CLIENTS_PER_THREAD: usize = 3;
/// Bounds the memory of a history.
const ATTEMPTS_MAX: usize = 500_000;
/// A run that ends by a count gives up after so many attempts for each commit.
const ATTEMPTS_PER_COMMIT: usize = 100;
/// Keeps a store that is down from filling the history.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(10);
/// With the pauses, a store has at least ten seconds to come back for the final reads.
const FINAL_READ_ATTEMPTS: usize = 1000;

/// The settings of one run of a workload.
#[derive(Debug, Clone, Copy)]
#[must_use]
pub struct Run<'a> {
    workload: Workload,
    seed: u64,
    commits: usize,
    stop: Option<&'a AtomicBool>,
}

impl<'a> Run<'a> {
    /// A run of 100 commits. Its keys contain the workload and the seed, so runs on the same store
    /// must differ in one of them. The seed does not fix how the threads are scheduled.
    pub fn new(workload: Workload, seed: u64) -> Self {
        Self { workload, seed, commits: 100, stop: None }
    }

    /// Sets how many transactions with writes must commit. With fewer, the check fails.
    pub fn commits(self, commits: usize) -> Self {
        Self { commits, ..self }
    }

    /// Ends the run when `stop` is set, and not when enough has committed. The check fails if that
    /// takes more than 500,000 transactions.
    pub fn until(self, stop: &'a AtomicBool) -> Self {
        Self { stop: Some(stop), ..self }
    }

    /// Runs the workload, and then reads every written key.
    pub fn record(self, store: &dyn Store) -> History {
        let driver = &Driver {
            run: self,
            store,
            env: Env::system(),
            ticks: AtomicUsize::new(0),
            attempts: AtomicUsize::new(0),
            commits: AtomicUsize::new(0),
        };
        let mut seeds = Rng::new(self.seed);
        let mut records: Vec<Record> = std::thread::scope(|scope| {
            let threads = [(); THREADS].map(|()| {
                let rng = Rng::new(seeds.next_u64());
                scope.spawn(move || driver.interleave(rng))
            });
            threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
        });
        let commits = driver.commits.load(SeqCst);
        let shortfall = if commits < self.commits {
            Some(format!("only {commits} of {} transactions with writes committed", self.commits))
        } else if records.len() >= ATTEMPTS_MAX {
            Some("the history was full before the end".to_owned())
        } else {
            driver.read_back(&mut records).err()
        };
        History { workload: self.workload, seed: self.seed, records, shortfall }
    }
}

/// What the threads of a run share.
struct Driver<'a> {
    run: Run<'a>,
    store: &'a dyn Store,
    env: Env,
    /// A logical clock for the real-time order.
    ticks: AtomicUsize,
    attempts: AtomicUsize,
    commits: AtomicUsize,
}

/// A transaction under way.
struct Attempt<'a> {
    number: usize,
    began: usize,
    steps: std::vec::IntoIter<Step>,
    txn: Option<Box<dyn StoreTxn + 'a>>,
    accesses: Vec<Access>,
}

impl<'a> Driver<'a> {
    fn is_over(&self) -> bool {
        let attempts = self.attempts.load(SeqCst);
        let is_enough = match self.run.stop {
            Some(stop) => stop.load(SeqCst),
            None => {
                self.commits.load(SeqCst).max(attempts / ATTEMPTS_PER_COMMIT) >= self.run.commits
            }
        };
        is_enough || attempts >= ATTEMPTS_MAX
    }

    fn interleave(&self, mut rng: Rng) -> Vec<Record> {
        let mut clients: [(usize, Option<Attempt<'a>>); CLIENTS_PER_THREAD] =
            std::array::from_fn(|_| (rng.below(100), None));
        let mut records = Vec::new();
        while !self.is_over() || clients.iter().any(|(_, open)| open.is_some()) {
            let (turn, open) = &mut clients[rng.below(CLIENTS_PER_THREAD)];
            if let Some(attempt) = open {
                if let Some(record) = self.advance(attempt) {
                    records.push(record);
                    *open = None;
                }
            } else if !self.is_over() {
                *turn += 1;
                *open =
                    Some(self.attempt(|number| self.run.workload.plan(number, *turn, &mut rng)));
            }
            // Seldom, because a yield on a busy machine costs a whole time slice.
            if rng.one_in(128) {
                std::thread::yield_now();
            }
        }
        records
    }

    fn read_back(&self, records: &mut Vec<Record>) -> Result<(), String> {
        let keys: BTreeSet<usize> =
            records.iter().flat_map(Record::writes).map(|(key, _)| key).collect();
        let reads: Vec<Step> = keys.into_iter().map(Step::Read).collect();
        for steps in reads.chunks(STEPS_MAX) {
            let committed = (0..FINAL_READ_ATTEMPTS).find_map(|_| {
                let mut attempt = self.attempt(|_| steps.to_vec());
                loop {
                    if let Some(record) = self.advance(&mut attempt) {
                        return record.is_committed().then_some(record);
                    }
                }
            });
            records.push(committed.ok_or("the final reads did not commit")?);
        }
        Ok(())
    }

    fn attempt(&self, plan: impl FnOnce(usize) -> Vec<Step>) -> Attempt<'a> {
        let number = self.attempts.fetch_add(1, SeqCst);
        Attempt {
            number,
            began: 0,
            steps: plan(number).into_iter(),
            txn: None,
            accesses: Vec::new(),
        }
    }

    /// Takes one step. Returns the record if the transaction has ended.
    fn advance(&self, attempt: &mut Attempt<'a>) -> Option<Record> {
        let (outcome, error) = match self.step(attempt).transpose()? {
            Ok(Outcome::Unknown(error)) => (Outcome::Unknown(error.clone()), Some(error)),
            Ok(outcome) => (outcome, None),
            Err(error) => (Outcome::Aborted, Some(error.to_string())),
        };
        let ended = self.ticks.fetch_add(1, SeqCst);
        let accesses = std::mem::take(&mut attempt.accesses);
        let record = Record { began: attempt.began, ended, accesses, outcome, error };
        if record.error.is_some() {
            block_on(self.env.timer.sleep(PAUSE_AFTER_ERROR));
        } else if record.is_committed() && record.writes().next().is_some() {
            self.commits.fetch_add(1, SeqCst);
        }
        Some(record)
    }

    fn step(&self, attempt: &mut Attempt<'a>) -> StepResult<Option<Outcome>> {
        let Some(mut txn) = attempt.txn.take() else {
            attempt.began = self.ticks.fetch_add(1, SeqCst);
            attempt.txn = Some(self.store.begin()?);
            return Ok(None);
        };
        let Some(step) = attempt.steps.next() else { return Ok(Some(txn.commit())) };
        let (Step::Read(key) | Step::Write(key) | Step::Add(key, _) | Step::Append(key)) = step;
        let name = format!("{:?}/{}/{key}", self.run.workload, self.run.seed).into_bytes();
        let mut amount = 0;
        if matches!(step, Step::Read(_) | Step::Add(..)) {
            let versions = txn.get(&name)?.as_deref().map(Version::decode).unwrap_or_default();
            amount = Version::amount_of(&versions);
            attempt.accesses.push(Access::Read(key, versions));
        }
        if let Step::Add(_, delta) = step {
            amount = amount.wrapping_add(delta);
        }
        if !matches!(step, Step::Read(_)) {
            let id = (attempt.number * STEPS_MAX + attempt.steps.len()) as i64;
            let version = Version { id, amount };
            attempt.accesses.push(Access::Write(key, version));
            match step {
                Step::Append(_) => txn.append(&name, &version.encode())?,
                _ => txn.put(&name, &version.encode())?,
            }
        }
        attempt.txn = Some(txn);
        Ok(None)
    }
}
