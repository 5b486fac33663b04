//! [`ClientMemory`]: the memory that all clients use together, and its limit (`maxmemory-clients`).
//!
//! A client that uses little memory counts with a fixed size. A *heavy* client is counted in whole
//! pages whenever its connection has run or waits. It uses memory for partial requests, unread
//! replies, queued commands, watches or subscriptions. At the limit the heaviest clients of the
//! heaviest tenant are disconnected first.
//!
//! Lock order: `heavy`, then the leaves of a client.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use super::client::{Client, ClientFlags, Ending};
use super::table::ClientTable;
use crate::configuration::settings::Settings;
use crate::system::lock;

/// The approximate size of an idle connection, as the crowd test measures it.
const IDLE_BYTES: usize = 2 << 10;
/// A client that uses at least this much is heavy.
const HEAVY_BYTES: usize = 16 << 10;
const PAGE_BYTES: usize = 4 << 10;
/// With a lower limit no client could connect.
const LIMIT_BYTES_MIN: usize = 128 << 10;

/// The memory of all clients.
#[derive(Default)]
pub(crate) struct ClientMemory {
    heavy_bytes: AtomicUsize,
    heavy: Mutex<HashMap<u64, Arc<Client>>>,
    evicted: AtomicU64,
    /// The last second in which no client was left to disconnect, plus one.
    in_vain_at: AtomicU64,
}

impl ClientMemory {
    /// Updates what a client uses.
    #[inline]
    pub(crate) fn count(&self, client: &Arc<Client>) {
        let bytes = counted_bytes(client.held_bytes());
        if bytes != client.sizes.counted.load(Ordering::Relaxed) {
            self.recount(client, bytes);
        }
    }

    #[cold]
    fn recount(&self, client: &Arc<Client>, bytes: usize) {
        let mut heavy = lock(&self.heavy);
        if client.ending() == Ending::Cut {
            return;
        }
        let before = client.sizes.counted.swap(bytes, Ordering::Relaxed);
        self.heavy_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.heavy_bytes.fetch_sub(before, Ordering::Relaxed);
        if bytes == 0 {
            heavy.remove(&client.id);
        } else if before == 0 {
            heavy.insert(client.id, Arc::clone(client));
        }
    }

    /// Removes a client from the sum.
    pub(crate) fn forget(&self, client: &Client) {
        let mut heavy = lock(&self.heavy);
        if heavy.remove(&client.id).is_some() {
            let before = client.sizes.counted.swap(0, Ordering::Relaxed);
            self.heavy_bytes.fetch_sub(before, Ordering::Relaxed);
        }
    }

    /// Clients that were disconnected because of the limit.
    pub(crate) fn evicted(&self) -> u64 {
        self.evicted.load(Ordering::Relaxed)
    }

    /// The heavy clients in the order of their eviction. Each is the heaviest of the tenant whose
    /// clients then hold most, so that many small ones do not cost another tenant its one.
    fn heaviest_first(&self) -> Vec<Arc<Client>> {
        let weighed = |it: &Arc<Client>| (it.sizes.counted.load(Ordering::Relaxed), Arc::clone(it));
        let mut clients = Vec::from_iter(lock(&self.heavy).values().map(weighed));
        clients.sort_by_key(|(bytes, _)| *bytes);
        let mut of_tenants = HashMap::new();
        for (bytes, client) in &mut clients {
            let tenant = client.work.share().map(|share| Arc::as_ptr(&share));
            let with_lighter_ones = of_tenants.entry(tenant).or_insert(0);
            *with_lighter_ones += *bytes;
            *bytes = *with_lighter_ones;
        }
        clients.sort_by_key(|(bytes, _)| Reverse(*bytes));
        clients.into_iter().map(|(_, client)| client).collect()
    }
}

fn counted_bytes(held: usize) -> usize {
    if held < HEAVY_BYTES { 0 } else { held.next_multiple_of(PAGE_BYTES) }
}

impl ClientTable {
    /// The approximate memory of all connections.
    pub fn memory_bytes(&self) -> usize {
        self.memory.heavy_bytes.load(Ordering::Relaxed) + self.count() * IDLE_BYTES
    }

    /// The part of that for which they have no reservations.
    pub(crate) fn unreserved_bytes(&self) -> usize {
        let unreserved = |client: &Arc<Client>| {
            client.sizes.counted.load(Ordering::Relaxed).saturating_sub(client.work.held_bytes())
        };
        lock(&self.memory.heavy).values().map(unreserved).sum::<usize>() + self.count() * IDLE_BYTES
    }
}

impl Settings {
    /// The limit for all clients together, if there is one.
    pub(crate) fn client_memory_limit(&self) -> Option<usize> {
        let limit = self.maxmemory_clients.bytes_of(self.maxmemory.get())?;
        Some(usize::try_from(limit).unwrap_or(usize::MAX).max(LIMIT_BYTES_MIN))
    }
}

impl ClientTable {
    /// Updates what a client uses. If all clients together exceed the limit, the heaviest are cut
    /// off.
    #[inline]
    pub(crate) fn count_memory(&self, client: &Arc<Client>, now: u64) {
        self.memory.count(client);
        if self.settings.maxmemory_clients.is_set() {
            self.keep_memory_limit(now);
        }
    }

    /// Cuts off the heaviest clients until the limit is kept. `now` is the uptime in seconds.
    pub(crate) fn keep_memory_limit(&self, now: u64) {
        let Some(limit) = self.settings.client_memory_limit() else { return };
        if self.memory_bytes() >= limit {
            self.evict_clients(limit, now);
        }
    }

    #[cold]
    fn evict_clients(&self, limit: usize, now: u64) {
        let memory = &self.memory;
        let second = now + 1;
        if memory.in_vain_at.load(Ordering::Relaxed) == second {
            return;
        }
        let may_go = |client: &Arc<Client>| {
            !client.is(ClientFlags::NO_EVICT) && client.ending() != Ending::Cut
        };
        for client in memory.heaviest_first().iter().filter(|client| may_go(client)) {
            if self.memory_bytes() < limit {
                return;
            }
            self.evict_client(client);
        }
        // No heavy client is left. Light clients count alike, so the oldest are cut off first.
        let mut excess = self.memory_bytes().saturating_sub(limit);
        for client in self.all().iter().filter(|client| may_go(client)) {
            if excess < IDLE_BYTES {
                return;
            }
            excess -= IDLE_BYTES;
            self.evict_client(client);
        }
        memory.in_vain_at.store(second, Ordering::Relaxed);
        tracing::warn!("clients are beyond maxmemory-clients, and none may be cut off");
    }

    fn evict_client(&self, client: &Client) {
        let held = client.held_bytes();
        tracing::info!(client = %client.peer, held, "cut off: clients are beyond maxmemory-clients");
        self.memory.forget(client);
        self.memory.evicted.fetch_add(1, Ordering::Relaxed);
        client.end(Ending::Cut);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_sizes_count_as_zero_and_others_round_up_to_pages() {
        assert_eq!(counted_bytes(HEAVY_BYTES - 1), 0);
        assert_eq!(counted_bytes(HEAVY_BYTES), HEAVY_BYTES);
        assert_eq!(counted_bytes(HEAVY_BYTES + 1), HEAVY_BYTES + PAGE_BYTES);
    }
}
