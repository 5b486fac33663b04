//! [`SlotMetrics`]: the value of `cluster-slot-stats-enabled`.

use std::sync::atomic::{AtomicU8, Ordering};

use bitflags::bitflags;

use ferrokit_server_core::configuration::settings::value::{Hint, Problem, TypedValue};

const UNKNOWN: &str = "argument(s) must be one of the following: no, yes, cpu, net, mem";

bitflags! {
    /// What CLUSTER SLOT-STATS shows beside the number of keys.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct SlotMetrics: u8 {
        const CPU = 1;
        const NET = 1 << 1;
        const MEM = 1 << 2;
    }
}

/// A parameter that holds [`SlotMetrics`].
#[derive(Default)]
pub struct SlotMetricsValue(AtomicU8);

impl SlotMetricsValue {
    #[inline]
    pub fn get(&self) -> SlotMetrics {
        SlotMetrics::from_bits_retain(self.0.load(Ordering::Relaxed))
    }
}

impl TypedValue for SlotMetricsValue {
    type Value = SlotMetrics;
    const IS_LIST: bool = true;

    fn parse(&self, words: &[&[u8]]) -> Result<SlotMetrics, Problem> {
        let named = |word: &&[u8]| match str::from_utf8(&word.to_ascii_uppercase()).ok()? {
            "YES" => Some(SlotMetrics::all()),
            "NO" => Some(SlotMetrics::empty()),
            name => SlotMetrics::from_name(name),
        };
        let metrics: Option<SlotMetrics> = words.iter().map(named).collect();
        Ok(metrics.filter(|_| !words.is_empty()).ok_or(UNKNOWN)?)
    }

    fn store(&self, value: SlotMetrics) {
        self.0.store(value.bits(), Ordering::Relaxed);
    }

    fn text(&self) -> Vec<u8> {
        let names: Vec<&str> = match self.get() {
            metrics if metrics.is_all() => vec!["yes"],
            metrics if metrics.is_empty() => vec!["no"],
            metrics => metrics.iter_names().map(|(name, _)| name).collect(),
        };
        names.join(" ").to_ascii_lowercase().into_bytes()
    }

    fn value_hint(&self) -> Hint {
        Hint::Name("yes|no|cpu|net|mem")
    }
}
