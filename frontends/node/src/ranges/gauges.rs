//! The state of the cluster as metrics. A scrape reads only what the node knows already.

use std::sync::Arc;

use ferrokit_cluster::wire::member::State;
use ferrokit_cluster::{Catalog, Condition};

use super::context::{Context, FIRST_RANGE};
use super::controller::{changed_starts, record_at};

impl Context {
    pub(super) async fn keep_census(&self) {
        let mut counted = Arc::new(Catalog::default());
        // The maps have the ids before the first range.
        let mut groups = FIRST_RANGE;
        let count_groups = |catalog: &Arc<Catalog>| {
            if catalog.version != counted.version {
                for start in changed_starts(catalog, &counted) {
                    groups += u64::from(record_at(catalog, start).is_some());
                    groups -= u64::from(record_at(&counted, start).is_some());
                }
                counted = Arc::clone(catalog);
            }
            groups
        };
        self.cluster.keep_census(count_groups).await;
    }

    pub(super) fn gauges(&self) -> Vec<(&'static str, f64)> {
        // Nobody answers a retired node, so it would report a sound cluster as dead.
        if self.cluster.retirement().is_some() {
            return Vec::new();
        }
        let liveness = self.cluster.liveness().borrow().clone();
        let nodes_in = |condition| liveness.values().filter(|it| **it == condition).count();
        let members = self.catalog().members();
        let leaving = members.iter().filter(|member| member.state() == State::Leaving);
        let mut gauges = vec![
            ("nodes", liveness.len() as f64),
            ("dead_nodes", nodes_in(Condition::Dead) as f64),
            ("full_nodes", nodes_in(Condition::Full) as f64),
            ("leaving_nodes", leaving.count() as f64),
            ("cut_links", self.cluster.cut_links().len() as f64),
        ];
        gauges.extend(self.cluster.space().free_bytes().map(|bytes| ("free_bytes", bytes as f64)));
        let Some((census, age)) = self.cluster.census() else { return gauges };
        let seconds = |millis: Option<&i64>| millis.map_or(0.0, |millis| *millis as f64 / 1000.0);
        let offsets = &census.clock_offsets_ms;
        gauges.extend([
            ("groups", census.groups as f64),
            ("leaderless_groups", census.leaderless_groups as f64),
            ("wanted_replicas", census.replicas.into()),
            ("missing_replicas", census.missing_replicas as f64),
            ("quarantined_replicas", census.quarantined_replicas as f64),
            ("lag_entries", census.lag_max as f64),
            (
                "clock_skew_seconds",
                seconds(offsets.values().max()) - seconds(offsets.values().min()),
            ),
            ("clock_offset_seconds", seconds(offsets.get(&self.cluster.id()))),
            ("census_age_seconds", age.as_secs_f64()),
        ]);
        gauges
    }
}
