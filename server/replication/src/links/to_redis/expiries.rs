//! [`Expiries`]: finds the keys that have expired, because a replica of Redis waits for their DELs.
//!
//! An expiry is no commit, so the tap does not see it. The engine's log has it. That is read only
//! while some database may have expiries. A missed DEL would only cost the replica memory: it hides
//! the key by its own clock, and the commands that create a key remove the old one first.

use std::time::Duration;

use ferrokit_engine::{Change, Delta, DeltaBatch, DeltaFeed, KeyspaceId};
use ferrokit_redis::Store;

use crate::links::ReplicationServices;
use crate::links::fault::Result;
use crate::state::command_streams::KeyName;
use crate::state::stream::changes_of;

const READ_BYTES: usize = 256 << 10;
const READ_PAUSE: Duration = Duration::from_millis(20);
const IDLE_PAUSE: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Expiries {
    feed: Option<Box<dyn DeltaFeed>>,
    /// Whether the last round has found no database with expiries.
    was_idle: bool,
    /// The databases that were swapped during the last round, as bits.
    swapped: u64,
}

impl Expiries {
    /// Begins to read the log. The first rounds end that if there are no expiries.
    pub(crate) async fn watch(services: &ReplicationServices) -> Result<Self> {
        let feed = changes_of(services.store())?.subscribe_deltas(None).await?;
        services.state.command_streams.early_expiries.set_watched(true);
        Ok(Self { feed: Some(feed), ..Self::default() })
    }

    pub(super) async fn report_for_ever(&mut self, services: &ReplicationServices) {
        let early = &services.state.command_streams.early_expiries;
        loop {
            // During a failover the store takes no DEL, and nothing expires.
            if !services.store().is_replica()
                && let Err(fault) = self.round(services).await
            {
                tracing::warn!(%fault, "some expired keys may stay on the replicas that run Redis");
                early.set_watched(false);
                self.feed = None;
            }
            let pause = if self.feed.is_some() { READ_PAUSE } else { IDLE_PAUSE };
            _ = tokio::time::timeout(pause, early.has_keys.notified()).await;
        }
    }

    async fn round(&mut self, services: &ReplicationServices) -> Result<()> {
        let store = services.store();
        let streams = &services.state.command_streams;
        let changes = changes_of(store)?;
        let mut keys = streams.early_expiries.take();
        let may_expire = |database| store.may_expire(KeyspaceId(database));
        let is_idle = keys.is_empty() && !(0..store.databases()).any(may_expire);
        let was_idle = std::mem::replace(&mut self.was_idle, is_idle);
        if !is_idle && self.feed.is_none() {
            self.feed = Some(changes.subscribe_deltas(None).await?);
        }
        streams.early_expiries.set_watched(!is_idle);
        let Some(feed) = &mut self.feed else { return Ok(()) };
        let swapped_before = std::mem::take(&mut self.swapped);
        // The swaps up to here are in the log before `end`, and matter no longer after this round.
        let swapped_so_far = swapped_before | streams.take_swapped();
        let end = changes.position();
        loop {
            for (database, key) in keys.drain(..) {
                self.swapped |= streams.take_swapped();
                report(store, database, &key, swapped_so_far | self.swapped).await?;
            }
            if feed.position() >= end {
                break;
            }
            let mut collect = |batch: &DeltaBatch<'_>| collect_expired(store, batch, &mut keys);
            // The log may end with a mark that is no batch, or with writes that are not durable yet.
            match tokio::time::timeout(IDLE_PAUSE, feed.next_with(READ_BYTES, &mut collect)).await {
                Ok(read) => _ = read?,
                Err(_) => {
                    self.swapped |= swapped_so_far;
                    return Ok(());
                }
            }
        }
        // A writer that has left its key to the feed has had a whole round to mark its database.
        if is_idle && was_idle {
            self.feed = None;
        }
        Ok(())
    }
}

fn collect_expired(store: &Store, batch: &DeltaBatch<'_>, keys: &mut Vec<KeyName>) {
    for delta in batch.deltas {
        if let Delta::Change(Change::Expired { keyspace, key }) = *delta
            && keyspace.0 < store.databases()
        {
            keys.push((keyspace, key.into()));
        }
    }
}

/// If its database was swapped since, the replica has the key in another of the swapped ones.
async fn report(store: &Store, database: KeyspaceId, key: &[u8], swapped: u64) -> Result<()> {
    let is_swapped = |database: u32| swapped >> database & 1 == 1;
    if !is_swapped(database.0) {
        return Ok(store.record_expiry(database, key).await?);
    }
    for database in (0..store.databases()).filter(|it| is_swapped(*it)) {
        store.record_expiry(KeyspaceId(database), key).await?;
    }
    Ok(())
}
