//! [`VersionGc`]: decides which versions a flush or a compaction drops.
//!
//! - A version is dropped if a newer version of its key, or a range delete, hides it from every
//!   reader, including the open snapshots.
//! - A tombstone is dropped if no older version of its key can be in other tables, and no snapshot
//!   is older than it. The filters decide that, and not only the key ranges: the estimate of a
//!   keyspace's length takes one entry off for each tombstone.
//! - An expired entry is treated as a tombstone once it has expired for all open snapshots, unless
//!   a listener, a feed or a count needs it removed by a write.
//! - All versions of a physical keyspace are dropped if no keyspace is mapped to it, also after a
//!   crash. For that the manifest must contain the clear: its log record may not be durable.
//!
//! The open snapshots are collected when the job begins. Snapshots that are opened later see newer
//! versions and have a later time, so they need nothing that is dropped here.

use std::sync::Arc;

use ferrokit_engine::{Entry, UnixMillis};
use ferrokit_primitives::sort;

use crate::lookup::expiry_queue::ExpiredVersion;
use crate::records::Kind;
use crate::records::key::{PhysicalKeyspace, StoredKey, split_stored_key};
use crate::records::keyspaces::KeyspaceMap;
use crate::records::partitions::BINDINGS;
use crate::records::range_deletes::RangeDeletes;
use crate::tables::Found;
use crate::tree::Tree;

/// The most expired entries that one job reports for removal.
const EXPIRED_MAX: usize = 1024;

/// What current readers, open snapshots and the state after a crash can still see.
pub(crate) struct OpenReaders {
    now: UnixMillis,
    /// The sequences of the open snapshots, ascending.
    snapshots: Vec<u64>,
    /// An entry that expired before this time has expired for every reader.
    expired_by: UnixMillis,
    /// Each expiry is counted or reported, so expired entries are removed one by one.
    collects_expired: bool,
    /// See [`Tree::reported_by`].
    reported_by: UnixMillis,
    /// See [`Tree::waits_for_tombstones`].
    waits_for_tombstones: bool,
    /// The maps that a reader may have.
    maps: Vec<Arc<KeyspaceMap>>,
    /// The physical keyspaces of their ordinary keyspaces, ascending.
    keyspaces: Vec<PhysicalKeyspace>,
    /// The map of the manifest. Physical keyspaces that were created after it are kept.
    durable: Arc<KeyspaceMap>,
}

impl OpenReaders {
    pub(crate) fn of(tree: &Tree) -> Self {
        let durable = Arc::clone(&tree.lock_manifest().state().progress.keyspaces);
        Self::after_crash_with(tree, durable)
    }

    /// `durable` is the oldest map that a crash can bring back.
    fn after_crash_with(tree: &Tree, durable: Arc<KeyspaceMap>) -> Self {
        let (open, current, now, collects_expired) = {
            // The write lock ensures that the map and the snapshots belong together.
            let mut writer = tree.lock_writer();
            let current = Arc::clone(&tree.view.load().keyspaces);
            let now = tree.clock.now();
            let collects_expired = tree.keeps_expired();
            if !collects_expired {
                writer.tally.note_dropping(now);
            }
            (tree.snapshots.all(), current, now, collects_expired)
        };
        let maps = open.iter().map(|snapshot| &snapshot.keyspaces).chain([&current, &durable]);
        let mut maps: Vec<_> = maps.cloned().collect();
        maps.dedup_by(|a, b| Arc::ptr_eq(a, b));
        let mut keyspaces: Vec<_> = maps.iter().flat_map(|map| map.in_use()).collect();
        // Each map is nearly sorted, so this sort only merges a few runs.
        sort::ascending(&mut keyspaces);
        keyspaces.dedup();
        let mut snapshots: Vec<u64> = open.iter().map(|snapshot| snapshot.sequence).collect();
        sort::ascending(&mut snapshots);
        Self {
            now,
            snapshots,
            expired_by: open.iter().map(|it| it.opened_at).min().map_or(now, |at| at.min(now)),
            collects_expired,
            reported_by: tree.reported_by(),
            waits_for_tombstones: tree.waits_for_tombstones(),
            maps,
            keyspaces,
            durable,
        }
    }

    pub(crate) fn now(&self) -> UnixMillis {
        self.now
    }

    pub(crate) fn snapshots(&self) -> &[u64] {
        &self.snapshots
    }

    /// Whether a physical keyspace may still be read.
    pub(crate) fn may_read(&self, keyspace: PhysicalKeyspace) -> bool {
        if keyspace >= BINDINGS {
            let is_cleared = self.durable.partitions.has_cleared(keyspace);
            return !is_cleared || self.maps.iter().any(|map| map.logical(keyspace).is_some());
        }
        keyspace.0 >= self.durable.next || self.keyspaces.binary_search(&keyspace).is_ok()
    }

    /// Whether a snapshot is older than this sequence, and so may see what a version of it hides.
    pub(crate) fn has_snapshot_before(&self, sequence: u64) -> bool {
        self.snapshots.first().is_some_and(|oldest| *oldest < sequence)
    }

    /// Entries that expired before this time may be dropped. `None` if they are removed one by one.
    pub(crate) fn expired_by(&self) -> Option<UnixMillis> {
        (!self.collects_expired).then_some(self.expired_by.min(self.reported_by))
    }

    /// Entries that expired before this time have a newer version, which has to be merged with them.
    pub(crate) fn replaced_by(&self) -> Option<UnixMillis> {
        self.waits_for_tombstones.then_some(self.expired_by.min(self.reported_by))
    }

    /// Whether a snapshot sees the version `sequence`, and not the next one, `newer`.
    pub(crate) fn has_snapshot_between(&self, sequence: u64, newer: u64) -> bool {
        let first = self.snapshots.partition_point(|snapshot| *snapshot < sequence);
        self.snapshots.get(first).is_some_and(|snapshot| *snapshot < newer)
    }
}

pub(crate) struct VersionGc {
    readers: OpenReaders,
    /// Range deletes that are durable, at the latest together with the output.
    range_deletes: Arc<RangeDeletes>,
    expired: Vec<ExpiredVersion>,
    key: Vec<u8>,
    /// The sequence of the previous version of `key`.
    newer: Option<u64>,
    /// The keyspace of `key`, and whether a reader can see it.
    keyspace: Option<(PhysicalKeyspace, bool)>,
}

impl VersionGc {
    /// The caller must have loaded the range deletes before: then every snapshot that is opened
    /// later sees them.
    pub(crate) fn new(tree: &Tree, range_deletes: Arc<RangeDeletes>) -> Self {
        Self::with_readers(OpenReaders::of(tree), range_deletes)
    }

    /// For a flush, whose output enters the manifest together with `keyspaces`.
    pub(crate) fn of_flush(
        tree: &Tree,
        range_deletes: Arc<RangeDeletes>,
        keyspaces: &Arc<KeyspaceMap>,
    ) -> Self {
        Self::with_readers(
            OpenReaders::after_crash_with(tree, Arc::clone(keyspaces)),
            range_deletes,
        )
    }

    fn with_readers(readers: OpenReaders, range_deletes: Arc<RangeDeletes>) -> Self {
        Self {
            readers,
            range_deletes,
            expired: Vec::new(),
            key: Vec::new(),
            newer: None,
            keyspace: None,
        }
    }

    pub(crate) fn readers(&self) -> &OpenReaders {
        &self.readers
    }

    /// The newest range delete that is fully applied to the output. A snapshot may still need what
    /// newer ones hide.
    pub(crate) fn range_deletes_done(&self) -> u64 {
        let newest = self.range_deletes.newest();
        self.readers.snapshots.first().map_or(newest, |oldest| newest.min(*oldest))
    }

    /// What to write for the next version, if anything. Versions come in order, the newest of a key
    /// first. `may_lie_below` returns whether other tables may have older versions of a key.
    pub(crate) fn decide<'a>(
        &mut self,
        key: &[u8],
        found: &Found<'a>,
        may_lie_below: impl Fn(&[u8]) -> bool,
    ) -> Option<Found<'a>> {
        let newer = if self.key == key { self.newer } else { None };
        if newer.is_none() {
            self.key.clear();
            self.key.extend_from_slice(key);
        }
        self.newer = Some(found.sequence);
        let is_covered = |newer| !self.readers.has_snapshot_between(found.sequence, newer);
        let range_delete = || self.range_deletes.next_of(key, found.sequence);
        if newer.is_some_and(is_covered)
            || !self.range_deletes.is_empty() && range_delete().is_some_and(is_covered)
            || !self.is_in_use(key)
        {
            return None;
        }
        let is_expired = found.kind == Kind::Put
            && Entry::is_expired_at(found.expire_at, self.readers.expired_by);
        let expires_by = |by| Entry::is_expired_at(found.expire_at, by);
        if is_expired && !self.readers.expired_by().is_some_and(expires_by) {
            let is_replaced = newer.is_some() || self.readers.replaced_by().is_some_and(expires_by);
            if !is_replaced && self.expired.len() < EXPIRED_MAX {
                self.expired.push((StoredKey::from_slice(key), found.sequence));
            }
            return Some(*found);
        }
        if found.kind == Kind::Put && !is_expired {
            return Some(*found);
        }
        // A tombstone, or an expired entry that is treated as one.
        if !self.readers.has_snapshot_before(found.sequence) && !may_lie_below(key) {
            return None;
        }
        Some(Found::with_value(found.sequence, Kind::Delete, None, &[]))
    }

    /// Whether a reader can see the keyspace of a key. It is normally that of the previous key.
    fn is_in_use(&mut self, key: &[u8]) -> bool {
        let Some((keyspace, _)) = split_stored_key(key) else { return false };
        match self.keyspace {
            Some((last, is_in_use)) if last == keyspace => is_in_use,
            _ => {
                let is_in_use = self.readers.may_read(keyspace);
                self.keyspace = Some((keyspace, is_in_use));
                is_in_use
            }
        }
    }

    /// Queues the expired entries that were found for the expiry job.
    pub(crate) fn report_expired(&mut self, tree: &Tree) {
        for expired in self.expired.drain(..) {
            tree.queue_expired(expired);
        }
    }
}
