//! The figures of things of one kind, such as pipelines, for INFO and for the metrics.

use std::fmt::{Display, Write};

use ferrokit_service::metrics::head;

/// A figure's name, what it tells, and its value.
pub type Figure<T> = (&'static str, &'static str, fn(&T) -> u64);

/// All figures of one kind of thing.
pub struct Figures<T: 'static> {
    /// The label of the metrics, and the start of their names.
    pub label: &'static str,
    pub gauges: &'static [Figure<T>],
    pub counters: &'static [Figure<T>],
}

impl<T> Figures<T> {
    /// The value of a field of INFO.
    pub fn line(&self, thing: &T) -> String {
        let all = self.gauges.iter().chain(self.counters);
        Vec::from_iter(all.map(|(name, _, value)| format!("{name}={}", value(thing)))).join(",")
    }

    /// Appends the metrics of these named things, if there are any.
    pub fn write_metrics(&self, out: &mut String, things: &[(&String, &T)]) {
        if things.is_empty() {
            return;
        }
        let Self { label, gauges, counters } = *self;
        for (figures, kind, suffix) in [(gauges, "gauge", ""), (counters, "counter", "_total")] {
            for (figure, help, value) in figures {
                let values = things.iter().map(|(name, thing)| (name, value(thing)));
                series(out, &format!("{label}_{figure}{suffix}"), kind, help, label, values);
            }
        }
    }
}

/// Appends the metric `ferrokit_{name}`, with a value for each text of its label.
pub fn series(
    out: &mut String,
    name: &str,
    kind: &str,
    help: &str,
    label: &str,
    values: impl IntoIterator<Item = (impl Display, impl Display)>,
) {
    head(out, name, kind, help);
    for (text, value) in values {
        // Writing to a string cannot fail.
        let _ = writeln!(out, "ferrokit_{name}{{{label}=\"{text}\"}} {value}");
    }
}
