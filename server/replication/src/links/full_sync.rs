//! Replaces a replica's data. The old ones are served until the new ones are complete.

use ferrokit_engine::Durability;
use ferrokit_redis::{Store, rdb};
use ferrokit_server_core::configuration::settings::primary::Primary;
use ferrokit_server_core::scripts;

use super::fault::{Fault, Result};
use super::{ReplicationServices, tenants};
use crate::parameters::ReplicationSettings;
use crate::state::records::{
    Dataset, Id, PRIMARY_KEY, Progress, REPAIRED_KEY, Record, Renounced, SYNCING_KEY, UNLOGGED_KEY,
};
use crate::state::role::{Order, Phase};
use crate::state::succession::{Approval, Incumbent};

pub(super) struct FullSync<'s> {
    pub services: &'s ReplicationServices,
    pub order: &'s Order,
    pub primary: &'s Primary,
    pub own: &'s Incumbent,
    /// That of the new data.
    pub(super) dataset: Id,
}

impl FullSync<'_> {
    /// `receive` gets an empty store, fills it, and returns the position of what it has stored.
    pub(crate) fn run(
        &self,
        _: Approval,
        receive: impl FnOnce(&Store) -> Result<Progress>,
    ) -> Result<()> {
        let host = &self.services.host;
        let replication = &self.services.state;
        let primary = self.primary;
        let store = self.services.store();
        tracing::info!(%primary, "a full sync begins");
        replication.role.change_link(self.order, |link| {
            link.phase = Phase::Sync;
            link.synced_bytes = 0;
        });
        // Writes that a change of the role holds would wait too long.
        replication.role.note_fulfilled(self.order);
        host.wait(replication.end_contact(store))?;
        host.wait(replication.stream.end(store))?;
        if host.wait(self.keeps_old_data())? {
            let synced = self.beside_old_data(receive);
            if let Err(error) = host.wait(store.discard_staged()) {
                tracing::warn!(%error, "a part of a full sync takes space until the next start");
            }
            synced.map_err(Fault::beside_old_data)?;
        } else {
            host.wait(self.drop_old_data())?;
            host.wait(self.finish(store, receive(store)?))?;
        }
        tracing::info!(%primary, bytes = replication.role.link().synced_bytes, "the full sync is done");
        Ok(())
    }

    async fn keeps_old_data(&self) -> Result<bool> {
        let replication = &self.services.state;
        let settings = &self.services.settings;
        if settings.replication().replica_drop_data_first.get() || replication.role.is_loading() {
            return Ok(false);
        }
        Ok(self.own.credentials.keys > 0 || !rdb::is_empty(self.services.store()).await?)
    }

    fn beside_old_data(&self, receive: impl FnOnce(&Store) -> Result<Progress>) -> Result<()> {
        let host = &self.services.host;
        let staged = host.wait(self.services.store().stage())?;
        host.wait(self.finish(&staged, receive(&staged)?))
    }

    /// Clients are told to wait from now on.
    async fn drop_old_data(&self) -> Result<()> {
        let store = self.services.store();
        let unknown = Progress::Unknown.encode();
        let records = [(SYNCING_KEY, Some([].as_slice())), (Progress::KEY, Some(&unknown))];
        store.set_replication_records(&records, Durability::Os).await?;
        self.services.state.role.set_loading(true);
        tenants::close_replaced(self.services, None).await?;
        Ok(store.clear_for_sync().await?)
    }

    /// Records whose data the store has now, and serves them.
    async fn finish(&self, filled: &Store, progress: Progress) -> Result<()> {
        let host = &self.services.host;
        let replication = &self.services.state;
        let scripts = &self.services.scripts;
        let store = self.services.store();
        rdb::mark_used(filled).await?;
        // A sender that was just beginning may have opened another one.
        replication.stream.end(store).await?;
        let address = self.primary.to_string();
        let dataset = Dataset { id: self.dataset, is_copy: true }.encode();
        let progress = progress.encode();
        let renounced = Renounced(self.own.credentials.lineage.clone()).encode();
        let records = [
            (PRIMARY_KEY, Some(address.as_bytes())),
            (Dataset::KEY, Some(&dataset)),
            (Progress::KEY, Some(&progress)),
            (Renounced::KEY, Some(&renounced)),
            (SYNCING_KEY, None),
            (REPAIRED_KEY, None),
            (UNLOGGED_KEY, None),
        ];
        if replication.role.is_loading() {
            // First, because the catalog may start an erasure, which finds only what is cleared.
            if !store.tenant_records().await?.is_empty() {
                store.clear_spool().await?;
            }
            self.services.tenants.load(store).await?;
            store.committed(store.set_replication_records(&records, Durability::Os).await?).await?;
        } else {
            tenants::exchange(self.services, filled, &records).await?;
            self.services.clients.tracking.flush();
        }
        scripts::reload(scripts, store, host).await?;
        replication.role.set_loading(false);
        Ok(())
    }
}
