//! Builds [`FeedOptions`] in one expression.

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

    /// Has the entries show the old strings and elements too.
    #[must_use]
    pub fn with_old_values(self) -> Self {
        Self { has_old_values: true, ..self }
    }
}
