//! Batches that read their keys first: those with edits, and all while entries are counted.

use ferrokit_engine::{Durability, KeyEdit, KeyspaceId, Result, WriteBatch, WriteOptions, Written};
use ferrokit_storage::SpaceEffect;
use foldhash::{HashMap, HashMapExt};

use super::edits::change_of_edit;
use super::newest::{Needs, Newest, TableRead, Unread, read_tables};
use super::{KeyChange, must_read_first, written};
use crate::lookup::View;
use crate::memtable::GROUP_MAX;
use crate::records::key::HashedKey;
use crate::records::wal::LogChange;
use crate::tree::admission::{effect_of, room};
use crate::tree::tally::{CountedWrite, Replaced};
use crate::tree::{Tree, WriterState};

type Name<'b> = (KeyspaceId, &'b [u8]);

pub(super) async fn write_reading_first(
    tree: &Tree,
    writes: &WriteBatch,
    edits: Vec<KeyEdit<'_>>,
    options: WriteOptions,
) -> Result<Written> {
    room(tree, if edits.is_empty() { effect_of(writes) } else { SpaceEffect::Takes }).await?;
    let batch = Batch { tree, writes, edits: &edits, durability: options.durability };
    let mut table_reads = HashMap::new();
    let mut unread = Vec::new();
    loop {
        if let Some(result) = batch.try_write(&table_reads, &mut unread).transpose() {
            return written(tree, &options, result).await;
        }
        for (name, needs) in unread.drain(..) {
            table_reads.insert(name, read_tables(tree, name.0, name.1, needs).await?);
        }
    }
}

struct Batch<'b> {
    tree: &'b Tree,
    writes: &'b WriteBatch,
    edits: &'b [KeyEdit<'b>],
    durability: Durability,
}

impl<'b> Batch<'b> {
    /// Applies the batch, or lists in `unread` what has to be read from the tables first.
    fn try_write(
        &self,
        table_reads: &HashMap<Name<'b>, TableRead>,
        unread: &mut Vec<(Name<'b>, Needs)>,
    ) -> Result<Option<Written>> {
        let tree = self.tree;
        let mut writer = tree.lock_writer();
        let view = tree.view.load_full();
        let reads_all = must_read_first(tree)
            || tree.may_hide_expiry(self.writes.iter().map(|op| op.keyspace()));
        let skipped = if reads_all { 0 } else { self.writes.len() };
        let key_of =
            |(keyspace, key): Name<'_>| HashedKey::new(view.keyspaces.physical(keyspace), key);
        let keys: Vec<_> = self.names().skip(skipped).map(key_of).collect();
        let mut stored = HashMap::with_capacity(keys.len());
        for ((index, name), key) in self.names().enumerate().skip(skipped).zip(&keys) {
            let at = index - skipped;
            if at % GROUP_MAX == 0 {
                view.active.prefetch(keys.iter().skip(at).take(GROUP_MAX).map(|key| key.hash));
            }
            let physical = view.keyspaces.physical(name.0);
            match Newest::find(tree, &view, physical, key, table_reads.get(&name)) {
                Ok(newest) => stored.extend(newest.map(|newest| (name, newest))),
                Err(Unread) if index < self.writes.len() => unread.push((name, Needs::Existence)),
                Err(Unread) => unread.push((name, Needs::Length)),
            }
        }
        if !unread.is_empty() {
            return Ok(None);
        }
        if stored.values().any(|newest| newest.is_expired) {
            // The removal may seal the memtable, so the keys are read again.
            return self.remove_expired(&mut writer, &view, stored).map(|()| None);
        }
        self.check_edits(&stored)?;
        let mut wholes = vec![Vec::new(); self.edits.len()];
        let mut changes: Vec<_> = self.writes.iter().map(|op| KeyChange::of(tree, op)).collect();
        for (edit, whole) in self.edits.iter().zip(&mut wholes) {
            let name = (edit.keyspace, edit.key);
            let base = stored.get(&name).copied();
            let run_start = writer.run_start(&view);
            match change_of_edit(tree, *edit, base, run_start, self.durability, whole)? {
                Some(change) => changes.push(change),
                None => unread.push((name, Needs::Value)),
            }
        }
        if !unread.is_empty() {
            return Ok(None);
        }
        let (sequence, mut ticket) =
            tree.apply(&mut writer, changes.iter().map(|it| it.change), self.durability)?;
        if reads_all {
            self.count(&mut writer, &stored, &changes);
        }
        if !self.edits.is_empty() {
            // The result shows that the edited keys were present.
            ticket = ticket.join(tree.core.pending().ticket_all()).join(view.keyspaces.ticket);
        }
        Ok(Some(Written { existed: None, sequence: Some(sequence), ticket }))
    }

    /// Counts the entries that the applied `changes` have added and removed.
    fn count(
        &self,
        writer: &mut WriterState,
        stored: &HashMap<Name<'b>, Newest<'_>>,
        changes: &[KeyChange<'_>],
    ) {
        let view = self.tree.view.load();
        let mut replaced = HashMap::new();
        for (name, change) in self.names().zip(changes) {
            let earlier = replaced.insert(name, change.len.map(Replaced::in_batch));
            let old = earlier.unwrap_or_else(|| stored.get(&name).map(|newest| newest.replaced()));
            writer.count_write(&view, &counted(name, old, change.len));
        }
    }

    /// The keys of the puts and deletes, then those of the edits.
    fn names(&self) -> impl Iterator<Item = Name<'b>> {
        let edited = self.edits.iter().map(|edit| (edit.keyspace, edit.key));
        self.writes.iter().map(|op| (op.keyspace(), op.key())).chain(edited)
    }

    /// Checks the edits by their lengths, before any value is read.
    fn check_edits(&self, stored: &HashMap<Name<'b>, Newest<'_>>) -> Result<()> {
        let limits = &self.tree.capabilities;
        let mut bytes = self.writes.bytes();
        for edit in self.edits {
            let base = stored.get(&(edit.keyspace, edit.key)).ok_or_else(|| edit.absent())?;
            let effect = limits.check_edit("lsm.write_edits", edit.key, edit.splices, base.len)?;
            bytes += edit.key.len() + effect.len;
        }
        limits.check_batch_bytes("lsm.write_edits", bytes)
    }

    /// Removes expired entries by a record of their own. Otherwise a batch of the greatest size
    /// could exceed the longest log record. Readers cannot tell this removal from the expiry.
    fn remove_expired(
        &self,
        writer: &mut WriterState,
        view: &View,
        mut stored: HashMap<Name<'b>, Newest<'_>>,
    ) -> Result<()> {
        let entries = self.names().filter_map(|name| stored.remove_entry(&name));
        let expired: Vec<_> = entries.filter(|(_, newest)| newest.is_expired).collect();
        let changes =
            expired.iter().map(|&((keyspace, key), _)| LogChange::Expired { keyspace, key });
        self.tree.apply(writer, changes, self.durability)?;
        for (name, newest) in expired {
            writer.count_write(view, &counted(name, Some(newest.replaced()), None));
        }
        Ok(())
    }
}

fn counted(
    (keyspace, key): Name<'_>,
    old: Option<Replaced>,
    new_len: Option<usize>,
) -> CountedWrite {
    CountedWrite { keyspace, key_len: key.len(), old, new_len }
}
