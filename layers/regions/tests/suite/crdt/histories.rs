//! Random histories of three stores, with skewed clocks, restarts and epochs.

use std::collections::BTreeSet;

use ferrokit_engine::UnixMillis;
use ferrokit_regions::crdt::{Delta, Epoch, Rank, Stamp, Time, Writer};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::model::{self, Action, ELEMENTS, Operation};
use super::replica::Replica;

const STORES: usize = 3;

#[derive(Default)]
struct Store {
    replica: Replica,
    last: Stamp,
    seen: BTreeSet<usize>,
}

pub(super) struct History {
    random: SmallRng,
    is_float: bool,
    stores: [Store; STORES],
    operations: Vec<Operation>,
    pub(super) deltas: Vec<Delta>,
}

impl History {
    pub(super) fn random(seed: u64, is_float: bool) -> Self {
        let mut history = Self::new(seed, is_float);
        let pace = history.random.random_range(11..24);
        for _ in 0..history.random.random_range(5..120) {
            let at = history.random.random_range(0..STORES);
            let other = history.random.random_range(0..STORES);
            match history.random.random_range(0..pace) {
                0..5 => {
                    let action = history.random_action();
                    history.act(at, action);
                }
                5 | 6 => history.deliver_any(at),
                7 => history.merge(other, at),
                8 if other == at => history.restart(at),
                8 | 9 => history.settle(at),
                _ => history.advance(at),
            }
        }
        for at in 0..STORES {
            (0..history.deltas.len()).for_each(|index| history.deliver(index, at));
        }
        history
    }

    fn new(seed: u64, is_float: bool) -> Self {
        let random = SmallRng::seed_from_u64(seed);
        let stores = Default::default();
        let mut history =
            Self { random, is_float, stores, operations: Vec::new(), deltas: Vec::new() };
        for at in 0..STORES {
            history.stores[at].last.epoch = Epoch(8);
            history.restart(at);
        }
        history
    }

    fn random_action(&mut self) -> Action {
        let name = self.random.random_range(0..ELEMENTS);
        let number = self.random.random_range(-1000..1000_i64);
        let rank = *[Rank::Low, Rank::Normal, Rank::High].choose(&mut self.random).unwrap();
        match self.random.random_range(0..24) {
            0 => Action::Delete,
            1 => Action::Expire,
            2..4 => Action::Remove(name),
            4..7 => {
                Action::SetLifetime((number > -600).then_some(UnixMillis(number.unsigned_abs())))
            }
            7..12 => Action::Assign(name, rank, number),
            _ => Action::Add(name, number),
        }
    }

    fn restart(&mut self, at: usize) {
        self.stores[at].last.writer = Writer(self.random.random_range(1..u64::MAX));
        self.stores[at].last.time = Time(self.random.random_range(1..30));
    }

    fn act(&mut self, at: usize, action: Action) {
        let store = &mut self.stores[at];
        store.last.time.0 += 2;
        self.deltas.push(store.replica.act(action, store.last, self.is_float));
        let deadline = store.replica.head.deadline();
        let seen = store.seen.clone();
        store.seen.insert(self.operations.len());
        self.operations.push(Operation { action, stamp: store.last, deadline, seen });
    }

    /// A link keeps the order of one writer, and may repeat a delta of any age.
    fn deliver_any(&mut self, at: usize) {
        let Some(last) = self.operations.choose(&mut self.random).map(|it| it.stamp) else {
            return;
        };
        self.deliver_missing(at, |stamp| stamp.writer == last.writer && stamp < last);
        let index = self.operations.iter().position(|it| it.stamp == last).unwrap();
        self.deliver(index, at);
    }

    fn deliver_missing(&mut self, at: usize, is_due: impl Fn(Stamp) -> bool) {
        for index in 0..self.operations.len() {
            if is_due(self.operations[index].stamp) && !self.stores[at].seen.contains(&index) {
                self.deliver(index, at);
            }
        }
    }

    fn deliver(&mut self, index: usize, at: usize) {
        self.receive(self.deltas[index].clone(), at);
        self.stores[at].seen.insert(index);
    }

    fn merge(&mut self, from: usize, at: usize) {
        let mut state = self.stores[from].replica.state();
        state.strip_known(self.stores[from].last.epoch);
        self.receive(state, at);
        let seen = self.stores[from].seen.clone();
        self.stores[at].seen.extend(seen);
    }

    fn receive(&mut self, mut delta: Delta, at: usize) {
        delta.strip_known(self.stores[at].last.epoch);
        self.stores[at].replica.join(&delta);
    }

    /// Stores differ by at most one epoch, and all have what is known to any.
    fn advance(&mut self, at: usize) {
        let epoch = self.stores[at].last.epoch;
        if self.stores.iter().all(|store| store.last.epoch >= epoch) {
            (0..STORES).for_each(|each| self.deliver_missing(each, |stamp| stamp.epoch < epoch));
            self.stores[at].last.epoch.0 += 1;
        }
    }

    fn settle(&mut self, at: usize) {
        let store = &mut self.stores[at];
        store.replica.settle(store.last.epoch);
    }

    /// Joins all deltas, some of them twice, in random order and random groups.
    fn shuffled(&mut self) -> Replica {
        let mut parts = self.deltas.clone();
        parts.extend(self.deltas.sample(&mut self.random, 5).cloned());
        loop {
            parts.shuffle(&mut self.random);
            let rest = parts.len().saturating_sub(self.random.random_range(2..9));
            let mut group = Replica::default();
            parts.drain(rest..).for_each(|part| group.join(&part));
            if parts.is_empty() {
                return group;
            }
            parts.push(group.state());
        }
    }
}

fn seeds() -> impl Iterator<Item = u64> {
    let first = ferrokit_testing::seed();
    (0..ferrokit_testing::effort(200, 3000)).map(move |case| first.wrapping_add(case))
}

fn shown(replica: &Replica) -> (Vec<Option<String>>, Option<UnixMillis>) {
    ((0..ELEMENTS).map(|name| replica.value(name)).collect(), replica.head.deadline())
}

#[test]
fn stores_end_as_the_model_does() {
    for seed in seeds() {
        let history = History::random(seed, false);
        let value = |name| model::value(&history.operations, name).map(|it| it.to_string());
        let values: Vec<_> = (0..ELEMENTS).map(value).collect();
        let lifetime = model::lifetime(&history.operations);
        let deadline = lifetime.unwrap_or(history.stores[0].replica.head.deadline());
        for store in &history.stores {
            assert_eq!(shown(&store.replica), (values.clone(), deadline), "seed {seed}");
        }
    }
}

#[test]
fn order_repetition_grouping_and_settling_change_no_bit() {
    for seed in seeds() {
        let mut history = History::random(seed, true);
        let never_settled = history.shuffled();
        assert_eq!(never_settled, history.shuffled(), "seed {seed}");
        for store in &history.stores {
            assert_eq!(shown(&store.replica), shown(&never_settled), "seed {seed}");
        }
    }
}

#[test]
fn a_key_that_never_rests_stays_small_over_restarts() {
    let mut history = History::new(ferrokit_testing::seed(), false);
    for at in (0..STORES).cycle().take(90) {
        history.restart(at);
        history.act(at, Action::Add(0, 1));
        history.act(at, Action::Assign(1, Rank::Normal, 1));
        history.act(at, Action::SetLifetime(None));
        history.advance(at);
        history.settle(at);
        let Replica { head, cells } = &history.stores[at].replica;
        let lengths = [
            head.writes.len(),
            head.lifetimes.len() + head.replaced_lifetimes.seen.len(),
            cells[&0].runs.len(),
            cells[&1].assignments.len() + cells[&1].removal.seen.len(),
        ];
        assert!(lengths.iter().all(|len| *len <= 5 * STORES), "{lengths:?}");
    }
}

#[test]
fn an_increment_that_races_with_an_expiry_keeps_the_deadline() {
    let deadline = Some(UnixMillis(5));
    let mut history = History::new(1, false);
    history.act(0, Action::Add(0, 10));
    history.act(0, Action::SetLifetime(deadline));
    history.merge(0, 1);
    history.act(0, Action::Add(0, 1));
    history.act(1, Action::Expire);
    assert_eq!(shown(&history.shuffled()), (vec![Some("1".into()), None, None], deadline));
}

#[test]
fn only_concurrent_assignments_are_conflicts() {
    let mut history = History::new(1, false);
    history.act(0, Action::Assign(0, Rank::Normal, 1));
    history.merge(0, 1);
    history.act(1, Action::Assign(0, Rank::Normal, 2));
    history.act(2, Action::Assign(0, Rank::Normal, 3));
    let Replica { head, cells } = &history.stores[0].replica;
    let mut cell = cells[&0].clone();
    let conflicts =
        [1, 2, 2].map(|index| cell.join(&history.deltas[index].cells[0].1, head).is_conflict);
    assert_eq!(conflicts, [false, true, false]);
}
