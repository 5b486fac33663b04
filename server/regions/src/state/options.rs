//! What the parameters and the store's record ask for.

use std::time::Duration;

use ferrokit_engine::{Error, Result};
use ferrokit_redis::Store;
use ferrokit_regions::{Options, Scope, Tuning};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_federation::prefixes::Homes;

use crate::parameters::{RegionSettings, SharedEviction};

pub(crate) const OPERATION: &str = "--region";
/// The value of `region` that makes a store a plain one again.
const PLAIN: &str = "no";

/// The log keeps at most this share of `maxmemory`, unless that is less than these bytes.
const LOG_SHARE: u64 = 4;
const LOG_BYTES_MIN: u64 = 256 << 10;
const SHADOW_SHARE: u64 = 4;

/// The name that the parameters give.
pub(crate) fn configured_name(settings: &Settings) -> Option<String> {
    Some(settings.region().name.to_text()).filter(|name| !name.is_empty() && name != PLAIN)
}

/// Whether a primary is to delete its store's record.
pub(crate) fn wants_plain_store(settings: &Settings) -> bool {
    settings.region().name.to_text() == PLAIN
}

/// The region of a server in any role.
pub(crate) async fn name_of(settings: &Settings, store: &Store) -> Option<String> {
    let stored = ferrokit_regions::stored(store).await.ok().flatten();
    stored.map(|(name, _)| name).or_else(|| configured_name(settings))
}

/// Refuses parameters that would have no effect.
pub(crate) fn check_parameters(settings: &Settings) -> Result<()> {
    let databases = settings.region().databases.get();
    let has_scope = !databases.0.is_empty() || !settings.region().prefixes.get().0.is_empty();
    if has_scope && settings.region().name.is_empty() {
        let why = "region-databases and region-prefixes need the name of the region";
        return Err(Error::invalid(OPERATION, why));
    }
    let count = if settings.cluster_enabled.get() { 1 } else { settings.databases.get() };
    if let Some(absent) = databases.0.iter().find(|it| i64::from(it.0) >= count) {
        let why = format!("this server has no database {}", absent.0);
        return Err(Error::invalid("--region-databases", why));
    }
    Ok(())
}

/// `region-homes`, as federation takes it.
pub(crate) fn homes(settings: &Settings) -> Result<Homes, String> {
    let shared = settings.region().prefixes.get();
    let mut homes = Homes::new();
    for (prefix, home) in &settings.region().homes.get().0 {
        let own = configured_name(settings).ok_or("region-homes needs the name of the region")?;
        if !shared.0.is_empty() && !shared.0.iter().any(|it| prefix.as_bytes().starts_with(it)) {
            return Err(format!(
                "region-homes names {prefix}, which region-prefixes does not share"
            ));
        }
        homes.push((prefix.clone().into_bytes(), (*home != own).then(|| home.clone())));
    }
    Ok(homes)
}

/// The region that a primary of this store opens. Without the parameter, the record decides.
pub(crate) async fn resolve(settings: &Settings, store: &Store) -> Result<Option<Options>> {
    // A plain server must start on a damaged store too.
    let is_plain =
        settings.region().name.is_empty() && !store.has_region_record().await.unwrap_or(false);
    if is_plain || wants_plain_store(settings) {
        return Ok(None);
    }
    let stored = ferrokit_regions::stored(store).await.map_err(|it| it.into_error(OPERATION))?;
    let tuning = tuning(settings);
    let Some(name) = configured_name(settings) else {
        return Ok(stored.map(|(name, scope)| Options { name, scope, tuning }));
    };
    if let Some((other, _)) = stored.filter(|(other, _)| *other != name) {
        let why = format!(
            "the store belongs to the region '{other}', not to '{name}': start with that name, or \
             once with --region no to make it a plain store"
        );
        return Err(Error::invalid(OPERATION, why));
    }
    let scope =
        Scope::new(&settings.region().databases.get().0, &settings.region().prefixes.get().0);
    Ok(Some(Options { name, scope, tuning }))
}

/// Deletes the record that has come with a file to a plain server. With it, a later region would take
/// the keys for an old copy, and drop the writes since.
pub async fn drop_restored_record(store: &Store) -> ferrokit_redis::Result<()> {
    if let Ok(Some(_)) = store.restored_region().await {
        store.set_restored_region(None).await?;
        tracing::warn!("the keys come from a region, and are plain data without --region");
    }
    Ok(())
}

/// The log does not count against `maxmemory`, so it stays small beside that.
fn log_bytes_max(settings: &Settings) -> u64 {
    let configured = settings.region().log_size.get();
    match settings.maxmemory.get() {
        0 => configured,
        limit => configured.min((limit / LOG_SHARE).max(LOG_BYTES_MIN)),
    }
}

/// The metadata of shared keys has a share beside `maxmemory`, and what the data leaves of that.
pub(crate) fn shadow_bytes_max(server: &Services) -> u64 {
    match server.settings.maxmemory.get() {
        0 => u64::MAX,
        limit => limit / SHADOW_SHARE + limit.saturating_sub(server.persistence.data_bytes()),
    }
}

/// With local keys beside them, the policy may be meant only for those.
pub(super) fn evicts_shared_keys(server: &Services) -> bool {
    match server.settings.region().eviction.get() {
        SharedEviction::Auto => server.store().shares_all(),
        SharedEviction::Yes => true,
        SharedEviction::No => false,
    }
}

pub(super) fn tuning(settings: &Settings) -> Tuning {
    Tuning {
        compresses: settings.region().compression.get(),
        log_bytes_max: log_bytes_max(settings),
        settle_time: Duration::from_millis(settings.region().settle_time.get_unsigned()),
        max_clock_skew: Duration::from_millis(settings.region().max_clock_skew.get_unsigned()),
    }
}
