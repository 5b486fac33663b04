//! Whole clusters in one thread: real agents, gates and Raft groups on turmoil's network and on
//! simulated disks, with a model of the server.
//!
//! | module | subject |
//! |---|---|
//! | `dice` | the choices that follow from a seed |
//! | `store`, `ledger` | keys; what the clients were promised about them |
//! | `model`, `replication`, `clients` | the server |
//! | `network`, `process`, `world` | where it runs |
//! | `checks` | what must hold |
//! | `operator`, `mistakes` | what its operator does, and does wrong |
//! | `schedule`, `scenarios` | what happens to it |
//! | `planted` | faults in the crate that the schedules must find |
//!
//! `FERROKIT_SEED` is the first seed, and `FERROKIT_SCHEDULES` the number of random schedules.
//! `FERROKIT_LOG=debug` shows the servers' logs. A seed fixes the faults and the clients. chitchat
//! and tokio draw numbers of their own, so a failure may need a few tries to come again.

mod checks;
mod clients;
mod dice;
mod ledger;
mod mistakes;
mod model;
mod network;
mod operator;
pub(crate) mod planted;
mod process;
mod replication;
mod scenarios;
mod schedule;
mod store;
mod world;

use ferrokit_testing::{effort, sample, seed, variable};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

use self::mistakes::Mistake;
use self::planted::{Fault, PLANTED};
use self::schedule::{EVERYTHING, Menu, Strike};

/// Schedules that a planted fault may pass before one finds it.
const TRIES_MAX: u64 = 30;
const TWO_SERVERS: &str = "has two servers";
const LOSS: &str = "is lost";

fn first_seed() -> u64 {
    if let Some(level) = variable::<LevelFilter>("FERROKIT_LOG") {
        let targets = Targets::new()
            .with_target("ferrokit_slots", level)
            .with_target("ferrokit_cluster", level);
        _ = tracing_subscriber::registry()
            .with(tracing_subscriber::fmt::layer().without_time())
            .with(targets)
            .try_init();
    }
    seed()
}

#[test]
fn random_schedules_keep_one_owner_and_all_awaited_writes() {
    let usual = effort(1, 8);
    let schedules = variable("FERROKIT_SCHEDULES").unwrap_or(usual);
    let first = first_seed();
    for seed in first..first + schedules {
        let tally = schedule::run(seed, &EVERYTHING);
        println!("seed {seed}: {:?}", tally.unwrap_or_else(|why| panic!("seed {seed}: {why}")));
    }
}

/// The menu has the strikes that bring the fault out, so that few schedules are needed.
fn find(fault: Fault, menu: &Menu, symptoms: &[&str]) {
    println!("{fault:?} is planted");
    PLANTED.set(Some(fault));
    let first = first_seed();
    let has_symptom = |why: &String| symptoms.iter().any(|symptom| why.contains(symptom));
    let (seed, why) = (first..first + TRIES_MAX)
        .find_map(|seed| Some((seed, schedule::run(seed, menu).err().filter(has_symptom)?)))
        .expect("no schedule has found the fault");
    println!("{fault:?} was found by schedule {}: {why}", seed - first + 1);
}

#[test]
fn faults_in_leases_and_moves_are_found() {
    let menu = |layouts, timeout_secs, strikes| Menu { layouts, timeout_secs, strikes };
    let failovers = || menu(&[(4, 1)], EVERYTHING.timeout_secs, &[Strike::Failover]);
    let faults = [
        (
            Fault::PromotionWithinLease,
            menu(&[(4, 1)], &[3], &[Strike::IsolatePrimary]),
            &[TWO_SERVERS][..],
        ),
        (Fault::NoInheritedLeases, menu(&[(5, 1)], &[5], &[Strike::IsolateLeader]), &[TWO_SERVERS]),
        (Fault::WaitWithoutCandidates, menu(&[(6, 2)], &[2], &[Strike::LeaveLaggard]), &[LOSS]),
        (Fault::SwitchWithoutHold, failovers(), &[TWO_SERVERS, LOSS]),
        (Fault::SwitchWithoutDrain, failovers(), &[TWO_SERVERS, LOSS]),
    ];
    for (fault, menu, symptoms) in sample(1, faults) {
        find(fault, &menu, symptoms);
    }
}

#[test]
fn faults_in_the_handling_of_mistakes_are_found() {
    use Strike::Make;
    let faults = [
        (Fault::RestartedPrimaryStays, &[Make(Mistake::OlderPrimary)], &[2], LOSS),
        (Fault::RestartedCandidateStays, &[Make(Mistake::OlderCandidate)], &[2], LOSS),
        (Fault::ForksIgnored, &[Make(Mistake::OlderPrimaryAlone)], &[2], "takes a worse copy"),
        (Fault::CloneWithinLease, &[Make(Mistake::CloneOfSilentPrimary)], &[8], TWO_SERVERS),
        (Fault::SeedsIgnored, &[Make(Mistake::NewAddresses)], &[2], "do not find each other"),
        (
            Fault::ShardsFollowLiveServers,
            &[Make(Mistake::RebalanceWithoutReplica)],
            &[2],
            "is dissolved",
        ),
    ];
    for (fault, strikes, timeout_secs, symptom) in sample(1, faults) {
        find(fault, &Menu { layouts: &[(4, 1)], timeout_secs, strikes }, &[symptom]);
    }
}
