//! [`Locks`]: the prepared parts of a range, by their keys. A lock holds up only those who need its
//! keys, and other copies of its commit.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tokio::time::Instant;

use super::data::record_key;
use super::part::{Access, Keys};
use super::wire::{Part, Span};

pub(super) struct Lock {
    pub(super) part: Part,
    /// The leader's batch that took it.
    pub(super) batch: u64,
    pub(super) since: Instant,
}

#[derive(Default)]
pub(super) struct Locks {
    by_attempt: BTreeMap<Bytes, Vec<Arc<Lock>>>,
    by_key: BTreeMap<Bytes, Vec<(Access, Arc<Lock>)>>,
    by_span: Vec<(Span, Access, Arc<Lock>)>,
}

fn accesses(part: &Part) -> impl Iterator<Item = (Keys<'_>, Access)> {
    part.accesses().filter_map(|(keys, access)| Some((keys.within(part.span())?, access)))
}

/// The keys of a part, and its transaction id as one more.
fn single_keys(part: &Part) -> impl Iterator<Item = (Bytes, Access)> {
    let id = (!part.id.is_empty()).then(|| (record_key(&part.id), Access::Write));
    let keys = accesses(part).filter_map(|(keys, access)| match keys {
        Keys::One(key) => Some((key.clone(), access)),
        Keys::Many(_) => None,
    });
    keys.chain(id)
}

impl Locks {
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Lock>> {
        self.by_attempt.values().flatten()
    }

    pub(super) fn of_attempt(&self, attempt: &[u8]) -> Vec<Arc<Lock>> {
        self.by_attempt.get(attempt).cloned().unwrap_or_default()
    }

    pub(super) fn insert(&mut self, part: Part, batch: u64) {
        let lock = Arc::new(Lock { part, batch, since: Instant::now() });
        for (key, access) in single_keys(&lock.part) {
            self.by_key.entry(key).or_default().push((access, Arc::clone(&lock)));
        }
        for (keys, access) in accesses(&lock.part) {
            if let Keys::Many(span) = keys {
                self.by_span.push((span, access, Arc::clone(&lock)));
            }
        }
        self.by_attempt
            .entry(Bytes::copy_from_slice(lock.part.attempt_id()))
            .or_default()
            .push(lock);
    }

    pub(super) fn remove(&mut self, attempt: &[u8]) {
        for lock in self.by_attempt.remove(attempt).unwrap_or_default() {
            for (key, _) in single_keys(&lock.part) {
                let Some(holders) = self.by_key.get_mut(&key) else { continue };
                holders.retain(|(_, holder)| !Arc::ptr_eq(holder, &lock));
                if holders.is_empty() {
                    self.by_key.remove(&key);
                }
            }
            self.by_span.retain(|(_, _, holder)| !Arc::ptr_eq(holder, &lock));
        }
    }

    /// Whether a read must wait for a lock that was taken up to `batch`.
    pub(super) fn hold_up_read(&self, keys: &Keys<'_>, batch: u64) -> bool {
        self.holders(keys, Access::Read).any(|lock| lock.batch <= batch)
    }

    /// The lowest rank among the other attempts whose locks are in the way of a part.
    pub(super) fn lowest_rank_against(&self, part: &Part) -> Option<(u64, &[u8])> {
        if self.by_attempt.is_empty() {
            return None;
        }
        let copies =
            self.by_key.get(&record_key(&part.id)).into_iter().flatten().map(|(_, lock)| &**lock);
        let mut locks: Vec<_> = copies.collect();
        for (keys, access) in accesses(part) {
            locks.extend(self.holders(&keys, access));
        }
        let others = locks.into_iter().filter(|lock| lock.part.attempt_id() != part.attempt_id());
        others.filter_map(|lock| lock.part.rank()).min()
    }

    fn holders<'a>(&'a self, keys: &Keys<'_>, access: Access) -> impl Iterator<Item = &'a Lock> {
        let bounds = match keys {
            Keys::One(key) => {
                (std::ops::Bound::Included(&key[..]), std::ops::Bound::Included(&key[..]))
            }
            Keys::Many(span) => span.bounds(),
        };
        let of_keys = self
            .by_key
            .range::<[u8], _>(bounds)
            .flat_map(|(_, holders)| holders)
            .map(|(held, lock)| (held, lock));
        let meets = move |span: &Span| match keys {
            Keys::One(key) => span.contains(key),
            Keys::Many(other) => span.overlaps(other),
        };
        let of_spans = self
            .by_span
            .iter()
            .filter(move |(span, ..)| meets(span))
            .map(|(_, held, lock)| (held, lock));
        of_keys
            .chain(of_spans)
            .filter(move |(held, _)| access.excludes(**held))
            .map(|(_, lock)| &**lock)
    }
}

impl Part {
    /// An attempt waits only for higher ranks, so no circle of waits can form.
    pub(super) fn rank(&self) -> Option<(u64, &[u8])> {
        self.attempt.as_ref().map(|attempt| (attempt.priority, &attempt.id[..]))
    }
}
