//! Keeps this server from leading a store that needs the full one.
//!
//! A replica can get such data at any time. It stays a good copy, so it goes on following. But it
//! reports the trouble, and refuses a promotion.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use ferrokit_engine::{Error, KeyspaceId, Result};
use ferrokit_redis::{ClientId, Store, Tally};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::seams::{Assembly, Feature};
use ferrokit_server_core::scripts::wasm;
use ferrokit_server_core::system::lock;
use ferrokit_server_core::tenants::Catalog;
use ferrokit_server_replication::state::Replication;
use ferrokit_server_replication::state::hooks::Fitness;

use crate::absent::ADVICE;

/// How often a replica looks at its store.
const PERIOD_SECONDS: u64 = 5;

pub(crate) fn install(assembly: &mut Assembly, replication: &Replication) {
    let guard = Arc::new(Guard::default());
    _ = replication.hooks.fitness.set(Arc::downgrade(&guard) as _);
    assembly.features.push(guard);
}

#[derive(Default)]
struct Guard {
    checked_period: AtomicU64,
    last_lack: Mutex<Option<String>>,
}

#[async_trait(?Send)]
impl Fitness for Guard {
    async fn lack(&self, server: &Services) -> Option<String> {
        let what = foreign_state(server.store()).await;
        let lack = what.map(|what| format!("a store with {what} {ADVICE}"));
        let before = std::mem::replace(&mut *lock(&self.last_lack), lack.clone());
        if let Some(lack) = lack.as_ref().filter(|_| before.is_none()) {
            tracing::error!("this server can neither start nor be promoted: {lack}");
        }
        lack
    }
}

#[async_trait(?Send)]
impl Feature for Guard {
    fn load(self: Arc<Self>, server: &Arc<Services>) -> Result<()> {
        server.store().guard_unknown_types("it needs the full server, ferrokit-server");
        let lack = server.host.wait(self.lack(server));
        lack.map_or(Ok(()), |lack| Err(Error::unsupported("server.start", lack)))
    }

    async fn upkeep(&self, server: &Services) {
        let period = server.monotonic().as_secs() / PERIOD_SECONDS;
        let is_due = self.checked_period.swap(period, Ordering::Relaxed) != period;
        if is_due && server.role.is_replica() {
            self.lack(server).await;
        }
    }

    fn trouble(&self) -> Option<String> {
        lock(&self.last_lack).clone()
    }
}

/// What a store has that only the full server keeps up. A record that cannot be read does not count,
/// because a server must start on a damaged store too.
async fn foreign_state(store: &Store) -> Option<&'static str> {
    let mut tally = Tally::default();
    let mut db = store.db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally);
    let catalog = Catalog::default();
    let has_tenants = catalog.load(store).await.is_ok() && catalog.count() > 0;
    let libraries = store.libraries().await.unwrap_or_default();
    let is_wasm =
        |code: &Vec<u8>| code.get(..6).is_some_and(|it| it.eq_ignore_ascii_case(b"#!wasm"));
    let is_of_region = store.has_region_record().await.unwrap_or(false)
        || store.restored_region().await.is_ok_and(|record| record.is_some());
    let kinds = [
        (has_tenants, "tenants"),
        (catalog.is_used(), "the records of former tenants"),
        (!wasm::IS_BUILT && libraries.iter().any(is_wasm), "WebAssembly functions"),
        (is_of_region, "the keys of a region"),
        (store.shard_record().await.is_ok_and(|record| record.is_some()), "the slots of a cluster"),
        (store.feeds().await.is_ok_and(|feeds| !feeds.is_empty()), "feeds"),
        (db.records().await.is_ok_and(|records| !records.is_empty()), "indexes or pipelines"),
    ];
    kinds.into_iter().find_map(|(is_there, what)| is_there.then_some(what))
}
