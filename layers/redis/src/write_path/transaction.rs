//! [`Transaction`]: atomic changes of several keys.
//!
//! A transaction locks its keys, and no others, so that no other writer comes between its reads and
//! its writes. Its writes stay in the [`Overlay`] until it commits. Then they are one batch of the
//! engine: readers see all of them or none, and so does recovery after a crash.
//!
//! Reads of whole databases (DBSIZE, SCAN, KEYS) lay the overlay over the engine's entries, and a
//! flush adds its deletes to it. Only SWAPDB and the flush of a large database are operations of the
//! engine, which no batch can hold. If they are [deferred](Overlay::defer_database_changes), they
//! follow the batch, which records them for recovery. Otherwise the overlay is written out before
//! them. No other writer comes in between.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;

use ferrokit_engine::{Durability, KeyspaceId};
use ferrokit_protocol::refusal::{Refusal, Result};

pub use super::overlay::{Overlay, WriteStamp};
use super::tally::Tally;
use crate::concurrency::claims::{Claim, Claimed};
use crate::concurrency::key_name::{KeyName, NameHasher};
use crate::layout::keyspaces::is_database;
use crate::listeners::events::ClientId;
use crate::store::Store;

/// The most bytes of a key that an error shows.
const SHOWN_KEY_BYTES: usize = 128;

/// The keys that a transaction may read and write.
#[derive(Debug, Clone)]
pub struct KeySet {
    claimed: Claimed,
}

impl KeySet {
    /// These keys.
    pub fn of<'k>(keys: impl IntoIterator<Item = (KeyspaceId, &'k [u8])>) -> Self {
        let names = keys.into_iter().map(|(keyspace, key)| KeyName::new(keyspace, key));
        Self { claimed: Claimed::of(names.collect()) }
    }

    /// All keys of all databases.
    pub fn all() -> Self {
        Self { claimed: Claimed::All }
    }
}

/// Atomic changes of several keys. Dropping a transaction without a commit discards its writes.
pub struct Transaction<'s> {
    store: &'s Store,
    /// Boxed, because a transaction moves through several futures.
    pub(crate) overlay: Box<Overlay>,
    /// `None` uses the store's durability.
    pub(crate) durability: Option<Durability>,
    locked: Claim<'s>,
    /// Keys that were locked after the beginning.
    added: HashMap<KeyName, Claim<'s>, BuildHasherDefault<NameHasher>>,
}

impl<'s> Transaction<'s> {
    /// Locks the keys that the transaction may read and write. Waits while another transaction
    /// holds one of them.
    pub async fn begin(store: &'s Store, keys: KeySet) -> Self {
        Self::over(store, store.stripes().claim(keys.claimed).await)
    }

    /// Locks the keys that the transaction may read and write. `None` if another transaction holds
    /// one of them.
    pub async fn try_begin(store: &'s Store, keys: KeySet) -> Option<Self> {
        Some(Self::over(store, store.stripes().try_claim(keys.claimed).await?))
    }

    pub(crate) fn over(store: &'s Store, locked: Claim<'s>) -> Self {
        let mut overlay = Box::<Overlay>::default();
        overlay.has_all_keys = locked.is_of_all();
        Self { store, overlay, durability: None, locked, added: HashMap::default() }
    }

    /// This transaction, but its writes are durable at `level` instead of the store's.
    #[must_use]
    pub fn with_durability(mut self, level: Durability) -> Self {
        self.durability = Some(level);
        self
    }

    /// Whether the transaction may read and write a key.
    pub fn covers(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        self.locked.covers(keyspace, key)
            || !self.added.is_empty() && self.added.contains_key(&KeyName::new(keyspace, key))
    }

    /// Locks one more key. Returns `false` if another transaction holds it, because waiting with
    /// keys locked could end in a deadlock.
    pub async fn try_cover(&mut self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        if self.covers(keyspace, key) {
            return true;
        }
        let name = KeyName::new(keyspace, key);
        let claim = self.store.stripes().try_claim(Claimed::One(name.clone())).await;
        claim.map(|claim| self.added.insert(name, claim)).is_some()
    }

    /// The writes so far; see [`Db::inside`](crate::Db::inside).
    pub fn overlay(&mut self) -> &mut Overlay {
        &mut self.overlay
    }

    /// Makes all writes visible at once, and sends their notifications.
    ///
    /// # Errors
    /// The engine's errors. After `InvalidArgument` (the writes exceed the engine's largest batch)
    /// and `Unsupported`, nothing was written. After others, either all writes took effect or none.
    /// If a deferred swap fails, the engine is closed, and the next opening finishes the commit.
    pub async fn commit(mut self, client: ClientId, tally: &mut Tally) -> Result<()> {
        self.publish(client, tally).await
    }

    /// Like [`commit`](Self::commit), but the keys stay locked until the transaction is dropped.
    ///
    /// # Errors
    /// Those of [`commit`](Self::commit).
    pub async fn publish(&mut self, client: ClientId, tally: &mut Tally) -> Result<()> {
        if self.overlay.checks_locks {
            self.check_locks()?;
        }
        let options = self.store.write_options(self.durability);
        let has_records = self.overlay.records.is_some();
        self.overlay.add_last_entries();
        let written = self.overlay.write_out(self.store, &options, client, tally).await;
        if has_records {
            self.store.note_changed_records();
        }
        written
    }

    /// A write of a key that is not locked could undo another one, or damage a collection.
    #[cold]
    fn check_locks(&self) -> Result<()> {
        let written = self.overlay.written().map(|entry| &entry.name);
        let mut of_databases = written.filter(|name| is_database(name.keyspace));
        let Some(name) = of_databases.find(|name| !self.covers(name.keyspace, &name.key)) else {
            return Ok(());
        };
        let key = name.key.get(..SHOWN_KEY_BYTES).unwrap_or(&name.key).escape_ascii();
        Err(Refusal::Text(
            format!("ERR a command wrote the key '{key}' without declaring it").into(),
        ))
    }
}
