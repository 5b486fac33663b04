//! The record of a region on its way through a file, and the end of a store's part in a region.
//!
//! A file has no shadows. So a store that loads one keeps the record apart: its data are plain, until
//! a region of that name finds the record and knows that it is outdated.

use ferrokit_engine::{Error, KeyspaceId, KvEngineExt, WriteBatch, shrinking};
use ferrokit_protocol::refusal::{Result, unless_damaged};

use super::OPERATION;
use crate::layout::keyspaces::{
    POSITIONS, REGION, REGION_RECORD_KEY, RESTORED_REGION_KEY, SHADOWS,
};
use crate::store::Store;
use crate::write_path::Write;
use crate::write_path::transaction::{KeySet, Transaction};

impl Store {
    /// The record of the region whose data these are, for a file.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn export_region(&self) -> Result<Option<Vec<u8>>> {
        // A file is how the keys of a damaged store are rescued.
        let restored = unless_damaged(self.restored_region().await)?.flatten();
        let own = unless_damaged(self.region_entry(REGION_RECORD_KEY).await)?.flatten();
        Ok(restored.or(own))
    }

    /// The [exported](Self::export_region) record that has come with the keys.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn restored_region(&self) -> Result<Option<Vec<u8>>> {
        self.region_entry(RESTORED_REGION_KEY).await
    }

    /// Replaces or deletes that record. An engine that cannot hold a region keeps none.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn set_restored_region(&self, record: Option<&[u8]>) -> Result<()> {
        if !self.has_keyspace(REGION) {
            return Ok(());
        }
        let mut batch = WriteBatch::new();
        match record {
            Some(record) => batch.put(REGION, RESTORED_REGION_KEY, record, None),
            None => batch.delete(REGION, RESTORED_REGION_KEY),
        };
        Ok(self.committed(self.write_beside(&batch).await?).await?)
    }

    /// Deletes all that a region has stored beside the keys, which are plain data again.
    ///
    /// # Errors
    /// `InvalidArgument` while there is a replicator; the engine's errors.
    pub async fn forget_region(&self) -> Result<()> {
        let _all_keys = Transaction::begin(self, KeySet::all()).await;
        if self.readers().replicator.is_some() {
            return Err(Error::invalid(OPERATION, "the region is still running").into());
        }
        // After a crash between the steps, no member goes on without its shadows.
        if let Some(record) = self.export_region().await? {
            self.set_restored_region(Some(&record)).await?;
        }
        let options = self.logged(&self.write_options(None));
        for keyspace in [SHADOWS, POSITIONS, REGION] {
            if self.may_have_entries(keyspace).await? {
                let clear = async { self.commit(Write::Clear(keyspace), &options).await };
                self.committed(shrinking(true, clear).await?.ticket).await?;
            }
        }
        self.close_membership();
        Ok(())
    }

    /// Whether one of the keyspaces of regions is worth a sweep.
    pub(crate) async fn may_have_entries(&self, keyspace: KeyspaceId) -> Result<bool> {
        if !self.has_keyspace(keyspace) {
            return Ok(false);
        }
        let len = self.engine().keyspace_len(keyspace).await?;
        Ok(len.entries > 0 || !len.exact && self.export_region().await?.is_some())
    }

    async fn region_entry(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        if !self.has_keyspace(REGION) {
            return Ok(None);
        }
        Ok(self.engine().get(REGION, key).await?)
    }
}
