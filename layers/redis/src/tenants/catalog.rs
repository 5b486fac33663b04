//! The entries of [`TENANTS`], whose contents the frontend defines, and the removal of a tenant's data.

use std::collections::BTreeMap;

use ferrokit_engine::{
    Change, CommitTicket, Delta, Entry, Error, PartitionId, Partitions, ReadOptions, Result,
    WriteOptions, shrinking,
};

use crate::db::Listing;
use crate::layout::keyspaces::{TENANTS, delta_of};
use crate::store::Store;

const OPERATION: &str = "tenants";
const SWEPT_AT_ONCE: usize = 1024;

impl Store {
    /// The partitions of the engine.
    ///
    /// # Errors
    /// `Unsupported` if the engine cannot hold tenants.
    pub fn partitions(&self) -> Result<&dyn Partitions> {
        let partitions = self.own_engine().as_partitions().filter(|_| self.has_keyspace(TENANTS));
        let why = "they need an engine with partitions, and with at least 26 keyspaces";
        partitions.ok_or_else(|| Error::unsupported(OPERATION, why))
    }

    /// All entries of the catalog of tenants.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn tenant_records(&self) -> Result<BTreeMap<Vec<u8>, Vec<u8>>> {
        let mut records = BTreeMap::new();
        if !self.has_keyspace(TENANTS) {
            return Ok(records);
        }
        let mut listing = Listing::begin();
        while !listing.is_done() {
            let mut add = |key: &[u8], entry: Entry<'_>| {
                records.insert(key.to_vec(), entry.value.to_vec());
            };
            listing.next_entries(self, TENANTS, SWEPT_AT_ONCE, &mut add).await?;
        }
        Ok(records)
    }

    /// One such entry.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn tenant_record(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let mut value = None;
        let mut keep = |entry: Entry<'_>| value = Some(entry.value.to_vec());
        self.own_engine().get_with(TENANTS, key, &ReadOptions::APPLIED, &mut keep).await?;
        Ok(value)
    }

    /// Writes such entries in one logged batch. `None` deletes.
    ///
    /// # Errors
    /// `Unsupported` on a replica; the engine's errors.
    pub async fn set_tenant_records(
        &self,
        records: &[(Vec<u8>, Option<Vec<u8>>)],
    ) -> Result<CommitTicket> {
        let deltas = records.iter().map(|(key, value)| delta_of(TENANTS, key, value.as_deref()));
        self.commit_as_primary(&Vec::from_iter(deltas)).await
    }

    /// Removes all data of a partition. No store may be open on it.
    ///
    /// # Errors
    /// `Unsupported` on a replica; the engine's errors.
    pub async fn clear_partition(&self, partition: PartitionId) -> Result<()> {
        for keyspace in self.partitions()?.used_keyspaces(Some(partition)).await? {
            self.commit_as_primary(&[Delta::Change(Change::Clear { keyspace })]).await?;
        }
        Ok(())
    }

    async fn commit_as_primary(&self, deltas: &[Delta<'_>]) -> Result<CommitTicket> {
        let _no_demotion = self.demotion().read().await;
        if self.refuses_writes() {
            return Err(Error::unsupported(OPERATION, "a replica has those of its primary"));
        }
        let options = self.logged(&WriteOptions::with_durability(self.durability()));
        // A full device must not keep a tenant from being dropped.
        shrinking(true, self.commit_deltas(deltas, &options)).await
    }
}
