//! Builds [`FeedOptions`] in one expression.

use std::time::Duration;

use crate::layout::feeds::{FeedOptions, WhenFull};

impl FeedOptions {
    /// Adds one of the [`prefixes`](Self#structfield.prefixes).
    #[must_use]
    pub fn prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.prefixes.push(prefix.as_ref().to_vec());
        self
    }

    /// Sets how many entries the feed keeps, and what it does with more.
    #[must_use]
    pub fn keep(self, max_len: usize, when_full: WhenFull) -> Self {
        Self { max_len, when_full, ..self }
    }

    /// Sets [`max_bytes`](Self#structfield.max_bytes).
    #[must_use]
    pub fn keep_bytes(self, max_bytes: usize) -> Self {
        Self { max_bytes: Some(max_bytes), ..self }
    }

    /// Sets [`max_age`](Self#structfield.max_age).
    #[must_use]
    pub fn keep_for(self, max_age: Duration) -> Self {
        Self { max_age: Some(max_age), ..self }
    }

    /// Has the feed drop an entry as soon as all groups have acknowledged it.
    #[must_use]
    pub fn keep_until_acknowledged(self) -> Self {
        Self { drops_acknowledged: true, ..self }
    }

    /// Has the entries show the old strings and elements too.
    #[must_use]
    pub fn with_old_values(self) -> Self {
        Self { has_old_values: true, ..self }
    }
}
