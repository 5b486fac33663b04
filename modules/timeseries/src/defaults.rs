//! [`Defaults`]: what the parameters `ts-*` give a new series.
//!
//! A series stores its settings and rules. So it does not change with the parameters, and a replica
//! needs none of them.

use std::sync::{Arc, PoisonError, RwLock};

use ferrokit_module::Module;
use ferrokit_module::store::Store;

use crate::aggregate::{Aggregator, Buckets};
use crate::options::{DuplicatePolicy, Encoding, Ignore, Settings};
use crate::sample::TIMESTAMP_MAX;

/// The letters of the units in a compaction policy, with their milliseconds.
const UNITS: [(char, u64); 5] =
    [('m', 1), ('s', 1000), ('M', 60_000), ('h', 3_600_000), ('d', 86_400_000)];

#[derive(Default)]
pub(crate) struct Defaults {
    pub(crate) settings: Settings,
    /// The rules of a series that is made by its first sample.
    pub(crate) compactions: Vec<Compaction>,
}

/// A rule of `ts-compaction-policy`.
pub(crate) struct Compaction {
    pub(crate) aggregator: Aggregator,
    pub(crate) buckets: Buckets,
    /// Those of the destination.
    pub(crate) settings: Settings,
}

type Current = Arc<RwLock<Arc<Defaults>>>;

pub(crate) fn install(module: &mut Module) {
    let current = Current::default();
    module.attach(Arc::clone(&current));
    module.configure = Some(Box::new(move |parameter| {
        let defaults = Arc::new(Defaults::read(parameter));
        *current.write().unwrap_or_else(PoisonError::into_inner) = defaults;
    }));
}

/// Whether a text is one rule of `ts-compaction-policy`, such as `avg:1h:30d`.
pub fn is_compaction_rule(rule: &str) -> bool {
    Compaction::parse(rule, Settings::default()).is_some()
}

impl Defaults {
    pub(crate) fn of(store: &Store) -> Arc<Self> {
        let current = store.attached::<Current>();
        let current = current.map(|it| it.read().unwrap_or_else(PoisonError::into_inner));
        current.map(|it| Arc::clone(&it)).unwrap_or_default()
    }

    /// The server has checked the values. A program without parameters gives none.
    fn read(parameter: &dyn Fn(&str) -> Option<String>) -> Self {
        let text = |name: &str| parameter(name).unwrap_or_default();
        let builtin = Settings::default();
        let policy = text("ts-duplicate-policy");
        let settings = Settings {
            retention: text("ts-retention-policy").parse().unwrap_or(builtin.retention),
            chunk_size: text("ts-chunk-size-bytes").parse().unwrap_or(builtin.chunk_size),
            duplicate_policy: DuplicatePolicy::ALL.into_iter().find(|it| it.name() == policy),
            ignore: Ignore {
                max_time_diff: text("ts-ignore-max-time-diff").parse().unwrap_or(0),
                max_value_diff: text("ts-ignore-max-val-diff").parse().unwrap_or(0.0),
            },
            ..builtin
        };
        let encoding = text("ts-encoding");
        let encoding = Encoding::ALL.into_iter().find(|it| it.name() == encoding);
        let of_destinations =
            Settings { encoding: encoding.unwrap_or_default(), ignore: builtin.ignore, ..settings };
        let rules = text("ts-compaction-policy");
        let compactions = rules.split(';').filter_map(|it| Compaction::parse(it, of_destinations));
        Self { settings, compactions: compactions.collect() }
    }
}

impl Compaction {
    /// Parses `aggregator:duration:retention[:alignment]`.
    fn parse(rule: &str, settings: Settings) -> Option<Self> {
        let mut fields = rule.split(':');
        let name = fields.next()?;
        let aggregator =
            Aggregator::ALL.into_iter().find(|it| name.eq_ignore_ascii_case(it.name()));
        let duration = millis(fields.next()?)?;
        let retention = millis(fields.next()?)?;
        let alignment = fields.next().map_or(Some(0), millis)?;
        if fields.next().is_some() {
            return None;
        }
        Some(Self {
            aggregator: aggregator?,
            buckets: Buckets::new(duration, alignment).ok()?,
            settings: Settings { retention, ..settings },
        })
    }

    /// The key of the destination, such as `hall_AVG_60000`.
    pub(crate) fn key_for(&self, source: &[u8]) -> Vec<u8> {
        let aggregator = self.aggregator.name().to_ascii_uppercase();
        let duration = self.buckets.duration();
        let suffix = match self.buckets.alignment() {
            0 => format!("_{aggregator}_{duration}"),
            alignment => format!("_{aggregator}_{duration}_{alignment}"),
        };
        [source, suffix.as_bytes()].concat()
    }
}

fn millis(time: &str) -> Option<u64> {
    let (count, unit) =
        UNITS.into_iter().find_map(|(letter, unit)| Some((time.strip_suffix(letter)?, unit)))?;
    count.parse::<u64>().ok()?.checked_mul(unit).filter(|millis| *millis <= TIMESTAMP_MAX)
}
