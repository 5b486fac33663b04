//! Random histories: three regions write, and get each other's changes in any order, repetition and
//! grouping. Each advances and settles at its own moments.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use ferrokit_testing::{effort, variable};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::{Node, Regions};

const REGIONS: usize = 3;
const STEPS: usize = 80;

/// The index of a store, and that of a commit in its log.
pub(crate) type CommitId = (usize, usize);
/// The commits that a store has made or joined.
pub(crate) type Seen = BTreeSet<CommitId>;

/// The commands of a history, and what they should lead to.
pub(crate) trait Workload {
    /// Whether a store writes and is checked only when it has all that its commits have seen.
    /// Otherwise it writes at any moment, and is checked at the end.
    fn is_causal(&self) -> bool {
        true
    }

    /// Runs a command.
    fn write(&mut self, turn: &mut Turn<'_>);

    /// The values of a store, which must end equal to those of the others.
    fn show(&self, node: &Node) -> String;

    /// What a store with these commits must show, if there is a model.
    fn expected(&self, _seen: &Seen) -> Option<String> {
        None
    }

    /// Runs after the last write, before the last deliveries.
    fn finish(&mut self, _regions: &Regions) {}
}

/// The occasion of a write. It is a millisecond later than the last one.
pub(crate) struct Turn<'a> {
    pub(crate) regions: &'a Regions,
    pub(crate) node: &'a Node,
    pub(crate) random: &'a mut SmallRng,
    /// What the write's commit will be, if it changes anything.
    pub(crate) id: CommitId,
    pub(crate) seen: &'a Seen,
    trace: &'a mut Vec<String>,
}

impl Turn<'_> {
    /// Adds a line to what a failure prints.
    pub(crate) fn note(&mut self, line: &str) {
        self.trace.push(format!("{}: {line}", self.id.0));
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(self.random).unwrap()
    }
}

/// Runs `count` histories, more in a thorough run, or as many as `FERROKIT_HISTORIES` says.
pub(crate) fn check_histories(count: u64, new_workload: &dyn Fn() -> Box<dyn Workload>) {
    let first = ferrokit_testing::seed();
    let count = variable("FERROKIT_HISTORIES").unwrap_or(effort(count, 10 * count));
    let mut failures = Vec::new();
    for seed in first..first + count {
        let mut history = History::new(seed, new_workload());
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| history.run())) {
            history.trace.extend(panic.downcast_ref::<String>().cloned());
            failures.push((seed, history.trace));
        }
    }
    if let Some((seed, trace)) = failures.iter().min_by_key(|(_, trace)| trace.len()) {
        let trace = trace.join("\n");
        panic!(
            "{} of {count} histories fail. FERROKIT_SEED={seed} has the shortest:\n{trace}",
            failures.len()
        );
    }
}

struct History {
    random: SmallRng,
    regions: Regions,
    workload: Box<dyn Workload>,
    seen: [Seen; REGIONS],
    /// What the store of each commit had when it made it.
    pasts: BTreeMap<CommitId, Seen>,
    exports: Vec<(Seen, Vec<Vec<u8>>)>,
    trace: Vec<String>,
}

impl History {
    fn new(seed: u64, workload: Box<dyn Workload>) -> Self {
        Self {
            random: SmallRng::seed_from_u64(seed),
            regions: Regions::new(REGIONS, seed),
            workload,
            seen: Default::default(),
            pasts: BTreeMap::new(),
            exports: Vec::new(),
            trace: Vec::new(),
        }
    }

    fn run(&mut self) {
        // Some histories are short, and some stay in one epoch while others pass through many.
        let steps = self.random.random_range(STEPS / 8..=STEPS);
        let choices = 16 + self.random.random_range(0..4) * 4;
        for _ in 0..steps {
            let at = self.random.random_range(0..REGIONS);
            match self.random.random_range(0..choices) {
                0..8 => self.write(at),
                8..11 => self.deliver_pending(at),
                11 => self.deliver_any(at),
                12 => self.export(at),
                13 => self.import(at),
                14 | 15 => self.settle(at),
                16..26 => self.advance(),
                _ => (0..4 * REGIONS).for_each(|_| self.advance()),
            }
        }
        self.trace.push("the last deliveries".to_owned());
        self.workload.finish(&self.regions);
        for at in 0..REGIONS {
            self.deliver_all(self.pending(at), at);
        }
        self.regions.sync();
        self.check_end();
        self.trace.push("the last epochs".to_owned());
        self.regions.settle();
        self.check_end();
    }

    fn write(&mut self, at: usize) {
        while self.workload.is_causal() && !self.missing(at).is_empty() {
            self.deliver_all(self.missing(at), at);
        }
        self.regions.pass(1);
        let node = &self.regions[at];
        let id = (at, node.commits().len());
        self.workload.write(&mut Turn {
            regions: &self.regions,
            node,
            random: &mut self.random,
            id,
            seen: &self.seen[at],
            trace: &mut self.trace,
        });
        self.check(at);
    }

    fn deliver_pending(&mut self, to: usize) {
        let mut commits = self.pending(to);
        commits.retain(|_| self.random.random());
        self.deliver_all(commits, to);
    }

    /// The commits may be of any age, and the store's own.
    fn deliver_any(&mut self, to: usize) {
        let all = Vec::from_iter(self.pasts.keys().copied());
        let commits = (0..3).filter_map(|_| all.choose(&mut self.random)).copied().collect();
        self.deliver_all(commits, to);
    }

    fn deliver_all(&mut self, mut commits: Vec<CommitId>, to: usize) {
        commits.shuffle(&mut self.random);
        for group in commits.chunks(self.random.random_range(1..=4)) {
            self.trace.push(format!("{to}: joins {group:?}"));
            self.regions.deliver(group, to);
            self.seen[to].extend(group);
            self.check(to);
        }
    }

    fn export(&mut self, from: usize) {
        self.trace.push(format!("{from}: makes export {}", self.exports.len()));
        let parts = self.regions[from].export();
        self.check(from);
        self.exports.push((self.seen[from].clone(), parts));
    }

    fn import(&mut self, to: usize) {
        let age = self.random.random_range(1..=2);
        let Some(index) = self.exports.len().checked_sub(age) else { return };
        self.trace.push(format!("{to}: joins export {index}"));
        let (seen, parts) = &self.exports[index];
        self.regions[to].apply(parts);
        self.seen[to].extend(seen);
        self.check(to);
    }

    fn settle(&mut self, at: usize) {
        self.trace.push(format!("{at}: settles"));
        self.regions[at].settle();
        self.check(at);
    }

    /// Delivers only what the next epoch of one store needs.
    fn advance(&mut self) {
        let epoch_of = |at: &usize| (self.regions[*at].local.epoch(), self.random.random::<u8>());
        let at = (0..REGIONS).min_by_key(epoch_of).unwrap();
        let epoch = self.regions[at].local.epoch();
        for to in 0..REGIONS {
            let mut commits = self.pending(to);
            commits.retain(|&(from, index)| self.regions[from].commits()[index].0 < epoch);
            self.deliver_all(commits, to);
        }
        assert!(self.regions.advance(at));
        self.trace.push(format!("{at}: enters epoch {}", epoch.0 + 1));
        if self.random.random() {
            self.settle(at);
        }
    }

    fn pending(&self, to: usize) -> Vec<CommitId> {
        let of = |from| self.regions.pending(from, to).into_iter().map(move |index| (from, index));
        (0..REGIONS).flat_map(of).collect()
    }

    /// What a store lacks of the pasts of its commits. A store's latest past includes its earlier ones.
    fn missing(&self, at: usize) -> Vec<CommitId> {
        let seen = &self.seen[at];
        let latest = (0..REGIONS).filter_map(|it| seen.range((it, 0)..(it + 1, 0)).next_back());
        latest.flat_map(|id| self.pasts[id].difference(seen)).copied().collect()
    }

    /// Takes note of all new commits, and compares a store with the model.
    fn check(&mut self, at: usize) {
        for (from, seen) in self.seen.iter_mut().enumerate() {
            let noted = seen.range((from, 0)..(from + 1, 0)).next_back().map_or(0, |id| id.1 + 1);
            for index in noted..self.regions[from].commits().len() {
                self.pasts.insert((from, index), seen.clone());
                seen.insert((from, index));
                self.trace.last_mut().unwrap().push_str(&format!(", logs {:?}", (from, index)));
            }
        }
        let shown = self.workload.show(&self.regions[at]);
        self.trace.last_mut().unwrap().push_str(&format!("  => {shown}"));
        if self.workload.is_causal()
            && self.missing(at).is_empty()
            && let Some(expected) = self.workload.expected(&self.seen[at])
        {
            assert_eq!(shown, expected, "store {at} differs from the model");
        }
    }

    fn check_end(&self) {
        let shown: Vec<_> = self.regions.iter().map(|node| self.workload.show(node)).collect();
        assert!(shown.iter().all(|it| *it == shown[0]), "the stores differ: {shown:#?}");
        if let Some(expected) = self.workload.expected(&self.pasts.keys().copied().collect()) {
            assert_eq!(shown[0], expected, "the stores differ from the model");
        }
    }
}
