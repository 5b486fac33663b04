//! What a large cluster relies on, shown with few nodes: gatherers, shared read indexes, and splits
//! whose cost does not grow with the range map.

mod hundred;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_cluster::wire::encode;
use ferrokit_cluster::{Catalog, METADATA};
use ferrokit_engine::KeyspaceId;
use ferrokit_storage::sim::CrashMode;
use futures_util::future::{join_all, try_join_all};
use tokio::time::{Instant, sleep};

use super::workload::Run;
use super::world::{Nodes, Running, World, name};
use super::{await_health, first_seed, small_ranges, variable};
use crate::ClusterConfig;
use crate::ranges::context::{COORDINATOR, Context};
use crate::ranges::timestamps::Counters;
use crate::ranges::wire::{ControllerRequest, Duties, RangeRecord, Span, TimestampRequest};
use crate::ranges::{Boundary, controller, duties};

const NODES: usize = 6;
const SECOND: Duration = Duration::from_secs(1);

/// Checks the timestamps that the nodes get, against each other and against real time.
#[derive(Default)]
struct Audit {
    greatest: Cell<u64>,
    taken: RefCell<BTreeSet<u64>>,
}

impl Audit {
    /// Returns how long the node has needed, if it has got them.
    async fn take(&self, nodes: &Nodes, node: usize, count: u64) -> Option<Duration> {
        let known = self.greatest.get();
        let began = Instant::now();
        let take = |it: Running| async move { Ok(it.ranges.0.timestamps.take(count, 0).await?) };
        let first = nodes.on(node, take).await.ok()?;
        assert!(first > known, "{first} was asked for when {known} was known");
        for timestamp in first..first + count {
            assert!(self.taken.borrow_mut().insert(timestamp), "{timestamp} has come twice");
        }
        self.greatest.set(self.greatest.get().max(first + count.saturating_sub(1)));
        Some(began.elapsed())
    }
}

fn context(nodes: &Nodes, node: usize) -> Arc<Context> {
    nodes.running(node).unwrap().ranges.0
}

fn cluster(seed: u64, count: usize) -> World {
    let mut world = World::new(seed, 3, ClusterConfig { range_bytes: 1 << 20, ..small_ranges() });
    (0..count).for_each(|_| _ = world.add(|_| ()));
    await_health(&mut world, 0);
    world
}

fn gatherer_of(nodes: &Nodes, node: usize) -> Option<usize> {
    let context = context(nodes, node);
    let cluster = &context.cluster;
    let gatherer = Duties::of(&context.catalog()).gatherer_of(cluster.id(), &cluster.nodes())?;
    Some(gatherer as usize - 1)
}

fn total(world: &World, counter: impl Fn(&Counters) -> &AtomicU64) -> u64 {
    let running = (0..NODES).filter_map(|node| world.nodes.running(node));
    running.map(|it| counter(&it.ranges.0.timestamps.counters).load(Ordering::Relaxed)).sum()
}

fn isolate(world: &mut World, node: usize) {
    let count = world.nodes.0.borrow().len();
    for other in (0..count).filter(|other| *other != node) {
        world.sim.partition(name(node), name(other));
    }
}

#[test]
fn gathered_timestamps_follow_real_time_under_faults() {
    duties::LARGE.set(NODES);
    let seed = first_seed();
    let world = &mut cluster(seed, NODES);
    world.until(|nodes| (0..NODES).all(|node| gatherer_of(nodes, node).is_some()));
    let audit = Rc::new(Audit::default());

    let shared = Rc::clone(&audit);
    world.run(async move |nodes| {
        let ask = async |node| {
            for round in 0..20 {
                shared.take(&nodes, node, round % 3).await.unwrap();
            }
        };
        join_all((0..NODES).map(ask)).await;
    });
    assert_eq!(total(world, |it| &it.to_gatherer), 120);
    assert!(total(world, |it| &it.to_coordinator) < 120);

    let run = Rc::new(Run::default());
    let clients = world.spawn(load(world.nodes.clone(), Rc::clone(&run), Rc::clone(&audit), seed));
    world.pass(SECOND / 4);
    let gatherer = gatherer_of(&world.nodes, 0).unwrap();
    isolate(world, gatherer);
    let detour = world.run(async move |nodes| audit.take(&nodes, 0, 1).await).unwrap();
    assert!(detour < SECOND / 4, "a silent gatherer has cost {detour:?}");
    assert!(total(world, |it| &it.bypasses) > 0);
    world.until(|nodes| {
        !Duties::of(&context(nodes, 0).catalog()).gatherers.contains(&(gatherer as u64 + 1))
    });

    // The coordinator goes on for a while, beside its successor.
    let leader = context(&world.nodes, 0).cluster.groups().leader(COORDINATOR).unwrap();
    let second_gatherer = gatherer_of(&world.nodes, 0).unwrap();
    isolate(world, leader as usize - 1);
    world.pass(2 * SECOND);
    world.kill(second_gatherer, CrashMode::DropUnsynced);
    world.pass(SECOND / 4);
    for node in 0..NODES {
        (0..node).for_each(|other| world.sim.repair(name(node), name(other)));
    }
    world.restart(second_gatherer);
    run.is_ending.set(true);
    world.until(|_| clients.borrow().is_some());
    assert!(run.commits() > 0);
    world.run(async move |nodes| run.check(&nodes).await).unwrap();
}

async fn load(nodes: Nodes, run: Rc<Run>, audit: Rc<Audit>, seed: u64) {
    let ask = async |node| {
        while !run.is_ending.get() {
            audit.take(&nodes, node, node as u64 % 3).await;
            sleep(SECOND / 20).await;
        }
    };
    let clients = [1, 2, 3].map(|client| run.client(&nodes, seed ^ client << 32));
    tokio::join!(join_all(clients), join_all((0..NODES).map(ask)));
}

#[test]
fn a_gatherer_paces_several_nodes_but_not_a_single_one() {
    let world = &mut cluster(first_seed(), 1);
    let mut time_of_rounds = |callers: usize| {
        let ask = move |node: Running| async move {
            let gather = |_| node.ranges.0.timestamps.gather(TimestampRequest::default());
            gather(0).await?;
            let began = Instant::now();
            for _ in 0..20 {
                try_join_all((0..callers).map(gather)).await?;
            }
            Ok(began.elapsed().as_millis())
        };
        world.run(async move |nodes| nodes.on(0, ask).await).unwrap()
    };
    assert!(time_of_rounds(1) < 5);
    assert!(time_of_rounds(2) >= 19);
}

#[test]
fn the_coordinator_shares_a_read_index_only_among_requests_that_came_before_it() {
    let world = &mut cluster(first_seed(), 3);
    let leader = context(&world.nodes, 0).cluster.groups().leader(COORDINATOR).unwrap();
    let leader = leader as usize - 1;
    let ask = |node: Running| async move {
        let request = encode(&TimestampRequest::default());
        let began = Instant::now();
        let ask = |_| node.ranges.0.cluster.ask(COORDINATOR, request.clone());
        let answers = join_all((0..200).map(ask)).await;
        Ok((answers.iter().flatten().count(), began.elapsed()))
    };
    let (answers, time) = world.run(async move |nodes| nodes.on(leader, ask).await).unwrap();
    assert_eq!(answers, 200);
    assert!(time < SECOND / 3, "{time:?} is too long for a few round trips");
    isolate(world, leader);
    let (answers, _) = world.run(async move |nodes| nodes.on(leader, ask).await).unwrap();
    assert_eq!(answers, 0);
}

/// Adds records beyond the last key, which no range contradicts.
fn add_records(world: &mut World, numbers: std::ops::Range<u64>) {
    let key = |number: u64| Bytes::from((9 << 56 | number).to_be_bytes().to_vec());
    let request = |number| {
        let span = Some(Span::new(&key(number), &key(number + 1)));
        let report = Some(RangeRecord { id: 1 << 40 | number, span, ..RangeRecord::default() });
        encode(&ControllerRequest { report })
    };
    let last = key(numbers.end - 1);
    for requests in numbers.map(request).collect::<Vec<_>>().chunks(250).map(<[_]>::to_vec) {
        let report = |node: Running| async move {
            let ask = |request| node.ranges.0.cluster.ask(METADATA, request);
            Ok(try_join_all(requests.into_iter().map(ask)).await.unwrap())
        };
        world.run(async move |nodes| nodes.on(0, report).await).unwrap();
    }
    await_plan(world, 0, &last);
    // The census reads the new records within its period.
    world.pass(5 * SECOND / 2);
}

fn await_plan(world: &mut World, node: usize, start: &[u8]) {
    world.until(|nodes| {
        let record = controller::record_at(&context(nodes, node).catalog(), start);
        record.is_some_and(|record| !record.target.is_empty())
    });
}

/// The entries of catalogs that all nodes touch in the two seconds from a split on.
fn visits_of_split(world: &mut World, key: u8) -> u64 {
    let before = Catalog::visits();
    let pin = move |it: Running| async move {
        it.ranges.pin(KeyspaceId(0), &[key], Boundary::Pinned).await
    };
    world.run(async move |nodes| nodes.on(0, pin).await).unwrap();
    world.pass(2 * SECOND);
    let visits = Catalog::visits() - before;
    assert!(controller::record_at(&context(&world.nodes, 3).catalog(), &[0, key]).is_some());
    visits
}

/// `FERROKIT_RANGES` is the size of the larger map.
#[test]
fn the_work_of_a_split_does_not_grow_with_the_ranges() {
    let ranges = variable("FERROKIT_RANGES").unwrap_or(2200);
    let world = &mut cluster(first_seed(), 4);
    add_records(world, 0..100);
    let small = visits_of_split(world, 1);
    add_records(world, 100..ranges);
    let large = visits_of_split(world, 2);
    println!("one split touches {small} entries with 100 ranges, and {large} with {ranges}");
    assert!(large <= 2 * small);

    // The map has more than one page.
    world.restart(3);
    world.until(|nodes| nodes.running(3).is_some());
    await_plan(world, 3, &[0, 2]);
    assert_eq!(controller::records(&context(&world.nodes, 3).catalog()).len() as u64, ranges + 3);
}
