//! [`Keyspaces`]: which space of records each keyspace shows.
//!
//! Every record carries the number of its *space*; a keyspace is the name of a space. Clearing
//! gives the keyspace a new, empty space, swapping exchanges two: constant time whatever they hold.
//! Records of a space without a name are dead, and compaction collects them.
//!
//! An exchange is a moment in which nobody is inside: the gate closes, so that operations that
//! enter leave again; once all that were inside have left, the table is replaced and the gate
//! opens. No operation sees one keyspace before the exchange and another one after it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use ferrokit_engine::{CommitTicket, Error, ErrorKind, KeyspaceId, Result};

use crate::epoch::{Epochs, Guard, Protected};
use crate::interrupt::{Attempt, Interrupt};
use crate::primitive::{AtomicU64, Ordering, OwnLine};

/// Space numbers are below this: a record has 48 bits for them, of which the highest is that of the
/// [pieces](pieces_of) of a space's long values.
const PHYSICAL_KEYSPACES_MAX: u64 = 1 << 47;

/// The space of the pieces of the long values of a space; no keyspace shows it.
pub(crate) const fn pieces_of(physical: u64) -> u64 {
    physical | PHYSICAL_KEYSPACES_MAX
}

/// The space whose long values' pieces are in a space, if it is such a one.
pub(crate) const fn owner_of(physical: u64) -> Option<u64> {
    if physical & PHYSICAL_KEYSPACES_MAX == 0 {
        None
    } else {
        Some(physical & !PHYSICAL_KEYSPACES_MAX)
    }
}

/// What is known of a space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyspaceFacts {
    /// The number its records carry.
    pub(crate) id: u64,
    /// The number of its keys.
    pub(crate) entries: u64,
    /// All its records, and the pieces of its values, lie in this page or a later one;
    /// [`NO_PAGE`](Self::NO_PAGE) as long as there were none.
    pub(crate) first_page: u64,
}

impl KeyspaceFacts {
    /// Behind all pages.
    pub(crate) const NO_PAGE: u64 = u64::MAX;

    /// Those of a space that nothing was written to.
    pub(crate) const fn empty(id: u64) -> Self {
        Self { id, entries: 0, first_page: Self::NO_PAGE }
    }
}

/// The records a keyspace shows.
pub(crate) struct PhysicalKeyspace {
    id: u64,
    first_page: AtomicU64,
    entries: OwnLine<AtomicU64>,
}

impl PhysicalKeyspace {
    fn new(facts: KeyspaceFacts) -> Arc<Self> {
        let KeyspaceFacts { id, entries, first_page } = facts;
        let (first_page, entries) = (AtomicU64::new(first_page), OwnLine(AtomicU64::new(entries)));
        Arc::new(Self { id, first_page, entries })
    }

    fn facts(&self) -> KeyspaceFacts {
        let first_page = self.first_page.load(Ordering::Acquire);
        KeyspaceFacts { id: self.id, entries: self.entries(), first_page }
    }

    /// Takes note that a record of it is about to be written, to that page or a later one.
    #[inline]
    pub(crate) fn note_written(&self, page: impl FnOnce() -> u64) {
        if self.first_page.load(Ordering::Relaxed) == KeyspaceFacts::NO_PAGE {
            self.first_page.fetch_min(page(), Ordering::AcqRel);
        }
    }

    /// The number its records carry.
    #[inline]
    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Counts a key that came.
    #[inline]
    pub(crate) fn count_added(&self) {
        self.entries.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a key that went.
    #[inline]
    pub(crate) fn count_removed(&self) {
        self.entries.0.fetch_sub(1, Ordering::Relaxed);
    }

    /// The number of keys, expired ones that are still stored included.
    pub(crate) fn entries(&self) -> u64 {
        // A key that came may be counted after it went: below zero for a moment.
        u64::try_from(self.entries.0.load(Ordering::Relaxed).cast_signed()).unwrap_or(0)
    }
}

/// The spaces of all keyspaces at one moment.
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

    /// The keyspace that shows a space, if one does, and the space.
    pub(crate) fn named(&self, id: u64) -> Option<(KeyspaceId, &PhysicalKeyspace)> {
        let physical = self.by_id.get(&id)?;
        let place = self.by_keyspace.iter().position(|physical| physical.id == id)?;
        Some((KeyspaceId(u32::try_from(place).ok()?), physical))
    }

    /// What a reader must wait for, since it sees the exchanges that led here.
    #[inline]
    pub(crate) fn ticket(&self) -> CommitTicket {
        self.ticket
    }

    /// The space of a keyspace.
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

    /// Whether a record of that space may live: a keyspace shows it, or the one it has the pieces of.
    pub(crate) fn has_records_of(&self, id: u64) -> bool {
        self.by_id.contains_key(&owner_of(id).unwrap_or(id))
    }

    /// The space of that number, if a keyspace shows it.
    pub(crate) fn by_id(&self, id: u64) -> Option<&PhysicalKeyspace> {
        self.by_id.get(&id).map(|physical| &**physical)
    }
}

/// The keyspaces.
pub(crate) struct Keyspaces {
    keyspaces: Protected<KeyspaceMap>,
    /// 1 while an exchange waits for everybody to leave.
    gate: OwnLine<AtomicU64>,
    /// The next space number. Held during an exchange, never by somebody inside an epoch.
    exchange: Mutex<u64>,
    epochs: Arc<Epochs>,
}

impl Keyspaces {
    /// `count` empty keyspaces.
    pub(crate) fn new(count: u32, epochs: Arc<Epochs>) -> Self {
        let keyspaces: Vec<_> = (0..u64::from(count)).map(KeyspaceFacts::empty).collect();
        Self::of(&keyspaces, u64::from(count), epochs)
    }

    /// Keyspaces that show these spaces; `next_id` is the number of the next new one.
    pub(crate) fn of(keyspaces: &[KeyspaceFacts], next_id: u64, epochs: Arc<Epochs>) -> Self {
        let by_keyspace = keyspaces.iter().map(|facts| PhysicalKeyspace::new(*facts)).collect();
        let keyspaces = KeyspaceMap::new(by_keyspace, CommitTicket::NONE);
        Self {
            keyspaces: Protected::new(keyspaces, Arc::clone(&epochs)),
            gate: OwnLine(AtomicU64::new(0)),
            exchange: Mutex::new(next_id),
            epochs,
        }
    }

    /// The spaces of this moment, which lasts until the guard is dropped.
    ///
    /// # Errors
    /// `Again` while an exchange is under way.
    #[inline]
    pub(crate) fn load<'g>(&'g self, guard: &'g Guard<'_>) -> Attempt<&'g KeyspaceMap> {
        if self.gate.0.load(Ordering::SeqCst) != 0 {
            return Err(Interrupt::Again);
        }
        Ok(self.keyspaces.load(guard))
    }

    /// Whether an exchange is under way.
    #[cfg(test)]
    pub(crate) fn is_closed(&self) -> bool {
        self.gate.0.load(Ordering::SeqCst) != 0
    }

    /// Gives a keyspace a new, empty space. Answers whether there was anything in it, and what `append`
    /// did: it runs when nobody is inside, and its failure leaves everything as it was. Nobody is inside
    /// either when `emptied` runs, if no keyspace has any record any more.
    ///
    /// # Errors
    /// `InvalidArgument` beyond the number of keyspaces; `Busy` if an operation does not end;
    /// `OutOfSpace` when space numbers are used up; those of `append`.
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
                    "all 2^47 space numbers were used; open a new engine",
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

    /// Exchanges the spaces of two keyspaces.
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
            let (a, b) = (a.0 as usize, b.0 as usize);
            if a.max(b) >= by_keyspace.len() {
                return Err(no_such_keyspace());
            }
            by_keyspace.swap(a, b);
            Ok(())
        };
        self.exchange("swap_keyspaces", append, change, |_| {})
    }

    /// The first page that may have a record which a keyspace shows; [`NO_PAGE`](KeyspaceFacts::NO_PAGE) if
    /// nothing was written to any.
    pub(crate) fn first_page(&self) -> u64 {
        let guard = self.epochs.enter();
        let first_pages =
            self.keyspaces.load(&guard).by_keyspace.iter().map(|it| it.facts().first_page);
        first_pages.min().unwrap_or(KeyspaceFacts::NO_PAGE)
    }

    /// Runs `look` in a moment in which nobody is inside, with the facts of each keyspace's space, and the
    /// next number.
    ///
    /// # Errors
    /// `Busy` if an operation does not end.
    pub(crate) fn while_paused<T>(
        &self,
        operation: &'static str,
        look: impl FnOnce(Vec<KeyspaceFacts>, u64) -> T,
    ) -> Result<T> {
        let next_id = self.exchange.lock().unwrap_or_else(PoisonError::into_inner);
        let _gate = self.close(operation)?;
        let keyspaces = {
            let guard = self.epochs.enter();
            let keyspaces = &self.keyspaces.load(&guard).by_keyspace;
            keyspaces.iter().map(|physical| physical.facts()).collect()
        };
        Ok(look(keyspaces, *next_id))
    }

    /// A number beyond those of all spaces there have been.
    pub(crate) fn next_physical(&self) -> u64 {
        *self.exchange.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn close(&self, operation: &'static str) -> Result<ClosedGate<'_>> {
        let gate = ClosedGate::close(&self.gate.0);
        let ended = self.epochs.bump();
        if self.epochs.wait_safe(ended).is_err() {
            return Err(Error::new(ErrorKind::Busy, operation, "an operation does not end"));
        }
        Ok(gate)
    }

    fn exchange(
        &self,
        operation: &'static str,
        append: impl FnOnce() -> Result<CommitTicket>,
        change: impl FnOnce(&mut Vec<Arc<PhysicalKeyspace>>, &mut u64) -> Result<()>,
        changed: impl FnOnce(&[Arc<PhysicalKeyspace>]),
    ) -> Result<CommitTicket> {
        let mut next_id = self.exchange.lock().unwrap_or_else(PoisonError::into_inner);
        let gate = self.close(operation)?;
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
        drop(gate);
        Ok(ticket)
    }
}

/// Whether anything was ever written to a space.
fn is_used(physical: &Arc<PhysicalKeyspace>) -> bool {
    physical.facts().first_page != KeyspaceFacts::NO_PAGE
}

/// Opens the gate again however the exchange ends.
struct ClosedGate<'a>(&'a AtomicU64);

impl<'a> ClosedGate<'a> {
    fn close(gate: &'a AtomicU64) -> Self {
        gate.store(1, Ordering::SeqCst);
        Self(gate)
    }
}

impl Drop for ClosedGate<'_> {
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
    fn an_exchange_waits_until_nobody_is_inside_and_keeps_newcomers_out() {
        let epochs = Arc::new(Epochs::new(4));
        let keyspaces = Keyspaces::new(2, Arc::clone(&epochs));
        let id = |guard: &Guard<'_>, keyspace| {
            keyspaces.load(guard).unwrap().of(KeyspaceId(keyspace)).unwrap().id()
        };
        let inside = epochs.enter();
        assert_eq!(id(&inside, 0), 0);
        std::thread::scope(|scope| {
            let swap = scope.spawn(|| keyspaces.swap(KeyspaceId(0), KeyspaceId(1), nothing));
            while keyspaces.gate.0.load(Ordering::SeqCst) == 0 && !swap.is_finished() {
                std::thread::yield_now();
            }
            for _ in 0..1000 {
                std::thread::yield_now();
                assert!(!swap.is_finished(), "somebody inside works with the old names");
                assert!(keyspaces.load(&epochs.enter()).is_err(), "the gate is closed");
            }
            drop(inside);
            swap.join().unwrap().unwrap();
        });
        assert_eq!((id(&epochs.enter(), 0), id(&epochs.enter(), 1)), (1, 0));
    }

    #[test]
    fn a_cleared_keyspace_has_a_space_that_never_was() {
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
        // A key may go before the one who brought it has counted it.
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
