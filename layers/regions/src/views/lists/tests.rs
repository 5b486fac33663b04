use std::collections::BTreeSet;

use ferrokit_engine::{Entry, KeyspaceId, ReadOptions, SweepCursor};
use ferrokit_redis::Store;
use ferrokit_redis::keyspaces::POSITIONS;
use ferrokit_storage::sim::SimMachine;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::node::{Node, Span};
use super::*;
use crate::crdt::{Time, Writer};

const MILLISECOND: u64 = 1 << 16;

/// The positions of a list that three writers change in turn.
struct Model {
    positions: Vec<Position>,
    time: u64,
    turn: u64,
}

impl Model {
    fn new(len: usize) -> Self {
        let positions = (0..len).map(|rank| Position::implicit().plus(rank)).collect();
        Self { positions, time: 1_800_000_000_000 * MILLISECOND, turn: 0 }
    }

    /// Without a pause, the same writer goes on.
    fn insert(&mut self, rank: usize, pause_ms: u64) -> Position {
        self.time += 2 + pause_ms * MILLISECOND;
        self.turn += pause_ms.min(1);
        let writer = Writer((1 + self.turn % 3).wrapping_mul(0x9E37_79B9_7F4A_7C15));
        let left = self.positions[..rank].last();
        let right = self.positions.get(rank);
        let new = Position::between(left, right, Time(self.time), writer).unwrap();
        assert!(left.is_none_or(|it| *it < new) && right.is_none_or(|it| new < *it));
        self.positions.insert(rank, new.clone());
        new
    }

    fn longest_name(&self) -> usize {
        self.positions.iter().map(|it| it.name().len()).max().unwrap()
    }
}

fn open() -> (Store, Side) {
    let host = SimMachine::new(1).threaded_host();
    let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
    (store, Side { database: KeyspaceId(0), key: Bytes::from_slice(b"queue:of:jobs") })
}

async fn save(store: &Store, index: &mut Index) -> WriteBatch {
    let mut batch = WriteBatch::new();
    index.save(&mut batch);
    store.write_beside(&batch).await.unwrap();
    batch
}

async fn stored_bytes(store: &Store) -> usize {
    let mut bytes = 0;
    let mut add = |name: &[u8], entry: Entry<'_>| bytes += name.len() + entry.value.len();
    let mut next = Some(SweepCursor::default());
    while let Some(cursor) = next {
        let step = store.engine().sweep(POSITIONS, &cursor, 999, &ReadOptions::APPLIED, &mut add);
        next = step.await.unwrap().next;
    }
    bytes
}

#[test]
fn names_stay_short_unless_one_gap_is_halved_again_and_again() {
    let longest = |rank_in: fn(usize) -> usize| {
        let mut model = Model::new(2);
        (2..1000).for_each(|len| _ = model.insert(rank_in(len), 1));
        model.longest_name()
    };
    assert_eq!([longest(|_| 0), longest(|len| len)], [16, 16]);
    assert_eq!([longest(|_| 1), longest(|len| len - 1)], [40, 32]);
    assert!(longest(|len| len / 2) < 600);
}

#[test]
fn pushes_behind_a_clock_that_is_far_ahead_repeat_no_position() {
    let mut model = Model::new(1);
    model.insert(0, 1);
    model.insert(2, 1);
    model.time /= 2;
    let mut used = BTreeSet::new();
    for step in 0..100 {
        let rank = step % 2 * model.positions.len();
        assert!(used.insert(model.insert(rank, 0)));
        model.positions.remove(rank);
        assert!(used.insert(model.insert(rank, 0)));
    }
    assert_eq!(model.longest_name(), 24);
}

#[tokio::test]
async fn an_index_grows_and_shrinks_like_a_vector_and_leaves_nothing() {
    let mut random = SmallRng::seed_from_u64(ferrokit_testing::seed());
    let (store, side) = open();
    let mut model = Model::new(500);
    let mut index = Index::implicit(side.clone(), 500);
    for step in 1.. {
        let len = model.positions.len();
        let Some(last) = len.checked_sub(1) else { break };
        if step % 200 == 0 {
            save(&store, &mut index).await;
            index = Index::read(&store, &side).await.unwrap().unwrap();
        }
        let rank = [0, len, random.random_range(0..len)][random.random_range(0..3)];
        if step < 4000 || random.random_ratio(1, 8) {
            let new = model.insert(rank, random.random_range(0..2));
            assert_eq!(index.rank(&store, &new).await.unwrap(), (rank, false));
            index.insert(&store, rank, new).await.unwrap();
        } else {
            let rank = rank.min(last);
            let old = model.positions.remove(rank);
            assert_eq!(index.rank(&store, &old).await.unwrap(), (rank, true));
            assert_eq!(index.remove(&store, rank).await.unwrap(), old);
        }
    }
    save(&store, &mut index).await;
    assert_eq!(stored_bytes(&store).await, 0);
}

#[tokio::test]
async fn an_element_takes_at_most_twelve_bytes_when_writers_alternate() {
    const LEN: usize = 2000;
    let mut random = SmallRng::seed_from_u64(ferrokit_testing::seed());
    for (pause_ms, is_pushed) in [(0, true), (1, true), (3_600_000, true), (1, false)] {
        let (store, side) = open();
        let mut model = Model::new(0);
        let mut index = Index::empty(side);
        for len in 0..LEN {
            let rank = if is_pushed { len } else { random.random_range(0..=len) };
            index.insert(&store, rank, model.insert(rank, pause_ms)).await.unwrap();
        }
        save(&store, &mut index).await;
        let bytes = stored_bytes(&store).await;
        println!("{pause_ms} ms apart, pushed: {is_pushed}: {bytes} bytes for {LEN} elements");
        assert!(bytes <= 12 * LEN);
        index.remove(&store, LEN / 2).await.unwrap();
        assert!(save(&store, &mut index).await.len() <= 3);
    }
}

#[test]
fn a_damaged_node_is_refused_or_harmless() {
    let mut model = Model::new(2);
    let inserted = model.insert(1, 1);
    let spans = model.positions.into_iter().map(|first| Span::run(first, 300)).collect();
    let mut stored = Vec::new();
    Node { spans, ..Node::default() }.encode(&mut stored);
    assert!(Node::decode(&stored[..stored.len() - 1]).is_none());
    for (index, byte) in (0..stored.len()).flat_map(|it| [0, 3, 0x7F, 0xFF].map(|byte| (it, byte)))
    {
        let mut damaged = stored.clone();
        damaged[index] = byte;
        for span in Node::decode(&damaged).unwrap_or_default().spans {
            assert!(span.rank_in_run(&inserted).0 <= span.count);
        }
    }
}
