//! [`Tracking`]: which clients may cache which keys, and their invalidation (CLIENT TRACKING).
//!
//! # Order
//! A key is recorded for a client before the command that reads it runs. A change is sent after it
//! can be read. So a client that read the old value always gets the invalidation, at the latest
//! right after its reply.
//!
//! # Bounds
//! The table holds at most `tracking-table-max-keys` keys, and its allowance of memory. Beyond that,
//! keys are dropped and their clients get an invalidation.
//!
//! Lock order: `tracking`, then a shard of the table. Otherwise `tracking`, a shard, `clients` and
//! `prefixes` are not locked together. Under each of them only the leaves of a client are locked.

mod prefixes;

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicUsize, Ordering, fence};
use std::sync::{Arc, Mutex};

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::WriteStamp;
use ferrokit_work::Allowance;

use self::prefixes::Prefixes;
use super::client::{Client, ClientFlags, Recipient};
use super::push::Invalidation;
use super::table::ClientTable;
use crate::configuration::settings::Settings;
use crate::system::lock;

/// Shards of the table; a power of two.
const SHARDS: usize = 64;
/// The most memory of the tables of all tenants, whatever the budget.
pub(crate) const TABLE_BYTES_MAX: usize = 512 << 20;
/// A reader of a key, in a list that may be half empty.
const READER_BYTES: usize = 16;
/// From so many readers of a key on, those that have left are dropped whenever their number doubles.
const PRUNED_READERS_MIN: usize = 8;
/// Keys that are dropped at a time when there are too many.
const FORGOTTEN_AT_ONCE: usize = 100;
const GIVEN_UP_AT_ONCE: usize = 4096;

/// Which keys are tracked for a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Choice {
    /// All keys that it reads.
    #[default]
    All,
    /// Only keys of a command after CLIENT CACHING YES (OPTIN).
    In,
    /// All keys but those of a command after CLIENT CACHING NO (OPTOUT).
    Out,
}

/// What CLIENT TRACKING set for a session.
#[derive(Debug, Default)]
pub struct Options {
    pub(crate) choice: Choice,
    /// CLIENT CACHING was given for the next command.
    pub(crate) is_caching_given: bool,
    /// The prefixes in broadcast mode.
    pub prefixes: BTreeSet<Vec<u8>>,
    /// Keys that the running transaction read after it had written them.
    pub(crate) own_reads: Vec<OwnRead>,
}

/// A key that a transaction read after writing it. The commit of the transaction publishes that
/// write. It must not count as a change of what was read.
#[derive(Debug)]
pub(crate) struct OwnRead {
    pub keyspace: KeyspaceId,
    pub key: Box<[u8]>,
    /// The write that was read.
    pub stamp: WriteStamp,
}

impl Options {
    /// Whether the keys of the current command are tracked.
    pub(crate) fn wants_keys(&self) -> bool {
        match self.choice {
            Choice::All => true,
            Choice::In => self.is_caching_given,
            Choice::Out => !self.is_caching_given,
        }
    }
}

/// The clients that may cache a key, by their ids.
type Readers = Vec<u64>;
type Shard = Mutex<HashMap<Box<[u8]>, Readers>>;

/// The keys that clients may have cached.
pub struct Tracking {
    shards: Box<[Shard]>,
    hasher: RandomState,
    keys: AtomicUsize,
    /// Pairs of a key and a client.
    items: AtomicUsize,
    memory: Allowance,
    prefixes: Prefixes,
    /// All clients with tracking on, in either mode.
    tracking: Mutex<HashMap<u64, Arc<Client>>>,
    clients: Arc<ClientTable>,
    settings: Arc<Settings>,
}

/// The estimated size of a key in the table.
fn entry_bytes(key: &[u8]) -> usize {
    key.len() + 112
}

impl Tracking {
    pub fn new(clients: Arc<ClientTable>, settings: Arc<Settings>, memory: Allowance) -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            hasher: RandomState::new(),
            keys: AtomicUsize::new(0),
            items: AtomicUsize::new(0),
            memory,
            prefixes: Prefixes::default(),
            tracking: Mutex::default(),
            clients,
            settings,
        }
    }

    /// Adds a client with tracking on.
    pub fn add(&self, client: &Arc<Client>) {
        lock(&self.tracking).insert(client.id, Arc::clone(client));
    }

    /// Removes a client. Its keys stay in the table until they change or are dropped. When no
    /// client tracks any more the table is emptied, since changes are no longer reported to it.
    pub fn remove(&self, client: &Client) {
        let mut tracking = lock(&self.tracking);
        if tracking.remove(&client.id).is_some() && tracking.is_empty() {
            // A client that turns tracking on meanwhile waits for the lock, so none of its keys is
            // lost.
            self.forget_all();
        }
        drop(tracking);
        self.prefixes.remove(client);
    }

    /// Subscribes a client to changes of all keys that begin with `prefix`.
    pub(crate) fn broadcast(&self, prefix: &[u8], client: &Arc<Client>) {
        self.prefixes.add(prefix, client);
    }

    /// How many clients have tracking on.
    pub(crate) fn clients(&self) -> usize {
        lock(&self.tracking).len()
    }

    pub fn keys(&self) -> usize {
        self.keys.load(Ordering::Relaxed)
    }

    pub fn items(&self) -> usize {
        self.items.load(Ordering::Relaxed)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.memory.bytes()
    }

    pub fn prefixes(&self) -> usize {
        self.prefixes.count()
    }

    fn shard_of(&self, key: &[u8]) -> usize {
        self.hasher.hash_one(key) as usize % SHARDS
    }

    /// Records that a client is about to read a key.
    pub(crate) fn remember(&self, key: &[u8], client: u64) {
        let shard = self.shard_of(key);
        let mut count = 1;
        {
            let mut table = lock(&self.shards[shard]);
            match table.get_mut(key) {
                Some(readers) if readers.contains(&client) => return,
                Some(readers) => {
                    readers.push(client);
                    count = readers.len();
                }
                None => {
                    table.insert(key.into(), vec![client]);
                    self.keys.fetch_add(1, Ordering::Relaxed);
                    self.memory.add(entry_bytes(key));
                }
            }
            self.items.fetch_add(1, Ordering::Relaxed);
            self.memory.add(READER_BYTES);
        }
        if count >= PRUNED_READERS_MIN && count.is_power_of_two() {
            self.prune_readers(key, shard);
        }
        // The fence comes before the read. A change that the read does not see will find the key in
        // the table.
        fence(Ordering::SeqCst);
        if self.has_too_many() {
            // Another shard comes first, to spare the key that was just added.
            self.forget_some((shard + 1) % SHARDS, FORGOTTEN_AT_ONCE);
        }
    }

    fn prune_readers(&self, key: &[u8], shard: usize) {
        let tracking = lock(&self.tracking);
        if let Some(readers) = lock(&self.shards[shard]).get_mut(key) {
            self.forget_items(readers.extract_if(.., |id| !tracking.contains_key(id)).count());
        }
    }

    fn forget_items(&self, count: usize) {
        self.items.fetch_sub(count, Ordering::Relaxed);
        self.memory.subtract(count * READER_BYTES);
    }

    fn has_too_many(&self) -> bool {
        let max = usize::try_from(self.settings.tracking_table_max_keys.get()).unwrap_or(0);
        (max > 0 && self.keys() > max) || !self.memory.has_room_for(0)
    }

    /// Drops keys while there are too many, at most `count`, beginning with the shard `first`.
    fn forget_some(&self, first: usize, count: usize) {
        let mut left = count;
        for shard in (first..SHARDS).chain(0..first) {
            while left > 0 && self.has_too_many() {
                let key = lock(&self.shards[shard]).keys().next().cloned();
                let Some(key) = key else { break };
                self.invalidate(&key, None);
                left -= 1;
            }
        }
    }

    /// Enforces the bounds after they were lowered.
    pub(crate) fn keep_bounds(&self) {
        if self.has_too_many() {
            self.forget_some(0, usize::MAX);
        }
    }

    /// Gives up some of the memory that other tenants have come to need.
    pub(crate) fn give_way(&self) {
        self.forget_some(0, GIVEN_UP_AT_ONCE);
    }

    /// Handles the change of a key by a client, or by the server itself, which is 0.
    /// [`flush`](Self::flush) must follow.
    pub(crate) fn modified(&self, key: &[u8], by: u64) {
        let is_much = self.prefixes.note(key, by);
        self.invalidate(key, Some(by));
        if is_much || by == 0 {
            self.flush();
        }
    }

    /// Sends the collected changes to clients in broadcast mode. It is called at the end of each
    /// command.
    #[inline]
    pub fn flush(&self) {
        if self.prefixes.has_notes() {
            self.prefixes.flush(|client, push| self.send(client, push));
        }
    }

    /// Drops a key and sends invalidations to its readers. `by` is the client that changed the key,
    /// if that is the reason.
    fn invalidate(&self, key: &[u8], by: Option<u64>) {
        let spared =
            by.filter(|id| self.tracker(*id).is_some_and(|it| it.is(ClientFlags::NO_LOOP)));
        let readers = self.take_readers(key, spared);
        if readers.is_empty() {
            return;
        }
        let push = Invalidation::of(&[key]);
        for client in readers.into_iter().filter_map(|id| self.tracker(id)) {
            if !client.is(ClientFlags::BROADCAST) {
                self.send(&client, &push);
            }
        }
    }

    /// Removes the readers of a key from the table, except `spared`. That client gets no
    /// invalidation for its own write. It may have read that write in the same transaction, and
    /// must hear of the next change.
    fn take_readers(&self, key: &[u8], spared: Option<u64>) -> Readers {
        let mut table = lock(&self.shards[self.shard_of(key)]);
        let Some(readers) = table.get_mut(key) else { return Vec::new() };
        let (kept, taken): (Readers, Readers) =
            readers.drain(..).partition(|id| Some(*id) == spared);
        *readers = kept;
        if readers.is_empty() {
            table.remove(key);
            self.keys.fetch_sub(1, Ordering::Relaxed);
            self.memory.subtract(entry_bytes(key));
        }
        self.forget_items(taken.len());
        taken
    }

    fn tracker(&self, id: u64) -> Option<Arc<Client>> {
        lock(&self.tracking).get(&id).cloned()
    }

    /// Handles the removal of all keys.
    pub(crate) fn flushed(&self) {
        self.forget_all();
        let all: Vec<Arc<Client>> = lock(&self.tracking).values().cloned().collect();
        let push = Invalidation::of_all();
        all.iter().for_each(|client| self.send(client, &push));
    }

    /// Empties the table.
    fn forget_all(&self) {
        for shard in &self.shards {
            let table = std::mem::take(&mut *lock(shard));
            let items = table.values().map(Vec::len).sum();
            let bytes = table.keys().map(|key| entry_bytes(key)).sum();
            self.keys.fetch_sub(table.len(), Ordering::Relaxed);
            self.forget_items(items);
            self.memory.subtract(bytes);
        }
    }

    /// Sends an invalidation to a client, or to the client that it is redirected to.
    fn send(&self, client: &Arc<Client>, push: &Invalidation) {
        let to = client.redirect();
        if to <= 0 {
            return client.push_invalidation(push, Recipient::Reader);
        }
        match self.clients.by_id(to.unsigned_abs()) {
            Some(other) => other.push_invalidation(push, Recipient::Redirected),
            None => {
                client.add_flags(ClientFlags::BROKEN_REDIRECT);
                client.push_broken_redirect(to);
            }
        }
    }
}

#[cfg(test)]
mod tests;
