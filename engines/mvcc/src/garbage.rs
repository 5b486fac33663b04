//! [`Garbage`]: versions to remove once the views that need them are closed.
//!
//! There are two kinds. An [`OldVersion`] was replaced by a later write and lies in the history. A
//! [`DeadKey`] is a key whose newest version is a tombstone or expired.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use ferrokit_engine::{SweepCursor, Usage};

use crate::record::{HEADER_BYTES, Timestamp, VERSION_KEY_BYTES};

/// Dead keys remembered at most. Beyond it they are forgotten: later reads and sweeps find them
/// again.
const MAX_DEAD_KEYS: usize = 1 << 16;

/// An older version. Views at `until` and later do not need it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OldVersion {
    /// The timestamp of the commit that replaced it.
    pub(crate) until: Timestamp,
    pub(crate) timestamp: Timestamp,
    pub(crate) physical: u32,
    pub(crate) key: Vec<u8>,
    /// The length of its header and value.
    pub(crate) record_bytes: usize,
}

impl OldVersion {
    fn stored_bytes(&self) -> usize {
        VERSION_KEY_BYTES + self.key.len() + self.record_bytes
    }
}

/// A key whose newest version is a tombstone or expired. To views at `from` and later it is absent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DeadKey {
    pub(crate) from: Timestamp,
    pub(crate) timestamp: Timestamp,
    pub(crate) physical: u32,
    pub(crate) key: Vec<u8>,
}

impl DeadKey {
    /// Without the value that an expired version has.
    fn stored_bytes(&self) -> usize {
        self.key.len() + HEADER_BYTES
    }
}

/// The tombstones of this run for which the queue had no room. Only a walk finds them again.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Forgotten {
    usage: Usage,
    newest: Option<Timestamp>,
    /// Where the walk that removes them goes on.
    pub(crate) cursor: SweepCursor,
}

/// Keeps garbage in the [usage](Garbage::usage) while the inner engine writes or deletes it.
pub(crate) struct InTransit<'g> {
    garbage: &'g Garbage,
    entries: usize,
    bytes: usize,
}

impl Drop for InTransit<'_> {
    fn drop(&mut self) {
        if self.entries > 0 {
            let mut state = self.garbage.state();
            state.in_transit -= self.entries;
            state.bytes -= self.bytes;
        }
    }
}

#[derive(Default)]
struct State {
    versions: BTreeSet<OldVersion>,
    dead: VecDeque<DeadKey>,
    /// Dead keys that are not removed yet, each with the number of those found before it.
    known_dead: HashMap<(u32, Vec<u8>, Timestamp), u64>,
    found: u64,
    forgotten: Forgotten,
    /// The entries of all [`InTransit`] guards.
    in_transit: usize,
    /// The stored bytes of `versions`, of `known_dead`, and of what is in transit.
    bytes: usize,
}

/// Versions that wait for their removal, which is done in bounded steps.
#[derive(Default)]
pub(crate) struct Garbage {
    state: Mutex<State>,
    /// The length of `known_dead`, read without the lock.
    known: AtomicUsize,
}

impl Garbage {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add_versions(&self, versions: impl IntoIterator<Item = OldVersion>) {
        let mut state = self.state();
        for version in versions {
            state.bytes += version.stored_bytes();
            state.versions.insert(version);
        }
    }

    /// Counts what a commit is about to write. It must not be queued yet: its removal could
    /// overtake the write.
    pub(crate) fn announce(&self, versions: &[OldVersion], dead: &[DeadKey]) -> InTransit<'_> {
        let entries = versions.len() + dead.len();
        let sizes = versions.iter().map(OldVersion::stored_bytes);
        let bytes = sizes.chain(dead.iter().map(DeadKey::stored_bytes)).sum();
        if entries > 0 {
            let mut state = self.state();
            state.in_transit += entries;
            state.bytes += bytes;
        }
        InTransit { garbage: self, entries, bytes }
    }

    /// Remembers a tombstone that was just written, or at least its size.
    pub(crate) fn add_tombstone(&self, dead: DeadKey) {
        let mut state = self.state();
        if state.dead.len() < MAX_DEAD_KEYS {
            return self.queue_dead(&mut state, dead);
        }
        let forgotten = &mut state.forgotten;
        forgotten.usage.entries += 1;
        forgotten.usage.bytes += dead.stored_bytes() as u64;
        forgotten.newest = forgotten.newest.max(Some(dead.from));
        forgotten.cursor = SweepCursor::start();
    }

    /// The forgotten tombstones, if there are some and no view needs any of them.
    pub(crate) fn forgotten(&self, watermark: impl FnOnce() -> Timestamp) -> Option<Forgotten> {
        let state = self.state();
        (state.forgotten.newest? <= watermark()).then(|| state.forgotten.clone())
    }

    /// Records a step of the walk for forgotten tombstones, unless they have changed since
    /// `before`.
    pub(crate) fn walked(&self, before: &Forgotten, next: Option<SweepCursor>) {
        let mut state = self.state();
        if state.forgotten == *before {
            state.forgotten =
                next.map(|cursor| Forgotten { cursor, ..*before }).unwrap_or_default();
        }
    }

    /// Remembers a dead key. If there is no room it is forgotten: a later read finds it again.
    pub(crate) fn add_dead(&self, dead: DeadKey) {
        self.queue_dead(&mut self.state(), dead);
    }

    fn queue_dead(&self, state: &mut State, dead: DeadKey) {
        let id = (dead.physical, dead.key.clone(), dead.timestamp);
        if state.dead.len() < MAX_DEAD_KEYS && !state.known_dead.contains_key(&id) {
            let number = state.found;
            state.known_dead.insert(id, number);
            state.found += 1;
            state.bytes += dead.stored_bytes();
            state.dead.push_back(dead);
            self.known.store(state.known_dead.len(), Ordering::Release);
        }
    }

    /// Takes back a dead key whose removal failed.
    pub(crate) fn add_again(&self, dead: DeadKey) {
        self.state().dead.push_back(dead);
    }

    /// Forgets a dead key that has been removed or replaced.
    pub(crate) fn removed(&self, dead: &DeadKey) {
        let mut state = self.state();
        if state.known_dead.remove(&(dead.physical, dead.key.clone(), dead.timestamp)).is_some() {
            state.bytes -= dead.stored_bytes();
        }
        self.known.store(state.known_dead.len(), Ordering::Release);
    }

    /// How many dead keys have been found so far. A view regards only those found before it was
    /// opened.
    pub(crate) fn found(&self) -> u64 {
        self.state().found
    }

    /// Whether a version is among the first `found` that were found dead. It stays dead when the
    /// clock is set back.
    pub(crate) fn is_dead(
        &self,
        physical: u32,
        key: &[u8],
        timestamp: Timestamp,
        found: u64,
    ) -> bool {
        if self.known.load(Ordering::Acquire) == 0 {
            return false;
        }
        let state = self.state();
        let number = state.known_dead.get(&(physical, key.to_vec(), timestamp));
        number.is_some_and(|number| *number < found)
    }

    /// Takes up to `max` versions that no view at `watermark` or later needs. The watermark is
    /// computed under the lock: every version here was added before that moment, and the views that
    /// need one were registered even earlier.
    pub(crate) fn take_versions(
        &self,
        watermark: impl FnOnce() -> Timestamp,
        max: usize,
    ) -> (Vec<OldVersion>, InTransit<'_>) {
        let mut state = self.state();
        let watermark = watermark();
        let mut taken = Vec::new();
        while taken.len() < max
            && state.versions.first().is_some_and(|oldest| oldest.until <= watermark)
        {
            taken.extend(state.versions.pop_first());
        }
        let (entries, bytes) = (taken.len(), taken.iter().map(OldVersion::stored_bytes).sum());
        state.in_transit += entries;
        (taken, InTransit { garbage: self, entries, bytes })
    }

    /// Looks at up to `max` dead keys and takes those that no view at `watermark` or later needs.
    pub(crate) fn take_dead(
        &self,
        watermark: impl FnOnce() -> Timestamp,
        max: usize,
    ) -> Vec<DeadKey> {
        let mut state = self.state();
        let watermark = watermark();
        let mut taken = Vec::new();
        for _ in 0..max.min(state.dead.len()) {
            let Some(dead) = state.dead.pop_front() else { break };
            if dead.from <= watermark {
                taken.push(dead);
            } else {
                state.dead.push_back(dead);
            }
        }
        taken
    }

    /// What the garbage takes in the inner engine, without that engine's overhead.
    pub(crate) fn usage(&self) -> Usage {
        let state = self.state();
        let entries = state.versions.len() + state.known_dead.len() + state.in_transit;
        Usage {
            entries: entries as u64 + state.forgotten.usage.entries,
            bytes: state.bytes as u64 + state.forgotten.usage.bytes,
        }
    }

    /// The numbers of older versions and dead keys that wait for their removal.
    pub(crate) fn len(&self) -> (usize, usize) {
        let state = self.state();
        (state.versions.len(), state.dead.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_watermark_passed_is_taken_in_steps() {
        let garbage = Garbage::default();
        let version = |until| OldVersion {
            record_bytes: 0,
            until: Timestamp(until),
            timestamp: Timestamp(1),
            physical: 0,
            key: vec![until as u8],
        };
        garbage.add_versions([version(7), version(3), version(5)]);
        assert_eq!(garbage.take_versions(|| Timestamp(5), 1).0, [version(3)]);
        assert_eq!(garbage.take_versions(|| Timestamp(5), 9).0, [version(5)]);
        assert!(garbage.take_versions(|| Timestamp(6), 9).0.is_empty());
        assert_eq!(garbage.len(), (1, 0));
    }

    #[test]
    fn a_dead_key_found_again_is_queued_once() {
        let garbage = Garbage::default();
        let dead = DeadKey {
            from: Timestamp(4),
            timestamp: Timestamp(4),
            physical: 1,
            key: b"k".to_vec(),
        };
        garbage.add_dead(dead.clone());
        garbage.add_dead(dead.clone());
        assert_eq!(garbage.len(), (0, 1));
        assert!(garbage.take_dead(|| Timestamp(3), 8).is_empty());
        assert_eq!(garbage.take_dead(|| Timestamp(4), 8), std::slice::from_ref(&dead));
        assert_eq!(garbage.len(), (0, 0));
        let is_dead = |found| garbage.is_dead(1, b"k", Timestamp(4), found);
        assert!(is_dead(garbage.found()), "until it is removed");
        assert!(!is_dead(0), "not to views that were open before");
        garbage.removed(&dead);
        assert!(!is_dead(garbage.found()));
    }
}
