//! [`Channel`]: the subscribers of a channel or of a pattern.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use crate::clients::client::{Client, Ending};
use crate::clients::push::Push;
use crate::system::lock;

/// The subscribers of a channel, sorted by id. A channel without subscribers is closed for good. A
/// thread that found it in the table before must look it up again.
pub(super) struct Channel {
    name: Arc<[u8]>,
    subscribers: Mutex<Vec<Arc<Client>>>,
    is_closed: AtomicBool,
}

impl Channel {
    pub(crate) fn new(name: &[u8]) -> Self {
        Self { name: name.into(), subscribers: Mutex::default(), is_closed: AtomicBool::new(false) }
    }

    pub(crate) fn name(&self) -> &Arc<[u8]> {
        &self.name
    }

    /// Whether its last subscriber has left.
    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// The number of subscribers, without clients that are cut off and still have to leave.
    pub(crate) fn len(&self) -> usize {
        lock(&self.subscribers).iter().filter(|client| is_heard(client)).count()
    }

    /// Adds a client. Returns false if the channel is closed.
    pub(crate) fn add(&self, client: &Arc<Client>) -> bool {
        let mut subscribers = lock(&self.subscribers);
        if self.is_closed() {
            return false;
        }
        if let Err(place) = subscribers.binary_search_by_key(&client.id, |it| it.id) {
            subscribers.insert(place, Arc::clone(client));
        }
        true
    }

    /// Removes a client. Returns whether that closed the channel. Afterwards no message is on its
    /// way to the client.
    pub(crate) fn remove(&self, client: &Client) -> bool {
        let mut subscribers = lock(&self.subscribers);
        if let Ok(place) = subscribers.binary_search_by_key(&client.id, |it| it.id) {
            subscribers.remove(place);
        }
        let is_last = subscribers.is_empty();
        self.is_closed.store(is_last, Ordering::Release);
        is_last
    }

    pub(super) fn subscribers(&self) -> Vec<Arc<Client>> {
        lock(&self.subscribers).clone()
    }

    /// Sends a message to all subscribers. Returns how many there are.
    pub(crate) fn send(&self, push: &Push) -> usize {
        let subscribers = lock(&self.subscribers);
        let receivers = subscribers.iter().filter(|client| is_heard(client));
        receivers.inspect(|client| client.push(push)).count()
    }
}

fn is_heard(client: &Client) -> bool {
    client.ending() != Ending::Cut
}
