//! INFO about replication. Sentinel and other tools read these fields.

use std::sync::atomic::Ordering;

use ferrokit_server_core::commands::builtin::info::Text;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::configuration::settings::primary::Primary;

use crate::parameters::ReplicationSettings;
use crate::state::Replication;
use crate::state::command_streams::Extent;
use crate::state::records::Id;
use crate::state::role::{LinkStatus, Phase};

pub(crate) async fn replication(cx: &Context<'_>, replication: &Replication, out: &mut Text) {
    let services = cx.services;
    let order = replication.role.order();
    let link = replication.role.link();
    let stream = replication.stream.status();
    let own_offset = replication.stream.offset(services.store());
    out.section("Replication");
    out.field("role", if order.primary.is_some() { "slave" } else { "master" });
    if let Some(primary) = &order.primary {
        of_replica(cx, replication, primary, &link, out).await;
    }
    of_replicas(replication, own_offset, out);
    let failover = match (&order.failover, &order.primary) {
        (None, _) => "no-failover",
        (Some(_), None) => "waiting-for-sync",
        (Some(_), Some(_)) => "failover-in-progress",
    };
    out.field("master_failover_state", failover);
    out.field("master_starting", u8::from(order.is_starting));
    out.field("detached", u8::from(replication.is_detached()));
    out.field("sync_objections", replication.counts.objections.load(Ordering::Relaxed));
    of_command_streams(replication, out);
    if let Some(shown) = replication.shown_command_stream() {
        return of_shown_stream(cx, &shown, out);
    }
    let followed = link.stream.filter(|_| order.primary.is_some());
    let left_at = stream.own.promotion.filter(|_| order.primary.is_none()).map(|it| it.left_at);
    out.field("master_replid", followed.unwrap_or(stream.own.id));
    out.field("master_replid2", left_at.map_or(Id::default(), |it| it.stream));
    out.field("master_repl_offset", if order.primary.is_some() { link.offset } else { own_offset });
    out.field("second_repl_offset", left_at.map_or(-1, |it| i128::from(it.offset) + 1));
    out.field("repl_backlog_active", u8::from(stream.kept_from.is_some()));
    out.field("repl_backlog_size", services.settings.replication().repl_backlog_size.get());
    out.field("repl_backlog_first_byte_offset", stream.kept_from.unwrap_or(0));
    out.field("repl_backlog_histlen", own_offset.saturating_sub(stream.kept_from.unwrap_or(0)));
}

/// The fields of a primary that only Redis and Valkey follow, as those would show them.
fn of_shown_stream(cx: &Context<'_>, shown: &Extent, out: &mut Text) {
    out.field("master_replid", shown.id);
    out.field("master_replid2", Id::default());
    out.field("master_repl_offset", shown.position.offset);
    out.field("second_repl_offset", -1);
    out.field("repl_backlog_active", 1);
    out.field("repl_backlog_size", cx.services.settings.replication().repl_backlog_size.get());
    out.field("repl_backlog_first_byte_offset", shown.kept_from + 1);
    out.field("repl_backlog_histlen", shown.kept_bytes());
}

fn of_command_streams(replication: &Replication, out: &mut Text) {
    let Replication { command_streams, counts, .. } = replication;
    let extents: Vec<Extent> = command_streams.extents().collect();
    out.field("sync_redis_refusals", counts.redis_refusals.load(Ordering::Relaxed));
    out.field("mem_redis_backlog", extents.iter().map(Extent::kept_bytes).sum::<u64>());
    for (index, extent) in extents.iter().enumerate() {
        let Extent { edition, id, position, .. } = extent;
        out.field(
            &format!("redis_stream{index}"),
            format_args!("edition={edition},replid={id},offset={}", position.offset),
        );
    }
    let errors = command_streams.iter().filter_map(|it| Some((it.edition, it.refusal()?)));
    for (index, (edition, refusal)) in errors.enumerate() {
        out.field(&format!("redis_sync_error{index}"), format_args!("{edition}: {refusal}"));
    }
}

async fn of_replica(
    cx: &Context<'_>,
    replication: &Replication,
    primary: &Primary,
    link: &LinkStatus,
    out: &mut Text,
) {
    let services = cx.services;
    let secs_since = |time| services.monotonic().saturating_sub(time).as_secs().cast_signed();
    let is_up = link.phase == Phase::Connected;
    out.field("master_host", &primary.host);
    out.field("master_port", primary.port);
    out.field("master_link_status", if is_up { "up" } else { "down" });
    out.field("master_last_io_seconds_ago", if is_up { secs_since(link.heard_at) } else { -1 });
    out.field("master_sync_in_progress", u8::from(link.phase == Phase::Sync));
    out.field("slave_read_repl_offset", link.offset);
    out.field("slave_repl_offset", link.offset);
    if link.phase == Phase::Sync {
        out.field("master_sync_read_bytes", link.synced_bytes);
        out.field("master_sync_last_io_seconds_ago", secs_since(link.heard_at));
    }
    if !is_up {
        out.field("master_link_down_since_seconds", link.down_since.map_or(-1, secs_since));
    }
    if let Some(error) = &link.error {
        out.field("master_link_error", error);
    }
    out.field("master_refused", u8::from(link.objection.is_some()));
    let is_fit = replication.hooks.check_fitness(services).await.is_ok();
    out.field("slave_priority", if is_fit { replication.priority() } else { 0 });
    out.field("slave_read_only", 1);
    out.field(
        "replica_announced",
        u8::from(services.settings.replication().replica_announced.get()),
    );
}

fn of_replicas(replication: &Replication, own_offset: u64, out: &mut Text) {
    let replicas = replication.replicas.all();
    let command_ends = replication.command_streams.ends();
    out.field("connected_slaves", replicas.len());
    if let Some(good) = replication.good_replicas() {
        out.field("min_slaves_good_slaves", good);
    }
    for (index, replica) in replicas.iter().enumerate() {
        let ack = replica.ack();
        let state = if ack.is_some() { "online" } else { "send_bulk" };
        let offset = ack.map_or(0, |ack| ack.root_offset);
        let lag = replication.replicas.silence_of(replica).as_secs();
        let end = replica.edition.map_or(own_offset, |edition| command_ends.of(edition));
        let lag_bytes = ack.map_or(0, |ack| end.saturating_sub(ack.offset));
        let edition = replica.edition.map(|it| format!(",edition={it}")).unwrap_or_default();
        let is_compressed = u8::from(replica.is_compressed.load(Ordering::Relaxed));
        let host = &replica.host;
        let port = replica.port;
        out.field(
            &format!("slave{index}"),
            format_args!(
                "ip={host},port={port},state={state},offset={offset},lag={lag},\
                 lag_bytes={lag_bytes},compressed={is_compressed}{edition}"
            ),
        );
    }
}

/// Adds to the section `stats`.
pub(crate) fn stats(replication: &Replication, out: &mut Text) {
    let counts = &replication.counts;
    for (name, count) in [
        ("total_net_repl_input_bytes", &counts.input_bytes),
        ("total_net_repl_output_bytes", &counts.output_bytes),
        ("sync_full", &counts.full_syncs),
        ("sync_partial_ok", &counts.resumptions),
        ("sync_partial_err", &counts.refused_resumptions),
        ("sync_divergences", &counts.divergences),
        ("repl_dropped_publications", &replication.replicas.dropped_publications),
    ] {
        out.field(name, count.load(Ordering::Relaxed));
    }
    for (name, rate) in [
        ("instantaneous_input_repl_kbps", &counts.input_rate),
        ("instantaneous_output_repl_kbps", &counts.output_rate),
    ] {
        out.field(name, format!("{:.2}", rate.get() as f64 / 1024.0));
    }
}
