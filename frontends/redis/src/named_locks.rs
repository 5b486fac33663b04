//! [`NamedLocks`]: the locks on individual keys of one stripe that are held across awaits.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::num::NonZeroU64;

use crate::key_name::{KeyName, NameHasher};

/// When the last lock is released, the table keeps at most this capacity.
const PLACES_KEPT: usize = 64;

/// The number of a claim.
pub(crate) type ClaimId = NonZeroU64;

/// What a claim does about older claims that wait for its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Patience {
    GivesWay,
    GoesAhead,
}

/// The writes that were running without a name when a key was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum UnnamedWrites {
    #[default]
    Running,
    Ended,
}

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
    holder: Option<ClaimId>,
    /// The first claim that waits for the key.
    wanted_by: Option<ClaimId>,
    unnamed_writes: UnnamedWrites,
    /// Writes of the key that wait for the engine.
    writes: u32,
}

impl Lock {
    fn is_idle(&self) -> bool {
        self.holder.is_none() && self.wanted_by.is_none() && self.writes == 0
    }

    fn obstacle(&self, claim: ClaimId, patience: Patience) -> Option<Obstacle> {
        if self.holder.is_some() {
            return Some(Obstacle::Held);
        }
        let gives_way =
            patience == Patience::GivesWay && self.wanted_by.is_some_and(|it| it != claim);
        gives_way.then_some(Obstacle::Wanted)
    }

    fn take(&mut self, claim: ClaimId, unnamed_writes: UnnamedWrites) {
        self.holder = Some(claim);
        self.unnamed_writes = unnamed_writes;
    }

    fn is_settled(&self) -> bool {
        self.unnamed_writes == UnnamedWrites::Ended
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
        self.whole.holder.is_some() || self.keys.get(name).is_some_and(|lock| lock.holder.is_some())
    }

    /// Registers a write of the key that has to wait for the engine.
    pub(crate) fn begin_write(&mut self, name: KeyName) {
        self.keys.entry(name).or_default().writes += 1;
    }

    /// Removes a registered write. Returns whether a claim may have waited for it.
    pub(crate) fn end_write(&mut self, name: &KeyName) -> bool {
        let Some(lock) = self.keys.get_mut(name) else { return false };
        lock.writes -= 1;
        let is_awaited = lock.writes == 0 && (lock.holder.is_some() || self.whole.holder.is_some());
        self.forget_if_idle(name);
        is_awaited
    }

    /// Why `claim` cannot take these keys.
    pub(crate) fn obstacle(
        &self,
        part: Part<'_>,
        claim: ClaimId,
        patience: Patience,
    ) -> Option<Obstacle> {
        let of_whole = self.whole.obstacle(claim, patience);
        of_whole.or_else(|| match part {
            Part::Keys(names) => {
                names.iter().find_map(|name| self.keys.get(name)?.obstacle(claim, patience))
            }
            Part::Whole => self.keys.values().find_map(|lock| lock.obstacle(claim, patience)),
        })
    }

    /// Gives the keys to `claim`, and returns whether they [are quiet](Self::are_quiet). The caller
    /// has checked that there is no obstacle.
    pub(crate) fn take(
        &mut self,
        part: Part<'_>,
        claim: ClaimId,
        unnamed_writes: UnnamedWrites,
    ) -> bool {
        let Part::Keys(names) = part else {
            self.whole.take(claim, unnamed_writes);
            self.held += 1;
            return self.are_quiet(part);
        };
        self.held += names.len();
        names.iter().fold(unnamed_writes == UnnamedWrites::Ended, |are_quiet, name| {
            let lock = self.keys.entry(name.clone()).or_default();
            lock.take(claim, unnamed_writes);
            are_quiet && lock.writes == 0
        })
    }

    /// Releases keys.
    pub(crate) fn release(&mut self, part: Part<'_>) {
        let Part::Keys(names) = part else {
            self.whole.holder = None;
            self.held -= 1;
            return;
        };
        self.held -= names.len();
        for name in names {
            // Most locks end here, and need only this one search.
            let Some((name, mut lock)) = self.keys.remove_entry(name) else { continue };
            lock.holder = None;
            if !lock.is_idle() {
                self.keys.insert(name, lock);
            }
        }
        self.shrink_if_empty();
    }

    /// Registers `claim` as waiting for keys, unless another claim came first.
    pub(crate) fn want(&mut self, part: Part<'_>, claim: ClaimId) {
        let want = |lock: &mut Lock| {
            lock.wanted_by.get_or_insert(claim);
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
            lock.wanted_by.take_if(|it| *it == claim);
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
            is_awaited |= lock.holder.is_some() && !lock.is_settled();
            lock.unnamed_writes = UnnamedWrites::Ended;
        }
        is_awaited
    }

    /// Whether the writes to keys that a claim took have ended.
    pub(crate) fn are_quiet(&self, part: Part<'_>) -> bool {
        match part {
            Part::Whole => {
                self.whole.is_settled() && self.keys.values().all(|lock| lock.writes == 0)
            }
            Part::Keys(names) => names.iter().all(|name| {
                self.keys.get(name).is_none_or(|lock| lock.is_settled() && lock.writes == 0)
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
