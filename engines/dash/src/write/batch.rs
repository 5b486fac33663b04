//! Batches: several keys in one commit.
//!
//! A batch latches the two buckets of each of its keys, by address, and holds all latches until it is
//! committed. If segments are full, it abandons what it has staged, splits them, and begins again.

use std::cmp::Reverse;

use ferrokit_engine::{Capabilities, CommitTicket, Durability, Entry, KeyEdit};

use super::staged::{Fit, Staged};
use super::{Action, Writer};
use crate::pool::Step;
use crate::pool::commit::Commit;
use crate::table::Table;
use crate::table::hash::Key;
use crate::table::lock::Latch;
use crate::table::record::Record;
use crate::table::segment::{PREFETCH_GROUP, Segment, prefetch_group};
use crate::wait::spin_locked;

/// The entries of so many keys are prefetched. More would push each other out of the cache.
const PREFETCHED_MAX: usize = 256;

/// One write of a batch. Of several writes of a key, the last one counts.
pub(crate) struct KeyWrite<'a, 'k> {
    pub(crate) table: &'a Table,
    pub(crate) key: Key<'k>,
    /// The key of an edit must be present. Its splices are checked here.
    pub(crate) action: Action<'k>,
}

/// A batch, with what limits its edits.
pub(crate) struct Batch<'a, 'k> {
    pub(crate) writes: Vec<KeyWrite<'a, 'k>>,
    pub(crate) durability: Durability,
    pub(crate) capabilities: &'a Capabilities,
    /// The bytes of the writes that are no edits.
    pub(crate) bytes: usize,
}

/// A write that counts, by its index in the batch.
#[derive(Clone, Copy)]
struct Placed<'a> {
    index: usize,
    segment: Segment<'a>,
    /// The index of its home bucket's latch.
    latch: usize,
}

/// The writes of a batch in the order of their buckets, with the latches.
struct Latched<'a> {
    placed: Vec<Placed<'a>>,
    latches: Vec<Latch<'a>>,
}

type FullSegments<'a> = Vec<(&'a Table, Segment<'a>)>;

impl<'a> Writer<'a, '_> {
    /// Applies a batch. Returns a ticket that also covers what it has seen.
    pub(crate) fn write_batch(&mut self, batch: &Batch<'a, '_>) -> Step<CommitTicket> {
        let mut prepared = Vec::with_capacity(batch.writes.len());
        let mut commit = self.lane.commit.take().unwrap_or_default();
        let result = self.prepare_all(batch, &mut prepared).and_then(|()| {
            loop {
                commit.durability = batch.durability;
                let step = self.try_batch(batch, &mut prepared, &mut commit);
                commit.clear();
                if let Some(result) = step.transpose() {
                    break result;
                }
            }
        });
        self.lane.commit = Some(commit);
        prepared.into_iter().flatten().for_each(|unused| self.free_record(unused));
        result
    }

    fn prepare_all(
        &mut self,
        batch: &Batch<'a, '_>,
        prepared: &mut Vec<Option<Record>>,
    ) -> Step<()> {
        let pool = &self.heap.pool;
        let locate = |write: &KeyWrite<'a, '_>| {
            Some((write.table.lookup(pool, write.key.hash).found()?, write.key.hash))
        };
        for group in batch.writes.chunks(PREFETCH_GROUP).take(PREFETCHED_MAX / PREFETCH_GROUP) {
            prefetch_group(pool, group.iter().filter_map(locate));
        }
        for write in &batch.writes {
            prepared.push(self.prepare(write.key, &write.action)?);
        }
        Ok(())
    }

    /// `None` if it has to be tried again. It takes the prepared records that it publishes.
    fn try_batch(
        &mut self,
        batch: &Batch<'a, '_>,
        prepared: &mut [Option<Record>],
        commit: &mut Commit,
    ) -> Step<Option<CommitTicket>> {
        let latched = self.latch_batch(batch)?;
        let mut staged = Vec::with_capacity(latched.placed.len());
        let mut full = FullSegments::new();
        let committed = self.stage_all(batch, &latched, prepared, &mut staged, &mut full, commit);
        let committed = committed.and_then(|()| match full.is_empty() && !commit.is_empty() {
            true => self.commit(commit),
            false => Ok(CommitTicket::NONE),
        });
        if let (Ok(ticket), true) = (&committed, full.is_empty()) {
            let mut covering = *ticket;
            for (placed, staged) in latched.placed.iter().zip(&staged) {
                covering = covering.join(self.heap.ticket_of(staged.key.hash));
                prepared[placed.index] = None;
                self.finish(staged, *ticket).into_iter().for_each(|record| self.release(record));
            }
            return Ok(Some(covering));
        }
        staged.iter().for_each(|staged| self.abandon(staged));
        drop((staged, latched));
        committed?;
        full.dedup_by_key(|(_, segment)| segment.at());
        full.into_iter().try_for_each(|(table, segment)| self.make_room(table, segment))?;
        Ok(None)
    }

    /// Beside steady inserts a long batch would always meet a split, so it pauses them after a failure.
    fn latch_batch(&mut self, batch: &Batch<'a, '_>) -> Step<Latched<'a>> {
        let mut pause = None;
        loop {
            if let Some(latched) = self.try_latch_batch(batch)? {
                return Ok(latched);
            }
            pause.get_or_insert_with(|| spin_locked(&self.heap.split_pause));
        }
    }

    /// `None` if a segment was split or added meanwhile.
    fn try_latch_batch(&mut self, batch: &Batch<'a, '_>) -> Step<Option<Latched<'a>>> {
        let mut segments = Vec::with_capacity(batch.writes.len());
        let mut order = Vec::with_capacity(batch.writes.len());
        let mut empty_tables: Vec<&Table> = Vec::new();
        for (index, write) in batch.writes.iter().enumerate() {
            let segment = self.segment(write.table, write.key.hash)?;
            match (segment, write.action) {
                (Some(segment), _) => {
                    order.push((
                        segment.bucket_at(write.key.hash.home()),
                        write.key.hash,
                        Reverse(index),
                    ));
                }
                (None, Action::Put { .. }) => {
                    return self.add_first_segment(write.table).map(|()| None);
                }
                (None, Action::Edit { .. }) => return Err(edit_of(write).absent().into()),
                (None, Action::Keep | Action::Remove) => empty_tables.push(write.table),
            }
            segments.push(segment);
        }
        order.sort_unstable();
        let mut placed: Vec<Placed<'a>> = Vec::with_capacity(order.len());
        let mut latches = Vec::with_capacity(2 * order.len());
        let mut latched_through = 0;
        for (home_at, hash, Reverse(index)) in order {
            let write = &batch.writes[index];
            let Some(segment) = segments[index] else { continue };
            let has_next = segment.bucket_at(hash.home() + 1) <= latched_through;
            if home_at > latched_through {
                latches.push(segment.bucket(hash.home()).lock().lock());
            }
            // Checked before the next wait: a split may need the block of a retired segment.
            if !segment.is_current(hash.home()) {
                return Ok(None);
            }
            if !has_next {
                latches.push(segment.bucket(hash.home() + 1).lock().lock());
                latched_through = segment.bucket_at(hash.home() + 1);
            }
            let alike = placed.iter().rev().map(|it| &batch.writes[it.index]);
            let mut alike = alike.take_while(|other| other.key.hash == hash);
            if !alike.any(|other| {
                other.table.number == write.table.number && other.key.bytes == write.key.bytes
            }) {
                placed.push(Placed { index, segment, latch: latches.len() - 2 });
            }
        }
        let are_still_empty = empty_tables.iter().all(|table| table.directory.is_empty());
        Ok(are_still_empty.then_some(Latched { placed, latches }))
    }

    fn stage_all<'k>(
        &mut self,
        batch: &Batch<'a, 'k>,
        latched: &Latched<'a>,
        prepared: &[Option<Record>],
        staged: &mut Vec<Staged<'a, 'k>>,
        full: &mut FullSegments<'a>,
        commit: &mut Commit,
    ) -> Step<()> {
        let heap = self.heap;
        let wants_changes = self.wants_changes();
        let mut bytes = batch.bytes;
        for &Placed { index, segment, latch } in &latched.placed {
            let write = &batch.writes[index];
            let latch = &latched.latches[latch];
            let mut one =
                self.find_latched(write.table, segment, write.key, || heap.clock.now())?;
            let mut action = write.action;
            if let Action::Edit { splices, expire_at } = action {
                let refusal = || one.damage().cloned().unwrap_or_else(|| edit_of(write).absent());
                let old = one.live().ok_or_else(refusal)?;
                let key = write.key.bytes;
                let effect =
                    batch.capabilities.check_edit("write_edits", key, splices, old.value_len())?;
                bytes += key.len() + effect.len;
                batch.capabilities.check_batch_bytes("write_edits", bytes)?;
                if expire_at.is_some() && Entry::is_expired_at(expire_at, heap.clock.now()) {
                    action = Action::Remove;
                }
            }
            let action = one.settle(action);
            if self.stage(&mut one, action, prepared[index], latch, commit)? == Fit::SegmentIsFull {
                full.push((write.table, segment));
            }
            if wants_changes {
                self.report(&one, action, latch, commit);
            }
            staged.push(one);
        }
        Ok(())
    }
}

/// An edit of this key, for its error.
fn edit_of<'k>(write: &KeyWrite<'_, 'k>) -> KeyEdit<'k> {
    let keyspace = write.table.keyspace();
    KeyEdit { keyspace, key: write.key.bytes, splices: Default::default(), expire_at: None }
}
