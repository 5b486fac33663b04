//! INFO as a tenant sees it. A figure of the whole server would tell of the other tenants, so a
//! section that has any shows only the fields that are named here.

use super::Text;

/// These come wholly from the tenant's own services.
const OWN_SECTIONS: &[&str] =
    &["clients", "modules", "cdc", "commandstats", "errorstats", "latencystats", "keyspace"];

/// Of these sections, the fields whose names begin so.
const SHARED_SECTIONS: &[(&str, &str)] = &[
    (
        "server",
        "redis_ ferrokit_version tenant os arch_bits process_id run_id tcp_port server_time_usec \
         uptime_in_ hz configured_hz lru_clock",
    ),
    (
        "memory",
        "used_memory: used_memory_human used_memory_lua used_memory_vm_ used_memory_scripts \
         used_memory_functions number_of_ maxmemory mem_clients_normal mem_own_ mem_allocator \
         lazyfree",
    ),
    (
        "persistence",
        "loading: async_loading rdb_changes_since_last_save rdb_bgsave_in_progress \
         rdb_last_save_time rdb_last_bgsave_status aof_enabled aof_rewrite_in_progress \
         aof_last_write_status appendfsync writes_refused: writes_refused_causes",
    ),
    (
        "stats",
        "total_connections_received total_commands_processed instantaneous_ops_per_sec \
         total_net_input_bytes total_net_output_bytes instantaneous_input_kbps \
         instantaneous_output_kbps rejected_connections expired_keys expired_events_dropped \
         evicted_keys keyspace_ pubsub \
         tracking_ total_error_replies unexpected_error_replies acl_access_denied_ combined_ batched_",
    ),
    ("replication", "role connected_slaves master_link_status master_sync_in_progress"),
    ("cluster", "cluster_enabled"),
];

fn fields_of(section: &str) -> Option<&'static str> {
    SHARED_SECTIONS.iter().find(|(name, _)| *name == section).map(|(_, fields)| *fields)
}

pub(super) fn has_section(section: &str) -> bool {
    OWN_SECTIONS.contains(&section) || fields_of(section).is_some()
}

/// Removes the server's fields from the section that begins at `start`.
pub(super) fn hide_fields(section: &str, out: &mut Text, start: usize) {
    let Some(fields) = fields_of(section) else { return };
    let is_shown = |line: &&str| {
        line.starts_with(['#', '\r']) || fields.split(' ').any(|field| line.starts_with(field))
    };
    let whole = out.0.split_off(start);
    out.0.extend(whole.split_inclusive('\n').filter(is_shown));
}
