//! Writes the batches of a primary, with the locks that the commands behind them would take.
//!
//! Many batches become one, together with the record of their position. A clear or a swap fits into
//! no batch. Around it the record says that the position is unknown, so a crash just then costs a
//! full sync.

use std::collections::BTreeSet;
use std::ops::Range;

use ferrokit_engine::deltas::decode_batch;
use ferrokit_engine::{
    Change, ChangePosition, CommitTicket, Delta, Durability, Error, ErrorKind, KeyspaceId,
    PartitionId, WriteOptions, shrinking,
};
use ferrokit_protocol::refusal::{Refusal, Result};

use super::records::{OpenCommits, POSITION_KEY, is_lineage, is_replicated, replicated_keyspaces};
use super::shares::{Share, TenantStores, write_locked};
use crate::concurrency::claims::Claimed;
use crate::dump::functions::LIBRARIES_KEY;
use crate::layout::keyspaces::{
    ALLOTMENTS_KEY, FEED_TIMERS, FIELD_TIMERS, METADATA, OWNERS, REPLICATION, SPOOL, TENANTS,
    delta_of, keyspace_of, locate,
};
use crate::layout::pages::HAS_FIELD_EXPIRIES;
use crate::store::Store;
use crate::write_path::is_too_large;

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

/// What some batches may have changed of the tenants.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct TenantChanges {
    /// The keys of [their records](Store::tenant_record).
    pub records: BTreeSet<Vec<u8>>,
    /// The partitions with any change.
    pub partitions: BTreeSet<PartitionId>,
    /// Those with a change of their libraries of functions.
    pub libraries: BTreeSet<PartitionId>,
}

impl TenantChanges {
    fn note(&mut self, delta: &Delta<'_>) {
        let key = || delta.key().map(|(_, key)| key);
        match locate(keyspace_of(delta)) {
            (None, TENANTS) => self.records.extend(key().map(Vec::from)),
            (None, _) => {}
            (Some(partition), keyspace) => {
                self.partitions.insert(partition);
                if keyspace == METADATA && key() == Some(LIBRARIES_KEY) {
                    self.libraries.insert(partition);
                }
            }
        }
    }
}

/// The batches of one command, or of overlapping commits that have several.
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
        self.apply_batches_with(batches, record, &|_| None, &mut TenantChanges::default()).await
    }

    /// Like [`apply_batches`](Self::apply_batches), while stores of tenants are open. `changes` is
    /// filled even if this fails.
    ///
    /// # Errors
    /// Those of [`apply_batches`](Self::apply_batches).
    pub async fn apply_batches_with(
        &self,
        batches: &[u8],
        record: &PositionRecord<'_>,
        tenants: &TenantStores<'_>,
        changes: &mut TenantChanges,
    ) -> Result<Applied> {
        let (deltas, units) = decode(batches)?;
        deltas.iter().for_each(|delta| changes.note(delta));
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
            let mut shares = Share::all_of(merged, self, tenants);
            let written = if first.is_exclusive {
                write_locked(&shares, self.write_in_steps(merged, last.next, record)).await
            } else {
                write_locked(&shares, self.write_together(merged, last.next, record)).await
            };
            let ticket = match written {
                Err(refusal) if is_too_large(&refusal) && count > 1 => {
                    merged_max = merged.len() / 2;
                    continue;
                }
                // The engine may take smaller batches than the primary's, or just not the record too.
                Err(refusal) if is_too_large(&refusal) && !first.is_exclusive => {
                    shares.iter_mut().for_each(|share| share.is_exclusive = true);
                    write_locked(&shares, self.write_in_steps(merged, last.next, record)).await?
                }
                written => written?,
            };
            applied.ticket = applied.ticket.join(ticket);
            rest = &rest[count..];
        }
        Ok(applied)
    }

    async fn write_together(
        &self,
        deltas: &[Delta<'_>],
        next: ChangePosition,
        record: &PositionRecord<'_>,
    ) -> Result<CommitTicket> {
        let value = &record(Some(next));
        let batch = [deltas, &[delta_of(REPLICATION, POSITION_KEY, Some(value))]].concat();

        let options = self.applier_options();
        let shrinks = deltas.iter().all(needs_no_room);
        Ok(shrinking(shrinks, self.commit_deltas(&batch, &options)).await?)
    }

    async fn write_in_steps(
        &self,
        deltas: &[Delta<'_>],
        next: ChangePosition,
        record: &PositionRecord<'_>,
    ) -> Result<CommitTicket> {
        self.store_position(&record(None)).await?;
        self.commit_in_parts(deltas).await?;
        self.store_position(&record(Some(next))).await
    }

    async fn store_position(&self, record: &[u8]) -> Result<CommitTicket> {
        Ok(self.set_replication_records(&[(POSITION_KEY, Some(record))], Durability::Os).await?)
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

    /// Removes all that a primary's data will replace. No client may read until they have, and no
    /// store of a tenant may be open.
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
        let mut of_tenants = BTreeSet::new();
        for keyspace in self.keyspaces_of_tenants().await? {
            // The saved indexes of a tenant learn from the log that their database is replaced.
            let first = PartitionId::of(keyspace).and_then(|it| it.keyspace(KeyspaceId::DEFAULT));
            of_tenants.extend(first.into_iter().chain([keyspace]));
        }
        clears.extend(
            of_tenants.into_iter().map(|keyspace| Delta::Change(Change::Clear { keyspace })),
        );
        let allotments = self.allotments().await?;
        clears.extend(Self::allotments_delta(&allotments));
        let _all_keys = self.claim_for_applier(Claimed::All).await;
        let _latches = self.paging().exclude_all_readers().await;
        self.forget_contents().await;
        let replacing = self.begin_replacing();
        let cleared = self.commit_in_parts(&clears).await;
        drop(replacing);
        self.tell_replaced();
        Ok(cleared?)
    }

    /// The modules of this process go on using their keyspaces after a full sync.
    pub(super) fn allotments_delta(value: &[u8]) -> Option<Delta<'_>> {
        (!value.is_empty()).then_some(delta_of(METADATA, ALLOTMENTS_KEY, Some(value)))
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
}

fn decode(mut batches: &[u8]) -> Result<(Vec<Delta<'_>>, Vec<Unit>)> {
    let damaged = |why| Refusal::from(Error::new(ErrorKind::Corruption, "replication", why));
    let mut deltas = Vec::new();
    let mut units = Vec::new();
    let mut start = 0;
    let mut open = OpenCommits::default();
    while !batches.is_empty() {
        let before = deltas.len();
        let next = decode_batch(&mut batches, &mut deltas)?;
        deltas[before..].iter().for_each(|delta| open.note(delta));
        if open.is_empty() {
            let is_exclusive = deltas[start..].iter().any(|delta| delta.key().is_none());
            units.push(Unit { deltas: start..deltas.len(), next, is_exclusive });
            start = deltas.len();
        }
    }
    if !open.is_empty() {
        return Err(damaged("the primary has sent half a commit"));
    }
    if !deltas.iter().all(is_replicated) {
        return Err(damaged("the primary has sent a change of a keyspace that is not replicated"));
    }
    Ok((deltas, units))
}

/// Neither a tick nor a timer must keep a full replica from the removals that follow it.
fn needs_no_room(delta: &Delta<'_>) -> bool {
    let is_timer = matches!(
        delta.key().map(|(keyspace, key)| (locate(keyspace).1, key)),
        Some((FIELD_TIMERS | FEED_TIMERS, _) | (OWNERS, HAS_FIELD_EXPIRIES))
    );
    is_timer
        || is_lineage(delta)
        || !matches!(delta, Delta::Edit(_) | Delta::Change(Change::Put { .. }))
}
