//! [`Reign`]: the epoch that this process has begun as a primary, and its ticks.

use ferrokit_engine::Result;
use ferrokit_redis::Store;
use ferrokit_redis::replica::LineageRecord;

use super::Replication;
use super::lineage::{Cause, Lineage};
use super::records::Id;

pub(super) struct Reign {
    epoch: Option<Id>,
    tick: u64,
    /// The end of the log after the last tick.
    ticked_offset: u64,
}

impl Replication {
    /// Begins an epoch. The server is about to lead.
    pub(super) async fn begin_reign(&self, store: &Store, cause: Cause) -> Result<()> {
        let mut reign = self.reign.lock().await;
        *reign = None;
        *reign = Some(self.new_reign(store, cause).await?);
        Ok(())
    }

    async fn new_reign(&self, store: &Store, cause: Cause) -> Result<Reign> {
        let mut lineage = Lineage::load(store).await?;
        lineage.begin_epoch(store, cause).await?;
        let ticked_offset = self.stream.offset(store);
        Ok(Reign { epoch: lineage.head(), tick: lineage.tick, ticked_offset })
    }

    /// The last epoch that this process has begun.
    pub(crate) async fn own_epoch(&self) -> Option<Id> {
        self.reign.lock().await.as_ref()?.epoch
    }

    /// Counts a tick if this is a primary whose stream has grown since the last one. The first tick
    /// of data that were never replicated begins their lineage.
    pub async fn tick(&self, store: &Store) -> Result<()> {
        let mut reign = self.reign.lock().await;
        if store.is_replica() || self.stream.status().kept_from.is_none() {
            return Ok(());
        }
        let Some(reign) = &mut *reign else {
            *reign = Some(self.new_reign(store, Cause::Start).await?);
            return Ok(());
        };
        if self.stream.offset(store) == reign.ticked_offset {
            return Ok(());
        }
        reign.tick = reign.tick.saturating_add(1);
        let tick = reign.tick.to_le_bytes();
        let ticket = store.set_lineage_records(&[(LineageRecord::Tick, &tick)]).await?;
        reign.ticked_offset = self.stream.offset(store);
        store.committed(ticket).await
    }
}
