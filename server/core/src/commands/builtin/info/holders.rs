//! INFO about the holders of memory: the engine, requests, clients, modules and the allocator.
//!
//! Each holder reports its own count. So memory that has no holder here shows as a gap between their
//! sum and `used_memory_rss`.

use std::collections::BTreeMap;

use ferrokit_engine::Stats;

use super::Text;
use crate::commands::Services;
use crate::commands::builtin::memory::AllocatorUsage;
use crate::system::process::ProcessMemory;

/// The beginning of their fields.
pub(crate) const HOLDER_PREFIX: &str = "mem_held_by_";

pub(super) fn write(
    server: &Services,
    process: ProcessMemory,
    allocator: AllocatorUsage,
    out: &mut Text,
) {
    let holders = holders(server, process, allocator);
    out.field("mem_held", holders.values().sum::<u64>());
    for (name, bytes) in holders {
        out.prefixed_field(HOLDER_PREFIX, name, bytes);
    }
}

fn holders(
    server: &Services,
    process: ProcessMemory,
    allocator: AllocatorUsage,
) -> BTreeMap<&'static str, u64> {
    let mut holders = BTreeMap::new();
    let mut add = |name, bytes| *holders.entry(name).or_default() += bytes;
    let tenants = server.awake_tenants.all();
    for services in tenants.iter().map(|it| &**it).chain([server]) {
        of_tenant(services, &mut add);
    }
    for (name, bytes) in server.features.iter().filter_map(|feature| feature.held_memory()) {
        add(name, bytes);
    }
    add("requests", server.request_memory.reserved() as u64);
    add("program", server.persistence.startup_bytes());
    let engine = engine_stats(server);
    // These lie on the heap, and are no part of `memory_bytes`.
    for buffers in ["log_buffer_bytes", "job_buffer_bytes"] {
        add("engine", engine.get(buffers).unwrap_or(0));
    }
    let named: u64 = holders.values().sum();
    let AllocatorUsage { allocated, active, .. } = allocator;
    let mapped = engine.get("memory_bytes");
    // An engine without maps of its own gets what no other holder has, as the data does in Redis.
    *holders.entry("engine").or_default() += mapped.unwrap_or(allocated.saturating_sub(named));
    // Pages that the allocator has never touched take no memory. Neither does what a request has
    // reserved but not taken, and it will come out of the free blocks.
    let pages = active.min(process.anonymous_bytes.saturating_sub(mapped.unwrap_or(0)));
    holders.insert("allocator", pages.saturating_sub(allocated.max(named)));
    holders.insert("files", process.resident_bytes.saturating_sub(process.anonymous_bytes));
    holders
}

fn of_tenant(services: &Services, add: &mut impl FnMut(&'static str, u64)) {
    add("clients", services.clients.table.unreserved_bytes() as u64);
    add("tracking", services.clients.tracking.bytes() as u64);
    add("scripts", services.scripts.kept_bytes());
    add("collections", services.store().resident_bytes() as u64);
    for module in &services.registry.modules {
        if let Some(held_bytes) = module.held_bytes {
            add(module.name, held_bytes(services.store()));
        }
    }
}

fn engine_stats(server: &Services) -> Stats {
    if server.persistence.is_loading() { Stats::new() } else { server.persistence.engine().stats() }
}
