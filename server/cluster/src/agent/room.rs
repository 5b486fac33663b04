//! Whether a server can take the keys of a move, and still has room for the writes of its clients.

use ferrokit_engine::{Durability, EngineUrl};
use ferrokit_redis::EvictionPolicy;
use ferrokit_server_core::commands::Services;

/// A move leaves so much of the device to the clients.
const SPARE_BYTES: u64 = 16 << 20;
/// An engine has new data in its log and in its files, until it trims the log after about so much.
const LOGGED_BYTES_MAX: u64 = 256 << 20;

/// Why so many more bytes of data do not fit.
pub(super) fn lack(services: &Services, bytes: u64) -> Option<String> {
    lack_below_limit(services, bytes).or_else(|| lack_on_device(services, bytes))
}

fn lack_below_limit(services: &Services, bytes: u64) -> Option<String> {
    let limit = services.settings.maxmemory.get();
    let evicts = services.settings.maxmemory_policy.get() != EvictionPolicy::NoEviction;
    if limit == 0 || evicts || services.store().is_replica() {
        return None;
    }
    let left = limit.saturating_sub(services.persistence.data_bytes());
    (left < bytes).then(|| format!("its maxmemory leaves {left} bytes"))
}

pub(super) fn lack_on_device(services: &Services, bytes: u64) -> Option<String> {
    let persistence = &services.persistence;
    if persistence.engine().capabilities().strongest_durability == Durability::Memory {
        return None;
    }
    let url = EngineUrl::parse(&services.settings.engine_url()).ok()?;
    let free = services.host.fs.free_bytes(url.path())?;
    // An object tier takes what the device cannot hold.
    let stored = if url.take("object").is_some() { 0 } else { bytes };
    let needed = stored.saturating_add(bytes.min(LOGGED_BYTES_MAX) + SPARE_BYTES);
    (free < needed).then(|| format!("its device has {free} bytes free, and needs {needed}"))
}
