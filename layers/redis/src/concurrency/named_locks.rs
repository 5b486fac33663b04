//! [`NamedLocks`]: the locks on individual keys of one stripe that are held across awaits.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::num::NonZeroU64;

use super::key_name::{KeyName, NameHasher};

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
    is_held: bool,
    /// The first claim that waits for the key.
    wanted_by: Option<ClaimId>,
    unnamed_writes: UnnamedWrites,
    /// Writes of the key that wait for the engine.
    writes: u32,
}

impl Lock {
    fn is_idle(&self) -> bool {
        !self.is_held && self.wanted_by.is_none() && self.writes == 0
    }

    fn obstacle(&self, claim: ClaimId, patience: Patience) -> Option<Obstacle> {
        if self.is_held {
            return Some(Obstacle::Held);
        }
        let gives_way =
            patience == Patience::GivesWay && self.wanted_by.is_some_and(|it| it != claim);
        gives_way.then_some(Obstacle::Wanted)
    }

    fn take(&mut self, unnamed_writes: UnnamedWrites) {
        self.is_held = true;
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
    /// A key that is held, and whose writes have ended. Most claims need no more than this, and so
    /// touch no memory beside the stripe.
    inline: Option<KeyName>,
    /// Present while there are other locks of keys.
    table: Option<Box<LockTable>>,
}

#[derive(Debug, Default)]
struct LockTable {
    locks: HashMap<KeyName, Lock, BuildHasherDefault<NameHasher>>,
    /// How many of them are held.
    held: usize,
}

impl NamedLocks {
    /// Whether any key is held.
    pub(crate) fn are_held(&self) -> bool {
        self.whole.is_held
            || self.inline.is_some()
            || self.table.as_ref().is_some_and(|table| table.held > 0)
    }

    /// Whether a claim holds the key.
    pub(crate) fn is_held(&self, name: &KeyName) -> bool {
        self.whole.is_held
            || self.is_inline(name)
            || self.get(name).is_some_and(|lock| lock.is_held)
    }

    /// Registers a write of the key that has to wait for the engine.
    pub(crate) fn begin_write(&mut self, name: KeyName) {
        self.table.get_or_insert_default().locks.entry(name).or_default().writes += 1;
    }

    /// Removes a registered write. Returns whether a claim may have waited for it.
    pub(crate) fn end_write(&mut self, name: &KeyName) -> bool {
        let is_all_held = self.whole.is_held;
        let mut is_awaited = false;
        self.change(name, |lock| {
            lock.writes -= 1;
            is_awaited = lock.writes == 0 && (lock.is_held || is_all_held);
        });
        is_awaited
    }

    /// Why `claim` cannot take these keys.
    #[inline]
    pub(crate) fn obstacle(
        &self,
        part: Part<'_>,
        claim: ClaimId,
        patience: Patience,
    ) -> Option<Obstacle> {
        let of_key = |name| match self.is_inline(name) {
            true => Some(Obstacle::Held),
            false => self.get(name)?.obstacle(claim, patience),
        };
        self.whole.obstacle(claim, patience).or_else(|| match part {
            Part::Keys(names) => names.iter().find_map(of_key),
            Part::Whole if self.inline.is_some() => Some(Obstacle::Held),
            Part::Whole => self.all().find_map(|lock| lock.obstacle(claim, patience)),
        })
    }

    /// Gives the keys to a claim, and returns whether they [are quiet](Self::are_quiet). The caller
    /// has checked that there is no obstacle.
    #[inline]
    pub(crate) fn take(&mut self, part: Part<'_>, unnamed_writes: UnnamedWrites) -> bool {
        let is_settled = unnamed_writes == UnnamedWrites::Ended;
        match part {
            Part::Whole => self.whole.take(unnamed_writes),
            Part::Keys([name]) if is_settled && self.inline.is_none() && self.table.is_none() => {
                self.inline = Some(name.clone());
                return true;
            }
            Part::Keys(names) => {
                let table = self.table.get_or_insert_default();
                table.held += names.len();
                for name in names {
                    table.locks.entry(name.clone()).or_default().take(unnamed_writes);
                }
            }
        }
        self.are_quiet(part)
    }

    /// Releases keys.
    #[inline]
    pub(crate) fn release(&mut self, part: Part<'_>) {
        match part {
            Part::Whole => self.whole.is_held = false,
            Part::Keys([name]) if self.is_inline(name) => self.inline = None,
            Part::Keys(names) => {
                self.table.iter_mut().for_each(|table| table.held -= names.len());
                names.iter().for_each(|name| self.change(name, |lock| lock.is_held = false));
            }
        }
    }

    /// Registers `claim` as waiting for keys, unless another claim came first.
    pub(crate) fn want(&mut self, part: Part<'_>, claim: ClaimId) {
        let want = |lock: &mut Lock| {
            lock.wanted_by.get_or_insert(claim);
        };
        match part {
            Part::Whole => want(&mut self.whole),
            Part::Keys(names) => {
                let locks = &mut self.table.get_or_insert_default().locks;
                names.iter().for_each(|name| want(locks.entry(name.clone()).or_default()));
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
            Part::Keys(names) => names.iter().for_each(|name| self.change(name, stop)),
        }
    }

    /// Records that no unnamed write is running at this moment. Returns whether a claim may have
    /// waited for that.
    pub(crate) fn settle(&mut self) -> bool {
        let mut is_awaited = false;
        let of_keys = self.table.iter_mut().flat_map(|table| table.locks.values_mut());
        for lock in of_keys.chain([&mut self.whole]) {
            is_awaited |= lock.is_held && !lock.is_settled();
            lock.unnamed_writes = UnnamedWrites::Ended;
        }
        is_awaited
    }

    /// Whether the writes to keys that a claim took have ended.
    pub(crate) fn are_quiet(&self, part: Part<'_>) -> bool {
        let is_quiet = |lock: &Lock| lock.is_settled() && lock.writes == 0;
        match part {
            Part::Whole => self.whole.is_settled() && self.all().all(|lock| lock.writes == 0),
            Part::Keys(names) => {
                names.iter().all(|name| self.is_inline(name) || self.get(name).is_none_or(is_quiet))
            }
        }
    }

    #[inline]
    fn is_inline(&self, name: &KeyName) -> bool {
        self.inline.as_ref() == Some(name)
    }

    #[inline]
    fn get(&self, name: &KeyName) -> Option<&Lock> {
        self.table.as_ref()?.locks.get(name)
    }

    fn all(&self) -> impl Iterator<Item = &Lock> {
        self.table.iter().flat_map(|table| table.locks.values())
    }

    /// Changes a lock of the table, and forgets it if it is idle then.
    fn change(&mut self, name: &KeyName, change: impl FnOnce(&mut Lock)) {
        let Some(table) = &mut self.table else { return };
        let Some(lock) = table.locks.get_mut(name) else { return };
        change(lock);
        if lock.is_idle() {
            table.locks.remove(name);
        }
        if table.locks.is_empty() {
            self.table = None;
        }
    }
}
