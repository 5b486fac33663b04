//! The metrics of a primary's region. Those of its links have the label `peer`.

use ferrokit_regions::{PeerState, PeerStatus};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::statistics::figures::series;
use ferrokit_service::metrics::metric;

use crate::state::{Regions, figures};

/// A metric of each other region: its name, its description and its value.
type Row = (&'static str, &'static str, fn(&PeerStatus) -> f64);

#[rustfmt::skip]
const ROWS: &[Row] = &[
    ("region_peer_online", "Whether another region exchanges commits, and needs no merge or copy", |it| (it.state == PeerState::Online).into()),
    ("region_peer_down", "Whether a link to another region is missing", |it| (it.state == PeerState::Down).into()),
    ("region_peer_lag_seconds", "The age of the oldest commit that another region has not acknowledged", |it| it.lag_ms as f64 / 1000.0),
    ("region_peer_pending_commits", "Commits that another region has not acknowledged", |it| it.pending_commits as f64),
    ("region_peer_clock_skew_seconds", "How far the clock of another region is ahead", |it| it.clock_skew_ms as f64 / 1000.0),
];

pub(crate) fn write(out: &mut String, services: &Services, regions: &Regions) {
    let has_failed = u64::from(regions.failure().is_some());
    metric(out, "region_failed", "gauge", "Whether a primary cannot open its region", has_failed);
    let Some(open) = regions.open.load_full() else { return };
    let status = open.region.status();
    let help = "Whether the store receives a full copy from another region";
    metric(out, "region_copying", "gauge", help, u64::from(status.is_copying));
    let help = "Whether another region has removed this one";
    metric(out, "region_removed", "gauge", help, u64::from(status.is_removed));
    for (name, help, value) in figures::gauges(&open.region, &status) {
        metric(out, name, "gauge", help, value);
    }
    for (name, help, value) in figures::counters(&open.region, services.store()) {
        metric(out, &format!("{name}_total"), "counter", help, value);
    }
    for (name, help, value) in ROWS {
        let values = status.peers.iter().map(|peer| (&peer.name, value(peer)));
        series(out, name, "gauge", help, "peer", values);
    }
}
