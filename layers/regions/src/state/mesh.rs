//! The regions that share data. All links gossip this, and any order of joins gives the same result.

use std::collections::BTreeMap;

use super::wire::{Wire, wire_fields};
use super::{Round, Scope, Slots};

const NAME_BYTES_MAX: usize = 64;

/// The regions that share data. A store that has never had a peer has the default.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Mesh {
    /// Random. It keeps two meshes with the same names apart.
    pub(crate) id: u64,
    /// The region that last got a peer after it had none.
    pub(crate) founder: String,
    /// The round that all shards of the founder then entered.
    pub(crate) founded: Round,
    /// The founder's slots that have done so. Another store with these slots has to copy.
    pub(crate) entered: Slots,
    /// Removed regions keep their entry.
    pub(crate) members: BTreeMap<String, Member>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) standing: Standing,
    pub(crate) about: About,
}

/// Whether a region is a member. The greater of two is the later.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Standing {
    /// Counts its additions and removals, so it is odd for a member.
    changes: u64,
    /// It has removed itself, and settles its changes alone.
    pub(crate) has_left: bool,
    /// For a removed region, the last round in which its remover was up to date.
    pub(crate) removed_in: Round,
}

/// What a region says of itself. The greater of two is the later.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct About {
    pub(crate) version: u64,
    pub(crate) scope: Scope,
    pub(crate) addresses: Vec<String>,
}

wire_fields!(Mesh: id, founder, founded, entered, members);
wire_fields!(Member: standing, about);
wire_fields!(About: version, scope, addresses);

impl Wire for Standing {
    fn put(&self, out: &mut Vec<u8>) {
        self.changes.put(out);
        self.has_left.put(out);
        if !self.is_member() {
            self.removed_in.put(out);
        }
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        let changes = Wire::take(rest)?;
        let mut standing = Self { changes, has_left: Wire::take(rest)?, ..Self::default() };
        if !standing.is_member() {
            standing.removed_in = Wire::take(rest)?;
        }
        Some(standing)
    }
}

impl Standing {
    pub(crate) fn is_member(self) -> bool {
        self.changes % 2 == 1
    }

    pub(crate) fn added(self) -> Self {
        Self { changes: self.changes | 1, ..Self::default() }
    }

    pub(crate) fn removed(self, has_left: bool, round: Round) -> Self {
        let removed_in = if self.is_member() { round } else { self.removed_in };
        Self { changes: self.changes.saturating_add(self.changes % 2), has_left, removed_in }
    }
}

impl Mesh {
    pub(crate) fn standing(&self, name: &str) -> Standing {
        self.members.get(name).map(|member| member.standing).unwrap_or_default()
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.standing(name).is_member()
    }

    /// Returns the other members, or none if `name` is no member.
    pub(crate) fn peers_of(&self, name: &str) -> impl Iterator<Item = (&String, &About)> {
        let is_member = self.has(name);
        self.members.iter().filter_map(move |(other, member)| {
            let is_peer = is_member && other != name && member.standing.is_member();
            is_peer.then_some((other, &member.about))
        })
    }

    /// Returns whether another region has removed this one.
    pub(crate) fn has_removed(&self, name: &str) -> bool {
        let standing = self.standing(name);
        self.id != 0 && !standing.is_member() && !standing.has_left
    }

    pub(crate) fn has_peers_of(&self, name: &str) -> bool {
        self.peers_of(name).next().is_some()
    }

    /// Returns a scope with all keys that other regions hold, or have held.
    pub(crate) fn scope_beside(&self, name: &str) -> Scope {
        let others = self.members.iter().filter(|(other, _)| *other != name);
        others.fold(Scope::default(), |scope, (_, member)| scope.hull(&member.about.scope))
    }

    /// Gives a region a standing, unless it has a later one.
    pub(crate) fn raise(&mut self, name: &str, standing: Standing) -> &mut Member {
        let member = self.members.entry(name.to_owned()).or_default();
        member.standing = member.standing.max(standing);
        member
    }

    /// Adds what another store of the same mesh knows.
    pub(crate) fn join(&mut self, other: &Self) {
        if other.founding() > self.founding() {
            self.founded = other.founded;
            self.founder.clone_from(&other.founder);
            self.entered = Slots::default();
        }
        if other.founding() == self.founding() {
            self.entered = self.entered.union(&other.entered);
        }
        for (name, theirs) in &other.members {
            let own = self.raise(name, theirs.standing);
            if theirs.about > own.about {
                own.about = theirs.about.clone();
            }
        }
    }

    fn founding(&self) -> (Round, &str) {
        (self.founded, &self.founder)
    }
}

/// Returns whether a text can name a region. Names appear in INFO and in the labels of metrics.
pub(crate) fn is_name(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_plain)
}
