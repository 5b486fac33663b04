//! [`AccessTable`]: the table of `ferrokit-eviction`, with the contract's source of randomness.

use std::ops::Deref;

use super::FrequencyOptions;
use crate::env::Random;

/// The last use and the frequency of keys, by their hashes.
#[derive(Default)]
pub struct AccessTable(ferrokit_eviction::AccessTable);

impl AccessTable {
    /// The mean memory for each key that was reserved.
    pub const KEY_BYTES: u64 = ferrokit_eviction::AccessTable::KEY_BYTES;

    /// Records a use of a key that is present, and counts it.
    #[inline]
    pub fn count(&self, hash: u64, options: FrequencyOptions, random: &dyn Random) {
        self.0.count(hash, options, || random.next_u64());
    }
}

impl Deref for AccessTable {
    type Target = ferrokit_eviction::AccessTable;

    #[inline]
    fn deref(&self) -> &Self::Target {
        &self.0
    }
}
