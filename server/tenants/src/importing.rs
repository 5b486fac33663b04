//! [`TenantImport`]: fills a new partition, and then gives it to a tenant in one step.
//!
//! The tenant is served from its old data until then, and keeps those after any failure.

use ferrokit_redis::{Refusal, Result, rdb};
use ferrokit_server_core::commands::importing::Import;
use ferrokit_server_core::commands::seams::READ_ONLY;
use ferrokit_server_core::commands::services::Services;
use ferrokit_server_core::tenants::Tenant;
use ferrokit_server_core::tenants::definition::Quota;

pub struct TenantImport {
    pub tenant: Vec<u8>,
    /// The tenant may exist.
    pub replaces: bool,
    pub skips_unsupported: bool,
}

impl TenantImport {
    /// Blocks. In a running server, `fill` must fail soon after the order of its role has changed.
    pub fn run<T>(
        &self,
        server: &Services,
        fill: impl FnOnce(&Import<'_>) -> ferrokit_engine::Result<T>,
    ) -> Result<T> {
        let host = &server.host;
        let own = server.store();
        let busy = |_| Refusal::text("TRYAGAIN Another tenant is being imported");
        let _importing = server.awake_tenants.importing.try_lock().map_err(busy)?;
        if own.is_replica() {
            return Err(READ_ONLY);
        }
        if let Ok(tenant) = server.tenants.get(&self.tenant) {
            self.check(&tenant, 0)?;
        }
        let filling = host.wait(server.tenants.begin_filling(own, &self.tenant))?;
        // Unlogged keys may reach the device before the log does.
        let strongest = own.engine().capabilities().strongest_durability;
        host.wait(own.engine().sync(strongest))?;
        let databases = if server.router.is_some() { 1 } else { own.databases() };
        let store = &own.on_partition(filling.partition)?.limited_to(databases);
        let filled =
            fill(&Import { host, store, name: "", skips_unsupported: self.skips_unsupported })?;
        host.wait(rdb::finish_load(store))?;
        if let Some(inventory) = own.engine().as_inventory() {
            while !host.wait(inventory.count())? {}
        }
        let bytes = server.persistence.bytes_of(filling.partition);
        host.wait(filling.finish(own, |tenant| self.check(tenant, bytes)))?;
        host.wait(own.engine().sync(strongest))?;
        Ok(filled)
    }

    /// Whether a tenant may get so many bytes in place of its data.
    fn check(&self, tenant: &Tenant, bytes: u64) -> Result<()> {
        let name = &tenant.name;
        let why = match tenant.definition().limit(Quota::Bytes) {
            _ if !self.replaces => "exists already, and no replacement was asked for".to_owned(),
            limit @ 1.. if bytes > limit => {
                format!("has MAXBYTES {limit}, and the data take {bytes}")
            }
            _ => return Ok(()),
        };
        Err(Refusal::Text(format!("ERR the tenant '{name}' {why}").into()))
    }
}
