//! How tenants plug into the core.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use ferrokit_engine::Result;
use ferrokit_module::Module;
use ferrokit_redis::{Refusal, Store};
use ferrokit_server_cluster::state::Clustering;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::seams::{Assembly, Copies, Feature, Kept};
use ferrokit_server_core::commands::tenancy::Scope;
use ferrokit_server_core::system::pool::Task;
use ferrokit_server_core::tenants::Catalog;
use ferrokit_server_federation::prefixes::Prefixes;
use ferrokit_server_replication::state::Replication;

use crate::commands::{self, Peers};
use crate::users::StoredUsers;
use crate::{hosting, metrics};

/// Adds tenants to a server. Each gets its own instances of `modules`.
pub fn install(
    assembly: &mut Assembly,
    replication: Arc<Replication>,
    cluster: Option<Arc<Clustering>>,
    prefixes: Arc<Prefixes>,
    modules: Vec<fn() -> Module>,
) {
    replication.hooks.takes_tenants.store(true, Ordering::Relaxed);
    let peers = Peers { replication, cluster, prefixes };
    commands::declare(assembly.commands(Some(Scope::Server)), &peers);
    assembly.features.push(Arc::new(Tenants { modules, users: Arc::default() }));
}

struct Tenants {
    modules: Vec<fn() -> Module>,
    users: Arc<StoredUsers>,
}

#[async_trait(?Send)]
impl Feature for Tenants {
    fn prepare(self: Arc<Self>, services: &Arc<Services>) -> Result<()> {
        if services.tenancy.is_none() {
            self.users.load(services);
        }
        Ok(())
    }

    fn job(self: Arc<Self>, server: &Arc<Services>) -> Result<Option<Task>> {
        let shared = Arc::clone(server);
        let users = Arc::clone(&self.users);
        let work = async move |stop| hosting::run(shared, self.modules.clone(), users, stop).await;
        server.pool.spawn(hosting::LANE, work).map(Some)
    }

    async fn kept(&self, store: &Store) -> Result<Vec<Kept>, Refusal> {
        let catalog = Catalog::default();
        catalog.load(store).await?;
        let users = catalog.all().iter().map(|it| it.definition().users.len()).sum();
        Ok(vec![
            Kept::new("tenants", catalog.count(), Copies::BACKUPS),
            Kept::new("users_of_tenants", users, Copies::BACKUPS),
        ])
    }

    async fn metrics(&self, server: &Arc<Services>, out: &mut String) {
        if !server.persistence.is_loading() {
            metrics::write(out, server).await;
        }
    }
}
