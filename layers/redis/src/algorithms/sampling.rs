//! Random choices among the elements of a collection.

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The random numbers of one command. They cost less than those of the environment, which all
/// threads share and which must not be predictable.
pub(crate) struct Draws {
    seed: u64,
    count: u64,
}

impl Draws {
    pub(crate) fn new(seed: u64) -> Self {
        Self { seed, count: 0 }
    }

    #[inline]
    pub(crate) fn draw(&mut self) -> u64 {
        self.count += 1;
        xxh3_64_with_seed(&self.count.to_le_bytes(), self.seed)
    }

    #[inline]
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        ((u128::from(self.draw()) * bound as u128) >> 64) as usize
    }
}

/// Selection sampling: chooses some elements in one pass over all. Each choice is equally likely.
pub(crate) struct Sample {
    draws: Draws,
    wanted: usize,
    left: usize,
}

impl Sample {
    pub(crate) fn new(draws: Draws, wanted: usize, len: usize) -> Self {
        Self { draws, wanted, left: len }
    }

    /// Whether the next element is chosen.
    #[inline]
    pub(crate) fn takes_next(&mut self) -> bool {
        let is_taken = self.draws.below(self.left) < self.wanted;
        self.wanted -= usize::from(is_taken);
        self.left = self.left.saturating_sub(1);
        is_taken
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn all_choices_are_about_equally_frequent() {
        let mut counts = BTreeMap::<Vec<usize>, u32>::new();
        for seed in 0..20_000 {
            let mut sample = Sample::new(Draws::new(seed), 3, 6);
            *counts.entry((0..6).filter(|_| sample.takes_next()).collect()).or_default() += 1;
        }
        assert_eq!(counts.len(), 20);
        for (choice, count) in counts {
            assert!(choice.len() == 3 && (850..1150).contains(&count), "{choice:?}: {count}");
        }
    }
}
