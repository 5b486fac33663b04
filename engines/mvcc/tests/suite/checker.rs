//! The history checker finds write skew if reads are not validated, and nothing if they are.

use std::sync::Arc;

use ferrokit_conformance::isolation::{
    Outcome, Run, StepResult, Store, StoreTxn, Violation, Workload,
};
use ferrokit_engine::{
    Durability, Entry, ErrorKind, KeyspaceId, KvRead, ReadOptions, Transaction, WriteOptions,
    block_on,
};
use ferrokit_memory::{MemoryConfig, MemoryEngine};
use ferrokit_mvcc::{BeginOptions, Mvcc, MvccOptions, MvccTransaction};
use ferrokit_storage::sim::SimMachine;

const KS: KeyspaceId = KeyspaceId::DEFAULT;

#[derive(Clone, Copy)]
enum Validation {
    On,
    Off,
}

struct Switched<T>(T, Validation);

impl Store for Switched<Arc<Mvcc>> {
    fn begin(&self) -> StepResult<Box<dyn StoreTxn + '_>> {
        let transaction = block_on(self.0.begin_with(BeginOptions::default()))?;
        Ok(Box::new(Switched(transaction, self.1)))
    }
}

impl StoreTxn for Switched<MvccTransaction> {
    fn get(&mut self, key: &[u8]) -> StepResult<Option<Vec<u8>>> {
        let unvalidated = self.0.without_conflicts();
        let reader: &dyn KvRead = match self.1 {
            Validation::On => &self.0,
            Validation::Off => &unvalidated,
        };
        let mut found = None;
        let mut visit = |entry: Entry<'_>| found = Some(entry.value.to_vec());
        block_on(reader.get_with(KS, key, &ReadOptions::default(), &mut visit))?;
        Ok(found)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> StepResult<()> {
        Ok(self.0.put(KS, key, value, None)?)
    }

    fn commit(self: Box<Self>) -> Outcome {
        match block_on(self.0.commit_with(WriteOptions::with_durability(Durability::Memory))) {
            Ok(_) => Outcome::Committed,
            Err(error) if error.kind() == ErrorKind::Conflict => Outcome::Aborted,
            Err(error) => panic!("commit: {error}"),
        }
    }
}

fn check(workload: Workload, validation: Validation) -> Result<(), Violation> {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let inner = MemoryEngine::open(&host, MemoryConfig::default()).expect("memory opens");
    let options = MvccOptions { clock: Arc::clone(&host.env.clock), ..MvccOptions::default() };
    let store = Switched(Mvcc::new(inner, options).expect("mvcc opens"), validation);
    Run::new(workload, 1).commits(600).record(&store).check()
}

#[test]
fn without_validation_of_reads_the_checker_finds_g2() {
    for workload in [Workload::ListAppend, Workload::Register] {
        let violation = check(workload, Validation::Off).expect_err("write skew with seed 1");
        assert!(violation.anomalies.contains_key("G2-item"), "{violation}");
        // Writes still conflict. That is snapshot isolation, which allows no other anomaly.
        assert!(violation.anomalies.keys().all(|kind| kind.starts_with("G2")), "{violation}");
    }
}

#[test]
fn with_validation_of_reads_the_checker_finds_nothing() {
    for workload in [Workload::ListAppend, Workload::Register] {
        check(workload, Validation::On).unwrap();
    }
}
