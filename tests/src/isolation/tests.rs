//! The check accepts a store that is only unreliable, and refuses stores that are wrong.

use std::sync::Mutex;
use std::sync::atomic::AtomicBool;

use ferrokit_engine::{Durability, WriteOptions};
use ferrokit_memory::{MemoryConfig, MemoryEngine};
use ferrokit_storage::sim::SimMachine;

use super::*;
use crate::random::Rng;

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    Outage,
    LostCommit,
    DeniedCommit,
    DoubleAppend,
}

struct Faulty<'a>(EngineStore<'a>, Fault, Mutex<Rng>);

impl Store for Faulty<'_> {
    fn begin(&self) -> StepResult<Box<dyn StoreTxn + '_>> {
        let dice = self.2.lock().unwrap().below(if self.1 == Fault::Outage { 40 } else { 6 });
        match (self.1, dice) {
            (Fault::Outage, 2) => Err("down".into()),
            (fault, 0 | 1) => {
                Ok(Box::new(FaultyTxn { txn: self.0.begin()?, fault, arrives: dice == 0 }))
            }
            _ => self.0.begin(),
        }
    }
}

struct FaultyTxn<'a> {
    txn: Box<dyn StoreTxn + 'a>,
    fault: Fault,
    /// Whether the commit reaches the store in an outage.
    arrives: bool,
}

impl StoreTxn for FaultyTxn<'_> {
    fn get(&mut self, key: &[u8]) -> StepResult<Option<Vec<u8>>> {
        self.txn.get(key)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> StepResult<()> {
        self.txn.put(key, value)
    }

    fn append(&mut self, key: &[u8], suffix: &[u8]) -> StepResult<()> {
        self.txn.append(key, &suffix.repeat(1 + usize::from(self.fault == Fault::DoubleAppend)))
    }

    fn commit(self: Box<Self>) -> Outcome {
        match self.fault {
            Fault::LostCommit => Outcome::Committed,
            Fault::DoubleAppend => self.txn.commit(),
            Fault::DeniedCommit => {
                self.txn.commit();
                Outcome::Aborted
            }
            Fault::Outage => {
                if self.arrives {
                    self.txn.commit();
                }
                Outcome::Unknown("down".to_owned())
            }
        }
    }
}

fn record(run: Run<'_>, fault: Fault) -> History {
    let machine = SimMachine::new(1);
    let engine = MemoryEngine::open(&machine.host(), MemoryConfig::default()).unwrap();
    let store = EngineStore::new(&*engine, WriteOptions::with_durability(Durability::Memory));
    run.record(&Faulty(store, fault, Mutex::new(Rng::new(1))))
}

#[test]
fn every_workload_allows_outages() {
    for workload in Workload::ALL {
        let history = record(Run::new(*workload, 1), Fault::Outage);
        history.check().unwrap();
        assert!(history.counts().unknown > 0, "{workload:?}");
    }
}

#[test]
fn every_workload_finds_lost_commits() {
    for workload in Workload::ALL {
        assert!(record(Run::new(*workload, 1), Fault::LostCommit).check().is_err(), "{workload:?}");
    }
}

#[test]
fn anomalies_are_named() {
    let stopped = AtomicBool::new(true);
    for (run, fault, kind) in [
        (Run::new(Workload::ListAppend, 1), Fault::DoubleAppend, "duplicate-elements"),
        (Run::new(Workload::Register, 1), Fault::DeniedCommit, "G1a"),
        (Run::new(Workload::Monotonic, 1), Fault::LostCommit, "wrong-count"),
        (Run::new(Workload::Bank, 1).until(&stopped), Fault::Outage, "incomplete-run"),
    ] {
        let violation = record(run, fault).check().expect_err(kind);
        assert!(violation.anomalies.contains_key(kind), "no {kind} in {violation}");
    }
}
