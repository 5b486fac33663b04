//! Random histories against a model: a value lives until a commit removes it that has seen it, and
//! no store ever shows two elements in another order than any store before.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use ferrokit_redis::End;
use ferrokit_redis::streams::{EntryRef, StreamId};
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::read_group;
use crate::harness::{CommitId, Node, Regions, Seen, Turn, Workload, check_histories};

/// Chooses a command, given a word that no value has yet.
type Choose = fn(&mut Turn<'_>, &str) -> String;

/// A value is the name of its element, and after LSET a dot and more.
struct Sequence {
    choose: Choose,
    is_causal: bool,
    assigned: Vec<Assigned>,
    orders: RefCell<BTreeSet<(String, String)>>,
}

struct Assigned {
    value: String,
    by: CommitId,
    removers: Vec<CommitId>,
}

fn element_of(value: &str) -> &str {
    value.split('.').next().unwrap()
}

fn values(node: &Node) -> Vec<String> {
    node.show("k").split(' ').skip(1).map(str::to_owned).collect()
}

fn ids(node: &Node) -> Vec<StreamId> {
    let mut ids = Vec::new();
    let mut keep = |entry: EntryRef<'_>| ids.push(entry.id);
    let all = StreamId::MIN..=StreamId::MAX;
    node.with_db(async |db| db.stream_range(b"k", all, End::Front, 999, &mut keep).await).unwrap();
    ids
}

fn run(turn: &mut Turn<'_>, command: &str) {
    turn.note(command);
    turn.node.try_run(command).unwrap();
}

impl Workload for Sequence {
    fn is_causal(&self) -> bool {
        self.is_causal
    }

    fn write(&mut self, turn: &mut Turn<'_>) {
        let before = BTreeSet::from_iter(values(turn.node));
        let command = (self.choose)(turn, &format!("v{}", self.assigned.len()));
        run(turn, &command);
        let after = BTreeSet::from_iter(values(turn.node));
        let gone = Vec::from_iter(before.difference(&after).map(|it| element_of(it)));
        for old in &mut self.assigned {
            if turn.seen.contains(&old.by) && gone.contains(&element_of(&old.value)) {
                old.removers.push(turn.id);
            }
        }
        for value in &after - &before {
            self.assigned.push(Assigned { value, by: turn.id, removers: Vec::new() });
        }
    }

    fn show(&self, node: &Node) -> String {
        let mut values = values(node);
        let mut orders = self.orders.borrow_mut();
        for (index, right) in values.iter().map(|it| element_of(it)).enumerate() {
            for left in values[..index].iter().map(|it| element_of(it)) {
                orders.insert((left.into(), right.into()));
                assert!(!orders.contains(&(right.into(), left.into())), "{left} {right} swapped");
            }
        }
        values.sort();
        if self.is_causal { values.join(" ") } else { node.show("k") }
    }

    fn expected(&self, seen: &Seen) -> Option<String> {
        let lives = |it: &&Assigned| {
            seen.contains(&it.by) && !it.removers.iter().any(|remover| seen.contains(remover))
        };
        let living = self.assigned.iter().filter(lives);
        let latest = BTreeMap::from_iter(living.map(|it| (element_of(&it.value), &*it.value)));
        self.is_causal.then(|| Vec::from_iter(latest.into_values()).join(" "))
    }
}

fn list_command(turn: &mut Turn<'_>, new: &str) -> String {
    let values = values(turn.node);
    let index = turn.random.random_range(0..values.len().max(1));
    let end = turn.pick(&["L", "R"]);
    match (turn.random.random_range(0..14), values.get(index)) {
        (0..3, Some(old)) => format!("LINSERT k {} {old} {new}", turn.pick(&["BEFORE", "AFTER"])),
        (3 | 4, Some(old)) => format!("LSET k {index} {}.{new}", element_of(old)),
        (5, Some(old)) => format!("LREM k 1 {old}"),
        (6, _) => format!("{end}POP k 1"),
        (7, _) => format!("{end}POP k 2; RPUSH k {new}"),
        (8, _) => format!("LTRIM k 1 {}", index + 1),
        (9, _) => "DEL k".to_owned(),
        _ => format!("{end}PUSH k {new}a {new}b"),
    }
}

fn stream_command(turn: &mut Turn<'_>, new: &str) -> String {
    let ids = ids(turn.node);
    let has_group = turn.node.show("k").contains("#g");
    match (turn.random.random_range(0..12), ids.choose(turn.random)) {
        (0 | 1, Some(id)) => format!("XDEL k {id}"),
        (2, _) => format!("XADD k * {new}; XTRIM k 2"),
        (3, _) => "XTRIM k 0".to_owned(),
        (4, _) => "DEL k".to_owned(),
        (5..8, _) if !has_group => "XGROUP k CREATE g 0".to_owned(),
        (5, _) => "XGROUP k DESTROY g".to_owned(),
        (6 | 7, _) => {
            format!("XACK k g {}", read_group(turn.node, 1, false).pop().unwrap_or_default())
        }
        _ => format!("XADD k * {new}"),
    }
}

fn check_sequences(choose: Choose) {
    for is_causal in [true, false] {
        check_histories(6, &|| {
            Box::new(Sequence {
                choose,
                is_causal,
                assigned: Vec::new(),
                orders: RefCell::default(),
            })
        });
    }
}

#[test]
fn lists_follow_the_model() {
    check_sequences(list_command);
}

#[test]
fn streams_follow_the_model() {
    check_sequences(stream_command);
}

/// All regions add to a stream, and consume it in one group.
#[derive(Default)]
struct Consumers {
    delivered: [BTreeSet<StreamId>; 3],
    acknowledged: BTreeSet<StreamId>,
}

impl Consumers {
    fn read(&mut self, regions: &Regions, at: usize, count: usize, skips_pending: bool) {
        let read = read_group(&regions[at], count, skips_pending);
        for id in &read {
            assert!(self.delivered[at].insert(*id), "{at} delivers {id} twice");
            self.acknowledged.extend(skips_pending.then_some(id));
        }
        for id in ids(&regions[at]).iter().filter(|_| read.len() < count) {
            let is_done = self.delivered[at].contains(id) || self.acknowledged.contains(id);
            assert!(is_done, "{at} skips {id}");
        }
    }
}

impl Workload for Consumers {
    fn write(&mut self, turn: &mut Turn<'_>) {
        let at = turn.id.0;
        let delivered = Vec::from_iter(&self.delivered[at] - &self.acknowledged);
        match (turn.random.random_range(0..8), delivered.choose(turn.random)) {
            _ if !turn.node.show("k").contains("#g") => run(turn, "XGROUP k CREATE g 0"),
            (0..3, Some(id)) => {
                run(turn, &format!("XACK k g {id}"));
                self.acknowledged.insert(*id);
            }
            (0..5, _) => {
                turn.note("XREADGROUP");
                self.read(turn.regions, at, turn.pick(&[1, 3]), turn.random.random());
            }
            _ => run(turn, "XADD k * a"),
        }
    }

    fn show(&self, node: &Node) -> String {
        String::from_iter(ids(node).iter().map(|id| format!("{id} ")))
    }

    fn finish(&mut self, regions: &Regions) {
        regions.sync();
        if regions.agreed("k") != "nil" {
            (0..regions.len()).for_each(|at| self.read(regions, at, usize::MAX, false));
        }
    }
}

#[test]
fn a_group_delivers_each_entry_once_in_a_region_unless_another_has_acknowledged_it() {
    check_histories(10, &|| Box::<Consumers>::default());
}
