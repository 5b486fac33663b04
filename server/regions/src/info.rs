//! The section of INFO about regions. A server of no region has none.

use ferrokit_regions::{PeerStatus, Status};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::builtin::info::Text;

use crate::state::{Regions, figures, options};

pub(crate) async fn regions(services: &Services, regions: &Regions, out: &mut Text) {
    let Some(open) = regions.open.load_full() else { return closed(services, regions, out).await };
    let status = open.region.status();
    out.section("Regions");
    out.field("region_name", &open.name);
    let state = match status {
        Status { is_removed: true, .. } => "removed",
        Status { is_copying: true, .. } => "copying",
        _ => "live",
    };
    out.field("region_state", state);
    let counters = figures::counters(&open.region, services.store());
    for (name, _, value) in figures::gauges(&open.region, &status).into_iter().chain(counters) {
        out.field(name, value);
    }
    last_error(&status.last_error, out);
    for (index, peer) in status.peers.iter().enumerate() {
        let PeerStatus { name, lag_ms, pending_commits, clock_skew_ms, .. } = peer;
        let state = peer.state.name();
        let line = format!(
            "name={name},state={state},lag_ms={lag_ms},pending_commits={pending_commits},\
             clock_skew_ms={clock_skew_ms}"
        );
        out.field(&format!("region_peer{index}"), line);
    }
}

async fn closed(services: &Services, regions: &Regions, out: &mut Text) {
    let failure = regions.failure();
    let name = options::name_of(&services.settings, services.store()).await;
    if name.is_none() && failure.is_none() {
        return;
    }
    let state = match &failure {
        Some(_) => "failed",
        None if services.role.is_replica() => "replica",
        None if ferrokit_engines::is_read_only(&**services.persistence.engine()) => "read_only",
        None => "opening",
    };
    out.section("Regions");
    out.field("region_name", name.unwrap_or_default());
    out.field("region_state", state);
    last_error(&failure.unwrap_or_default(), out);
}

/// The text may quote a key, or another server.
fn last_error(error: &str, out: &mut Text) {
    out.field("region_last_error", error.replace(char::is_control, " "));
}
