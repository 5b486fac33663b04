//! [`NamedLocks`]: the locks on individual keys of one stripe that are held across awaits.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;

use crate::key_name::{KeyName, NameHasher};

/// When the last lock is released, the table keeps at most this capacity.
const PLACES_KEPT: usize = 64;

/// The number of a claim. 0 is none.
pub(crate) type ClaimId = u64;

/// The part of a stripe that a claim locks.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Part<'a> {
    /// These keys.
    Keys(&'a [KeyName]),
    /// All keys of the stripe.
    Whole,
}

/// Why a claim cannot take its keys now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// Another claim holds one of them.
    Held,
    /// Another claim has waited longer for one of them.
    Wanted,
}

#[derive(Debug, Default)]
struct Lock {
    holder: ClaimId,
    /// The first claim that waits for the key.
    wanted_by: ClaimId,
    /// Whether all writes have ended that were running without a name when the key was taken.
    is_settled: bool,
    /// Writes of the key that wait for the engine.
    writes: u32,
}

impl Lock {
    fn is_idle(&self) -> bool {
        self.holder == 0 && self.wanted_by == 0 && self.writes == 0
    }

    fn obstacle(&self, claim: ClaimId, is_patient: bool) -> Option<Obstacle> {
        if self.holder != 0 {
            return Some(Obstacle::Held);
        }
        let gives_way = is_patient && self.wanted_by != 0 && self.wanted_by != claim;
        gives_way.then_some(Obstacle::Wanted)
    }

    fn take(&mut self, claim: ClaimId, is_settled: bool) {
        (self.holder, self.is_settled) = (claim, is_settled);
    }
}

/// The named locks of one stripe.
#[derive(Debug, Default)]
pub(crate) struct NamedLocks {
    whole: Lock,
    keys: HashMap<KeyName, Lock, BuildHasherDefault<NameHasher>>,
    /// How many locks are held.
    held: usize,
}

impl NamedLocks {
    /// Whether any key is held.
    pub(crate) fn are_held(&self) -> bool {
        self.held > 0
    }

    /// Whether a claim holds the key.
    pub(crate) fn is_held(&self, name: &KeyName) -> bool {
        self.whole.holder != 0 || self.keys.get(name).is_some_and(|lock| lock.holder != 0)
    }

    /// Registers a write of the key that has to wait for the engine.
    pub(crate) fn begin_write(&mut self, name: KeyName) {
        self.keys.entry(name).or_default().writes += 1;
    }

    /// Removes a registered write. Returns whether a claim may have waited for it.
    pub(crate) fn end_write(&mut self, name: &KeyName) -> bool {
        let Some(lock) = self.keys.get_mut(name) else { return false };
        lock.writes -= 1;
        let is_awaited = lock.writes == 0 && (lock.holder != 0 || self.whole.holder != 0);
        self.forget_if_idle(name);
        is_awaited
    }

    /// Why `claim` cannot take these keys. If it is patient, it also gives way to older claims that
    /// wait.
    pub(crate) fn obstacle(
        &self,
        part: Part<'_>,
        claim: ClaimId,
        is_patient: bool,
    ) -> Option<Obstacle> {
        let of_whole = self.whole.obstacle(claim, is_patient);
        of_whole.or_else(|| match part {
            Part::Keys(names) => {
                names.iter().find_map(|name| self.keys.get(name)?.obstacle(claim, is_patient))
            }
            Part::Whole => self.keys.values().find_map(|lock| lock.obstacle(claim, is_patient)),
        })
    }

    /// Gives the keys to `claim`, and returns whether they [are quiet](Self::are_quiet). The caller
    /// has checked that there is no obstacle.
    pub(crate) fn take(&mut self, part: Part<'_>, claim: ClaimId, is_settled: bool) -> bool {
        let Part::Keys(names) = part else {
            self.whole.take(claim, is_settled);
            self.held += 1;
            return self.are_quiet(part);
        };
        self.held += names.len();
        names.iter().fold(is_settled, |are_quiet, name| {
            let lock = self.keys.entry(name.clone()).or_default();
            lock.take(claim, is_settled);
            are_quiet && lock.writes == 0
        })
    }

    /// Releases keys.
    pub(crate) fn release(&mut self, part: Part<'_>) {
        let Part::Keys(names) = part else {
            self.whole.holder = 0;
            self.held -= 1;
            return;
        };
        self.held -= names.len();
        for name in names {
            // Most locks end here, and need only this one search.
            let Some((name, mut lock)) = self.keys.remove_entry(name) else { continue };
            lock.holder = 0;
            if !lock.is_idle() {
                self.keys.insert(name, lock);
            }
        }
        self.shrink_if_empty();
    }

    /// Registers `claim` as waiting for keys, unless another claim came first.
    pub(crate) fn want(&mut self, part: Part<'_>, claim: ClaimId) {
        let want = |lock: &mut Lock| {
            if lock.wanted_by == 0 {
                lock.wanted_by = claim;
            }
        };
        match part {
            Part::Whole => want(&mut self.whole),
            Part::Keys(names) => {
                names.iter().for_each(|name| want(self.keys.entry(name.clone()).or_default()));
            }
        }
    }

    /// Removes `claim` from the waiting ones.
    pub(crate) fn stop_wanting(&mut self, part: Part<'_>, claim: ClaimId) {
        let stop = |lock: &mut Lock| {
            if lock.wanted_by == claim {
                lock.wanted_by = 0;
            }
        };
        match part {
            Part::Whole => stop(&mut self.whole),
            Part::Keys(names) => {
                for name in names {
                    self.keys.get_mut(name).into_iter().for_each(stop);
                    self.forget_if_idle(name);
                }
            }
        }
    }

    /// Records that no unnamed write is running at this moment. Returns whether a claim may have
    /// waited for that.
    pub(crate) fn settle(&mut self) -> bool {
        let mut is_awaited = false;
        for lock in self.keys.values_mut().chain([&mut self.whole]) {
            is_awaited |= lock.holder != 0 && !lock.is_settled;
            lock.is_settled = true;
        }
        is_awaited
    }

    /// Whether the writes to keys that a claim took have ended.
    pub(crate) fn are_quiet(&self, part: Part<'_>) -> bool {
        match part {
            Part::Whole => self.whole.is_settled && self.keys.values().all(|lock| lock.writes == 0),
            Part::Keys(names) => names.iter().all(|name| {
                self.keys.get(name).is_none_or(|lock| lock.is_settled && lock.writes == 0)
            }),
        }
    }

    fn forget_if_idle(&mut self, name: &KeyName) {
        if self.keys.get(name).is_some_and(Lock::is_idle) {
            self.keys.remove(name);
        }
        self.shrink_if_empty();
    }

    fn shrink_if_empty(&mut self) {
        if self.keys.is_empty() && self.keys.capacity() > PLACES_KEPT {
            self.keys = HashMap::default();
        }
    }
}
