//! The metrics of pipelines, each with the label `pipeline`.

use std::fmt::Write;

use ferrokit_service::metrics::head;

use super::Pipelines;
use crate::pipelines::status::{COUNTERS, GAUGES};

pub(crate) fn write(out: &mut String, pipelines: &Pipelines) {
    let statuses = pipelines.statuses();
    if statuses.is_empty() {
        return;
    }
    for (figures, kind, suffix) in [(&GAUGES[..], "gauge", ""), (&COUNTERS, "counter", "_total")] {
        for (figure, help, value) in figures {
            let metric = format!("pipeline_{figure}{suffix}");
            head(out, &metric, kind, help);
            for (name, status) in &statuses {
                // Writing to a string cannot fail.
                let _ = writeln!(out, "ferrokit_{metric}{{pipeline=\"{name}\"}} {}", value(status));
            }
        }
    }
}
