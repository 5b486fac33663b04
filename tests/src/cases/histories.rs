//! The workloads of [`isolation`](crate::isolation): their histories are strictly serializable.

use super::prelude::*;
use crate::isolation::{EngineStore, Run, Workload};

group! { histories, __suite_histories:
    bank: Serializable,
    sequential: Serializable,
    monotonic: Serializable,
    register: Serializable,
    list_append: Serializable,
    long_fork: Serializable,
}

fn check(lab: &Lab, workload: Workload) {
    let world = lab.open_threaded();
    let store = EngineStore::new(world.engine(), world.write_options());
    let commits = if lab.is_soak() { 5000 } else { 100 };
    let history = Run::new(workload, lab.seed()).commits(commits).record(&store);
    history.check().unwrap();
    assert_eq!(history.errors().next(), None, "seed {}", lab.seed());
}

fn bank(lab: &Lab) {
    check(lab, Workload::Bank);
}

fn sequential(lab: &Lab) {
    check(lab, Workload::Sequential);
}

fn monotonic(lab: &Lab) {
    check(lab, Workload::Monotonic);
}

fn register(lab: &Lab) {
    check(lab, Workload::Register);
}

fn list_append(lab: &Lab) {
    check(lab, Workload::ListAppend);
}

fn long_fork(lab: &Lab) {
    check(lab, Workload::LongFork);
}
