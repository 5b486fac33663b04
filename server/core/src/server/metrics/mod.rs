//! What the server reports at `/metrics`, `/health` and `/ready`.

mod commands;
mod from_info;

use std::fmt::Write;
use std::pin::Pin;
use std::sync::Arc;

use ferrokit_engine::{KeyspaceId, Result};
use ferrokit_service::metrics::{Observed, head, metric};

use crate::commands::write_stops::Cause;
use crate::commands::{InfoFields, Services};
use crate::statistics::counters::{Counter, WorkerStats};
use crate::statistics::figures::series;

pub(crate) use ferrokit_service::metrics::{MetricsServer, MetricsSocket};

/// Answers at `socket`, on a thread of its own.
pub(crate) fn serve(socket: MetricsSocket, services: &Arc<Services>) -> Result<MetricsServer> {
    let reporter = Arc::new(Reporter(Arc::clone(services)));
    let server = socket.serve(reporter, services.host.env.spawner.as_ref())?;
    tracing::info!(address = %server.address(), "metrics are served");
    Ok(server)
}

struct Reporter(Arc<Services>);

impl Observed for Reporter {
    fn metrics(&self) -> Pin<Box<dyn Future<Output = String> + '_>> {
        Box::pin(metrics(&self.0))
    }

    fn trouble(&self) -> Option<String> {
        trouble(&self.0)
    }

    fn unreadiness(&self) -> Pin<Box<dyn Future<Output = Option<String>> + '_>> {
        Box::pin(async {
            let info = InfoFields::read(&self.0, &["persistence", "replication"]).await;
            let of_features = || self.0.features.iter().find_map(|feature| feature.unreadiness());
            readiness(&info).err().or_else(of_features).map(str::to_owned)
        })
    }
}

/// Why the server has no data for clients, if so. One whose disk is full, or whose primary has gone,
/// still has.
fn readiness(info: &InfoFields) -> std::result::Result<(), &'static str> {
    if info.get("loading") != Some("0") {
        Err("the engine is not open yet")
    } else if info.get("master_sync_in_progress") == Some("1") {
        Err("the replica is copying its primary")
    } else if info.get("master_link_down_since_seconds") == Some("-1") {
        Err("the replica has not reached its primary yet")
    } else {
        Ok(())
    }
}

/// Why the server cannot do its work now, if so.
fn trouble(services: &Services) -> Option<String> {
    let Some(stop) = services.write_stops().into_iter().find(|it| !it.cause.is_intended()) else {
        if let Some(why) = services.features.iter().find_map(|feature| feature.trouble()) {
            return Some(why);
        }
        let why = "the log is not synced: writes are not durable";
        return services.persistence.is_sync_failing().then(|| why.to_owned());
    };
    Some(match stop.cause {
        Cause::Loading => stop.reason,
        _ => format!("{}: writes are refused", stop.reason),
    })
}

fn write_refusals(out: &mut String, services: &Services) {
    let stops = services.write_stops();
    let holds = |cause| u8::from(stops.iter().any(|stop| stop.cause == cause));
    let values = Cause::ALL.map(|cause| (cause.name(), holds(cause)));
    let help = "Whether writes are refused for this cause";
    series(out, "writes_refused", "gauge", help, "cause", values);
}

/// A counter of the workers: its name and what it counts.
type Total = (&'static str, &'static str, fn(&WorkerStats) -> &Counter);

const TOTALS: &[Total] = &[
    ("connections", "Connections accepted", |it| &it.connections),
    ("rejected_connections", "Connections refused", |it| &it.rejected_connections),
    ("commands", "Commands run", |it| &it.commands),
    ("error_replies", "Errors answered", |it| &it.errors),
    ("net_input_bytes", "Bytes received", |it| &it.input_bytes),
    ("net_output_bytes", "Bytes sent", |it| &it.output_bytes),
    ("keyspace_hits", "Keys read that were there", |it| &it.keyspace_hits),
    ("keyspace_misses", "Keys read that were not there", |it| &it.keyspace_misses),
    ("key_changes", "Keys changed", |it| &it.changes),
    ("output_limit_disconnections", "Clients disconnected for what they left untaken", |it| {
        &it.output_disconnections
    }),
];

async fn metrics(services: &Arc<Services>) -> String {
    let mut out = String::new();
    for (name, help, counter) in TOTALS {
        let sum: u64 = services.statistics.workers.iter().map(|stats| counter(stats).get()).sum();
        metric(&mut out, &format!("{name}_total"), "counter", help, sum);
    }
    let saves = &services.persistence.saves();
    for (name, help, value) in [
        ("connected_clients", "Connections now", services.clients.table.count() as u64),
        ("maxclients", "Connections there may be", services.clients.table.limit() as u64),
        ("uptime_seconds", "Seconds since the start", services.instance.uptime()),
        (
            "unsaved_changes",
            "Keys changed since the last checkpoint",
            saves.unsaved(services.statistics.changes()),
        ),
        ("last_save_timestamp_seconds", "Time of the last checkpoint", saves.last_at()),
        ("last_save_failed", "Whether the last checkpoint failed", saves.has_failed().into()),
        (
            "sync_failing",
            "Whether the log is not synced",
            services.persistence.is_sync_failing().into(),
        ),
        ("loading", "Whether the engine is not open yet", services.persistence.is_loading().into()),
    ] {
        metric(&mut out, name, "gauge", help, value);
    }
    from_info::write(&mut out, &InfoFields::read(services, from_info::SECTIONS).await);
    write_refusals(&mut out, services);
    commands::write(&mut out, services);
    for feature in services.features.iter() {
        feature.metrics(services, &mut out).await;
    }
    services.persistence.add_archive_metrics(&mut out);
    if services.persistence.is_loading() {
        return out;
    }
    head(&mut out, "keys", "gauge", "Keys of a database");
    for id in 0..services.store().databases() {
        if let Ok(len) = services.persistence.engine().keyspace_len(KeyspaceId(id)).await {
            // Writing to a string cannot fail.
            let _ = writeln!(out, "ferrokit_keys{{db=\"{id}\"}} {}", len.entries);
        }
    }
    let engine = services.persistence.engine().capabilities().engine;
    for stat in services.persistence.engine().stats().iter() {
        // An engine does not say which of its figures only grow.
        let name = format!("engine_{}", stat.name);
        head(&mut out, &name, "untyped", "A figure of the engine");
        let _ = writeln!(out, "ferrokit_{name}{{engine=\"{engine}\"}} {}", stat.value);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_ready_once_it_has_data() {
        for (info, is_ready) in [
            ("loading:1", false),
            ("loading:0 aof_last_write_status:err", true),
            ("loading:0 master_sync_in_progress:0 master_link_down_since_seconds:-1", false),
            ("loading:0 master_sync_in_progress:1 master_link_down_since_seconds:5", false),
            ("loading:0 master_sync_in_progress:0 master_link_down_since_seconds:5", true),
        ] {
            let fields = InfoFields(info.replace(' ', "\r\n"));
            assert_eq!(readiness(&fields).is_ok(), is_ready, "{info}");
        }
    }
}
