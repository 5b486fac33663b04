//! [`PubSub`]: the subscriptions to channels and patterns, and the delivery of messages.
//!
//! # Threads
//! Any worker subscribes its clients and publishes to all. Publishing locks a shard of the table
//! for the look-up. It then locks the channel while the message is appended to the outboxes. So
//! messages of one channel reach all subscribers in the same order, and channels do not wait for
//! each other. Patterns are matched on a snapshot of their table.
//!
//! Lock order: no lock of the table is held while a channel is locked. Under a channel's lock only
//! the leaves of its clients are locked.
//!
//! # Bounds
//! All subscriptions together use at most [`subscription_bytes`](crate::configuration::config::Limits), estimated as
//! [`SUBSCRIPTION_BYTES`] and the name for each. Beyond that, subscribing is refused.

mod channel;
mod subscriptions;

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};

use ferrokit_redis::glob;

use self::channel::Channel;
use super::client::Client;
use super::push::Push;
use crate::access::selector::Topic;
use crate::system::lock;

pub use subscriptions::{Kind, Subscriptions};

/// The estimated size of a subscription without its name, in both tables.
const SUBSCRIPTION_BYTES: usize = 200;

const fn reckoned_bytes(name: &[u8]) -> usize {
    SUBSCRIPTION_BYTES + name.len()
}

/// Shards of a table of channels; a power of two.
const SHARDS: usize = 64;

/// Channels, or patterns, by their names.
type ByName = HashMap<Arc<[u8]>, Arc<Channel>>;

/// The channels of a kind that have subscribers.
struct Channels {
    shards: Box<[Mutex<ByName>]>,
    hasher: RandomState,
}

impl Default for Channels {
    fn default() -> Self {
        let shards = (0..SHARDS).map(|_| Mutex::default()).collect();
        Self { shards, hasher: RandomState::new() }
    }
}

impl Channels {
    fn shard(&self, name: &[u8]) -> &Mutex<ByName> {
        &self.shards[self.hasher.hash_one(name) as usize % SHARDS]
    }

    fn get(&self, name: &[u8]) -> Option<Arc<Channel>> {
        lock(self.shard(name)).get(name).cloned()
    }

    /// Adds a subscriber, and creates the channel if necessary.
    fn subscribe(&self, name: &[u8], client: &Arc<Client>) -> Arc<Channel> {
        loop {
            let channel = {
                let mut shard = lock(self.shard(name));
                match shard.get(name).filter(|channel| !channel.is_closed()) {
                    Some(channel) => Arc::clone(channel),
                    None => {
                        let channel = Arc::new(Channel::new(name));
                        shard.insert(Arc::clone(channel.name()), Arc::clone(&channel));
                        channel
                    }
                }
            };
            // The channel may have been closed and removed from the table meanwhile.
            if channel.add(client) {
                return channel;
            }
        }
    }

    /// Removes a subscriber. The channel goes with its last one.
    fn unsubscribe(&self, channel: &Arc<Channel>, client: &Client) {
        if !channel.remove(client) {
            return;
        }
        let mut shard = lock(self.shard(channel.name()));
        if shard.get(channel.name()).is_some_and(|known| Arc::ptr_eq(known, channel)) {
            shard.remove(channel.name());
        }
    }

    /// The names that match.
    fn names(&self, pattern: Option<&[u8]>) -> Vec<Arc<[u8]>> {
        let is_asked = |name: &[u8]| pattern.is_none_or(|pattern| glob::matches(pattern, name));
        let mut names = Vec::new();
        for shard in &self.shards {
            let open = lock(shard).values().filter(|it| it.len() > 0).cloned().collect::<Vec<_>>();
            names.extend(
                open.iter().filter(|it| is_asked(it.name())).map(|it| Arc::clone(it.name())),
            );
        }
        names
    }

    fn all(&self) -> Vec<Arc<Channel>> {
        let of_shard = |shard| lock::<ByName>(shard).values().cloned().collect::<Vec<_>>();
        self.shards.iter().flat_map(of_shard).collect()
    }

    fn count(&self) -> usize {
        self.shards.iter().map(|shard| lock(shard).len()).sum()
    }

    fn subscribers(&self, name: &[u8]) -> usize {
        self.get(name).map_or(0, |channel| channel.len())
    }
}

/// The patterns that have subscribers, by their text.
type Patterns = BTreeMap<Arc<[u8]>, Arc<Channel>>;

/// Takes each published message to other servers.
pub trait Relay: Send + Sync {
    fn relay(&self, kind: Kind, channel: &[u8], text: &[u8]);
}

/// The subscriptions of a server.
#[derive(Default)]
pub struct PubSub {
    channels: Channels,
    shard_channels: Channels,
    patterns: RwLock<Arc<Patterns>>,
    /// The estimated size of all subscriptions.
    bytes: AtomicUsize,
    limit_bytes: usize,
    relay: OnceLock<Arc<dyn Relay>>,
    /// In a cluster it takes the messages of clients, in place of the relay.
    broadcast: OnceLock<Arc<dyn Relay>>,
    /// It takes the messages of clients, and no events, beside the relay.
    client_relay: OnceLock<Arc<dyn Relay>>,
}

impl PubSub {
    pub fn new(limit_bytes: usize) -> Self {
        Self { limit_bytes, ..Self::default() }
    }

    /// Sets the one relay.
    pub fn relay_to(&self, relay: Arc<dyn Relay>) {
        self.relay.get_or_init(|| relay);
    }

    /// Sets the one relay to servers that publish their own events.
    pub fn relay_clients_to(&self, relay: Arc<dyn Relay>) {
        self.client_relay.get_or_init(|| relay);
    }

    /// Sets the one way to the other servers of a cluster.
    pub fn broadcast_by(&self, broadcast: Arc<dyn Relay>) {
        self.broadcast.get_or_init(|| broadcast);
    }

    /// Sends an event of this server to a channel. Returns how many receive it here.
    pub fn publish(&self, name: &[u8], message: &[u8]) -> usize {
        self.publish_to_replicas_too(Kind::Channel, name, message)
    }

    /// Sends a client's message to a channel or a shard channel. Returns how many receive it here.
    pub(crate) fn publish_as(&self, kind: Kind, name: &[u8], message: &[u8]) -> usize {
        if let Some(relay) = self.client_relay.get() {
            relay.relay(kind, name, message);
        }
        let Some(broadcast) = self.broadcast.get() else {
            return self.publish_to_replicas_too(kind, name, message);
        };
        broadcast.relay(kind, name, message);
        self.deliver(kind, name, message)
    }

    pub(crate) fn publish_to_replicas_too(&self, kind: Kind, name: &[u8], message: &[u8]) -> usize {
        if let Some(relay) = self.relay.get() {
            relay.relay(kind, name, message);
        }
        self.deliver(kind, name, message)
    }

    /// Sends a message to the subscribers here: those of a shard channel, or those of a channel and
    /// of matching patterns. Returns how many there are.
    pub fn deliver(&self, kind: Kind, name: &[u8], message: &[u8]) -> usize {
        // Keyspace events are often on while nobody listens. They should take no locks then.
        if self.bytes.load(Ordering::Relaxed) == 0 {
            return 0;
        }
        if kind == Kind::ShardChannel {
            let channel = self.shard_channels.get(name);
            return channel.map_or(0, |it| it.send(&Push::of(&[b"smessage", name, message])));
        }
        let channel = self.channels.get(name);
        let mut receivers =
            channel.map_or(0, |it| it.send(&Push::of(&[b"message", name, message])));
        let patterns = self.patterns();
        for (pattern, subscribers) in patterns.iter() {
            if glob::matches(pattern, name) {
                receivers += subscribers.send(&Push::of(&[b"pmessage", pattern, name, message]));
            }
        }
        receivers
    }

    /// Ends the subscriptions to some shard channels, and tells their clients.
    pub fn close_shard_channels(&self, is_gone: impl Fn(&[u8]) -> bool) {
        for channel in self.shard_channels.all().iter().filter(|it| is_gone(it.name())) {
            for client in channel.subscribers() {
                self.shard_channels.unsubscribe(channel, &client);
                let count = &client.subscriptions[Kind::ShardChannel as usize];
                let before =
                    count.try_update(Ordering::Relaxed, Ordering::Relaxed, |it| it.checked_sub(1));
                let left = before.map_or(0, |it| it - 1);
                client.push(&Push::of_end(b"sunsubscribe", channel.name(), left));
            }
        }
    }

    /// How many would receive a message to a channel or a shard channel now.
    pub(crate) fn receivers(&self, kind: Kind, name: &[u8]) -> usize {
        let patterns = self.patterns();
        let matching = patterns
            .iter()
            .filter(|(pattern, _)| kind == Kind::Channel && glob::matches(pattern, name));
        self.subscribers(kind, name)
            + matching.map(|(_, subscribers)| subscribers.len()).sum::<usize>()
    }

    /// The channels, or shard channels, that match and have subscribers.
    pub(crate) fn names(&self, kind: Kind, pattern: Option<&[u8]>) -> Vec<Arc<[u8]>> {
        self.table(kind).map(|table| table.names(pattern)).unwrap_or_default()
    }

    /// How many channels, shard channels or patterns have subscribers.
    pub fn count(&self, kind: Kind) -> usize {
        self.table(kind).map_or_else(|| self.patterns().len(), Channels::count)
    }

    /// How many clients are subscribed to a channel or shard channel.
    pub(crate) fn subscribers(&self, kind: Kind, name: &[u8]) -> usize {
        self.table(kind).map_or(0, |table| table.subscribers(name))
    }

    /// The subscribers of the topics that `is_wanted` picks. A client may come several times.
    pub(crate) fn subscribers_where(
        &self,
        is_wanted: impl Fn(Topic<'_>) -> bool,
    ) -> Vec<Arc<Client>> {
        let mut channels = [self.channels.all(), self.shard_channels.all()].concat();
        channels.retain(|channel| is_wanted(Topic::Channel(channel.name())));
        let patterns = self.patterns();
        let patterns = patterns.values().filter(|it| is_wanted(Topic::Pattern(it.name())));
        channels.iter().chain(patterns).flat_map(|channel| channel.subscribers()).collect()
    }

    fn table(&self, kind: Kind) -> Option<&Channels> {
        match kind {
            Kind::Channel => Some(&self.channels),
            Kind::ShardChannel => Some(&self.shard_channels),
            Kind::Pattern => None,
        }
    }

    fn patterns(&self) -> Arc<Patterns> {
        Arc::clone(&self.patterns.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Adds a subscription. Returns `None` at the limit.
    fn subscribe(&self, kind: Kind, name: &[u8], client: &Arc<Client>) -> Option<Arc<Channel>> {
        let bytes = reckoned_bytes(name);
        if self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > self.limit_bytes {
            self.bytes.fetch_sub(bytes, Ordering::Relaxed);
            return None;
        }
        Some(match self.table(kind) {
            Some(table) => table.subscribe(name, client),
            None => self.subscribe_pattern(name, client),
        })
    }

    fn subscribe_pattern(&self, pattern: &[u8], client: &Arc<Client>) -> Arc<Channel> {
        let mut guard = self.patterns.write().unwrap_or_else(PoisonError::into_inner);
        // This copies the table only while a message is being matched against it.
        let patterns = Arc::make_mut(&mut guard);
        if let Some(known) = patterns.get(pattern)
            && known.add(client)
        {
            return Arc::clone(known);
        }
        let subscribers = Arc::new(Channel::new(pattern));
        subscribers.add(client);
        patterns.insert(Arc::clone(subscribers.name()), Arc::clone(&subscribers));
        subscribers
    }

    /// Removes a subscription.
    fn unsubscribe(&self, kind: Kind, channel: &Arc<Channel>, client: &Client) {
        self.bytes.fetch_sub(reckoned_bytes(channel.name()), Ordering::Relaxed);
        if let Some(table) = self.table(kind) {
            return table.unsubscribe(channel, client);
        }
        if !channel.remove(client) {
            return;
        }
        let mut guard = self.patterns.write().unwrap_or_else(PoisonError::into_inner);
        if guard.get(channel.name()).is_some_and(|known| Arc::ptr_eq(known, channel)) {
            Arc::make_mut(&mut guard).remove(channel.name());
        }
    }
}

#[cfg(test)]
mod tests;
