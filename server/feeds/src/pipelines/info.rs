//! The section of INFO about pipelines.

use ferrokit_server_core::commands::builtin::info::Text;

use super::Pipelines;
use crate::pipelines::status::{COUNTERS, GAUGES};

pub(crate) fn pipelines(pipelines: &Pipelines, out: &mut Text) {
    let statuses = pipelines.statuses();
    out.section("Pipelines");
    out.field("pipelines", statuses.len());
    for (name, status) in &statuses {
        let figures = GAUGES.iter().chain(&COUNTERS);
        let figures: Vec<_> =
            figures.map(|(figure, _, value)| format!("{figure}={}", value(status))).collect();
        out.field(&format!("pipeline_{name}"), figures.join(","));
    }
}
