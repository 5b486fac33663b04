//! One promise of the cluster at a time.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::wire::encode;
use ferrokit_cluster::{METADATA, Machine};
use ferrokit_engine::KeyspaceId;
use ferrokit_proto::v1::{
    CommitRequest, DescribeResponse, GetRangeRequest, GetRequest, Operation, Range, Reason, Write,
};
use ferrokit_storage::sim::CrashMode;
use futures_util::TryStreamExt;
use futures_util::future::join_all;
use tonic::Result;

use super::workload::Api;
use super::world::{Nodes, Running, World, name};
use super::{await_health, await_layout, first_seed, small_ranges};
use crate::ClusterConfig;
use crate::backend::Backend;
use crate::ranges::span::{Side, key_in};
use crate::ranges::wire::request::Call;
use crate::ranges::wire::{self, Attempt, ControllerRequest, Part, Request, Span};
use crate::ranges::{Boundary, controller};

const USER: KeyspaceId = KeyspaceId(0);
const SECOND: Duration = Duration::from_secs(1);

pub(super) fn cluster(count: usize, change: impl FnOnce(&mut ClusterConfig)) -> World {
    let mut config = ClusterConfig { range_bytes: 1 << 20, ..small_ranges() };
    change(&mut config);
    let mut world = World::new(first_seed(), 3, config);
    (0..count).for_each(|_| _ = world.add(|_| ()));
    await_health(&mut world, 0);
    // The leaders move to where the ring has them.
    world.pass(2 * SECOND);
    world
}

/// The node that leads the first range, and another one.
pub(super) fn leader_and_other(world: &mut World) -> (usize, usize) {
    let leader = await_health(world, 0).groups[2].leader as usize - 1;
    (leader, (leader + 1) % 3)
}

fn write(operation: Operation, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Write {
    Write { operation: operation.into(), key: key.into(), value: value.into(), ..Write::default() }
}

fn with_id(nodes: &Nodes, number: u64, writes: Vec<Write>) -> CommitRequest {
    let id = u128::from(nodes.now_ms()) << 80 | u128::from(number);
    CommitRequest {
        transaction_id: id.to_be_bytes().to_vec().into(),
        writes,
        ..CommitRequest::default()
    }
}

fn commit(world: &mut World, node: usize, writes: Vec<Write>) -> Result<Bytes> {
    world.run(async move |nodes| nodes.commit(node, with_id(&nodes, 0, writes)).await)
}

pub(super) fn set(
    world: &mut World,
    node: usize,
    key: &'static str,
    value: &'static str,
) -> Result<Bytes> {
    commit(world, node, vec![write(Operation::Set, key, value)])
}

pub(super) fn get(world: &mut World, node: usize, key: &'static str) -> Result<Option<Bytes>> {
    let request = GetRequest { key: key.into(), ..GetRequest::default() };
    world.run(async move |nodes| Ok(nodes.get(node, request).await?.0))
}

fn count(world: &mut World, node: usize, reverse: bool) -> usize {
    let request =
        GetRangeRequest { range: Some(Range::default()), reverse, ..GetRangeRequest::default() };
    world.run(async move |nodes| {
        loop {
            if let Ok((entries, _)) = nodes.get_range(node, request.clone()).await {
                return entries.len();
            }
        }
    })
}

pub(super) fn split(world: &mut World, key: String) {
    world.run(async move |nodes| {
        let pin = |key: String| {
            nodes.on(
                0,
                |it| async move { it.ranges.pin(USER, key.as_bytes(), Boundary::Pinned).await },
            )
        };
        while pin(key.clone()).await.is_err() {}
    });
}

fn fill(world: &mut World, keys: usize, bytes: usize) {
    let writes = (0..keys).map(|key| write(Operation::Set, format!("{key:05}"), vec![0; bytes]));
    commit(world, 0, writes.collect()).unwrap();
}

fn is_without(description: &DescribeResponse, node: u64) -> bool {
    description.groups.iter().all(|group| group.replicas.iter().all(|replica| replica.node != node))
}

#[test]
fn a_leader_that_is_cut_off_refuses_instead_of_answering_with_old_data() {
    let world = &mut cluster(3, |_| ());
    let (leader, other) = leader_and_other(world);
    set(world, leader, "a", "old").unwrap();
    (0..3)
        .filter(|node| *node != leader)
        .for_each(|node| world.sim.partition(name(leader), name(node)));
    world.pass(4 * SECOND);
    set(world, other, "a", "new").unwrap();
    let asked = world.sim.elapsed();
    assert_eq!(Reason::of(&get(world, leader, "a").unwrap_err()), Reason::Draining);
    assert!(world.sim.elapsed() - asked < 8 * SECOND, "the read index must not hang");
    assert_eq!(Reason::of(&set(world, leader, "a", "lost").unwrap_err()), Reason::Draining);
    let problem = world.run(async move |nodes| {
        nodes.on(leader, |it| async move { Ok(it.ranges.problem()) }).await
    });
    assert!(problem.unwrap().unwrap().contains("majority"));
    (0..3)
        .filter(|node| *node != leader)
        .for_each(|node| world.sim.repair(name(leader), name(node)));
    assert_eq!(get(world, leader, "a").unwrap().unwrap(), "new");
}

#[test]
fn ids_and_watches_outlast_the_leader() {
    let world = &mut cluster(3, |_| ());
    let (leader, other) = leader_and_other(world);
    let request =
        world.run(async |nodes| with_id(&nodes, 7, vec![write(Operation::Append, "a", "x")]));
    let send = |world: &mut World, request: CommitRequest| {
        world.run(async move |nodes| nodes.commit(other, request).await)
    };
    let stamp = send(world, request.clone()).unwrap();
    let nodes = world.nodes.clone();
    let watch = world.spawn(async move {
        let values = nodes.on(other, |it| async move {
            let values = it.ranges.watch(USER, "a".into());
            values
                .try_take_while(|value| std::future::ready(Ok(value.is_some())))
                .try_collect()
                .await
        });
        values.await
    });
    world.pass(SECOND / 2);
    let term = |world: &World, node| {
        world.nodes.running(node).unwrap().ranges.0.cluster.groups().reports()[2].term
    };
    let first_term = term(world, leader);
    world.kill(leader, CrashMode::DropUnsynced);
    let killed = world.sim.elapsed();
    assert_eq!(send(world, request.clone()).unwrap(), stamp);
    assert!(world.sim.elapsed() - killed < 3 * SECOND, "{:?}", world.sim.elapsed() - killed);

    let reused = CommitRequest { writes: vec![write(Operation::Append, "b", "x")], ..request };
    assert_eq!(Reason::of(&send(world, reused).unwrap_err()), Reason::Invalid);
    commit(world, other, vec![write(Operation::Clear, "a", "")]).unwrap();
    world.until(|_| watch.borrow().is_some());
    let values: Vec<_> = watch.take().unwrap().unwrap();
    assert!(
        !values.is_empty() && values.iter().all(|value| value.as_deref() == Some(b"x")),
        "{values:?}"
    );

    // A leader that resumed its term could give two entries one id.
    let second_term = term(world, other);
    (0..3).for_each(|node| world.restart(node));
    await_health(world, 0);
    assert!(first_term < second_term && second_term < term(world, other));
}

#[test]
fn nothing_is_acknowledged_before_a_majority_has_synced_it() {
    let world = &mut cluster(3, |_| ());
    let (leader, _) = leader_and_other(world);
    set(world, leader, "a", "1").unwrap();
    let stall = SECOND * 3 / 4;
    let began = world.sim.elapsed();
    for node in (0..3).filter(|node| *node != leader) {
        world.nodes.0.borrow_mut()[node].stalls_until = began + stall;
    }
    set(world, leader, "a", "2").unwrap();
    assert!(world.sim.elapsed() >= began + stall);
    (0..3).for_each(|node| world.kill(node, CrashMode::DropUnsynced));
    (0..3).filter(|node| *node != leader).for_each(|node| world.restart(node));
    world.until(|nodes| (0..3).all(|node| node == leader || nodes.running(node).is_some()));
    assert_eq!(get(world, leader + 1, "a").unwrap().unwrap(), "2");
}

#[test]
fn an_undecided_transaction_blocks_only_its_keys_and_only_for_a_while() {
    let world = &mut cluster(3, |_| ());
    split(world, "m".into());
    await_health(world, 0);
    set(world, 0, "x", "kept").unwrap();
    let key = key_in(USER, b"x");
    let part = Part {
        span: Some(Span::point(&key)),
        anchor: key_in(USER, b"a"),
        start: 1,
        writes: vec![wire::Write {
            key: key.clone(),
            value: "undecided".into(),
            ..Default::default()
        }],
        attempt: Some(Attempt { id: "orphan".into(), patience_ms: 1000, ..Attempt::default() }),
        ..Part::default()
    };
    let request = Request::new(&key, Call::Prepare(part));
    world
        .run(async |nodes| {
            nodes.on(0, |it| async move { Ok(it.ranges.0.send(&request).await?) }).await
        })
        .unwrap();
    let prepared = world.sim.elapsed();
    set(world, 1, "y", "free").unwrap();
    assert_eq!(get(world, 2, "y").unwrap().unwrap(), "free");
    assert!(world.sim.elapsed() - prepared < SECOND / 2);
    assert_eq!(get(world, 2, "x").unwrap().unwrap(), "kept");
    assert!(world.sim.elapsed() - prepared > SECOND * 3 / 4);
}

#[test]
fn ranges_split_by_size_and_merge_when_they_are_cleared() {
    let world = &mut cluster(4, |config| config.range_bytes = 24 << 10);
    fill(world, 1500, 30);
    await_layout(world, 0, |it| it.groups.len() >= 5);
    assert_eq!([count(world, 1, false), count(world, 2, true)], [1500; 2]);
    let clear = Write { end: Some("01490".into()), ..write(Operation::ClearRange, "00010", "") };
    commit(world, 3, vec![clear, write(Operation::Set, "00700", "after the clear")]).unwrap();
    assert_eq!(count(world, 1, true), 21);
    await_layout(world, 0, |it| it.groups.len() == 3);
    assert_eq!(count(world, 2, false), 21);
    let replicas = |nodes: &Nodes| {
        (0..4)
            .map(|it| nodes.running(it).unwrap().ranges.0.cluster.groups().reports().len())
            .sum::<usize>()
    };
    world.until(|nodes| replicas(nodes) == 3 * 3);
}

#[test]
fn a_range_splits_by_load() {
    let world = &mut cluster(1, |config| config.range_load = 40);
    let nodes = world.nodes.clone();
    world.spawn(async move {
        for round in 0..250 {
            let get = |key: u8| {
                nodes.get(
                    0,
                    GetRequest { key: vec![key * 50 + round % 50].into(), ..Default::default() },
                )
            };
            join_all((0..4).map(get)).await;
            tokio::time::sleep(SECOND / 20).await;
        }
    });
    let start = await_layout(world, 0, |it| it.groups.len() == 4).groups[3].start.clone().unwrap();
    assert!((50..150).contains(&start.key[0]), "{start:?}");
}

#[test]
fn a_dead_node_is_replaced_and_a_leaving_one_is_emptied() {
    let world = &mut cluster(5, |_| ());
    fill(world, 100, 100);
    ["00030", "00060"].into_iter().for_each(|key| split(world, key.into()));
    await_health(world, 1);
    world.kill(0, CrashMode::DropUnsynced);
    await_layout(world, 1, |it| it.nodes[0].state == "dead" && is_without(it, 1));
    world
        .run(async |nodes| nodes.on(1, |it| async move { it.ranges.decommission(3).await }).await)
        .unwrap();
    assert!(is_without(&await_layout(world, 1, |it| it.nodes[2].state == "removed"), 3));
    world.restart(2);
    world.until(|nodes| {
        nodes.0.borrow()[2]
            .refusal
            .as_ref()
            .is_some_and(|it| it.to_string().contains("was removed"))
    });
    assert_eq!(count(world, 3, false), 100);
    let added = world.add(|_| ());
    assert_eq!(world.nodes.running(added).unwrap().ranges.node(), 6);
}

#[test]
fn one_survivor_recovers_the_cluster() {
    let world = &mut cluster(3, |_| ());
    split(world, "m".into());
    let stamp =
        commit(world, 0, vec![write(Operation::Set, "a", "1"), write(Operation::Set, "z", "2")])
            .unwrap();
    await_health(world, 2);
    let recover = |world: &mut World| {
        world.run(async |nodes| {
            nodes.on(2, |it| async move { it.ranges.recover(&[1, 2]).await }).await
        })
    };
    world.kill(0, CrashMode::DropUnsynced);
    assert!(recover(world).unwrap_err().message().contains("node 2 answers"));
    world.kill(1, CrashMode::DropUnsynced);
    assert_eq!(recover(world).unwrap().groups.len(), 4);
    assert_eq!(get(world, 2, "z").unwrap().unwrap(), "2");
    assert!(set(world, 2, "a", "3").unwrap() > stamp);
    world.restart(0);
    world.until(|nodes| nodes.0.borrow()[0].refusal.is_some());
    world.add(|_| ());
    await_layout(world, 2, |it| {
        it.groups.iter().all(|group| group.replicas.len() == 2) && it.nodes[1].state == "removed"
    });
}

#[test]
fn nearly_full_devices_take_only_clears() {
    let world = &mut cluster(3, |_| ());
    set(world, 0, "a", "1").unwrap();
    let machines: Vec<_> = world.nodes.0.borrow().iter().map(|node| node.machine.clone()).collect();
    machines
        .iter()
        .for_each(|machine| machine.set_capacity_bytes(machine.used_bytes() + (100 << 10)));
    world.pass(SECOND);
    assert_eq!(Reason::of(&set(world, 0, "b", "2").unwrap_err()), Reason::Storage);
    commit(world, 0, vec![write(Operation::Clear, "a", "")]).unwrap();
    assert_eq!(get(world, 1, "a").unwrap(), None);
    machines.iter().for_each(|machine| machine.set_capacity_bytes(8 << 30));
    world.pass(SECOND);
    set(world, 0, "b", "2").unwrap();
}

#[test]
fn idle_ranges_send_and_write_nothing() {
    let world = &mut cluster(3, |_| ());
    let io_count = |world: &World| {
        world.nodes.0.borrow().iter().map(|node| node.machine.io_count()).sum::<u64>()
    };
    let traffic = |world: &mut World| {
        world.pass(4 * SECOND);
        let before = io_count(world);
        let mut in_flight = 0;
        for _ in 0..1500 {
            world.sim.step().unwrap();
            world.sim.links(|links| in_flight += links.flatten().count());
        }
        assert_eq!(io_count(world), before);
        in_flight
    };
    (0..4).for_each(|key| split(world, format!("a{key}")));
    let with_few = traffic(world);
    (10..34).for_each(|key| split(world, format!("b{key}")));
    let with_many = traffic(world);
    assert!(with_many < with_few * 3 / 2, "{with_few} with 5 ranges, {with_many} with 29");
}

#[test]
fn a_leader_whose_range_was_absorbed_in_its_absence_gives_up_its_keys() {
    let world = &mut cluster(4, |_| ());
    split(world, "m".into());
    world.pass(3 * SECOND);
    let absent = await_health(world, 0).groups[3].leader as usize - 1;
    let other = (absent + 1) % 4;
    (0..4)
        .filter(|node| *node != absent)
        .for_each(|node| world.sim.partition(name(absent), name(node)));
    world.run(async move |nodes| {
        while nodes
            .on(other, |it| async move { it.ranges.pin(USER, b"m", Boundary::Free).await })
            .await
            .is_err()
        {}
    });
    await_layout(world, other, |it| it.groups.len() == 3);
    (0..4)
        .filter(|node| *node != absent)
        .for_each(|node| world.sim.repair(name(absent), name(node)));
    world.until(|nodes| {
        nodes
            .running(absent)
            .unwrap()
            .ranges
            .0
            .replicas
            .find(b"\0m", Side::At)
            .is_none_or(|it| it.group == 2)
    });
}

#[test]
fn two_commits_with_very_many_items_do_not_cost_their_product() {
    let world = &mut cluster(1, |_| ());
    split(world, "m".into());
    let clear = |key| Write {
        end: Some(format!("z{key}a").into()),
        ..write(Operation::ClearRange, format!("z{key}"), "")
    };
    let adds = (0..10_000).map(|_| write(Operation::Add, "y", vec![1, 0]));
    let writes: Vec<_> =
        (0..5000).map(clear).chain(adds).chain([write(Operation::Set, "a", "")]).collect();
    world.run(async move |nodes| {
        let commits = [1, 2].map(|number| nodes.commit(0, with_id(&nodes, number, writes.clone())));
        join_all(commits).await.into_iter().for_each(|stamp| drop(stamp.unwrap()));
    });
    assert_eq!(get(world, 0, "y").unwrap().unwrap()[..], 20_000_u16.to_le_bytes());
}

#[test]
fn copies_of_a_commit_do_not_wait_for_each_other() {
    let world = &mut cluster(3, |_| ());
    split(world, "m".into());
    await_health(world, 0);
    let writes = ["a", "z"].map(|key| write(Operation::Add, key, vec![1])).to_vec();
    let time = world.run(async move |nodes| {
        let request = with_id(&nodes, 1, writes);
        let first = nodes.commit(0, request.clone()).await.unwrap();
        let begun = tokio::time::Instant::now();
        let copies = (0..100).map(|node| nodes.commit(node, request.clone()));
        join_all(copies).await.into_iter().for_each(|stamp| assert_eq!(stamp.unwrap(), first));
        begun.elapsed()
    });
    println!("100 copies took {time:?}");
    assert!(time < SECOND);
    assert_eq!(get(world, 0, "z").unwrap().unwrap()[..], [1]);
}

#[test]
fn a_range_keeps_no_entry_in_memory() {
    let mut world = cluster(1, |_| ());
    let apply = |node: Running| async move {
        let replica = node.ranges.0.replicas.find(&key_in(USER, b""), Side::At).unwrap();
        let entry = encode(&wire::Command { state: replica.state(), ..wire::Command::default() });
        replica.apply(entry.clone(), replica.applied().unwrap()).await.unwrap();
        Ok(entry.is_unique())
    };
    assert!(world.run(async move |nodes| nodes.on(0, apply).await).unwrap());
}

#[test]
fn the_controller_takes_many_requests_in_few_entries_and_a_repeated_report_in_none() {
    let mut world = cluster(3, |_| ());
    let entries_for = |world: &mut World, request: ControllerRequest| {
        let ask = |node: Running| async move {
            let cluster = &node.ranges.0.cluster;
            let last_index = || cluster.groups().reports()[0].last.unwrap().index;
            let before = last_index();
            let answers = join_all((0..300).map(|_| cluster.ask(METADATA, encode(&request)))).await;
            let answers: BTreeSet<_> = answers.into_iter().map(|it| it.unwrap()).collect();
            Ok((last_index() - before, answers.len()))
        };
        world.run(async move |nodes| nodes.on(0, ask).await).unwrap()
    };
    let (entries, ids) = entries_for(&mut world, ControllerRequest::default());
    assert_eq!(ids, 300);
    assert!(entries < 10, "{entries}");

    let catalog = world.nodes.running(0).unwrap().ranges.0.catalog();
    let report = controller::records(&catalog).pop();
    assert_eq!(entries_for(&mut world, ControllerRequest { report }), (0, 1));
}
