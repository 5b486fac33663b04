//! [`Threshold`]: which ranks are low enough for a victim.
//!
//! A search goes through all keys in *rounds*, as the hand of CLOCK does. The policy gives each key
//! a *rank*, and a key whose rank is not above the threshold is a victim. The threshold comes from a
//! sample of the whole previous round, because neighbours in an engine are often alike. It is set
//! so that one key in `samples` is a victim. So the first round only looks.

use crate::mixed;

/// The ranks that are kept of a round.
const SAMPLED_MAX: usize = 512;
/// In a large store, the first round sets a threshold after so many steps.
const SURVEY_STEPS_MAX: u64 = 1024;

/// The highest rank of a victim, and the sample that the next one comes from.
#[derive(Debug, Default)]
pub struct Threshold {
    rank_max: Option<u64>,
    rounds: u64,
    /// The rounds in a row that have evicted nothing.
    fruitless_rounds: u32,
    round: Round,
}

#[derive(Debug, Default)]
struct Round {
    steps: u64,
    has_evicted: bool,
    /// A uniform sample of the `ranked` keys (Vitter's algorithm R).
    ranks: Vec<u64>,
    ranked: u64,
}

/// What follows a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoundEnd {
    /// Another round, with a new threshold.
    NextRound,
    /// No key may be evicted. The next round begins a new search.
    Exhausted,
}

impl Threshold {
    /// Returns the number of the current round. It also rises at a restart.
    #[inline]
    pub fn round(&self) -> u64 {
        self.rounds
    }

    /// Returns whether a key of this rank is a victim.
    #[inline]
    pub fn admits(&self, rank: u64) -> bool {
        self.rank_max.is_some_and(|rank_max| rank <= rank_max)
    }

    /// Offers a key's rank to the sample of this round.
    #[inline]
    pub fn sample(&mut self, rank: u64, hash: u64) {
        let round = &mut self.round;
        round.ranked += 1;
        if round.ranks.len() < SAMPLED_MAX {
            return round.ranks.push(rank);
        }
        let place = (u128::from(mixed(!hash ^ round.ranked)) * u128::from(round.ranked)) >> 64;
        if let Some(sampled) = round.ranks.get_mut(place as usize) {
            *sampled = rank;
        }
    }

    /// Records that this round has removed a key.
    #[inline]
    pub fn note_evicted(&mut self) {
        self.round.has_evicted = true;
    }

    /// Records that the keys of a step have been sampled.
    pub fn end_step(&mut self, samples: usize) {
        self.round.steps += 1;
        if self.rank_max.is_none() && self.round.steps >= SURVEY_STEPS_MAX {
            self.set_from_sample(samples);
        }
    }

    /// Records that the round has met all keys, and begins the next one.
    pub fn end_round(&mut self, samples: usize) -> RoundEnd {
        let has_tried_all = self.rank_max.map_or(self.round.ranked == 0, |rank| rank == u64::MAX);
        // One round is no proof: it may have begun long ago, and ends before the newer keys.
        if has_tried_all && !self.round.has_evicted && self.fruitless_rounds > 0 {
            self.restart();
            return RoundEnd::Exhausted;
        }
        self.fruitless_rounds = if self.round.has_evicted { 0 } else { self.fruitless_rounds + 1 };
        self.set_from_sample(samples);
        self.round = Round::default();
        self.rounds += 1;
        RoundEnd::NextRound
    }

    /// Drops the sample of a round that cannot be completed. The threshold stays.
    pub fn abandon_round(&mut self) {
        self.round = Round::default();
    }

    /// Begins a new search, without a threshold.
    pub fn restart(&mut self) {
        *self = Self { rounds: self.rounds + 1, ..Self::default() };
    }

    /// The share of victims doubles while rounds evict nothing. So the search ends even if the keys
    /// of the lowest ranks are no longer there.
    fn set_from_sample(&mut self, samples: usize) {
        let doublings = self.fruitless_rounds.saturating_sub(2);
        let samples = samples.checked_shr(doublings).unwrap_or(0);
        let ranks = &mut self.round.ranks;
        self.rank_max = match ranks.len().checked_sub(1) {
            _ if samples <= 1 => Some(u64::MAX),
            Some(last) => Some(*ranks.select_nth_unstable(last / samples).1),
            None => None,
        };
    }
}
