//! The parameters `search-*`.

use std::str::FromStr;
use std::sync::{OnceLock, PoisonError, RwLock};
use std::time::Duration;

use ferrokit_fulltext::Scorer;
use ferrokit_spill::Budget;

/// The values of the parameters at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// Zero is no limit.
    pub(crate) timeout: Duration,
    pub(crate) fails_on_timeout: bool,
    pub(crate) dialect: u8,
    pub(crate) scorer: Scorer,
    pub(crate) search_results_max: usize,
    pub(crate) aggregate_rows_max: usize,
    pub(crate) expansions_max: usize,
    pub(crate) prefix_len_min: usize,
    pub(crate) cursor_idle_max: Duration,
    pub(crate) memory_max: usize,
    pub(crate) profile_layout: ProfileLayout,
}

/// How FT.PROFILE arranges its reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProfileLayout {
    /// That of Redis Stack 7.4. Clients from before Redis 8 can read no other.
    Redis7,
    Redis8,
}

type Parameters<'p> = &'p dyn Fn(&str) -> Option<String>;

impl Limits {
    fn of(parameters: Parameters<'_>) -> Self {
        fn value<T: FromStr>(parameters: Parameters<'_>, name: &str, default: T) -> T {
            parameters(name).and_then(|text| text.parse().ok()).unwrap_or(default)
        }
        let millis = |name, default| Duration::from_millis(value(parameters, name, default));
        let on_timeout = parameters("search-on-timeout");
        let scorer = parameters("search-default-scorer");
        Self {
            timeout: millis("search-timeout", 500),
            fails_on_timeout: on_timeout.is_none_or(|it| !it.eq_ignore_ascii_case("return")),
            dialect: value(parameters, "search-default-dialect", 1),
            scorer: scorer.and_then(|name| Scorer::named(&name)).unwrap_or_default(),
            search_results_max: value(parameters, "search-max-search-results", 1_000_000),
            aggregate_rows_max: value(parameters, "search-max-aggregate-results", 10_000_000),
            expansions_max: value(parameters, "search-max-prefix-expansions", 200),
            prefix_len_min: value(parameters, "search-min-prefix", 2),
            cursor_idle_max: millis("search-cursor-max-idle", 300_000),
            memory_max: value(parameters, "search-max-memory", 1 << 30),
            profile_layout: match value(parameters, "search-profile-layout", 7) {
                8 => ProfileLayout::Redis8,
                _ => ProfileLayout::Redis7,
            },
        }
    }

    /// What all cursors may hold.
    pub(crate) fn cursor_bytes_max(&self) -> usize {
        (self.memory_max / 2).max(16 << 20)
    }

    /// What one query may hold.
    pub(crate) fn working_bytes_max(&self) -> usize {
        (self.memory_max / 2).max(64 << 20)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self::of(&|_| None)
    }
}

#[derive(Default)]
pub(crate) struct Settings {
    limits: RwLock<Limits>,
    /// The setup provides it, because only the store knows the directory.
    pub(crate) budget: OnceLock<Budget>,
    /// The parameter `search-embedders`, which only the start reads.
    pub(crate) embedders: OnceLock<String>,
}

impl Settings {
    pub(crate) fn limits(&self) -> Limits {
        *self.limits.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn configure(&self, parameters: Parameters<'_>) {
        self.embedders.get_or_init(|| parameters("search-embedders").unwrap_or_default());
        let limits = Limits::of(parameters);
        *self.limits.write().unwrap_or_else(PoisonError::into_inner) = limits;
        if let Some(budget) = self.budget.get() {
            budget.set_limit(limits.memory_max);
        }
    }
}
