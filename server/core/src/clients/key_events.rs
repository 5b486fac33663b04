//! [`KeyEvents`]: forwards changes of keys to subscribers and to clients that cache them.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::KeyspaceId;
use ferrokit_protocol::integer::push_integer;
use ferrokit_redis::{ClientId, Event, EventClass, Interest, Observer, Store};

use super::pubsub::PubSub;
use super::tracking::Tracking;
use crate::configuration::settings::Settings;
use crate::configuration::settings::list::ListValue;
use crate::system::lock;

/// `K`: to channels named after keys.
const BY_KEY: u8 = 1;
/// `E`: to channels named after events.
const BY_EVENT: u8 = 2;
/// `S` and `T`: the same, with the fields that an event concerns.
const FIELDS_BY_KEY: u8 = 4;
const FIELDS_BY_EVENT: u8 = 8;
/// `I`: to channels named after a key and one field.
const BY_FIELD: u8 = 16;
/// `V`: to channels named after an event and a key.
const FIELDS_BY_EVENT_AND_KEY: u8 = 32;

/// What the channel of an event has before its key or name.
const PREFIX_BYTES_MAX: usize = "__keyspace@4294967295__:".len();

/// Observes the store, publishes events of keys and invalidates caches.
pub(crate) struct KeyEvents {
    pubsub: Arc<PubSub>,
    tracking: Arc<Tracking>,
    /// The channels that events go to: [`BY_KEY`] and the others.
    channels: AtomicU8,
    changing: Mutex<()>,
}

impl KeyEvents {
    pub(crate) fn new(pubsub: Arc<PubSub>, tracking: Arc<Tracking>) -> Self {
        Self { pubsub, tracking, channels: AtomicU8::new(0), changing: Mutex::default() }
    }

    /// Makes a store that has just been opened report its keys.
    pub(crate) fn observe(self: &Arc<Self>, settings: &Settings, store: &Store) {
        // The store is new: it has no other observer.
        let _ = store.set_observer(Arc::clone(self) as _);
        self.refresh_interest(settings, store);
    }

    /// Tells the store which events are wanted. It must be called when that changes.
    pub(crate) fn refresh_interest(&self, settings: &Settings, store: &Store) {
        let _one_at_a_time = lock(&self.changing);
        let mut channels = 0;
        let mut interest = Interest::NONE;
        for letter in settings.notify_keyspace_events.get().show().bytes() {
            match letter {
                b'K' => channels |= BY_KEY,
                b'E' => channels |= BY_EVENT,
                b'S' => channels |= FIELDS_BY_KEY,
                b'T' => channels |= FIELDS_BY_EVENT,
                b'I' => channels |= BY_FIELD,
                b'V' => channels |= FIELDS_BY_EVENT_AND_KEY,
                _ => interest = interest.and(interest_of(letter)),
            }
        }
        if channels == 0 {
            interest = Interest::NONE;
        }
        interest.set(Interest::SUBKEYS, channels & !(BY_KEY | BY_EVENT) != 0);
        if self.tracking.clients() > 0 {
            interest = interest.and(Interest::MODIFICATIONS);
        }
        self.channels.store(channels, Ordering::Relaxed);
        store.set_interest(interest);
    }
}

/// The classes that a letter of `notify-keyspace-events` stands for. `A` stands for all but misses,
/// new keys and replaced values.
fn interest_of(letter: u8) -> Interest {
    let is_meant = |known: u8| {
        known == letter || letter == b'A' && !matches!(known, b'm' | b'n' | b'o' | b'c')
    };
    let classes = EventClass::LETTERS.iter().filter(|(known, _)| is_meant(*known));
    classes.fold(Interest::NONE, |all, (_, class)| all.and(Interest::in_events(*class)))
}

impl Observer for KeyEvents {
    fn event(&self, event: Event, database: KeyspaceId, key: &[u8]) {
        let channels = self.channels.load(Ordering::Relaxed);
        let name = event.name.as_bytes();
        let mut channel = Vec::with_capacity(PREFIX_BYTES_MAX + key.len().max(name.len()));
        let mut publish = |kind: &[u8], topic: &[u8], message: &[u8]| {
            channel.clear();
            channel.extend_from_slice(kind);
            push_integer(&mut channel, database.0.into());
            channel.extend_from_slice(b"__:");
            channel.extend_from_slice(topic);
            self.pubsub.publish(&channel, message);
        };
        if channels & BY_KEY != 0 {
            publish(b"__keyspace@", key, name);
        }
        if channels & BY_EVENT != 0 {
            publish(b"__keyevent@", name, key);
        }
    }

    fn subkey_event(&self, event: Event, database: KeyspaceId, key: &[u8], fields: &[Box<[u8]>]) {
        let channels = self.channels.load(Ordering::Relaxed);
        let publish = |kind: &str, topic: &[&[u8]], message: &[&[u8]]| {
            let prefix = format!("__subkey{kind}@{}__:", database.0);
            self.pubsub.publish(&[prefix.into_bytes(), topic.concat()].concat(), &message.concat());
        };
        let counted = |bytes: &[u8]| [format!("{}:", bytes.len()).as_bytes(), bytes].concat();
        let name = event.name.as_bytes();
        let listed = fields.iter().map(|field| counted(field)).collect::<Vec<_>>().join(&b',');
        if channels & FIELDS_BY_KEY != 0 {
            publish("space", &[key], &[name, b"|", &listed]);
        }
        if channels & FIELDS_BY_EVENT != 0 {
            publish("event", &[name], &[&counted(key), b"|", &listed]);
        }
        // A subscriber could not tell where such a key ends.
        if channels & BY_FIELD != 0 && !key.contains(&b'\n') {
            fields.iter().for_each(|field| publish("spaceitem", &[key, b"\n", field], &[name]));
        }
        if channels & FIELDS_BY_EVENT_AND_KEY != 0 {
            publish("spaceevent", &[name, b"|", key], &[&listed]);
        }
    }

    fn modified(&self, _: KeyspaceId, key: &[u8], client: ClientId) {
        self.tracking.modified(key, client.0);
    }

    fn flushed(&self, _: Option<KeyspaceId>, _: ClientId) {
        self.tracking.flushed();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_letter_stands_for_a_class_and_one_for_most_of_them() {
        let string = EventClass::STRING;
        let miss = EventClass::KEY_MISS;
        assert!(interest_of(b'$') == Interest::in_events(string));
        let most = interest_of(b'A');
        assert!(most.includes(Interest::in_events(EventClass::EXPIRED)));
        assert!(most.includes(interest_of(b'$')) && !most.includes(Interest::in_events(miss)));
        assert!(!most.includes(interest_of(b'n')) && !interest_of(b'n').is_none());
        assert!(interest_of(b'?').is_none());
    }
}
