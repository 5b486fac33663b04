//! [`Dice`]: the choices that follow from a seed.

use std::time::Duration;

use ferrokit_engine::Random;
use ferrokit_storage::sim::SimRandom;

pub(super) struct Dice(SimRandom);

impl Dice {
    pub(super) fn new(seed: u64) -> Self {
        Self(SimRandom::new(seed))
    }

    pub(super) fn seed(&self) -> u64 {
        self.0.next_u64()
    }

    pub(super) fn below(&self, bound: usize) -> usize {
        (self.seed() % bound as u64) as usize
    }

    pub(super) fn one_in(&self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub(super) fn millis_below(&self, bound: usize) -> Duration {
        Duration::from_millis(self.below(bound) as u64)
    }

    pub(super) fn pick<T: Copy>(&self, all: &[T]) -> Option<T> {
        all.get(self.below(all.len().max(1))).copied()
    }
}
