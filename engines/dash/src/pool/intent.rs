//! [`Intent`]: the old values of the words that a commit is about to change.
//!
//! ```text
//! head  = checksum(8) count(8) address of the pairs(8) unused(8)     the checksum 0 clears it
//! pairs = (address(8) old value(8))*
//! ```
//! An intent and the fresh bytes of its commit share one fence. If a crash tears the intent, its
//! checksum differs, and no word has changed yet.

use ferrokit_storage::PmemRegion;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::commit::{Costs, WordStore};
use super::layout::{HEAP, INTENT_BYTES, INTENTS, LANES, ROOTS, SUMMARY};
use super::{Pool, Step};

const HEAD_BYTES: u64 = 32;
const COUNT: u64 = 8;
const PAIRS: u64 = 16;
pub(crate) const PAIR_BYTES: u64 = 16;

/// The place of an intent.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Intent {
    head: u64,
    pairs: u64,
}

impl Intent {
    /// The most pairs that fit behind the head.
    pub(crate) const INLINE_PAIRS_MAX: usize = ((INTENT_BYTES - HEAD_BYTES) / PAIR_BYTES) as usize;

    /// The intent of a lane, with its pairs behind the head.
    pub(crate) fn of_lane(lane: usize) -> Self {
        let head = INTENTS + lane as u64 * INTENT_BYTES;
        Self { head, pairs: head + HEAD_BYTES }
    }

    pub(crate) fn with_pairs_at(self, pairs: u64) -> Self {
        Self { pairs, ..self }
    }

    /// Notes the words that `stores` replace, and starts their write-back.
    pub(super) fn write(self, pool: &Pool, stores: &[WordStore], costs: &mut Costs) {
        let region = pool.region();
        let mut checksum = Checksum::new(stores.len() as u64);
        for (pair_at, store) in (self.pairs..).step_by(PAIR_BYTES as usize).zip(stores) {
            let old = WordStore { at: store.at, value: region.load(store.at) };
            region.store_all(pair_at, [old.at, old.value].into_iter());
            checksum.add(old);
        }
        region.store_all(self.head, [checksum.word(), stores.len() as u64, self.pairs].into_iter());
        let pairs_end = self.pairs + stores.len() as u64 * PAIR_BYTES;
        if self.pairs == self.head + HEAD_BYTES {
            pool.flush(self.head..pairs_end, costs);
        } else {
            pool.flush(self.head..self.head + HEAD_BYTES, costs);
            pool.flush(self.pairs..pairs_end, costs);
        }
    }

    pub(super) fn clear(self, pool: &Pool, costs: &mut Costs) {
        pool.region().store(self.head, 0);
        pool.flush(self.head..self.head + 8, costs);
    }

    /// The old words of an intent that is not cleared. None if it is torn.
    fn read(self, pool: &Pool) -> Step<Vec<WordStore>> {
        let region = pool.region();
        let count = region.load(self.head + COUNT);
        let pairs = region.load(self.head + PAIRS);
        let end = pairs.saturating_add(count.saturating_mul(PAIR_BYTES));
        if end > pool.len_bytes() || !pairs.is_multiple_of(8) {
            return Ok(Vec::new());
        }
        pool.check_loaded(pairs..end)?;
        let old_words = || (pairs..end).step_by(PAIR_BYTES as usize).map(|at| pair_at(region, at));
        let mut checksum = Checksum::new(count);
        old_words().for_each(|old| checksum.add(old));
        if checksum.word() != region.load(self.head) {
            return Ok(Vec::new());
        }
        Ok(old_words().collect())
    }
}

fn pair_at(region: &PmemRegion, at: u64) -> WordStore {
    WordStore { at: region.load(at), value: region.load(at + 8) }
}

/// The sum of the pairs' hashes, which the processor can compute side by side.
struct Checksum(u64);

impl Checksum {
    fn new(count: u64) -> Self {
        Self(count << 1)
    }

    #[inline]
    fn add(&mut self, old: WordStore) {
        let pair = [old.at.to_le_bytes(), old.value.to_le_bytes()];
        self.0 = self.0.wrapping_add(xxh3_64_with_seed(pair.as_flattened(), 0));
    }

    /// Never 0.
    fn word(&self) -> u64 {
        self.0 | 1
    }
}

/// Undoes the commits that a crash has interrupted. It can be repeated, because each intent is
/// cleared last.
pub(super) fn roll_back(pool: &Pool) -> Step<()> {
    let costs = &mut Costs::default();
    for intent in (0..LANES).map(Intent::of_lane) {
        if pool.region().load(intent.head) == 0 {
            continue;
        }
        let old_words = intent.read(pool)?;
        for old in &old_words {
            let is_changeable =
                (ROOTS..SUMMARY).contains(&old.at) || (HEAP..pool.len_bytes()).contains(&old.at);
            if !is_changeable || !old.at.is_multiple_of(8) {
                return Err(pool
                    .corrupt("an intent names no word of the pool", intent.head)
                    .into());
            }
            pool.check_loaded(old.at..old.at + 8)?;
        }
        for old in old_words {
            pool.commit_word(old.at, old.value, costs)?;
        }
        pool.commit_word(intent.head, 0, costs)?;
    }
    Ok(())
}
