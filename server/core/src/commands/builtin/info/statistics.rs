//! INFO about past work: counters, commands, errors, latencies.

use std::collections::BTreeMap;

use super::{Text, sum};
use crate::access::denials::Reason;
use crate::clients::pubsub::Kind;
use crate::commands::context::Context;

/// Only an engine with an index reports each expired key. Another one may count them itself.
fn expired_keys(cx: &Context<'_>) -> u64 {
    if cx.services.store().own_engine().as_expiries().is_some() {
        return cx.services.store().told_expired();
    }
    let stats = cx.services.persistence.engine().stats();
    let counted = ["expired_keys", "expired_collected"].iter().find_map(|name| stats.get(name));
    counted.unwrap_or_else(|| cx.services.store().told_expired())
}

pub(super) fn stats(cx: &Context<'_>, out: &mut Text) {
    let per_second = |bytes: u64| format!("{:.2}", bytes as f64 / 1024.0);
    let input = sum(cx, |it| &it.input_bytes_per_second);
    let output = sum(cx, |it| &it.output_bytes_per_second);
    let tracking = &cx.services.clients.tracking;
    let subscribed = |kind: Kind| cx.services.clients.pubsub.count(kind) as u64;
    out.section("Stats");
    for (name, value) in [
        ("total_connections_received", sum(cx, |it| &it.connections)),
        ("total_commands_processed", sum(cx, |it| &it.commands)),
        ("instantaneous_ops_per_sec", sum(cx, |it| &it.commands_per_second)),
        ("total_net_input_bytes", sum(cx, |it| &it.input_bytes)),
        ("total_net_output_bytes", sum(cx, |it| &it.output_bytes)),
    ] {
        out.field(name, value);
    }
    out.field("instantaneous_input_kbps", per_second(input));
    out.field("instantaneous_output_kbps", per_second(output));
    for (name, value) in [
        ("rejected_connections", sum(cx, |it| &it.rejected_connections)),
        ("expired_keys", expired_keys(cx)),
        ("expired_events_dropped", cx.services.store().untold_expired()),
        ("expired_time_cap_reached_count", 0),
        ("evicted_keys", cx.services.persistence.data_limit.evicted()),
        ("evicted_clients", cx.services.clients.table.memory.evicted()),
        ("total_eviction_exceeded_time", 0),
        ("current_eviction_exceeded_time", 0),
        ("keyspace_hits", sum(cx, |it| &it.keyspace_hits)),
        ("keyspace_misses", sum(cx, |it| &it.keyspace_misses)),
        ("pubsub_channels", subscribed(Kind::Channel)),
        ("pubsub_patterns", subscribed(Kind::Pattern)),
        ("pubsubshard_channels", subscribed(Kind::ShardChannel)),
        ("latest_fork_usec", 0),
        ("total_forks", 0),
        ("migrate_cached_sockets", cx.services.idle_links.count() as u64),
        ("slave_expires_tracked_keys", 0),
        ("active_defrag_hits", 0),
        ("active_defrag_misses", 0),
        ("active_defrag_key_hits", 0),
        ("active_defrag_key_misses", 0),
        ("total_active_defrag_time", 0),
        ("current_active_defrag_time", 0),
        ("tracking_total_keys", tracking.keys() as u64),
        ("tracking_total_items", tracking.items() as u64),
        ("tracking_total_prefixes", tracking.prefixes() as u64),
        ("unexpected_error_replies", 0),
        ("total_error_replies", sum(cx, |it| &it.errors)),
        ("dump_payload_sanitizations", 0),
        ("total_reads_processed", sum(cx, |it| &it.reads)),
        ("total_writes_processed", sum(cx, |it| &it.writes)),
        // Every worker reads and writes for its own clients; no other threads do.
        ("io_threaded_reads_processed", 0),
        ("io_threaded_writes_processed", 0),
        ("client_output_buffer_limit_disconnections", sum(cx, |it| &it.output_disconnections)),
        ("combined_commands", sum(cx, |it| &it.combined_commands)),
        ("combined_writes", sum(cx, |it| &it.combined_writes)),
        ("batched_commands", sum(cx, |it| &it.batched_commands)),
        ("batched_writes", sum(cx, |it| &it.batched_writes)),
        ("read_aheads", sum(cx, |it| &it.read_aheads)),
        ("express_commands", cx.services.statistics.of_express_worker().commands.get()),
    ] {
        out.field(name, value);
    }
    for reason in Reason::ALL {
        let workers = cx.services.statistics.workers.iter();
        let count: u64 = workers.map(|stats| stats.denials[reason as usize].get()).sum();
        let name = match reason {
            Reason::Command => "cmd",
            Reason::Database => "db",
            _ => reason.name(),
        };
        out.prefixed_field("acl_access_denied_", name, count);
    }
    out.field("total_turn_cpu_usec", sum(cx, |it| &it.slice_micros));
    let slices = cx.services.statistics.workers.iter().map(|it| it.longest_slice_micros.get());
    out.field("longest_turn_cpu_usec", slices.max().unwrap_or(0));
    out.field("audit_log_lost_lines", cx.services.access.audit.lost_lines());
    // Expired keys are never visible, so none of them are stale.
    out.field("expired_stale_perc", "0.00");
}

pub(super) fn commands(cx: &Context<'_>, out: &mut Text) {
    out.section("Commandstats");
    for entry in cx.services.registry.entries() {
        let of_workers = || cx.services.statistics.workers.iter().map(|it| it.of(entry.number));
        if of_workers().all(|it| it.calls.get() | it.rejected.get() | it.failed.get() == 0) {
            continue;
        }
        let calls: u64 = of_workers().map(|it| it.calls.get()).sum();
        let nanos: u64 = of_workers().map(|it| it.nanos.get()).sum();
        let rejected: u64 = of_workers().map(|it| it.rejected.get()).sum();
        let failed: u64 = of_workers().map(|it| it.failed.get()).sum();
        let micros = nanos / 1000;
        let per_call = if calls == 0 { 0.0 } else { micros as f64 / calls as f64 };
        out.prefixed_field(
            "cmdstat_",
            entry.name,
            format_args!(
                "calls={calls},usec={micros},usec_per_call={per_call:.2},\
                 rejected_calls={rejected},failed_calls={failed}"
            ),
        );
    }
}

pub(super) fn errors(cx: &Context<'_>, out: &mut Text) {
    let mut by_code = BTreeMap::new();
    cx.services.statistics.workers.iter().for_each(|stats| stats.add_errors_to(&mut by_code));
    out.section("Errorstats");
    for (code, count) in by_code {
        // Some codes come from clients. They must not break the line or the field.
        let code = code.replace(|c: char| matches!(c, ':' | '\r' | '\n') || !c.is_ascii(), "_");
        out.field(&format!("errorstat_{code}"), format_args!("count={count}"));
    }
}

pub(super) fn latencies(cx: &Context<'_>, out: &mut Text) {
    out.section("Latencystats");
    if !cx.services.settings.latency_tracking.get() {
        return;
    }
    let percentiles = cx.services.settings.latency_percentiles.get();
    for entry in cx.services.registry.entries() {
        let distribution = cx.services.statistics.distribution(entry.number);
        if distribution.total() == 0 {
            continue;
        }
        let figures: Vec<String> = percentiles
            .0
            .iter()
            .map(|&percent| {
                let micros = distribution.percentile(percent) as f64 / 1000.0;
                format!("p{percent}={micros:.3}")
            })
            .collect();
        out.prefixed_field("latency_percentiles_usec_", entry.name, figures.join(","));
    }
}
