//! [`History`]: the transactions of a run, and their check.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use adya::history::{Interner, Mop, Op, OpType, ReadValue, Scalar};

use super::store::Outcome;
use super::workload::Workload;

/// What the transactions of a run read and wrote, and when they began and ended.
#[must_use = "a history shows nothing until it is checked"]
pub struct History {
    pub(super) workload: Workload,
    pub(super) seed: u64,
    pub(super) records: Vec<Record>,
    /// Why the run did less than it was asked to.
    pub(super) shortfall: Option<String>,
}

/// The transactions of a history, by outcome.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Those that committed, with or without writes.
    pub committed: usize,
    /// Those that conflicted, or failed before their commit.
    pub aborted: usize,
    /// Those whose commit may have taken effect.
    pub unknown: usize,
}

/// Why a history fails its check.
#[derive(thiserror::Error)]
#[error("{run}{}", explained(.anomalies))]
pub struct Violation {
    /// One explained example of each kind of anomaly. The kinds are those of `adya`, such as
    /// `G2-item`, and `incomplete-run`, `garbage-read`, `wrong-total` and `wrong-count`.
    pub anomalies: BTreeMap<String, String>,
    run: String,
}

fn explained(anomalies: &BTreeMap<String, String>) -> String {
    anomalies.iter().map(|(kind, example)| format!("\n{kind}: {example}")).collect()
}

// Keeps the explanations readable when a test unwraps.
impl fmt::Debug for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl History {
    /// Checks that the history is strictly serializable, and keeps its workload's invariant.
    ///
    /// # Errors
    /// The anomalies. A run in which too little committed also fails.
    pub fn check(&self) -> Result<(), Violation> {
        let mut anomalies = self.search_dependencies();
        for (kind, example) in [
            ("incomplete-run", self.shortfall.clone()),
            ("garbage-read", self.garbage_read()),
            ("wrong-total", self.wrong_total()),
            ("wrong-count", self.wrong_count()),
        ] {
            anomalies.extend(example.map(|example| (kind.to_owned(), example)));
        }
        if anomalies.is_empty() {
            return Ok(());
        }
        let counts = self.counts();
        let error = self.errors().next().unwrap_or("none");
        let run = format!("{:?}, seed {}, {counts:?}, error: {error}", self.workload, self.seed);
        Err(Violation { anomalies, run })
    }

    /// Counts the transactions.
    pub fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for record in &self.records {
            match record.outcome {
                Outcome::Committed => counts.committed += 1,
                Outcome::Aborted => counts.aborted += 1,
                Outcome::Unknown(_) => counts.unknown += 1,
            }
        }
        counts
    }

    /// The errors of failed steps, and of commits with an unknown outcome. The check allows them.
    pub fn errors(&self) -> impl Iterator<Item = &str> {
        self.records.iter().filter_map(|record| record.error.as_deref())
    }

    fn search_dependencies(&self) -> BTreeMap<String, String> {
        let model = match self.workload {
            Workload::ListAppend => adya::Workload::ListAppend,
            _ => adya::Workload::RwRegister,
        };
        let mut ops = Vec::new();
        let mut interner = Interner::default();
        for record in &self.records {
            ops.extend(record.to_ops(model, &mut interner));
        }
        ops.sort_by_key(|op| op.index);
        let options = adya::Opts {
            models: vec!["strict-serializable".to_owned()],
            timeout: Duration::from_secs(10),
            wfr_keys: true,
            // Keys that are written once need no order of versions, and finding it is quadratic.
            linearizable_keys: self.workload != Workload::LongFork,
            ..adya::Opts::default()
        };
        let report = adya::check(&adya::History::from_ops(ops, interner), model, &options);
        let first = |found: Vec<adya::Anomaly>| found.into_iter().next().map(|it| it.explanation);
        report
            .anomalies
            .into_iter()
            .map(|(kind, found)| (kind, first(found).unwrap_or_default()))
            .collect()
    }

    /// Finds a value that no transaction wrote. `adya` does not look for those.
    fn garbage_read(&self) -> Option<String> {
        let written: BTreeSet<_> = self.records.iter().flat_map(Record::writes).collect();
        let (key, versions) =
            self.records.iter().flat_map(Record::reads).find(|(key, versions)| {
                (versions.len() > 1 && self.workload != Workload::ListAppend)
                    || versions.iter().any(|version| !written.contains(&(*key, *version)))
            })?;
        Some(format!("key {key} held {versions:?}"))
    }

    fn wrong_total(&self) -> Option<String> {
        if self.workload != Workload::Bank {
            return None;
        }
        let audit = self.audits().find(|audit| audit.total() != 0)?;
        Some(format!("T{} found a total of {}", audit.ended, audit.total()))
    }

    fn wrong_count(&self) -> Option<String> {
        if self.workload != Workload::Monotonic {
            return None;
        }
        let mut acknowledged = Vec::new();
        let mut possible = Vec::new();
        for record in self.records.iter().filter(|record| record.writes().next().is_some()) {
            acknowledged.extend(record.is_committed().then_some(record.ended));
            possible.extend((record.outcome != Outcome::Aborted).then_some(record.began));
        }
        acknowledged.sort_unstable();
        possible.sort_unstable();
        self.audits().find_map(|audit| {
            let least = acknowledged.partition_point(|ended| *ended < audit.began) as i128;
            let most = possible.partition_point(|began| *began < audit.ended) as i128;
            let total = audit.total();
            (!(least..=most).contains(&total))
                .then(|| format!("T{} counted {total}, not {least}..={most}", audit.ended))
        })
    }

    /// The committed transactions without writes.
    fn audits(&self) -> impl Iterator<Item = &Record> {
        self.records.iter().filter(|it| it.is_committed() && it.writes().next().is_none())
    }
}

/// One transaction. Its times are unique ticks of a logical clock.
pub(super) struct Record {
    pub(super) began: usize,
    pub(super) ended: usize,
    pub(super) accesses: Vec<Access>,
    pub(super) outcome: Outcome,
    pub(super) error: Option<String>,
}

pub(super) enum Access {
    Read(usize, Vec<Version>),
    /// Replaces a register, or appends to a list.
    Write(usize, Version),
}

impl Record {
    pub(super) fn is_committed(&self) -> bool {
        self.outcome == Outcome::Committed
    }

    pub(super) fn writes(&self) -> impl Iterator<Item = (usize, Version)> {
        self.accesses.iter().filter_map(|access| match access {
            Access::Write(key, version) => Some((*key, *version)),
            Access::Read(..) => None,
        })
    }

    fn reads(&self) -> impl Iterator<Item = (usize, &[Version])> {
        self.accesses.iter().filter_map(|access| match access {
            Access::Read(key, versions) => Some((*key, versions.as_slice())),
            Access::Write(..) => None,
        })
    }

    fn total(&self) -> i128 {
        self.reads().map(|(_, versions)| i128::from(Version::amount_of(versions))).sum()
    }

    /// The invocation and the completion.
    fn to_ops(&self, model: adya::Workload, interner: &mut Interner) -> [Op; 2] {
        let is_list = model == adya::Workload::ListAppend;
        let mut id = |number: i64| interner.intern(Scalar::Int(number));
        let completion = match self.outcome {
            Outcome::Committed => OpType::Ok,
            Outcome::Aborted => OpType::Fail,
            Outcome::Unknown(_) => OpType::Info,
        };
        [(self.began, OpType::Invoke), (self.ended, completion)].map(|(tick, kind)| {
            let to_mop = |access: &Access| match access {
                Access::Write(key, version) => {
                    let key = id(*key as i64);
                    let value = id(version.id);
                    Some(if is_list {
                        Mop::Append { key, value }
                    } else {
                        Mop::Write { key, value }
                    })
                }
                // Only a commit validates reads. Other reads would close cycles that do not exist.
                Access::Read(..) if kind != OpType::Ok => None,
                Access::Read(key, versions) => {
                    let value = if is_list {
                        ReadValue::List(versions.iter().map(|it| id(it.id)).collect())
                    } else {
                        versions.last().map_or(ReadValue::Nil, |it| ReadValue::Scalar(id(it.id)))
                    };
                    Some(Mop::Read { key: id(*key as i64), value })
                }
            };
            let value = self.accesses.iter().filter_map(to_mop).collect();
            // Real-time order includes each client's order, so every transaction is its own process.
            Op { index: tick as u64, kind, process: Some(self.began as i64), value, time: None }
        })
    }
}

/// The value of a register, or an element of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    /// Unique in a run, so that a read names the write that it saw.
    pub(super) id: i64,
    pub(super) amount: i64,
}

impl Version {
    /// Stands for a malformed value. No transaction writes it.
    const GARBAGE: Self = Self { id: -1, amount: 0 };

    pub(super) fn encode(self) -> Vec<u8> {
        [self.id.to_le_bytes(), self.amount.to_le_bytes()].concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Vec<Self> {
        let (chunks, rest) = bytes.as_chunks::<16>();
        if chunks.is_empty() || !rest.is_empty() {
            return vec![Self::GARBAGE];
        }
        let numbers = chunks.iter().map(|chunk| i128::from_le_bytes(*chunk));
        numbers.map(|both| Self { id: both as i64, amount: (both >> 64) as i64 }).collect()
    }

    /// The amount in a register. An absent one holds zero.
    pub(super) fn amount_of(versions: &[Self]) -> i64 {
        versions.last().map_or(0, |version| version.amount)
    }
}
