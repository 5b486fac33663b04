//! [`StringPaging`]: whether a store gives pages to [long strings](crate::paged_strings).

use std::sync::OnceLock;

use ferrokit_engine::{Durability, ReadOptions};

use crate::layout::keyspaces::OWNERS;
use crate::layout::paged_strings::HAS_PAGED_STRINGS;
use crate::store::Store;

/// What a store does about paged strings.
#[derive(Default, Clone)]
pub(crate) struct StringPaging {
    /// The weakest writes that make pages, if any do. It is needed within the engine's callbacks,
    /// which must not call the engine.
    least_durability: Option<Durability>,
    /// Whether the engine had any when it was opened.
    are_stored: OnceLock<bool>,
}

impl Store {
    /// This store, but it gives a page to each string above [`INLINE_BYTES_MAX`](crate::paged_strings::INLINE_BYTES_MAX). The engine's own
    /// reads, sweeps and scans then show a [`StringHead`](crate::paged_strings::StringHead) for such a key.
    #[must_use]
    pub fn with_paged_strings(mut self) -> Self {
        let least = self.engine().capabilities().strongest_durability.min(Durability::Os);
        self.paging.strings.least_durability = self.may_page().then_some(least);
        self
    }

    /// Whether any key may hold a [`StringHead`](crate::paged_strings::StringHead).
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn may_have_paged_strings(&self) -> ferrokit_engine::Result<bool> {
        let StringPaging { least_durability, are_stored } = &self.paging.strings;
        if let Some(are_stored) = are_stored.get() {
            return Ok(*are_stored);
        }
        let engine = self.engine();
        let options = ReadOptions::APPLIED;
        let may_exist = self.has_keyspace(OWNERS)
            && (least_durability.is_some()
                || match engine.get_with(OWNERS, HAS_PAGED_STRINGS, &options, &mut |_| {}).await {
                    Err(error) if error.kind() == ferrokit_engine::ErrorKind::Corruption => true,
                    seen => seen?.found > 0,
                });
        Ok(*are_stored.get_or_init(|| may_exist))
    }

    /// Whether writes of this durability make and change pages of strings. Pages are always logged,
    /// and beside unlogged writes an engine would log the whole page for each edit.
    pub(crate) fn pages_strings(&self, level: Option<Durability>) -> bool {
        let level = level.unwrap_or_else(|| self.durability());
        self.paging.strings.least_durability.is_some_and(|least| level >= least)
    }
}
