//! [`Budget`]: the size of all shadows, and how large they may become.
//!
//! No engine counts the bytes of one keyspace. So the size is the number of entries times the mean of
//! a sample.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferrokit_engine::Entry;
use ferrokit_redis::backlog::{BacklogBytes, ENTRY_OVERHEAD_BYTES, Share};
use ferrokit_redis::db::Listing;
use ferrokit_redis::keyspaces::SHADOWS;
use ferrokit_redis::{Result, Store};

/// The overhead of an entry includes a name of this length.
const SHORT_NAME_BYTES: usize = 32;
const SAMPLED_ENTRIES: usize = 64;
/// A new sample is taken when the entries have changed by one part in so many.
const PARTS_PER_SAMPLE: u64 = 16;
/// Earlier samples weigh at most as much as so many entries.
const REMEMBERED_ENTRIES: u64 = 512;

/// The size of the shadows, and its limit.
#[derive(Debug)]
pub struct Budget {
    bytes: AtomicU64,
    bytes_max: AtomicU64,
}

impl Default for Budget {
    fn default() -> Self {
        Self { bytes: 0.into(), bytes_max: u64::MAX.into() }
    }
}

impl Budget {
    /// The estimated size.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Sets the limit.
    pub fn set_bytes_max(&self, bytes: u64) {
        self.bytes_max.store(bytes, Relaxed);
    }

    /// Whether the local writes that add to the data of shared keys are refused.
    #[inline]
    pub fn is_exceeded(&self) -> bool {
        self.bytes() > self.bytes_max.load(Relaxed)
    }

    /// Whether the shadows take more than so many quarters of their limit.
    pub(crate) fn exceeds_quarters(&self, quarters: u64) -> bool {
        self.bytes() > self.bytes_max.load(Relaxed) / 4 * quarters
    }
}

/// Keeps the size of a budget current, and tells the store that so much of it is no data.
pub(crate) struct Meter {
    share: Share,
    listing: Listing,
    /// The number of entries at the last sample.
    sampled_at: u64,
    sampled_entries: u64,
    sampled_bytes: u64,
}

impl Meter {
    pub(crate) fn of(store: &Store) -> Self {
        let share = store.backlogs().share();
        Self {
            share,
            listing: Listing::begin(),
            sampled_at: 0,
            sampled_entries: 0,
            sampled_bytes: 0,
        }
    }

    /// Follows each change of the number of entries.
    pub(crate) async fn update(
        &mut self,
        store: &Store,
        budget: &Budget,
        entries: u64,
    ) -> Result<()> {
        if entries > 0 && entries.abs_diff(self.sampled_at) > self.sampled_at / PARTS_PER_SAMPLE {
            self.sample(store).await?;
            self.sampled_at = entries;
        }
        let mean = self.sampled_bytes.checked_div(self.sampled_entries).unwrap_or(0);
        let bytes = entries * (mean + ENTRY_OVERHEAD_BYTES);
        self.share.set(BacklogBytes { stored: bytes, held: 0 });
        budget.bytes.store(bytes, Relaxed);
        Ok(())
    }

    async fn sample(&mut self, store: &Store) -> Result<()> {
        if self.listing.is_done() {
            self.listing = Listing::begin();
        }
        if self.sampled_entries > REMEMBERED_ENTRIES {
            self.sampled_entries /= 2;
            self.sampled_bytes /= 2;
        }
        let mut add = |name: &[u8], entry: Entry<'_>| {
            self.sampled_entries += 1;
            self.sampled_bytes +=
                (name.len().saturating_sub(SHORT_NAME_BYTES) + entry.value.len()) as u64;
        };
        Ok(self.listing.next_keys(store, SHADOWS, SAMPLED_ENTRIES, &mut add).await?)
    }
}
