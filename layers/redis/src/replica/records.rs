//! What a store keeps about replication, and which changes it passes on.

use std::collections::BTreeSet;

use ferrokit_engine::{
    Change, CommitTicket, Delta, Durability, Error, KeyspaceId, KvEngineExt, PartitionId, Result,
    WriteOptions, shrinking,
};

use crate::layout::keyspaces::{
    LAST, METADATA, REPLICATION, SCAN_CURSORS, SPOOL, delta_of, keyspace_of, locate,
};
use crate::store::Store;
use crate::write_path::INTENT_KEY;

/// The record that a replica writes with each batch of its primary.
pub const POSITION_KEY: &[u8] = b"position";

/// The record of the directory in which the store was last used: 8 bytes, little-endian.
const DIRECTORY_KEY: &[u8] = b"directory";
/// Stands for a directory that no store has.
const FOREIGN_DIRECTORY: u64 = u64::MAX;

/// An entry of [`METADATA`] that says what the data descend from. Every copy of them gets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LineageRecord {
    /// The primaries that have written the data.
    Epochs,
    /// How far the last one has come.
    Tick,
    /// Why the data must not act as their original, or nothing.
    Detachment,
    /// The tick in which a primary has last given a sink writes that no replica had confirmed.
    Delivery,
}

impl LineageRecord {
    const fn key(self) -> &'static [u8] {
        match self {
            Self::Epochs => b"epochs",
            Self::Tick => b"tick",
            Self::Detachment => b"detached",
            Self::Delivery => b"delivered",
        }
    }
}

/// Whether a delta only changes the epochs or a tick.
#[inline]
pub fn is_lineage(delta: &Delta<'_>) -> bool {
    let keys =
        [LineageRecord::Epochs.key(), LineageRecord::Tick.key(), LineageRecord::Delivery.key()];
    matches!(delta.key(), Some((METADATA, key)) if keys.contains(&key))
}

/// The write of a record of replication. `None` deletes it.
pub(super) fn record_delta<'a>(&(key, value): &(&'a [u8], Option<&'a [u8]>)) -> Delta<'a> {
    delta_of(REPLICATION, key, value)
}

/// Whether a keyspace is the same in a primary and its replicas.
#[inline]
pub fn is_shared(keyspace: KeyspaceId) -> bool {
    let (_, keyspace) = locate(keyspace);
    keyspace <= LAST && ![SCAN_CURSORS, REPLICATION, SPOOL].contains(&keyspace)
}

/// The keyspaces that a full sync copies, without those of tenants.
pub fn replicated_keyspaces(store: &Store) -> impl Iterator<Item = KeyspaceId> + '_ {
    (0..=LAST.0).map(KeyspaceId).filter(|it| is_shared(*it) && store.has_keyspace(*it))
}

/// Whether replicas get a delta.
#[inline]
pub fn is_replicated(delta: &Delta<'_>) -> bool {
    match *delta {
        Delta::Change(Change::Swap { a, b }) => is_shared(a) && is_shared(b),
        Delta::Change(Change::Clear { keyspace } | Change::DeleteRange { keyspace, .. }) => {
            is_shared(keyspace)
        }
        _ => delta.key().is_some_and(|(keyspace, _)| is_shared(keyspace)),
    }
}

/// Whether a commit of several batches is unfinished after `delta`, given whether one was before.
/// A replica must get such a commit in one piece.
#[inline]
pub fn is_within_commit(was_within: bool, delta: &Delta<'_>) -> bool {
    match delta.key() {
        Some((METADATA, INTENT_KEY)) => matches!(delta, Delta::Change(Change::Put { .. })),
        _ => was_within,
    }
}

/// The commits of several batches that a feed is within. Those of different tenants may overlap.
#[derive(Debug, Default)]
pub struct OpenCommits(BTreeSet<Option<PartitionId>>);

impl OpenCommits {
    /// Follows the next delta.
    #[inline]
    pub fn note(&mut self, delta: &Delta<'_>) {
        let (partition, METADATA) = locate(keyspace_of(delta)) else { return };
        match delta {
            Delta::Change(Change::Put { key: INTENT_KEY, .. }) => _ = self.0.insert(partition),
            Delta::Change(Change::Delete { key: INTENT_KEY, .. } | Change::Clear { .. }) => {
                self.0.remove(&partition);
            }
            _ => {}
        }
    }

    /// Whether all commits so far are whole.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Store {
    /// The keyspaces that a full sync copies, with those that tenants use now.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn all_replicated_keyspaces(&self) -> Result<Vec<KeyspaceId>> {
        let of_tenants = self.keyspaces_of_tenants().await?.into_iter().filter(|it| is_shared(*it));
        Ok(replicated_keyspaces(self).chain(of_tenants).collect())
    }

    /// Clears what is left here of a partition that a primary has cleared: a former primary has
    /// entries that no replica gets.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn clear_remains(&self, partition: PartitionId) -> Result<()> {
        for keyspace in self.partitions()?.used_keyspaces(Some(partition)).await? {
            if locate(keyspace).1 <= LAST && !is_shared(keyspace) {
                self.commit_step(Change::Clear { keyspace }).await?;
            }
        }
        Ok(())
    }

    /// Checks that the engine can hold the records of replication.
    ///
    /// # Errors
    /// `Unsupported` if it has too few keyspaces.
    pub fn check_replicable(&self) -> Result<()> {
        if self.has_keyspace(SPOOL) {
            return Ok(());
        }
        let why = format!("it needs an engine with more than {} keyspaces", SPOOL.0);
        Err(Error::unsupported("replication", why))
    }

    /// Writes such records in one batch, at `least` or at the store's durability. `None` deletes.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn set_replication_records(
        &self,
        records: &[(&[u8], Option<&[u8]>)],
        least: Durability,
    ) -> Result<CommitTicket> {
        let deltas: Vec<_> = records.iter().map(record_delta).collect();
        let least = least.min(self.own_engine().capabilities().strongest_durability);
        let options = WriteOptions::with_durability(self.durability().max(least)).applied();
        // A full device must not stop the full sync or the failover that relieves it.
        shrinking(true, self.commit_deltas(&deltas, &options)).await
    }

    /// A number for the directory in which the store was last used. A copy still has that of its
    /// original.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn last_directory(&self) -> Result<Option<u64>> {
        let stored = self.replication_record(DIRECTORY_KEY).await?;
        Ok(stored.map(|bytes| bytes.try_into().map_or(FOREIGN_DIRECTORY, u64::from_le_bytes)))
    }

    /// Replaces that number. An engine with too few keyspaces keeps none.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn set_last_directory(&self, directory: u64) -> Result<()> {
        if !self.has_keyspace(REPLICATION) {
            return Ok(());
        }
        let record = (DIRECTORY_KEY, Some(&directory.to_le_bytes()[..]));
        self.committed(self.set_replication_records(&[record], Durability::Os).await?).await
    }

    /// Records that the data have come from another store, as by a file.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn note_copied(&self) -> Result<()> {
        self.set_last_directory(FOREIGN_DIRECTORY).await
    }

    /// Returns a record of the lineage.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn lineage_record(&self, record: LineageRecord) -> Result<Option<Vec<u8>>> {
        if !self.has_keyspace(METADATA) {
            return Ok(None);
        }
        self.own_engine().get(METADATA, record.key()).await
    }

    /// Writes such records in one logged batch. On a replica this does nothing, unless the caller
    /// is the [`Applier`](super::Applier).
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn set_lineage_records(
        &self,
        records: &[(LineageRecord, &[u8])],
    ) -> Result<CommitTicket> {
        let _no_demotion = self.demotion().read().await;
        if self.refuses_writes() {
            return Ok(CommitTicket::NONE);
        }
        let mut deltas = Vec::new();
        for &(record, value) in records {
            deltas.push(delta_of(METADATA, record.key(), Some(value)));
        }
        shrinking(true, self.commit_deltas(&deltas, &self.applier_options())).await
    }

    /// Keeps bytes that a replica cannot apply yet. They need not survive a crash.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn spool(&self, number: u64, bytes: &[u8]) -> Result<()> {
        self.write_spool(number, Some(bytes)).await
    }

    /// Takes such bytes back.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn unspool(&self, number: u64) -> Result<Option<Vec<u8>>> {
        let bytes = self.own_engine().get(SPOOL, &number.to_be_bytes()).await?;
        self.write_spool(number, None).await?;
        Ok(bytes)
    }

    /// Clears the spool, so that an erasure also finds the values that have passed through it.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn clear_spool(&self) -> Result<()> {
        self.commit_step(Change::Clear { keyspace: SPOOL }).await
    }

    async fn write_spool(&self, number: u64, bytes: Option<&[u8]>) -> Result<()> {
        let options = WriteOptions::with_durability(Durability::Memory).applied();
        let key = &number.to_be_bytes();
        self.commit_deltas(&[delta_of(SPOOL, key, bytes)], &options).await.map(drop)
    }
}
