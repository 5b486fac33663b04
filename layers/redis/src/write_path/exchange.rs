//! The swaps that complete the exchange of a full sync, also after a crash.
//!
//! `replica/staging.rs` commits the exchange, and describes its record.

use std::collections::BTreeSet;

use ferrokit_engine::{
    Change, Delta, Durability, Error, KeyspaceId, KvEngineExt, Result, WriteOptions, shrinking,
};

use super::overlay::MARKER;
use crate::concurrency::Boxed;
use crate::layout::keyspaces::{REPLICATION, TWINS, locate, twin_of};
use crate::store::Store;

pub(crate) const EXCHANGE_KEY: &[u8] = b"exchange";

impl Store {
    pub(crate) async fn has_unfinished_exchange(&self) -> Result<bool> {
        Ok(self.replication_record(EXCHANGE_KEY).await?.is_some())
    }

    /// Runs the remaining steps of a committed exchange.
    pub(crate) async fn finish_exchange(&self) -> Result<()> {
        let Some(exchanged) = self.replication_record(EXCHANGE_KEY).await? else { return Ok(()) };
        let own = exchanged.into_iter().map(|number| KeyspaceId(number.into()));
        for keyspace in own.chain(self.exchanged_of_tenants().await?) {
            let twin = twin_of(keyspace);
            if self.own_engine().contains(twin, MARKER).await? {
                self.commit_step(Change::Clear { keyspace }).await?;
                self.commit_step(Change::Swap { a: keyspace, b: twin }).await?;
            }
            self.commit_step(Change::Delete { keyspace, key: MARKER }).await?;
        }
        self.commit_step(Change::Delete { keyspace: REPLICATION, key: EXCHANGE_KEY }).await
    }

    /// The keyspaces of tenants that are in use, or whose twins are. An exchange takes them all.
    pub(crate) async fn exchanged_of_tenants(&self) -> Result<BTreeSet<KeyspaceId>> {
        let original = |keyspace: KeyspaceId| match TWINS.contains(&locate(keyspace).1.0) {
            true => KeyspaceId(keyspace.0 - TWINS.start),
            false => keyspace,
        };
        Ok(self.keyspaces_of_tenants().await?.into_iter().map(original).collect())
    }

    /// These steps free space, so a full device takes them.
    pub(crate) fn commit_step<'a>(&'a self, change: Change<'a>) -> Boxed<'a, (), Error> {
        Box::pin(async move {
            let least = self.own_engine().capabilities().strongest_durability.min(Durability::Os);
            // An engine may otherwise count a marker as removed twice, after a crash.
            let options = WriteOptions::with_durability(least).reporting_existed();
            shrinking(true, self.commit_deltas(&[Delta::Change(change)], &options)).await.map(drop)
        })
    }

    /// Returns a record about replication. Such records stay in their store.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn replication_record(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        if !self.has_keyspace(REPLICATION) {
            return Ok(None);
        }
        self.own_engine().get(REPLICATION, key).await
    }
}
