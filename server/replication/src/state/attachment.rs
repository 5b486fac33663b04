//! Whether a store may act on other systems: as a region, or by feeding a sink.
//!
//! Only one of all copies of some data may do that. A store that finds itself to be another one is
//! *detached*, until ATTACH says that it is the original now. That lies among the replicated data, so
//! a failover does not end it.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ferrokit_engine::{Durability, UnixMillis};
use ferrokit_module::Outcome;
use ferrokit_redis::replica::LineageRecord;
use ferrokit_redis::{Refusal, Result, Store};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::seams::Parting;
use ferrokit_server_core::configuration::settings::primary::Primary;
use ferrokit_server_core::system::lock;

use super::Replication;
use super::fields::{FieldReader, FieldWriter};
use super::records::default_if_damaged;
use crate::parameters::ReplicationSettings;

const DETACHED: Refusal = Refusal::text(
    "DETACHED this store is a copy, and does not act as its original: once that is stopped, send \
     ATTACH",
);

/// Why a store is detached. It is stored as this byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Detachment {
    /// A backup or a clone. Its consumers have been told of that.
    Copy = 1,
    /// A replica that has left a primary which may still lead, or a store that has found a rival.
    Replica = 2,
}

/// How a store has become a primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Accession {
    /// It was one before the start.
    Restart,
    /// It has taken over from its primary.
    Failover,
    /// Nothing shows that its primary is gone.
    Departure,
}

#[derive(Default)]
pub(super) struct Attachment {
    is_detached: AtomicBool,
    /// Whether this process has taken over from a primary that it had followed.
    is_promoted: AtomicBool,
    /// The identity that the directory had before this start.
    former_directory: AtomicU64,
    /// The server that has gone on leading when this one left it.
    original: Mutex<Option<Primary>>,
}

impl Replication {
    /// Whether this primary must not act on other systems.
    pub fn is_detached(&self) -> bool {
        self.attachment.is_detached.load(Ordering::SeqCst)
    }

    pub fn check_attached(&self) -> Outcome {
        if self.is_detached() { Err(DETACHED) } else { Ok(()) }
    }

    /// Decides on a store that has just become a primary, and has not acted yet.
    pub(crate) async fn review_attachment(&self, server: &Services, accession: Accession) {
        // A server must start on a full or damaged device too.
        if let Err(refusal) = Box::pin(self.try_review(server, accession)).await {
            tracing::warn!(%refusal, "the origin of the store is not recorded");
        }
    }

    async fn try_review(&self, server: &Services, accession: Accession) -> Outcome {
        let store = server.store();
        self.set_detached(load(store).await?.is_some());
        if self.is_copy(store).await? {
            self.note_copy(server).await?;
        } else if accession != Accession::Restart {
            if accession == Accession::Departure {
                self.detach(server, Detachment::Replica).await?;
            }
            part(server, Parting::Failover).await?;
        }
        if self.is_detached() && outside_roles(server).await?.is_empty() {
            self.attach(server).await?;
        }
        Ok(self.claim_directory(store).await?)
    }

    /// The data of this primary have come from another store, which may have gone on.
    pub async fn note_copy(&self, server: &Services) -> Outcome {
        self.detach(server, Detachment::Copy).await?;
        part(server, Parting::StepBack).await
    }

    pub(crate) fn note_promotion(&self) {
        self.attachment.is_promoted.store(true, Ordering::SeqCst);
    }

    /// Another server acts as this store. So this one has started on a copy that has the identity
    /// of its original, such as the snapshot of a volume, or it has been replaced meanwhile.
    pub async fn note_rival(&self, server: &Services) -> Outcome {
        // The rival of a promoted replica is its former primary, which is to stop.
        let is_promoted = self.attachment.is_promoted.load(Ordering::SeqCst);
        if is_promoted || self.is_detached() || !self.settings.replication().detect_copies.get() {
            return Ok(());
        }
        // It may have written apart from the others since its start.
        let uptime_ms = (server.instance.uptime() + 1) * 1000;
        let start = UnixMillis(server.host.env.clock.timestamp().0.saturating_sub(uptime_ms));
        self.detach_since(server, Detachment::Replica, start).await
    }

    async fn detach(&self, server: &Services, detachment: Detachment) -> Outcome {
        self.detach_since(server, detachment, server.host.env.clock.timestamp()).await
    }

    async fn detach_since(
        &self,
        server: &Services,
        detachment: Detachment,
        since: UnixMillis,
    ) -> Outcome {
        let roles = outside_roles(server).await?;
        if roles.is_empty() {
            return Ok(());
        }
        self.set_detached(true);
        let held_back = roles.join(", ");
        tracing::warn!(held_back, "this store is a copy: ATTACH lets it act as its original");
        let store = server.store();
        // A copy of a copy has the changes of both.
        let since = detached_since(store).await?.unwrap_or(since);
        let mut record = FieldWriter::default();
        record.raw(&[detachment as u8]).number(since.0);
        save(store, &record.0).await
    }

    /// Refuses if an attachment could let the changes of this copy replace newer data.
    pub(crate) async fn check_copy(&self, server: &Services) -> Outcome {
        let Some(since) = detached_since(server.store()).await? else { return Ok(()) };
        for feature in server.features.iter() {
            feature.check_copy(server, since).await?;
        }
        Ok(())
    }

    /// Lets this primary act as the original.
    pub async fn attach(&self, server: &Services) -> Outcome {
        if !self.is_detached() {
            return Ok(());
        }
        if load(server.store()).await? == Some(Detachment::Replica) {
            part(server, Parting::StepBack).await?;
        }
        self.end_detachment(server.store()).await
    }

    async fn end_detachment(&self, store: &Store) -> Outcome {
        save(store, &[]).await?;
        self.claim_directory(store).await?;
        self.forget_attachment();
        tracing::info!("this store is attached, and acts as the original");
        Ok(())
    }

    /// Remembers the server that this one has left.
    pub(crate) fn note_original(&self, original: Primary) {
        *lock(&self.attachment.original) = Some(original);
    }

    /// An original that follows this server has given up its place. Unless it `resumes`, it had
    /// writes of its own. Returns whether the feeds have started over for that.
    pub(crate) async fn note_follower(
        &self,
        server: &Services,
        follower: &Primary,
        resumes: bool,
    ) -> Result<bool> {
        let is_original = lock(&self.attachment.original).as_ref() == Some(follower);
        let store = server.store();
        if !is_original || load(store).await? != Some(Detachment::Replica) {
            return Ok(false);
        }
        if resumes {
            self.end_detachment(store).await?
        } else {
            self.attach(server).await?
        }
        Ok(!resumes)
    }

    /// Has the feeds of this primary start over, if a former one has given up writes that a sink
    /// has. That counts once it has the new data: until then its sync may fail, or be called off.
    pub(crate) async fn heed_lost_deliveries(&self, server: &Services) {
        let replicas = self.replicas.all();
        let synced = replicas.iter().filter(|replica| replica.ack().is_some());
        let losers = synced.filter(|it| it.gives_up_deliveries.swap(false, Ordering::SeqCst));
        if losers.count() == 0 {
            return;
        }
        tracing::warn!(
            "a former primary has given up writes that a sink has: the feeds start over"
        );
        if let Err(refusal) = Box::pin(part(server, Parting::StepBack)).await {
            tracing::error!(%refusal, "the feeds cannot start over: send CDC.SNAPSHOT for each");
        }
    }

    /// A replica acts on nothing, and gets the record of its primary.
    pub(crate) fn forget_attachment(&self) {
        *lock(&self.attachment.original) = None;
        self.set_detached(false);
    }

    pub(super) fn note_former_directory(&self, identity: u64) {
        self.attachment.former_directory.store(identity, Ordering::SeqCst);
    }

    /// Records that the data belong in this directory.
    pub(crate) async fn claim_directory(&self, store: &Store) -> ferrokit_engine::Result<()> {
        let own = self.own_directory(store);
        if default_if_damaged(store.last_directory().await)?.unwrap_or(0) == own {
            return Ok(());
        }
        store.set_last_directory(own).await
    }

    async fn is_copy(&self, store: &Store) -> Result<bool> {
        let last = default_if_damaged(store.last_directory().await)?;
        let own = self.own_directory(store);
        let former = self.attachment.former_directory.load(Ordering::SeqCst);
        let has_moved = last.is_some_and(|last| last != own && (own == 0 || last != former));
        Ok(has_moved && self.settings.replication().detect_copies.get())
    }

    /// An engine in memory may read a checkpoint, but has no directory of its own.
    fn own_directory(&self, store: &Store) -> u64 {
        let has_files = store.own_engine().capabilities().strongest_durability > Durability::Memory;
        if has_files { self.contact().directory } else { 0 }
    }

    fn set_detached(&self, is_detached: bool) {
        self.attachment.is_detached.store(is_detached, Ordering::SeqCst);
    }
}

/// What the features keep in the store that acts on other systems.
pub(crate) async fn outside_roles(server: &Services) -> Result<Vec<String>> {
    let mut roles = Vec::new();
    for feature in server.features.iter() {
        roles.extend(feature.outside_roles(server).await?);
    }
    Ok(roles)
}

/// Whether the store is detached by its record, also on a replica.
pub(crate) async fn is_recorded_as_detached(store: &Store) -> Result<bool> {
    Ok(load(store).await?.is_some())
}

async fn part(server: &Services, parting: Parting) -> Outcome {
    for feature in server.features.iter() {
        feature.part(server, parting).await?;
    }
    Ok(())
}

async fn load(store: &Store) -> Result<Option<Detachment>> {
    Ok(match read_record(store).await?.first() {
        None => None,
        Some(byte) if *byte == Detachment::Replica as u8 => Some(Detachment::Replica),
        Some(_) => Some(Detachment::Copy),
    })
}

/// `None` if the store is attached. A record without a time counts as very old.
async fn detached_since(store: &Store) -> Result<Option<UnixMillis>> {
    let record = read_record(store).await?;
    let time_of = |rest| UnixMillis(FieldReader(rest).number().unwrap_or(0));
    Ok(record.split_first().map(|(_, rest)| time_of(rest)))
}

async fn read_record(store: &Store) -> Result<Vec<u8>> {
    let stored = default_if_damaged(store.lineage_record(LineageRecord::Detachment).await)?;
    Ok(stored.map(|it| it.to_vec()).unwrap_or_default())
}

async fn save(store: &Store, record: &[u8]) -> Outcome {
    let ticket = store.set_lineage_records(&[(LineageRecord::Detachment, record)]).await?;
    Ok(store.committed(ticket).await?)
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::block_on;

    use super::*;
    use crate::state::fixtures::store_with;

    #[test]
    fn the_records_are_those_that_stores_have() {
        for (record, detachment, millis) in [
            (&b""[..], None, None),
            (b"\x01", Some(Detachment::Copy), Some(0)),
            (b"\x02\x02\x01\0\0\0\0\0\0", Some(Detachment::Replica), Some(258)),
        ] {
            let store = store_with(b"detached", record);
            assert_eq!(block_on(load(&store)).unwrap(), detachment);
            assert_eq!(block_on(detached_since(&store)).unwrap(), millis.map(UnixMillis));
        }
    }
}
