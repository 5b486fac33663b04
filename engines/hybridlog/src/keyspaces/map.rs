//! [`KeyspaceMap`]: one version of the map from keyspaces to physical keyspaces.

use std::sync::Arc;

use ferrokit_engine::{CommitTicket, Error, ErrorKind, KeyspaceId, PartitionId, Result, Usage};
use ferrokit_primitives::sort;

use super::physical::{KeyspaceFacts, PHYSICAL_KEYSPACES_MAX, PhysicalKeyspace};
use super::trie::Trie;
use crate::key_list::{ListSnapshot, ListTotal};

/// The ids of the physical keyspaces of partitions have this bit. So a repair that has lost the map
/// never takes their records for those of an ordinary keyspace.
const IN_PARTITION: u64 = 1 << 31;

/// No record has this id.
const UNUSED_ID: u64 = PHYSICAL_KEYSPACES_MAX - 1;

/// Whether the id of a physical keyspace is one that partitions get.
pub(crate) const fn is_id_for_partitions(id: u64) -> bool {
    id & IN_PARTITION != 0
}

type Named = (KeyspaceId, Arc<PhysicalKeyspace>);

/// A published map does not change. A clone takes constant time.
#[derive(Clone)]
pub(crate) struct KeyspaceMap {
    ordinary: Arc<[Arc<PhysicalKeyspace>]>,
    /// The used keyspaces of each partition, in ascending order.
    partitions: Trie<Arc<[Named]>>,
    partition_keyspace_count: u64,
    /// The keys in the lists of all partitions.
    partition_lists: ListTotal,
    /// What reads see of an unused keyspace of a partition.
    unused: Arc<PhysicalKeyspace>,
    by_id: Trie<Named>,
    next_id: u64,
    pub(super) ticket: CommitTicket,
}

impl KeyspaceMap {
    pub(super) fn new(
        ordinary: &[KeyspaceFacts],
        in_partitions: &[(KeyspaceId, KeyspaceFacts)],
        next_id: u64,
    ) -> Self {
        let mut map = Self {
            ordinary: ordinary.iter().map(|facts| PhysicalKeyspace::new(*facts, None)).collect(),
            partitions: Trie::Empty,
            partition_keyspace_count: 0,
            partition_lists: ListTotal::default(),
            unused: PhysicalKeyspace::new(KeyspaceFacts::empty(UNUSED_ID), None),
            by_id: Trie::Empty,
            next_id,
            ticket: CommitTicket::NONE,
        };
        for (number, physical) in (0..).zip(map.ordinary.iter()) {
            map.by_id.insert(physical.id(), (KeyspaceId(number), Arc::clone(physical)));
        }
        in_partitions.iter().for_each(|(keyspace, facts)| map.add(*keyspace, *facts));
        map
    }

    /// Returns the physical keyspace that reads of a keyspace look into.
    ///
    /// # Errors
    /// `InvalidArgument` for an id that is no keyspace.
    #[inline]
    pub(crate) fn of(&self, keyspace: KeyspaceId) -> Result<&PhysicalKeyspace> {
        Ok(self.get(keyspace)?.unwrap_or(&self.unused))
    }

    /// Returns `None` for an unused keyspace of a partition.
    #[inline]
    pub(super) fn get(&self, keyspace: KeyspaceId) -> Result<Option<&Arc<PhysicalKeyspace>>> {
        match self.ordinary.get(keyspace.0 as usize) {
            None => self.get_in_partition(keyspace),
            ordinary => Ok(ordinary),
        }
    }

    #[inline(never)]
    fn get_in_partition(&self, keyspace: KeyspaceId) -> Result<Option<&Arc<PhysicalKeyspace>>> {
        let unknown = || Error::invalid("keyspace", "the keyspace id is beyond the limit");
        let used = self.used_in(PartitionId::of(keyspace).ok_or_else(unknown)?);
        Ok(used.binary_search_by_key(&keyspace, |(id, _)| *id).ok().map(|place| &used[place].1))
    }

    #[inline]
    fn used_in(&self, partition: PartitionId) -> &[Named] {
        self.partitions.get(partition.number().into()).map_or(&[], |used| used)
    }

    /// Returns the keyspace that maps to `id`, if any, with its physical keyspace.
    pub(crate) fn named(&self, id: u64) -> Option<(KeyspaceId, &PhysicalKeyspace)> {
        self.by_id.get(id).map(|(keyspace, physical)| (*keyspace, &**physical))
    }

    /// Returns the physical keyspace `id`, if a keyspace maps to it.
    pub(crate) fn by_id(&self, id: u64) -> Option<&PhysicalKeyspace> {
        self.named(id).map(|(_, physical)| physical)
    }

    /// Returns whether records of physical keyspace `id` may be live: it is mapped, or stores the
    /// pieces of a mapped one. The map must have been loaded after the record was written.
    pub(crate) fn has_records_of(&self, id: u64) -> bool {
        self.by_id.get(super::owner_of(id).unwrap_or(id)).is_some()
    }

    /// Returns the ticket of the clears and swaps that produced this map. Readers must wait for it.
    #[inline]
    pub(crate) fn ticket(&self) -> CommitTicket {
        self.ticket
    }

    /// Returns the number from which the next id is made.
    pub(crate) fn next_id(&self) -> u64 {
        self.next_id
    }

    /// Returns the physical keyspaces outside the partitions, in the order of their keyspaces.
    pub(crate) fn ordinary(&self) -> impl Iterator<Item = &PhysicalKeyspace> {
        self.ordinary.iter().map(|physical| &**physical)
    }

    /// Returns the used keyspaces of all partitions, in no useful order.
    pub(crate) fn in_partitions(&self) -> impl Iterator<Item = &Named> {
        self.partitions.values().flat_map(|used| used.iter())
    }

    /// Returns the physical keyspaces that were ever written to.
    pub(crate) fn written(&self) -> impl Iterator<Item = &PhysicalKeyspace> {
        let in_partitions = self.in_partitions().map(|(_, physical)| &**physical);
        self.ordinary().chain(in_partitions).filter(|physical| physical.is_written())
    }

    pub(crate) fn partition_keyspace_count(&self) -> u64 {
        self.partition_keyspace_count
    }

    /// Returns the used keyspaces of one partition or of all, in ascending order.
    pub(crate) fn used_keyspaces(&self, partition: Option<PartitionId>) -> Vec<KeyspaceId> {
        let mut used: Vec<_> = match partition {
            Some(partition) => self.used_in(partition).iter().map(|(id, _)| *id).collect(),
            None => self.in_partitions().map(|(id, _)| *id).collect(),
        };
        sort::ascending(&mut used);
        used
    }

    pub(crate) fn partition_usage(&self, partition: PartitionId) -> Usage {
        let usages = self.used_in(partition).iter().map(|(_, physical)| physical.usage().get());
        usages.fold(Usage::default(), |sum, usage| Usage {
            entries: sum.entries + usage.entries,
            bytes: sum.bytes + usage.bytes,
        })
    }

    /// Returns the number of keys in all lists.
    pub(crate) fn listed_keys(&self) -> u64 {
        self.listed_ordinary_keys() + self.listed_partition_keys()
    }

    pub(crate) fn listed_ordinary_keys(&self) -> u64 {
        self.ordinary().map(|physical| physical.list().size()).sum()
    }

    pub(crate) fn listed_partition_keys(&self) -> u64 {
        self.partition_lists.get()
    }

    /// Returns the complete lists of the physical keyspaces that were ever written to.
    pub(crate) fn key_lists(&self) -> Vec<(u64, ListSnapshot)> {
        self.written().filter_map(|it| Some((it.id(), it.list().snapshot()?))).collect()
    }

    /// Gives a keyspace a new, empty physical keyspace.
    pub(super) fn create(&mut self, keyspace: KeyspaceId) -> Result<()> {
        if is_id_for_partitions(self.next_id) {
            self.next_id = self.next_id.next_multiple_of(2 * IN_PARTITION);
        }
        let id = self.next_id | PartitionId::of(keyspace).map_or(0, |_| IN_PARTITION);
        if id >= UNUSED_ID {
            let message = "all physical keyspaces were used; open a new engine";
            return Err(Error::new(ErrorKind::OutOfSpace, "keyspace", message));
        }
        self.next_id += 1;
        self.add(keyspace, KeyspaceFacts::empty(id));
        Ok(())
    }

    /// Empties a keyspace. Returns its old physical keyspace.
    pub(super) fn clear(&mut self, keyspace: KeyspaceId) -> Result<Option<Arc<PhysicalKeyspace>>> {
        let Some(old) = self.get(keyspace)?.cloned() else { return Ok(None) };
        self.by_id.remove(old.id());
        match old.is_in_partition() {
            true => self.set(keyspace, None),
            false => self.create(keyspace)?,
        }
        Ok(Some(old))
    }

    pub(super) fn swap(&mut self, a: KeyspaceId, b: KeyspaceId) -> Result<()> {
        let of_a = self.get(a)?.cloned();
        let of_b = self.get(b)?.cloned();
        self.set(a, of_b);
        self.set(b, of_a);
        Ok(())
    }

    fn add(&mut self, keyspace: KeyspaceId, facts: KeyspaceFacts) {
        let lists = PartitionId::of(keyspace).map(|_| self.partition_lists.clone());
        self.set(keyspace, Some(PhysicalKeyspace::new(facts, lists)));
    }

    /// Maps a valid keyspace. Only one in a partition can be without a physical keyspace.
    fn set(&mut self, keyspace: KeyspaceId, physical: Option<Arc<PhysicalKeyspace>>) {
        if let Some(physical) = &physical {
            self.by_id.insert(physical.id(), (keyspace, Arc::clone(physical)));
        }
        let Some(partition) = PartitionId::of(keyspace) else {
            if let Some(physical) = physical {
                Arc::make_mut(&mut self.ordinary)[keyspace.0 as usize] = physical;
            }
            return;
        };
        let mut used = self.used_in(partition).to_vec();
        self.partition_keyspace_count -= used.len() as u64;
        used.retain(|(id, _)| *id != keyspace);
        used.extend(physical.map(|physical| (keyspace, physical)));
        sort::by_key(&mut used, |(id, _)| *id);
        self.partition_keyspace_count += used.len() as u64;
        match used.is_empty() {
            true => self.partitions.remove(partition.number().into()),
            false => self.partitions.insert(partition.number().into(), used.into()),
        }
    }
}
