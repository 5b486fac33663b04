//! The section of INFO about upstreams. A server without any has no such section.

use ferrokit_server_core::commands::builtin::info::Text;

use crate::prefixes::Prefixes;
use crate::upstream::health::{COUNTERS, GAUGES};

pub(crate) fn federation(prefixes: &Prefixes, out: &mut Text) {
    let upstreams = prefixes.upstreams();
    if upstreams.is_empty() {
        return;
    }
    out.section("Federation");
    for upstream in &upstreams {
        let url = &upstream.url;
        let mut fields = vec![format!("host={},port={}", url.host, url.port)];
        let figures = GAUGES.iter().chain(&COUNTERS);
        fields.extend(figures.map(|(figure, _, value)| format!("{figure}={}", value(upstream))));
        out.field(&format!("upstream_{}", url.name), fields.join(","));
    }
}
