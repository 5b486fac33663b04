//! [`Finished`]: the erasures that this server has done to its own files.
//!
//! The record is not replicated. It is a JSON array of `[partition, dropped_ms, erased_ms]`.

use std::collections::BTreeMap;

use ferrokit_engine::{Durability, PartitionId, Result, UnixMillis};
use ferrokit_redis::Store;

use super::record::Removal;

const KEY: &[u8] = b"erasures";

pub struct Finished(Vec<(u32, u64, u64)>);

impl Finished {
    /// An unreadable record only makes the server erase again.
    pub async fn load(store: &Store) -> Result<Self> {
        let record = store.replication_record(KEY).await?.unwrap_or_default();
        Ok(Self(serde_json::from_slice(&record).unwrap_or_default()))
    }

    /// When the data of this removal had left the files.
    pub fn at(&self, partition: PartitionId, removal: &Removal) -> Option<UnixMillis> {
        let wanted = (partition.number(), removal.dropped_at.0);
        let found = self.0.iter().find(|(number, dropped_ms, _)| (*number, *dropped_ms) == wanted);
        found.map(|(.., erased_ms)| UnixMillis(*erased_ms))
    }

    /// Adds the erasures that have just ended, and forgets those that are not among `all`.
    pub async fn store_with(
        self,
        ended: &BTreeMap<PartitionId, Removal>,
        all: &BTreeMap<PartitionId, Removal>,
        store: &Store,
    ) -> Result<()> {
        let now = store.env().clock.now();
        let mut rows = Vec::new();
        for (partition, removal) in all {
            let just_now = ended.contains_key(partition).then_some(now);
            let erased_at = self.at(*partition, removal).or(just_now);
            rows.extend(erased_at.map(|at| (partition.number(), removal.dropped_at.0, at.0)));
        }
        let record = serde_json::json!(rows).to_string();
        let records = [(KEY, Some(record.as_bytes()))];
        store.committed(store.set_replication_records(&records, Durability::Synced).await?).await
    }
}
