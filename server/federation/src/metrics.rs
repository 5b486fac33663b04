//! The metrics of federation, each with the label `upstream`.

use std::fmt::Write;

use ferrokit_service::metrics::head;

use crate::prefixes::Prefixes;
use crate::upstream::health::{COUNTERS, GAUGES};

pub(crate) fn write(out: &mut String, prefixes: &Prefixes) {
    let upstreams = prefixes.upstreams();
    if upstreams.is_empty() {
        return;
    }
    for (figures, kind, suffix) in [(&GAUGES[..], "gauge", ""), (&COUNTERS, "counter", "_total")] {
        for (figure, help, value) in figures {
            let metric = format!("upstream_{figure}{suffix}");
            head(out, &metric, kind, help);
            for upstream in &upstreams {
                let name = &upstream.url.name;
                // Writing to a string cannot fail.
                let _ =
                    writeln!(out, "ferrokit_{metric}{{upstream=\"{name}\"}} {}", value(upstream));
            }
        }
    }
}
