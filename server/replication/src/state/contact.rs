//! Whether a replica may take over: the record of its last contact with a primary.

use std::time::Duration;

use ferrokit_engine::{Durability, Result};
use ferrokit_redis::Store;
use ferrokit_server_core::system::lock;
use ferrokit_storage::Fs;

use super::records::{self, Contact, DirectoryChange, RedisPosition};
use super::{Replication, directory};
use crate::parameters::ReplicationSettings;

/// How often a connected replica renews the record.
pub(crate) const RENEWAL_TIME: Duration = Duration::from_secs(60);
/// A replica that starts with an older record may run on a snapshot of its volume.
const AGE_MS_MAX: u64 = 5 * 60 * 1000;
/// The configuration that Redis ships states it, so it shows no intent.
const DEFAULT_PRIORITY: i64 = 100;

impl Replication {
    pub(super) async fn recover_contact(&self, store: &Store, fs: &dyn Fs) -> Result<()> {
        let mut contact = records::load_or_default::<Contact>(store).await?;
        let last = records::load_or_default::<DirectoryChange>(store).await?;
        let change = directory::renew_identity(store, fs, &self.settings.engine_url()).await?;
        self.note_former_directory(change.from);
        let directory = change.to;
        // The last start may have been cut off before it has rewritten the record.
        let is_own = [change.from, directory].contains(&contact.directory)
            || (last.from, last.to) == (contact.directory, change.from);
        let age_ms = store.env().clock.now().0.saturating_sub(contact.heard_at_ms);
        if contact.is_current && (!is_own || age_ms > AGE_MS_MAX) {
            tracing::warn!(
                "this replica's directory is a copy, or has long been out of use: it is no \
                 candidate for a failover until it has reached its primary"
            );
            contact.is_current = false;
        }
        *lock(&self.contact) = Contact { directory, ..contact };
        Ok(())
    }

    pub(crate) fn contact(&self) -> Contact {
        *lock(&self.contact)
    }

    /// Records that the store has its primary's data, and gets its changes.
    pub(crate) async fn note_contact(
        &self,
        store: &Store,
        redis: Option<RedisPosition>,
    ) -> Result<()> {
        self.claim_directory(store).await?;
        let heard_at_ms = store.env().clock.now().0;
        let contact = Contact { is_current: true, heard_at_ms, redis, ..self.contact() };
        self.set_contact(store, contact).await
    }

    /// Records that the data are not, or will not stay, those of the primary.
    pub(crate) async fn end_contact(&self, store: &Store) -> Result<()> {
        if self.contact().heard_at_ms == 0 {
            return Ok(());
        }
        self.set_contact(store, Contact { is_current: false, ..self.contact() }).await
    }

    async fn set_contact(&self, store: &Store, contact: Contact) -> Result<()> {
        *lock(&self.contact) = contact;
        records::save(store, &contact, Durability::Os).await
    }

    /// The priority that Sentinel is told. It never promotes a replica with 0.
    pub(crate) fn priority(&self) -> i64 {
        let contact = self.contact();
        let configured = self.settings.replication().replica_priority.get();
        // The other replicas of a Redis would need a full sync, which they may be refused.
        let is_unwanted = contact.redis.is_some() && configured == DEFAULT_PRIORITY;
        if contact.is_current && !is_unwanted { configured } else { 0 }
    }
}
