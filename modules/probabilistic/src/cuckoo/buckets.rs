//! [`Probe`]: finds and places a fingerprint.
//!
//! Sub-filters, buckets and slots are tried in the order that Redis has. So a filter that follows one
//! of Redis is full, and grows, at the same items.

use std::collections::BTreeMap;

use ferrokit_module::Result;
use ferrokit_module::types::{ValueReader, ValueWriter};

use super::state::State;
use crate::array::{Array, Bytes};
use crate::murmur::{MULTIPLIER_32, hash_64};

/// A slot without a fingerprint.
pub(super) const EMPTY: u8 = 0;

/// A fingerprint, and a hash whose low bits are one of its two buckets.
#[derive(Clone, Copy)]
pub(super) struct Probe {
    pub(super) fingerprint: u8,
    pub(super) hash: u64,
}

/// The place of one fingerprint.
pub(super) struct Slot {
    pub(super) array: Array,
    pub(super) offset: u64,
}

impl Slot {
    pub(super) async fn clear(&self, value: &mut ValueWriter<'_>) -> Result<()> {
        self.array.write(value, self.offset, &[EMPTY]).await
    }
}

impl Probe {
    pub(super) fn of(item: &[u8]) -> Self {
        let hash = hash_64(item, 0);
        Self { fingerprint: (hash % 255 + 1) as u8, hash }
    }

    /// A slot with the fingerprint, in the newest sub-filter that has one.
    pub(super) async fn find(
        self,
        value: &mut ValueReader<'_>,
        state: &State,
    ) -> Result<Option<Slot>> {
        self.first_with(value, state, (0..state.filters).rev(), self.fingerprint).await
    }

    /// The slots with the fingerprint.
    pub(super) async fn count(self, value: &mut ValueReader<'_>, state: &State) -> Result<u64> {
        let mut count = 0;
        for filter in 0..state.filters {
            let offsets = self.offsets(state, filter);
            let distinct = if offsets[0] == offsets[1] { 1 } else { 2 };
            for offset in offsets.into_iter().take(distinct) {
                let bucket = read_bucket(value, state, filter, offset).await?;
                count += bucket.iter().filter(|slot| **slot == self.fingerprint).count() as u64;
            }
        }
        Ok(count)
    }

    /// Takes the first empty slot in these sub-filters. Returns whether there is one.
    pub(super) async fn place(
        self,
        value: &mut ValueWriter<'_>,
        state: &State,
        filters: impl Iterator<Item = u16>,
    ) -> Result<bool> {
        let Some(slot) = self.first_with(value, state, filters, EMPTY).await? else {
            return Ok(false);
        };
        slot.array.write(value, slot.offset, &[self.fingerprint]).await?;
        Ok(true)
    }

    /// Makes room in the newest sub-filter, by moving fingerprints to their other buckets. Changes
    /// nothing if no chain of moves ends in an empty slot.
    pub(super) async fn displace(self, value: &mut ValueWriter<'_>, state: &State) -> Result<bool> {
        let filter = state.filters - 1;
        let mut moves = BTreeMap::new();
        let mut homeless = self;
        for iteration in 0..=u64::from(state.max_iterations) {
            let [offset, _] = homeless.offsets(state, filter);
            let mut bucket = read_bucket(value, state, filter, offset).await?;
            for (moved_to, fingerprint) in moves.range(offset..offset + bucket.len() as u64) {
                bucket[(moved_to - offset) as usize] = *fingerprint;
            }
            if let Some(empty) = bucket.iter().position(|slot| *slot == EMPTY) {
                moves.insert(offset + empty as u64, homeless.fingerprint);
                for (offset, fingerprint) in moves {
                    state.array(filter).write(value, offset, &[fingerprint]).await?;
                }
                return Ok(true);
            }
            let victim = iteration % bucket.len() as u64;
            moves.insert(offset + victim, homeless.fingerprint);
            homeless.fingerprint = bucket[victim as usize];
            homeless.hash = homeless.other_hash();
        }
        Ok(false)
    }

    async fn first_with(
        self,
        value: &mut ValueReader<'_>,
        state: &State,
        filters: impl Iterator<Item = u16>,
        content: u8,
    ) -> Result<Option<Slot>> {
        for filter in filters {
            for offset in self.offsets(state, filter) {
                let bucket = read_bucket(value, state, filter, offset).await?;
                if let Some(index) = bucket.iter().position(|slot| *slot == content) {
                    let offset = offset + index as u64;
                    return Ok(Some(Slot { array: state.array(filter), offset }));
                }
            }
        }
        Ok(None)
    }

    /// Where the two buckets begin.
    pub(super) fn offsets(self, state: &State, filter: u16) -> [u64; 2] {
        let mask = state.buckets_of(filter) - 1;
        [self.hash, self.other_hash()].map(|hash| (hash & mask) * u64::from(state.bucket_size))
    }

    fn other_hash(self) -> u64 {
        self.hash ^ (u64::from(self.fingerprint) * u64::from(MULTIPLIER_32))
    }
}

async fn read_bucket(
    value: &mut ValueReader<'_>,
    state: &State,
    filter: u16,
    offset: u64,
) -> Result<Bytes> {
    let mut bucket = Bytes::from_elem(EMPTY, state.bucket_size.into());
    state.array(filter).read(value, offset, &mut bucket).await?;
    Ok(bucket)
}
