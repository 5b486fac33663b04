//! [`Settings`]: the parameters `graph-*`, as each query reads them.

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use ferrokit_module::Result;

use super::refusals::LONG_TIMEOUT;
use crate::run::Limits;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Setting {
    TimeoutDefault,
    TimeoutMax,
    CacheSize,
    ResultSetSize,
    QueryMemory,
}

const SETTINGS: [Setting; 5] = [
    Setting::TimeoutDefault,
    Setting::TimeoutMax,
    Setting::CacheSize,
    Setting::ResultSetSize,
    Setting::QueryMemory,
];

pub(crate) struct Settings([AtomicI64; SETTINGS.len()]);

impl Setting {
    pub(crate) fn parameter(self) -> &'static str {
        match self {
            Self::TimeoutDefault => "graph-timeout-default",
            Self::TimeoutMax => "graph-timeout-max",
            Self::CacheSize => "graph-cache-size",
            Self::ResultSetSize => "graph-resultset-size",
            Self::QueryMemory => "graph-query-mem-capacity",
        }
    }

    /// The value in a program without parameters.
    fn initial(self) -> i64 {
        match self {
            Self::TimeoutDefault => 300_000,
            Self::TimeoutMax => 0,
            Self::CacheSize => 1024,
            Self::ResultSetSize => -1,
            Self::QueryMemory => 1 << 30,
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self(SETTINGS.map(|setting| setting.initial().into()))
    }
}

impl Settings {
    pub(crate) fn get(&self, setting: Setting) -> i64 {
        self.0[setting as usize].load(Relaxed)
    }

    pub(super) fn update(&self, parameter: &dyn Fn(&str) -> Option<String>) {
        for setting in SETTINGS {
            if let Some(text) = parameter(setting.parameter()) {
                // Only an amount of memory can exceed 63 bits.
                self.0[setting as usize].store(text.parse().unwrap_or(i64::MAX), Relaxed);
            }
        }
    }

    /// The limits of a query, which may have a timeout of its own.
    pub(super) fn limits(&self, timeout: Option<Duration>) -> Result<Limits> {
        let longest = self.limit(Setting::TimeoutMax).map(Duration::from_millis);
        if longest.is_some() && timeout > longest {
            return Err(LONG_TIMEOUT);
        }
        let usual = self.limit(Setting::TimeoutDefault).map(Duration::from_millis);
        Ok(Limits {
            time: timeout.or(usual).into_iter().chain(longest).min(),
            bytes: self.limit(Setting::QueryMemory).and_then(|bytes| bytes.try_into().ok()),
        })
    }

    /// For all steps of a build together. The default limits only each step, because a build always
    /// ends, and holds up no writer for long.
    pub(super) fn build_time_max(&self, timeout: Option<Duration>) -> Option<Duration> {
        timeout.or(self.limit(Setting::TimeoutMax).map(Duration::from_millis))
    }

    pub(super) fn rows_max(&self) -> usize {
        self.get(Setting::ResultSetSize).try_into().unwrap_or(usize::MAX)
    }

    pub(super) fn cached_queries_max(&self) -> usize {
        self.get(Setting::CacheSize).try_into().unwrap_or(0)
    }

    fn limit(&self, setting: Setting) -> Option<u64> {
        self.get(setting).try_into().ok().filter(|&limit| limit > 0)
    }
}
