//! Receives a full sync beside the data that it replaces, and exchanges the two.
//!
//! Each keyspace has a *twin*, in which its next contents gather. One batch commits the exchange: it
//! has a record, and a marker for each twin. A twin that still has its marker is yet to be swapped
//! in, so an opening after a crash can do the rest.
//!
//! The keyspaces of tenants may be too many for one batch. Their twins get their markers before the
//! commit, and the record does not list them.
//!
//! | record in [`REPLICATION`] | exists | value |
//! |---|---|---|
//! | `staging` | while twins may have entries | empty |
//! | `exchange` | from the commit to the last swap | a byte for each keyspace that is exchanged |

use std::sync::Arc;

use ferrokit_engine::partitions::shifted_view;
use ferrokit_engine::{Change, Delta, Durability, Error, ErrorKind, KeyspaceId, Result, shrinking};

use super::records::{record_delta, replicated_keyspaces};
use crate::concurrency::claims::Claimed;
use crate::db::Listing;
use crate::layout::keyspaces::{REPLICATION, SPOOL, TWINS, is_database, locate, twin_of};
use crate::store::Store;
use crate::write_path::{EXCHANGE_KEY, MARKER};

const STAGING_KEY: &[u8] = b"staging";
const OPERATION: &str = "replication";

impl Store {
    /// Returns an empty replica in the same engine, which no client sees. The caller is the
    /// [`Applier`](super::Applier). [`exchange`](Self::exchange) or
    /// [`discard_staged`](Self::discard_staged) must follow.
    ///
    /// # Errors
    /// `OutOfSpace` if the engine lacks the [keyspaces](TWINS), or a program uses them; the engine's
    /// errors.
    pub async fn stage(&self) -> Result<Self> {
        self.discard_staged().await?;
        for twin in TWINS.map(KeyspaceId) {
            if !self.has_keyspace(twin) || self.has_entries(twin).await? {
                let why = format!("the engine's keyspace {} is missing or in use", twin.0);
                return Err(Error::new(ErrorKind::OutOfSpace, OPERATION, why));
            }
        }
        // Unlogged entries may reach the device before the log does.
        let record = [(STAGING_KEY, Some([].as_slice()))];
        self.committed(self.set_replication_records(&record, Durability::Synced).await?).await?;
        let twins = KeyspaceId(TWINS.start)..KeyspaceId(TWINS.end);
        let staged = self.replica_on(shifted_view(Arc::clone(self.own_engine()), twins));

        if let Some(allotments) = Self::allotments_delta(&self.allotments().await?) {
            staged.commit_deltas(&[allotments], &self.applier_options()).await?;
        }
        Ok(staged)
    }

    /// Removes what was staged, if anything.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn discard_staged(&self) -> Result<()> {
        if self.replication_record(STAGING_KEY).await?.is_none() {
            return Ok(());
        }
        self.finish_exchange().await?;
        for keyspace in TWINS.map(KeyspaceId) {
            // The spool is emptied without the log, so a crash could bring its entries back.
            if keyspace == twin_of(SPOOL) || self.has_entries(keyspace).await? {
                self.commit_step(Change::Clear { keyspace }).await?;
            }
        }
        for keyspace in self.keyspaces_of_tenants().await? {
            if TWINS.contains(&locate(keyspace).1.0) {
                self.commit_step(Change::Clear { keyspace }).await?;
            }
        }
        self.commit_step(Change::Delete { keyspace: REPLICATION, key: STAGING_KEY }).await
    }

    /// Replaces the data by the staged ones, and writes these records of replication. Readers and
    /// recovery find all of that or nothing. A bulk load must have been flushed.
    ///
    /// # Errors
    /// The engine's errors. After the commit they close the engine; the next opening does the rest.
    pub async fn exchange(&self, records: &[(&[u8], Option<&[u8]>)]) -> Result<()> {
        self.exchange_with(records, &[]).await
    }

    /// Like [`exchange`](Self::exchange), while these stores of tenants are open.
    ///
    /// # Errors
    /// Those of [`exchange`](Self::exchange).
    pub async fn exchange_with(
        &self,
        records: &[(&[u8], Option<&[u8]>)],
        tenants: &[&Self],
    ) -> Result<()> {
        for keyspace in self.exchanged_of_tenants().await? {
            self.commit_step(marker_in(twin_of(keyspace))).await?;
        }
        let mut batch: Vec<_> = records.iter().map(record_delta).collect();
        let mut exchanged = Vec::new();
        for keyspace in replicated_keyspaces(self) {
            let twin = twin_of(keyspace);
            if self.has_entries(keyspace).await? || self.has_entries(twin).await? {
                exchanged.push(keyspace.0 as u8);
                batch.push(Delta::Change(marker_in(twin)));
            } else if is_database(keyspace) {
                // A crash could bring back keys that were deleted without the log.
                self.commit_step(Change::Clear { keyspace }).await?;
            }
        }
        batch.push(record_delta(&(EXCHANGE_KEY, Some(&exchanged))));
        let stores = [tenants, &[self]].concat();
        let mut all_keys = Vec::new();
        let mut latches = Vec::new();
        for store in &stores {
            all_keys.push(store.claim_for_applier(Claimed::All).await);
            latches.push(store.paging().exclude_all_readers().await);
        }
        shrinking(true, self.commit_deltas(&batch, &self.applier_options())).await?;
        let mut replacements = Vec::new();
        for store in &stores {
            store.forget_contents().await;
            replacements.push(store.begin_replacing());
        }
        if let Err(error) = self.finish_exchange().await {
            // Readers would find a mixture. The first error says more.
            _ = self.own_engine().close().await;
            return Err(error);
        }
        drop(replacements);
        stores.iter().for_each(|store| store.tell_replaced());
        drop((latches, all_keys));
        self.discard_staged().await
    }

    async fn has_entries(&self, keyspace: KeyspaceId) -> Result<bool> {
        let engine = self.own_engine();
        let len = engine.keyspace_len(keyspace).await?;
        Ok(len.entries > 0 || Listing::finds_any(&**engine, keyspace).await?)
    }
}

fn marker_in(keyspace: KeyspaceId) -> Change<'static> {
    Change::Put { keyspace, key: MARKER, value: &[], expire_at: None }
}
