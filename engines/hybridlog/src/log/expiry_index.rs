//! [`ExpiryIndex`]: tells where in the record log the next records expire.
//!
//! It is a zone map, like PostgreSQL's BRIN: each [`Zone`] has a lower bound of its expiries. A write
//! only lowers that bound. A [`Claim`] takes a due zone out, and puts back the records that stay.
//!
//! Writers add to *fresh* zones, one for each zone of the frames. They take the lock only if that zone
//! was empty. Every other access first moves the fresh zones into the map.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use ferrokit_primitives::lock;

use super::zone::{TIME_MAX, ZONE_WORDS_LOG2, Zone};
use crate::address::LogicalAddress;
use crate::primitive::Ordering;
use crate::raw::Words;

/// One claim indexes so many zones of a page that was never indexed.
const INDEXED_PER_CLAIM: u64 = 16;
/// What a page takes in memory beside its zones.
const PAGE_OVERHEAD_BYTES: u64 = 96;

/// The zones of each page that has any record with an expiry.
pub(crate) type ZonesByPage = BTreeMap<u64, Arc<[Zone]>>;

/// Its lock is innermost.
pub(crate) struct ExpiryIndex {
    fresh: Words,
    zone_words_log2: u32,
    map: Mutex<ZoneMap>,
}

/// Zones are numbered through the whole record log.
#[derive(Default, Clone)]
struct ZoneMap {
    zones_per_page: u64,
    begin_page: u64,
    /// Each with the earliest time of its zones.
    pages: BTreeMap<u64, (u64, Arc<[Zone]>)>,
    by_time: BTreeSet<(u64, u64)>,
    /// The fresh zones that are not empty: their places, and their numbers.
    fresh: Vec<(usize, u64)>,
    claimed: Vec<(u64, Zone)>,
}

/// Returns the number of zones in a page of this size.
pub(crate) fn zones_per_page(page_bytes: u64) -> u64 {
    ((page_bytes / 8) >> ZONE_WORDS_LOG2).max(1)
}

impl ExpiryIndex {
    pub(super) fn new(frames: usize, page_words_log2: u32) -> std::io::Result<Self> {
        let zones_per_page = zones_per_page(8 << page_words_log2);
        Ok(Self {
            fresh: Words::sparse(frames * zones_per_page as usize)?,
            zone_words_log2: ZONE_WORDS_LOG2.min(page_words_log2),
            map: Mutex::new(ZoneMap { zones_per_page, ..ZoneMap::default() }),
        })
    }

    /// Adds a record that begins at `frame_word` of all frames. The caller is in an epoch.
    pub(super) fn add(
        &self,
        frame_word: usize,
        address: LogicalAddress,
        words: u64,
        expire_at: u64,
    ) {
        let (number, zone) = self.zone_of(address, words, expire_at);
        let place = frame_word >> self.zone_words_log2;
        let join = |may_be_empty: bool| {
            let joined = |old| {
                Some(Zone(old).join(zone).0).filter(|new| *new != old && (may_be_empty || old != 0))
            };
            let old = self.fresh[place].try_update(Ordering::AcqRel, Ordering::Acquire, joined);
            Zone(old.unwrap_or_else(|old| old))
        };
        if join(false) == Zone::EMPTY {
            let mut map = lock(&self.map);
            if join(true) == Zone::EMPTY {
                map.fresh.push((place, number));
            }
        }
    }

    /// Empties the fresh zones. That must happen before a frame gets another page.
    pub(super) fn settle(&self) {
        drop(self.settled());
    }

    /// Forgets the pages before `page`.
    pub(super) fn truncate(&self, page: u64) {
        let mut map = lock(&self.map);
        map.begin_page = map.begin_page.max(page);
        while let Some(first) = map.pages.first_entry().filter(|first| *first.key() < page) {
            let (first, (earliest, _)) = first.remove_entry();
            map.by_time.remove(&(earliest, first));
        }
    }

    /// No record expires before this time. `None` if none has an expiry.
    pub(crate) fn earliest(&self) -> Option<u64> {
        let map = self.settled();
        let claimed = map.claimed.iter().map(|(_, zone)| zone.earliest());
        claimed.chain(map.by_time.first().map(|(earliest, _)| *earliest)).min()
    }

    /// Whether a record before `page` may have expired.
    pub(crate) fn has_due_before(&self, page: u64, now: u64) -> bool {
        let map = self.settled();
        let claimed = map.claimed.iter().map(|(number, _)| number / map.zones_per_page);
        claimed.chain(map.due_pages(now)).any(|due| due < page)
    }

    /// Whether the record at an address on disk lies among records with an expiry.
    pub(crate) fn encloses(&self, address: LogicalAddress) -> bool {
        let (number, offset) = self.split(address);
        let map = lock(&self.map);
        let page = map.pages.get(&(number / map.zones_per_page));
        page.is_some_and(|(_, zones)| {
            zones[(number % map.zones_per_page) as usize].words().contains(&offset)
        })
    }

    /// Whether the record at an address is yet to be indexed.
    pub(crate) fn lacks(&self, address: LogicalAddress) -> bool {
        let (number, _) = self.split(address);
        let map = lock(&self.map);
        let Some((0, zones)) = map.pages.get(&(number / map.zones_per_page)) else { return false };
        zones[..=(number % map.zones_per_page) as usize].iter().any(|zone| zone.is_unindexed())
    }

    /// Takes out up to `count` due zones of these pages. Their records are completely written once
    /// the current epoch is safe.
    pub(crate) fn claim(&self, now: u64, pages: &Range<u64>, count: usize) -> Vec<Claim<'_>> {
        let now = now.min(TIME_MAX - 1);
        let mut map = self.settled();
        let mut claims = Vec::new();
        while claims.len() < count {
            let Some(page) = map.due_pages(now).find(|page| pages.contains(page)) else { break };
            let first = page * map.zones_per_page;
            let page_end = self.start_of(first + map.zones_per_page);
            for (number, zone) in map.take_due(page, now, count - claims.len()) {
                let next = self.start_of(number).plus_words(zone.words().start);
                claims.push(Claim { index: self, number, zone, page_end, next, kept: Vec::new() });
            }
        }
        claims
    }

    /// Returns all zones, the claimed ones included. It copies only pointers.
    pub(crate) fn snapshot(&self) -> ZonesByPage {
        let mut map = self.settled().clone();
        for (number, zone) in std::mem::take(&mut map.claimed) {
            map.join(number, zone);
        }
        map.pages.into_iter().map(|(page, (_, zones))| (page, zones)).collect()
    }

    /// Adds the zones of a checkpoint.
    pub(crate) fn restore(&self, pages: &ZonesByPage) {
        let mut map = lock(&self.map);
        pages.iter().for_each(|(page, zones)| map.insert(*page, Arc::clone(zones)));
    }

    /// Adds pages of which any record may have an expiry.
    pub(crate) fn add_unindexed(&self, pages: Range<u64>) {
        let mut map = lock(&self.map);
        let zones_per_page = map.zones_per_page;
        pages.for_each(|page| map.join(page * zones_per_page, Zone::unindexed_from(0)));
    }

    /// The memory of the map. It takes about as much in a checkpoint, at most.
    pub(crate) fn bytes(&self) -> u64 {
        let map = self.settled();
        map.pages.len() as u64 * (map.zones_per_page * 8 + PAGE_OVERHEAD_BYTES)
    }

    fn settled(&self) -> MutexGuard<'_, ZoneMap> {
        let mut map = lock(&self.map);
        while let Some((place, number)) = map.fresh.pop() {
            map.join(number, Zone(self.fresh[place].swap(0, Ordering::AcqRel)));
        }
        map
    }

    /// Returns the number of an address's zone, and its offset there.
    fn split(&self, address: LogicalAddress) -> (u64, u64) {
        (address.get() >> self.zone_words_log2, address.get() % (1 << self.zone_words_log2))
    }

    fn start_of(&self, number: u64) -> LogicalAddress {
        LogicalAddress::from_low_bits(number << self.zone_words_log2)
    }

    fn zone_of(&self, address: LogicalAddress, words: u64, expire_at: u64) -> (u64, Zone) {
        let (number, offset) = self.split(address);
        (number, Zone::new(expire_at, offset..offset + words))
    }
}

impl ZoneMap {
    fn due_pages(&self, now: u64) -> impl Iterator<Item = u64> {
        self.by_time.range(..=(now, u64::MAX)).map(|(_, page)| *page)
    }

    fn join(&mut self, number: u64, zone: Zone) {
        let page = number / self.zones_per_page;
        if page < self.begin_page {
            return;
        }
        let empty = || (u64::MAX, vec![Zone::EMPTY; self.zones_per_page as usize].into());
        let (earliest, zones) = self.pages.entry(page).or_insert_with(empty);
        let joined = &mut Arc::make_mut(zones)[(number % self.zones_per_page) as usize];
        *joined = joined.join(zone);
        if zone.earliest() < *earliest {
            self.by_time.remove(&(*earliest, page));
            *earliest = zone.earliest();
            self.by_time.insert((*earliest, page));
        }
    }

    /// Adds a page that the map lacks, unless all its zones are empty.
    fn insert(&mut self, page: u64, zones: Arc<[Zone]>) {
        if let Some(earliest @ ..=TIME_MAX) = zones.iter().map(|zone| zone.earliest()).min() {
            self.pages.insert(page, (earliest, zones));
            self.by_time.insert((earliest, page));
        }
    }

    fn take_due(&mut self, page: u64, now: u64, count: usize) -> Vec<(u64, Zone)> {
        let Some((earliest, mut zones)) = self.pages.remove(&page) else { return Vec::new() };
        self.by_time.remove(&(earliest, page));
        let taken: Vec<_> = (page * self.zones_per_page..)
            .zip(Arc::make_mut(&mut zones))
            .filter(|(_, zone)| zone.earliest() <= now)
            .take(count)
            .map(|(number, zone)| (number, std::mem::replace(zone, Zone::EMPTY)))
            .collect();
        self.insert(page, zones);
        self.claimed.extend(&taken);
        taken
    }
}

/// A due zone that a thread goes through. Dropping it puts the kept records back into the index, and
/// those that were not passed.
pub(crate) struct Claim<'i> {
    index: &'i ExpiryIndex,
    number: u64,
    zone: Zone,
    page_end: LogicalAddress,
    next: LogicalAddress,
    kept: Vec<(u64, Zone)>,
}

impl Claim<'_> {
    /// Whether the records were never indexed, and so never counted.
    pub(crate) fn is_unindexed(&self) -> bool {
        self.zone.is_unindexed()
    }

    /// A record with an earlier expiry is dead, or is in another claim.
    pub(crate) fn earliest(&self) -> u64 {
        self.zone.earliest()
    }

    /// Where the records begin that are not passed yet.
    pub(crate) fn left(&self) -> Range<LogicalAddress> {
        match self.is_unindexed() {
            true => self.next..self.end(),
            false => self.next..self.end().min(self.index.start_of(self.number + 1)),
        }
    }

    /// The length of those records.
    pub(crate) fn words_left(&self) -> u64 {
        self.end().get().saturating_sub(self.next.get())
    }

    /// Passes the records before the one at `address`.
    pub(crate) fn pass_to(&mut self, address: LogicalAddress) {
        self.next = address;
    }

    /// Keeps a record in the index.
    pub(crate) fn keep(&mut self, address: LogicalAddress, words: u64, expire_at: u64) {
        let (number, zone) = self.index.zone_of(address, words, expire_at);
        match self.kept.last_mut() {
            Some((last, kept)) if *last == number => *kept = kept.join(zone),
            _ => self.kept.push((number, zone)),
        }
    }

    fn end(&self) -> LogicalAddress {
        match self.is_unindexed() {
            true => self.index.start_of(self.number + INDEXED_PER_CLAIM).min(self.page_end),
            false => self.index.start_of(self.number).plus_words(self.zone.words().end),
        }
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        if self.is_unindexed() && self.next < self.page_end {
            let (number, offset) = self.index.split(self.next);
            self.kept.push((number, Zone::unindexed_from(offset)));
        } else if !self.left().is_empty() {
            self.keep(self.next, self.words_left(), self.zone.earliest());
        }
        let mut map = lock(&self.index.map);
        self.kept.iter().for_each(|(number, zone)| map.join(*number, *zone));
        if let Some(place) = map.claimed.iter().position(|it| *it == (self.number, self.zone)) {
            map.claimed.swap_remove(place);
        }
    }
}
