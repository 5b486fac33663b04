//! One primary, with the commands that the tests need.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{
    Clock, Entry, KeyspaceId, ReadOptions, SweepCursor, UnixMillis, WriteBatch, WriteOptions,
};
use ferrokit_redis::keyspaces::REGION;
use ferrokit_redis::{ClientId, Db, Store, Tally};
use ferrokit_regions::{Options, PeerStatus, Region};
use futures_util::FutureExt;
use tokio::time::Instant;

use crate::harness::commands;

pub(super) const DATABASE: KeyspaceId = KeyspaceId(0);

/// All entries of a store at one moment.
pub(super) type Backup = BTreeMap<(KeyspaceId, Vec<u8>), Vec<u8>>;

/// The paused time of tokio.
pub(super) struct PausedClock {
    pub(super) start: Instant,
    pub(super) ahead_ms: u64,
}

impl Clock for PausedClock {
    fn now(&self) -> UnixMillis {
        UnixMillis(1_800_000_000_000 + self.ahead_ms + self.monotonic().as_millis() as u64)
    }

    fn monotonic(&self) -> Duration {
        self.start.elapsed()
    }
}

pub(super) struct Server {
    pub(super) store: Arc<Store>,
    pub(super) region: Arc<Region>,
    pub(super) options: Options,
}

impl Server {
    pub(super) async fn run(&self, command: &str) {
        Box::pin(commands::run(&mut self.db(&mut Tally::default()), command)).await.unwrap();
    }

    pub(super) async fn show(&self, key: &str) -> String {
        Box::pin(commands::show(&mut self.db(&mut Tally::default()), key.as_bytes())).await.unwrap()
    }

    pub(super) async fn set(&self, key: &str, value: &str) {
        self.db(&mut Tally::default()).set(key.as_bytes(), value.as_bytes(), None).await.unwrap();
    }

    pub(super) async fn set_for_a_minute(&self, key: &str, value: &str) {
        let deadline = Some(UnixMillis(self.store.now().0 + 60_000));
        self.db(&mut Tally::default())
            .set(key.as_bytes(), value.as_bytes(), deadline)
            .await
            .unwrap();
    }

    pub(super) async fn append(&self, key: &str, suffix: &str) {
        self.db(&mut Tally::default()).append(key.as_bytes(), suffix.as_bytes()).await.unwrap();
    }

    pub(super) async fn increment(&self, key: &str) {
        self.db(&mut Tally::default()).incr_by(key.as_bytes(), 1).await.unwrap();
    }

    pub(super) async fn delete(&self, key: &str) -> bool {
        self.db(&mut Tally::default()).delete(&[key.as_bytes()]).await.unwrap() == 1
    }

    pub(super) async fn get(&self, key: &str) -> Option<String> {
        let mut value = None;
        let keep = |bytes: &[u8]| value = Some(String::from_utf8_lossy(bytes).into_owned());
        self.db(&mut Tally::default()).get(key.as_bytes(), keep).await.unwrap();
        value
    }

    pub(super) fn peer(&self, name: &str) -> PeerStatus {
        self.region.status().peers.into_iter().find(|peer| peer.name == name).unwrap()
    }

    pub(super) fn last_error(&self) -> String {
        self.region.status().last_error
    }

    /// Returns how many regions have all its writes.
    pub(super) fn confirmed(&self) -> usize {
        self.region.confirmed(self.region.position())
    }

    pub(super) fn backup(&self) -> Backup {
        (0..=REGION.0).flat_map(|keyspace| self.entries(KeyspaceId(keyspace))).collect()
    }

    pub(super) fn entries(&self, keyspace: KeyspaceId) -> Backup {
        let mut entries = Backup::new();
        let mut keep = |key: &[u8], entry: Entry<'_>| {
            entries.insert((keyspace, key.to_vec()), entry.value.to_vec());
        };
        let mut next = Some(SweepCursor::start());
        while let Some(cursor) = next {
            let step = self.store.engine().sweep(
                keyspace,
                &cursor,
                4096,
                &ReadOptions::APPLIED,
                &mut keep,
            );
            next = step.now_or_never().unwrap().unwrap().next;
        }
        entries
    }

    pub(super) fn db<'a>(&'a self, tally: &'a mut Tally) -> Db<'a> {
        self.store.db(DATABASE, ClientId::default(), tally)
    }
}

/// Writes past the region.
pub(super) async fn write_raw(store: &Store, put: &Backup, deleted: &Backup) {
    let mut batch = WriteBatch::new();
    for ((keyspace, key), value) in put {
        batch.put(*keyspace, key, value, None);
    }
    for (keyspace, key) in deleted.keys() {
        batch.delete(*keyspace, key);
    }
    let options = WriteOptions::with_durability(store.durability());
    store.engine().write(&batch, &options).await.unwrap();
}
