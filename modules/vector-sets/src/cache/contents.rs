//! [`Contents`]: the cached nodes of one set, and the version that they belong to.

use std::collections::VecDeque;

use ferrokit_module::store::KeyspaceId;
use ferrokit_spill::Charge;
use ferrokit_vectors::graph::scramble;

use super::rows::Rows;
use crate::stored::journal::Write;
use crate::stored::{Header, Node, Version};

/// Readers beside a transaction of up to this many writes can still use the cache.
const MAX_ANCESTORS: usize = 16384;
/// The structures of an empty cache.
const FIXED_BYTES: usize = 512;

/// Where a set was last seen.
pub(crate) type Home = (KeyspaceId, Box<[u8]>);

pub(crate) struct Contents {
    pub(crate) rows: Rows,
    version: Version,
    /// The stamps of the versions that led to `version`, the latest first.
    ancestors: VecDeque<u64>,
    pub(crate) home: Home,
    charge: Charge,
}

impl Contents {
    pub(super) fn new(header: &Header, home: Home, charge: Charge) -> Self {
        let rows = Rows::new(header);
        let ancestors = VecDeque::new();
        let mut contents = Self { rows, version: header.version, ancestors, home, charge };
        contents.recount();
        contents
    }

    pub(crate) fn version(&self) -> Version {
        self.version
    }

    pub(super) fn bytes(&self) -> usize {
        self.charge.bytes()
    }

    /// Whether this is the version of the cache, or one that led to it.
    pub(crate) fn descends_from(&self, version: Version) -> bool {
        match self.version.number.checked_sub(version.number) {
            Some(0) => self.version == version,
            Some(age) => self.ancestors.get(age as usize - 1) == Some(&version.stamp),
            None => false,
        }
    }

    /// Takes the nodes that were read at a version, if that is still the version of the cache.
    pub(crate) fn admit(&mut self, version: Version, nodes: impl Iterator<Item = (u32, Node)>) {
        if self.version == version {
            for (number, node) in nodes {
                // Without memory the node is read again.
                let _ = self.rows.put(number, node, version.number);
            }
            self.recount();
        }
    }

    /// Follows a write, if the cache is at the version before it. `None` is a removed node.
    pub(crate) fn advance(
        &mut self,
        before: Version,
        after: Version,
        changed: Vec<(u32, Option<Node>)>,
    ) {
        if self.version == before {
            self.step_to(after);
            let removed = changed.iter().filter(|(_, node)| node.is_none());
            removed.for_each(|&(number, _)| self.rows.remove(number));
        }
        self.admit(after, changed.into_iter().filter_map(|(number, node)| Some((number, node?))));
    }

    /// Moves to the version of a header, and keeps the nodes that are known to be the same there.
    pub(crate) fn move_to(&mut self, header: &Header, writes: &[Write]) {
        if self.descends_from(header.version) {
            self.go_back_to(header.version);
        } else if let Some(first) = writes.iter().rposition(|it| self.descends_from(it.before)) {
            self.go_back_to(writes[first].before);
            let afters = writes[first + 1..].iter().map(|it| it.before).chain([header.version]);
            for (write, after) in writes[first..].iter().zip(afters) {
                write.nodes.iter().for_each(|&node| self.rows.remove(node));
                self.step_to(after);
            }
        } else {
            self.rows = Rows::new(header);
            self.ancestors = VecDeque::new();
            self.version = header.version;
        }
        self.recount();
    }

    /// Removes random nodes of about so many bytes, and returns whether any are left.
    pub(super) fn evict(&mut self, bytes: usize, seed: u64) -> bool {
        let goal = self.rows.bytes().saturating_sub(bytes);
        let mut random = seed;
        while self.rows.len() > 0 && self.rows.bytes() > goal {
            random = scramble(random);
            self.rows.remove_row(random as usize % self.rows.len());
        }
        self.rows.shrink();
        self.recount();
        self.rows.len() > 0
    }

    fn step_to(&mut self, version: Version) {
        self.ancestors.truncate(MAX_ANCESTORS.min(self.rows.len()));
        self.ancestors.push_front(self.version.stamp);
        self.version = version;
    }

    /// Forgets the writes after an ancestor. They were undone, or are not committed.
    fn go_back_to(&mut self, version: Version) {
        if version == self.version {
            return;
        }
        for row in (0..self.rows.len()).rev() {
            if self.rows.details(row).since > version.number {
                self.rows.remove_row(row);
            }
        }
        self.ancestors.drain(..(self.version.number - version.number) as usize);
        self.version = version;
    }

    fn recount(&mut self) {
        let own = FIXED_BYTES + self.home.1.len() + 8 * self.ancestors.capacity();
        self.charge.set(own + self.rows.bytes());
    }
}
