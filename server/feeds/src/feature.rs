//! How feeds and pipelines plug into the core.

use std::sync::Arc;

use async_trait::async_trait;
use ferrokit_engine::{KeyspaceId, Result};
use ferrokit_redis::{ClientId, Refusal, Store, Tally};
use ferrokit_server_cluster::state::Clustering;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::builtin::info::{Shown, Text};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::seams::{Assembly, Copies, Feature, Kept, Parting};
use ferrokit_server_core::commands::tenancy::Scope;
use ferrokit_server_core::system::pool::{Lane, Task};
use ferrokit_server_federation::prefixes::Prefixes;
use ferrokit_server_replication::state::Replication;

use crate::delivery::{self, Delivery, PipelineServices};
use crate::pipelines::Pipelines;
use crate::pipelines::status::FIGURES;
use crate::{cdc, commands, parting};

/// Adds feeds and pipelines to a server.
pub fn install(
    assembly: &mut Assembly,
    replication: Arc<Replication>,
    cluster: Option<Arc<Clustering>>,
    prefixes: Arc<Prefixes>,
) -> Result<()> {
    cdc::declare(assembly.commands(Some(Scope::Tenant)));
    assembly.features.push(Arc::new(Feeds));
    let pipelines = Arc::new(Pipelines::new(&assembly.settings, prefixes)?);
    commands::declare(assembly.commands(Some(Scope::Server)), &pipelines);
    assembly.features.push(Arc::new(Delivery { pipelines, replication, cluster }));
    Ok(())
}

struct Feeds;

#[async_trait(?Send)]
impl Feature for Feeds {
    async fn kept(&self, store: &Store) -> Result<Vec<Kept>, Refusal> {
        Ok(vec![Kept::new("feeds", store.feeds().await?.len(), Copies::OF_DEFINITIONS)])
    }

    async fn part(&self, server: &Services, parting: Parting) -> Result<(), Refusal> {
        match parting {
            Parting::Failover => Ok(()),
            Parting::StepBack => parting::restart_feeds(server).await,
        }
    }

    fn section(&self) -> Option<(&'static str, Shown)> {
        Some(("cdc", Shown::WithAll))
    }

    async fn info(&self, cx: &Context<'_>, section: &str, out: &mut Text) {
        if section == "cdc" {
            cdc::info::feeds(cx, out).await;
        }
    }

    async fn metrics(&self, server: &Arc<Services>, out: &mut String) {
        if !server.persistence.is_loading() {
            cdc::metrics::write(out, server.store()).await;
        }
    }
}

#[async_trait(?Send)]
impl Feature for Delivery {
    fn job(self: Arc<Self>, server: &Arc<Services>) -> Result<Option<Task>> {
        let services = PipelineServices::new(server, &self);
        let work = async move |stop| delivery::supervise(services, stop).await;
        server.pool.spawn(Lane::UPKEEP, work).map(Some)
    }

    async fn kept(&self, store: &Store) -> Result<Vec<Kept>, Refusal> {
        let mut tally = Tally::default();
        let mut db = store.db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally);
        let count = self.pipelines.catalog(&mut db).await?.count();
        Ok(vec![Kept::new("pipelines", count, Copies::OF_DEFINITIONS)])
    }

    async fn outside_roles(&self, server: &Services) -> Result<Vec<String>, Refusal> {
        let pipelines = parting::with_sinks(server, &self.pipelines).await?;
        Ok(pipelines.iter().map(|it| format!("the pipeline '{}'", it.name)).collect())
    }

    async fn part(&self, server: &Services, _: Parting) -> Result<(), Refusal> {
        parting::begin_histories(server, &self.pipelines).await
    }

    fn section(&self) -> Option<(&'static str, Shown)> {
        Some(("pipelines", Shown::ByDefault))
    }

    async fn info(&self, _: &Context<'_>, section: &str, out: &mut Text) {
        if section == "pipelines" {
            let statuses = self.pipelines.statuses();
            out.section("Pipelines");
            out.field("pipelines", statuses.len());
            for (name, status) in &statuses {
                out.field(&format!("pipeline_{name}"), FIGURES.line(status));
            }
        }
    }

    async fn metrics(&self, _: &Arc<Services>, out: &mut String) {
        let statuses = self.pipelines.statuses();
        let named = Vec::from_iter(statuses.iter().map(|(name, status)| (name, &**status)));
        FIGURES.write_metrics(out, &named);
    }
}
