//! A cluster of 100 nodes. It counts the calls under a steady load, and has `bench-harness/scaling.py`
//! compare them with its model. Then it loses its first node under the workloads.
//!
//! `FERROKIT_NODES` and `FERROKIT_RANGES` change the size.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::Duration;

use ferrokit_cluster::{Condition, NodeId};
use ferrokit_conformance::Rng;
use ferrokit_engine::KeyspaceId;
use ferrokit_storage::sim::CrashMode;
use futures_util::future::{join_all, try_join_all};

use super::context;
use crate::ClusterConfig;
use crate::backend::Backend;
use crate::ranges::simulation::workload::Run;
use crate::ranges::simulation::world::{Running, World};
use crate::ranges::simulation::{await_health, first_seed, variable};
use crate::ranges::wire::{Duties, RangeRecord};
use crate::ranges::{Boundary, controller};

const USER: KeyspaceId = KeyspaceId(0);
/// The network adds no delay, so a round trip takes one tick.
const TICK: Duration = Duration::from_millis(8);
const GOSSIP_ROUND: Duration = Duration::from_secs(1);
/// Pulses to former followers go on for so long.
const SETTLING_TIME: Duration = Duration::from_millis(5200);
/// The longest period of the background traffic, which is that of the census.
const LOAD_TIME: Duration = Duration::from_millis(2016);
/// Half of them are puts, so that requests for timestamps meet even at this rate.
const OPERATIONS_PER_NODE: usize = 100;

type Calls = Vec<BTreeMap<String, u64>>;

#[test]
#[ignore = "takes minutes, and needs python3"]
fn a_hundred_nodes_make_the_calls_of_the_model() {
    let count = variable("FERROKIT_NODES").unwrap_or(100);
    let ranges = variable("FERROKIT_RANGES").unwrap_or(count);
    let seed = first_seed();
    let config = ClusterConfig {
        tokens: vec!["secret".into()],
        failure_timeout: 10 * GOSSIP_ROUND,
        log_bytes: 1 << 20,
        ..ClusterConfig::default()
    };
    let world = &mut World::with_tick(seed, 3, config, TICK);
    world.sim.set_max_message_latency(Duration::ZERO);
    grow(world, count, ranges);
    let is_as_modelled = check_with_model(&count_calls(world, count, ranges, seed));
    lose_first_node(world, count, seed);
    assert!(is_as_modelled);
}

/// The ranges divide the keys that begin with a small letter, as those of the workloads do.
fn first_key(range: usize, ranges: usize) -> [u8; 2] {
    (u16::from(b'a') * 256 + (range * 26 * 256 / ranges) as u16).to_be_bytes()
}

fn grow(world: &mut World, count: usize, ranges: usize) {
    (0..3).for_each(|_| _ = world.add(|_| ()));
    await_health(world, 0);
    (3..count).for_each(|_| _ = world.launch(|config| config.join.truncate(1)));
    world.until(|nodes| (0..count).all(|node| nodes.running(node).is_some()));
    println!("{:.1?}: {count} nodes run", world.sim.elapsed());
    // Each pass halves all ranges side by side.
    for level in (0..ranges.next_power_of_two().ilog2()).rev() {
        let split = move |node: Running| async move {
            let node = &node;
            let pin = |range| async move {
                let key = first_key(range, ranges);
                while node.ranges.pin(USER, &key, Boundary::Pinned).await.is_err() {
                    tokio::time::sleep(4 * TICK).await;
                }
            };
            Ok(join_all((1 << level..ranges).step_by(2 << level).map(pin)).await)
        };
        world.run(async move |nodes| nodes.on(0, split).await).unwrap();
        println!("{:.1?}: {} ranges", world.sim.elapsed(), ranges.div_ceil(1 << level));
    }
    let is_in_place = |record: &RangeRecord| {
        record.target.first() == Some(&record.leader)
            && record.nodes.iter().all(|node| record.target.contains(node))
    };
    for second in 0.. {
        world.pass(Duration::from_secs(1));
        let records = controller::records(&context(&world.nodes, 0).catalog());
        let (placed, moving): (Vec<_>, Vec<_>) = records.into_iter().partition(is_in_place);
        println!("{:.1?}: {} ranges are in place", world.sim.elapsed(), placed.len());
        if placed.len() == ranges {
            break;
        }
        assert!(second < 20, "{:?}", moving.first());
    }
    world.pass(SETTLING_TIME);
}

/// Returns the layout, the load and the calls of each node as JSON.
fn count_calls(world: &mut World, count: usize, ranges: usize, seed: u64) -> String {
    let mut nodes: Vec<_> = (0..count).filter_map(|node| world.nodes.running(node)).collect();
    nodes.sort_by_key(|node| node.ranges.node());
    let index = |node: NodeId| node as usize - 1;
    let mut groups = Vec::new();
    for group in await_health(world, 0).groups {
        let mut hosts: Vec<_> = group.replicas.iter().map(|it| index(it.node)).collect();
        hosts.sort_by_key(|host| *host != index(group.leader));
        groups.push(hosts);
    }
    let [controller, coordinator, layout @ ..] = &groups[..] else { unreachable!() };
    let gatherers = Duties::of(&nodes[0].ranges.0.catalog()).gatherers;
    let gatherers: Vec<_> = gatherers.into_iter().map(index).collect();

    let calls_sent = || nodes.iter().map(|it| it.ranges.0.cluster.calls_sent()).collect::<Calls>();
    let before = calls_sent();
    let began = world.sim.elapsed();
    let total = count * OPERATIONS_PER_NODE;
    let mut rng = Rng::new(seed);
    let mut operations = Vec::new();
    for number in 1..=total as u32 {
        let range = rng.below(ranges);
        let leader = nodes[layout[range][0]].ranges.clone();
        let key = first_key(range, ranges);
        operations.push(leader.0.runtime.clone().spawn(async move {
            match number % 2 {
                0 => leader.get(USER, &key, None).await.map(drop).unwrap(),
                _ => leader.write(USER, &key, None).await.unwrap(),
            }
        }));
        world.pass((began + LOAD_TIME * number / total as u32).saturating_sub(world.sim.elapsed()));
    }
    let mut calls = calls_sent();
    for (after, before) in calls.iter_mut().zip(before) {
        after.iter_mut().for_each(|(service, calls)| *calls -= before[service]);
    }
    world.run(async |_| try_join_all(operations).await).unwrap();

    let rate = total as f64 / LOAD_TIME.as_secs_f64();
    let round_trip_us = TICK.as_micros();
    let duration_us = LOAD_TIME.as_micros();
    let gossip_round_us = GOSSIP_ROUND.as_micros();
    format!(
        r#"{{"rate": {rate}, "duration_us": {duration_us}, "calls": {calls:?},
        "inputs": {{"read_share": 0.5, "round_trip_us": {round_trip_us}, "gossip_round_us": {gossip_round_us}}},
        "layout": {{"nodes": {count}, "controller": {controller:?}, "coordinator": {coordinator:?},
            "gatherers": {gatherers:?}, "ranges": {layout:?}}}}}"#
    )
}

fn check_with_model(run: &str) -> bool {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../bench-harness/scaling.py");
    let mut command = Command::new("python3");
    command.args(["-B", script, "--check", "/dev/stdin"]).stdin(Stdio::piped());
    let mut model = command.spawn().unwrap();
    model.stdin.take().unwrap().write_all(run.as_bytes()).unwrap();
    model.wait().unwrap().success()
}

/// That node leads the controller and the coordinator.
fn lose_first_node(world: &mut World, count: usize, seed: u64) {
    for node in 0..count {
        let liveness = context(&world.nodes, node).cluster.liveness();
        assert_eq!(liveness.borrow().values().filter(|it| **it == Condition::Alive).count(), count);
    }
    let run = Rc::new(Run::default());
    let shared = Rc::clone(&run);
    let nodes = world.nodes.clone();
    let clients = world.spawn(async move {
        join_all((0..8).map(|client| shared.client(&nodes, seed ^ client << 32))).await;
    });
    world.pass(LOAD_TIME / 8);
    world.kill(0, CrashMode::DropUnsynced);
    let killed = world.sim.elapsed();
    world.run(async move |nodes| {
        let take = |node| nodes.on(node, |it| async move { it.ranges.read_timestamp().await });
        try_join_all((1..count).map(take)).await.unwrap();
    });
    let outage = world.sim.elapsed() - killed;
    println!("all nodes have timestamps {outage:.1?} after the loss of the coordinator");
    assert!(outage < Duration::from_secs(3));
    world.restart(0);
    run.is_ending.set(true);
    world.until(|_| clients.borrow().is_some());
    println!("{:.1?}: {} commits", world.sim.elapsed(), run.commits());
    world.run(async move |nodes| run.check(&nodes).await).unwrap();
}
