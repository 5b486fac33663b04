//! Real stores that share their keys, without links. A test delivers their changes by hand.

pub(crate) mod commands;
mod histories;
mod node;
mod sequences;

use std::ops::Deref;
use std::time::Duration;

use ferrokit_regions::crdt::Epoch;

pub(crate) use self::histories::{CommitId, Seen, Turn, Workload, check_histories};
pub(crate) use self::node::{Node, START};

/// A change settles in four epochs, and so does each repair that it causes.
const SETTLING_EPOCHS_MAX: usize = 24;
/// Repairs that cause each other for longer are a fault.
const SYNC_PASSES_MAX: usize = 16;

/// Some regions of one store each. It dereferences to the stores.
pub(crate) struct Regions(pub(crate) Vec<Node>);

impl Regions {
    /// The seed decides the ids of the writers.
    pub(crate) fn new(count: usize, seed: u64) -> Self {
        Self((0..count).map(|index| Node::new(index, seed)).collect())
    }

    /// Lets time pass on all clocks.
    pub(crate) fn pass(&self, milliseconds: u64) {
        for node in self.iter() {
            node.machine.clock().advance(Duration::from_millis(milliseconds));
        }
    }

    /// Runs a [command](Node::try_run) a millisecond after the last one.
    pub(crate) fn run(&self, at: usize, command: &str) {
        self.pass(1);
        self[at].try_run(command).unwrap_or_else(|why| panic!("{command}: {why}"));
    }

    /// The indexes of the commits of one store that another has not got from its log.
    pub(crate) fn pending(&self, from: usize, to: usize) -> Vec<usize> {
        let received = self[to].received.borrow();
        let all = 0..self[from].commits().len();
        all.filter(|index| from != to && !received.contains(&(from, *index))).collect()
    }

    /// Joins commits in one batch. Each is named by its store and its index.
    pub(crate) fn deliver(&self, commits: &[(usize, usize)], to: usize) {
        let bytes_of = |&(from, index): &(usize, usize)| self[from].commits()[index].1.clone();
        let batch: Vec<_> = commits.iter().map(bytes_of).collect();
        self[to].received.borrow_mut().extend(commits);
        if self[to].apply(&batch).needs_merge {
            commits.iter().for_each(|(from, _)| self.merge(*from, to));
        }
    }

    /// Delivers the pending commits one by one. Returns whether there were any.
    pub(crate) fn send(&self, from: usize, to: usize) -> bool {
        let pending = self.pending(from, to);
        pending.iter().for_each(|index| self.deliver(&[(from, *index)], to));
        !pending.is_empty()
    }

    /// Joins the unsettled state of one store into another.
    pub(crate) fn merge(&self, from: usize, to: usize) {
        for part in self[from].export() {
            self[to].apply(&[part]);
        }
    }

    /// Delivers all commits to all stores, and then the repairs.
    pub(crate) fn sync(&self) {
        for _ in 0..SYNC_PASSES_MAX {
            self.iter().for_each(Node::settle);
            let mut has_sent = false;
            for from in 0..self.len() {
                (0..self.len()).for_each(|to| has_sent |= self.send(from, to));
            }
            if !has_sent {
                return;
            }
        }
        panic!("the repairs do not end");
    }

    /// Whether a store may enter its next epoch: no store is behind it, and all have the commits
    /// that then count as known.
    pub(crate) fn may_advance(&self, at: usize) -> bool {
        let epoch = self[at].local.epoch();
        let has_earlier = |from: usize, to: usize| {
            self.pending(from, to).iter().all(|index| self[from].commits()[*index].0 >= epoch)
        };
        self.iter().all(|node| node.local.epoch() >= epoch)
            && (0..self.len()).all(|from| (0..self.len()).all(|to| has_earlier(from, to)))
    }

    /// Lets a store enter its next epoch, if it may. It does not settle yet.
    pub(crate) fn advance(&self, at: usize) -> bool {
        let may_advance = self.may_advance(at);
        if may_advance {
            self[at].enter(Epoch(self[at].local.epoch().0 + 1));
        }
        may_advance
    }

    /// Delivers, advances and settles until no store has a shadow.
    pub(crate) fn settle(&self) {
        for _ in 0..SETTLING_EPOCHS_MAX {
            self.sync();
            if self.iter().all(|node| node.shadow_entries() == 0) {
                return;
            }
            for at in 0..self.len() {
                self.advance(at);
            }
        }
        panic!("shadows are left");
    }

    /// What all stores [show](Node::show) for a key. They must agree.
    #[track_caller]
    pub(crate) fn agreed(&self, key: &str) -> String {
        let mut shown: Vec<_> = self.iter().map(|node| node.show(key)).collect();
        assert!(shown.iter().all(|it| *it == shown[0]), "{key} differs: {shown:#?}");
        shown.swap_remove(0)
    }
}

impl Deref for Regions {
    type Target = [Node];

    fn deref(&self) -> &[Node] {
        &self.0
    }
}
