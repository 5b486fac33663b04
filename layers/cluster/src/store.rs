//! [`Store`]: the entries that this crate keeps in the program's engine.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{
    Direction, Durability, Entry, Error, ErrorKind, KeyRange, KeyspaceId, KvEngine, KvEngineExt,
    ReadOptions, Result, ScanLimits, WriteBatch, WriteOptions, shrinking,
};
use ferrokit_storage::Reserve;
use prost::Message;
use tokio::time::sleep;

use crate::wire::{decode, encode};

/// Work that finds the device full is tried so often. The pause before a try grows by this time.
const TRIES_MAX: u32 = 8;
const PAUSE_STEP: Duration = Duration::from_millis(100);

/// One keyspace of an ordered engine.
#[derive(Clone)]
pub(crate) struct Store {
    pub(crate) engine: Arc<dyn KvEngine>,
    pub(crate) keyspace: KeyspaceId,
    /// That of the Raft log, once the log is open.
    pub(crate) reserve: Arc<OnceLock<Arc<Reserve>>>,
}

/// A key that ends in a number.
pub(crate) fn numbered(prefix: &[u8], number: u64) -> Vec<u8> {
    [prefix, &number.to_be_bytes()].concat()
}

impl Store {
    pub(crate) async fn get<M: Message + Default>(&self, key: &[u8]) -> Result<Option<M>> {
        let value = self.engine.get(self.keyspace, key).await?;
        value.map(|value| decode(Bytes::copy_from_slice(&value))).transpose()
    }

    /// The entries whose keys begin with `prefix`, without it.
    pub(crate) async fn list(&self, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>> {
        let unordered = || Error::unsupported("cluster", "a cluster needs an ordered engine");
        let ordered = self.engine.as_ordered().ok_or_else(unordered)?;
        let mut entries = Vec::new();
        let mut rest = Some(KeyRange::prefix(prefix));
        while let Some(range) = rest {
            let mut visit = |key: &[u8], entry: Entry<'_>| {
                let key = Bytes::copy_from_slice(&key[prefix.len()..]);
                entries.push((key, Bytes::copy_from_slice(entry.value)));
            };
            let limits = ScanLimits::entries(1024);
            let options = ReadOptions::APPLIED;
            let forward = Direction::Forward;
            let step =
                ordered.scan_with(self.keyspace, &range, forward, limits, &options, &mut visit);
            rest = step.await?.rest;
        }
        Ok(entries)
    }

    pub(crate) fn put(&self, batch: &mut WriteBatch, key: &[u8], value: &impl Message) {
        batch.put(self.keyspace, key, &encode(value), None);
    }

    /// Stores one entry, and syncs it with all earlier writes of the engine.
    pub(crate) async fn save(&self, key: &[u8], value: &impl Message) -> Result<()> {
        let mut batch = WriteBatch::new();
        self.put(&mut batch, key, value);
        self.write(&batch, Durability::Synced).await
    }

    /// The entries are few and small, and a node needs them to free space. So they may use the
    /// reserve of a full device.
    pub(crate) async fn write(&self, batch: &WriteBatch, durability: Durability) -> Result<()> {
        let options = WriteOptions::with_durability(durability);
        let write = || shrinking(true, async { self.engine.write(batch, &options).await });
        self.with_room(write).await.map(drop)
    }

    /// Runs work that must not fail for lack of room. While it does, the node gives up its reserve
    /// part by part, and lets the engine free space for some seconds.
    pub(crate) async fn with_room<T, F>(&self, work: impl FnMut() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        self.with_room_for(|| false, work).await
    }

    /// As [`with_room`](Self::with_room). Work that grows the data stops at half of the reserve. The
    /// node needs the rest to start and to clear, also while that is lent to other work.
    pub(crate) async fn with_room_for<T, F>(
        &self,
        is_growing: impl Fn() -> bool,
        mut work: impl FnMut() -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut loans = Vec::new();
        let mut tries = 0;
        loop {
            let is_barred = self.reserve.get().is_some_and(|it| is_depleted(it)) && is_growing();
            let outcome = if is_barred { Err(depletion()) } else { work().await };
            match outcome {
                Err(error) if error.kind() == ErrorKind::OutOfSpace && tries < TRIES_MAX => {}
                outcome => return outcome,
            }
            // The second try may use the engine's own reserve.
            if tries > 0 {
                let reserve = self.reserve.get().filter(|_| !is_barred);
                loans.extend(reserve.and_then(Reserve::lend));
                sleep(PAUSE_STEP * tries).await;
            }
            tries += 1;
        }
    }

    pub(crate) async fn sync(&self) -> Result<()> {
        self.engine.sync(Durability::Synced).await
    }
}

fn is_depleted(reserve: &Reserve) -> bool {
    !reserve.is_whole() && !reserve.has_with_free(reserve.goal_bytes() / 2)
}

fn depletion() -> Error {
    Error::new(
        ErrorKind::OutOfSpace,
        "cluster",
        "the device is full, and half of the reserve is used",
    )
}
