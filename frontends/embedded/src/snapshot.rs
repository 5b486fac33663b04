//! [`Snapshot`]: a consistent view of the store at one moment.

use std::sync::Arc;

use bytes::Bytes;
use ferrokit_engine::{
    Clock, Entry, KeyspaceId, ReadOptions, Snapshot as EngineSnapshot, UnixMillis,
};
use ferrokit_redis::Refusal;
use ferrokit_redis::pace::{note_work, pause};

use crate::error::Result;
use crate::handle::Ferrokit;
use crate::paged_strings::{FoundString, PageReader};

/// Keys per read of the engine, so that the task can pause in between.
const KEYS_PER_READ: usize = 256;

/// A consistent view of the store at one moment. No later write or deletion changes what it reads,
/// and all of it is durable at the level it was written with. Clones refer to the same snapshot.
/// Dropping the last one frees the older versions that it needed.
///
/// A snapshot has the keys of collections, but cannot read their elements. A
/// [read-only transaction](Ferrokit::read_only) can.
///
/// On `lsm`, `memory` and `mvcc+`, it keeps the keys that expire or are evicted later. On other
/// engines it [loses them](crate::optimistic#expiry-and-eviction).
#[derive(Clone)]
pub struct Snapshot {
    pub(crate) view: Arc<dyn EngineSnapshot>,
    pub(crate) keyspace: KeyspaceId,
    databases: u32,
    pub(crate) clock: Arc<dyn Clock>,
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot")
            .field("database", &self.keyspace.0)
            .field("opened_at", &self.opened_at())
            .finish()
    }
}

impl Ferrokit {
    /// Opens a consistent view of the store at this moment.
    ///
    /// ```
    /// # ferrokit::block_on(async {
    /// let kv = ferrokit::open("memory:").await?;
    /// kv.set("balance", "10").await?;
    /// let before = kv.snapshot().await?;
    /// kv.set("balance", "0").await?;
    /// assert_eq!(before.get("balance").await?.as_deref(), Some(&b"10"[..]));
    /// # kv.close().await
    /// # }).unwrap();
    /// ```
    ///
    /// # Errors
    /// `Busy` if too many are open; the engine's errors.
    pub async fn snapshot(&self) -> Result<Snapshot> {
        let view = self.shared.mvcc.named_snapshot("snapshot").await?;
        let clock = Arc::clone(&self.shared.store.env().clock);
        Ok(Snapshot { view, keyspace: self.keyspace, databases: self.databases(), clock })
    }
}

impl Snapshot {
    /// Another database of the same snapshot.
    ///
    /// # Errors
    /// `NoSuchDatabase`.
    pub fn db(&self, number: u32) -> Result<Self> {
        if number >= self.databases {
            return Err(Refusal::NO_SUCH_DATABASE.into());
        }
        Ok(Self { keyspace: KeyspaceId(number), ..self.clone() })
    }

    /// The time when the snapshot was opened. It decides what is expired in it.
    pub fn opened_at(&self) -> UnixMillis {
        self.view.opened_at()
    }

    /// The value of a key.
    ///
    /// # Errors
    /// `WrongType`; those of the engine.
    pub async fn get(&self, key: impl AsRef<[u8]> + Send) -> Result<Option<Bytes>> {
        pause(&*self.clock).await;
        let mut value = None;
        let mut visit = |entry: Entry<'_>| value = Some(FoundString::of(entry));
        let options = ReadOptions::default();
        self.view.get_with(self.keyspace, key.as_ref(), &options, &mut visit).await?;
        let Some(string) = value else { return Ok(None) };
        Ok(Some(self.pages().bytes(key.as_ref(), string.ok_or(Refusal::WRONG_TYPE)?).await?))
    }

    /// The values of several keys. `None` for those that are absent or do not hold a string.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn mget(
        &self,
        keys: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<Vec<Option<Bytes>>> {
        let keys: Vec<_> = keys.into_iter().collect();
        let keys: Vec<&[u8]> = keys.iter().map(AsRef::as_ref).collect();
        let mut values = vec![None; keys.len()];
        let parts = keys.chunks(KEYS_PER_READ).zip(values.chunks_mut(KEYS_PER_READ));
        for (keys, values) in parts {
            note_work(keys.len());
            pause(&*self.clock).await;
            let mut paged = Vec::new();
            let mut visit = |index: usize, entry: Entry<'_>| match FoundString::of(entry) {
                Some(FoundString::Inline(bytes)) => values[index] = Some(bytes),
                string => paged.extend(string.map(|string| (index, string))),
            };
            let options = ReadOptions::default();
            self.view.get_many_with(self.keyspace, keys, &options, &mut visit).await?;
            for (index, string) in paged {
                values[index] = Some(self.pages().bytes(keys[index], string).await?);
            }
        }
        Ok(values)
    }

    /// Whether a key exists.
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn exists(&self, key: impl AsRef<[u8]> + Send) -> Result<bool> {
        pause(&*self.clock).await;
        let options = ReadOptions::default();
        let seen = self.view.get_with(self.keyspace, key.as_ref(), &options, &mut |_| {}).await?;
        Ok(seen.found > 0)
    }

    pub(crate) fn pages(&self) -> PageReader<'_> {
        PageReader::new(&*self.view, ReadOptions::default())
    }
}
