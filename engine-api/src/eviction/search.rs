//! [`VictimSearch`]: finds the keys to evict.
//!
//! The search goes through the engine in *rounds*, as the hand of CLOCK does. The policy gives each
//! key a *rank*, and a key whose rank is not above the *threshold* is a victim. The threshold comes
//! from a sample of the whole previous round, because neighbours in an engine are often alike. It
//! is set so that one key in [`samples`](Ranking::samples) is a victim. So the first round only
//! looks.

use std::cmp::Reverse;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{AccessTable, EvictionPolicy, FrequencyOptions, mixed};
use crate::engine::{KvEngine, SweepCursor};
use crate::entry::{Entry, KeyspaceId, UnixMillis};
use crate::error::Result;
use crate::fallback;
use crate::inventory::Candidate;

/// The entries that one step walks over.
const STEP_ENTRIES: usize = 256;
/// The ranks that are kept of a round.
const SAMPLED_MAX: usize = 512;
/// In a large store, the first round sets a threshold after so many steps.
const SURVEY_STEPS_MAX: u64 = 1024;

/// How keys are ranked.
#[derive(Clone, Copy)]
pub struct Ranking<'a> {
    /// The policy.
    pub policy: EvictionPolicy,
    /// One key in so many is a victim. More samples follow the policy better, and take more time.
    pub samples: usize,
    /// Only keyspaces below this number lose keys.
    pub keyspaces: u32,
    /// The uses of keys, if they are recorded.
    pub accesses: Option<&'a AccessTable>,
    /// The hash that `accesses` knows a key by.
    pub hash: fn(KeyspaceId, &[u8]) -> u64,
    /// How frequencies are counted.
    pub frequency: FrequencyOptions,
    /// The time that decides what is expired.
    pub now: UnixMillis,
}

impl Ranking<'_> {
    /// Returns a key's rank. The lowest rank goes first.
    fn rank(&self, hash: u64, expire_at: Option<UnixMillis>, round: u64) -> u64 {
        let rank = match self.policy {
            _ if Entry::is_expired_at(expire_at, self.now) => None,
            EvictionPolicy::AllKeysLru | EvictionPolicy::VolatileLru => {
                self.accesses.and_then(|accesses| accesses.last_use(hash))
            }
            EvictionPolicy::AllKeysLfu | EvictionPolicy::VolatileLfu => {
                self.accesses.and_then(|accesses| accesses.heat(hash, self.frequency))
            }
            EvictionPolicy::VolatileTtl => expire_at.map(|at| at.0 - self.now.0),
            _ => Some(mixed(hash ^ round)),
        };
        rank.unwrap_or(0)
    }

    /// Whether the keys that take the place of victims rank above all others. Then the victims say
    /// nothing about the next round, and are left out of the sample.
    fn new_keys_rank_highest(&self) -> bool {
        matches!(self.policy, EvictionPolicy::AllKeysLru | EvictionPolicy::VolatileLru)
    }
}

/// A key to evict. It may have changed since, so the delete must check that the policy still
/// [admits](EvictionPolicy::admits) it.
#[derive(Debug)]
pub struct Victim {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key.
    pub key: Box<[u8]>,
    hash: u64,
    expire_at: Option<UnixMillis>,
    rank: u64,
}

/// The result of one step of a search.
#[derive(Debug)]
pub enum SearchStep {
    /// The caller deletes this key, and [reports](VictimSearch::note_evicted) that.
    Found(Victim),
    /// The next step continues the search.
    Searching,
    /// The engine has no key that may be evicted. The next step begins a new search.
    Exhausted,
}

/// The position and the threshold of a search. All threads share one.
#[derive(Debug, Default)]
pub struct VictimSearch {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    policy: EvictionPolicy,
    rounds: u64,
    round: Round,
    threshold: Option<u64>,
    /// The rounds in a row that have evicted nothing.
    fruitless_rounds: u32,
    /// The best victim is the last.
    victims: Vec<Victim>,
}

#[derive(Debug, Default)]
struct Round {
    cursor: SweepCursor,
    steps: u64,
    is_over: bool,
    has_evicted: bool,
    /// A uniform sample of the `ranked` keys (Vitter's algorithm R).
    ranks: Vec<u64>,
    ranked: u64,
}

/// A key that the policy admits. It ends at `key_end` in a buffer of keys.
struct Met {
    keyspace: KeyspaceId,
    key_end: usize,
    hash: u64,
    expire_at: Option<UnixMillis>,
}

impl VictimSearch {
    /// Takes a bounded step. An engine without an inventory is swept.
    ///
    /// # Errors
    /// Those of [`Inventory::walk`](crate::Inventory::walk). The next step begins a new round.
    pub async fn step(&self, engine: &dyn KvEngine, ranking: &Ranking<'_>) -> Result<SearchStep> {
        let (cursor, rounds) = {
            let mut state = self.lock();
            if let Some(step) = state.step_without_walk(ranking) {
                return Ok(step);
            }
            (state.round.cursor.clone(), state.rounds)
        };
        let (mut keys, mut met) = (Vec::new(), Vec::with_capacity(STEP_ENTRIES));
        let mut visit = |Candidate { keyspace, key, expire_at }: Candidate<'_>| {
            if keyspace.0 < ranking.keyspaces && ranking.policy.admits(expire_at) {
                keys.extend_from_slice(key);
                let hash = (ranking.hash)(keyspace, key);
                met.push(Met { keyspace, key_end: keys.len(), hash, expire_at });
            }
        };
        let walk = match engine.as_inventory() {
            Some(inventory) => inventory.walk(&cursor, STEP_ENTRIES, &mut visit),
            None => {
                let first = |from: KeyspaceId| Some(from).filter(|it| it.0 < ranking.keyspaces);
                fallback::walk(engine, first, &cursor, STEP_ENTRIES, &mut visit)
            }
        };
        let next = walk.await.inspect_err(|_| self.lock().round = Round::default())?;
        if let Some(accesses) = ranking.accesses.filter(|_| ranking.policy.goes_by_use()) {
            accesses.prefetch(met.iter().map(|met| met.hash));
        }
        let mut state = self.lock();
        // Another thread may have taken the same step meanwhile.
        if state.rounds == rounds && state.round.cursor == cursor && !state.round.is_over {
            state.round.is_over = next.is_none();
            state.round.cursor = next.unwrap_or_default();
            state.judge(ranking, &keys, &met);
            prefetch(engine, &state.victims);
        }
        Ok(state.step_without_walk(ranking).unwrap_or(SearchStep::Searching))
    }

    /// Records that a victim was deleted.
    pub fn note_evicted(&self, victim: &Victim, ranking: &Ranking<'_>) {
        self.lock().round.has_evicted = true;
        if let Some(accesses) = ranking.accesses {
            accesses.make_ghost(victim.hash);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Announces the deletes of a step's victims, so that their cache misses overlap.
fn prefetch(engine: &dyn KvEngine, victims: &[Victim]) {
    let mut keys: Vec<&[u8]> = Vec::with_capacity(victims.len());
    for group in victims.chunk_by(|a, b| a.keyspace == b.keyspace) {
        keys.clear();
        keys.extend(group.iter().map(|victim| &*victim.key));
        if !engine.prefetch(group[0].keyspace, &keys) {
            return;
        }
    }
}

impl State {
    /// Returns `None` if the search has to walk on.
    fn step_without_walk(&mut self, ranking: &Ranking<'_>) -> Option<SearchStep> {
        if ranking.policy == EvictionPolicy::NoEviction {
            return Some(SearchStep::Exhausted);
        }
        if self.policy != ranking.policy {
            self.restart(ranking.policy);
        }
        while let Some(victim) = self.victims.pop() {
            // A key that was used since it was met gets a second chance.
            if Some(ranking.rank(victim.hash, victim.expire_at, self.rounds)) <= self.threshold {
                // The caller finds an expired key absent, and its look removes it.
                self.round.has_evicted |= Entry::is_expired_at(victim.expire_at, ranking.now);
                return Some(SearchStep::Found(victim));
            }
        }
        if !self.round.is_over {
            return None;
        }
        let has_tried_all = self.threshold.map_or(self.round.ranked == 0, |rank| rank == u64::MAX);
        // One round is no proof: it may have begun long ago, and ends before the newer keys.
        if has_tried_all && !self.round.has_evicted && self.fruitless_rounds > 0 {
            self.restart(ranking.policy);
            return Some(SearchStep::Exhausted);
        }
        self.fruitless_rounds = if self.round.has_evicted { 0 } else { self.fruitless_rounds + 1 };
        self.set_threshold(ranking);
        (self.round, self.rounds) = (Round::default(), self.rounds + 1);
        None
    }

    fn restart(&mut self, policy: EvictionPolicy) {
        *self = Self { policy, rounds: self.rounds + 1, ..Self::default() };
    }

    /// Samples the ranks of some keys, and keeps the victims among them.
    fn judge(&mut self, ranking: &Ranking<'_>, keys: &[u8], met: &[Met]) {
        let mut key_start = 0;
        for &Met { keyspace, key_end, hash, expire_at } in met {
            let rank = ranking.rank(hash, expire_at, self.rounds);
            let is_victim = Some(rank) <= self.threshold;
            if is_victim {
                let key = keys[key_start..key_end].into();
                self.victims.push(Victim { keyspace, key, hash, expire_at, rank });
            }
            if !(is_victim && ranking.new_keys_rank_highest()) {
                self.round.sample(rank, hash);
            }
            key_start = key_end;
        }
        self.round.steps += 1;
        if self.threshold.is_none() && self.round.steps >= SURVEY_STEPS_MAX {
            self.set_threshold(ranking);
        }
        // Among equal ranks, the engine's order decides.
        self.victims.reverse();
        self.victims.sort_by_key(|victim| Reverse(victim.rank));
    }

    /// The share of victims doubles while rounds evict nothing. So the search ends even if the keys
    /// of the lowest ranks are no longer there.
    fn set_threshold(&mut self, ranking: &Ranking<'_>) {
        let doublings = self.fruitless_rounds.saturating_sub(2);
        let samples = ranking.samples.checked_shr(doublings).unwrap_or(0);
        let ranks = &mut self.round.ranks;
        self.threshold = match ranks.len().checked_sub(1) {
            _ if samples <= 1 => Some(u64::MAX),
            Some(last) => Some(*ranks.select_nth_unstable(last / samples).1),
            None => None,
        };
    }
}

impl Round {
    fn sample(&mut self, rank: u64, hash: u64) {
        self.ranked += 1;
        if self.ranks.len() < SAMPLED_MAX {
            return self.ranks.push(rank);
        }
        let place = (u128::from(mixed(!hash ^ self.ranked)) * u128::from(self.ranked)) >> 64;
        if let Some(sampled) = self.ranks.get_mut(place as usize) {
            *sampled = rank;
        }
    }
}
