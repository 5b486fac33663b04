//! [`VictimSearch`]: finds the keys to evict.
//!
//! The search walks through the engine in rounds. The policy gives each key a *rank*, and a
//! [`Threshold`] says which ranks are victims.

use std::cmp::Reverse;
use std::sync::Mutex;

use ferrokit_eviction::{RoundEnd, Threshold, mixed};
use ferrokit_primitives::lock;

use super::{AccessTable, EvictionPolicy, FrequencyOptions};
use crate::engine::{KvEngine, SweepCursor};
use crate::entry::{Entry, KeyspaceId, UnixMillis};
use crate::error::Result;
use crate::fallback;
use crate::inventory::Candidate;

/// The entries that one step walks over.
const STEP_ENTRIES: usize = 256;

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

#[derive(Debug)]
struct State {
    policy: EvictionPolicy,
    threshold: Threshold,
    /// Where the round continues. `None` if it has met all keys.
    cursor: Option<SweepCursor>,
    /// The best victim is the last.
    victims: Vec<Victim>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            policy: EvictionPolicy::default(),
            threshold: Threshold::default(),
            cursor: Some(SweepCursor::start()),
            victims: Vec::new(),
        }
    }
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
        let (cursor, round) = {
            let mut state = lock(&self.state);
            if let Some(step) = state.step_without_walk(ranking) {
                return Ok(step);
            }
            (state.cursor.clone().unwrap_or_default(), state.threshold.round())
        };
        let mut keys = Vec::new();
        let mut met = Vec::with_capacity(STEP_ENTRIES);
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
        let next = walk.await.inspect_err(|_| lock(&self.state).abandon_round())?;
        if let Some(accesses) = ranking.accesses.filter(|_| ranking.policy.goes_by_use()) {
            accesses.prefetch(met.iter().map(|met| met.hash));
        }
        let mut state = lock(&self.state);
        // Another thread may have taken the same step meanwhile.
        if state.threshold.round() == round && state.cursor == Some(cursor) {
            state.cursor = next;
            state.judge(ranking, &keys, &met);
            prefetch(engine, &state.victims);
        }
        Ok(state.step_without_walk(ranking).unwrap_or(SearchStep::Searching))
    }

    /// Records that a victim was deleted.
    pub fn note_evicted(&self, victim: &Victim, ranking: &Ranking<'_>) {
        lock(&self.state).threshold.note_evicted();
        if let Some(accesses) = ranking.accesses {
            accesses.make_ghost(victim.hash);
        }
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
            let rank = ranking.rank(victim.hash, victim.expire_at, self.threshold.round());
            if self.threshold.admits(rank) {
                // The caller finds an expired key absent, and its look removes it.
                if Entry::is_expired_at(victim.expire_at, ranking.now) {
                    self.threshold.note_evicted();
                }
                return Some(SearchStep::Found(victim));
            }
        }
        if self.cursor.is_some() {
            return None;
        }
        self.cursor = Some(SweepCursor::start());
        match self.threshold.end_round(ranking.samples) {
            RoundEnd::NextRound => None,
            RoundEnd::Exhausted => Some(SearchStep::Exhausted),
        }
    }

    fn restart(&mut self, policy: EvictionPolicy) {
        self.policy = policy;
        self.threshold.restart();
        self.cursor = Some(SweepCursor::start());
        self.victims.clear();
    }

    fn abandon_round(&mut self) {
        self.threshold.abandon_round();
        self.cursor = Some(SweepCursor::start());
    }

    /// Samples the ranks of some keys, and keeps the victims among them.
    fn judge(&mut self, ranking: &Ranking<'_>, keys: &[u8], met: &[Met]) {
        let mut key_start = 0;
        for &Met { keyspace, key_end, hash, expire_at } in met {
            let rank = ranking.rank(hash, expire_at, self.threshold.round());
            let is_victim = self.threshold.admits(rank);
            if is_victim {
                let key = keys[key_start..key_end].into();
                self.victims.push(Victim { keyspace, key, hash, expire_at, rank });
            }
            if !(is_victim && ranking.new_keys_rank_highest()) {
                self.threshold.sample(rank, hash);
            }
            key_start = key_end;
        }
        self.threshold.end_step(ranking.samples);
        // Among equal ranks, the engine's order decides.
        self.victims.reverse();
        self.victims.sort_by_key(|victim| Reverse(victim.rank));
    }
}
