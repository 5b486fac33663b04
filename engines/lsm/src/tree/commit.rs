//! How a write enters the tree, once it has been [admitted](crate::tree::admission):
//!
//! 1. **Place**: under the write lock it gets its sequences, and its record enters the log.
//! 2. **Insert**: its versions go into the active memtable, after the ticket that their readers
//!    wait for.
//! 3. **Publish**: its sequence becomes visible, after those of the writes before it. It has taken
//!    effect.
//!
//! The operation then waits until the write is durable ([`DurableCore::answer`]).
//!
//! A blind write holds the lock for the first step only, so that threads insert in parallel. A
//! write that depends on the current value has waited for all earlier writes of its key.
//!
//! [`DurableCore::answer`]: ferrokit_storage::DurableCore::answer

use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};

use arc_swap::Guard;
use ferrokit_engine::{CommitTicket, Durability, Error, ErrorKind, Result, Sequence};
use ferrokit_storage::SpaceEffect;
use smallvec::SmallVec;

use super::tally::CountedWrite;
use super::visible::ChangedKey;
use super::{Tree, WriterState};
use crate::lookup::View;
use crate::manifest::TableRecord;
use crate::memtable::{GROUP_MAX, NewVersion, Source};
use crate::records::Kind;
use crate::records::key::HashedKey;
use crate::records::keyspaces::KeyspaceMap;
use crate::records::partitions::{Binding, UNBOUND};
use crate::records::range_deletes::{RANGE_DELETES_OF_MEMTABLE, RangeDelete, stored_bounds};
use crate::records::wal::{self, LogChange, Run};
use crate::tables::TableSet;

/// The buffer for encoded records keeps at most this capacity between writes.
const RECORD_BYTES_KEPT: usize = 1 << 20;

impl Tree {
    /// Commits puts and deletes that do not depend on what is stored. `None` if an inventory has
    /// begun since the caller looked: the write has to read what it replaces.
    pub(crate) fn apply_blind<'a>(
        &self,
        key: ChangedKey,
        changes: impl ExactSizeIterator<Item = LogChange<'a>> + Clone,
        durability: Durability,
    ) -> Result<Option<(Sequence, CommitTicket)>> {
        let mut writer = self.lock_writer_only();
        if self.inventory.is_wanted() {
            return Ok(None);
        }
        let placed = self.place(&mut writer, key, &changes, durability)?;
        drop(writer);
        Ok(Some(self.insert_all(&placed, changes)))
    }

    /// Commits changes of one key that depend on what is stored. The caller [locked the
    /// key](Self::lock_key) before it read.
    pub(crate) fn apply_update<'a>(
        &self,
        mut writer: MutexGuard<'_, WriterState>,
        key: ChangedKey,
        changes: impl ExactSizeIterator<Item = LogChange<'a>> + Clone,
        durability: Durability,
        counted: &CountedWrite,
    ) -> Result<(Sequence, CommitTicket)> {
        let placed = self.place(&mut writer, key, &changes, durability)?;
        self.report_expired(changes.clone());
        writer.count_write(&placed.view, counted);
        drop(writer);
        Ok(self.insert_all(&placed, changes))
    }

    /// Commits changes of any kind, all under the write lock. The caller has checked the limits.
    pub(crate) fn apply<'a>(
        &self,
        writer: &mut WriterState,
        changes: impl ExactSizeIterator<Item = LogChange<'a>> + Clone,
        durability: Durability,
    ) -> Result<(Sequence, CommitTicket)> {
        let placed = self.place(writer, ChangedKey::MANY, &changes, durability)?;
        let publishing = Publishing::new(self, &placed);
        self.report_expired(changes.clone());
        let mut keyspaces = Arc::clone(&placed.view.keyspaces);
        let mut swaps = placed.view.swaps;
        let mut range_deletes = 0;
        let mut group = Group::new();
        for (sequence, change) in (placed.first..).zip(changes) {
            match change {
                LogChange::Clear { keyspace, fresh } => {
                    writer.count_clear(keyspace, keyspaces.physical(keyspace));
                    keyspaces = Arc::new(keyspaces.cleared(keyspace, fresh, placed.ticket));
                }
                LogChange::Swap { a, b } => {
                    keyspaces = Arc::new(keyspaces.swapped(a, b, placed.ticket));
                    swaps += 1;
                }
                LogChange::DeleteRange { keyspace, from, to } => {
                    writer.tally.forget(self);
                    let range = stored_bounds(keyspaces.physical(keyspace), from, to);
                    let range_delete = RangeDelete { sequence, made_at: self.clock.now() };
                    // For readers that wait for all recent writes; a reader of one key asks the
                    // memtable.
                    self.core.pending().note(0, placed.ticket);
                    range_deletes =
                        placed.view.active.delete_range(range, range_delete, placed.ticket);
                }
                keyed => {
                    self.collect(&placed, &mut group, version_of(&keyspaces, sequence, &keyed))
                }
            }
        }
        self.insert(&placed, &group);
        if !Arc::ptr_eq(&keyspaces, &placed.view.keyspaces) {
            for binding in keyspaces.partitions.changes_since(&placed.view.keyspaces.partitions) {
                copy_binding(&placed.view, placed.last, binding);
            }
            self.change_view(writer, |view| (view.keyspaces, view.swaps) = (keyspaces, swaps));
            // Published together with the write.
            self.swaps.store(swaps, Ordering::Relaxed);
        }
        drop(publishing);
        self.cache.make_room();
        self.note_write(&placed.view);
        if self.is_full(&placed.view) || range_deletes >= RANGE_DELETES_OF_MEMTABLE {
            self.seal(writer, self.clock.now());
        }
        Ok((Sequence(placed.last), placed.ticket))
    }

    /// Commits ingested tables. `install` adds them to the table set, and returns their records.
    pub(crate) fn apply_ingest(
        &self,
        writer: &mut WriterState,
        change: LogChange<'_>,
        install: impl FnOnce() -> (Arc<TableSet>, Vec<TableRecord>),
    ) -> Result<()> {
        let placed =
            self.place(writer, ChangedKey::MANY, &std::iter::once(change), Durability::Os)?;
        let publishing = Publishing::new(self, &placed);
        let (table_set, ingested) = install();
        // A reader that sees the tables has this map, and waits for its ticket.
        let keyspaces = Arc::new(placed.view.keyspaces.seen_with(placed.ticket));
        self.change_view(writer, |view| {
            view.table_set = table_set;
            view.table_epoch += 1;
            view.ingested_sequence = placed.last;
            view.keyspaces = keyspaces;
        });
        writer.tally.forget(self);
        self.empty_ranges.clear();
        drop(publishing);
        self.seal_with(writer, self.clock.now(), ingested);
        Ok(())
    }

    /// Step 1. Nothing takes effect on an error.
    fn place<'a>(
        &self,
        writer: &mut WriterState,
        key: ChangedKey,
        changes: &(impl ExactSizeIterator<Item = LogChange<'a>> + Clone),
        durability: Durability,
    ) -> Result<Placed> {
        self.core.check_healthy()?;
        self.core.check_open("lsm.write")?;
        let first = writer.last_sequence + 1;
        let last = writer.last_sequence + changes.len() as u64;
        let mut view = self.view.load();
        let binds =
            changes.clone().any(|it| view.keyspaces.partitions.unbound_target(&it).is_some());
        let bound = if binds { Some(bind(&view.keyspaces, first, changes.clone())?) } else { None };
        let mut ticket = CommitTicket::NONE;
        let effect = || match changes.clone().all(|it| it.frees_space()) {
            true => SpaceEffect::Frees,
            false => SpaceEffect::Takes,
        };
        // An expired entry must not return, even if the clock steps back before the next start. So
        // its removal is always logged; nothing waits for that record.
        let has_expired = || changes.clone().any(|it| matches!(it, LogChange::Expired { .. }));
        // Without a swap, a replay would apply the later records to the wrong keyspace.
        let has_swap = || changes.clone().any(|it| matches!(it, LogChange::Swap { .. }));
        if self.core.logs(durability) || has_expired() || has_swap() {
            let begins = writer.last_sequence == writer.run_start(&view);
            let run = if begins { Run::Begins } else { Run::Continues };
            wal::encode(&mut writer.record, run, self.clock.now(), first, changes.clone());
            let appended = self.core.append_buffer(&mut writer.record, &[], durability, effect());
            if writer.record.capacity() > RECORD_BYTES_KEPT {
                writer.record = Vec::new();
            }
            ticket = appended.inspect_err(|error| self.note_refusal(error))?.ticket(durability);
        } else {
            if !self.core.log().reserve().is_whole() && effect() == SpaceEffect::Takes {
                // The write is not logged, but the memtable could not be flushed.
                self.core.room(SpaceEffect::Takes).wait()?;
            }
            writer.last_unlogged = last;
            writer.last_volatile = last;
        }
        if let Some(Bound { map, bindings }) = bound {
            bindings.into_iter().for_each(|(sequence, it)| copy_binding(&view, sequence, it));
            self.change_view(writer, |view| view.keyspaces = Arc::new(map));
            view = self.view.load();
        }
        writer.last_sequence = last;
        writer.writes += 1;
        self.visible.begin(writer.writes, key);
        Ok(Placed { number: writer.writes, first, last, ticket, view })
    }

    /// Steps 2 and 3 of puts and deletes.
    fn insert_all<'a>(
        &self,
        placed: &Placed,
        changes: impl Iterator<Item = LogChange<'a>>,
    ) -> (Sequence, CommitTicket) {
        let publishing = Publishing::new(self, placed);
        let mut group = Group::new();
        for (sequence, change) in (placed.first..).zip(changes) {
            self.collect(placed, &mut group, version_of(&placed.view.keyspaces, sequence, &change));
        }
        self.insert(placed, &group);
        drop(publishing);
        self.cache.make_room();
        self.note_write(&placed.view);
        if self.is_full(&placed.view) {
            self.seal_if_active(&placed.view.active);
        }
        (Sequence(placed.last), placed.ticket)
    }

    /// Adds a version to a group, and inserts the group once it is full.
    #[inline]
    fn collect<'a>(&self, placed: &Placed, group: &mut Group<'a>, new: Option<NewVersion<'a>>) {
        if let Some(new) = new {
            group.push(new);
        }
        if group.len() == GROUP_MAX {
            self.insert(placed, group);
            group.clear();
        }
    }

    /// Step 2 of some puts and deletes.
    fn insert(&self, placed: &Placed, group: &[NewVersion<'_>]) {
        let memtable = &placed.view.active;
        group.iter().for_each(|new| self.core.pending().note(new.key.hash, placed.ticket));
        memtable.insert_all(group);
        for new in group {
            if new.kind == Kind::Put {
                self.empty_ranges.cut(&new.key.key);
            }
            if new.expire_at.is_some()
                && self.expires_on_time()
                && memtable.expiries.due.get() == new.expire_at
            {
                // The job may be sleeping for longer than that.
                self.jobs.expire.wake();
            }
        }
    }
}

/// Versions that are inserted together.
type Group<'a> = SmallVec<[NewVersion<'a>; GROUP_MAX]>;

/// The version that a put or a delete makes.
#[inline]
fn version_of<'a>(
    keyspaces: &KeyspaceMap,
    sequence: u64,
    change: &LogChange<'a>,
) -> Option<NewVersion<'a>> {
    let (keyspace, key, kind, expire_at, source) = match *change {
        LogChange::Put { keyspace, key, value, expire_at } => {
            (keyspace, key, Kind::Put, expire_at, Source::Value(value))
        }
        LogChange::Edited { keyspace, key, value, expire_at } => {
            (keyspace, key, Kind::Put, expire_at, Source::EditedValue(value))
        }
        LogChange::Edit { edit, .. } => {
            (edit.keyspace, edit.key, Kind::Put, edit.expire_at, Source::Splices(edit.splices))
        }
        LogChange::Delete { keyspace, key } | LogChange::Expired { keyspace, key } => {
            (keyspace, key, Kind::Delete, None, Source::Value(&[]))
        }
        _ => return None,
    };
    let physical = keyspaces.physical(keyspace);
    if physical == UNBOUND {
        // A delete in an unused keyspace has nothing to hide.
        return None;
    }
    Some(NewVersion { key: HashedKey::new(physical, key), sequence, kind, expire_at, source })
}

/// The map in which the keyspaces of all puts are bound.
struct Bound {
    map: KeyspaceMap,
    /// The new bindings, each with the sequence of its put. The skip list takes a node's height from
    /// its sequence, so many nodes must not share one.
    bindings: Vec<(u64, Binding)>,
}

#[cold]
fn bind<'a>(
    map: &KeyspaceMap,
    first_sequence: u64,
    changes: impl Iterator<Item = LogChange<'a>>,
) -> Result<Bound> {
    let exhausted =
        || Error::new(ErrorKind::OutOfSpace, "lsm.write", "no unused physical keyspace is left");
    let mut map = map.clone();
    let mut bindings = Vec::new();
    for (sequence, change) in (first_sequence..).zip(changes) {
        if let Some(keyspace) = map.partitions.unbound_target(&change) {
            bindings.push((sequence, map.partitions.bind(keyspace).ok_or_else(exhausted)?));
        }
    }
    Ok(Bound { map, bindings })
}

#[cold]
fn copy_binding(view: &View, sequence: u64, binding: Binding) {
    let (key, kind, value) = binding.to_version();
    view.active.insert_all(&[NewVersion::of_value(key, sequence, kind, None, &value)]);
}

/// A write after step 1.
struct Placed {
    number: u64,
    /// Its sequences.
    first: u64,
    last: u64,
    ticket: CommitTicket,
    /// The view with the memtable that the write goes into. The memtable is sealed only after all
    /// writes that have completed step 1 are in it.
    view: Guard<Arc<View>>,
}

/// Runs step 3 when it is dropped, also if step 2 panics: later writes would wait forever
/// otherwise.
struct Publishing<'t> {
    tree: &'t Tree,
    placed: &'t Placed,
    /// Whether the thread was unwinding before the write began: that panic is not the write's.
    was_panicking: bool,
}

impl<'t> Publishing<'t> {
    fn new(tree: &'t Tree, placed: &'t Placed) -> Self {
        Self { tree, placed, was_panicking: std::thread::panicking() }
    }
}

impl Drop for Publishing<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() && !self.was_panicking {
            // The write may be incomplete.
            let error = Error::new(ErrorKind::Poisoned, "lsm.write", "a write panicked");
            self.tree.core.set_poison(error);
        }
        self.tree.visible.finish(self.placed.number, self.placed.last);
        self.tree.visible.wait_for(self.placed.last);
    }
}
