//! [`Locks`]: the prepared parts of a range, by their keys. A lock holds up only those who need its
//! keys, and other copies of its commit.

use std::collections::BTreeMap;
use std::ops::Bound::Included;
use std::sync::Arc;

use bytes::Bytes;
use tokio::time::Instant;

use super::data::record_key;
use super::part::{Access, Keys};
use super::span_set::SpanSet;
use super::wire::{Part, Span};

pub(super) struct Lock {
    pub(super) part: Part,
    /// The leader's batch that took it.
    pub(super) batch: u64,
    pub(super) since: Instant,
    footprint: Footprint,
}

#[derive(Default)]
pub(super) struct Locks {
    by_attempt: BTreeMap<Bytes, Vec<Arc<Lock>>>,
    by_key: BTreeMap<Bytes, Vec<(Access, Arc<Lock>)>>,
    with_spans: Vec<Arc<Lock>>,
}

/// What a part touches within its span, each key once. Its transaction id counts as a written key.
#[derive(Default)]
struct Footprint {
    keys: BTreeMap<Bytes, Access>,
    /// Three at most.
    spans: Vec<(Access, SpanSet)>,
}

impl Footprint {
    fn of(part: &Part) -> Self {
        let mut footprint = Self::default();
        if !part.id.is_empty() {
            footprint.keys.insert(record_key(&part.id), Access::Write);
        }
        let mut stamp = None;
        for (keys, mut access) in part.accesses() {
            if matches!(access, Access::Stamp(_)) && *stamp.get_or_insert(access) != access {
                access = Access::Write;
            }
            match keys.within(part.span()) {
                // The reads come first, so a write replaces one.
                Some(Keys::One(key)) => _ = footprint.keys.insert(key.clone(), access),
                Some(Keys::Many(span)) => footprint.add_span(span, access),
                None => {}
            }
        }
        footprint
    }

    fn add_span(&mut self, span: Span, access: Access) {
        match self.spans.iter_mut().find(|(own, _)| *own == access) {
            Some((_, spans)) => spans.insert(span),
            None => self.spans.push((access, [span].into_iter().collect())),
        }
    }

    fn accesses(&self) -> impl Iterator<Item = (Keys<'_>, Access)> {
        let spans = self
            .spans
            .iter()
            .flat_map(|(access, spans)| spans.iter().map(|span| (Keys::Many(span), *access)));
        self.keys.iter().map(|(key, access)| (Keys::One(key), *access)).chain(spans)
    }

    fn has_span_against(&self, keys: &Keys<'_>, access: Access) -> bool {
        self.spans.iter().filter(|(held, _)| access.excludes(*held)).any(|(_, spans)| match keys {
            Keys::One(key) => spans.contains(key),
            Keys::Many(span) => spans.overlaps(span),
        })
    }
}

impl Locks {
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Lock>> {
        self.by_attempt.values().flatten()
    }

    pub(super) fn of_attempt(&self, attempt: &[u8]) -> Vec<Arc<Lock>> {
        self.by_attempt.get(attempt).cloned().unwrap_or_default()
    }

    pub(super) fn insert(&mut self, part: Part, batch: u64) {
        let lock =
            Arc::new(Lock { footprint: Footprint::of(&part), part, batch, since: Instant::now() });
        for (key, access) in &lock.footprint.keys {
            self.by_key.entry(key.clone()).or_default().push((*access, Arc::clone(&lock)));
        }
        if !lock.footprint.spans.is_empty() {
            self.with_spans.push(Arc::clone(&lock));
        }
        self.by_attempt
            .entry(Bytes::copy_from_slice(lock.part.attempt_id()))
            .or_default()
            .push(lock);
    }

    pub(super) fn remove(&mut self, attempt: &[u8]) {
        for lock in self.by_attempt.remove(attempt).unwrap_or_default() {
            for key in lock.footprint.keys.keys() {
                let Some(holders) = self.by_key.get_mut(key) else { continue };
                holders.retain(|(_, holder)| !Arc::ptr_eq(holder, &lock));
                if holders.is_empty() {
                    self.by_key.remove(key);
                }
            }
            self.with_spans.retain(|holder| !Arc::ptr_eq(holder, &lock));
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
        let lowest = |(keys, access)| {
            let others = self
                .holders(&keys, access)
                .filter(|lock| lock.part.attempt_id() != part.attempt_id());
            others.filter_map(|lock| lock.part.rank()).min()
        };
        Footprint::of(part).accesses().filter_map(lowest).min()
    }

    fn holders<'a>(&'a self, keys: &Keys<'_>, access: Access) -> impl Iterator<Item = &'a Lock> {
        let bounds = match keys {
            Keys::One(key) => (Included(&key[..]), Included(&key[..])),
            Keys::Many(span) => span.bounds(),
        };
        let of_keys = self.by_key.range::<[u8], _>(bounds).flat_map(|(_, holders)| holders);
        let of_keys = of_keys.filter(move |(held, _)| access.excludes(*held)).map(|(_, lock)| lock);
        let of_spans = self
            .with_spans
            .iter()
            .filter(move |lock| lock.footprint.has_span_against(keys, access));
        of_keys.chain(of_spans).map(|lock| &**lock)
    }
}

impl Part {
    /// An attempt waits only for higher ranks, so no circle of waits can form.
    pub(super) fn rank(&self) -> Option<(u64, &[u8])> {
        self.attempt.as_ref().map(|attempt| (attempt.priority, &attempt.id[..]))
    }
}
