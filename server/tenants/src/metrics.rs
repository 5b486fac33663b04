//! The metrics of tenants. Those of a single one have the label `tenant`.

use ferrokit_server_core::commands::Services;
use ferrokit_server_core::statistics::figures;
use ferrokit_server_core::tenants::definition::Quota;
use ferrokit_server_core::tenants::erasures::Finished;
use ferrokit_server_core::tenants::usage::COUNTERS;
use ferrokit_service::metrics::metric;

pub(crate) async fn write(out: &mut String, services: &Services) {
    let tenants = services.tenants.all();
    let removals = services.tenants.removals();
    if tenants.is_empty() && removals.is_empty() {
        return;
    }
    let awake = &services.awake_tenants;
    metric(out, "tenants", "gauge", "Tenants", tenants.len() as u64);
    metric(out, "tenants_awake", "gauge", "Tenants whose store is open", awake.count() as u64);
    if let Ok(finished) = Finished::load(services.store()).await {
        let pending = removals.iter().filter(|(partition, removal)| {
            !removal.is_cleared || removal.erases && finished.at(**partition, removal).is_none()
        });
        let help = "Dropped tenants that are yet to be cleared or erased";
        metric(out, "tenants_being_removed", "gauge", help, pending.count() as u64);
    }
    let mut series = |figure: &str, kind, help, value: &dyn Fn(usize) -> u64| {
        let values = tenants.iter().enumerate().map(|(index, it)| (&it.name, value(index)));
        figures::series(out, &format!("tenant_{figure}"), kind, help, "tenant", values);
    };
    let bytes = |index: usize| services.persistence.bytes_of(tenants[index].partition);
    series("bytes", "gauge", "Bytes that count against MAXBYTES", &bytes);
    let clients = |index| awake.of(&tenants[index]).map_or(0, |it| it.clients.table.count() as u64);
    series("clients", "gauge", "Connections now", &clients);
    let reserved =
        |index: usize| awake.of(&tenants[index]).map_or(0, |it| it.memory.reserved() as u64);
    series("request_memory_bytes", "gauge", "Memory that its requests have reserved", &reserved);
    let refusals = |index: usize| awake.of(&tenants[index]).map_or(0, |it| it.memory.refusals());
    let help = "Times that a request was refused memory since the tenant woke";
    series("request_memory_refusals_total", "counter", help, &refusals);
    for quota in [Quota::Bytes, Quota::OpsPerSecond, Quota::Clients] {
        let limit = |index: usize| tenants[index].definition().limit(quota);
        series(quota.name(), "gauge", "The quota; 0 is none", &limit);
    }
    let refuses =
        |index: usize| u64::from(tenants[index].definition().eviction_policy() == "noeviction");
    series("maxbytes_refuses_writes", "gauge", "Whether nothing is evicted at MAXBYTES", &refuses);
    let totals = Vec::from_iter(tenants.iter().map(|tenant| tenant.usage.totals()));
    for (counter, (name, help)) in COUNTERS.into_iter().enumerate() {
        series(&format!("{name}_total"), "counter", help, &|index| totals[index][counter]);
    }
}
