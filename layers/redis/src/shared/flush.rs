//! Empties databases that have shared keys. Regions merge deletions, and know no flush.

use ferrokit_engine::{Entry, KeyspaceId, shrinking};
use ferrokit_protocol::refusal::{Refusal, Result};

use crate::concurrency::Boxed;
use crate::db::{Db, Listing};
use crate::layout::keyspaces::SPARES;
use crate::write_path::Write;
use crate::write_path::transaction::KeySet;

/// The keys of one commit.
const DELETED_AT_ONCE: usize = 256;
const MOVING: Refusal =
    Refusal::text("TRYAGAIN slots are moving, so the flush has removed only some keys");

impl Db<'_> {
    /// Like [`flush`](Self::flush), for a store with shared keys and outside a transaction. It deletes
    /// the keys of these databases in many commits, and writers go on meanwhile. The streams of feeds
    /// stay.
    ///
    /// # Errors
    /// Those of a deletion. Some keys may be gone then.
    pub fn flush_key_by_key<'a>(&'a mut self, databases: &'a [KeyspaceId]) -> Boxed<'a, ()> {
        Box::pin(async move {
            self.mark_flush().await?;
            // A clear after long deletions would be listed as a further flush.
            let store = self.store;
            for &database in databases.iter().filter(|it| !store.shares_any(**it)) {
                self.at(database).flush().await?;
            }
            for &database in databases.iter().filter(|it| store.shares_any(**it)) {
                self.at(database).delete_each_key().await?;
            }
            let mut scope = self.begin(KeySet::all()).await;
            self.within(&mut scope).flush_records(databases).await?;
            self.commit(scope).await
        })
    }

    /// An archive lists the clears of the engine, and cannot tell a flush from other deletions. So
    /// this clears a keyspace that is empty.
    async fn mark_flush(&mut self) -> Result<()> {
        let store = self.store;
        let spare = KeyspaceId(SPARES.start);
        // A commit fills spares only while it has this lock.
        let _no_commit = store.open_commit().lock().await;
        if store.has_keyspace(spare) && !Listing::finds_any(&**store.engine(), spare).await? {
            let options = store.logged(&self.write_options());
            let cleared =
                shrinking(true, async { store.commit(Write::Clear(spare), &options).await });
            self.tally.join(cleared.await?.ticket);
        }
        Ok(())
    }

    async fn delete_each_key(&mut self) -> Result<()> {
        let Self { store, keyspace, .. } = *self;
        let mut listing = Listing::begin();
        while !listing.is_done() {
            let mut found: Vec<Box<[u8]>> = Vec::new();
            let mut keep = |key: &[u8], _: Entry<'_>| found.push(key.into());
            listing.next_keys(store, keyspace, DELETED_AT_ONCE, &mut keep).await?;
            found.retain(|key| !store.is_feed(keyspace, key));
            if found.iter().any(|key| store.reservations().cover(key)) {
                return Err(MOVING);
            }
            for chunk in found.chunks(DELETED_AT_ONCE) {
                self.delete(&Vec::from_iter(chunk.iter().map(|key| &**key))).await?;
            }
            // No reply paces these writes, so they would fill the buffers of the engine's log.
            store.committed(self.tally.ticket).await?;
            store.pause().await;
        }
        Ok(())
    }
}
