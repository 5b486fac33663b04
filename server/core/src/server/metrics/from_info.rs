//! The metrics that are fields of INFO. A field that is absent gives no metric.

use std::collections::BTreeMap;
use std::fmt::Write;

use ferrokit_service::metrics::head;

use self::Reading::{Is, Number};
use crate::commands::InfoFields;
use crate::commands::builtin::info::HOLDER_PREFIX;
use crate::statistics::figures::{Figure, Figures, series};

/// The sections that have the fields below.
pub(super) const SECTIONS: &[&str] =
    &["clients", "memory", "stats", "replication", "cpu", "cluster"];

/// How the text of a field becomes a value.
#[derive(Clone, Copy)]
enum Reading {
    /// As it is. INFO says -1 for "never", which gives no metric.
    Number,
    /// 1 for this word, and 0 for any other.
    Is(&'static str),
}

/// A metric, its field, the reading, and the description. The name of a counter ends in `_total`.
type Row = (&'static str, &'static str, Reading, &'static str);

#[rustfmt::skip]
const ROWS: &[Row] = &[
    ("blocked_clients", "blocked_clients", Number, "Clients that wait in a blocking command"),
    ("memory_used_bytes", "used_memory", Number, "The memory that maxmemory is compared with"),
    ("memory_resident_bytes", "used_memory_rss", Number, "Resident memory of the process"),
    ("maxmemory_bytes", "maxmemory", Number, "The limit of the data, or 0"),
    ("maxmemory_refuses_writes", "maxmemory_policy", Is("noeviction"), "Whether nothing is evicted at the limit"),
    ("request_memory_bytes", "mem_requests", Number, "Memory that the requests of all clients have reserved"),
    ("request_memory_max_bytes", "mem_requests_max", Number, "Their limit, or 0"),
    ("request_memory_usable_bytes", "mem_requests_usable", Number, "That limit, or less while the process is short of memory"),
    ("request_memory_refusals_total", "mem_requests_refusals", Number, "Times that a request was refused memory"),
    ("cpu_user_seconds_total", "used_cpu_user", Number, "Processor time in the program"),
    ("cpu_system_seconds_total", "used_cpu_sys", Number, "Processor time in the kernel"),
    ("expired_keys_total", "expired_keys", Number, "Keys that have expired"),
    ("expired_events_dropped_total", "expired_events_dropped", Number, "Expired keys whose events were dropped"),
    ("evicted_keys_total", "evicted_keys", Number, "Keys evicted at maxmemory"),
    ("failed_logins_total", "acl_access_denied_auth", Number, "Logins with a wrong name or password"),
    ("denied_commands_total", "acl_access_denied_cmd", Number, "Requests denied for their command"),
    ("denied_keys_total", "acl_access_denied_key", Number, "Requests denied for a key"),
    ("denied_channels_total", "acl_access_denied_channel", Number, "Requests denied for a channel"),
    ("denied_databases_total", "acl_access_denied_db", Number, "Requests denied for a database"),
    ("audit_lost_lines_total", "audit_log_lost_lines", Number, "Lines that the audit log's file has refused"),

    ("is_replica", "role", Is("slave"), "Whether the server follows a primary"),
    ("connected_replicas", "connected_slaves", Number, "Replicas of this server"),
    ("replication_offset_bytes", "master_repl_offset", Number, "The position in the stream of replication"),
    ("primary_link_up", "master_link_status", Is("up"), "Whether the replica gets its primary's writes"),
    ("primary_link_down_seconds", "master_link_down_since_seconds", Number, "Time since the link to the primary broke"),
    ("primary_last_io_seconds", "master_last_io_seconds_ago", Number, "Time since the primary was last heard"),
    ("primary_sync_in_progress", "master_sync_in_progress", Number, "Whether the replica receives a full copy"),
    ("primary_refused", "master_refused", Number, "Whether the replica keeps its data, because its primary has worse ones"),
    ("primary_starting", "master_starting", Number, "Whether a primary waits for its replicas, or catches up with one"),
    ("detached", "detached", Number, "Whether the store is a copy that holds back its region and its sinks"),
    ("sync_objections_total", "sync_objections", Number, "Times that a replica has refused the data of this server"),
    ("redis_sync_refusals_total", "sync_redis_refusals", Number, "Times that Redis or Valkey was refused a full copy"),
    ("redis_backlog_bytes", "mem_redis_backlog", Number, "The commands that are kept in memory for Redis and Valkey"),
    ("full_syncs_total", "sync_full", Number, "Full copies begun for replicas"),
    ("partial_syncs_total", "sync_partial_ok", Number, "Replicas that resumed from the log"),
    ("refused_partial_syncs_total", "sync_partial_err", Number, "Replicas that could not resume from the log"),

    ("cluster_up", "cluster_state", Is("ok"), "Whether the server has a majority, and the slots have primaries"),
    ("cluster_servers", "cluster_known_nodes", Number, "Servers of the cluster"),
    ("cluster_diverged_replicas", "cluster_diverged_replicas", Number, "Replicas that keep writes which their primary lacks, until the operator decides."),
    ("cluster_quarantined", "cluster_quarantined", Number, "1 while the state of the Raft group here is a copy, which has no vote."),
    ("cluster_stale_primaries", "cluster_stale_primaries", Number, "Primaries that have restarted, and wait to be compared with their replicas."),
    ("cluster_failed_servers", "cluster_failed_nodes", Number, "Servers that have been silent for their timeout"),
    ("cluster_voters", "cluster_voters", Number, "Members of the Raft group that have not failed"),
    ("cluster_shard_ready", "cluster_my_shard_ready", Number, "Whether all replicas of this shard could take over"),
    ("cluster_slot_moves", "cluster_slot_moves", Number, "Moves of slots that are not done"),
    ("cluster_slot_moves_failing", "cluster_slot_moves_failing", Number, "Moves of which an attempt has failed"),
    ("cluster_slots_unconfirmed", "cluster_slots_unconfirmed", Number, "Moved slots whose keys stay until their owner has enough copies"),
    ("cluster_slots_stranded", "cluster_slots_stranded", Number, "Slots with keys here that their owner has not got"),
    ("cluster_dropped_publications_total", "cluster_dropped_publications", Number, "Messages that may not have reached another server"),
    ("cluster_forwarded_requests_total", "cluster_forwarded_requests", Number, "Requests that other servers have answered"),
];

pub(super) fn write(out: &mut String, info: &InfoFields) {
    for &(name, field, reading, help) in ROWS {
        let value = info.get(field).and_then(|text| match reading {
            Number => text.parse::<f64>().ok().filter(|number| *number >= 0.0),
            Is(word) => Some(f64::from(text == word)),
        });
        if let Some(value) = value {
            head(out, name, if name.ends_with("_total") { "counter" } else { "gauge" }, help);
            // Writing to a string cannot fail.
            let _ = writeln!(out, "ferrokit_{name} {value}");
        }
    }
    write_holders(out, info);
    write_replicas(out, info);
}

fn write_holders(out: &mut String, info: &InfoFields) {
    let holders =
        info.iter().filter_map(|(name, bytes)| Some((name.strip_prefix(HOLDER_PREFIX)?, bytes)));
    series(
        out,
        "memory_held_bytes",
        "gauge",
        "Resident memory of each of its holders",
        "holder",
        holders,
    );
}

/// A line `slaveN` of INFO.
struct Replica {
    is_online: bool,
    lag_bytes: u64,
    lag_seconds: u64,
}

const GAUGES: &[Figure<Replica>] = &[
    ("online", "Whether a replica has its full copy", |it| it.is_online.into()),
    ("lag_bytes", "Writes that a replica has not acknowledged", |it| it.lag_bytes),
    ("lag_seconds", "Time since a replica last acknowledged", |it| it.lag_seconds),
];

fn write_replicas(out: &mut String, info: &InfoFields) {
    let lines = info.iter().filter(|(name, _)| {
        name.strip_prefix("slave").is_some_and(|number| number.parse::<u32>().is_ok())
    });
    // A replica that has reconnected can be listed twice, but a series must not be. The later counts.
    let replicas: BTreeMap<_, _> = lines.filter_map(|(_, line)| replica(line)).collect();
    let figures = Figures { label: "replica", gauges: GAUGES, counters: &[] };
    figures.write_metrics(out, &Vec::from_iter(&replicas));
}

/// The label and the figures of a replica.
fn replica(line: &str) -> Option<(String, Replica)> {
    let part = |name: &str| line.split(',').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
    let number = |name: &str| part(name)?.parse::<u64>().ok();
    // A replica announces any name it likes.
    let host = part("ip")?.replace(|it: char| !it.is_ascii_graphic() || "\"\\".contains(it), "_");
    let replica = Replica {
        is_online: part("state")? == "online",
        lag_bytes: number("lag_bytes")?,
        lag_seconds: number("lag")?,
    };
    Some((format!("{host}:{}", number("port")?), replica))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(info: &str) -> Vec<String> {
        let mut out = String::new();
        write(&mut out, &InfoFields(info.replace(' ', "\r\n")));
        let samples = out.lines().filter_map(|line| line.strip_prefix("ferrokit_"));
        samples.map(str::to_owned).collect()
    }

    #[test]
    fn each_replica_has_one_series_of_its_lag() {
        let info = "role:master slave_priority:100 \
            slave0:ip=::1,port=1,state=online,lag=70,lag_bytes=990 \
            slave1:ip=a\"b,port=2,state=send_bulk,lag=0,lag_bytes=1000 \
            slave2:ip=::1,port=1,state=online,lag_bytes=100,lag=1 master_repl_offset:1000";
        let expected = [
            "is_replica 0",
            "replication_offset_bytes 1000",
            "replica_online{replica=\"::1:1\"} 1",
            "replica_online{replica=\"a_b:2\"} 0",
            "replica_lag_bytes{replica=\"::1:1\"} 100",
            "replica_lag_bytes{replica=\"a_b:2\"} 1000",
            "replica_lag_seconds{replica=\"::1:1\"} 1",
            "replica_lag_seconds{replica=\"a_b:2\"} 0",
        ];
        assert_eq!(samples(info), expected);
    }

    #[test]
    fn words_become_numbers_and_never_is_left_out() {
        let info = "role:slave master_link_status:down master_last_io_seconds_ago:-1 \
            master_link_down_since_seconds:7";
        let expected = ["is_replica 1", "primary_link_up 0", "primary_link_down_seconds 7"];
        assert_eq!(samples(info), expected);
    }
}
