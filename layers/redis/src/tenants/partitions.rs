//! What concerns the partitions of all tenants, and needs no store of theirs to be open.

use ferrokit_engine::{ErrorKind, KeyspaceId, KvEngineExt, PartitionId, Result};

use crate::layout::keyspaces::{METADATA, TENANTS, is_database, locate};
use crate::store::Store;
use crate::write_path::INTENT_KEY;

impl Store {
    /// The partitions in which this keyspace may have entries, in ascending order.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn partitions_using(&self, keyspace: KeyspaceId) -> Result<Vec<PartitionId>> {
        let used = self.keyspaces_of_tenants().await?.into_iter().filter_map(PartitionId::split);
        Ok(used.filter(|(_, id)| *id == keyspace).map(|(partition, _)| partition).collect())
    }

    /// The number of the keys of all tenants. A catalog alone counts as one.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn keys_of_tenants(&self) -> Result<u64> {
        let engine = self.own_engine();
        let mut keys = 0;
        for keyspace in self.keyspaces_of_tenants().await? {
            if is_database(locate(keyspace).1) {
                keys += engine.keyspace_len(keyspace).await?.entries;
            }
        }
        if keys == 0 && self.has_keyspace(TENANTS) {
            keys = engine.keyspace_len(TENANTS).await?.entries.min(1);
        }
        Ok(keys)
    }

    /// The partitions that have only the first batches of a commit.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn partitions_within_commit(&self) -> Result<Vec<PartitionId>> {
        let mut found = Vec::new();
        for keyspace in self.keyspaces_of_tenants().await? {
            let (Some(partition), METADATA) = locate(keyspace) else { continue };
            match self.own_engine().contains(keyspace, INTENT_KEY).await {
                // The damage must stop only its own tenant, whose opening reports it.
                Err(error) if error.kind() == ErrorKind::Corruption => {}
                has_intent => found.extend(has_intent?.then_some(partition)),
            }
        }
        Ok(found)
    }

    /// [Finishes](Self::finish_interrupted_commit) those commits. No tenant may write meanwhile. This
    /// cannot wait until a tenant is opened, because replicas get nothing after half a commit.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn finish_commits_of_tenants(&self) -> Result<()> {
        for partition in self.partitions_within_commit().await? {
            self.on_partition(partition)?.finish_interrupted_commit().await?;
        }
        Ok(())
    }
}
