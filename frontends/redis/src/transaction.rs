//! [`Transaction`]: atomic changes of several keys.
//!
//! A transaction locks its keys, and no others, so that no other writer comes between its reads and
//! its writes. Its writes stay in the [`Overlay`] until it commits. Then they are one batch of the
//! engine: readers see all of them or none, and so does recovery after a crash.
//!
//! Operations on whole databases (FLUSHDB, SWAPDB, DBSIZE, SCAN) cannot see an overlay. Before such
//! an operation the overlay is written out. So a transaction with such a command in its middle is
//! two batches, still without another writer in between.

use std::collections::HashMap;

use ferrokit_engine::{Durability, Edit, EditBatch, KeyspaceId, UnixMillis, WriteOptions};

use crate::claims::{Claim, Claimed};
use crate::db::Tally;
use crate::events::{ClientId, Event};
use crate::key_name::KeyName;
use crate::refusal::Result;
use crate::store::Store;

/// The last state that a transaction has given to a key.
#[derive(Debug, Default)]
pub(crate) struct PendingWrite {
    keyspace: KeyspaceId,
    key: Box<[u8]>,
    /// The whole value, if the transaction has it. Without a value or an edit, the key is deleted.
    pub(crate) value: Option<Vec<u8>>,
    /// What the commit writes instead of the value.
    pub(crate) edit: Option<PendingEdit>,
    pub(crate) expire_at: Option<UnixMillis>,
    stamp: WriteStamp,
}

/// The edits of a value that the engine holds.
#[derive(Debug)]
pub(crate) struct PendingEdit {
    pub(crate) edit: Edit,
    /// The length of the edited value.
    pub(crate) len: usize,
}

/// Identifies one write among all writes of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WriteStamp(u64);

/// The writes of a transaction that are not committed yet.
#[derive(Debug, Default)]
pub struct Overlay {
    /// In the order of the first write to each key.
    entries: Vec<PendingWrite>,
    places: HashMap<(KeyspaceId, Box<[u8]>), usize>,
    events: Vec<(Event, KeyspaceId, Box<[u8]>)>,
    last_write: WriteStamp,
}

impl Overlay {
    pub(crate) fn get(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<&PendingWrite> {
        if self.entries.is_empty() {
            return None;
        }
        let place = *self.places.get(&(keyspace, key.into()))?;
        self.entries.get(place)
    }

    pub(crate) fn put(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        value: &[u8],
        expire_at: Option<UnixMillis>,
    ) {
        let pending = self.write_to(keyspace, key);
        (pending.value, pending.edit, pending.expire_at) = (Some(value.to_vec()), None, expire_at);
    }

    pub(crate) fn delete(&mut self, keyspace: KeyspaceId, key: &[u8]) {
        let pending = self.write_to(keyspace, key);
        (pending.value, pending.edit, pending.expire_at) = (None, None, None);
    }

    /// The write that gave a key its state. `None` if this transaction has not written the key, or
    /// if the write is already in the engine.
    pub fn stamp(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<WriteStamp> {
        self.get(keyspace, key).map(|overlaid| overlaid.stamp)
    }

    /// Returns the state of a key for the next write to change.
    pub(crate) fn write_to(&mut self, keyspace: KeyspaceId, key: &[u8]) -> &mut PendingWrite {
        let place = *self.places.entry((keyspace, key.into())).or_insert_with(|| {
            self.entries.push(PendingWrite {
                keyspace,
                key: key.into(),
                ..PendingWrite::default()
            });
            self.entries.len() - 1
        });
        self.last_write.0 += 1;
        let pending = &mut self.entries[place];
        pending.stamp = self.last_write;
        pending
    }

    pub(crate) fn note_event(&mut self, event: Event, keyspace: KeyspaceId, key: &[u8]) {
        self.events.push((event, keyspace, key.into()));
    }

    /// Writes the overlay as one batch, and sends the notifications.
    pub(crate) async fn write_out(
        &mut self,
        store: &Store,
        options: &WriteOptions,
        client: ClientId,
        tally: &mut Tally,
    ) -> Result<()> {
        if !self.entries.is_empty() {
            let keys = self.entries.iter().map(|entry| (entry.keyspace, &*entry.key));
            let _under_way = store.stripes.write_batch(keys);
            let mut batch = EditBatch::new();
            for entry in &self.entries {
                let PendingWrite { keyspace, ref key, expire_at, .. } = *entry;
                match (&entry.edit, &entry.value) {
                    (Some(pending), _) => {
                        _ = batch.edit(keyspace, key, pending.edit.splices(), expire_at)
                    }
                    (None, Some(value)) => _ = batch.writes.put(keyspace, key, value, expire_at),
                    (None, None) => _ = batch.writes.delete(keyspace, key),
                }
                // Touch the watches first: even if the write fails, it may have taken effect.
                store.stripes.touch(entry.keyspace, &entry.key);
            }
            // The overlay has edits only if the engine takes them.
            let written = match store.engine().as_edit_batches().filter(|_| batch.edits().len() > 0)
            {
                Some(batches) => batches.write_edits(&batch, options).await?,
                None => store.engine().write(&batch.writes, options).await?,
            };
            tally.join(written.ticket);
            for entry in self.entries.drain(..) {
                store.tell_modified(entry.keyspace, &entry.key, client);
                if let Some(at) = entry.expire_at {
                    store.expiry_schedule.note_database(entry.keyspace);
                    if store.keeps_deadlines() {
                        store.keep_deadline(entry.keyspace, &entry.key, at);
                    }
                }
            }
            self.places.clear();
        }
        for (event, keyspace, key) in self.events.drain(..) {
            store.tell_event(event, keyspace, &key);
        }
        Ok(())
    }
}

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
    pub(crate) overlay: Overlay,
    /// `None` uses the store's durability.
    pub(crate) durability: Option<Durability>,
    locked: Claim<'s>,
    /// Keys that were locked after the beginning.
    added: HashMap<KeyName, Claim<'s>>,
}

impl<'s> Transaction<'s> {
    /// Locks the keys that the transaction may read and write. Waits while another transaction
    /// holds one of them.
    pub async fn begin(store: &'s Store, keys: KeySet) -> Self {
        Self::over(store, store.stripes.claim(keys.claimed).await)
    }

    /// Locks the keys that the transaction may read and write. `None` if another transaction holds
    /// one of them.
    pub async fn try_begin(store: &'s Store, keys: KeySet) -> Option<Self> {
        Some(Self::over(store, store.stripes.try_claim(keys.claimed).await?))
    }

    fn over(store: &'s Store, locked: Claim<'s>) -> Self {
        Self { store, overlay: Overlay::default(), durability: None, locked, added: HashMap::new() }
    }

    /// This transaction, but its writes are durable at `level` instead of the store's.
    #[must_use]
    pub fn with_durability(mut self, level: Durability) -> Self {
        self.durability = Some(level);
        self
    }

    /// Whether the transaction may read and write a key.
    pub fn covers(&self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        let name = KeyName::new(keyspace, key);
        self.locked.covers(&name) || self.added.contains_key(&name)
    }

    /// Locks one more key. Returns `false` if another transaction holds it, because waiting with
    /// keys locked could end in a deadlock.
    pub async fn try_cover(&mut self, keyspace: KeyspaceId, key: &[u8]) -> bool {
        if self.covers(keyspace, key) {
            return true;
        }
        let name = KeyName::new(keyspace, key);
        let claim = self.store.stripes.try_claim(Claimed::of(vec![name.clone()])).await;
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
    pub async fn commit(mut self, client: ClientId, tally: &mut Tally) -> Result<()> {
        self.publish(client, tally).await
    }

    /// Like [`commit`](Self::commit), but the keys stay locked until the transaction is dropped.
    ///
    /// # Errors
    /// Those of [`commit`](Self::commit).
    pub async fn publish(&mut self, client: ClientId, tally: &mut Tally) -> Result<()> {
        let options = self.store.write_options(self.durability);
        self.overlay.write_out(self.store, &options, client, tally).await
    }
}
