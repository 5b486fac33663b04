//! [`Segment`]: the part of a table that holds the hashes with one prefix, and is split when it is
//! full. It has 60 normal buckets, and 4 stash buckets for their overflow.
//!
//! A key's hash selects its *home bucket*, any normal one but the last. An entry with home *b* is
//! in *b* as a *resident*, in *b + 1* as a *guest*, or in the stash. Every change of the entry
//! happens while *b* is latched, so a reader validates the version lock of *b* only. Changing which
//! slots of a bucket are in use also needs that bucket's latch.

use std::ops::Range;
use std::sync::atomic::AtomicU64;

use ferrokit_engine::Error;
use ferrokit_storage::pmem::prefetch;

use super::bucket::{BUCKET_WORDS, Bucket, FIRST_SLOT, SLOTS, bits};
use super::hash::{Key, KeyHash};
use super::lock::Latch;
use super::record::Record;
use super::slot::{Marker, Slot, Tag};
use crate::pool::layout::BLOCK_BYTES;
use crate::pool::{Pool, Step, Stop};

pub(crate) const BUCKETS: usize = BLOCK_BYTES as usize / 8 / BUCKET_WORDS;
pub(crate) const NORMAL_BUCKETS: usize = BUCKETS - 4;
pub(crate) const HOMES: usize = NORMAL_BUCKETS - 1;
pub(crate) const SEGMENT_SLOTS: usize = BUCKETS * SLOTS;
const STASH: Range<usize> = NORMAL_BUCKETS..BUCKETS;

/// The identity in the buckets of a segment that was split.
const RETIRED: u64 = 0;

/// The hashes that a segment holds: those whose first `depth` bits are `prefix`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HashRange {
    pub(crate) depth: u32,
    pub(crate) prefix: u64,
}

impl HashRange {
    #[inline]
    pub(crate) fn around(hash: KeyHash, depth: u32) -> Self {
        Self { depth, prefix: hash.prefix(depth) }
    }

    pub(crate) fn holds(self, hash: KeyHash) -> bool {
        hash.prefix(self.depth) == self.prefix
    }

    /// The lower and the upper half.
    pub(crate) fn halves(self) -> [Self; 2] {
        [0, 1].map(|half| Self { depth: self.depth + 1, prefix: self.prefix << 1 | half })
    }

    /// The range of which it is a half. Its depth must not be 0.
    pub(crate) fn parent(self) -> Self {
        Self { depth: self.depth - 1, prefix: self.prefix >> 1 }
    }

    pub(crate) fn first_hash(self) -> KeyHash {
        KeyHash(self.prefix << 1 << (63 - self.depth))
    }

    /// The first hash behind it. `None` for the last range.
    pub(crate) fn next_hash(self) -> Option<KeyHash> {
        u64::try_from(u128::from(self.prefix + 1) << (64 - self.depth)).ok().map(KeyHash)
    }

    /// Its entries in a directory of this depth.
    pub(crate) fn entries(self, depth: u32) -> Range<u64> {
        self.prefix << (depth - self.depth)..(self.prefix + 1) << (depth - self.depth)
    }
}

/// The bucket and slot of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) bucket: usize,
    pub(crate) slot: usize,
}

impl Location {
    #[inline]
    pub(crate) fn is_stashed(self) -> bool {
        self.bucket >= NORMAL_BUCKETS
    }

    /// Whether an entry with this home is a guest here.
    #[inline]
    pub(crate) fn is_guest(self, home: usize) -> bool {
        !self.is_stashed() && self.bucket != home
    }
}

/// An entry of a segment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Found {
    pub(crate) location: Location,
    pub(crate) record: Record,
}

/// A segment, as a directory has named it. It may have been split since, and its block may be
/// another segment by now: the identity in each bucket tells.
#[derive(Clone, Copy)]
pub(crate) struct Segment<'a> {
    buckets: &'a [[AtomicU64; BUCKET_WORDS]; BUCKETS],
    at: u64,
    range: HashRange,
    /// The number of its table.
    table: u32,
}

impl<'a> Segment<'a> {
    /// The segment in a block that was [checked](Pool::check).
    #[inline(always)]
    pub(crate) fn new(pool: &'a Pool, at: u64, table: u32, range: HashRange) -> Self {
        let (buckets, _) = pool.region().words(at, BUCKETS * BUCKET_WORDS).as_chunks();
        let buckets = buckets.first_chunk().expect("these are the words of all buckets");
        Self { buckets, at, range, table }
    }

    #[inline]
    pub(crate) fn at(self) -> u64 {
        self.at
    }

    #[inline]
    pub(crate) fn range(self) -> HashRange {
        self.range
    }

    #[inline]
    pub(crate) fn bucket(self, index: usize) -> Bucket<'a> {
        Bucket(&self.buckets[index])
    }

    #[inline]
    pub(crate) fn bucket_at(self, index: usize) -> u64 {
        self.at + (index * BUCKET_WORDS * 8) as u64
    }

    #[inline]
    pub(crate) fn slot_at(self, location: Location) -> u64 {
        self.bucket_at(location.bucket) + (FIRST_SLOT + location.slot) as u64 * 8
    }

    #[inline]
    pub(crate) fn tag(self, hash: KeyHash) -> Tag {
        Tag::new(hash, self.range.depth)
    }

    #[inline]
    fn identity(self) -> u64 {
        1 << 63
            | u64::from(self.table) << 40
            | u64::from(self.range.depth) << 32
            | self.range.prefix
    }

    /// Whether the block still is this segment, by a bucket that is latched or will be validated.
    #[inline]
    pub(crate) fn is_current(self, bucket: usize) -> bool {
        self.bucket(bucket).identity() == self.identity()
    }

    /// Latches a bucket. `None` if the segment was split.
    #[inline]
    pub(crate) fn latch(self, bucket: usize) -> Option<Latch<'a>> {
        let latch = self.bucket(bucket).lock().lock();
        if self.is_current(bucket) {
            return Some(latch);
        }
        latch.release_unchanged();
        None
    }

    /// Latches all normal buckets, which also keeps writers out of the stash. `None` if the segment
    /// was split.
    pub(crate) fn latch_all(self) -> Option<Vec<Latch<'a>>> {
        (0..NORMAL_BUCKETS).map(|bucket| self.latch(bucket)).collect()
    }

    /// Tells threads that come by an older directory entry that the segment was split.
    pub(crate) fn retire(self) {
        (0..BUCKETS).for_each(|bucket| self.bucket(bucket).set_identity(RETIRED));
    }

    /// Prefetches what a lookup reads of the segment, so that its cache misses overlap.
    #[inline]
    pub(crate) fn prefetch(self, home: usize) {
        self.prefetch_first_lines(home);
        self.bucket(home).prefetch_slots();
    }

    #[inline]
    fn prefetch_first_lines(self, home: usize) {
        self.bucket(home).prefetch_first_line();
        self.bucket(home + 1).prefetch_first_line();
    }

    /// The first slot in a normal bucket whose fingerprint is that of `hash`, for prefetching.
    #[inline]
    fn first_candidate(self, hash: KeyHash) -> Option<(Bucket<'a>, usize)> {
        let home = self.bucket(hash.home());
        let next = self.bucket(hash.home() + 1);
        let residents = home.matches(hash.fingerprint()) & home.bitmaps().residents();
        let guests = next.matches(hash.fingerprint()) & next.bitmaps().guests();
        let (bucket, slots) = if residents != 0 { (home, residents) } else { (next, guests) };
        bits(slots).next().map(|slot| (bucket, slot))
    }

    /// Whether the first lines alone tell that a key is absent, as they mostly do if it is.
    #[inline(always)]
    pub(crate) fn rules_out(self, hash: KeyHash) -> bool {
        let home = self.bucket(hash.home());
        let next = self.bucket(hash.home() + 1);
        let bitmaps = home.bitmaps();
        let at_home = home.matches(hash.fingerprint())
            & (bitmaps.residents() | bitmaps.overflow_used() << SLOTS);
        let guests = next.matches(hash.fingerprint()) & next.bitmaps().guests();
        at_home | guests | bitmaps.untracked() == 0
    }

    /// Finds the entry of a key. `Corruption` if it may be among the damaged ones.
    #[inline(always)]
    pub(crate) fn find(self, pool: &Pool, key: Key<'_>) -> Step<Option<Found>> {
        match self.find_if_sound(pool, key) {
            Err(Stop::Failed(_)) => self.examine(pool, key)?.into_found(),
            found => found,
        }
    }

    /// As [`find`](Self::find), but it fails at any damage or marker on its way.
    #[inline(always)]
    pub(crate) fn find_if_sound(self, pool: &Pool, key: Key<'_>) -> Step<Option<Found>> {
        let tag = self.tag(key.hash);
        let home = self.bucket(tag.home());
        let matches = home.matches(tag.fingerprint());
        let bitmaps = home.bitmaps();
        let found = self.find_in(pool, tag.home(), matches & bitmaps.residents(), tag, key)?;
        if found.is_some() {
            return Ok(found);
        }
        let next = self.bucket(tag.home() + 1);
        let guests = next.matches(tag.fingerprint()) & next.bitmaps().guests();
        let found = self.find_in(pool, tag.home() + 1, guests, tag, key)?;
        let overflows = matches >> SLOTS & bitmaps.overflow_used();
        if found.is_some() || overflows | bitmaps.untracked() == 0 {
            return Ok(found);
        }
        self.find_in_stash(pool, overflows, key)
    }

    #[inline(never)]
    fn find_in_stash(self, pool: &Pool, overflows: u32, key: Key<'_>) -> Step<Option<Found>> {
        let tag = self.tag(key.hash);
        let home = self.bucket(tag.home());
        let may_have_it = |index: &usize| {
            home.bitmaps().untracked() > 0
                || bits(overflows).any(|it| home.overflow_bucket(it) == index - NORMAL_BUCKETS)
        };
        for index in STASH.filter(may_have_it) {
            let bucket = self.bucket(index);
            let candidates = bucket.matches(tag.fingerprint()) & bucket.bitmaps().used();
            if let found @ Some(_) = self.find_in(pool, index, candidates, tag, key)? {
                return Ok(found);
            }
        }
        if self.has_losses(tag.home()) { Err(self.loss(pool).into()) } else { Ok(None) }
    }

    #[inline(always)]
    fn find_in(
        self,
        pool: &Pool,
        bucket: usize,
        candidates: u32,
        tag: Tag,
        key: Key<'_>,
    ) -> Step<Option<Found>> {
        for index in bits(candidates) {
            let slot = self.bucket(bucket).slot(index);
            if slot.tag() != tag || slot.is_empty() {
                continue;
            }
            prefetch_record(pool, slot);
            let record = Record::load(pool, slot.record())?;
            if record.has_key(pool, key.bytes) {
                return Ok(Some(Found { location: Location { bucket, slot: index }, record }));
            }
        }
        Ok(None)
    }

    /// The slots of the entries with this home.
    pub(crate) fn slots_of_home(
        self,
        home: usize,
    ) -> impl Iterator<Item = (Location, Slot)> + use<'a> {
        let bitmaps = self.bucket(home).bitmaps();
        let normal =
            [(home, bitmaps.residents()), (home + 1, self.bucket(home + 1).bitmaps().guests())];
        let stash = STASH.filter(move |_| bitmaps.has_overflow());
        let stash = stash.map(move |index| (index, self.bucket(index).bitmaps().used()));
        normal
            .into_iter()
            .chain(stash)
            .flat_map(|(bucket, used)| bits(used).map(move |slot| Location { bucket, slot }))
            .map(move |it| (it, self.bucket(it.bucket).slot(it.slot)))
            .filter(move |(_, slot)| !slot.is_empty() && slot.tag().home() == home)
    }

    /// The number of slots in use.
    pub(crate) fn len(self) -> usize {
        (0..BUCKETS).map(|bucket| self.bucket(bucket).bitmaps().len() as usize).sum()
    }

    /// All slots that are not empty, by bucket. It does not rely on the first lines.
    pub(crate) fn slots(self) -> impl Iterator<Item = (Location, Slot)> + use<'a> {
        let locations =
            (0..BUCKETS).flat_map(|bucket| (0..SLOTS).map(move |slot| Location { bucket, slot }));
        let slots = locations.map(move |it| (it, self.bucket(it.bucket).slot(it.slot)));
        slots.filter(|(_, slot)| !slot.is_empty())
    }

    /// Records in the first lines that an entry has this location.
    #[inline]
    pub(crate) fn note(self, location: Location, tag: Tag) {
        let is_guest = location.is_guest(tag.home());
        self.bucket(location.bucket).note(location.slot, tag.fingerprint(), is_guest);
        if location.is_stashed() {
            let stash = location.bucket - NORMAL_BUCKETS;
            self.bucket(tag.home()).note_overflow(tag.fingerprint(), stash);
        }
    }

    /// Undoes [`note`](Self::note). The caller has latched the home bucket, and the entry's own
    /// bucket unless that is a stash bucket.
    pub(crate) fn forget(self, location: Location, tag: Tag) {
        let bucket = self.bucket(location.bucket);
        if !location.is_stashed() {
            return bucket.forget(location.slot);
        }
        let _latch = bucket.lock().lock();
        bucket.forget(location.slot);
        self.bucket(tag.home())
            .forget_overflow(tag.fingerprint(), location.bucket - NORMAL_BUCKETS);
    }

    pub(crate) fn reset_locks(self) {
        (0..BUCKETS).for_each(|bucket| self.bucket(bucket).reset_lock());
    }

    /// Makes the first lines from the slots, before the directory names the segment. The locks stay
    /// as they are.
    pub(crate) fn derive_first_lines(self) {
        for bucket in (0..BUCKETS).map(|index| self.bucket(index)) {
            bucket.forget_all();
            bucket.set_identity(self.identity());
        }
        self.slots().for_each(|(location, slot)| {
            self.note(location, slot.tag());
            if slot.marks_loss() {
                self.bucket(slot.tag().home()).note_untracked();
            }
        });
    }

    /// Checks that each slot is in a bucket that its home allows.
    pub(crate) fn check_homes(self, pool: &Pool) -> Step<()> {
        let is_misplaced = |(location, slot): &(Location, Slot)| {
            let home = slot.tag().home();
            home >= HOMES || !location.is_stashed() && !(home..=home + 1).contains(&location.bucket)
        };
        match self.slots().find(is_misplaced) {
            Some((location, _)) => {
                Err(pool.corrupt("a slot is in the wrong bucket", self.slot_at(location)).into())
            }
            None => Ok(()),
        }
    }

    /// The guests that are a second copy of a resident: a crash has interrupted a displacement.
    pub(crate) fn duplicates(self) -> impl Iterator<Item = Location> + use<'a> {
        let is_duplicate = move |(location, slot): &(Location, Slot)| {
            let home = slot.tag().home();
            location.is_guest(home) && (0..SLOTS).any(|it| self.bucket(home).slot(it) == *slot)
        };
        self.slots().filter(is_duplicate).map(|(location, _)| location)
    }

    /// The entries of a segment that does not change, each checked against the hash of its key.
    pub(crate) fn checked_entries(self, pool: &Pool, seed: u64) -> Step<Entries> {
        let slots: Vec<_> =
            self.slots().filter(|(_, it)| it.marker() != Some(Marker::Deleted)).collect();
        let mut key = Vec::new();
        let mut entries = Entries { sound: Vec::with_capacity(slots.len()), damaged: Vec::new() };
        for (index, (location, slot)) in slots.iter().copied().enumerate() {
            if let Some((_, ahead)) = slots.get(index + PREFETCH_DISTANCE) {
                prefetch_record(pool, *ahead);
            }
            let checked = self.record_of(pool, slot).and_then(|record| {
                let hash = record.hash(pool, seed, &mut key);
                let expected = Slot::new(self.tag(hash), record.at(), record.expire_at().is_some());
                if slot != expected || !self.range.holds(hash) {
                    let message = "a slot and the key of its record disagree";
                    return Err(pool.corrupt(message, self.slot_at(location)).into());
                }
                Ok((Found { location, record }, hash))
            });
            match checked {
                Ok(entry) => entries.sound.push(entry),
                Err(stop) => entries.damaged.push((location, slot, stop.into_damage()?)),
            }
        }
        Ok(entries)
    }
}

/// The entries of a segment, by bucket.
pub(crate) struct Entries {
    pub(crate) sound: Vec<(Found, KeyHash)>,
    /// Those that cannot be read, and the markers of lost ones.
    pub(crate) damaged: Vec<(Location, Slot, Error)>,
}

/// A pass over the records of a segment prefetches so many ahead.
const PREFETCH_DISTANCE: usize = 8;

/// Keys that are prefetched together, so that their cache misses overlap.
pub(crate) const PREFETCH_GROUP: usize = 32;

/// Prefetches the buckets of up to [`PREFETCH_GROUP`] keys, then their likely slots, then the records
/// of these slots.
#[inline]
pub(crate) fn prefetch_group<'a>(pool: &Pool, keys: impl Iterator<Item = (Segment<'a>, KeyHash)>) {
    let mut group = [None; PREFETCH_GROUP];
    for (place, (segment, hash)) in group.iter_mut().zip(keys) {
        segment.prefetch_first_lines(hash.home());
        *place = Some((segment, hash));
    }
    let mut candidates = [None; PREFETCH_GROUP];
    for (candidate, (segment, hash)) in candidates.iter_mut().zip(group.iter().map_while(|it| *it))
    {
        *candidate = segment.first_candidate(hash);
        candidate.inspect(|(bucket, slot)| bucket.prefetch_slot(*slot));
    }
    for (bucket, slot) in candidates.into_iter().flatten() {
        prefetch_record(pool, bucket.slot(slot));
    }
}

/// Prefetches the first two lines of a record.
#[inline]
pub(crate) fn prefetch_record(pool: &Pool, slot: Slot) {
    if slot.record() + 128 <= pool.region().len_bytes() {
        let words = pool.region().words(slot.record(), 16);
        prefetch(&words[0]);
        prefetch(&words[8]);
    }
}
