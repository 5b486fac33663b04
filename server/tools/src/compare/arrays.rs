//! Compares an array: its cursor, and its elements chunk by chunk.

use ferrokit_engine::Result;
use ferrokit_redis::arrays::INDEX_MAX;

use super::keys::{CHUNK_ELEMENTS, Kind, compare_contents};
use super::pair::{Difference, Pair};
use super::peer::Value;

impl Pair<'_> {
    pub(super) fn compare_array(&mut self, key: &[u8]) -> Result<Option<Difference>> {
        let mut difference =
            Difference::between("the cursors differ", self.ask(&[b"ARNEXT", key])?);
        let last = INDEX_MAX.to_string();
        let count = CHUNK_ELEMENTS.to_string();
        let mut next = Some(0);
        while let Some(first) = next.filter(|first| difference.is_none() && *first <= INDEX_MAX) {
            let first = first.to_string();
            let [first, last, count] = [&first, &last, &count].map(String::as_bytes);
            let answers = self.ask(&[b"ARSCAN", key, first, last, b"LIMIT", count])?;
            difference = compare_contents(Kind::Array, &answers, 0);
            let last_of_full_chunk = answers[0].at(CHUNK_ELEMENTS as usize - 1).at(0);
            next = index_of(last_of_full_chunk).and_then(|index| index.checked_add(1));
        }
        Ok(difference)
    }
}

/// An index beyond 63 bits comes as a string.
fn index_of(value: &Value) -> Option<u64> {
    match value.integer() {
        Some(index) => index.try_into().ok(),
        None => str::from_utf8(value.bytes()).ok()?.parse().ok(),
    }
}
