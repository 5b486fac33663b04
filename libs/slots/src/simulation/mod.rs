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

use ferrokit_engine::Env;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

use self::mistakes::Mistake;
use self::planted::{Fault, PLANTED};
use self::schedule::{EVERYTHING, Menu, Strike};

/// Schedules that a planted fault may pass before one finds it.
const TRIES_MAX: u64 = 30;
const TWO_SERVERS: &str = "has two servers";
const LOSS: &str = "is lost";

fn variable<T: std::str::FromStr>(name: &str) -> Option<T> {
    std::env::var(name).ok()?.parse().ok()
}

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
    let seed = variable("FERROKIT_SEED").unwrap_or_else(|| Env::system().random.next_u64() >> 32);
    println!("FERROKIT_SEED={seed}");
    seed
}

#[test]
fn random_schedules_keep_one_owner_and_all_awaited_writes() {
    let usual = if std::env::var_os("FERROKIT_THOROUGH").is_some() { 8 } else { 1 };
    let schedules = variable("FERROKIT_SCHEDULES").unwrap_or(usual);
    let first = first_seed();
    for seed in first..first + schedules {
        let tally = schedule::run(seed, &EVERYTHING);
        println!("seed {seed}: {:?}", tally.unwrap_or_else(|why| panic!("seed {seed}: {why}")));
    }
}

/// The menu has the strikes that bring the fault out, so that few schedules are needed.
fn find(fault: Fault, menu: &Menu, symptoms: &[&str]) {
    PLANTED.set(Some(fault));
    let first = first_seed();
    let has_symptom = |why: &String| symptoms.iter().any(|symptom| why.contains(symptom));
    let (seed, why) = (first..first + TRIES_MAX)
        .find_map(|seed| Some((seed, schedule::run(seed, menu).err().filter(has_symptom)?)))
        .expect("no schedule has found the fault");
    println!("{fault:?} was found by schedule {}: {why}", seed - first + 1);
}

#[test]
fn a_promotion_within_the_lease_is_found() {
    let menu = Menu { layouts: &[(4, 1)], timeout_secs: &[3], strikes: &[Strike::IsolatePrimary] };
    find(Fault::PromotionWithinLease, &menu, &[TWO_SERVERS]);
}

#[test]
fn a_leader_that_ignores_inherited_leases_is_found() {
    let menu = Menu { layouts: &[(5, 1)], timeout_secs: &[5], strikes: &[Strike::IsolateLeader] };
    find(Fault::NoInheritedLeases, &menu, &[TWO_SERVERS]);
}

#[test]
fn a_wait_that_passes_a_candidate_over_is_found() {
    let menu = Menu { layouts: &[(6, 2)], timeout_secs: &[2], strikes: &[Strike::LeaveLaggard] };
    find(Fault::WaitWithoutCandidates, &menu, &[LOSS]);
}

#[test]
fn a_switch_of_slots_that_are_not_held_is_found() {
    let menu = Menu { layouts: &[(4, 1)], strikes: &[Strike::Failover], ..EVERYTHING };
    find(Fault::SwitchWithoutHold, &menu, &[TWO_SERVERS, LOSS]);
}

#[test]
fn a_switch_while_commands_run_is_found() {
    let menu = Menu { layouts: &[(4, 1)], strikes: &[Strike::Failover], ..EVERYTHING };
    find(Fault::SwitchWithoutDrain, &menu, &[TWO_SERVERS, LOSS]);
}

#[test]
fn a_restarted_primary_that_is_not_compared_is_found() {
    let strikes = &[Strike::Make(Mistake::OlderPrimary)];
    find(
        Fault::RestartedPrimaryStays,
        &Menu { layouts: &[(4, 1)], timeout_secs: &[2], strikes },
        &[LOSS],
    );
}

#[test]
fn a_restarted_replica_that_stays_a_candidate_is_found() {
    let strikes = &[Strike::Make(Mistake::OlderCandidate)];
    find(
        Fault::RestartedCandidateStays,
        &Menu { layouts: &[(4, 1)], timeout_secs: &[2], strikes },
        &[LOSS],
    );
}

#[test]
fn a_replica_that_gives_up_the_better_copy_is_found() {
    let strikes = &[Strike::Make(Mistake::OlderPrimaryAlone)];
    find(
        Fault::ForksIgnored,
        &Menu { layouts: &[(4, 1)], timeout_secs: &[2], strikes },
        &["takes a worse copy"],
    );
}

#[test]
fn a_clone_that_ends_the_lease_of_its_original_is_found() {
    let strikes = &[Strike::Make(Mistake::CloneOfSilentPrimary)];
    find(
        Fault::CloneWithinLease,
        &Menu { layouts: &[(4, 1)], timeout_secs: &[8], strikes },
        &[TWO_SERVERS],
    );
}

#[test]
fn a_member_that_ignores_its_seeds_is_found() {
    let strikes = &[Strike::Make(Mistake::NewAddresses)];
    find(
        Fault::SeedsIgnored,
        &Menu { layouts: &[(4, 1)], timeout_secs: &[2], strikes },
        &["do not find each other"],
    );
}

#[test]
fn a_rebalancing_that_counts_only_live_servers_is_found() {
    let strikes = &[Strike::Make(Mistake::RebalanceWithoutReplica)];
    find(
        Fault::ShardsFollowLiveServers,
        &Menu { layouts: &[(4, 1)], timeout_secs: &[2], strikes },
        &["is dissolved"],
    );
}
