//! INFO about the engine and its data: persistence, engine, keyspace.

use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_engine::damage::LAST_DAMAGE;
use ferrokit_module::Outcome;
use ferrokit_redis::expiry::ExpiryFigures;

use super::Text;
use crate::commands::builtin::databases::count_keys;
use crate::commands::context::Context;
use crate::commands::write_stops::Cause;
use crate::persistence::saves::History;

pub(super) fn persistence(cx: &Context<'_>, out: &mut Text) {
    let services = cx.services;
    let saves = &cx.services.persistence.saves();
    out.section("Persistence");
    let is_loading = services.persistence.is_loading()
        || services.role.is_loading()
        || services.router.as_ref().is_some_and(|it| it.is_loading());
    out.field("loading", u8::from(is_loading));
    out.field("async_loading", 0);
    if services.persistence.is_loading() {
        // An engine does not report the progress of its opening.
        out.field("loading_start_time", services.persistence.loading_since);
    }
    let (saved, rewritten) = saves.histories();
    let secs = |time: Option<Duration>| time.map_or(-1, |time| time.as_secs().cast_signed());
    let since = |history: &History| {
        let now = services.monotonic();
        secs(history.running_since.map(|since| now.saturating_sub(since)))
    };
    let status = |is_ok: bool| if is_ok { "ok" } else { "err" };
    // A checkpoint is written by a thread of this process, so no memory is copied for it.
    for field in ["current_cow_peak", "current_cow_size", "current_cow_size_age"] {
        out.field(field, 0);
    }
    out.field("current_fork_perc", "0.00");
    out.field("current_save_keys_processed", 0);
    out.field("current_save_keys_total", 0);
    // A save notes only the changes of the whole server.
    let changes = services.statistics.changes();
    let unsaved = if services.tenancy.is_some() { changes } else { saves.unsaved(changes) };
    out.field("rdb_changes_since_last_save", unsaved);
    out.field("rdb_bgsave_in_progress", u8::from(saved.running_since.is_some()));
    out.field("rdb_last_save_time", saves.last_at());
    out.field("rdb_last_bgsave_status", status(!saves.has_failed()));
    out.field("rdb_last_bgsave_time_sec", secs(saved.last));
    out.field("rdb_current_bgsave_time_sec", since(&saved));
    out.field("rdb_saves", saved.completed);
    for field in ["rdb_last_cow_size", "rdb_last_load_keys_expired", "rdb_last_load_keys_loaded"] {
        out.field(field, 0);
    }
    out.field("aof_enabled", u8::from(services.persistence.is_durable()));
    out.field("aof_rewrite_in_progress", u8::from(rewritten.running_since.is_some()));
    out.field("aof_rewrite_scheduled", u8::from(saves.is_rewrite_scheduled()));
    out.field("aof_last_rewrite_time_sec", secs(rewritten.last));
    out.field("aof_current_rewrite_time_sec", since(&rewritten));
    out.field("aof_last_bgrewrite_status", status(rewritten.failures == 0));
    out.field("aof_rewrites", rewritten.completed);
    out.field("aof_rewrites_consecutive_failures", rewritten.failures);
    let stops = services.write_stops();
    let is_failing = services.persistence.is_sync_failing()
        || stops.iter().any(|it| matches!(it.cause, Cause::EngineFailed | Cause::DeviceFull));
    out.field("aof_last_write_status", status(!is_failing));
    for field in ["aof_last_cow_size", "module_fork_in_progress", "module_fork_last_cow_size"] {
        out.field(field, 0);
    }
    if services.persistence.is_durable() {
        let stats = services.persistence.engine().stats();
        let figure = |name: &str| stats.get(name).unwrap_or(0);
        // The size since the engine was opened.
        out.field("aof_current_size", figure("log_bytes"));
        out.field("aof_base_size", 0);
        out.field("aof_pending_rewrite", 0);
        out.field("aof_buffer_length", figure("log_pending_bytes"));
        out.field("aof_pending_bio_fsync", 0);
        out.field("aof_delayed_fsync", 0);
    }
    out.field("appendfsync", services.settings.appendfsync.name());
    out.field("writes_refused", u8::from(!stops.is_empty()));
    if let Some(gravest) = stops.first() {
        let causes: Vec<&str> = stops.iter().map(|stop| stop.cause.name()).collect();
        out.field("writes_refused_causes", causes.join(" "));
        // Clients take a value with these for a list of fields.
        out.field("writes_refused_reason", gravest.reason.replace(',', ";").replace('=', " "));
    }
    for (name, value) in services.persistence.archive_fields() {
        out.field(name, value);
    }
}

pub(super) fn engine(cx: &Context<'_>, out: &mut Text) {
    let engine = &cx.services.persistence.engine();
    out.section("Engine");
    if !cx.services.persistence.is_loading() {
        out.field("engine", engine.capabilities().engine);
    }
    out.field("engine_url", cx.services.settings.engine_url());
    if cx.services.persistence.is_loading() {
        return;
    }
    let stats = engine.stats();
    for stat in stats.iter() {
        out.prefixed_field("engine_", stat.name, stat.value);
    }
    if let Some(damage) = stats.label(LAST_DAMAGE) {
        out.field("engine_last_damage", damage.replace(['\r', '\n'], " "));
    }
}

pub(super) async fn keyspace(cx: &mut Context<'_>, out: &mut Text) -> Outcome {
    out.section("Keyspace");
    for id in 0..cx.services.store().databases() {
        let len = count_keys(&mut cx.db.at(KeyspaceId(id))).await?;
        if len > 0 {
            let ExpiryFigures { keys, mean_ttl_ms } =
                cx.services.store().expiry_figures(KeyspaceId(id));
            out.field(
                &format!("db{id}"),
                format_args!("keys={len},expires={keys},avg_ttl={mean_ttl_ms}"),
            );
        }
    }
    Ok(())
}
