//! [`DepartingTenants`]: makes the chunks about tenants.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ferrokit_engine::PartitionId;
use ferrokit_redis::Result;
use ferrokit_redis::keyspaces::METADATA;
use ferrokit_redis::transfer::{Export, Portion};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::tenancy::Hold;
use ferrokit_server_core::tenants::definition::Definition;
use ferrokit_server_core::tenants::{Catalog, Tenant};
use ferrokit_slots::wire::TenantStep;
use ferrokit_slots::wire::tenant_step::{Action, Metadata};
use tokio::sync::watch;

use super::feeds::has_feeds;
use super::{blame, tenant_chunk};

pub(in super::super) struct DepartingTenants {
    /// The tenants, as the target was last told of them.
    sent: BTreeMap<PartitionId, (Arc<Tenant>, Arc<Definition>)>,
    steps: Vec<TenantStep>,
    news: watch::Receiver<()>,
    /// The tenants with feeds stay awake. Waking them would prolong the hold of the slots, and only
    /// the store that has cut its feeds knows that their parts are frozen.
    with_feeds: BTreeMap<PartitionId, (Arc<Services>, Hold)>,
}

impl DepartingTenants {
    /// The export must have begun.
    pub(crate) async fn begin(server: &Services) -> Result<Self> {
        let mut tenants = Self {
            sent: BTreeMap::new(),
            steps: Vec::new(),
            news: server.tenants.subscribe(),
            with_feeds: BTreeMap::new(),
        };
        tenants.find_feeds(server).await?;
        Ok(tenants)
    }

    /// Returns whether any tenant has feeds to hand over.
    pub(in super::super) async fn cut_feeds(
        &mut self,
        server: &Services,
        export: &mut Export,
        slots: &str,
    ) -> Result<bool> {
        self.find_feeds(server).await?;
        let mut has_cut = false;
        for (partition, (services, _)) in &self.with_feeds {
            has_cut |= export.cut_feeds_of_tenant(*partition, services.store(), slots).await?;
        }
        Ok(has_cut)
    }

    async fn find_feeds(&mut self, server: &Services) -> Result<()> {
        let tenants = server.tenants_using(&[METADATA]).await?;
        self.follow(&server.tenants);
        for tenant in tenants {
            let held = self.hold_for_feeds(server, &tenant).await;
            held.map_err(|refusal| blame(&tenant.name, &refusal))?;
        }
        Ok(())
    }

    async fn hold_for_feeds(&mut self, server: &Services, tenant: &Arc<Tenant>) -> Result<()> {
        if !self.with_feeds.contains_key(&tenant.partition)
            && has_feeds(server, tenant).await?
            && let Some((services, hold)) = server.wake_unless_dropped(tenant).await?
        {
            Box::pin(services.store().drain_journal()).await?;
            self.with_feeds.insert(tenant.partition, (services, hold));
            self.steps.push(step(tenant, Action::HasFeeds(true)));
        }
        Ok(())
    }

    /// Whether a tenant was created or dropped. A round may be too long for that to wait.
    pub(in super::super) fn has_news(&self) -> bool {
        self.news.has_changed().unwrap_or(false)
    }

    /// The changes of the catalog, if there are any. Each round begins with them.
    pub(in super::super) fn catalog_chunk(&mut self, catalog: &Catalog) -> Option<Vec<u8>> {
        self.follow(catalog);
        self.take_chunk()
    }

    /// Partitions without a tenant are left out.
    pub(crate) fn chunk_of(
        &mut self,
        portions: Vec<(PartitionId, Portion)>,
        catalog: &Catalog,
    ) -> Option<Vec<u8>> {
        for (partition, portion) in portions {
            if self.sent.contains_key(&partition) != catalog.uses(partition) {
                self.follow(catalog);
            }
            let Some((tenant, _)) = self.sent.get(&partition) else { continue };
            let action = match portion {
                Portion::Keys(chunk) => Action::Keys(chunk.into()),
                Portion::Flushed => Action::Flushed(true),
                Portion::Metadata { records, libraries } => Action::Metadata(Metadata {
                    records: records.into(),
                    libraries: libraries.into_iter().map(Bytes::from).collect(),
                }),
            };
            self.steps.push(step(tenant, action));
        }
        self.take_chunk()
    }

    fn follow(&mut self, catalog: &Catalog) {
        self.news.mark_unchanged();
        // First, so that the end of a tenant precedes another one of its name.
        let current = catalog.all();
        self.sent.retain(|partition, (tenant, _)| {
            if !tenant.is_dropped() {
                return true;
            }
            let erases = catalog.removals().get(partition).is_some_and(|it| it.erases);
            self.steps.push(step(tenant, Action::Dropped(erases)));
            self.with_feeds.remove(partition);
            false
        });
        for tenant in current.into_iter().filter(|it| !it.is_dropped()) {
            let definition = tenant.definition();
            if self.sent.get(&tenant.partition).is_none_or(|(_, sent)| *sent != definition) {
                let action = Action::Definition(definition.encode(tenant.partition).into());
                self.steps.push(step(&tenant, action));
                self.sent.insert(tenant.partition, (tenant, definition));
            }
        }
    }

    fn take_chunk(&mut self) -> Option<Vec<u8>> {
        let steps = std::mem::take(&mut self.steps);
        (!steps.is_empty()).then(|| tenant_chunk(steps))
    }
}

fn step(tenant: &Tenant, action: Action) -> TenantStep {
    TenantStep { tenant: tenant.name.to_string(), action: Some(action) }
}
