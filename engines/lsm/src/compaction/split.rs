//! Splits a large compaction into key ranges that several jobs merge in parallel (subcompactions).

use std::ops::Bound;

use ferrokit_primitives::sort;

use super::plan::Compaction;
use crate::records::key::{StoredKey, StoredRange};
use crate::tables::sst::Table;

/// The number of keys that are taken from the index of a table.
const KEYS_MAX: usize = 64;

/// Keys of a table at about equal distances, taken from its index.
pub(super) fn sampled_keys(table: &Table) -> Vec<Vec<u8>> {
    let index = table.index();
    let step = index.len().div_ceil(KEYS_MAX).max(1);
    // If the index is damaged, the merge reports it.
    (0..index.len()).step_by(step).filter_map(|at| index.key(at).ok()).collect()
}

/// Splits all keys into up to `parts` ranges, each with about the same number of input bytes.
pub(super) fn split(compaction: &Compaction, parts: usize) -> Vec<StoredRange> {
    // Keys of the inputs, and the bytes that each stands for.
    let mut marks: Vec<(Vec<u8>, u64)> = Vec::new();
    for table in compaction.tables().filter(|_| parts > 1) {
        let keys = sampled_keys(table);
        let bytes = table.file_bytes() / keys.len().max(1) as u64;
        marks.extend(keys.into_iter().map(|key| (key, bytes)));
    }
    sort::ascending(&mut marks);
    let all: u64 = marks.iter().map(|(_, bytes)| bytes).sum();
    let mut ranges = Vec::new();
    let mut start = Bound::Unbounded;
    let mut passed = 0;
    for (key, bytes) in marks {
        passed += bytes;
        let is_reached = passed * parts as u64 >= all * (ranges.len() as u64 + 1);
        let is_new =
            !matches!(&start, Bound::Excluded(last) if *last == StoredKey::from_slice(&key));
        if ranges.len() + 1 < parts && is_reached && is_new {
            let key = StoredKey::from_vec(key);
            let end = Bound::Included(key.clone());
            let start = std::mem::replace(&mut start, Bound::Excluded(key));
            ranges.push(StoredRange { start, end });
        }
    }
    ranges.push(StoredRange { start, end: Bound::Unbounded });
    ranges
}
