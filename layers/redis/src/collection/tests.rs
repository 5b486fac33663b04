//! Tables, trees and deques behave as their models, and give back their pages.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::ops::ControlFlow;

use ferrokit_engine::{KeyspaceId, block_on};
use ferrokit_storage::sim::SimMachine;
use ferrokit_testing::effort;

use super::Collection;
use super::deque::{Deque, End};
use super::table::Table;
use super::tree::Tree;
use crate::layout::element::Element;
use crate::layout::header::{Encoding, Header};
use crate::layout::pages::{PageKind, PageNumber};
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::Tally;

const TREE: Tree = Tree(3);
const TABLE: Table = Table(4);
/// The commits of a case. A structure grows during the first half, and then shrinks.
const COMMITS: usize = 400;

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

/// Runs the steps of a case with short and with long elements. The last must empty the structure.
fn run<M: Default>(levels_min: u32, step: impl AsyncFn(&mut Collection<'_>, &mut M, Dice)) {
    for (seed, lengths) in [[0, 1, 3, 5], [5, 30, 100, 300], [3, 200, 700, 3000], [0, 9, 40, 9000]]
        .into_iter()
        .enumerate()
        .step_by(effort(2, 1))
    {
        println!("seed {seed}");
        let host = SimMachine::new(seed as u64).host();
        let mut tally = Tally::default();
        let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
        let mut db = store.db(KeyspaceId(0), ClientId(0), &mut tally);
        let mut model = M::default();
        let mut shape = 0;
        for commit in 0..=COMMITS {
            block_on(async {
                let mut collection = db.write_collection(b"k", Type::Stream).await.unwrap();
                collection.set_note(5, b"keeps the key");
                collection.set_encoding(Encoding::Large);
                step(&mut collection, &mut model, Dice { lengths, commit }).await;
                shape = collection
                    .draft
                    .header
                    .sections
                    .iter()
                    .fold(shape, |most, it| most.max(it.shape));
                if commit == COMMITS {
                    assert_all_free(&mut collection).await;
                }
                collection.commit().await.unwrap();
            });
        }
        assert!(shape >= if seed == 2 { levels_min } else { 1 }, "the case was too small: {shape}");
    }
}

async fn assert_all_free(collection: &mut Collection<'_>) {
    while collection.has_detached() {
        collection.free_detached_leaf().await.unwrap();
    }
    let Header { mut first_free, nodes, sections, .. } = collection.draft.header;
    assert!(sections[..5].iter().all(|it| it.weight == 0 && it.shape <= 1), "{sections:?}");
    for _ in 0..nodes {
        assert_ne!(first_free, 0, "a node is lost");
        let link = collection.load(PageNumber(PageKind::Node, first_free - 1)).await.unwrap();
        first_free = collection.node_in(collection.draft.bytes(link)).unwrap();
    }
    assert_eq!(first_free, 0);
}

#[derive(Clone, Copy)]
struct Dice {
    lengths: [usize; 4],
    commit: usize,
}

impl Dice {
    /// Long strings share their start, so that separators are long too.
    fn bytes(self, collection: &Collection<'_>) -> Vec<u8> {
        let mut bytes = vec![b'x'; self.lengths[collection.random_below(4)]];
        bytes.iter_mut().rev().take(3).for_each(|byte| *byte = collection.random() as u8);
        bytes
    }

    fn adds(self, collection: &Collection<'_>) -> bool {
        collection.random_below(5) < if self.commit < COMMITS / 2 { 4 } else { 1 }
    }

    fn key(self, collection: &Collection<'_>, model: &Map, is_known: bool) -> Vec<u8> {
        let known = model.keys().nth(collection.random_below(model.len()));
        known.filter(|_| is_known).cloned().unwrap_or_else(|| self.bytes(collection))
    }

    fn removed_ranks(self, collection: &Collection<'_>, len: usize) -> std::ops::Range<usize> {
        let start = collection.random_below(len);
        match self.commit {
            COMMITS => 0..len,
            commit => start..len.min(start + if commit % 90 == 0 { 150 } else { 1 }),
        }
    }
}

#[test]
fn a_tree_is_a_sorted_map_with_ranks() {
    run(3, async |collection, model: &mut Map, dice| {
        for step in 0..collection.random_below(30) {
            let adds = dice.adds(collection);
            let value = dice.bytes(collection);
            let key = dice.key(collection, model, adds == (step == 0));
            let rank = model.keys().take_while(|other| **other < key).count();
            assert_eq!(
                TREE.rank(collection, &key).await.unwrap(),
                (rank, model.contains_key(&key))
            );
            assert_eq!(
                TREE.get(collection, &key).await.unwrap(),
                model.get(&key).map(Vec::as_slice)
            );
            match adds {
                true => assert_eq!(
                    TREE.put(collection, &key, &value).await.unwrap(),
                    model.insert(key, value).is_none()
                ),
                false => assert_eq!(
                    TREE.remove(collection, &key).await.unwrap(),
                    model.remove(&key).is_some()
                ),
            }
        }
        let removed = dice.removed_ranks(collection, model.len());
        let mut ranks = 0..;
        model.retain(|_, _| !removed.contains(&ranks.next().unwrap()));
        TREE.remove_range(collection, removed).await.unwrap();
        assert_eq!(TREE.len(collection), model.len());
    });
}

#[test]
fn a_table_is_a_map_whose_scan_misses_no_lasting_key() {
    run(100, async |collection, state: &mut (Map, u64, HashSet<Vec<u8>>), dice| {
        let (model, cursor, unseen) = state;
        for step in 0..if dice.commit == COMMITS { model.len() + 1 } else { 20 } {
            let adds = dice.adds(collection) && dice.commit < COMMITS;
            let value = dice.bytes(collection);
            let key = dice.key(collection, model, adds == (step == 0));
            assert_eq!(
                TABLE.get(collection, &key).await.unwrap(),
                model.get(&key).map(Vec::as_slice)
            );
            if adds {
                assert_eq!(
                    TABLE.put(collection, &key, &value).await.unwrap(),
                    model.insert(key, value).is_none()
                );
            } else {
                assert_eq!(
                    TABLE.remove(collection, &key).await.unwrap(),
                    model.remove(&key).is_some()
                );
                unseen.remove(&key);
            }
        }
        *cursor =
            TABLE.scan(collection, *cursor, 40, &mut |it| _ = unseen.remove(it.key)).await.unwrap();
        if *cursor == 0 {
            assert!(unseen.is_empty(), "the scan has missed {} keys", unseen.len());
            let mut once = |it: Element<'_>| {
                assert!(model[it.key] == it.value && unseen.insert(it.key.to_vec()))
            };
            TABLE.for_each(collection, &mut once).await.unwrap();
            assert_eq!((unseen.len(), TABLE.len(collection)), (model.len(), model.len()));
        }
    });
}

#[test]
fn a_deque_is_a_list() {
    run(2, async |collection, model: &mut VecDeque<Vec<u8>>, dice| {
        let end = [End::Front, End::Back][collection.random_below(2)];
        let adds = dice.adds(collection);
        for _ in 0..collection.random_below(100) {
            let value = dice.bytes(collection);
            if !adds {
                let expected = if end == End::Front { model.pop_front() } else { model.pop_back() };
                let mut popped = None;
                Deque::pop(collection, end, 1, &mut |it| popped = Some(it.to_vec())).await.unwrap();
                assert_eq!(popped, expected);
            } else if collection.random_below(20) == 0 {
                let rank = collection.random_below(model.len() + 1);
                Deque::insert(collection, rank, &value).await.unwrap();
                model.insert(rank, value);
            } else {
                Deque::push(collection, end, Element::new(&[], &value)).await.unwrap();
                model.insert(end.ranks(0, model.len()).start, value);
            }
        }
        let removed = dice.removed_ranks(collection, model.len());
        model.drain(removed.clone());
        Deque::remove_range(collection, removed.clone()).await.unwrap();
        let ranks = removed.start.saturating_sub(100)..model.len().min(removed.start + 100);
        let mut expected = model.range(ranks.clone());
        let mut compare = |found: Element<'_>| {
            let next = if end == End::Front { expected.next() } else { expected.next_back() };
            assert_eq!(Some(found.value), next.map(Vec::as_slice));
            ControlFlow::Continue(())
        };
        Deque::visit(collection, ranks, end, &mut compare).await.unwrap();
        assert_eq!((expected.len(), Deque::len(collection)), (0, model.len()));
    });
}
