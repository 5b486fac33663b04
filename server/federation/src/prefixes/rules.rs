//! [`Prefixes`]: the [`Rules`] of each tenant, from `federation-routes` and `key-policies`.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwap;
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::seams::{Assembly, RulesVersion};
use ferrokit_server_core::configuration::settings::Settings;

use super::home::Home;
use crate::parameters::FederationSettings;
use crate::parameters::policies::Policy;
use crate::parameters::prefixes::{DEFAULT_TENANT, PrefixMap};
use crate::upstream::Upstream;

/// `None` is this server.
type Routes = PrefixMap<Option<Arc<Upstream>>>;
type Upstreams = BTreeMap<String, Arc<Upstream>>;

/// Prefixes of the default tenant, each with the name of an upstream, or `None` for this server.
pub type Homes = Vec<(Vec<u8>, Option<String>)>;
type FindHomes = fn(&Settings) -> Result<Homes, String>;

/// The routes and policies of one tenant.
#[derive(Default)]
pub struct Rules {
    pub(super) routes: Routes,
    /// Where the commands go for keys of which this server has a copy.
    pub(super) homes: Routes,
    /// Each includes the policies of the shorter prefixes.
    policies: PrefixMap<Policy>,
    /// What all policies together demand.
    pub(super) strictest: Policy,
    /// `federation-partial-reads`.
    pub(super) allows_partial_reads: bool,
}

impl Rules {
    pub(super) fn is_empty(&self) -> bool {
        !self.forwards_any() && self.policies.is_empty()
    }

    pub(super) fn forwards_any(&self) -> bool {
        !self.routes.is_empty() || !self.homes.is_empty()
    }

    /// `None` if the commands on the key run here.
    pub fn upstream_of(&self, key: &[u8]) -> Option<&Arc<Upstream>> {
        self.route_of(key).or_else(|| self.homes.longest(key)?.as_ref())
    }

    /// Whether other servers forward the commands on the key to this one.
    pub(super) fn is_home_of(&self, key: &[u8]) -> bool {
        self.homes.longest(key).is_some_and(Option::is_none)
    }

    /// `None` if this server has the key.
    pub(super) fn route_of(&self, key: &[u8]) -> Option<&Arc<Upstream>> {
        self.routes.longest(key)?.as_ref()
    }

    /// Whether the keys that begin with `start` lie on several servers.
    pub(super) fn is_split(&self, start: &[u8]) -> bool {
        let first = self.route_of(start);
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
    find_homes: OnceLock<FindHomes>,
    home: OnceLock<Weak<dyn Home>>,
}

impl Prefixes {
    pub fn new(version: Arc<RulesVersion>) -> Self {
        Self {
            table: ArcSwap::default(),
            version,
            find_homes: OnceLock::new(),
            home: OnceLock::new(),
        }
    }

    /// Lets another feature forward commands by its own parameters, which must be applied to
    /// `Subsystem::Rules`.
    ///
    /// # Errors
    /// Why the parameters do not fit together.
    pub fn take_homes_from(&self, assembly: &Assembly, find: FindHomes) -> Result<(), String> {
        self.find_homes.get_or_init(|| find);
        self.configure(&assembly.settings, assembly.workers)
    }

    /// Names the feature that knows whether this server can be the home of its prefixes.
    pub fn ask_about_home(&self, home: Weak<dyn Home>) {
        self.home.get_or_init(|| home);
    }

    pub(super) fn home(&self) -> Option<Arc<dyn Home>> {
        self.home.get()?.upgrade()
    }

    /// Those of a tenant. They may be empty.
    pub fn rules(&self, services: &Services) -> Arc<Rules> {
        let name = services.tenant().map_or(DEFAULT_TENANT, |tenant| &tenant.name);
        self.table.load().by_tenant.get(name).cloned().unwrap_or_default()
    }

    /// The name of an upstream that has keys of a tenant.
    pub fn any_upstream_of(&self, tenant: &str) -> Option<String> {
        let table = self.table.load();
        let mut routes = table.by_tenant.get(tenant)?.routes.iter();
        routes.find_map(|(_, upstream)| Some(upstream.as_ref()?.url.name.clone()))
    }

    /// How many prefixes of all tenants lie on upstreams.
    pub(crate) fn count_routed(&self) -> usize {
        let table = self.table.load();
        let routes = table.by_tenant.values().flat_map(|rules| rules.routes.iter());
        routes.filter(|(_, upstream)| upstream.is_some()).count()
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
        if let Some(find) = self.find_homes.get() {
            add_homes(find(settings)?, &upstreams, &mut rules)?;
        }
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
        let allows_partial_reads = settings.federation().partial_reads.get();
        by_tenant
            .insert(tenant.clone(), Rules { routes, allows_partial_reads, ..Rules::default() });
    }
    Ok(by_tenant)
}

fn add_homes(
    homes: Homes,
    upstreams: &Upstreams,
    by_tenant: &mut BTreeMap<String, Rules>,
) -> Result<(), String> {
    // Rules take the requests off the fast path.
    if homes.is_empty() {
        return Ok(());
    }
    let rules = by_tenant.entry(DEFAULT_TENANT.to_owned()).or_default();
    for (prefix, name) in homes {
        if rules.route_of(&prefix).is_some() || rules.is_split(&prefix) {
            return Err(format!("{}* has both a home and a route", prefix.escape_ascii()));
        }
        let find = |name| {
            let unknown = || format!("federation-upstreams lacks the home '{name}'");
            upstreams.get(&name).cloned().ok_or_else(unknown)
        };
        rules.homes.insert(&prefix, name.map(find).transpose()?);
    }
    Ok(())
}

fn add_policies(
    settings: &Settings,
    by_tenant: &mut BTreeMap<String, Rules>,
) -> Result<(), String> {
    for (tenant, policies) in &settings.federation().key_policies.get().by_tenant {
        let rules = by_tenant.entry(tenant.clone()).or_default();
        // A prefix comes after the shorter ones that it begins with.
        for (prefix, policy) in policies.iter() {
            if policy.has_limits() && (rules.route_of(prefix).is_some() || rules.is_split(prefix)) {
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
