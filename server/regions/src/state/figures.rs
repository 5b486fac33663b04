//! The numbers of an open region, for INFO and for the metrics.

use ferrokit_redis::Store;
use ferrokit_regions::{Region, Status};

/// A name, a description and a value.
pub(crate) type Figure = (&'static str, &'static str, u64);

#[rustfmt::skip]
pub(crate) fn gauges(region: &Region, status: &Status) -> [Figure; 7] {
    [
        ("region_round", "The round of the store, which advances while changes settle", status.round),
        ("region_log_bytes", "The size of the commits that are kept for other regions", status.log_bytes),
        ("region_log_commits", "Commits that are kept for other regions", status.log_commits),
        ("region_shadow_entries", "Entries with the metadata of changes that have not settled", status.shadow_entries),
        ("region_shadow_bytes", "Their estimated size", region.shadow_bytes()),
        ("region_shadows_full", "Whether they fill their share, so that writes of shared keys are refused", region.are_shadows_full().into()),
        ("region_homes_disputed", "Whether a linked region has another home for some shared keys", region.are_homes_disputed().into()),
    ]
}

#[rustfmt::skip]
pub(crate) fn counters(region: &Region, store: &Store) -> [Figure; 7] {
    let counters = region.counters();
    let refused_writes = store.refused_shared_writes();
    [
        ("region_conflicts", "Changes of other regions that met a concurrent change", counters.conflicts.get()),
        ("region_repairs", "Writes that completed a merge", counters.repairs.get()),
        ("region_refused_writes", "Writes refused for lack of a merge rule", refused_writes),
        ("region_merges", "Times that all unsettled changes were sent to a server", counters.merges.get()),
        ("region_copies", "Full copies received from other regions", counters.copies.get()),
        ("region_sent_bytes", "Bytes sent to other regions", counters.sent_bytes.get()),
        ("region_received_bytes", "Bytes received from other regions", counters.received_bytes.get()),
    ]
}
