//! A source and a store that copies from it, step by step.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_regions::Scope;
use ferrokit_regions::copying::{Receiver, Source};
use ferrokit_regions::crdt::Epoch;
use ferrokit_regions::keys::{KeyFilter, Keys};
use ferrokit_regions::state::{Copying, Heard, Local, Phase};

use crate::harness::Node;

pub(super) struct Pair {
    pub(super) source: Node,
    pub(super) own: Node,
    /// The keys that the source shares.
    pub(super) filter: &'static KeyFilter<'static>,
    has_taken_part: bool,
    heard: Heard,
    attempt: Option<(Receiver, Stage)>,
}

enum Stage {
    Preparing,
    Taking(Source),
    Finishing,
}

impl Pair {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            source: Node::new(0, seed),
            own: Node::new(1, seed),
            filter: &|_, _| true,
            has_taken_part: false,
            heard: Heard::default(),
            attempt: None,
        }
    }

    /// Both stores get all changes so far.
    pub(super) fn exchange(&mut self) {
        // The second pass brings the repairs.
        for (from, to) in [(&self.own, &self.source), (&self.source, &self.own)].repeat(2) {
            from.settle();
            to.apply(&from.export());
            self.heard.raise(from.local.writer(), from.local.tick());
        }
    }

    pub(super) fn age_both(&mut self, epochs: u64) {
        for _ in 0..epochs {
            self.exchange();
            age(&self.source, 1);
            age(&self.own, 1);
        }
    }

    pub(super) fn pass(&self, milliseconds: u64) {
        for node in [&self.source, &self.own] {
            node.machine.clock().advance(Duration::from_millis(milliseconds));
        }
    }

    pub(super) fn begin(&mut self, shared_before: Scope) {
        self.heard.raise(self.source.local.writer(), self.source.local.tick());
        let copying = Copying { id: 7, heard: self.heard.clone(), shared_before };
        self.own.local.set_phase(Phase::Copying(Arc::new(copying)));
        self.own.enter(self.source.local.epoch());
        self.own.settle();
    }

    /// Returns whether more steps follow.
    pub(super) fn step(&mut self) -> bool {
        let Node { host, keys, store, local, .. } = &self.own;
        let Phase::Copying(copying) = local.phase() else { return false };
        let (receiver, stage) =
            self.attempt.get_or_insert_with(|| (Receiver::new(copying), Stage::Preparing));
        match stage {
            Stage::Preparing if host.wait(receiver.prepare_step(keys, store)).unwrap() => {}
            Stage::Preparing => *stage = Stage::Taking(Source::default()),
            Stage::Taking(source) => {
                let mut chunk = Vec::new();
                let step = source.export_step(
                    &self.source.keys,
                    &self.source.store,
                    self.filter,
                    &mut chunk,
                );
                if !self.source.host.wait(step).unwrap() {
                    *stage = Stage::Finishing;
                }
                self.has_taken_part |= !chunk.is_empty();
                host.wait(receiver.take(keys, store, &chunk)).unwrap();
            }
            Stage::Finishing
                if host.wait(receiver.finish_step(keys, store, self.filter)).unwrap() => {}
            Stage::Finishing => local.set_phase(Phase::Live),
        }
        true
    }

    pub(super) fn take_first_part(&mut self) {
        while !self.has_taken_part {
            assert!(self.step());
        }
    }

    /// The receiver forgets all that is not stored, and becomes a new writer.
    pub(super) fn crash(&mut self) {
        self.attempt = None;
        let own = &mut self.own;
        let local = Arc::new(Local::new("own", Scope::all(), &own.host.env));
        local.set_epoch(own.local.epoch());
        local.set_phase(own.local.phase());
        own.keys = Arc::new(Keys::new(Arc::clone(&local), Arc::clone(&own.log)));
        own.local = local;
        own.host.wait(own.store.set_replicator(Some(Arc::clone(&own.keys) as _))).unwrap();
    }

    pub(super) fn complete(&mut self) {
        while self.step() {}
        self.exchange();
    }

    /// What both stores show for some keys, now and when all has settled.
    pub(super) fn agreed(&mut self, keys: &[&str]) -> Vec<String> {
        let shown = |node: &Node| Vec::from_iter(keys.iter().map(|key| node.show(key)));
        let first = shown(&self.source);
        assert_eq!(first, shown(&self.own));
        for _ in 0..3 {
            age(&self.source, 4);
            age(&self.own, 4);
            self.exchange();
        }
        for node in [&self.source, &self.own] {
            assert_eq!(shown(node), first);
            assert_eq!(node.shadow_entries(), 0);
        }
        first
    }
}

/// Lets a store advance alone.
pub(super) fn age(node: &Node, epochs: u64) {
    node.enter(Epoch(node.local.epoch().0 + epochs));
    node.settle();
}

/// Runs commands that have `, ` between them.
pub(super) fn run(node: &Node, commands: &str) {
    for command in commands.split(", ").filter(|command| !command.is_empty()) {
        node.try_run(command).unwrap_or_else(|why| panic!("{command}: {why}"));
    }
}
