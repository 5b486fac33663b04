//! [`ExpiryIndex`]: the earliest expiry of each home bucket. It lies in ordinary memory, and the audit
//! fills it after an opening.
//!
//! Invariant: for each audited entry that expires, some place in its segment has a time for its home
//! that is no later. So a delete, a later expiry, a clear and a merge change nothing here. The times of
//! a segment rise only while all its buckets are latched. An entry that a remover has declined is exempt.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use ferrokit_engine::UnixMillis;
use ferrokit_engine::expiries::DueQueue;

use super::Table;
use super::segment::{HOMES, HashRange};
use crate::wait::locked;

const SHARD_BITS: u32 = 4;
/// No clock reaches this time.
const NEVER: UnixMillis = UnixMillis(u64::MAX);

/// The first hash of a segment. After a merge it may lie within one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) struct Place {
    pub(crate) table: u32,
    pub(crate) hash: u64,
}

impl Place {
    pub(crate) fn of(table: &Table, range: HashRange) -> Self {
        Self { table: table.number, hash: range.first_hash().0 }
    }
}

/// A time for each home bucket of a segment.
#[derive(Clone)]
pub(crate) struct HomeTimes([UnixMillis; HOMES]);

impl HomeTimes {
    pub(crate) const NONE: Self = Self([NEVER; HOMES]);

    /// Lowers the time of a home to `expire_at`. Returns whether it was later.
    pub(crate) fn note(&mut self, home: usize, expire_at: Option<UnixMillis>) -> bool {
        let at = expire_at.unwrap_or(NEVER);
        self.0.get_mut(home).filter(|time| at < **time).map(|time| *time = at).is_some()
    }

    /// Returns the homes that are due at `now`, and forgets their times.
    pub(crate) fn take_due(&mut self, now: UnixMillis) -> Vec<usize> {
        let homes: Vec<_> = (0..HOMES).filter(|home| self.0[*home] <= now).collect();
        homes.iter().for_each(|home| self.0[*home] = NEVER);
        homes
    }

    pub(crate) fn join(&self, other: &Self) -> Self {
        Self(std::array::from_fn(|home| self.0[home].min(other.0[home])))
    }

    fn first(&self) -> Option<UnixMillis> {
        self.0.into_iter().min().filter(|first| *first != NEVER)
    }
}

pub(crate) struct ExpiryIndex(Box<[Shard]>);

#[repr(align(128))]
struct Shard {
    /// No other lock is taken under it.
    places: Mutex<Places>,
    /// The first time of the queue.
    first: AtomicU64,
}

#[derive(Default)]
struct Places {
    times: BTreeMap<Place, Box<HomeTimes>>,
    queue: DueQueue<Place>,
}

impl ExpiryIndex {
    pub(crate) fn new() -> Self {
        let shard = |_| Shard { places: Mutex::default(), first: NEVER.0.into() };
        Self((0..1 << SHARD_BITS).map(shard).collect())
    }

    /// Notes the expiry of an entry whose home is latched.
    pub(crate) fn note(&self, place: Place, home: usize, expire_at: UnixMillis) {
        self.change(place, |places| {
            let times = places.times.entry(place).or_insert_with(|| Box::new(HomeTimes::NONE));
            if times.note(home, Some(expire_at)) {
                places.queue.set(place, times.first());
            }
        });
    }

    pub(crate) fn get(&self, place: Place) -> HomeTimes {
        locked(&self.shard(place).places)
            .times
            .get(&place)
            .map_or(HomeTimes::NONE, |it| (**it).clone())
    }

    pub(crate) fn set(&self, place: Place, times: HomeTimes) {
        self.change(place, |places| {
            places.queue.set(place, times.first());
            match times.first() {
                Some(_) => places.times.insert(place, Box::new(times)),
                None => places.times.remove(&place),
            };
        });
    }

    pub(crate) fn first(&self) -> Option<UnixMillis> {
        self.0.iter().map(Shard::first).min().filter(|first| *first != NEVER)
    }

    /// The earliest place that is due at `now`.
    pub(crate) fn due(&self, now: UnixMillis) -> Option<Place> {
        // Another thread may empty the earliest shard meanwhile.
        let shards = self.0.iter().min_by_key(|shard| shard.first()).into_iter().chain(&self.0);
        shards
            .filter(|it| it.first() <= now)
            .find_map(|it| locked(&it.places).queue.due(now).next())
    }

    fn change(&self, place: Place, change: impl FnOnce(&mut Places)) {
        let shard = self.shard(place);
        let places = &mut *locked(&shard.places);
        change(places);
        shard.first.store(places.queue.first().unwrap_or(NEVER).0, Ordering::Release);
    }

    fn shard(&self, place: Place) -> &Shard {
        &self.0[((place.hash >> (64 - SHARD_BITS)) as usize + place.table as usize) % self.0.len()]
    }
}

impl Shard {
    fn first(&self) -> UnixMillis {
        UnixMillis(self.first.load(Ordering::Acquire))
    }
}
