//! [`Prefixes`]: the [`Rules`] of each tenant, from `federation-routes` and `key-policies`.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::seams::RulesVersion;
use ferrokit_server_core::configuration::settings::Settings;

use crate::parameters::FederationSettings;
use crate::parameters::policies::Policy;
use crate::parameters::prefixes::{DEFAULT_TENANT, PrefixMap};
use crate::upstream::Upstream;

/// `None` is this server.
type Routes = PrefixMap<Option<Arc<Upstream>>>;
type Upstreams = BTreeMap<String, Arc<Upstream>>;

/// The routes and policies of one tenant.
#[derive(Default)]
pub struct Rules {
    pub(super) routes: Routes,
    /// Each includes the policies of the shorter prefixes.
    policies: PrefixMap<Policy>,
    /// What all policies together demand.
    pub(super) strictest: Policy,
}

impl Rules {
    pub(super) fn is_empty(&self) -> bool {
        self.routes.is_empty() && self.policies.is_empty()
    }

    /// `None` if this server has the key.
    pub fn upstream_of(&self, key: &[u8]) -> Option<&Arc<Upstream>> {
        self.routes.longest(key)?.as_ref()
    }

    /// Whether the keys that begin with `start` lie on several servers.
    pub(super) fn is_split(&self, start: &[u8]) -> bool {
        let first = self.upstream_of(start);
        self.routes.below(start).any(|other| other.as_ref() != first)
    }

    pub(super) fn policy_of(&self, key: &[u8]) -> Policy {
        self.policies.longest(key).copied().unwrap_or_default()
    }

    /// Whether a key that begins with `start` can have limits.
    pub(super) fn has_limits_from(&self, start: &[u8]) -> bool {
        self.policy_of(start).has_limits() || self.policies.below(start).any(|it| it.has_limits())
    }
}

#[derive(Default)]
struct Table {
    upstreams: Upstreams,
    by_tenant: BTreeMap<String, Arc<Rules>>,
}

/// The server and all tenants share it.
pub struct Prefixes {
    table: ArcSwap<Table>,
    version: Arc<RulesVersion>,
}

impl Prefixes {
    pub fn new(version: Arc<RulesVersion>) -> Self {
        Self { table: ArcSwap::default(), version }
    }

    /// Those of a tenant. They may be empty.
    pub fn rules(&self, services: &Services) -> Arc<Rules> {
        let name = services.tenant().map_or(DEFAULT_TENANT, |tenant| &tenant.name);
        self.table.load().by_tenant.get(name).cloned().unwrap_or_default()
    }

    /// By name.
    pub(crate) fn upstreams(&self) -> Vec<Arc<Upstream>> {
        self.table.load().upstreams.values().cloned().collect()
    }

    /// Takes the current parameters.
    ///
    /// # Errors
    /// Why they do not fit together. The earlier rules then stay.
    pub(crate) fn configure(&self, settings: &Settings, workers: usize) -> Result<(), String> {
        let old = self.table.load_full();
        let upstreams = upstreams(settings, &old.upstreams, workers)?;
        let mut rules = routes(settings, &upstreams)?;
        add_policies(settings, &mut rules)?;
        let is_unused = rules.is_empty() && old.by_tenant.is_empty();
        for (name, upstream) in &old.upstreams {
            if upstreams.get(name).is_none_or(|new| !Arc::ptr_eq(new, upstream)) {
                upstream.retire();
            }
        }
        let by_tenant = rules.into_iter().map(|(name, rules)| (name, Arc::new(rules))).collect();
        self.table.store(Arc::new(Table { upstreams, by_tenant }));
        if !is_unused {
            self.version.advance();
        }
        Ok(())
    }
}

/// An upstream with the same URL keeps its links and counters.
fn upstreams(settings: &Settings, old: &Upstreams, workers: usize) -> Result<Upstreams, String> {
    let mut upstreams = Upstreams::new();
    let lacks_ca = settings.tls_ca_cert_file.is_empty() && settings.tls_ca_cert_dir.is_empty();
    for url in &settings.federation().upstreams.get().all {
        let name = &url.name;
        if url.uses_tls && lacks_ca {
            return Err(format!(
                "the upstream '{name}' needs a tls-ca-cert-file or a tls-ca-cert-dir"
            ));
        }
        let kept = old.get(name).filter(|it| it.url == *url).cloned();
        let upstream = kept.unwrap_or_else(|| Arc::new(Upstream::new(url.clone(), workers)));
        upstreams.insert(name.clone(), upstream);
    }
    Ok(upstreams)
}

fn routes(settings: &Settings, upstreams: &Upstreams) -> Result<BTreeMap<String, Rules>, String> {
    let declared = settings.federation().routes.get();
    let mut tenants_by_upstream = BTreeMap::new();
    let mut by_tenant = BTreeMap::new();
    for (tenant, targets) in &declared.by_tenant {
        let mut routes = Routes::default();
        for (prefix, target) in targets.iter() {
            let Some(name) = &target.0 else {
                routes.insert(prefix, None);
                continue;
            };
            let unknown = || format!("a route leads to '{name}', which federation-upstreams lacks");
            routes.insert(prefix, Some(Arc::clone(upstreams.get(name).ok_or_else(unknown)?)));
            if let Some(other) = tenants_by_upstream.insert(name, tenant).filter(|it| *it != tenant)
            {
                return Err(format!(
                    "the tenants '{other}' and '{tenant}' would share the keys of the upstream \
                     '{name}'; declare one for each"
                ));
            }
        }
        by_tenant.insert(tenant.clone(), Rules { routes, ..Rules::default() });
    }
    Ok(by_tenant)
}

fn add_policies(
    settings: &Settings,
    by_tenant: &mut BTreeMap<String, Rules>,
) -> Result<(), String> {
    for (tenant, policies) in &settings.federation().key_policies.get().by_tenant {
        let rules = by_tenant.entry(tenant.clone()).or_default();
        // A prefix comes after the shorter ones that it begins with.
        for (prefix, policy) in policies.iter() {
            if policy.has_limits()
                && (rules.upstream_of(prefix).is_some() || rules.is_split(prefix))
            {
                return Err(format!(
                    "the policy of {tenant}/{}* limits keys of an upstream, which only that \
                     server can do",
                    prefix.escape_ascii()
                ));
            }
            let whole = policy.and(rules.policy_of(prefix));
            rules.policies.insert(prefix, whole);
            rules.strictest = rules.strictest.and(whole);
        }
    }
    Ok(())
}
