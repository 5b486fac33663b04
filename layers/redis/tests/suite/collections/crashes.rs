//! After a crash or a fault, each command has happened as a whole or not at all.

use std::time::Duration;

use ferrokit_engine::{Durability, KeyspaceId};
use ferrokit_redis::End;
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, SimMachine};
use ferrokit_testing::{effort, is_soak};

use super::history::{STATES, STEPS};
use super::{Case, DURABLE, LSM, elements, slices};

/// Returns how many steps were acknowledged before the first error.
fn run_history(case: &Case) -> usize {
    (0..STEPS).take_while(|step| case.reclaim().and_then(|()| case.step(*step)).is_ok()).count()
}

/// Lets `spoil` strike at some of the history's I/Os: with `FERROKIT_THOROUGH` at about `points`,
/// and with `FERROKIT_SOAK` at each.
fn at_each_io(points: u64, spoil: impl Fn(&SimMachine, u64)) {
    for url in DURABLE {
        let case = Case::open(url, SimMachine::new(1));
        let first = case.machine.io_count();
        assert_eq!(run_history(&case), STEPS);
        assert!(case.state() == STATES[STEPS]);
        let end = case.machine.io_count();
        let stride = if is_soak() { 1 } else { ((end - first) / effort(points / 4, points)) | 1 };
        for io in (first..end).step_by(stride as usize) {
            println!("{url}, seed 1, I/O {io}");
            let case = Case::open(url, SimMachine::new(1));
            spoil(&case.machine, io);
            let done = run_history(&case);
            let case = Case::open(url, case.machine.crash(CrashMode::Random(io)));
            case.reclaim().unwrap();
            assert!(
                STATES[done..=STEPS.min(done + 1)].contains(&case.state()),
                "after {done} steps"
            );
            case.run(async |db| db.flush().await).unwrap();
            case.assert_all_reclaimed();
        }
    }
}

#[test]
fn a_crash_leaves_whole_commands_and_loses_no_page() {
    at_each_io(25, SimMachine::crash_at);
}

#[test]
fn a_failed_write_leaves_whole_commands_and_loses_no_page() {
    at_each_io(12, |machine, io| {
        let kinds = [FaultKind::Error, FaultKind::NoSpace, FaultKind::ShortWrite { bytes: 9 }];
        machine.set_faults(FaultPlan::new().at_io(io, kinds[io as usize / 2 % kinds.len()]));
    });
}

#[test]
fn a_failed_read_of_a_page_changes_nothing() {
    let mut case = Case::open(LSM, SimMachine::new(1));
    let mut failed = 0;
    for step in 0..STEPS {
        // This pushes the pages out of the memtable, and a new engine has nothing in its cache.
        (0..100_u8)
            .for_each(|key| case.run(async |db| db.set(&[key], &[0; 900], None).await).unwrap());
        while case.host.background.step() {}
        case.host.wait(case.store.engine().close()).unwrap();
        case = Case::open(LSM, case.machine.crash(CrashMode::KeepAll));
        case.machine
            .set_faults(FaultPlan::new().at_read(case.machine.read_count() + 1, FaultKind::Error));
        let outcome = case.step(step);
        case.machine.set_faults(FaultPlan::new());
        if outcome.is_err() {
            assert!(case.state() == STATES[step], "step {step}");
            case.step(step).unwrap();
            failed += 1;
        }
    }
    assert!(failed > 0 && case.state() == STATES[STEPS]);
}

#[test]
fn a_copy_that_a_crash_interrupts_leaves_only_orphans() {
    let elements = elements(0..6000);
    let mut orphans = 0;
    for io in 0.. {
        let case = Case::open(LSM, SimMachine::new(1));
        case.run(async |db| db.list_push(b"a", End::Back, &slices(&elements), false).await)
            .unwrap();
        case.machine.crash_at(case.machine.io_count() + io);
        let is_done =
            case.run(async |db| db.copy(b"a", (KeyspaceId(0), b"b"), false).await).is_ok();
        let case = Case::open(LSM, case.machine.crash(CrashMode::KeepAll));
        let mut copied = Vec::new();
        case.run(async |db| db.list_range(b"b", 0, -1, |it| copied.push(it.to_vec())).await)
            .unwrap();
        assert!(copied == elements || copied.is_empty() && !is_done);
        orphans += usize::from(copied.is_empty() && case.entries(super::OWNERS).len() == 3);
        case.run(async |db| db.delete(&[b"a", b"b"]).await).unwrap();
        case.assert_all_reclaimed();
        if is_done {
            break;
        }
    }
    assert!(orphans > 0, "no crash came between two batches");
}

#[test]
fn no_head_returns_without_its_pages() {
    for (url, expires) in DURABLE.into_iter().flat_map(|url| [(url, false), (url, true)]) {
        println!("{url}, expires: {expires}");
        let case = Case::open(url, SimMachine::new(1));
        case.step(0).unwrap();
        let now = case.store.now();
        if expires {
            case.run(async |db| db.expire(b"list", now.plus(1000), Default::default()).await)
                .unwrap();
            case.machine.clock().advance(Duration::from_secs(2));
        } else {
            case.store.set_durability(Durability::Memory).unwrap();
            case.run(async |db| db.delete(&[b"list"]).await).unwrap();
        }
        case.assert_all_reclaimed();
        let machine = case.machine.crash(CrashMode::ProcessKill);
        machine.clock().set_wall(now);
        assert!(Case::open(url, machine).state() == STATES[0], "{url}");
    }
}
