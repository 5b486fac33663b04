//! [`Core`]: what the engine and its purge job share: the table, the keyspaces and the clock.
//!
//! Reads lock nothing. A read takes the sequence number of the keyspaces, looks up the key, and
//! begins again if the number has changed. Writes hold a [`WriterGuard`], so that no clear or swap
//! happens meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crossbeam_epoch::Guard;
use ferrokit_engine::{
    BatchOp, Capabilities, Clock, Entry, Error, ErrorKind, KeyEdit, KeyspaceId, Result, UnixMillis,
    WriteBatch,
};

use crate::hash::KeyHash;
use crate::keyspaces::{Keyspaces, PhysicalKeyspace, WriterGuard};
use crate::purger::PurgeState;
use crate::record::{Probe, RecordHeader, RecordView};
use crate::table::batch::BatchWrite;
use crate::table::modify::{Action, Change, may_fit_in_place};
use crate::table::segment::Identity;
use crate::table::{Found, Growth, Liveness, Table};

/// Optimistic attempts of a read of several keys. After these it latches the buckets.
const GROUP_ATTEMPTS: usize = 4;
/// Keys that are prefetched together, so that their cache misses overlap.
const PREFETCH_GROUP: usize = 16;

/// The engine without the contract's traits.
pub(crate) struct Core {
    pub(crate) table: Table,
    pub(crate) keyspaces: Keyspaces,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) purge: PurgeState,
    pub(crate) capabilities: Capabilities,
    pub(crate) closed: AtomicBool,
}

impl Core {
    pub(crate) fn check_open(&self, operation: &'static str) -> Result<()> {
        if self.closed.load(Ordering::Acquire) {
            return Err(Error::new(ErrorKind::Closed, operation, "the engine was closed"));
        }
        Ok(())
    }

    fn probe<'k>(&self, physical: PhysicalKeyspace, key: &'k [u8]) -> Probe<'k> {
        Probe { hash: self.table.hash(physical, key), physical, key }
    }

    /// The record, if it has not expired. An expired one is removed: the caller is told that the
    /// key is absent, and it must stay so if the clock is set back.
    fn alive<'v, 'g>(&self, view: &'v RecordView<'g>) -> Option<&'v RecordView<'g>> {
        let expire_at = view.header.expire_at;
        if expire_at.is_none() || !Entry::is_expired_at(expire_at, self.clock.now()) {
            return Some(view);
        }
        let writer = self.keyspaces.begin_write();
        let RecordHeader { hash, physical, .. } = view.header;
        if !writer.is_stale(physical) {
            let probe = Probe { hash, physical, key: view.key() };
            let (mut removal, liveness) = (RemoveExpired { expire_at }, self.liveness(&writer));
            let pinned = crossbeam_epoch::pin();
            let removed = self.table.modify(&probe, None, &mut removal, &liveness, &pinned);
            // A removal fails only if the region is poisoned, which the next write reports.
            writer.count(physical, removed.unwrap_or_default());
        }
        None
    }

    /// Reads one key, and returns whether it is present.
    pub(crate) fn get(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        visit: &mut dyn FnMut(Entry<'_>),
    ) -> bool {
        let pinned = crossbeam_epoch::pin();
        loop {
            let (sequence, physical) = self.keyspaces.read_begin(keyspace);
            let found = self.table.read(&self.probe(physical, key), &pinned);
            if !self.keyspaces.validate(sequence) {
                continue;
            }
            let Some(view) = found.view.as_ref().and_then(|view| self.alive(view)) else {
                return false;
            };
            visit(view.entry());
            return true;
        }
    }

    /// Reads several keys and returns how many are present. All are read before the first is
    /// visited, and all at one moment, so that a batch is seen as a whole or not at all.
    pub(crate) fn get_many(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        visit: &mut dyn FnMut(usize, Entry<'_>),
    ) -> usize {
        let pinned = crossbeam_epoch::pin();
        let mut found = Vec::with_capacity(keys.len());
        for attempt in 0.. {
            let (sequence, physical) = self.keyspaces.read_begin(keyspace);
            let probes: Vec<_> = keys.iter().map(|key| self.probe(physical, key)).collect();
            if attempt < GROUP_ATTEMPTS {
                self.read_group(&probes, &pinned, &mut found);
            } else {
                self.table.read_latched(&probes, &pinned, &mut found);
            }
            let is_current = attempt >= GROUP_ATTEMPTS || found.iter().all(Found::is_current);
            if is_current && self.keyspaces.validate(sequence) {
                break;
            }
        }
        let mut visited = 0;
        for (index, found) in found.iter().enumerate() {
            if let Some(view) = found.view.as_ref().and_then(|view| self.alive(view)) {
                visit(index, view.entry());
                visited += 1;
            }
        }
        visited
    }

    /// Reads keys in groups: it prefetches all buckets of a group, then all records, then reads
    /// them.
    fn read_group<'g>(
        &'g self,
        probes: &[Probe<'_>],
        pinned: &'g Guard,
        found: &mut Vec<Found<'g>>,
    ) {
        found.clear();
        for group in probes.chunks(PREFETCH_GROUP) {
            for probe in group {
                self.table.prefetch_bucket(probe.hash, pinned);
            }
            for probe in group {
                self.table.prefetch_record(probe.hash, pinned);
            }
            found.extend(group.iter().map(|probe| self.table.read(probe, pinned)));
        }
    }

    /// Visits the live entries of one home bucket in the segment that holds `hash`. Returns how
    /// many there were, and the segment's identity.
    pub(crate) fn sweep_home(
        &self,
        keyspace: KeyspaceId,
        hash: KeyHash,
        home: usize,
        visit: &mut dyn FnMut(&[u8], Entry<'_>),
    ) -> (usize, Identity) {
        let pinned = crossbeam_epoch::pin();
        let mut views = Vec::new();
        let (physical, identity) = loop {
            let (sequence, physical) = self.keyspaces.read_begin(keyspace);
            let identity = self.table.read_home(hash, home, &pinned, &mut views);
            if self.keyspaces.validate(sequence) {
                break (physical, identity);
            }
        };
        let mut visited = 0;
        for view in views.iter().filter(|view| view.header.physical == physical) {
            if self.alive(view).is_some() {
                visit(view.key(), view.entry());
                visited += 1;
            }
        }
        (visited, identity)
    }

    /// Applies a change to one key.
    pub(crate) fn change(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        known: Option<(&[u8], Option<UnixMillis>)>,
        change: &mut dyn Change,
    ) -> Result<()> {
        self.with_purge_and_retry(|writer, pinned| {
            let probe = self.probe(writer.physical(keyspace), key);
            let prepared = match known {
                Some((value, expire_at)) if !may_fit_in_place(value) => {
                    Some(self.table.prepare(&probe, value, expire_at)?)
                }
                _ => None,
            };
            let liveness = self.liveness(writer);
            let growth = self.table.modify(&probe, prepared, change, &liveness, pinned)?;
            writer.count(probe.physical, growth);
            Ok(())
        })
    }

    /// Applies a batch.
    pub(crate) fn write(&self, batch: &WriteBatch, edits: &[KeyEdit<'_>]) -> Result<()> {
        self.with_purge_and_retry(|writer, pinned| {
            let mut writes = self.prepare_batch(batch, writer)?;
            let first_edit = writes.len();
            let edited = edits.iter().map(|it| self.probe(writer.physical(it.keyspace), it.key));
            writes.extend(edited.map(|probe| BatchWrite { probe, record: None }));
            let physical_keyspaces: Vec<_> =
                writes.iter().map(|write| write.probe.physical).collect();
            let growths = self.table.apply_batch(
                writes,
                &|writes| {
                    self.prepare_edits(edits, &mut writes[first_edit..], batch.bytes(), pinned)
                },
                &self.liveness(writer),
                pinned,
            )?;
            for (physical, growth) in physical_keyspaces.into_iter().zip(growths) {
                writer.count(physical, growth);
            }
            Ok(())
        })
    }

    /// Prepares the records of a batch. If a key is written several times, the last write counts.
    fn prepare_batch<'b>(
        &'b self,
        batch: &'b WriteBatch,
        writer: &WriterGuard<'_>,
    ) -> Result<Vec<BatchWrite<'b, 'b>>> {
        let now = self.clock.now();
        let mut ops: Vec<_> = batch
            .iter()
            .enumerate()
            .map(|(index, op)| (self.probe(writer.physical(op.keyspace()), op.key()), index, op))
            .collect();
        ops.sort_by(|(a, i, _), (b, j, _)| {
            (a.hash, a.physical.0, a.key, j).cmp(&(b.hash, b.physical.0, b.key, i))
        });
        ops.dedup_by(|(a, ..), (b, ..)| a.physical == b.physical && a.key == b.key);
        ops.into_iter()
            .map(|(probe, _, op)| {
                let record = match op {
                    BatchOp::Put { value, expire_at, .. }
                        if !Entry::is_expired_at(expire_at, now) =>
                    {
                        Some(self.table.prepare(&probe, value, expire_at)?)
                    }
                    _ => None,
                };
                Ok(BatchWrite { probe, record })
            })
            .collect()
    }

    /// Runs a write. If the region is full, it removes the dead records and tries once more.
    fn with_purge_and_retry(
        &self,
        mut write: impl FnMut(&WriterGuard<'_>, &Guard) -> Result<()>,
    ) -> Result<()> {
        let first = write(&self.keyspaces.begin_write(), &crossbeam_epoch::pin());
        match first {
            Err(error) if error.kind() == ErrorKind::OutOfSpace => {
                let before = self.table.retired();
                match self.purge_all()? {
                    0 => self.table.reclaim_retired(before / 2, false),
                    _ => self.table.reclaim_retired(before, true),
                }
                write(&self.keyspaces.begin_write(), &crossbeam_epoch::pin())
            }
            result => result,
        }
    }

    /// Removes all dead records, and returns how many.
    fn purge_all(&self) -> Result<usize> {
        let (mut next, mut dropped) = (Some(KeyHash(0)), 0);
        while let Some(hash) = next {
            let (count, after) = self.purge_segment(hash)?;
            dropped += count;
            next = after;
        }
        Ok(dropped)
    }

    /// Removes the dead records of one segment.
    pub(crate) fn purge_segment(&self, hash: KeyHash) -> Result<(usize, Option<KeyHash>)> {
        let writer = self.keyspaces.begin_write();
        self.table.purge_segment(hash, &self.liveness(&writer), &crossbeam_epoch::pin())
    }

    fn liveness<'a>(&'a self, writer: &'a WriterGuard<'a>) -> RecordLiveness<'a> {
        RecordLiveness { writer, clock: &*self.clock }
    }
}

/// Decides which records are dead. It holds a writer's guard, so that no keyspace is cleared
/// meanwhile.
struct RecordLiveness<'a> {
    writer: &'a WriterGuard<'a>,
    /// Read for each record. An earlier reading could be from before the clock was set back, and
    /// would then remove live records that were written since.
    clock: &'a dyn Clock,
}

impl Liveness for RecordLiveness<'_> {
    fn is_dead(&self, header: &RecordHeader) -> bool {
        self.writer.is_stale(header.physical)
            || header.expire_at.is_some()
                && Entry::is_expired_at(header.expire_at, self.clock.now())
    }

    fn dropped(&self, header: &RecordHeader) {
        // A clear has already set the count of its keyspace to zero.
        if !self.writer.is_stale(header.physical) {
            self.writer.count(header.physical, Growth::of(Some(header), None));
        }
    }
}

/// Removes a record that was found expired, unless another record has replaced it.
struct RemoveExpired {
    expire_at: Option<UnixMillis>,
}

impl Change for RemoveExpired {
    fn decide(&mut self, current: Option<&RecordView<'_>>) -> Action {
        match current {
            Some(view) if view.header.expire_at == self.expire_at => Action::Remove,
            _ => Action::Keep,
        }
    }

    fn value(&self) -> &[u8] {
        &[]
    }
}

/// A put or delete that does not depend on the current value.
pub(crate) struct Assign<'a> {
    pub(crate) action: Action,
    pub(crate) value: &'a [u8],
    pub(crate) now: UnixMillis,
    /// Whether the key was present.
    pub(crate) existed: bool,
}

impl Change for Assign<'_> {
    fn decide(&mut self, current: Option<&RecordView<'_>>) -> Action {
        self.existed =
            current.is_some_and(|view| !Entry::is_expired_at(view.header.expire_at, self.now));
        self.action
    }

    fn value(&self) -> &[u8] {
        self.value
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_storage::sim::SimMachine;

    use super::*;
    use crate::{DashConfig, DashEngine};

    #[test]
    fn a_running_purge_keeps_an_entry_from_after_the_clock_was_set_back() {
        let machine = SimMachine::new(1);
        let engine = DashEngine::open(&machine.host(), DashConfig::default()).unwrap();
        let (core, start) = (&engine.core, machine.clock().now());
        let writer = core.keyspaces.begin_write();
        let liveness = core.liveness(&writer);
        let probe = core.probe(writer.physical(KeyspaceId::DEFAULT), b"k");
        let header = RecordHeader::new(&probe, 0, Some(UnixMillis(start.0 - 10)));
        assert!(liveness.is_dead(&header));
        machine.clock().set_wall(UnixMillis(start.0 - 20));
        assert!(!liveness.is_dead(&header));
    }
}
