//! The job that frees the caches of sets that are gone, and keeps the others current.

use std::collections::HashMap;
use std::time::Duration;

use ferrokit_module::store::{ClientId, Store, Tally};
use ferrokit_module::{Job, Result};

use crate::cache::{Cache, Caches};
use crate::session::{IfAhead, follow};
use crate::stored::{Header, VectorSetType, Version};

const PERIOD: Duration = Duration::from_secs(1);
const CACHES_PER_PERIOD: usize = 1024;

pub(crate) async fn run(mut job: Job<'_>) {
    let store = job.store;
    let Ok(caches) = Caches::of(store) else { return };
    let mut sweep = Sweep { store, caches, next_id: 0, astray: HashMap::new() };
    while job.wait_for(caches.exist()).await.is_some()
        && job.wait_for(store.env().timer.sleep(PERIOD)).await.is_some()
    {
        sweep.go_on().await;
        caches.make_room(usize::MAX);
    }
}

struct Sweep<'s> {
    store: &'s Store,
    caches: &'s Caches,
    next_id: u64,
    /// The versions of the caches that were ahead of their sets, or had none, at the last visit.
    /// An open transaction looks like that too, so they are only mended if they stay so.
    astray: HashMap<u64, Version>,
}

impl Sweep<'_> {
    async fn go_on(&mut self) {
        for _ in 0..CACHES_PER_PERIOD {
            let Some(cache) = self.caches.next(self.next_id) else {
                self.next_id = 0;
                self.astray.retain(|&id, _| self.caches.next(id).is_some_and(|it| it.id == id));
                return;
            };
            self.next_id = cache.id.wrapping_add(1);
            let version = cache.read().version();
            let is_stuck = self.astray.remove(&cache.id) == Some(version);
            let if_ahead = if is_stuck { IfAhead::Rewind } else { IfAhead::Leave };
            // A set that cannot be read needs no cache.
            match self.follow_set(&cache, if_ahead).await.unwrap_or(None) {
                Some(stored) if stored == cache.read().version() => {}
                None if is_stuck => _ = self.caches.remove(cache),
                _ => _ = self.astray.insert(cache.id, version),
            }
        }
    }

    /// Returns the version of the set, if it is still under its key.
    async fn follow_set(&self, cache: &Cache, if_ahead: IfAhead) -> Result<Option<Version>> {
        let (database, key) = cache.read().home.clone();
        let mut tally = Tally::default();
        let mut db = self.store.db(database, ClientId::default(), &mut tally).unnoticed();
        let mut value = db.read_value::<VectorSetType>(&key).await?;
        let Some(header) = Header::read(&value)?.filter(|header| header.id == cache.id) else {
            return Ok(None);
        };
        follow(cache, &mut value, &header, if_ahead).await?;
        Ok(Some(header.version))
    }
}
