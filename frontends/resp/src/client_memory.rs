//! [`ClientMemory`]: the memory that all clients use together, and its limit (`maxmemory-clients`).
//!
//! A client that uses little memory counts with a fixed size. A *heavy* client is counted in whole
//! pages whenever its connection has run or waits. It uses memory for partial requests, unread
//! replies, queued commands, watches or subscriptions. At the limit the heaviest clients are
//! disconnected first.
//!
//! Lock order: `heavy`, then the leaves of a client.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use crate::client::{Client, Ending, flag, lock};
use crate::clients::Clients;
use crate::settings::Settings;
use crate::shared::Shared;

/// The approximate size of an idle connection, measured as the README describes.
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

    fn heaviest_first(&self) -> Vec<Arc<Client>> {
        let mut clients: Vec<Arc<Client>> = lock(&self.heavy).values().cloned().collect();
        clients.sort_by_key(|it| Reverse(it.sizes.counted.load(Ordering::Relaxed)));
        clients
    }
}

fn counted_bytes(held: usize) -> usize {
    if held < HEAVY_BYTES { 0 } else { held.next_multiple_of(PAGE_BYTES) }
}

impl Clients {
    /// The approximate memory of all connections.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.memory.heavy_bytes.load(Ordering::Relaxed) + self.count() * IDLE_BYTES
    }
}

impl Settings {
    /// The limit for all clients together, if there is one.
    pub(crate) fn client_memory_limit(&self) -> Option<usize> {
        let limit = self.maxmemory_clients.bytes_of(self.maxmemory.get())?;
        Some(usize::try_from(limit).unwrap_or(usize::MAX).max(LIMIT_BYTES_MIN))
    }
}

impl Shared {
    /// Updates what a client uses. If all clients together exceed the limit, the heaviest are cut
    /// off.
    #[inline]
    pub(crate) fn count_memory(&self, client: &Arc<Client>) {
        self.clients.memory.count(client);
        if self.settings.maxmemory_clients.is_set() {
            self.keep_client_limit();
        }
    }

    /// Cuts off the heaviest clients until the limit is kept.
    pub(crate) fn keep_client_limit(&self) {
        let Some(limit) = self.settings.client_memory_limit() else { return };
        if self.clients.memory_bytes() >= limit {
            self.evict_clients(limit);
        }
    }

    #[cold]
    fn evict_clients(&self, limit: usize) {
        let (memory, second) = (&self.clients.memory, self.uptime() + 1);
        if memory.in_vain_at.load(Ordering::Relaxed) == second {
            return;
        }
        let may_go =
            |client: &Arc<Client>| !client.is(flag::NO_EVICT) && client.ending() != Ending::Cut;
        for client in memory.heaviest_first().iter().filter(|client| may_go(client)) {
            if self.clients.memory_bytes() < limit {
                return;
            }
            self.evict_client(client);
        }
        // No heavy client is left. Light clients count alike, so the oldest are cut off first.
        let mut excess = self.clients.memory_bytes().saturating_sub(limit);
        for client in self.clients.all().iter().filter(|client| may_go(client)) {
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
        self.clients.memory.forget(client);
        self.clients.memory.evicted.fetch_add(1, Ordering::Relaxed);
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
