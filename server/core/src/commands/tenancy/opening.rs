//! Builds the [`Services`] of a tenant, and keeps their parameters current.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferrokit_engine::Result;
use ferrokit_module::{JobBody, Module};

use super::{OwnModule, Tenancy};
use crate::commands::services::Services;
use crate::configuration::settings::Settings;
use crate::persistence::setups::take_setups;
use crate::statistics::Statistics;
use crate::tenants::Tenant;
use crate::tenants::definition::{Definition, POLICY_PARAMETER, Quota};

impl Services {
    /// Opens a tenant of this server with its own instances of these modules. Also returns the jobs
    /// that it may come to need.
    pub async fn open_tenant(
        self: &Arc<Self>,
        tenant: &Arc<Tenant>,
        mut modules: Vec<Module>,
    ) -> Result<(Arc<Self>, Vec<(&'static str, JobBody)>)> {
        let settings = Arc::new(Settings::default());
        settings.inherit(&self.settings, &parameters_of(&tenant.definition()));
        let setups = take_setups(&mut modules);
        let mut jobs = Vec::new();
        let mut own_modules = Vec::new();
        for Module { name, configure, jobs: its_jobs, .. } in modules {
            own_modules.push(OwnModule { name, has_jobs: !its_jobs.is_empty(), configure });
            jobs.extend(its_jobs);
        }
        configure(&own_modules, &settings);
        let workers = self.all_workers();
        let statistics = Arc::new(Statistics::new(workers, self.registry.entries().len()));
        let persistence = self
            .persistence
            .open_partition(
                tenant.partition,
                Arc::clone(&settings),
                Arc::clone(&statistics),
                setups,
            )
            .await?;
        let tenancy = Tenancy {
            tenant: Arc::clone(tenant),
            server: Arc::clone(self),
            modules: own_modules,
            needs_jobs: false.into(),
        };
        let services =
            Self::of_tenant(self.shared.clone(), settings, statistics, persistence, Some(tenancy));
        services.prepare_tenant().await?;
        Ok((services, jobs))
    }

    async fn prepare_tenant(self: &Arc<Self>) -> Result<()> {
        let store = self.store();
        self.refresh_tenant();
        if self.server().store().is_replica() {
            store.become_replica().await;
        } else {
            store.become_primary().await;
        }
        self.reload_libraries().await?;
        self.prepare()
    }

    /// Makes a tenant use its current definition, and the current parameters of the server.
    pub fn refresh_tenant(&self) {
        let Some(Tenancy { tenant, server, .. }) = &self.tenancy else { return };
        let Self { settings, persistence, clients, .. } = self;
        let refresh = || {
            let definition = tenant.definition();
            settings.inherit(&server.settings, &parameters_of(&definition));
            self.scripts.running.set_time_limit_ms(definition.limit(Quota::ScriptMillis));
            self.scripts.pool.set_lua_bytes_max(settings.tenant_lua_max_memory.get() as usize);
            clients.table.set_limit(settings.maxclients.get_unsigned() as usize);
            clients.tracking.keep_bounds();
            self.refresh_interest();
            self.configure_modules();
            persistence.apply_string_limit();
            persistence.apply_encoding_limits();
            persistence.inherit_durability(&server.persistence).map_err(|it| it.to_string())?;
            persistence.apply_data_limit().map_err(str::to_owned)
        };
        if let Err(problem) = server.settings.while_unchanged(|| settings.while_unchanged(refresh))
        {
            tracing::error!(tenant = &*tenant.name, problem, "a parameter does not act");
        }
    }
}

pub(super) fn configure(modules: &[OwnModule], settings: &Settings) {
    let configures = modules.iter().filter_map(|module| module.configure.as_ref());
    configures.for_each(|configure| configure(&|name| settings.of_modules(name)));
}

/// A tenant sees its quotas as the parameters that Redis has for them.
fn parameters_of(definition: &Definition) -> BTreeMap<String, String> {
    let mut parameters = definition.parameters.clone();
    parameters.insert("maxmemory".into(), definition.limit(Quota::Bytes).to_string());
    parameters.insert(POLICY_PARAMETER.into(), definition.eviction_policy().into());
    if let clients @ 1.. = definition.limit(Quota::Clients) {
        parameters.insert("maxclients".into(), clients.to_string());
    }
    parameters
}
