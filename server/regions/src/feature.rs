//! How regions plug into the core and into replication.

use std::sync::Arc;

use async_trait::async_trait;
use ferrokit_engine::{Error, Result, UnixMillis};
use ferrokit_redis::{Refusal, Store};
use ferrokit_server_core::clients::address::Address;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::builtin::info::{Shown, Text};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::seams::{Assembly, Copies, Feature, Kept};
use ferrokit_server_core::commands::tenancy::Scope;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::configuration::settings::change::Subsystem;
use ferrokit_server_core::configuration::settings::value::Problem;
use ferrokit_server_federation::prefixes::{Home, Prefixes};
use ferrokit_server_replication::state::Replication;
use ferrokit_server_replication::state::hooks::RegionHooks;
use ferrokit_server_replication::state::role::Renewal;
use ferrokit_slots::Gate;

use crate::links::{self, RegionServices};
use crate::parameters::RegionSettings;
use crate::state::{Regions, options};
use crate::{commands, info, metrics};

/// Adds regions to a server. In cluster mode it has a gate.
pub fn install(
    assembly: &mut Assembly,
    replication: &Arc<Replication>,
    prefixes: &Prefixes,
    gate: Option<Arc<Gate>>,
) -> Result<Arc<Regions>> {
    options::check_parameters(&assembly.settings)?;
    let homes = prefixes.take_homes_from(assembly, options::homes);
    homes.map_err(|why| Error::invalid(options::OPERATION, why))?;
    let regions = Arc::new(Regions::new(Arc::clone(replication), gate));
    prefixes.ask_about_home(Arc::downgrade(&regions) as _);
    commands::declare(assembly.commands(Some(Scope::Server)), &regions);
    replication.hooks.region.get_or_init(|| Arc::downgrade(&regions) as _);
    assembly.features.push(Arc::clone(&regions) as _);
    Ok(regions)
}

#[async_trait(?Send)]
impl Feature for Regions {
    fn load(self: Arc<Self>, server: &Arc<Services>) -> Result<()> {
        links::prepare(&RegionServices::new(server, &self), server.store())
    }

    fn prepare(self: Arc<Self>, services: &Arc<Services>) -> Result<()> {
        match services.tenant() {
            Some(_) => Ok(()),
            None => links::start(&RegionServices::new(services, &self)),
        }
    }

    fn close(self: Arc<Self>, server: &Arc<Services>) {
        links::end(&RegionServices::new(server, &self));
    }

    async fn upkeep(&self, server: &Services) {
        self.limit_shadows(server);
        let has_rival = self.open.load_full().is_some_and(|it| it.region.take_proof_of_rival());
        // A cluster decides by itself which of its servers leads.
        if has_rival
            && self.gate.is_none()
            && let Err(refusal) = self.replication.note_rival(server).await
        {
            tracing::warn!(%refusal, "another server acts as this region, and that is not recorded");
        }
    }

    async fn kept(&self, store: &Store) -> Result<Vec<Kept>, Refusal> {
        let count = usize::from(store.has_region_record().await?);
        let copies = Copies::BACKUPS | Copies::FILE | Copies::REGION;
        Ok(vec![Kept::new("records_of_regions", count, copies)])
    }

    async fn outside_roles(&self, server: &Services) -> Result<Vec<String>, Refusal> {
        let store = server.store();
        // Parameters that do not fit the store end the start, or keep the region closed.
        let Ok(Some(options)) = options::resolve(&server.settings, store).await else {
            return Ok(Vec::new());
        };
        let is_linked = ferrokit_regions::is_linked(store, &options.name).await?;
        Ok(Vec::from_iter(is_linked.then(|| format!("the region '{}'", options.name))))
    }

    async fn check_copy(&self, _: &Services, since: UnixMillis) -> Result<(), Refusal> {
        if let Some(why) = self.trouble() {
            let text = format!("ERR the changes of this copy cannot be checked, since {why}");
            return Err(Refusal::Text(text.into()));
        }
        let Some(open) = self.open.load_full() else { return Ok(()) };
        let mut choices = "ATTACH FORCE lets its changes win; to give them up, restore the copy \
                           again, and attach it before it gets clients or a lower maxmemory"
            .to_owned();
        if self.gate.is_some() {
            choices.push_str("; shards without such changes are attached now");
        }
        open.region.check_unchanged_since(since, choices).await
    }

    fn unreadiness(&self) -> Option<&'static str> {
        let is_copying = self.open.load_full()?.region.status().is_copying;
        is_copying.then_some("the region is copying the data of the others")
    }

    fn reconfigure(&self, services: &Services, subsystem: Subsystem) -> Result<(), Problem> {
        if matches!(subsystem, Subsystem::Feature | Subsystem::DataLimit) {
            self.tune(services.server());
            self.limit_shadows(services.server());
        }
        Ok(())
    }

    fn section(&self) -> Option<(&'static str, Shown)> {
        Some(("regions", Shown::ByDefault))
    }

    async fn info(&self, cx: &Context<'_>, section: &str, out: &mut Text) {
        if section == "regions" {
            info::regions(cx.services, self, out).await;
        }
    }

    async fn metrics(&self, server: &Arc<Services>, out: &mut String) {
        if !server.persistence.is_loading() {
            metrics::write(out, server, self);
        }
    }

    fn trouble(&self) -> Option<String> {
        self.failure().map(|why| format!("the region is not open: {why}"))
    }
}

impl Home for Regions {
    fn is_catching_up(&self) -> bool {
        self.open.load().as_ref().is_some_and(|open| open.region.is_catching_up())
    }

    fn is_outsider(&self) -> bool {
        self.open.load().as_ref().is_some_and(|open| !open.region.is_member())
    }
}

impl RegionHooks for Regions {
    fn keep_open(self: Arc<Self>, server: &Arc<Services>, renewal: Option<Renewal>) -> bool {
        links::keep_open(&RegionServices::new(server, &self), renewal)
    }

    fn close(&self) {
        links::close(self);
    }

    fn is_leading(&self) -> bool {
        self.open.load().is_some() || self.failure().is_some()
    }

    fn name(&self, server: &Services) -> Option<String> {
        server.host.wait(options::name_of(&server.settings, server.store()))
    }

    fn is_configured(&self, settings: &Settings) -> bool {
        !settings.region().name.is_empty() || !settings.region().announce.is_empty()
    }

    fn address(&self, settings: &Settings, own_end: &Address) -> String {
        self.note_own_end(own_end);
        self.own_address(settings)
    }
}
