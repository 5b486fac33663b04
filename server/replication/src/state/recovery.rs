//! What a start, or a promotion, does about the records of replication.

use ferrokit_engine::{Durability, Result};
use ferrokit_redis::Store;
use ferrokit_server_core::commands::Services;

use super::attachment::Accession;
use super::lineage::{Cause, Lineage};
use super::records::{
    self, Contact, Dataset, OwnStream, PRIMARY_KEY, Progress, Record, ReplicaCount, RootPosition,
    SYNCING_KEY, UNLOGGED_KEY,
};
use super::role::Order;
use super::{Replication, repairs};
use crate::parameters::ReplicationSettings;

impl Replication {
    /// Takes up replication where the last run has left it. The engine has just been opened.
    pub async fn recover(&self, server: &Services) -> Result<()> {
        let store = server.store();
        let fs = &*server.host.fs;
        if ferrokit_engines::is_read_only(&**store.own_engine()) {
            store.become_primary().await;
            return Ok(());
        }
        repairs::forget_damaged_records(store).await?;
        self.recover_unlogged_data(store).await?;
        repairs::notice(store, fs, &self.settings).await?;
        self.stream.recover(store).await?;
        self.recover_contact(store, fs).await?;
        store.discard_staged().await?;
        store.finish_commits_of_tenants().await?;
        let is_cut_off = store.replication_record(SYNCING_KEY).await?.is_some();
        if is_cut_off {
            tracing::warn!("a full sync was cut off: its part of the data is dropped");
            drop_partial_data(store).await?;
        }
        if self.role.is_replica() {
            store.become_replica().await;
            return Ok(());
        }
        if self.settings.replication().repl_startup_wait.get() > 0
            && !self.contact().is_current
            && expected_replicas(store).await? > 0
        {
            self.leave_primary(store).await?;
            store.become_replica().await;
            self.role.assign(Order::starting(None));
            return Ok(());
        }
        let cause = match records::load::<Progress>(store).await? {
            _ if is_cut_off => Cause::EmptyPromotion,
            Some(_) => Cause::StartOfReplica,
            None => Cause::Start,
        };
        self.lead(store, cause).await?;
        let accession = match cause {
            Cause::StartOfReplica => Accession::Departure,
            _ => Accession::Restart,
        };
        self.review_attachment(server, accession).await;
        Ok(())
    }

    /// Makes the store a primary's.
    pub(crate) async fn lead(&self, store: &Store, cause: Cause) -> Result<()> {
        self.leave_primary(store).await?;
        repairs::accept_losses(store).await?;
        // A server must start on a full device too. The next tick tries again.
        if (cause == Cause::EmptyPromotion || records::load::<Dataset>(store).await?.is_some())
            && let Err(error) = self.begin_reign(store, cause).await
        {
            tracing::warn!(%error, "the new epoch is not recorded yet");
        }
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
        Lineage::default().store(store).await?;
        let keys = [UNLOGGED_KEY, OwnStream::KEY, Progress::KEY, Contact::KEY, ReplicaCount::KEY];
        let mut forgotten = Vec::from(keys.map(|key| (key, None)));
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
        self.end_contact(store).await?;
        if let Progress::Ferrokit { root_offset, .. } = progress {
            let epoch = Lineage::load(store).await?.head().unwrap_or_default();
            records::save(store, &RootPosition { epoch, offset: root_offset }, Durability::Os)
                .await?;
        }
        let forgotten = [(Progress::KEY, None)];
        store.committed(store.set_replication_records(&forgotten, Durability::Synced).await?).await
    }
}

/// How many replicas the store has had at once, since its last start as a primary.
pub(crate) async fn expected_replicas(store: &Store) -> Result<u64> {
    Ok(records::load_or_default::<ReplicaCount>(store).await?.0)
}

/// Records that a store has gone back in time on purpose, so that its replicas follow it there.
pub async fn note_restored(store: &Store) -> Result<()> {
    if records::load::<Dataset>(store).await?.is_none() {
        return Ok(());
    }
    let forgotten = [(ReplicaCount::KEY, None), (Contact::KEY, None)];
    store.set_replication_records(&forgotten, Durability::Os).await?;
    Lineage::load(store).await?.begin_epoch(store, Cause::Replacement).await
}

/// Empties a store whose full sync has not ended.
pub(crate) async fn drop_partial_data(store: &Store) -> Result<()> {
    store.clear_for_sync().await.map_err(|refusal| refusal.into_error("replication"))?;
    let keys = [SYNCING_KEY, Progress::KEY, PRIMARY_KEY, Dataset::KEY, ReplicaCount::KEY];
    store.set_replication_records(&keys.map(|key| (key, None)), Durability::Os).await.map(drop)
}
