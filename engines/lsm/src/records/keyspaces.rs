//! [`KeyspaceMap`]: maps each keyspace to the physical keyspace that holds its entries. A clear
//! maps a keyspace to a new physical one, and a swap exchanges two. Both take constant time.
//! Compaction drops the entries of physical keyspaces that are no longer mapped.

use ferrokit_engine::{CommitTicket, KeyspaceId};

use super::key::PhysicalKeyspace;

/// The number of keyspaces. Their ids are smaller.
pub(crate) const KEYSPACES_MAX: u32 = 1024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyspaceMap {
    physical: Box<[PhysicalKeyspace]>,
    /// The next unused physical keyspace.
    pub(crate) next: u32,
    /// The ticket of the clears and swaps that made this map. Its readers wait for it.
    pub(crate) ticket: CommitTicket,
}

impl KeyspaceMap {
    /// The initial map: each keyspace has the physical keyspace with its own number.
    pub(crate) fn new() -> Self {
        Self {
            physical: (0..KEYSPACES_MAX).map(PhysicalKeyspace).collect(),
            next: KEYSPACES_MAX,
            ticket: CommitTicket::NONE,
        }
    }

    /// The physical keyspace of a keyspace. The caller has checked the id against the limit.
    pub(crate) fn physical(&self, keyspace: KeyspaceId) -> PhysicalKeyspace {
        self.physical.get(keyspace.0 as usize).copied().unwrap_or(PhysicalKeyspace(keyspace.0))
    }

    /// The keyspace that is mapped to a physical one, if any is.
    pub(crate) fn logical(&self, physical: PhysicalKeyspace) -> Option<KeyspaceId> {
        let index = self.physical.iter().position(|at| *at == physical)?;
        u32::try_from(index).ok().map(KeyspaceId)
    }

    /// This map after `keyspace` was cleared, with `fresh` as its new physical keyspace.
    pub(crate) fn cleared(
        &self,
        keyspace: KeyspaceId,
        fresh: PhysicalKeyspace,
        ticket: CommitTicket,
    ) -> Self {
        let mut map = self.clone();
        if let Some(at) = map.physical.get_mut(keyspace.0 as usize) {
            *at = fresh;
        }
        map.next = map.next.max(fresh.0.saturating_add(1));
        map.ticket = map.ticket.join(ticket);
        map
    }

    /// This map after two keyspaces were swapped.
    pub(crate) fn swapped(&self, a: KeyspaceId, b: KeyspaceId, ticket: CommitTicket) -> Self {
        let mut map = self.clone();
        let a = a.0 as usize;
        let b = b.0 as usize;
        if a < map.physical.len() && b < map.physical.len() {
            map.physical.swap(a, b);
        }
        map.ticket = map.ticket.join(ticket);
        map
    }

    /// This map for readers that also see a write with `ticket`.
    pub(crate) fn seen_with(&self, ticket: CommitTicket) -> Self {
        Self { ticket: self.ticket.join(ticket), ..self.clone() }
    }

    /// The keyspaces that are not in the physical keyspace with their own number.
    pub(crate) fn moved(&self) -> impl Iterator<Item = (u32, PhysicalKeyspace)> + '_ {
        (0..).zip(self.physical.iter().copied()).filter(|(id, physical)| *id != physical.0)
    }

    /// The map that [`moved`](Self::moved) describes.
    pub(crate) fn from_moved(
        moved: impl Iterator<Item = (u32, PhysicalKeyspace)>,
        next: u32,
    ) -> Option<Self> {
        let mut map = Self::new();
        for (id, physical) in moved {
            *map.physical.get_mut(id as usize)? = physical;
        }
        map.next = next;
        Some(map)
    }

    /// Every physical keyspace in use.
    pub(crate) fn in_use(&self) -> impl Iterator<Item = PhysicalKeyspace> + '_ {
        self.physical.iter().copied()
    }
}
