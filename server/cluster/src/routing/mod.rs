//! The cluster as the [`Router`] of the core.
//!
//! | module | subject |
//! |---|---|
//! | `session` | what a session keeps |
//! | `decisions` | whether a request runs here, waits, or is redirected |
//! | `errands` | forwards a request that would be redirected |

mod decisions;
mod errands;
mod session;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use ferrokit_protocol::{Slot, SlotSet};
use ferrokit_server_core::commands::seams::{Router, SessionRouter, SlotCost};
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::configuration::settings::shutdown_flags::ShutdownFlags;
use ferrokit_slots::wire::Shard;
use ferrokit_slots::{Intent, Route};

use self::session::Routing;
use crate::parameters::ClusterSettings;
use crate::parameters::slot_metrics::SlotMetrics;
use crate::state::Clustering;

#[async_trait(?Send)]
impl Router for Clustering {
    fn new_session(self: Arc<Self>) -> Box<dyn SessionRouter> {
        Box::new(Routing::new(self))
    }

    fn forwards_requests(&self, settings: &Settings) -> bool {
        settings.cluster().forwarding.get()
    }

    fn is_loading(&self) -> bool {
        self.gate.view().map.servers.is_empty()
    }

    fn own_slots(&self) -> SlotSet {
        self.gate.view().shard().map(Shard::slots).unwrap_or_default()
    }

    fn has_foreign_slots(&self) -> bool {
        !self.gate.view().foreign.is_empty()
    }

    fn leads(&self, slot: Slot, now: Duration) -> bool {
        self.gate.route(&self.gate.view(), slot, Intent::Primary, now) == Route::Here
    }

    fn awaits_commands(&self) -> bool {
        self.gate.is_draining()
    }

    fn counts_costs(&self, settings: &Settings) -> bool {
        settings.cluster().slot_stats_enabled.get().intersects(SlotMetrics::CPU | SlotMetrics::NET)
    }

    fn count_cost(&self, settings: &Settings, slot: Slot, cost: SlotCost) {
        let counters = self.usage.of(slot);
        let metrics = settings.cluster().slot_stats_enabled.get();
        if metrics.contains(SlotMetrics::CPU) {
            counters.nanos.fetch_add(cost.nanos, Ordering::Relaxed);
        }
        if metrics.contains(SlotMetrics::NET) {
            counters.bytes_in.fetch_add(cost.bytes_in, Ordering::Relaxed);
            counters.bytes_out.fetch_add(cost.bytes_out, Ordering::Relaxed);
        }
    }

    async fn pace_publisher(&self) {
        if let Ok(agent) = self.agent() {
            agent.pace_publisher().await;
        }
    }

    async fn hand_over(&self, flags: ShutdownFlags) -> bool {
        if (flags.contains(ShutdownFlags::FAILOVER) || !flags.contains(ShutdownFlags::NOW))
            && let Ok(agent) = self.agent()
            && let Err(error) = agent.step_down().await
        {
            tracing::warn!(%error, "the shard is not handed over");
        }
        let is_careful =
            flags.contains(ShutdownFlags::SAFE) && !flags.contains(ShutdownFlags::FORCE);
        if is_careful && self.gate.view().leads_slots() {
            tracing::error!("the server goes on: no replica has taken its slots");
            return false;
        }
        true
    }
}
