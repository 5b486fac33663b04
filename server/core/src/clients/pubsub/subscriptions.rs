//! [`Subscriptions`]: the subscriptions of one client.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_work::{Purpose, Reservation, Stop};

use super::channel::Channel;
use super::{PubSub, reckoned_bytes};
use crate::clients::client::{Client, ClientFlags};

/// A kind of subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Channel,
    Pattern,
    ShardChannel,
}

impl Kind {
    const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::ShardChannel];
}

/// The tables grow by doubling.
const RESERVED_PER_BYTE: usize = 2;

/// A client's subscriptions. Dropping it removes them all.
pub struct Subscriptions {
    table: Arc<PubSub>,
    client: Arc<Client>,
    by_kind: [HashMap<Arc<[u8]>, Arc<Channel>>; 3],
    bytes: usize,
    memory: Reservation,
}

impl Subscriptions {
    pub fn new(table: Arc<PubSub>, client: Arc<Client>) -> Self {
        let memory = Reservation::default();
        Self { table, client, by_kind: Default::default(), bytes: 0, memory }
    }

    /// Reserves the memory of further subscriptions.
    pub(crate) fn reserve<'n>(
        &mut self,
        names: impl Iterator<Item = &'n [u8]>,
    ) -> Result<(), Stop> {
        let bytes = self.bytes + names.map(reckoned_bytes).sum::<usize>();
        self.memory.try_cover(Purpose::Interests, RESERVED_PER_BYTE * bytes)
    }

    /// Subscribes. Returns false at the server's limit.
    pub fn subscribe(&mut self, kind: Kind, name: &[u8]) -> bool {
        let set = &mut self.by_kind[kind as usize];
        if set.contains_key(name) {
            return true;
        }
        let Some(channel) = self.table.subscribe(kind, name, &self.client) else {
            return false;
        };
        set.insert(Arc::clone(channel.name()), channel);
        self.bytes += reckoned_bytes(name);
        self.publish_counts();
        true
    }

    /// Unsubscribes. Afterwards no message of the channel is sent to the client.
    pub(crate) fn unsubscribe(&mut self, kind: Kind, name: &[u8]) {
        if let Some(channel) = self.by_kind[kind as usize].remove(name) {
            self.table.unsubscribe(kind, &channel, &self.client);
            self.bytes -= reckoned_bytes(name);
            self.memory.shrink_to(RESERVED_PER_BYTE * self.bytes);
            self.publish_counts();
        }
    }

    /// Drops the shard channels that the server has closed. Returns whether there were any.
    pub(crate) fn forget_closed(&mut self) -> bool {
        let open = self.client.subscriptions[Kind::ShardChannel as usize].load(Ordering::Relaxed);
        if open as usize == self.len(Kind::ShardChannel) {
            return false;
        }
        let channels = self.by_kind[Kind::ShardChannel as usize].values();
        let closed: Vec<_> =
            channels.filter(|it| it.is_closed()).map(|it| Arc::clone(it.name())).collect();
        closed.iter().for_each(|name| self.unsubscribe(Kind::ShardChannel, name));
        !closed.is_empty()
    }

    /// The estimated size of the subscriptions.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The names of a kind.
    pub(crate) fn names(&self, kind: Kind) -> Vec<Vec<u8>> {
        self.by_kind[kind as usize].keys().map(|name| name.to_vec()).collect()
    }

    /// The number of subscriptions that a reply shows: channels and patterns are counted together.
    pub(crate) fn count_with(&self, kind: Kind) -> usize {
        match kind {
            Kind::ShardChannel => self.len(Kind::ShardChannel),
            Kind::Channel | Kind::Pattern => self.len(Kind::Channel) + self.len(Kind::Pattern),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.by_kind.iter().all(HashMap::is_empty)
    }

    fn len(&self, kind: Kind) -> usize {
        self.by_kind[kind as usize].len()
    }

    /// Publishes the counts for CLIENT LIST.
    fn publish_counts(&self) {
        for (counter, kind) in self.client.subscriptions.iter().zip(Kind::ALL) {
            counter.store(u32::try_from(self.len(kind)).unwrap_or(u32::MAX), Ordering::Relaxed);
        }
        self.client.set_flag(ClientFlags::PUBSUB, !self.is_empty());
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        for kind in Kind::ALL {
            for (_, channel) in self.by_kind[kind as usize].drain() {
                self.table.unsubscribe(kind, &channel, &self.client);
            }
        }
        self.publish_counts();
    }
}
