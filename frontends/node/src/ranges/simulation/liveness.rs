//! Faults that leave a working majority: cut links, slow links, a device that hangs, a lost node.

use std::collections::BTreeSet;
use std::time::Duration;

use ferrokit_cluster::planted::Fault;
use ferrokit_cluster::wire::ReplicaReport;
use ferrokit_conformance::Rng;
use ferrokit_engine::KeyspaceId;
use ferrokit_proto::v1::{CommitRequest, Namespace, Operation, Write};
use ferrokit_storage::sim::CrashMode;

use super::progress::{OUTAGE_MAX, Verdict};
use super::workload::Api;
use super::world::{Running, World, name};
use super::{await_health, first_seed, schedule, small_ranges};
use crate::ClusterConfig;
use crate::backend::Backend;
use crate::ranges::Boundary;
use crate::ranges::context::FIRST_RANGE;
use crate::ranges::span::Side;

const SECOND: Duration = Duration::from_secs(1);
/// The large commit needs 4 s at this rate, which is more than a link may be silent.
const SLOW_RATE: u32 = 320_000;
const LARGE_VALUES: usize = 14;
const VALUE_BYTES: usize = 90_000;

impl World {
    /// Keeps a random tree of links, and cuts most of the others.
    pub(super) fn endure_cut_links(&mut self, rng: &mut Rng) -> Verdict {
        let mut nodes = self.members();
        (1..nodes.len()).for_each(|place| nodes.swap(place, rng.below(place + 1)));
        for place in 1..nodes.len() {
            let kept = rng.below(place);
            for other in (0..place).filter(|other| *other != kept) {
                match rng.below(6) {
                    0 => {}
                    1 => self.sim.partition_oneway(name(nodes[place]), name(nodes[other])),
                    _ => self.sim.partition(name(nodes[place]), name(nodes[other])),
                }
            }
        }
        self.demand_writes(&nodes)
    }

    pub(super) fn endure_slow_links(&mut self, rng: &mut Rng) -> Verdict {
        let nodes = self.members();
        self.throttle_all(SLOW_RATE);
        let node = nodes[rng.below(nodes.len())];
        // A split or a hand-over may spoil a try.
        self.commit_large(node).or_else(|_| self.commit_large(node))?;
        self.demand_writes(&nodes)
    }

    pub(super) fn endure_hung_device(&mut self, rng: &mut Rng) -> Verdict {
        let nodes = self.members();
        let hung = nodes[rng.below(nodes.len())];
        self.nodes.0.borrow_mut()[hung].stalls_until = Duration::MAX;
        self.demand_writes(&nodes)?;
        // A leader commits without its own device until its buffers are full, so writes prove little.
        let ranges = self.nodes.running(hung).unwrap().ranges;
        let deadline = self.sim.elapsed() + OUTAGE_MAX;
        let leads_range = |it: &ReplicaReport| it.is_leader && it.group >= FIRST_RANGE;
        while ranges.0.cluster.groups().reports().iter().any(leads_range) {
            if self.sim.elapsed() >= deadline {
                self.nodes.print_replicas();
                return Err(format!("n{hung} still leads on a device that hangs"));
            }
            self.pass(SECOND / 10);
        }
        self.demand_writes(&nodes)
    }

    /// A new node takes the place of a dead one, while a third restarts.
    pub(super) fn endure_replacement(&mut self, rng: &mut Rng) -> Verdict {
        let mut nodes = self.members();
        let lost = nodes.swap_remove(rng.below(nodes.len()));
        let id = self.nodes.running(lost).unwrap().ranges.0.cluster.id();
        self.retire(lost);
        self.demand_writes(&nodes)?;
        let successor = self.add(|_| ());
        self.pass(Duration::from_millis(rng.below(2000) as u64));
        self.restart(nodes[rng.below(nodes.len())]);
        self.run(async move |nodes| {
            let dismiss = || {
                nodes.on(
                    successor,
                    |it| async move { Ok(it.ranges.0.cluster.decommission(id).await) },
                )
            };
            while !matches!(dismiss().await, Ok(Ok(()))) {
                tokio::time::sleep(SECOND / 10).await;
            }
        });
        Ok(())
    }

    fn throttle_all(&mut self, rate: u32) {
        for node in self.members() {
            (0..node).for_each(|other| self.throttle(node, other, rate));
        }
    }

    /// In `/system`, which the workloads leave alone.
    fn commit_large(&mut self, node: usize) -> Verdict {
        let write = |number| Write {
            operation: Operation::Set.into(),
            key: format!("large/{number}").into(),
            value: vec![7; VALUE_BYTES].into(),
            ..Write::default()
        };
        let writes = (0..LARGE_VALUES).map(write).collect();
        let request = CommitRequest {
            namespace: Namespace::System.into(),
            writes,
            ..CommitRequest::default()
        };
        let outcome = self.run(async move |nodes| nodes.commit(node, request).await);
        outcome.map(drop).map_err(|status| format!("no progress: a large commit fails: {status}"))
    }

    fn terms(&self) -> BTreeSet<(u64, u64)> {
        let running = self.members().into_iter().filter_map(|node| self.nodes.running(node));
        let reports = running.flat_map(|it| it.ranges.0.cluster.groups().reports());
        reports.map(|report| (report.group, report.term)).collect()
    }
}

/// Also returns the node that leads the range.
fn cluster(count: usize, election_time: Duration) -> (World, usize) {
    let config = ClusterConfig {
        range_bytes: 64 << 20,
        log_bytes: 8 << 20,
        failure_timeout: 5 * SECOND,
        election_time,
        ..small_ranges()
    };
    let mut world = World::new(first_seed(), count as u32, config);
    (0..count).for_each(|_| _ = world.add(|_| ()));
    await_health(&mut world, 0);
    // The leader moves to where the ring has it.
    world.pass(2 * SECOND);
    let leader = await_health(&mut world, 0).groups[2].leader as usize - 1;
    (world, leader)
}

#[test]
fn a_chain_of_nodes_serves_through_all_and_returns_to_its_links() {
    let (mut world, _) = cluster(5, SECOND);
    let cuts = || (2..5).flat_map(|node| (0..node - 1).map(move |other| (name(node), name(other))));
    cuts().for_each(|(node, other)| world.sim.partition(node, other));
    world.demand_writes(&world.members()).unwrap();
    let end = world.nodes.running(0).unwrap().ranges;
    world.until(|_| end.0.cluster.cut_links() == [3, 4, 5]);
    world.demand_voters().unwrap();

    cuts().for_each(|(node, other)| world.sim.repair(node, other));
    world.until(|_| end.0.cluster.cut_links().is_empty());
    world.demand_writes(&world.members()).unwrap();
}

#[test]
fn a_detour_changes_when_its_relay_dies() {
    let (mut world, leader) = cluster(4, SECOND);
    let [cut_off, first, second] = [1, 2, 3].map(|step| (leader + step) % 4);
    world.sim.partition(name(cut_off), name(leader));
    world.sim.partition(name(cut_off), name(second));
    world.demand_writes(&[cut_off]).unwrap();
    world.sim.repair(name(cut_off), name(second));
    world.kill(first, CrashMode::ProcessKill);
    world.demand_writes(&[cut_off, leader]).unwrap();
}

#[test]
fn a_leader_that_can_call_but_cannot_be_called_hands_over() {
    let (mut world, leader) = cluster(3, SECOND);
    let others = [1, 2].map(|step| (leader + step) % 3);
    // A byte a second, on the connections that the others open.
    crate::lock(&world.rates).extend(others.map(|other| ((name(other), name(leader)), 1)));
    world.demand_writes(&others).unwrap();
    // The first bytes of a connection still get through.
    world.demand_writes(&others).unwrap();
    let other = world.nodes.running(others[0]).unwrap().ranges;
    assert_ne!(other.0.cluster.groups().leader(FIRST_RANGE), Some(leader as u64 + 1));
}

#[test]
fn a_large_commit_on_slow_links_deposes_no_leader() {
    let (mut world, leader) = cluster(3, SECOND);
    let terms = world.terms();
    world.throttle_all(SLOW_RATE);
    let began = world.sim.elapsed();
    world.commit_large((leader + 1) % 3).unwrap();
    assert!(world.sim.elapsed() - began > 7 * SECOND, "the links are not slow");
    assert_eq!(world.terms(), terms);
}

#[test]
fn a_large_commit_across_ranges_outlasts_its_locks_on_slow_links() {
    let (mut world, leader) = cluster(3, SECOND);
    let split = |it: Running| async move {
        it.ranges.pin(KeyspaceId(1), b"large/5", Boundary::Pinned).await
    };
    world.run(async move |nodes| nodes.on(0, split).await).unwrap();
    world.pass(3 * SECOND);
    world.throttle_all(SLOW_RATE);
    world.commit_large((leader + 1) % 3).unwrap();
}

#[test]
fn a_leader_whose_device_hangs_hands_over_and_says_why() {
    let (mut world, leader) = cluster(3, SECOND);
    world.nodes.0.borrow_mut()[leader].stalls_until = Duration::MAX;
    world.demand_writes(&world.members()).unwrap();
    world.pass(3 * SECOND);
    let problem = world.run(async move |nodes| {
        nodes.on(leader, |it| async move { Ok(it.ranges.problem()) }).await
    });
    assert!(problem.unwrap().unwrap().contains("hangs"));
    let other = world.nodes.running((leader + 1) % 3).unwrap().ranges;
    assert!((0..3).all(|group| other.0.cluster.groups().leader(group) != Some(leader as u64 + 1)));

    world.nodes.0.borrow_mut()[leader].stalls_until = Duration::ZERO;
    world.demand_voters().unwrap();
}

#[test]
fn a_device_that_hangs_during_a_merge_leaves_no_range_frozen() {
    let (mut world, leader) = cluster(3, SECOND);
    for boundary in [Boundary::Pinned, Boundary::Free] {
        let pin =
            move |it: Running| async move { it.ranges.pin(KeyspaceId(0), b"m", boundary).await };
        world.run(async move |nodes| nodes.on(0, pin).await).unwrap();
    }
    let ranges = world.nodes.running(leader).unwrap().ranges;
    let left = ranges.0.replicas.find(&[0], Side::At).unwrap();
    world.until(|_| left.state().unwrap().absorbing.is_some());
    world.nodes.0.borrow_mut()[(leader + 1) % 3].stalls_until = Duration::MAX;
    world.pass(SECOND / 2);
    world.demand_writes(&[leader]).unwrap();
}

#[test]
fn the_election_time_sets_how_long_a_failover_takes() {
    let failover = |election_time| {
        let (mut world, leader) = cluster(3, election_time);
        let terms = world.terms();
        world.kill(leader, CrashMode::ProcessKill);
        let began = world.sim.elapsed();
        while world.terms() == terms {
            world.pass(SECOND / 50);
        }
        let time = world.sim.elapsed() - began;
        world.demand_writes(&[(leader + 1) % 3]).unwrap();
        time
    };
    assert!(failover(SECOND / 2) < SECOND * 9 / 10);
    assert!(failover(3 * SECOND) > SECOND * 28 / 10);
}

#[test]
#[ignore = "takes several schedules"]
fn a_cluster_without_detours_is_found() {
    schedule::find(Fault::NoRelay, "cut links");
}

#[test]
#[ignore = "takes several schedules"]
fn a_heartbeat_behind_data_is_found() {
    schedule::find(Fault::HeartbeatsBehindData, "slow links");
}

#[test]
#[ignore = "takes several schedules"]
fn a_leader_that_stays_on_a_hung_device_is_found() {
    schedule::find(Fault::HungLeaderStays, "hung device");
}
