//! Writes the batches of a primary, with the locks that the commands behind them would take.
//!
//! Many batches become one, together with the record of their position. A clear or a swap fits into
//! no batch. Around it the record says that the position is unknown, so a crash just then costs a
//! full sync.

use std::ops::Range;

use ferrokit_engine::deltas::decode_batch;
use ferrokit_engine::{
    Change, ChangePosition, CommitTicket, Delta, Durability, Error, ErrorKind, KeyspaceId,
    WriteOptions, shrinking,
};
use ferrokit_protocol::refusal::{Refusal, Result};

use super::records::{
    POSITION_KEY, is_lineage, is_replicated, is_within_commit, replicated_keyspaces,
};
use crate::concurrency::claims::Claimed;
use crate::concurrency::key_name::KeyName;
use crate::db::ownership::head_of;
use crate::dump::functions::LIBRARIES_KEY;
use crate::layout::header::CollectionId;
use crate::layout::keyspaces::{ALLOTMENTS_KEY, METADATA, OWNERS, REPLICATION, SPOOL, is_database};
use crate::layout::pages::id_of;
use crate::layout::records::RECORDS_KEY;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::{MARKER, Tally};

/// The most deltas of several batches that become one. Readers of their keys may wait for all.
const MERGED_DELTAS_MAX: usize = 1024;

/// Returns the record of a position, or of one that is unknown.
pub type PositionRecord<'a> = dyn Fn(Option<ChangePosition>) -> Vec<u8> + Sync + 'a;

/// What was applied.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Applied {
    /// The position after the last batch, if there was one.
    pub position: Option<ChangePosition>,
    /// Covers the writes.
    pub ticket: CommitTicket,
    /// The keys that were written.
    pub changes: u64,
    /// Whether the libraries of functions are among the changes.
    pub has_changed_libraries: bool,
}

/// The batches of one command, or of one commit that has several.
struct Unit {
    deltas: Range<usize>,
    next: ChangePosition,
    /// Whether it clears or swaps keyspaces.
    is_exclusive: bool,
}

impl Store {
    /// Applies [encoded](ferrokit_engine::deltas::encode_batch) batches of a primary. The caller is
    /// the [`Applier`](super::Applier).
    ///
    /// # Errors
    /// `Corruption` for bytes that no primary sends; `NotFound` if an edited key is absent, which
    /// means that the stores differ; the engine's errors. The stored record says how far it got.
    pub async fn apply_batches(
        &self,
        batches: &[u8],
        record: &PositionRecord<'_>,
    ) -> Result<Applied> {
        let (deltas, units) = decode(batches)?;
        let mut applied = Applied {
            position: units.last().map(|unit| unit.next),
            changes: deltas.iter().filter(|it| !is_lineage(it)).count() as u64,
            has_changed_libraries: deltas
                .iter()
                .any(|it| it.key() == Some((METADATA, LIBRARIES_KEY))),
            ..Applied::default()
        };
        let mut merged_max = MERGED_DELTAS_MAX;
        let mut rest = units.as_slice();
        while let Some(first) = rest.first() {
            let start = first.deltas.start;
            let fits = |it: &&Unit| !it.is_exclusive && it.deltas.end - start <= merged_max;
            let count = rest.iter().take_while(fits).count().max(1);
            let last = &rest[count - 1];
            let merged = &deltas[start..last.deltas.end];
            let written = if first.is_exclusive {
                self.apply_exclusively(merged, last.next, record).await
            } else {
                self.apply_together(merged, last.next, record).await
            };
            let ticket = match written {
                Err(refusal) if is_too_large(&refusal) && count > 1 => {
                    merged_max = merged.len() / 2;
                    continue;
                }
                // The engine may take smaller batches than the primary's, or just not the record too.
                Err(refusal) if is_too_large(&refusal) && !first.is_exclusive => {
                    self.apply_exclusively(merged, last.next, record).await?
                }
                written => written?,
            };
            applied.ticket = applied.ticket.join(ticket);
            rest = &rest[count..];
        }
        Ok(applied)
    }

    async fn apply_together(
        &self,
        deltas: &[Delta<'_>],
        next: ChangePosition,
        record: &PositionRecord<'_>,
    ) -> Result<CommitTicket> {
        let collections = collections_in(deltas);
        let mut names = keys_in(deltas);
        // A write of pages need not change their head.
        for id in &collections {
            let mut tally = Tally::default();
            names
                .extend(head_of(&mut self.db(OWNERS, ClientId::default(), &mut tally), *id).await?);
        }
        let value = &record(Some(next));
        let key = POSITION_KEY;
        let position = Change::Put { keyspace: REPLICATION, key, value, expire_at: None };
        let batch = [deltas, &[Delta::Change(position)]].concat();

        let claim = self.stripes().claim(Claimed::of(names)).await;
        let keys = || claim.keys().iter().map(|name| (name.keyspace, &*name.key));
        let _passes = self.followers().admit(keys).await;
        let latches = self.paging().exclude_readers_of(collections).await;
        let names = claim.keys().iter();
        let under_way =
            self.stripes().write_claimed(names.map(|it| (it.hash, it.keyspace, &*it.key)));
        let options = self.applier_options();
        let shrinks = deltas.iter().all(needs_no_room);
        let ticket = shrinking(shrinks, self.commit_deltas(&batch, &options)).await?;
        drop((under_way, latches));
        self.note_expiries(deltas);
        for name in claim.keys() {
            self.followers().note_value(name.keyspace, &name.key, None);
            self.tell_edited(name.keyspace, &name.key, ClientId::default());
        }
        if deltas.iter().any(|it| it.key() == Some((METADATA, RECORDS_KEY))) {
            self.note_changed_records();
        }
        Ok(ticket)
    }

    async fn apply_exclusively(
        &self,
        deltas: &[Delta<'_>],
        next: ChangePosition,
        record: &PositionRecord<'_>,
    ) -> Result<CommitTicket> {
        let _all_keys = self.stripes().claim(Claimed::All).await;
        let _latches = self.paging().exclude_readers_of(collections_in(deltas)).await;
        self.store_position(&record(None)).await?;
        self.replace_contents(deltas).await?;
        self.store_position(&record(Some(next))).await
    }

    async fn store_position(&self, record: &[u8]) -> Result<CommitTicket> {
        Ok(self.set_replication_records(&[(POSITION_KEY, Some(record))], Durability::Os).await?)
    }

    /// Applies deltas that may change any key. The caller has claimed all keys.
    async fn replace_contents(&self, deltas: &[Delta<'_>]) -> Result<()> {
        Ok(self.replacing_contents(self.commit_in_parts(deltas)).await?)
    }

    /// Hides the steps of `writes` from readers, and tells all watchers of keys afterwards.
    pub(super) async fn replacing_contents<T>(&self, writes: impl Future<Output = T>) -> T {
        let databases = (0..self.databases()).map(KeyspaceId);
        for database in databases.clone() {
            for key in self.stripes().watched_keys(database) {
                self.stripes().touch(database, &key);
            }
        }
        let under_way = self.stripes().write_all();
        let swapping = self.swap_seqlock().begin_commit();
        let written = writes.await;
        drop((swapping, under_way));
        databases.for_each(|database| self.expiry_schedule().forget_round(database));
        self.tell_flushed(None, ClientId::default());
        self.note_changed_records();
        written
    }

    /// Writes deltas in as many batches as the engine needs: the primary's may take larger ones.
    async fn commit_in_parts(&self, mut deltas: &[Delta<'_>]) -> ferrokit_engine::Result<()> {
        let options = self.applier_options();
        let mut part_max = usize::MAX;
        let mut is_begun = false;
        while !deltas.is_empty() {
            let len = deltas.iter().take(part_max).take_while(|it| it.key().is_some()).count();
            let (part, rest) = deltas.split_at(len.max(1));
            // A full device must not stop a commit halfway.
            let shrinks = is_begun || part.iter().all(needs_no_room);
            match shrinking(shrinks, self.commit_deltas(part, &options)).await {
                Err(error) if error.kind() == ErrorKind::InvalidArgument && len > 1 => {
                    part_max = len / 2;
                }
                written => {
                    written?;
                    is_begun = true;
                    deltas = rest;
                }
            }
        }
        Ok(())
    }

    /// Removes all that a primary's data will replace. No client may read until they have.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn clear_for_sync(&self) -> Result<()> {
        let mut clears = Vec::new();
        for keyspace in replicated_keyspaces(self).chain([SPOOL]) {
            let len = self.own_engine().keyspace_len(keyspace).await?;
            if len.entries > 0 || !len.exact {
                clears.push(Delta::Change(Change::Clear { keyspace }));
            }
        }
        let allotments = self.allotments().await?;
        clears.extend(Self::allotments_delta(&allotments));
        let _all_keys = self.stripes().claim(Claimed::All).await;
        let _latches = self.paging().exclude_all_readers().await;
        self.forget_contents().await;
        self.replace_contents(&clears).await
    }

    /// The modules of this process go on using their keyspaces after a full sync.
    pub(super) fn allotments_delta(value: &[u8]) -> Option<Delta<'_>> {
        let put = Change::Put { keyspace: METADATA, key: ALLOTMENTS_KEY, value, expire_at: None };
        (!value.is_empty()).then_some(Delta::Change(put))
    }

    /// Stores the encoded entries of a full sync, without locks. Returns their number.
    /// [`flush_bulk_load`](Self::flush_bulk_load) must follow the last ones.
    ///
    /// # Errors
    /// `Corruption` for bytes that no primary sends; the engine's errors.
    pub async fn load_entries(&self, batches: &[u8]) -> Result<u64> {
        let (deltas, _) = decode(batches)?;
        let options = self.bulk_options();
        // Single writes cost less than a batch, and nobody sees them yet.
        for delta in deltas.chunks(1) {
            self.commit_deltas(delta, &options).await?;
        }
        self.note_expiries(&deltas);
        Ok(deltas.len() as u64)
    }

    /// Always logged: a position must not meet data of an earlier time.
    pub(super) fn applier_options(&self) -> WriteOptions {
        self.logged(&WriteOptions::with_durability(self.durability()))
    }

    /// Has the cycle count the expiries of the databases that get some.
    fn note_expiries(&self, deltas: &[Delta<'_>]) {
        for delta in deltas {
            match *delta {
                Delta::Change(Change::Put { keyspace, expire_at: Some(_), .. }) => {
                    self.expiry_schedule().note_database(keyspace);
                }
                Delta::Edit(edit) if edit.expire_at.is_some() => {
                    self.expiry_schedule().note_database(edit.keyspace);
                }
                _ => {}
            }
        }
    }
}

fn decode(mut batches: &[u8]) -> Result<(Vec<Delta<'_>>, Vec<Unit>)> {
    let damaged = |why| Refusal::from(Error::new(ErrorKind::Corruption, "replication", why));
    let mut deltas = Vec::new();
    let mut units = Vec::new();
    let mut start = 0;
    let mut is_open = false;
    while !batches.is_empty() {
        let before = deltas.len();
        let next = decode_batch(&mut batches, &mut deltas)?;
        is_open = deltas[before..].iter().fold(is_open, is_within_commit);
        if !is_open {
            let is_exclusive = deltas[start..].iter().any(|delta| delta.key().is_none());
            units.push(Unit { deltas: start..deltas.len(), next, is_exclusive });
            start = deltas.len();
        }
    }
    if is_open {
        return Err(damaged("the primary has sent half a commit"));
    }
    if !deltas.iter().all(is_replicated) {
        return Err(damaged("the primary has sent a change of a keyspace that is not replicated"));
    }
    Ok((deltas, units))
}

fn keys_in(deltas: &[Delta<'_>]) -> Vec<KeyName> {
    let keys = deltas.iter().filter_map(Delta::key);
    let of_users = keys.filter(|(keyspace, key)| is_database(*keyspace) && *key != MARKER);
    of_users.map(|(keyspace, key)| KeyName::new(keyspace, key)).collect()
}

fn collections_in(deltas: &[Delta<'_>]) -> Vec<CollectionId> {
    let keys = deltas.iter().filter_map(Delta::key);
    let mut ids: Vec<_> = keys.filter_map(|(keyspace, key)| id_of(keyspace, key)).collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}

/// A tick must not keep a full replica from the removals that follow it.
fn needs_no_room(delta: &Delta<'_>) -> bool {
    is_lineage(delta) || !matches!(delta, Delta::Edit(_) | Delta::Change(Change::Put { .. }))
}

fn is_too_large(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::Engine(error) if error.kind() == ErrorKind::InvalidArgument)
}
