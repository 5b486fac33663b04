//! [`Keyspaces`]: maps keyspaces to physical keyspaces, and pauses operations.
//!
//! Every record carries the id of a *physical keyspace*. A clear maps the keyspace to a new, empty
//! physical keyspace. A swap exchanges two mappings. Neither depends on the amount of data. Records
//! of an unmapped physical keyspace are dead, and compaction collects them.
//!
//! The map changes only while operations are paused. A flag makes new operations leave their epoch
//! and retry. Once all earlier operations have left, the map is replaced and the flag is cleared.
//! So no operation sees one keyspace before the change and another after it.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};

use ferrokit_engine::{CommitTicket, Error, ErrorKind, KeyspaceId, Result, Usage};

use crate::epoch::{Epochs, Guard, Protected};
use crate::interrupt::{Attempt, Interrupt};
use crate::key_list::{KeyList, ListedKey, StoreKeys};
use crate::primitive::{AtomicU64, CachePadded, Ordering};

/// The limit of physical keyspace ids. A record has 48 bits for the id, and the highest bit marks
/// the [pieces](pieces_of) of long values.
const PHYSICAL_KEYSPACES_MAX: u64 = 1 << 47;

/// Returns the hidden physical keyspace that stores the pieces of the long values of `physical`.
pub(crate) const fn pieces_of(physical: u64) -> u64 {
    physical | PHYSICAL_KEYSPACES_MAX
}

/// Returns the inverse of [`pieces_of`], or `None` if `physical` does not store pieces.
pub(crate) const fn owner_of(physical: u64) -> Option<u64> {
    if physical & PHYSICAL_KEYSPACES_MAX == 0 {
        None
    } else {
        Some(physical & !PHYSICAL_KEYSPACES_MAX)
    }
}

/// The metadata of a physical keyspace, as a checkpoint stores it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyspaceFacts {
    /// The id stored in each record of the physical keyspace.
    pub(crate) id: u64,
    /// The number of its keys.
    pub(crate) entries: u64,
    /// All its records, and the pieces of its values, lie in this page or a later one;
    /// [`NO_PAGE`](Self::NO_PAGE) as long as there were none.
    pub(crate) first_page: u64,
    /// Whether `entries` rests on a guess of a blind write.
    pub(crate) is_guessed: bool,
}

impl KeyspaceFacts {
    /// Greater than every page number.
    pub(crate) const NO_PAGE: u64 = u64::MAX;

    /// Returns the facts of a physical keyspace that was never written to.
    pub(crate) const fn empty(id: u64) -> Self {
        Self { id, entries: 0, first_page: Self::NO_PAGE, is_guessed: false }
    }
}

/// A [`Usage`] that threads add to.
#[derive(Default)]
pub(crate) struct UsageCounter {
    entries: AtomicU64,
    bytes: AtomicU64,
}

impl UsageCounter {
    #[inline]
    pub(crate) fn add(&self, entries: i64, bytes: i64) {
        if entries != 0 {
            self.entries.fetch_add(entries.cast_unsigned(), Ordering::Relaxed);
        }
        self.bytes.fetch_add(bytes.cast_unsigned(), Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn get(&self) -> Usage {
        Usage { entries: not_negative(&self.entries), bytes: not_negative(&self.bytes) }
    }
}

/// A key's removal may be counted before its insertion, so a count can briefly be negative.
#[inline]
fn not_negative(count: &AtomicU64) -> u64 {
    u64::try_from(count.load(Ordering::Relaxed).cast_signed()).unwrap_or(0)
}

/// The id and the counters of the records that a keyspace maps to.
pub(crate) struct PhysicalKeyspace {
    id: u64,
    first_page: AtomicU64,
    is_guessed: AtomicBool,
    list: KeyList,
    /// The number of keys, and the keyspace's part of the census.
    counts: CachePadded<(AtomicU64, UsageCounter)>,
}

impl PhysicalKeyspace {
    fn new(facts: KeyspaceFacts) -> Arc<Self> {
        let KeyspaceFacts { id, entries, first_page, is_guessed } = facts;
        let counts = CachePadded((AtomicU64::new(entries), UsageCounter::default()));
        let list = KeyList::default();
        if first_page == KeyspaceFacts::NO_PAGE {
            list.restore(&[]);
        }
        let is_guessed = AtomicBool::new(is_guessed);
        Arc::new(Self { id, first_page: AtomicU64::new(first_page), is_guessed, list, counts })
    }

    fn facts(&self) -> KeyspaceFacts {
        let first_page = self.first_page.load(Ordering::Acquire);
        KeyspaceFacts {
            id: self.id,
            entries: self.entries(),
            first_page,
            is_guessed: self.is_guessed(),
        }
    }

    /// Notes that a record is about to be written to `page` or a later page.
    #[inline]
    pub(crate) fn note_written(&self, page: impl FnOnce() -> u64) {
        if self.first_page.load(Ordering::Relaxed) == KeyspaceFacts::NO_PAGE {
            self.first_page.fetch_min(page(), Ordering::AcqRel);
        }
    }

    /// Returns the id stored in each record of the physical keyspace.
    #[inline]
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Counts an added key.
    #[inline]
    pub(crate) fn count_added(&self) {
        self.counts.0.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a removed key.
    #[inline]
    pub(crate) fn count_removed(&self) {
        self.counts.0.0.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns the number of keys, expired ones that are still stored included.
    pub(crate) fn entries(&self) -> u64 {
        not_negative(&self.counts.0.0)
    }

    /// Sets the exact number of keys. Operations are paused.
    pub(crate) fn set_entries(&self, entries: u64) {
        self.counts.0.0.store(entries, Ordering::Relaxed);
        self.is_guessed.store(false, Ordering::Relaxed);
    }

    /// Corrects a guessed count that is below a known number of keys.
    pub(crate) fn raise_entries(&self, known: u64) {
        let raised = |count: u64| (count.cast_signed() < known.cast_signed()).then_some(known);
        let _ = self.counts.0.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, raised);
    }

    /// Whether a blind write has had to guess if its key existed, since the count was last exact.
    pub(crate) fn is_guessed(&self) -> bool {
        self.is_guessed.load(Ordering::Relaxed)
    }

    pub(crate) fn note_guessed(&self) {
        if !self.is_guessed() {
            self.is_guessed.store(true, Ordering::Relaxed);
        }
    }

    #[inline]
    pub(crate) fn list(&self) -> &KeyList {
        &self.list
    }

    #[inline]
    pub(crate) fn usage(&self) -> &UsageCounter {
        &self.counts.0.1
    }
}

/// An immutable map from keyspaces to physical keyspaces.
pub(crate) struct KeyspaceMap {
    by_keyspace: Vec<Arc<PhysicalKeyspace>>,
    by_id: HashMap<u64, Arc<PhysicalKeyspace>>,
    ticket: CommitTicket,
}

impl KeyspaceMap {
    fn new(by_keyspace: Vec<Arc<PhysicalKeyspace>>, ticket: CommitTicket) -> Self {
        let by_id =
            by_keyspace.iter().map(|physical| (physical.id, Arc::clone(physical))).collect();
        Self { by_keyspace, by_id, ticket }
    }

    /// Returns the keyspace that maps to `id`, if any, with its physical keyspace.
    pub(crate) fn named(&self, id: u64) -> Option<(KeyspaceId, &PhysicalKeyspace)> {
        let physical = self.by_id.get(&id)?;
        let place = self.by_keyspace.iter().position(|physical| physical.id == id)?;
        Some((KeyspaceId(u32::try_from(place).ok()?), physical))
    }

    /// Returns the ticket of the clears and swaps that produced this map. Readers must wait for it.
    #[inline]
    pub(crate) fn ticket(&self) -> CommitTicket {
        self.ticket
    }

    /// Returns the physical keyspace of a keyspace.
    ///
    /// # Errors
    /// `InvalidArgument` beyond the number of keyspaces.
    #[inline]
    pub(crate) fn of(&self, keyspace: KeyspaceId) -> Result<&PhysicalKeyspace> {
        match self.by_keyspace.get(keyspace.0 as usize) {
            Some(physical) => Ok(physical),
            None => Err(Error::invalid("keyspace", "the keyspace id is beyond the limit")),
        }
    }

    /// Returns whether records of physical keyspace `id` may be live: it is mapped, or stores the
    /// pieces of a mapped one.
    pub(crate) fn has_records_of(&self, id: u64) -> bool {
        self.by_id.contains_key(&owner_of(id).unwrap_or(id))
    }

    /// Returns the number of keys in all lists.
    pub(crate) fn listed_keys(&self) -> u64 {
        self.by_keyspace.iter().map(|physical| physical.list.size()).sum()
    }

    /// Returns the numbers that decide whether `physical` may have a list.
    pub(crate) fn keys_beside(&self, physical: &PhysicalKeyspace) -> StoreKeys {
        StoreKeys {
            all: self.by_keyspace.iter().map(|physical| physical.entries()).sum(),
            listed_elsewhere: self.listed_keys().saturating_sub(physical.list.size()),
        }
    }

    /// Returns the complete lists of the physical keyspaces that were ever written to.
    pub(crate) fn key_lists(&self) -> BTreeMap<u64, Vec<ListedKey>> {
        let used = self.by_keyspace.iter().filter(|physical| is_used(physical));
        used.filter_map(|physical| Some((physical.id, physical.list.to_vec()?))).collect()
    }

    /// Restores the lists of a checkpoint. No operation runs yet.
    pub(crate) fn restore_key_lists(&self, lists: &BTreeMap<u64, Vec<ListedKey>>) {
        for (id, keys) in lists {
            self.by_id(*id).into_iter().for_each(|physical| physical.list.restore(keys));
        }
    }

    /// Returns the physical keyspace `id`, if a keyspace maps to it.
    pub(crate) fn by_id(&self, id: u64) -> Option<&PhysicalKeyspace> {
        self.by_id.get(&id).map(|physical| &**physical)
    }
}

/// The keyspaces.
pub(crate) struct Keyspaces {
    keyspaces: Protected<KeyspaceMap>,
    /// 1 while operations are paused, or are being paused.
    paused: CachePadded<AtomicU64>,
    /// The next physical keyspace id. Held during a pause, and never taken inside an epoch.
    exchange: Mutex<u64>,
    epochs: Arc<Epochs>,
}

impl Keyspaces {
    /// `count` empty keyspaces.
    pub(crate) fn new(count: u32, epochs: Arc<Epochs>) -> Self {
        let keyspaces: Vec<_> = (0..u64::from(count)).map(KeyspaceFacts::empty).collect();
        Self::of(&keyspaces, u64::from(count), epochs)
    }

    /// Restores the map from `keyspaces`. `next_id` is the id of the next new physical keyspace.
    pub(crate) fn of(keyspaces: &[KeyspaceFacts], next_id: u64, epochs: Arc<Epochs>) -> Self {
        let by_keyspace = keyspaces.iter().map(|facts| PhysicalKeyspace::new(*facts)).collect();
        let keyspaces = KeyspaceMap::new(by_keyspace, CommitTicket::NONE);
        Self {
            keyspaces: Protected::new(keyspaces, Arc::clone(&epochs)),
            paused: CachePadded(AtomicU64::new(0)),
            exchange: Mutex::new(next_id),
            epochs,
        }
    }

    /// Returns the map, which stays current until the guard is dropped.
    ///
    /// # Errors
    /// `Again` while operations are paused.
    #[inline]
    pub(crate) fn load<'g>(&'g self, guard: &'g Guard<'_>) -> Attempt<&'g KeyspaceMap> {
        if self.paused.0.load(Ordering::SeqCst) != 0 {
            return Err(Interrupt::Again);
        }
        Ok(self.keyspaces.load(guard))
    }

    /// Returns the map to the thread that has paused the operations, or for statistics.
    pub(crate) fn load_paused<'g>(&'g self, guard: &'g Guard<'_>) -> &'g KeyspaceMap {
        self.keyspaces.load(guard)
    }

    /// Returns whether operations are paused.
    #[cfg(test)]
    pub(crate) fn is_paused(&self) -> bool {
        self.paused.0.load(Ordering::SeqCst) != 0
    }

    /// Maps a keyspace to a new, empty physical keyspace. Returns whether the old one was ever
    /// written to, and the ticket from `append`.
    ///
    /// Both callbacks run while operations are paused. If `append` fails, nothing changes.
    /// `emptied` runs only if no keyspace has any record left.
    ///
    /// # Errors
    /// `InvalidArgument` beyond the number of keyspaces; `Busy` if an operation does not end;
    /// `OutOfSpace` when physical keyspace ids are used up; those of `append`.
    pub(crate) fn clear(
        &self,
        keyspace: KeyspaceId,
        append: impl FnOnce() -> Result<CommitTicket>,
        emptied: impl FnOnce(),
    ) -> Result<(bool, CommitTicket)> {
        let mut was_used = false;
        let change = |by_keyspace: &mut Vec<Arc<PhysicalKeyspace>>, next_id: &mut u64| {
            if *next_id >= PHYSICAL_KEYSPACES_MAX {
                return Err(Error::new(
                    ErrorKind::OutOfSpace,
                    "clear_keyspace",
                    "all 2^47 physical keyspaces were used; open a new engine",
                ));
            }
            let place = by_keyspace.get_mut(keyspace.0 as usize).ok_or_else(no_such_keyspace)?;
            let new = PhysicalKeyspace::new(KeyspaceFacts::empty(*next_id));
            was_used = is_used(&std::mem::replace(place, new));
            *next_id += 1;
            Ok(())
        };
        let ticket = self.exchange("clear_keyspace", append, change, |by_keyspace| {
            if !by_keyspace.iter().any(is_used) {
                emptied();
            }
        })?;
        Ok((was_used, ticket))
    }

    /// Exchanges the physical keyspaces of two keyspaces.
    ///
    /// # Errors
    /// As [`clear`](Self::clear).
    pub(crate) fn swap(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        append: impl FnOnce() -> Result<CommitTicket>,
    ) -> Result<CommitTicket> {
        let change = |by_keyspace: &mut Vec<Arc<PhysicalKeyspace>>, _: &mut u64| {
            let a = a.0 as usize;
            let b = b.0 as usize;
            if a.max(b) >= by_keyspace.len() {
                return Err(no_such_keyspace());
            }
            by_keyspace.swap(a, b);
            Ok(())
        };
        self.exchange("swap_keyspaces", append, change, |_| {})
    }

    /// Returns the first page that may have a record of a mapped physical keyspace;
    /// [`NO_PAGE`](KeyspaceFacts::NO_PAGE) if nothing was written to any.
    pub(crate) fn first_page(&self) -> u64 {
        let guard = self.epochs.enter();
        let first_pages =
            self.keyspaces.load(&guard).by_keyspace.iter().map(|it| it.facts().first_page);
        first_pages.min().unwrap_or(KeyspaceFacts::NO_PAGE)
    }

    /// Runs `look` while operations are paused. Passes it the facts of each physical keyspace, and
    /// the next id.
    ///
    /// # Errors
    /// `Busy` if an operation does not end.
    pub(crate) fn while_paused<T>(
        &self,
        operation: &'static str,
        look: impl FnOnce(Vec<KeyspaceFacts>, u64) -> T,
    ) -> Result<T> {
        let next_id = self.exchange.lock().unwrap_or_else(PoisonError::into_inner);
        let _paused = self.close(operation)?;
        let keyspaces = {
            let guard = self.epochs.enter();
            let keyspaces = &self.keyspaces.load(&guard).by_keyspace;
            keyspaces.iter().map(|physical| physical.facts()).collect()
        };
        Ok(look(keyspaces, *next_id))
    }

    fn close(&self, operation: &'static str) -> Result<PauseGuard<'_>> {
        let paused = PauseGuard::close(&self.paused.0);
        let ended = self.epochs.bump();
        if self.epochs.wait_safe(ended).is_err() {
            return Err(Error::new(ErrorKind::Busy, operation, "an operation does not end"));
        }
        Ok(paused)
    }

    fn exchange(
        &self,
        operation: &'static str,
        append: impl FnOnce() -> Result<CommitTicket>,
        change: impl FnOnce(&mut Vec<Arc<PhysicalKeyspace>>, &mut u64) -> Result<()>,
        changed: impl FnOnce(&[Arc<PhysicalKeyspace>]),
    ) -> Result<CommitTicket> {
        let mut next_id = self.exchange.lock().unwrap_or_else(PoisonError::into_inner);
        let paused = self.close(operation)?;
        let (mut by_keyspace, before) = {
            let guard = self.epochs.enter();
            let keyspaces = self.keyspaces.load(&guard);
            (keyspaces.by_keyspace.clone(), keyspaces.ticket)
        };
        let mut changed_next_id = *next_id;
        change(&mut by_keyspace, &mut changed_next_id)?;
        let ticket = append()?;
        *next_id = changed_next_id;
        changed(&by_keyspace);
        self.keyspaces.replace(KeyspaceMap::new(by_keyspace, before.join(ticket)));
        drop(paused);
        Ok(ticket)
    }
}

/// Returns whether anything was ever written to a physical keyspace.
fn is_used(physical: &Arc<PhysicalKeyspace>) -> bool {
    physical.facts().first_page != KeyspaceFacts::NO_PAGE
}

/// Keeps operations paused until dropped, so that they also resume after an error.
struct PauseGuard<'a>(&'a AtomicU64);

impl<'a> PauseGuard<'a> {
    fn close(paused: &'a AtomicU64) -> Self {
        paused.store(1, Ordering::SeqCst);
        Self(paused)
    }
}

impl Drop for PauseGuard<'_> {
    fn drop(&mut self) {
        self.0.store(0, Ordering::SeqCst);
    }
}

#[cold]
fn no_such_keyspace() -> Error {
    Error::invalid("keyspace", "the keyspace id is beyond the limit")
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    /// Appends nothing.
    fn nothing() -> Result<CommitTicket> {
        Ok(CommitTicket::NONE)
    }

    #[test]
    fn a_swap_waits_for_running_operations_and_pauses_new_ones() {
        let epochs = Arc::new(Epochs::new(4));
        let keyspaces = Keyspaces::new(2, Arc::clone(&epochs));
        let id = |guard: &Guard<'_>, keyspace| {
            keyspaces.load(guard).unwrap().of(KeyspaceId(keyspace)).unwrap().id()
        };
        let inside = epochs.enter();
        assert_eq!(id(&inside, 0), 0);
        std::thread::scope(|scope| {
            let swap = scope.spawn(|| keyspaces.swap(KeyspaceId(0), KeyspaceId(1), nothing));
            while keyspaces.paused.0.load(Ordering::SeqCst) == 0 && !swap.is_finished() {
                std::thread::yield_now();
            }
            for _ in 0..1000 {
                std::thread::yield_now();
                assert!(!swap.is_finished(), "a thread still uses the old map");
                assert!(keyspaces.load(&epochs.enter()).is_err(), "the paused is closed");
            }
            drop(inside);
            swap.join().unwrap().unwrap();
        });
        assert_eq!((id(&epochs.enter(), 0), id(&epochs.enter(), 1)), (1, 0));
    }

    #[test]
    fn a_clear_assigns_an_unused_physical_keyspace() {
        let epochs = Arc::new(Epochs::new(4));
        let keyspaces = Keyspaces::new(2, Arc::clone(&epochs));
        {
            let guard = epochs.enter();
            let keyspaces = keyspaces.load(&guard).unwrap();
            keyspaces.of(KeyspaceId(0)).unwrap().note_written(|| 9);
            let physical = keyspaces.of(KeyspaceId(1)).unwrap();
            physical.note_written(|| 7);
            physical.note_written(|| 8);
        }
        assert_eq!(keyspaces.first_page(), 7);
        let mut is_emptied = false;
        assert!(keyspaces.clear(KeyspaceId(1), nothing, || is_emptied = true).unwrap().0);
        assert_eq!(keyspaces.first_page(), 9);
        assert!(!is_emptied, "another one has records");
        let guard = epochs.enter();
        let map = keyspaces.load(&guard).unwrap();
        let physical = map.of(KeyspaceId(1)).unwrap();
        assert_eq!((physical.id(), physical.entries()), (2, 0));
        assert!(map.by_id(1).is_none() && map.by_id(2).is_some());
        // A key may be removed before its writer has counted it.
        physical.count_removed();
        assert_eq!(physical.entries(), 0);
        physical.count_added();
        physical.count_added();
        assert_eq!(physical.entries(), 1);
        assert!(map.of(KeyspaceId(2)).is_err());
        drop(guard);
        assert!(keyspaces.clear(KeyspaceId(0), nothing, || is_emptied = true).unwrap().0);
        assert!(is_emptied && !keyspaces.clear(KeyspaceId(0), nothing, || {}).unwrap().0);
    }
}
