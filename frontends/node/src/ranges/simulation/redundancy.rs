//! No replica is lost in silence: the operator's orders, the metrics, and the list of a recovery.

use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::planted::Fault;
use ferrokit_cluster::wire::order::Action;
use ferrokit_conformance::Rng;
use ferrokit_engine::{Clock, KeyspaceId, UnixMillis};
use ferrokit_proto::v1::{
    CommitRequest, DescribeResponse, GetRequest, GroupDescription, Operation, Write,
};
use ferrokit_storage::sim::CrashMode;
use tonic::{Code, Result};

use super::progress::Verdict;
use super::workload::Api;
use super::world::{Nodes, World, name};
use super::{await_layout, first_seed, schedule, small_ranges};
use crate::ranges::{Boundary, Ranges, controller};
use crate::{ClusterConfig, Role};

const SECOND: Duration = Duration::from_secs(1);
/// These tests mostly wait.
const TICK: Duration = Duration::from_millis(6);

impl World {
    /// The operator lowers the replicas and raises them again, and then removes all nodes that may go.
    pub(super) fn endure_orders(&mut self, rng: &mut Rng) -> Verdict {
        let replicas = await_layout(self, 0, |_| true).replicas;
        force(self, Action::SetReplicas(replicas - 2));
        self.pass(Duration::from_millis(rng.below(3000) as u64));
        force(self, Action::SetReplicas(replicas));
        for node in self.members().into_iter().skip(1) {
            let id = self.nodes.running(node).unwrap().ranges.node();
            if order(self, Action::Decommission(id)).is_err() {
                continue;
            }
            await_layout(self, 0, move |it| it.nodes[id as usize - 1].state == "removed");
            self.retire(node);
            if self.members().len() < replicas as usize {
                return Err(format!("node {id} was removed, and too few are left"));
            }
        }
        self.demand_writes(&self.members())
    }
}

fn cluster(count: usize, replicas: u32) -> World {
    patient_cluster(count, replicas, 2 * SECOND)
}

fn patient_cluster(count: usize, replicas: u32, failure_timeout: Duration) -> World {
    let config = ClusterConfig {
        failure_timeout,
        range_bytes: 1 << 20,
        log_bytes: 1 << 20,
        ..small_ranges()
    };
    let mut world = World::with_tick(first_seed(), replicas, config, TICK);
    (0..count).for_each(|_| _ = world.add(|_| ()));
    await_replicas(&mut world, replicas);
    world
}

/// Waits until there is no problem, and each group has exactly so many replicas.
#[track_caller]
fn await_replicas(world: &mut World, replicas: u32) -> DescribeResponse {
    await_layout(world, 0, move |it| {
        let fits = |group: &GroupDescription| group.replicas.len() == replicas as usize;
        it.problems().is_empty() && it.groups.iter().all(fits)
    })
}

fn on<T: Send + 'static, F>(
    world: &mut World,
    node: usize,
    call: impl FnOnce(Ranges) -> F + 'static,
) -> Result<T>
where
    F: Future<Output = Result<T>> + Send + 'static,
{
    world.run(async move |nodes| nodes.on(node, |it| call(it.ranges)).await)
}

/// Sends an order until the controller takes or refuses it.
fn send(world: &mut World, action: Action, is_forced: bool) -> Result<()> {
    world.run(async move |nodes| {
        loop {
            match nodes.on(0, |it| async move { it.ranges.order(action, is_forced).await }).await {
                Err(status) if status.code() != Code::InvalidArgument => {
                    tokio::time::sleep(TICK).await
                }
                answer => return answer,
            }
        }
    })
}

fn order(world: &mut World, action: Action) -> Result<()> {
    send(world, action, false)
}

fn force(world: &mut World, action: Action) {
    send(world, action, true).unwrap();
}

#[track_caller]
fn assert_refused(world: &mut World, action: Action, words: &str) {
    let refusal = order(world, action).unwrap_err();
    assert!(refusal.message().contains(words), "{refusal}");
}

/// Also waits until the new ranges have moved to their nodes.
fn split(world: &mut World, keys: &'static [u8]) {
    for key in keys.chunks(1) {
        let pin =
            move |it: Ranges| async move { it.pin(KeyspaceId(0), key, Boundary::Pinned).await };
        while on(world, 0, pin).is_err() {}
    }
    world.until(|nodes| {
        let records = controller::records(&nodes.running(0).unwrap().ranges.0.catalog());
        records.len() > keys.len()
            && records.iter().all(|it| {
                it.target.first() == Some(&it.leader)
                    && it.nodes.iter().all(|node| it.target.contains(node))
            })
    });
}

fn write(world: &mut World, node: usize, keys: &[&Bytes]) {
    let set = |key: &&Bytes| Write {
        operation: Operation::Set.into(),
        key: Bytes::clone(key),
        ..Write::default()
    };
    let request =
        CommitRequest { writes: keys.iter().map(set).collect(), ..CommitRequest::default() };
    world.run(async move |nodes| while nodes.commit(node, request.clone()).await.is_err() {});
}

fn gauge(nodes: &Nodes, node: usize, name: &str) -> Option<usize> {
    let gauges = nodes.running(node)?.ranges.0.gauges();
    gauges.iter().find(|gauge| gauge.0 == name).map(|gauge| gauge.1.round() as usize)
}

#[track_caller]
fn await_gauges(world: &mut World, node: usize, gauges: &[(&str, usize)]) {
    world
        .until(|nodes| gauges.iter().all(|(name, value)| gauge(nodes, node, name) == Some(*value)));
}

fn has_voter(group: &GroupDescription, node: u64) -> bool {
    group.replicas.iter().any(|replica| replica.node == node && replica.is_voter)
}

#[track_caller]
fn await_problem(world: &mut World, node: usize, words: &'static str) -> DescribeResponse {
    await_layout(world, node, move |it| it.problems().iter().any(|problem| problem.contains(words)))
}

#[test]
#[ignore = "takes a whole schedule"]
fn an_unchecked_decommission_is_found() {
    schedule::find(Fault::UncheckedDecommission, "orders");
}

#[test]
fn the_number_of_replicas_rises_with_the_nodes_and_falls_only_by_force() {
    let world = &mut cluster(3, 1);
    assert_refused(world, Action::SetReplicas(2), "not 1, 3, 5 or 7");
    assert_refused(world, Action::SetReplicas(5), "only 3 of 5 replicas");
    order(world, Action::SetReplicas(3)).unwrap();
    await_replicas(world, 3);
    assert_refused(world, Action::SetReplicas(1), "deletes copies");
    assert_refused(world, Action::Decommission(3), "only 2 of 3 replicas");
    force(world, Action::Decommission(3));
    await_layout(world, 0, |it| it.nodes[2].state == "removed");
    assert_refused(world, Action::CancelDecommission(3), "removed for good");
    await_problem(world, 0, "fewer than 3 working voters: 0, 1, 2");
    await_gauges(world, 0, &[("missing_replicas", 3), ("leaderless_groups", 0)]);
    force(world, Action::SetReplicas(1));
    await_replicas(world, 1);
}

#[test]
fn a_leaving_node_keeps_its_replicas_if_the_spare_dies_and_can_be_called_back() {
    let world = &mut cluster(4, 3);
    world.kill(3, CrashMode::ProcessKill);
    order(world, Action::Decommission(3)).unwrap();
    await_gauges(world, 0, &[("dead_nodes", 1), ("leaving_nodes", 1)]);
    world.pass(2 * SECOND);
    let layout = await_layout(world, 0, |_| true);
    assert_eq!(layout.nodes[2].state, "leaving");
    assert!((1..=3).all(|node| has_voter(&layout.groups[0], node)), "{layout:?}");
    order(world, Action::CancelDecommission(3)).unwrap();
    order(world, Action::Decommission(4)).unwrap();
    assert_eq!(await_replicas(world, 3).nodes[2].state, "alive");
}

#[test]
fn a_node_that_gives_up_roles_keeps_its_replicas_until_another_takes_them() {
    let world = &mut cluster(3, 3);
    world.nodes.0.borrow_mut()[2].config.roles = vec![Role::Proxy];
    world.restart(2);
    await_layout(world, 0, |it| it.nodes[2].roles == ["proxy"]);
    world.pass(2 * SECOND);
    await_problem(world, 0, "given up their role: 0, 1, 2");
    assert_refused(world, Action::Decommission(3), "only 2 of 3 replicas");
    world.add(|_| ());
    assert!(await_replicas(world, 3).groups.iter().all(|group| has_voter(group, 4)));
}

#[test]
fn groups_are_counted_and_listed_when_all_their_replicas_are_dead() {
    let world = &mut cluster(1, 1);
    world.add(|config| config.roles = vec![Role::Proxy]);
    split(world, b"m");
    await_gauges(world, 1, &[("groups", 4), ("leaderless_groups", 0), ("missing_replicas", 0)]);
    world.kill(0, CrashMode::ProcessKill);
    await_gauges(world, 1, &[("dead_nodes", 1), ("leaderless_groups", 4), ("missing_replicas", 4)]);
    await_problem(world, 1, "without a leader: 0, 1, 2, 3");
}

#[test]
fn metrics_show_skew_and_are_right_after_a_start_without_a_majority() {
    let world = &mut cluster(3, 3);
    split(world, b"m");
    let machine = world.nodes.0.borrow()[2].machine.clone();
    machine.clock().set_wall(UnixMillis(machine.clock().now().0 + 100_000));
    await_problem(world, 0, "the clock of node 3");
    world.until(|nodes| {
        gauge(nodes, 2, "clock_offset_seconds").is_some_and(|it| it.abs_diff(100) < 5)
    });
    assert!(gauge(&world.nodes, 2, "clock_skew_seconds").unwrap().abs_diff(100) < 5);

    world.kill(2, CrashMode::ProcessKill);
    await_gauges(world, 1, &[("dead_nodes", 1), ("leaderless_groups", 0), ("missing_replicas", 4)]);
    world.kill(0, CrashMode::ProcessKill);
    world.restart(1);
    await_gauges(world, 1, &[("dead_nodes", 2), ("leaderless_groups", 4), ("missing_replicas", 8)]);
}

#[test]
fn metrics_show_a_follower_that_answers_but_falls_behind() {
    let world = &mut cluster(3, 3);
    split(world, b"");
    let follower = if await_replicas(world, 3).groups[2].leader == 2 { 2 } else { 1 };
    world.nodes.0.borrow_mut()[follower].stalls_until = Duration::MAX;
    (0..10).for_each(|_| write(world, 0, &[&"a".into()]));
    world.until(|nodes| gauge(nodes, 0, "lag_entries") >= Some(10));
}

#[test]
fn a_recovery_lists_the_range_that_has_the_other_part_of_a_lost_transaction() {
    let world = &mut patient_cluster(4, 3, 60 * SECOND);
    split(world, b"bcdef");
    let layout = await_replicas(world, 3);
    let ranges = &layout.groups[2..];
    let key = |range: &GroupDescription| range.start.clone().unwrap().key;
    let ids = |ranges: &[&GroupDescription]| ranges.iter().map(|it| it.id).collect::<Vec<_>>();
    // The controller and the coordinator keep their majority on the first two nodes.
    let (seized, kept): (Vec<_>, Vec<_>) =
        ranges.iter().partition(|it| has_voter(it, 3) && has_voter(it, 4));
    assert!(!seized.is_empty() && kept.len() > 1, "{layout:?}");
    kept.iter().chain(&seized).for_each(|range| write(world, 0, &[&key(range)]));
    world.pass(SECOND / 2);
    let survivor = seized[0].replicas[0].node as usize - 1;
    let others = (0..4).filter(|node| *node != survivor);
    others.for_each(|node| world.sim.partition(name(survivor), name(node)));
    let keys = [seized[0], kept[0]].map(|range| Bytes::from([&key(range)[..], b"0"].concat()));
    write(world, 3, &keys.each_ref());
    world.pass(SECOND / 2);
    (2..4).for_each(|node| world.kill(node, CrashMode::ProcessKill));
    world.sim.repair(name(0), name(1));
    await_gauges(world, 0, &[("leaderless_groups", seized.len())]);
    world.pass(SECOND);

    let recover = |world: &mut World, lost: &'static [u64]| {
        on(world, 0, move |it| async move { it.recover(lost).await })
    };
    assert_eq!(recover(world, &[3, 4, 6]).unwrap_err().message(), "there is no node 6");
    let mut lists = || {
        let affected = recover(world, &[3, 4]).unwrap().affected;
        [true, false].map(|kind| {
            affected
                .iter()
                .filter(|it| it.has_lost_majority == kind)
                .map(|it| it.id)
                .collect::<Vec<_>>()
        })
    };
    assert_eq!(lists(), [ids(&seized), ids(&kept[..1])]);
    assert_eq!(lists(), [ids(&seized), ids(&kept)], "a repeated call must not list less");
    let exists = |key| {
        let request = GetRequest { key, ..GetRequest::default() };
        world.run(async |nodes| nodes.get(0, request).await).unwrap().0.is_some()
    };
    assert_eq!(keys.map(exists), [false, true]);
}
