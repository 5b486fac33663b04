//! How federation and policies plug into the core.

use std::sync::Arc;

use async_trait::async_trait;
use ferrokit_engine::{Error, Result};
use ferrokit_redis::{Refusal, Store};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::builtin::info::{Shown, Text};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::seams::{Assembly, Copies, Feature, Kept};
use ferrokit_server_core::configuration::settings::change::Subsystem;
use ferrokit_server_core::configuration::settings::value::Problem;

use crate::prefixes::{Prefixes, SessionRules};
use crate::upstream::health::FIGURES;

/// Adds routes and policies to a server.
pub fn install(assembly: &mut Assembly) -> Result<Arc<Prefixes>> {
    let prefixes = Arc::new(Prefixes::new(Arc::clone(&assembly.rules_version)));
    prefixes
        .configure(&assembly.settings, assembly.workers)
        .map_err(|why| Error::invalid("federation", why))?;
    let of_sessions = Arc::clone(&prefixes);
    assembly.new_rules =
        Some(Arc::new(move || Arc::new(SessionRules::new(Arc::clone(&of_sessions)))));
    assembly.features.push(Arc::clone(&prefixes) as _);
    Ok(prefixes)
}

#[async_trait(?Send)]
impl Feature for Prefixes {
    async fn kept(&self, _: &Store) -> Result<Vec<Kept>, Refusal> {
        Ok(vec![Kept::new("prefixes_on_upstreams", self.count_routed(), Copies::empty())])
    }

    fn reconfigure(&self, services: &Services, subsystem: Subsystem) -> Result<(), Problem> {
        if subsystem == Subsystem::Rules {
            self.configure(&services.settings, services.all_workers())?;
            // A blocked client then looks whether its keys have another server.
            services.clients.table.all().iter().for_each(|client| client.wake());
        }
        Ok(())
    }

    fn section(&self) -> Option<(&'static str, Shown)> {
        Some(("federation", Shown::ByDefault))
    }

    async fn info(&self, _: &Context<'_>, section: &str, out: &mut Text) {
        if section != "federation" {
            return;
        }
        let upstreams = self.upstreams();
        if !upstreams.is_empty() {
            out.section("Federation");
        }
        for upstream in &upstreams {
            let url = &upstream.url;
            let line = format!("host={},port={},{}", url.host, url.port, FIGURES.line(upstream));
            out.field(&format!("upstream_{}", url.name), line);
        }
    }

    async fn metrics(&self, _: &Arc<Services>, out: &mut String) {
        let upstreams = self.upstreams();
        let named = Vec::from_iter(upstreams.iter().map(|it| (&it.url.name, &**it)));
        FIGURES.write_metrics(out, &named);
    }
}
