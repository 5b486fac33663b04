//! What a start, or a promotion, does about the records of replication.

use ferrokit_engine::{Durability, Result};
use ferrokit_redis::Store;

use super::Replication;
use super::records::{
    self, Dataset, OwnStream, PRIMARY_KEY, Progress, Record, SYNCING_KEY, UNLOGGED_KEY,
};

impl Replication {
    /// Takes up replication where the last run has left it. The engine has just been opened.
    pub(crate) async fn recover(&self, store: &Store) -> Result<()> {
        if ferrokit_engines::is_read_only(&**store.own_engine()) {
            store.become_primary().await;
            return Ok(());
        }
        self.recover_unlogged_data(store).await?;
        self.stream.recover(store).await?;
        if store.replication_record(SYNCING_KEY).await?.is_some() {
            tracing::warn!("a full sync was cut off: its part of the data is dropped");
            drop_partial_data(store).await?;
        }
        if self.role.is_replica() {
            store.become_replica().await;
            return Ok(());
        }
        self.leave_primary(store).await?;
        store.become_primary().await;
        Ok(())
    }

    /// Records that a stream is about to begin on data that the end of the process may take away.
    pub(crate) async fn note_unlogged_data(&self, store: &Store) -> Result<()> {
        store.check_replicable()?;
        // What a replica has got is logged or flushed.
        if self.stream.status().kept_from.is_none() && !store.is_replica() {
            store.set_replication_records(&[(UNLOGGED_KEY, Some(&[]))], Durability::Os).await?;
        }
        Ok(())
    }

    /// No position describes what is left of such data, and replicas may have what is lost here.
    async fn recover_unlogged_data(&self, store: &Store) -> Result<()> {
        if store.replication_record(UNLOGGED_KEY).await?.is_none() {
            return Ok(());
        }
        let mut forgotten =
            vec![(UNLOGGED_KEY, None), (OwnStream::KEY, None), (Progress::KEY, None)];
        forgotten.extend((!self.role.is_replica()).then_some((Dataset::KEY, None)));
        store.set_replication_records(&forgotten, Durability::Os).await.map(drop)
    }

    /// Forgets the position in the primary's stream, which the next write makes wrong. The own stream
    /// remembers it, so that the other replicas of that primary can continue here.
    pub(crate) async fn leave_primary(&self, store: &Store) -> Result<()> {
        let Some(progress) = records::load::<Progress>(store).await? else { return Ok(()) };
        if let Progress::Ferrokit { position, .. } = progress
            && store.own_engine().as_changes().is_some()
            && let Err(error) = self.stream.note_promotion(store, position).await
        {
            tracing::warn!(%error, "the other replicas will need a full sync");
        }
        let forgotten = [(Progress::KEY, None), (PRIMARY_KEY, None)];
        store.committed(store.set_replication_records(&forgotten, Durability::Synced).await?).await
    }
}

/// Empties a store whose full sync has not ended.
pub(crate) async fn drop_partial_data(store: &Store) -> Result<()> {
    store.clear_for_sync().await.map_err(|refusal| refusal.into_error("replication"))?;
    let keys = [SYNCING_KEY, Progress::KEY, PRIMARY_KEY, Dataset::KEY];
    store.set_replication_records(&keys.map(|key| (key, None)), Durability::Os).await.map(drop)
}
