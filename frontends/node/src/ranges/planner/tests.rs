//! The planner and the range map, without a cluster.

use std::time::{Duration, Instant};

use ferrokit_cluster::wire::{Member, Settings};

use super::*;
use crate::ranges::controller::{Occupancy, changed_starts, note_report, record_at, records};
use crate::ranges::routes::Routes;
use crate::ranges::span::ALL;
use crate::ranges::wire::Span;

#[derive(Default)]
struct Map {
    catalog: Catalog,
    liveness: Liveness,
    planner: Planner,
}

fn boundary(number: u64) -> Bytes {
    if number == 0 { ALL.start.clone() } else { number.to_be_bytes().to_vec().into() }
}

impl Map {
    fn new(nodes: u64, ranges: u64) -> Self {
        let mut map = Self::default();
        for id in 1..=nodes {
            let key = [b"cluster/member/".as_slice(), &id.to_be_bytes()].concat();
            let member = Member { id, roles: vec!["storage".into()], ..Member::default() };
            map.catalog.change([MapChange::put(key, &member)]);
            map.liveness.insert(id, Condition::Alive);
        }
        for number in 0..ranges {
            let end = if number + 1 == ranges { ALL.end.clone() } else { boundary(number + 1) };
            let span = Some(Span::new(&boundary(number), &end));
            map.report(RangeRecord { id: number + 1, span, ..RangeRecord::default() });
        }
        map.set_replicas(3);
        map
    }

    fn set_replicas(&mut self, replicas: u32) {
        self.catalog.change([MapChange::put("cluster/settings", &Settings { replicas })]);
        self.plan();
    }

    fn record(&self, number: u64) -> RangeRecord {
        record_at(&self.catalog, &boundary(number)).unwrap()
    }

    fn report(&mut self, record: RangeRecord) -> Vec<MapChange> {
        let mut changes = Vec::new();
        note_report(&self.catalog, record, &mut changes);
        self.catalog.change(changes.clone());
        changes
    }

    fn plan(&mut self) -> Vec<MapChange> {
        let mut all = Vec::new();
        for _ in 0..100_000 {
            let mut changes = Vec::new();
            self.planner.step(&self.catalog, &self.liveness, &mut changes);
            self.catalog.change(changes.clone());
            all.append(&mut changes);
            if self.planner.is_done() {
                return all;
            }
        }
        panic!("the plan does not settle");
    }

    /// Returns the entries of the map's log.
    fn split(&mut self, number: u64) -> [Vec<MapChange>; 4] {
        let whole = self.record(number);
        let id = self.catalog.get(LAST_ID_KEY).unwrap_or(1u64 << 32) + 1;
        let numbering = vec![MapChange::put(LAST_ID_KEY, &id)];
        self.catalog.change(numbering.clone());
        // Each split of a range has a smaller key than the one before.
        let key = [number.to_be_bytes(), (!id).to_be_bytes()].concat().into();
        let half = |id, start, end| RangeRecord {
            id,
            span: Some(Span::new(start, end)),
            generation: whole.generation + 1,
            ..RangeRecord::default()
        };
        let lower = self.report(half(whole.id, &whole.span().start, &key));
        let upper = self.report(half(id, &key, &whole.span().end));
        [numbering, lower, upper, self.plan()]
    }

    fn absorbing(&mut self) -> Vec<u64> {
        self.plan();
        let records = records(&self.catalog);
        let pairs = records.windows(2).filter(|pair| pair[0].absorbs != 0);
        let checked = pairs
            .inspect(|it| assert_eq!((it[0].absorbs, &it[0].target), (it[1].id, &it[1].target)));
        checked.map(|pair| pair[0].id).collect()
    }

    /// The work of the busiest node for its capacity, in percent of the mean.
    fn imbalance(&self) -> u64 {
        let duties = Duties::of(&self.catalog);
        let mut work = BTreeMap::<NodeId, u64>::new();
        for (node, more) in records(&self.catalog).iter().flat_map(work_of) {
            *work.entry(node).or_default() += more * 10_000 / duties.capacity_percent(node);
        }
        work.values().max().unwrap() * 100 * work.len() as u64 / work.values().sum::<u64>()
    }
}

#[test]
fn a_merge_does_not_shift_the_later_pairs() {
    let mut map = Map::new(6, 7);
    for number in 1..7 {
        map.report(RangeRecord { is_small: true, ..map.record(number) });
    }
    assert_eq!(map.absorbing(), [2, 4, 6]);
    map.report(RangeRecord { is_small: true, ..map.record(0) });
    assert_eq!(map.absorbing(), [2, 4, 6]);
    map.report(RangeRecord { is_pinned: true, ..map.record(2) });
    assert_eq!(map.absorbing(), [1, 4, 6]);
    map.liveness.insert(map.record(3).target[0], Condition::Dead);
    assert_eq!(map.absorbing(), [1, 4, 6]);
}

#[test]
fn new_settings_and_conditions_reach_every_range() {
    let mut map = Map::new(6, STEP_RANGES as u64 + 50);
    map.set_replicas(5);
    assert!(records(&map.catalog).iter().all(|record| record.target.len() == 5));
    map.liveness.insert(2, Condition::Dead);
    map.plan();
    assert!(records(&map.catalog).iter().all(|record| !record.target.contains(&2)));
    map.planner = Planner::default();
    assert_eq!(map.plan(), [], "a new controller keeps the plan");
}

#[test]
fn leaders_even_out_the_work_and_spare_the_nodes_with_duties() {
    let mut map = Map::new(20, 500);
    map.catalog.change(Duties::assign(&map.catalog, &map.liveness, vec![1, 2, 3]));
    map.plan();
    assert_eq!(Duties::of(&map.catalog).gatherers, [4, 5, 6, 7]);
    assert!(map.imbalance() <= 108, "{}", map.imbalance());
    (0..500).for_each(|number| drop(map.split(number)));
    assert!(map.imbalance() <= 108, "{}", map.imbalance());
}

#[test]
fn a_full_node_keeps_its_replicas_but_leads_none() {
    let mut map = Map::new(3, 12);
    for number in 0..12 {
        map.report(RangeRecord { nodes: vec![1, 2, 3], ..map.record(number) });
    }
    map.liveness.insert(2, Condition::Full);
    map.plan();
    assert!(records(&map.catalog).iter().all(|record| record.target[2] == 2));
}

#[test]
fn the_searches_for_a_leaving_node_together_read_the_map_a_few_times() {
    const RANGES: u64 = 200;
    let mut map = Map::new(3, RANGES);
    let put_on = |map: &mut Map, number, node| {
        map.report(RangeRecord { nodes: vec![node], ..map.record(number) });
    };
    (0..RANGES).for_each(|number| put_on(&mut map, number, 9));
    let occupancy = Occupancy::default();
    let before = Catalog::visits();
    for number in 0..RANGES {
        assert!(occupancy.has_data_on(&map.catalog, 9));
        put_on(&mut map, number, 1);
    }
    assert!(Catalog::visits() - before < 10 * RANGES);
    put_on(&mut map, 5, 9);
    assert!(occupancy.has_data_on(&map.catalog, 9), "a range behind the search");
    put_on(&mut map, 5, 1);
    assert!(!occupancy.has_data_on(&map.catalog, 9));
    map.catalog.change([MapChange::remove([RANGE_PREFIX, &boundary(7)].concat())]);
    assert!(occupancy.has_data_on(&map.catalog, 9), "a range that has not reported");
}

#[test]
fn the_id_of_a_new_range_begins_no_pass_over_all() {
    let mut map = Map::new(3, 2 * STEP_RANGES as u64);
    map.catalog.change([MapChange::put(LAST_ID_KEY, &u64::MAX)]);
    map.planner.step(&map.catalog, &map.liveness, &mut Vec::new());
    assert!(map.planner.is_done());
}

/// A map with its leader's draft, a replica, and a node that follows it.
struct Copies {
    map: Map,
    replica: Catalog,
    followed: Catalog,
    routes: Routes,
}

impl Copies {
    fn new(ranges: u64) -> Self {
        let map = Map::new(100, ranges);
        let mut routes = Routes::default();
        records(&map.catalog).into_iter().for_each(|record| routes.learn_record(record));
        Self { replica: map.catalog.clone(), followed: map.catalog.clone(), routes, map }
    }

    #[expect(clippy::disallowed_methods, reason = "it measures real time")]
    fn time_split(&mut self, number: u64) -> Duration {
        let began = Instant::now();
        for entry in self.map.split(number) {
            let _held_by_readers = self.replica.clone();
            self.replica.change(entry.clone());
            let known = self.followed.clone();
            self.followed.change(entry);
            let starts = changed_starts(&self.followed, &known);
            for record in starts.filter_map(|start| record_at(&self.followed, start)) {
                self.routes.learn_record(record);
            }
        }
        began.elapsed()
    }
}

/// Raft and the network are left out, as their constant cost would flatter the ratio.
#[test]
#[ignore = "measures time"]
fn the_time_of_a_split_hardly_grows_with_the_ranges() {
    let mut large = Copies::new(100_000);
    let mut times = [Vec::new(), Vec::new()];
    for round in 0..10 {
        let mut small = Copies::new(100);
        for number in (0..100).step_by(5) {
            times[0].push(small.time_split(number));
            times[1].push(large.time_split(number * 1000 + round * 499));
        }
    }
    let [small, large] = times.map(|mut times| {
        times.sort_unstable();
        times[times.len() / 2]
    });
    let ratio = large.div_duration_f64(small);
    println!("one split: {small:.0?} with 100 ranges, {large:.0?} with 100,000: {ratio:.2} times");
    assert!(ratio <= 3.0);
}
