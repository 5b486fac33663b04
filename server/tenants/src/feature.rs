//! How tenants plug into the core.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use ferrokit_engine::Result;
use ferrokit_module::Module;
use ferrokit_server_cluster::state::Clustering;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::seams::{Assembly, Feature};
use ferrokit_server_core::commands::tenancy::Scope;
use ferrokit_server_core::system::pool::Task;
use ferrokit_server_replication::state::Replication;

use crate::commands::{self, Peers};
use crate::{hosting, metrics};

/// Adds tenants to a server. Each gets its own instances of `modules`.
pub fn install(
    assembly: &mut Assembly,
    replication: Arc<Replication>,
    cluster: Option<Arc<Clustering>>,
    modules: Vec<fn() -> Module>,
) {
    replication.hooks.takes_tenants.store(true, Ordering::Relaxed);
    commands::declare(assembly.commands(Some(Scope::Server)), &Peers { replication, cluster });
    assembly.features.push(Arc::new(Tenants { modules }));
}

struct Tenants {
    modules: Vec<fn() -> Module>,
}

#[async_trait(?Send)]
impl Feature for Tenants {
    fn job(self: Arc<Self>, server: &Arc<Services>) -> Result<Option<Task>> {
        let shared = Arc::clone(server);
        let work = async move |stop| hosting::run(shared, self.modules.clone(), stop).await;
        server.pool.spawn(hosting::LANE, work).map(Some)
    }

    async fn metrics(&self, server: &Arc<Services>, out: &mut String) {
        if !server.persistence.is_loading() {
            metrics::write(out, server).await;
        }
    }
}
