//! The mapped tier: memory mappings of the newest segments whose pages were evicted.
//!
//! Recently written pages are usually in the page cache, and a mapping reads them without a system
//! call. These rules make that safe:
//! - A segment is mapped only after all its pages are written. No page is punched out of it
//!   afterwards, so a mapped file does not change.
//! - Files are created at full length, and truncated only while the engine opens.
//! - Readers touch only the written part of a page, never a hole.
//! - A reader keeps its mapping alive.
//! - Checksums are verified, as for every read from a file.

use std::ops::Range;
use std::sync::Arc;

use ferrokit_storage::Mapping;

use super::segment::{HEADER_BYTES, Segments};

impl Segments {
    /// Maps the newest complete segments that are not wholly in memory (where pages from
    /// `head_page` on are), as many as fit in `limit_bytes`, and no others.
    pub(crate) fn remap(&self, head_page: u64, limit_bytes: u64) {
        let most = usize::try_from(limit_bytes / self.pages_bytes()).unwrap_or(usize::MAX);
        let missing: Vec<_> = {
            let state = self.read_state();
            let is_wanted = |segment: u64| {
                segment * self.layout.pages_per_segment < head_page
                    && self.is_complete(&state, segment)
            };
            let newest = state.files.iter().rev().filter(|(segment, _)| is_wanted(**segment));
            let wanted: Vec<_> = newest.take(most).collect();
            let missing =
                wanted.iter().filter(|(segment, _)| !state.mappings.contains_key(segment));
            let missing: Vec<_> =
                missing.map(|(segment, file)| (**segment, Arc::clone(file))).collect();
            if missing.is_empty() && wanted.len() == state.mappings.len() {
                return;
            }
            let oldest = wanted.last().map_or(u64::MAX, |(segment, _)| **segment);
            drop(state);
            let mut state = self.write_state();
            // A mapping stays alive while a reader holds it.
            state.mappings = state.mappings.split_off(&oldest);
            missing
        };
        let Ok(len) = usize::try_from(self.pages_bytes()) else { return };
        for (segment, file) in missing {
            self.write_state().share(segment);
            match file.map(HEADER_BYTES, len) {
                Ok(mapping) => {
                    mapping.expect_random_reads();
                    self.write_state().mappings.insert(segment, Arc::from(mapping));
                }
                // Reads of this segment go to the file instead.
                Err(error) => {
                    tracing::debug!(%error, "a segment is not mapped; it is tried again");
                    self.counts.failures.add(1);
                }
            }
        }
    }

    /// Returns `len` bytes: the range `there` of the page, padded with zeros.
    pub(super) fn read_mapping(
        &self,
        mapping: &dyn Mapping,
        page: u64,
        there: Range<u64>,
        len: usize,
    ) -> Vec<u8> {
        let base = self.offset_of(page) - HEADER_BYTES;
        // Both offsets lie in the mapping, whose length fits a usize.
        let begin = (base + there.start) as usize;
        let end = (base + there.end) as usize;
        let end = end.min(begin.saturating_add(len));
        let mut bytes = Vec::with_capacity(len);
        bytes.extend_from_slice(mapping.get(begin..end).unwrap_or_default());
        bytes.resize(len, 0);
        bytes
    }
}
