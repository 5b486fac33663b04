//! [`MapMachine`]: a replica of a map. It is in memory, and written through to the engine.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use ferrokit_engine::{Durability, Result, WriteBatch};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::watch;
use tonic::async_trait;

use super::Catalog;
use super::fetch::{History, whole};
use super::maps::Maps;
use super::session::MapSession;
use crate::store::{Store, numbered};
use crate::wire::{
    Applied, Fetched, LogPoint, MapChange, MapChanges, MapState, ReplicaId, decode, encode,
};
use crate::{GroupId, Image, Leadership, Machine, NodeId, Reservation, lock};

const STATE_PREFIX: &[u8] = b"map-state/";
const ENTRY_PREFIX: &[u8] = b"map/";
const PAGE_ENTRIES: usize = 32;

pub(super) struct MapMachine {
    pub(super) group: GroupId,
    pub(super) replica: ReplicaId,
    pub(super) catalog: watch::Sender<Arc<Catalog>>,
    pub(super) maps: Arc<Maps>,
    applied: Mutex<Option<Applied>>,
    /// Locked before `catalog`.
    history: Mutex<History>,
}

/// Adds the first replica of a new map to `batch`.
pub(crate) fn write_founding(
    store: &Store,
    batch: &mut WriteBatch,
    group: GroupId,
    node: NodeId,
    changes: &[MapChange],
) {
    let applied = Applied::founding(&[node]);
    let replica = Some(ReplicaId::founder(node));
    let state = MapState { replica, version: applied.point, applied: Some(applied) };
    add_changes(store, batch, group, changes);
    store.put(batch, &numbered(STATE_PREFIX, group), &state);
}

fn add_changes(store: &Store, batch: &mut WriteBatch, group: GroupId, changes: &[MapChange]) {
    for MapChange { key, value } in changes {
        let key = [&numbered(ENTRY_PREFIX, group), &key[..]].concat();
        match value {
            Some(value) => batch.put(store.keyspace, &key, value, None),
            None => batch.delete(store.keyspace, &key),
        };
    }
}

impl MapMachine {
    pub(super) fn empty(maps: Arc<Maps>, group: GroupId, replica: ReplicaId) -> Self {
        let catalog = watch::Sender::default();
        Self { group, replica, catalog, maps, applied: Mutex::default(), history: Mutex::default() }
    }

    pub(super) async fn load(maps: &Arc<Maps>, group: GroupId) -> Result<Option<Self>> {
        let state: Option<MapState> = maps.store.get(&numbered(STATE_PREFIX, group)).await?;
        let Some(state) = state else { return Ok(None) };
        let entries = maps.store.list(&numbered(ENTRY_PREFIX, group)).await?.into_iter();
        let machine = Self::empty(Arc::clone(maps), group, state.replica.unwrap_or_default());
        let mut catalog = Catalog::default();
        catalog.version = state.version.unwrap_or_default();
        catalog.change(entries.map(|(key, value)| MapChange { key, value: Some(value) }));
        machine.catalog.send_replace(Arc::new(catalog));
        *lock(&machine.applied) = state.applied;
        Ok(Some(machine))
    }

    pub(super) fn current(&self) -> Arc<Catalog> {
        Arc::clone(&self.catalog.borrow())
    }

    /// `None` if they are no longer known.
    pub(super) fn changes_since(&self, version: LogPoint) -> Option<Fetched> {
        let history = lock(&self.history);
        history.since(version, self.current().version)
    }

    /// Without `applied` the replica is empty afterwards.
    async fn change(&self, changes: Vec<MapChange>, applied: Option<Applied>) -> Result<()> {
        let store = &self.maps.store;
        let before = self.current();
        let point = applied.as_ref().and_then(|applied| applied.point).unwrap_or_default();
        let version = if changes.is_empty() { before.version } else { point };
        let mut batch = WriteBatch::new();
        add_changes(store, &mut batch, self.group, &changes);
        let key = numbered(STATE_PREFIX, self.group);
        if applied.is_some() {
            let state = MapState {
                replica: Some(self.replica),
                applied: applied.clone(),
                version: Some(version),
            };
            store.put(&mut batch, &key, &state);
        } else {
            batch.delete(store.keyspace, &key);
        }
        store.write(&batch, Durability::Os).await?;
        *lock(&self.applied) = applied;
        if changes.is_empty() {
            return Ok(());
        }
        let mut after = Catalog::clone(&before);
        after.version = version;
        after.change(changes.clone());
        let mut history = lock(&self.history);
        history.push(&before, changes);
        self.catalog.send_replace(Arc::new(after));
        Ok(())
    }

    fn removals(&self) -> Vec<MapChange> {
        self.current().puts_from(Bytes::new()).map(|put| MapChange::remove(put.key)).collect()
    }
}

#[async_trait]
impl Machine for MapMachine {
    fn applied(&self) -> Option<Applied> {
        lock(&self.applied).clone()
    }

    fn outline(&self) -> Bytes {
        Bytes::new()
    }

    async fn apply(&self, command: Bytes, applied: Applied) -> Result<()> {
        self.change(decode::<MapChanges>(command)?.changes, Some(applied)).await
    }

    async fn image(&self) -> Result<Image> {
        let pages = stream::iter(whole(&self.current()).changes).chunks(PAGE_ENTRIES);
        let pages = pages.map(|changes| Ok(encode(&MapChanges { changes }))).boxed();
        Ok(Image { applied: self.applied().unwrap_or_default(), outline: Bytes::new(), pages })
    }

    fn reserve(self: Arc<Self>, _: &Bytes) -> Result<Reservation> {
        Ok(Box::new(()))
    }

    async fn install(&self, mut image: Image) -> Result<()> {
        let mut changes = self.removals();
        while let Some(page) = image.pages.try_next().await? {
            changes.extend(decode::<MapChanges>(page)?.changes);
        }
        self.change(changes, Some(image.applied)).await?;
        // As one change, the image would reach a fetching node in one message.
        *lock(&self.history) = History::default();
        Ok(())
    }

    async fn erase(&self) -> Result<()> {
        self.change(self.removals(), None).await
    }

    async fn is_obsolete(&self) -> bool {
        let members = self.maps.members_of(self.group).await;
        members.is_ok_and(|members| members.replicas().all(|replica| replica != self.replica))
    }

    async fn lead(self: Arc<Self>, leadership: Leadership) {
        MapSession::run(self, leadership).await;
    }
}
