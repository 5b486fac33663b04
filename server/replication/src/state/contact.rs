//! Whether a replica may take over: the record of its last contact with a primary.

use std::time::Duration;

use ferrokit_engine::{Durability, EngineUrl, Result};
use ferrokit_redis::Store;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::system::lock;
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::identity::IDENTITY_FILE_NAME;
use ferrokit_storage::{Fs, OpenMode};

use super::Replication;
use super::records::{self, Contact, RedisPosition};
use crate::parameters::ReplicationSettings;

/// How often a connected replica renews the record.
pub(crate) const RENEWAL_TIME: Duration = Duration::from_secs(60);
/// A replica that starts with an older record may run on a snapshot of its volume.
const AGE_MS_MAX: u64 = 5 * 60 * 1000;
/// The configuration that Redis ships states it, so it shows no intent.
const DEFAULT_PRIORITY: i64 = 100;

/// A number that a copy of the store's directory does not share, or 0.
fn directory_identity(fs: &dyn Fs, settings: &Settings) -> u64 {
    let Ok(url) = EngineUrl::parse(&settings.engine_url()) else { return 0 };
    let file = fs.open(&join(url.path(), IDENTITY_FILE_NAME), OpenMode::Read);
    file.and_then(|file| file.identity()).unwrap_or(0)
}

impl Replication {
    pub(super) async fn recover_contact(&self, store: &Store, fs: &dyn Fs) -> Result<()> {
        let mut contact = records::load_or_default::<Contact>(store).await?;
        let directory = directory_identity(fs, &self.settings);
        let age_ms = store.env().clock.now().0.saturating_sub(contact.heard_at_ms);
        if contact.is_current && (contact.directory != directory || age_ms > AGE_MS_MAX) {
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
