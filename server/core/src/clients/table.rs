//! [`ClientTable`]: the table of all connections, for CLIENT LIST, housekeeping and shutdown.
//!
//! Lock order: a shard of the table, then the leaves of one client.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use super::address::Address;
use super::client::{Client, ClientFlags, Ending, Endpoints};
use super::memory::ClientMemory;
use crate::configuration::settings::Settings;
use crate::system::lock;

/// So many connections may come by `admin-port` although there is no room.
const ADMIN_RESERVE: usize = 16;

/// The connections that a worker has accepted, by their ids.
type Shard = Mutex<HashMap<u64, Arc<Client>>>;

/// All connections, in one shard per worker.
pub struct ClientTable {
    shards: Box<[Shard]>,
    count: AtomicUsize,
    /// How many of them have come by `admin-port`.
    admin_count: AtomicUsize,
    /// Notified when the last connection has ended.
    emptied: Notify,
    last_id: AtomicU64,
    limit: AtomicUsize,
    pub(crate) memory: ClientMemory,
    pub settings: Arc<Settings>,
    /// No client may have more unsent output than this.
    output_bound: usize,
}

impl ClientTable {
    pub fn new(workers: usize, settings: Arc<Settings>, output_bound: usize) -> Self {
        let limit = usize::try_from(settings.maxclients.get()).unwrap_or(usize::MAX);
        Self {
            shards: (0..workers).map(|_| Mutex::default()).collect(),
            count: AtomicUsize::new(0),
            admin_count: AtomicUsize::new(0),
            emptied: Notify::new(),
            last_id: AtomicU64::new(0),
            limit: AtomicUsize::new(limit),
            memory: ClientMemory::default(),
            settings,
            output_bound,
        }
    }

    pub fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    pub fn limit(&self) -> usize {
        self.limit.load(Ordering::Relaxed)
    }

    /// Changes how many connections are admitted. Existing ones stay.
    pub(crate) fn set_limit(&self, limit: usize) {
        self.limit.store(limit, Ordering::Relaxed);
    }

    /// Adds a connection of a worker. Returns `None` if there are as many as allowed.
    pub fn connect(&self, worker: usize, ends: Endpoints, now: u64) -> Option<Arc<Client>> {
        let has_room = self.count.fetch_add(1, Ordering::Relaxed) < self.limit();
        let has_reserve =
            self.is_admin(&ends.local) && self.admin_count.load(Ordering::Relaxed) < ADMIN_RESERVE;
        if !has_room && !has_reserve {
            self.count_down();
            return None;
        }
        Some(self.insert(worker, ends, now))
    }

    fn is_admin(&self, local: &Address) -> bool {
        let admin_port = self.settings.admin_port.get();
        matches!(local, Address::Tcp(local) if i64::from(local.port()) == admin_port)
    }

    /// Adds the link to the primary, as a connection of the first worker.
    pub fn connect_beyond_limit(&self, ends: Endpoints, now: u64) -> Arc<Client> {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.insert(0, ends, now)
    }

    fn insert(&self, worker: usize, ends: Endpoints, now: u64) -> Arc<Client> {
        if self.is_admin(&ends.local) {
            self.admin_count.fetch_add(1, Ordering::Relaxed);
        }
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let client =
            Arc::new(Client::new(id, ends, now, Arc::clone(&self.settings), self.output_bound));
        lock(&self.shards[worker]).insert(id, Arc::clone(&client));
        client
    }

    pub fn disconnect(&self, worker: usize, client: &Client) {
        if self.is_admin(&client.local) {
            self.admin_count.fetch_sub(1, Ordering::Relaxed);
        }
        self.remove(worker, client);
    }

    fn remove(&self, worker: usize, client: &Client) {
        lock(&self.shards[worker]).remove(&client.id);
        self.memory.forget(client);
        self.count_down();
    }

    /// Lists a connection of the server in the table of its tenant too. Returns `false` if that has as
    /// many as allowed.
    pub fn join(&self, client: &Arc<Client>) -> bool {
        let one_more = |count| (count < self.limit()).then_some(count + 1);
        let has_room =
            self.count.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more).is_ok();
        if has_room {
            lock(&self.shards[0]).insert(client.id, Arc::clone(client));
        }
        has_room
    }

    /// Undoes [`join`](Self::join).
    pub(crate) fn leave(&self, client: &Client) {
        self.remove(0, client);
    }

    fn count_down(&self) {
        if self.count.fetch_sub(1, Ordering::Relaxed) == 1 {
            self.emptied.notify_waiters();
        }
    }

    /// Completes when there is no connection.
    pub(crate) async fn all_gone(&self) {
        loop {
            let emptied = self.emptied.notified();
            if self.count() == 0 {
                return;
            }
            emptied.await;
        }
    }

    /// How many connections have a flag.
    pub(crate) fn count_with(&self, flag: ClientFlags) -> usize {
        let count = |shard: &Shard| lock(shard).values().filter(|it| it.is(flag)).count();
        self.shards.iter().map(count).sum()
    }

    /// The largest input and the largest output that any connection has waiting.
    pub(crate) fn largest_buffers(&self) -> (usize, usize) {
        let of = |size: &AtomicUsize| size.load(Ordering::Relaxed);
        let mut largest = (0, 0);
        for shard in &self.shards {
            for client in lock(shard).values() {
                largest.0 = largest.0.max(of(&client.sizes.input));
                largest.1 = largest.1.max(of(&client.sizes.unsent));
            }
        }
        largest
    }

    /// Visits the connections that one worker has accepted.
    pub(crate) fn for_each_of(&self, worker: usize, mut visit: impl FnMut(&Client)) {
        lock(&self.shards[worker]).values().for_each(|client| visit(client));
    }

    /// The connection with that id, unless it is ending.
    pub(crate) fn by_id(&self, id: u64) -> Option<Arc<Client>> {
        let found = self.shards.iter().find_map(|shard| lock(shard).get(&id).cloned());
        found.filter(|client| client.ending() != Ending::Cut && !client.is(ClientFlags::CLOSING))
    }

    /// All connections, by age.
    pub fn all(&self) -> Vec<Arc<Client>> {
        let mut all = Vec::new();
        for shard in &self.shards {
            all.extend(lock(shard).values().cloned());
        }
        all.sort_unstable_by_key(|client| client.id);
        all
    }
}
