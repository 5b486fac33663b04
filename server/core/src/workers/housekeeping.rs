//! The periodic jobs of a worker.

use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_redis::Tally;

use super::Worker;
use crate::clients::client::{ClientFlags, Ending};
use crate::commands::Services;
use crate::statistics::counters::Rates;

const HOUSEKEEPING_PERIOD: Duration = Duration::from_secs(1);
/// How long a cycle goes on while keys are due. It lets the clients of its worker run in between.
const EXPIRY_TIME_MAX: Duration = Duration::from_millis(80);
const EXPIRED_AT_ONCE: usize = 128;

/// Runs once a second: it updates the uptime and the rates, and ends connections that are silent or
/// do not read their replies. On one worker it also does the sync of `appendfsync everysec` and the
/// saves.
pub(super) async fn run_housekeeping(worker: Rc<Worker>) {
    let services = &worker.services;
    let mut ticks = tokio::time::interval(HOUSEKEEPING_PERIOD);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut rates = Rates::new(worker.stats());
    let start = services.monotonic();
    loop {
        ticks.tick().await;
        rates.tick();
        crate::system::allocator::release_idle_pages();
        let now = (services.monotonic() - start).as_secs();
        services.instance.uptime_secs.fetch_max(now, Ordering::Relaxed);
        let is_paused = services.instance.pauses_jobs();
        if !is_paused {
            end_stalled_clients(&worker, services.instance.uptime());
        }
        if worker.index == 0 {
            services.instance.quiet.wake();
            services.request_memory.read_gauge();
            services.trim_tables_of_all_tenants();
            services.features.iter().for_each(|feature| feature.tick());
            services.persistence.sync_if_due().await;
            services.persistence.probe_engine().await;
            if !is_paused && !services.persistence.is_loading() {
                services
                    .persistence
                    .saves()
                    .tick(&services.settings, services.statistics.changes());
            }
        }
    }
}

/// Runs ten times a second on one worker: the expiry cycle, measuring the data, eviction of what
/// exceeds `maxmemory`, and the upkeep of the features. On a server that has nothing to do it
/// runs once a second.
pub(super) async fn run_expiry(worker: Rc<Worker>) {
    if worker.index != 0 {
        return;
    }
    let services = &worker.services;
    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut offset = 0;
    loop {
        if may_rest(services, &mut offset) {
            services.instance.quiet.rest().await;
        }
        ticks.tick().await;
        let is_active = !services.instance.pauses_jobs() && !services.persistence.is_loading();
        if is_active {
            services.run_expiry_step().await;
            remove_further_expired_keys(services).await;
        }
        if !services.persistence.is_loading() {
            if is_active {
                services.store().tick();
            }
            let mut tally = Tally::default();
            services.persistence.evict_surplus(&mut tally).await;
            worker.stats().add(&tally);
            for feature in services.features.iter() {
                feature.upkeep(services).await;
            }
        }
    }
}

/// Keys may expire as fast as clients write them. This also takes those of all tenants.
async fn remove_further_expired_keys(services: &Services) {
    let end = services.monotonic() + EXPIRY_TIME_MAX;
    while services.monotonic() < end {
        // The next cycle meets a failure again, and logs it.
        if !services.store().remove_expired_keys(EXPIRED_AT_ONCE).await.unwrap_or(false) {
            return;
        }
    }
}

/// `last_offset` is the end of the log at the last call. A primary or a move writes without a client.
fn may_rest(services: &Services, last_offset: &mut u64) -> bool {
    if !services.instance.quiet.has_lasted() || services.persistence.is_loading() {
        return false;
    }
    let offset = services.replica_set.as_ref().map_or(0, |it| it.offset(services.store()));
    std::mem::replace(last_offset, offset) == offset
        && services.settings.maxmemory.get() == 0
        && !services.store().has_cycle_work_within(HOUSEKEEPING_PERIOD)
}

fn end_stalled_clients(worker: &Worker, now: u64) {
    let limits = &worker.services.limits;
    let idle_secs_max = worker.services.settings.timeout.get_unsigned();
    let has_timeout = worker.services.settings.command_timeout.get() > 0;
    worker.services.clients.table.for_each_of(worker.index, |client| {
        let stalled_since = client.stalled_since.load(Ordering::Relaxed);
        // Nothing else tells them that there is memory again, or that the wait for a key is too long.
        if stalled_since != 0 || has_timeout && client.work.operation().is_some() {
            client.wake();
        }
        let stalled = if stalled_since == 0 { 0 } else { now.saturating_sub(stalled_since) };
        if stalled > limits.output_stall.as_secs() {
            tracing::warn!(client = %client.peer, "disconnected: it does not take its replies");
            worker.stats().output_disconnections.add(1);
            client.end(Ending::Cut);
        }
        if client.is_over_soft_limit(now) {
            client.end_over_limit();
        }
        let waits = ClientFlags::PUBSUB | ClientFlags::MONITOR | ClientFlags::BLOCKED;
        let is_exempt = client.is(waits | ClientFlags::REPLICA | ClientFlags::PRIMARY);
        let idle = now.saturating_sub(client.last_active_at.load(Ordering::Relaxed));
        if !is_exempt && idle_secs_max > 0 && idle > idle_secs_max {
            client.end(Ending::Finish);
        }
    });
}
