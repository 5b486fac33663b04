//! The fields of CLUSTER INFO. INFO and the metrics show them too.

use std::time::Duration;

use ferrokit_server_core::commands::Services;
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_replication::state::role::Phase;

use super::Clustering;
use crate::parameters::ClusterSettings;

impl Clustering {
    /// Whether this server serves clients, as far as the cluster is concerned.
    pub fn is_ok(&self, settings: &Settings, now: Duration) -> bool {
        let view = self.gate.view();
        let has_slots = view.map.shards.values().any(|shard| !shard.slot_bounds.is_empty());
        let is_covered =
            view.is_covered || has_slots && !settings.cluster().require_full_coverage.get();
        is_covered && !self.gate.is_down(now)
    }

    pub fn status(&self, services: &Services) -> Vec<(&'static str, String)> {
        let link = self.replication.role.link();
        let now = services.monotonic();
        let view = self.gate.view();
        let map = &view.map;
        let agent = self.agent().ok();
        let assigned = map.assigned().len();
        let failed = map.failed_slots().len();
        let does_duty = match view.shard() {
            // The map may still name it as a candidate from before a restart.
            Some(shard) if shard.primary != view.node => {
                link.phase == Phase::Connected && link.term == shard.term
            }
            _ => view.is_serving,
        };
        let is_whole = view.shard().is_some_and(|it| map.is_caught_up(it) && map.is_led(it));
        let is_quarantined = agent.as_ref().is_some_and(|it| it.is_quarantined());
        let has_all_voters = map.has_all_voters() && !is_quarantined;
        let is_ready = does_duty && is_whole && has_all_voters && self.gate.has_lease(now);
        let kept = agent.as_ref().map(|it| it.kept()).unwrap_or_default();
        let failing_moves = map.moves.iter().filter(|it| !it.failure.is_empty()).count();
        let shards = || map.shards.values();
        let dropped = agent.as_ref().map_or(0, |it| it.dropped_publications());
        let numbers = [
            ("cluster_slots_assigned", assigned as u64),
            ("cluster_slots_ok", (assigned - failed) as u64),
            ("cluster_slots_pfail", 0),
            ("cluster_slots_fail", failed as u64),
            ("cluster_known_nodes", map.servers.len() as u64),
            ("cluster_size", shards().filter(|it| !it.slot_bounds.is_empty()).count() as u64),
            ("cluster_current_epoch", map.epoch.max(map.last_number)),
            ("cluster_my_epoch", view.shard().map_or(0, |shard| shard.term)),
            ("cluster_failed_nodes", map.servers.values().filter(|it| it.is_failed).count() as u64),
            ("cluster_voters", map.voters.iter().filter(|it| !map.is_failed(**it)).count() as u64),
            ("cluster_my_vote", (map.voters.contains(&view.node) && !is_quarantined).into()),
            ("cluster_quarantined", is_quarantined.into()),
            ("cluster_protocol", map.protocol.into()),
            ("cluster_my_shard_ready", is_ready.into()),
            ("cluster_stale_primaries", shards().filter(|it| it.is_primary_stale).count() as u64),
            ("cluster_diverged_replicas", shards().map(|it| it.diverged.len() as u64).sum()),
            ("cluster_rebalancing", map.plan.is_some().into()),
            ("cluster_slot_moves", map.moves.len() as u64),
            ("cluster_slot_moves_failing", failing_moves as u64),
            ("cluster_slots_unconfirmed", kept.unconfirmed.len() as u64),
            ("cluster_slots_stranded", kept.stranded.len() as u64),
            ("cluster_slots_to_purge", agent.as_ref().map_or(0, |it| it.slots_to_purge() as u64)),
            ("cluster_dropped_publications", dropped),
        ];
        let state = if self.is_ok(&services.settings, now) { "ok" } else { "fail" };
        let refusal = agent.and_then(|agent| agent.refusal());
        let mut fields = vec![("cluster_state", state.to_owned())];
        fields.extend(numbers.map(|(name, number)| (name, number.to_string())));
        fields.extend(refusal.map(|why| ("cluster_refusal", why.replace(char::is_control, " "))));
        fields.extend(map.obstacle_of(view.node).map(|why| ("cluster_waiting", why.to_owned())));
        if !kept.stranded.is_empty() {
            fields.push(("cluster_stranded_ranges", kept.stranded.to_string()));
        }
        fields
    }
}
