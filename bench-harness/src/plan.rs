//! [`Plan`]: the parameters of one run.

use ferrokit_engine::{Durability, Error, Result};
use serde::{Deserialize, Serialize};

use crate::dataset::VALUE_BYTES_MIN;
use crate::distribution::Distribution;
use crate::workload::{Shape, Workload};

/// Loaded and inserted records are numbered with 32 bits, so half of the numbers are left for
/// inserts.
const RECORDS_MAX: u64 = 1 << 31;
const OPERATIONS_MAX: u64 = 1 << 31;
const VALUE_BYTES_MAX: usize = 16 << 20;
const THREADS_MAX: usize = 256;
const TASKS_MAX: usize = 4096;
const MEMORY_BYTES_MIN: u64 = 1 << 20;
const RATE_MAX: f64 = 1e9;
/// The most times that a workload opens an engine.
const OPENINGS_MAX: u64 = 10;

/// The durability of the measured writes; see [`Durability`].
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum Promise {
    /// A write may be lost when the process ends.
    Memory,
    /// A write survives the end of the process.
    Os,
    /// A write survives a power failure.
    Synced,
}

impl Promise {
    /// The engine's name for this level.
    pub fn durability(self) -> Durability {
        match self {
            Self::Memory => Durability::Memory,
            Self::Os => Durability::Os,
            Self::Synced => Durability::Synced,
        }
    }

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Os => "os",
            Self::Synced => "synced",
        }
    }
}

/// How the engine is called.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Caller {
    /// Threads that block for each answer.
    Sync,
    /// Tasks that await each answer, several on a thread.
    Async,
}

/// One run: a workload on an engine. Plans that differ only in engine and directory do the same
/// operations on the same data.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// The URL of the engine, without a directory.
    pub engine: String,
    /// What is done.
    pub workload: Workload,
    /// Workloads that ran before on the same load, as far as the engine can do them.
    pub follows: Vec<Workload>,
    /// Records loaded before the run (or written by a fill).
    pub records: u64,
    /// Operations of all threads together; fills and deletes have one for each record.
    pub operations: u64,
    /// Operations of all threads together that come before, and are not measured.
    pub warmup: u64,
    /// Bytes of a value.
    pub value_bytes: usize,
    /// Replaces the workload's own distribution.
    pub distribution: Option<Distribution>,
    /// Threads.
    pub threads: usize,
    /// Whether threads or tasks call.
    pub caller: Caller,
    /// Tasks of each thread, with [`Caller::Async`].
    pub tasks: usize,
    /// Operations per second of all threads together, begun at even distances. With `None`, each
    /// begins when the one before it is done.
    pub rate_per_s: Option<f64>,
    /// What measured writes survive.
    pub durability: Promise,
    /// Memory for the engine's caches and write buffers, in bytes.
    pub memory_bytes: u64,
    /// The memory cgroup that the run joins before it opens the engine, if there is one; see
    /// [`cgroup`](crate::cgroup).
    pub memory_group: Option<String>,
    /// The seed of data and operations.
    pub seed: u64,
    /// The directory for the engine, which does not exist yet.
    pub directory: String,
}

impl Plan {
    /// Refuses sizes out of range.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the option.
    pub fn check(&self) -> Result<()> {
        // A trace determines its own records, and may have none.
        let records_min = u64::from(self.workload.profile().shape != Shape::Replay);
        range("records", self.records, records_min, RECORDS_MAX)?;
        range("operations", self.operations, 1, OPERATIONS_MAX)?;
        range("warmup", self.warmup, 0, OPERATIONS_MAX)?;
        let value_bytes = self.value_bytes as u64;
        range("value-size", value_bytes, VALUE_BYTES_MIN as u64, VALUE_BYTES_MAX as u64)?;
        range("threads", self.threads as u64, 1, THREADS_MAX as u64)?;
        range("tasks", self.tasks as u64, 1, TASKS_MAX as u64)?;
        range("memory", self.memory_bytes, MEMORY_BYTES_MIN, u64::MAX)?;
        if let Some(rate) = self.rate_per_s
            && !(rate > 0.0 && rate <= RATE_MAX)
        {
            return Err(Error::invalid("bench", format!("--rate {rate} is no rate")));
        }
        if self.rate_per_s.is_some() && self.caller == Caller::Async {
            return Err(Error::invalid("bench", "--rate is for sync callers"));
        }
        check_items(self.records, self.operations + self.warmup)
    }

    /// Refuses plans that cannot run one after the other on one load.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn check_all(plans: &[Self]) -> Result<()> {
        plans.iter().try_for_each(Self::check)?;
        if plans.len() < 2 {
            return Ok(());
        }
        if let Some(plan) = plans.iter().find(|plan| !plan.workload.can_follow()) {
            let what = format!("{} needs a load of its own: not with --one-load", plan.workload);
            return Err(Error::invalid("bench", what));
        }
        let records = plans.iter().map(|plan| plan.records).max().unwrap_or(0);
        let operations: u64 = plans.iter().map(|plan| plan.operations + plan.warmup).sum();
        check_items(records, operations)
    }

    /// Applies what the workload fixes: threads, durability, bytes of a value, numbers of records
    /// and operations, the caller. So the parameters in the results are those that were used.
    #[must_use]
    pub fn fixed(mut self) -> Self {
        let profile = self.workload.profile();
        self.threads = profile.threads.unwrap_or(self.threads);
        self.value_bytes = profile.value_bytes.unwrap_or(self.value_bytes);
        if profile.fewer > 1 {
            // The limits apply to the requested numbers, not to the divided ones.
            let fewer = |number: u64| (number / profile.fewer).max(u64::from(number > 0));
            self.records = fewer(self.records);
            self.operations = fewer(self.operations);
            self.warmup /= profile.fewer;
        }
        if profile.is_synced {
            self.durability = Promise::Synced;
        }
        if profile.shape != Shape::Mixed {
            self.warmup = 0;
        }
        match profile.shape {
            Shape::Mixed | Shape::Replay => {}
            Shape::EachRecord => self.operations = self.records,
            // Each is removed, looked for and written.
            Shape::DeleteRefill => self.operations = self.records.saturating_mul(3),
            Shape::Open { .. } => {
                self.operations = self.operations.min(OPENINGS_MAX);
                // Something must be left to be opened.
                self.durability = self.durability.max(Promise::Os);
                self.caller = Caller::Sync;
                self.rate_per_s = None;
            }
        }
        self
    }
}

/// Refuses plans with more items than there are item numbers. Each operation may insert one.
fn check_items(records: u64, operations: u64) -> Result<()> {
    if records + operations * 2 + THREADS_MAX as u64 > u64::from(u32::MAX) {
        return Err(Error::invalid("bench", "records and operations together are too many"));
    }
    Ok(())
}

fn range(option: &str, value: u64, least: u64, most: u64) -> Result<()> {
    if (least..=most).contains(&value) {
        return Ok(());
    }
    Err(Error::invalid("bench", format!("--{option} {value} is not between {least} and {most}")))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A small plan.
    pub(crate) fn plan(workload: &str) -> Plan {
        Plan {
            engine: "memory:".to_owned(),
            workload: workload.parse().unwrap(),
            follows: Vec::new(),
            records: 1000,
            operations: 2000,
            warmup: 0,
            value_bytes: 100,
            distribution: None,
            threads: 2,
            caller: Caller::Sync,
            tasks: 16,
            rate_per_s: None,
            durability: Promise::Memory,
            memory_bytes: 64 << 20,
            memory_group: None,
            seed: 7,
            directory: String::new(),
        }
    }

    #[test]
    fn sizes_out_of_range_are_refused() {
        plan("ycsb-a").check().unwrap();
        let base = plan("ycsb-a");
        for (option, wrong) in [
            ("records", Plan { records: 0, ..base.clone() }),
            ("operations", Plan { operations: u64::MAX, ..base.clone() }),
            ("warmup", Plan { warmup: u64::MAX, ..base.clone() }),
            ("value-size", Plan { value_bytes: 31, ..base.clone() }),
            ("threads", Plan { threads: 0, ..base.clone() }),
            ("tasks", Plan { tasks: 0, ..base.clone() }),
            ("memory", Plan { memory_bytes: 1, ..base.clone() }),
            ("rate", Plan { rate_per_s: Some(0.0), ..base.clone() }),
            ("rate", Plan { rate_per_s: Some(f64::NAN), ..base.clone() }),
            ("together", Plan { records: 1 << 31, operations: 1 << 31, ..base.clone() }),
        ] {
            let error = wrong.check().unwrap_err().to_string();
            assert!(error.contains(option), "{option}: {error}");
        }
    }

    #[test]
    fn a_plan_says_what_its_workload_does() {
        let fixed = |workload: &str, plan: Plan| {
            Plan { workload: workload.parse().unwrap(), ..plan }.fixed()
        };
        let base = Plan { warmup: 100, operations: 50_000, ..plan("ycsb-a") };
        assert_eq!(fixed("fill-seq", base.clone()).operations, 1000, "one for each record");
        assert_eq!(fixed("delete-refill", base.clone()).operations, 3000, "three for each");
        let asked = Plan { caller: Caller::Async, rate_per_s: Some(5.0), ..base.clone() };
        let opened = fixed("open-crash", asked);
        assert_eq!((opened.operations, opened.durability), (10, Promise::Os));
        assert_eq!((opened.caller, opened.rate_per_s, opened.warmup), (Caller::Sync, None, 0));
        let large = fixed("large-values", base.clone());
        assert_eq!((large.records, large.operations, large.warmup), (10, 500, 1));
        assert_eq!(fixed("commit-8", base.clone()).durability, Promise::Synced);
        // Plans that make no sense must be refused, not adjusted.
        for workload in ["ycsb-a", "large-values", "fill-seq"] {
            let nothing = fixed(workload, Plan { records: 0, ..base.clone() });
            assert!(nothing.check().unwrap_err().to_string().contains("records"), "{workload}");
        }
        assert!(fixed("ycsb-a", Plan { operations: 0, ..base }).check().is_err());
    }
}
