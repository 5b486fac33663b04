//! [`WatchList`]: the keys that a client watches until its EXEC.

use std::collections::HashMap;
use std::collections::hash_map::Entry as Place;
use std::sync::Arc;

use ferrokit_engine::{Entry, KeyspaceId, UnixMillis};
use ferrokit_protocol::refusal::Result;
use ferrokit_work::{Purpose, Reservation};

use crate::concurrency::stripes::WatchFlag;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::Tally;
use crate::write_path::transaction::{KeySet, Transaction};

/// The keys that a client watches. [`Store::unwatch`] must empty the list before it is dropped.
/// Otherwise the store keeps the watches.
#[derive(Default)]
pub struct WatchList {
    flag: Arc<WatchFlag>,
    /// For each key its expiry when the watch began, if it existed.
    keys: HashMap<(KeyspaceId, Box<[u8]>), Option<UnixMillis>>,
    bytes: usize,
    memory: Reservation,
}

/// The approximate memory of a watch, without the key's name.
const WATCH_BYTES: usize = 128;
/// The tables grow by doubling, and EXEC locks the watched keys.
const RESERVED_PER_BYTE: usize = 3;

impl WatchList {
    /// Whether nothing is watched.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// How many keys are watched.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// The approximate memory of the watches.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The keys.
    pub fn keys(&self) -> impl Iterator<Item = (KeyspaceId, &[u8])> {
        self.keys.keys().map(|(keyspace, key)| (*keyspace, &**key))
    }

    /// Whether one of the keys has changed or expired since its watch began.
    pub fn is_touched(&self, now: UnixMillis) -> bool {
        self.flag.is_touched() || self.keys.values().any(|at| Entry::is_expired_at(*at, now))
    }
}

impl Store {
    /// Watches a key. [`WatchList::is_touched`] reports every change from now on.
    ///
    /// # Errors
    /// The engine's errors. Without memory for the watch, the list also counts as touched.
    pub async fn watch(
        &self,
        list: &mut WatchList,
        keyspace: KeyspaceId,
        key: &[u8],
        tally: &mut Tally,
    ) -> Result<()> {
        self.pause().await;
        let Place::Vacant(place) = list.keys.entry((keyspace, key.into())) else { return Ok(()) };
        let bytes = list.bytes + key.len() * 2 + WATCH_BYTES;
        let covered = list.memory.try_cover(Purpose::Interests, RESERVED_PER_BYTE * bytes);
        covered.inspect_err(|_| list.flag.touch())?;
        let locked = Transaction::begin(self, KeySet::of([(keyspace, key)])).await;
        let mut db = self.db(keyspace, ClientId::default(), tally);
        let expire_at = db.peek_expiry(key).await?.flatten();
        self.stripes().watch(keyspace, key, &list.flag);
        place.insert(expire_at);
        list.bytes = bytes;
        drop(locked);
        Ok(())
    }

    /// Ends all watches of a list.
    pub fn unwatch(&self, list: &mut WatchList) {
        for ((keyspace, key), _) in list.keys.drain() {
            self.stripes().unwatch(keyspace, &key, &list.flag);
        }
        *list = WatchList::default();
    }
}
