//! Devices that are smaller than the others, or that another program fills.

use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::Placement;
use ferrokit_cluster::planted::{Fault, PLANTED};
use ferrokit_cluster::wire::decode;
use ferrokit_conformance::Rng;
use ferrokit_engine::{KeyspaceId, WriteOptions};
use ferrokit_proto::is_full_store;
use ferrokit_proto::v1::{CommitRequest, GetRequest, Namespace, Operation, Write};
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_storage::{Fs, OpenMode};
use tonic::Result;

use super::progress::Verdict;
use super::workload::Api;
use super::world::{Nodes, World, name};
use super::{await_health, await_layout, first_seed, schedule, small_ranges};
use crate::ClusterConfig;
use crate::ranges::span::{ALL, key_in};
use crate::ranges::{Boundary, controller, data};

const USER: KeyspaceId = KeyspaceId(0);
const SECOND: Duration = Duration::from_secs(1);
const LARGE_DISK_BYTES: u64 = 8 << 30;
/// A quarter of what a node sets aside.
const RESERVE_BYTES_MIN: u64 = 64 << 10;
const VALUE_BYTES: usize = 20 << 10;
/// The keys of the bulk lie between these.
const BULK: [&str; 2] = ["~", "~~"];

impl World {
    /// One device stays small while the data outgrow it and are cleared.
    pub(super) fn endure_small_device(&mut self, rng: &mut Rng) -> Verdict {
        let mut others = self.members();
        let small = others.swap_remove(rng.below(others.len()));
        self.leave_free(small, (900 << 10) + rng.below(300 << 10) as u64);
        // More than the free bytes, and than the engine's spare files and reserve.
        for number in 0..26 {
            self.write_aside(others[0], vec![bulk(number, 90_000)])?;
            let left = self.free_bytes(small) + self.reserve_bytes(small);
            if left < RESERVE_BYTES_MIN {
                return Err(format!("n{small} has kept only {left} bytes in reserve"));
            }
        }
        self.kill(small, CrashMode::Random(rng.below(1 << 30) as u64));
        self.restart(small);
        self.demand_writes(&others)?;
        self.write_aside(others[0], clear_from(0))?;
        self.demand_voters().inspect_err(|_| self.print_files(small))
    }

    /// Writes to `/system`, which the workloads leave alone. A split or a hand-over may spoil a try.
    fn write_aside(&mut self, node: usize, writes: Vec<Write>) -> Verdict {
        let namespace = Namespace::System.into();
        let request = CommitRequest { namespace, writes, ..CommitRequest::default() };
        self.run(async move |nodes| {
            let mut failure = String::new();
            for _ in 0..10 {
                let Err(status) = nodes.commit(node, request.clone()).await else { return Ok(()) };
                failure = format!("no progress: {}", status.message());
                tokio::time::sleep(SECOND / 2).await;
            }
            Err(failure)
        })
    }

    fn disk(&self, node: usize) -> SimMachine {
        self.nodes.0.borrow()[node].machine.clone()
    }

    fn leave_free(&self, node: usize, bytes: u64) {
        let disk = self.disk(node);
        disk.set_capacity_bytes(disk.used_bytes() + bytes);
    }

    fn free_bytes(&self, node: usize) -> u64 {
        self.disk(node).fs().free_bytes("/").unwrap()
    }

    fn reserve_bytes(&self, node: usize) -> u64 {
        self.disk(node).fs().open("/data/raft/log/reserve", OpenMode::Read).unwrap().len().unwrap()
    }

    fn print_files(&self, node: usize) {
        println!("n{node} has {} KiB free", self.free_bytes(node) >> 10);
        let files = self.disk(node).fs();
        for directory in ["/data", "/data/log", "/data/raft/log", "/data/raft/images"] {
            let sized = |name: String| {
                let file = files.open(&format!("{directory}/{name}"), OpenMode::Read).ok()?;
                Some(format!("{name} {}", file.len().ok()? >> 10))
            };
            let entries = files.list(directory).unwrap().into_iter();
            let sizes: Vec<_> = entries.filter_map(|entry| sized(entry.name)).collect();
            println!("  {directory}: {}", sizes.join(", "));
        }
    }

    /// Without an id, so that the proxy hides no unknown outcome by sending it again.
    fn write_once(&mut self, node: usize, writes: Vec<Write>) -> Result<()> {
        let request = CommitRequest { writes, ..CommitRequest::default() };
        self.run(async move |nodes| nodes.commit(node, request).await.map(drop))
    }
}

fn bulk_key(number: usize) -> String {
    format!("{}{number:04}", BULK[0])
}

/// Its value cannot be compressed.
fn bulk(number: usize, bytes: usize) -> Write {
    let mut rng = Rng::new(number as u64);
    let value: Bytes =
        (0..bytes / 4).flat_map(|_| (rng.below(1 << 32) as u32).to_le_bytes()).collect();
    Write {
        operation: Operation::Set.into(),
        key: bulk_key(number).into(),
        value,
        ..Write::default()
    }
}

fn clear_from(number: usize) -> Vec<Write> {
    let operation = Operation::ClearRange.into();
    let key = bulk_key(number).into();
    vec![Write { operation, key, end: Some(BULK[1].into()), ..Write::default() }]
}

fn cluster(count: usize, log_bytes: u64, range_bytes: u64) -> World {
    let config = ClusterConfig { log_bytes, range_bytes, ..small_ranges() };
    let mut world = World::new(first_seed(), 3, config);
    (0..count).for_each(|_| _ = world.add(|_| ()));
    await_health(&mut world, 0);
    // The leaders move to where the controller wants them.
    world.pass(2 * SECOND);
    world
}

/// The leader of the first range, and its followers.
fn roles(world: &mut World) -> [usize; 3] {
    let leader = await_health(world, 0).groups[2].leader as usize - 1;
    [0, 1, 2].map(|step| (leader + step) % 3)
}

fn split(world: &mut World, number: usize) {
    world.run(async move |nodes| {
        let pin = || {
            let key = bulk_key(number);
            nodes.on(
                0,
                |it| async move { it.ranges.pin(USER, key.as_bytes(), Boundary::Pinned).await },
            )
        };
        while pin().await.is_err() {}
    });
}

#[track_caller]
fn grow(world: &mut World, node: usize, numbers: std::ops::Range<usize>) {
    for number in numbers {
        world.write_once(node, vec![bulk(number, VALUE_BYTES)]).unwrap();
    }
}

fn has(world: &mut World, node: usize, number: usize) -> bool {
    try_has(world, node, number).unwrap()
}

fn try_has(world: &mut World, node: usize, number: usize) -> Result<bool> {
    let request = GetRequest { key: bulk_key(number).into(), ..GetRequest::default() };
    world.run(async move |nodes| Ok(nodes.get(node, request).await?.0.is_some()))
}

/// Whether the node's own engine has the key.
fn stores(world: &mut World, node: usize, number: usize) -> bool {
    let key = key_in(USER, bulk_key(number).as_bytes());
    world.run(async move |nodes| {
        let value = nodes.on(node, |it| async move {
            Ok(data::get(&*it.ranges.0.store.engine, &key).await.unwrap())
        });
        value.await.unwrap().is_some()
    })
}

#[track_caller]
fn assert_refused(outcome: Result<()>) {
    assert!(outcome.as_ref().is_err_and(is_full_store), "{outcome:?}");
}

#[track_caller]
fn restart_after_power_loss(world: &mut World, nodes: &[usize]) {
    nodes.iter().for_each(|node| world.kill(*node, CrashMode::DropUnsynced));
    nodes.iter().for_each(|node| world.restart(*node));
    for node in nodes.iter().copied() {
        world.until(|all| all.running(node).is_some() || all.0.borrow()[node].refusal.is_some());
        if let Some(refusal) = &world.nodes.0.borrow()[node].refusal {
            world.print_files(node);
            panic!("{refusal}");
        }
    }
}

/// Waits until no node is full, and no replica is behind.
#[track_caller]
fn await_recovery(world: &mut World, node: usize) {
    eventually(world, |world| {
        let layout = await_layout(world, node, |_| true);
        let mut replicas = layout.groups.iter().flat_map(|group| &group.replicas);
        layout.nodes.iter().all(|node| node.state == "alive")
            && layout.groups.iter().all(|group| group.leader != 0)
            && replicas.all(|replica| replica.is_voter && replica.lag == Some(0))
    });
}

/// Shows what takes the space if it does not happen.
#[track_caller]
fn eventually(world: &mut World, holds: impl Fn(&mut World) -> bool) {
    let end = world.sim.elapsed() + 25 * SECOND;
    while !holds(world) {
        if world.sim.elapsed() >= end {
            world.nodes.print_replicas();
            world.members().into_iter().for_each(|node| world.print_files(node));
            panic!("it did not happen");
        }
        world.pass(SECOND / 4);
    }
}

#[test]
fn a_full_leader_hands_over_and_recovers_when_keys_are_cleared_or_space_is_added() {
    let world = &mut cluster(3, 256 << 10, 1 << 20);
    let [small, other, _] = roles(world);
    world.leave_free(small, 2 << 20);
    grow(world, small, 0..130);
    assert!(stores(world, small, 10) && !stores(world, small, 129));
    assert!(world.free_bytes(small) > 0);
    restart_after_power_loss(world, &[small]);

    world.write_once(other, clear_from(3)).unwrap();
    await_recovery(world, other);
    assert!(stores(world, small, 2) && !stores(world, small, 10));

    world.leave_free(small, 0);
    grow(world, other, 3..30);
    world.leave_free(small, LARGE_DISK_BYTES);
    await_recovery(world, other);
    assert!(stores(world, small, 29));
}

#[test]
fn a_leader_that_has_room_only_for_short_commits_hands_over_for_a_long_one() {
    let world = &mut cluster(3, 256 << 10, 8 << 20);
    let [small, other, _] = roles(world);
    // It is not full, but has room for less than 200 KiB.
    world.leave_free(small, 800 << 10);
    world.pass(SECOND / 4);
    world.write_once(small, (0..4).map(|number| bulk(number, 90_000)).collect()).unwrap();
    assert!(has(world, other, 0));
}

#[test]
fn a_full_follower_skips_entries_that_its_leader_still_has() {
    let world = &mut cluster(3, 4 << 20, 8 << 20);
    let [leader, full, _] = roles(world);
    grow(world, leader, 0..20);
    world.leave_free(full, 0);
    world.pass(SECOND / 4);
    grow(world, leader, 20..30);
    world.pass(2 * SECOND);
    assert!(stores(world, full, 19) && !stores(world, full, 20));
    world.write_once(leader, clear_from(5)).unwrap();
    await_layout(world, leader, |it| it.groups[2].replicas.iter().all(|it| it.lag == Some(0)));
    assert!(stores(world, full, 4) && !stores(world, full, 19));
}

#[test]
fn a_majority_that_fills_up_refuses_commits_across_ranges_as_a_whole() {
    let world = &mut cluster(3, 256 << 10, 8 << 20);
    split(world, 1000);
    let [roomy, first, second] = roles(world);
    world.leave_free(first, 1800 << 10);
    world.leave_free(second, 2800 << 10);
    let pair = |number| [number, 1000 + number].map(|it| bulk(it, VALUE_BYTES / 2)).to_vec();
    let mut written = 0;
    let mut refusals = 0;
    while refusals < 10 {
        match world.write_once(roomy, pair(written)) {
            Ok(()) => written += 1,
            refusal => {
                assert_refused(refusal);
                assert!(!has(world, first, written) && !has(world, second, 1000 + written));
                refusals += 1;
            }
        }
    }
    assert!(has(world, first, written - 1) && has(world, second, 1000 + written - 1));
    world.write_once(second, clear_from(0)).unwrap();
    await_recovery(world, roomy);
    eventually(world, |world| world.write_once(first, pair(0)).is_ok());
}

#[test]
fn devices_without_a_free_byte_restart_elect_read_split_and_clear() {
    let world = &mut cluster(3, 256 << 10, 8 << 20);
    let [leader, first, second] = roles(world);
    grow(world, leader, 0..60);
    // The leader does not know yet, so this entry needs the reserve of a follower.
    [first, second].into_iter().for_each(|node| world.leave_free(node, 0));
    world.pass(SECOND / 8);
    let is_written = world.write_once(leader, vec![bulk(60, VALUE_BYTES)]);
    let is_written = is_written.map_err(|status| assert_refused(Err(status))).is_ok();
    // A node may make room by shortening its log, and its leader hears of that only with an answer.
    let refusal_by = |world: &mut World, node| {
        (0..4).try_for_each(|_| {
            world.write_once(node, vec![bulk(61, 8)])?;
            [first, second].into_iter().for_each(|full| world.leave_free(full, 0));
            world.pass(SECOND / 8);
            Ok(())
        })
    };
    assert_refused(refusal_by(world, leader));

    (0..3).for_each(|node| world.leave_free(node, 0));
    world.kill(leader, CrashMode::DropUnsynced);
    restart_after_power_loss(world, &[first, second]);
    // Two voters can split their votes for longer than a read waits.
    eventually(world, |world| try_has(world, first, 60).is_ok());
    assert_eq!(has(world, first, 60), is_written);
    assert_refused(refusal_by(world, first));
    restart_after_power_loss(world, &[leader]);
    split(world, 30);
    world.write_once(first, clear_from(1)).unwrap();
    await_recovery(world, leader);
    // A leader remembers a follower's shortage for some seconds.
    eventually(world, |world| world.write_once(leader, vec![bulk(1, VALUE_BYTES)]).is_ok());
    assert!(has(world, second, 0));
}

#[test]
fn a_follower_that_cannot_catch_up_keeps_its_vote_and_its_data() {
    let world = &mut cluster(3, 256 << 10, 8 << 20);
    let [leader, full, lost] = roles(world);
    grow(world, leader, 0..5);
    world.leave_free(full, 0);
    grow(world, leader, 5..40);
    world.pass(3 * SECOND);
    world.kill(lost, CrashMode::DropUnsynced);
    world.pass(3 * SECOND);
    assert_refused(world.write_once(leader, vec![bulk(40, 8)]));
    assert_refused(world.write_once(leader, clear_from(0)));
    assert!(has(world, leader, 39) && stores(world, full, 4));
    world.leave_free(full, LARGE_DISK_BYTES);
    eventually(world, |world| world.write_once(leader, vec![bulk(40, 8)]).is_ok());
    eventually(world, |world| stores(world, full, 39));
}

/// So does an older release.
#[test]
fn a_follower_that_has_taken_more_than_it_can_apply_recovers() {
    let world = &mut cluster(3, 256 << 10, 8 << 20);
    let [leader, small, _] = roles(world);
    world.leave_free(small, 1500 << 10);
    PLANTED.set(Some(Fault::FullFollowerTakesAll));
    let whole = world.reserve_bytes(small);
    for number in 0..120 {
        grow(world, leader, number..number + 1);
        // It has taken entries up to the last free byte, and beyond.
        if world.reserve_bytes(small) < whole {
            PLANTED.set(None);
        }
    }
    assert_eq!(PLANTED.get(), None, "the device has not filled up");
    restart_after_power_loss(world, &[small]);
    world.write_once(leader, clear_from(0)).unwrap();
    await_recovery(world, leader);
    assert!(!stores(world, small, 1));
}

#[test]
fn an_image_that_cannot_be_installed_gives_way_to_a_smaller_one() {
    let world = &mut cluster(3, 256 << 10, 8 << 20);
    let [leader, small, _] = roles(world);
    world.kill(small, CrashMode::ProcessKill);
    grow(world, leader, 0..80);
    world.restart(small);
    let files = world.disk(small).fs();
    let is_installing = || files.exists("/data/raft/images/2.image").unwrap();
    world.until(|_| is_installing());
    world.kill(small, CrashMode::ProcessKill);
    world.leave_free(small, 0);
    restart_after_power_loss(world, &[small]);
    assert!(!stores(world, small, 79));
    world.write_once(leader, clear_from(1)).unwrap();
    await_recovery(world, leader);
    assert!(stores(world, small, 0) && !stores(world, small, 1));
}

#[test]
fn the_name_of_a_file_stands_in_for_a_log_start_that_the_engine_could_not_take() {
    let world = &mut cluster(1, 64 << 10, 8 << 20);
    for number in 0..12 {
        grow(world, 0, number..number + 1);
        world.pass(SECOND / 4);
    }
    let start: u64 = world.run(async |nodes| {
        let stored = nodes.on(0, |it| async move {
            let engine = &*it.ranges.0.store.engine;
            let start = data::get(engine, &key_in(data::CLUSTER, b"log-start")).await.unwrap();
            engine.delete(data::CLUSTER, b"log-start", &WriteOptions::default()).await.unwrap();
            Ok(start.unwrap())
        });
        decode(stored.await.unwrap()).unwrap()
    });
    world.restart(0);
    world.until(|nodes| nodes.0.borrow()[0].refusal.is_some());
    world.disk(0).fs().open(&format!("/data/raft/log-start-{start}"), OpenMode::CreateNew).unwrap();
    world.restart(0);
    await_health(world, 0);
    assert!(has(world, 0, 11));
}

#[test]
fn replicas_leave_a_node_that_fills_up_and_return_when_it_has_room() {
    let world = &mut cluster(4, 128 << 10, 256 << 10);
    (1..12).for_each(|range| split(world, range * 8));
    let small = 3;
    let held =
        |nodes: &Nodes| nodes.running(small).unwrap().ranges.0.replicas.overlapping(&ALL).len();
    let share =
        |nodes: &Nodes| nodes.running(0).unwrap().ranges.0.catalog().member(4).unwrap().share;
    let is_placed = |nodes: &Nodes| {
        let records = controller::records(&nodes.running(0).unwrap().ranges.0.catalog());
        let wanted = records.iter().filter(|it| it.target.contains(&4)).count();
        wanted == held(nodes)
            && records.iter().all(|it| it.nodes.iter().all(|node| it.target.contains(node)))
    };
    grow(world, 0, 0..96);
    eventually(world, |world| is_placed(&world.nodes));
    let usual = held(&world.nodes);

    // What the node frees by itself could end the shortage, so that is taken too.
    eventually(world, |world| {
        world.leave_free(small, world.free_bytes(small).min(1100 << 10));
        share(&world.nodes).is_some()
    });
    eventually(world, |world| held(&world.nodes) < usual && is_placed(&world.nodes));
    world.pass(6 * SECOND);
    let settled = share(&world.nodes);
    world.restart(small);
    world.pass(8 * SECOND);
    assert_eq!(share(&world.nodes), settled);
    assert!((1..usual).contains(&held(&world.nodes)));

    world.leave_free(small, LARGE_DISK_BYTES);
    eventually(world, |world| held(&world.nodes) == usual);
    assert_eq!(share(&world.nodes), Some(Placement::WHOLE_SHARE));
}

#[test]
fn a_small_new_node_is_not_given_what_it_cannot_hold() {
    let world = &mut cluster(3, 128 << 10, 2 << 20);
    (1..3).for_each(|range| split(world, range * 30));
    grow(world, 0, 0..90);
    let small = world.add(|_| ());
    world.leave_free(small, 700 << 10);
    // No image may come while the node still remembers its large device.
    (0..small).for_each(|other| world.sim.hold(name(small), name(other)));
    world.pass(SECOND / 8);
    (0..small).for_each(|other| world.sim.release(name(small), name(other)));
    let has_learner = |it: &ferrokit_proto::v1::DescribeResponse| {
        it.groups.iter().any(|it| it.replicas.len() > 3)
    };
    await_layout(world, 0, has_learner);
    world.until(|nodes| {
        nodes.running(0).unwrap().ranges.0.catalog().member(4).unwrap().share.is_some()
    });
    let layout = await_layout(world, 0, move |it| !has_learner(it));
    assert_eq!(layout.nodes[small].state, "alive");
    assert!(layout.groups.iter().flat_map(|it| &it.replicas).all(|it| it.node != 4));
}

#[test]
#[ignore = "takes several schedules"]
fn a_follower_that_fills_its_device_is_found() {
    schedule::find(Fault::FullFollowerTakesAll, "small device");
}
