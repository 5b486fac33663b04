//! What the server reports at `/metrics` and `/health`.

use std::fmt::Write;
use std::pin::Pin;
use std::sync::Arc;

use ferrokit_engine::{KeyspaceId, Result};
use ferrokit_service::metrics::{Observed, head, metric};

use crate::commands::Services;
use crate::statistics::counters::{Counter, WorkerStats};

pub(crate) use ferrokit_service::metrics::{MetricsServer, MetricsSocket};

/// Answers at `socket`, on a thread of its own.
pub(crate) fn serve(socket: MetricsSocket, services: &Arc<Services>) -> Result<MetricsServer> {
    let server =
        socket.serve(Arc::<Services>::clone(services), services.host.env.spawner.as_ref())?;
    tracing::info!(address = %server.address(), "metrics are served");
    Ok(server)
}

impl Observed for Services {
    fn metrics(&self) -> Pin<Box<dyn Future<Output = String> + '_>> {
        Box::pin(metrics(self))
    }

    fn trouble(&self) -> Option<String> {
        health(self).err().map(str::to_owned)
    }
}

/// Why the server cannot do its work now, if so.
fn health(services: &Services) -> std::result::Result<(), &'static str> {
    if services.persistence.is_loading() {
        Err("the engine is not open yet")
    } else if services.persistence.is_sync_failing() {
        Err("the log is not synced: writes are not durable")
    } else if services.persistence.device_space.is_full() {
        Err("the device of the data is full: writes are refused")
    } else {
        Ok(())
    }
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

async fn metrics(services: &Services) -> String {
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
