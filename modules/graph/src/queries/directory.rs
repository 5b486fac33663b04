//! [`Directory`]: the keys that may hold graphs.
//!
//! The first listing of a database sweeps its keys. From then on a follower names the new ones, and a
//! listing reads only these candidates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use ferrokit_module::failure::{ErrorKind, unless_damaged};
use ferrokit_module::follow::Follower;
use ferrokit_module::store::{ClientId, KeyspaceId, Store, SweepCursor, Tally, sweep_type};
use ferrokit_module::types::{KeyType, ValueType};
use ferrokit_module::{Db, Refusal, Result};
use ferrokit_primitives::lock;
use foldhash::HashMap;

use super::Graphs;
use crate::storage::GraphType;

const GRAPH: KeyType = KeyType::Module(GraphType::NAME);
/// Writers empty the followers now and then, so no thread is needed for that.
const WRITES_PER_CATCH_UP: u64 = 1024;
/// Only a listing removes candidates. Without one, they are given up after so many new ones.
const UNLISTED_MAX: usize = 1 << 16;

type Keys = BTreeSet<Box<[u8]>>;

#[derive(Default)]
pub(super) struct Directory {
    databases: Mutex<Databases>,
    writes: AtomicU64,
}

#[derive(Default)]
struct Databases {
    candidates: HashMap<KeyspaceId, Candidates>,
    /// How often the followers have been emptied.
    round: u64,
}

struct Candidates {
    follower: Follower,
    /// With the round that has last named each. An earlier listing must not remove the key.
    keys: BTreeMap<Box<[u8]>, u64>,
    count_max: usize,
}

/// GRAPH.LIST: the keys of all graphs of a database, in ascending order.
///
/// # Errors
/// The engine's errors.
pub async fn list(db: &mut Db<'_>) -> Result<Vec<Box<[u8]>>> {
    let store = db.store();
    let directory = &Graphs::of(store)?.directory;
    let mut db = db.reborrow().unnoticed();
    let followed = match db.has_uncommitted_gap() {
        true => None,
        false => directory.candidates(store, db.keyspace()).await?,
    };
    let Some((mut candidates, round)) = followed else {
        return Ok(Vec::from_iter(sweep(&mut db).await?));
    };
    candidates.extend(db.uncommitted_keys());
    let mut graphs = Vec::new();
    for key in candidates {
        if unless_damaged(db.type_of(&key).await)?.flatten() == Some(GRAPH) {
            graphs.push(key);
        } else if !db.is_in_transaction() {
            directory.remove(db.keyspace(), &key, round);
        }
        store.pause().await;
    }
    Ok(graphs)
}

impl Directory {
    pub(super) fn note_write(&self) {
        if self.writes.fetch_add(1, Relaxed).is_multiple_of(WRITES_PER_CATCH_UP) {
            lock(&self.databases).catch_up();
        }
    }

    /// Also returns their round. `None` if the keys cannot be followed.
    async fn candidates(&self, store: &Store, database: KeyspaceId) -> Result<Option<(Keys, u64)>> {
        if let Some(known) = lock(&self.databases).listed(database) {
            return Ok(Some(known));
        }
        let follower = match store.follow_type(database, GraphType::NAME) {
            Err(Refusal::Engine(error)) if error.kind() == ErrorKind::Unsupported => {
                return Ok(None);
            }
            follower => follower?,
        };
        let mut tally = Tally::default();
        let swept = sweep(&mut store.db(database, ClientId::default(), &mut tally)).await?;
        let mut databases = lock(&self.databases);
        let keys = swept.into_iter().map(|key| (key, databases.round + 1)).collect();
        databases.candidates.insert(database, Candidates { follower, keys, count_max: usize::MAX });
        Ok(databases.listed(database))
    }

    fn remove(&self, database: KeyspaceId, key: &[u8], round: u64) {
        if let Some(candidates) = lock(&self.databases).candidates.get_mut(&database)
            && candidates.keys.get(key).is_some_and(|&named| named <= round)
        {
            candidates.keys.remove(key);
        }
    }
}

impl Databases {
    fn listed(&mut self, database: KeyspaceId) -> Option<(Keys, u64)> {
        self.catch_up();
        let candidates = self.candidates.get_mut(&database)?;
        candidates.count_max = candidates.keys.len() + UNLISTED_MAX;
        Some((candidates.keys.keys().cloned().collect(), self.round))
    }

    fn catch_up(&mut self) {
        self.round += 1;
        self.candidates.retain(|_, candidates| {
            let changed = candidates.follower.take(usize::MAX);
            candidates.keys.extend(changed.into_iter().map(|key| (key, self.round)));
            // A gap empties the follower, so it must be looked for afterwards.
            !candidates.follower.take_gap() && candidates.keys.len() <= candidates.count_max
        });
    }
}

async fn sweep(db: &mut Db<'_>) -> Result<Keys> {
    let mut keys = Keys::new();
    let mut keep = |key: &[u8]| _ = keys.insert(key.into());
    let mut next = Some(SweepCursor::start());
    while let Some(cursor) = next {
        next = sweep_type(db, GraphType::NAME, &cursor, &mut keep).await?;
    }
    Ok(keys)
}
