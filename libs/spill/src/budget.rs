//! The limit that arrays share, and their accounts.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

/// A limit of memory, and a directory for what exceeds it. Clones share the accounts.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Accounts>);

#[derive(Debug)]
struct Accounts {
    limit: AtomicUsize,
    directory: Option<PathBuf>,
    in_memory: AtomicUsize,
    in_files: AtomicUsize,
    total: OnceLock<Total>,
}

/// The memory of the budgets that have [joined](Budget::join) it. Clones share the accounts.
#[derive(Clone, Debug, Default)]
pub struct Total(Arc<Sums>);

#[derive(Debug, Default)]
struct Sums {
    in_memory: AtomicUsize,
    /// The budgets that have anything in memory.
    users: AtomicUsize,
}

impl Total {
    fn follow(&self, before: usize, after: usize) {
        self.0.in_memory.fetch_add(after.wrapping_sub(before), Relaxed);
        if before == 0 || after == 0 {
            self.0
                .users
                .fetch_add(usize::from(after > 0).wrapping_sub((before > 0).into()), Relaxed);
        }
    }
}

impl Budget {
    /// A budget of `limit` bytes. The directory is made when the first file needs it. Without one,
    /// arrays stay in memory, also beyond the limit.
    pub fn new(limit: usize, directory: Option<PathBuf>) -> Self {
        Self(Arc::new(Accounts {
            limit: AtomicUsize::new(limit),
            directory,
            in_memory: AtomicUsize::new(0),
            in_files: AtomicUsize::new(0),
            total: OnceLock::new(),
        }))
    }

    /// A budget that only counts.
    pub fn unlimited() -> Self {
        Self::new(usize::MAX, None)
    }

    /// Makes the limit hold for all budgets of `total` together. Each may still have an equal part of
    /// it, and those with more are then [exceeded](Self::is_exceeded). Call it before the first charge.
    pub fn join(&self, total: &Total) {
        self.0.total.get_or_init(|| total.clone());
    }

    /// The bytes that may be in memory.
    pub fn limit(&self) -> usize {
        self.0.limit.load(Relaxed)
    }

    /// Changes the limit. An array follows when it next grows, or at [`crate::Array::rebalance`].
    pub fn set_limit(&self, limit: usize) {
        self.0.limit.store(limit, Relaxed);
    }

    /// Where the files are.
    pub fn directory(&self) -> Option<&Path> {
        self.0.directory.as_deref()
    }

    /// The bytes of all charges, and of all arrays in memory.
    pub fn in_memory(&self) -> usize {
        self.0.in_memory.load(Relaxed)
    }

    /// The bytes of all arrays in files.
    pub fn in_files(&self) -> usize {
        self.0.in_files.load(Relaxed)
    }

    /// Whether `bytes` more in memory would be within the limit.
    pub fn has_room_for(&self, bytes: usize) -> bool {
        let own = self.in_memory();
        let Some(Total(sums)) = self.0.total.get() else {
            return own.saturating_add(bytes) <= self.limit();
        };
        let users = sums.users.load(Relaxed).saturating_add((own == 0).into()).max(1);
        sums.in_memory.load(Relaxed).saturating_add(bytes) <= self.limit()
            || own.saturating_add(bytes) <= self.limit() / users
    }

    /// Whether more is in memory than the limit allows.
    pub fn is_exceeded(&self) -> bool {
        !self.has_room_for(0)
    }

    /// Counts memory that is not in an array, until the charge is dropped. It is never refused,
    /// but leaves less room for arrays.
    pub fn charge(&self, bytes: usize) -> Charge {
        let mut charge = Charge { budget: self.clone(), place: Place::Memory, bytes: 0 };
        charge.set(bytes);
        charge
    }

    fn account(&self, place: Place) -> &AtomicUsize {
        match place {
            Place::Memory => &self.0.in_memory,
            Place::File => &self.0.in_files,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Memory,
    File,
}

/// Bytes that count against a [`Budget`] for as long as this lives.
#[derive(Debug)]
pub struct Charge {
    budget: Budget,
    place: Place,
    bytes: usize,
}

impl Charge {
    /// The bytes that are counted.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts `bytes` in place of what was counted so far.
    pub fn set(&mut self, bytes: usize) {
        if bytes == self.bytes {
            return;
        }
        let change = bytes.wrapping_sub(self.bytes);
        let before = self.budget.account(self.place).fetch_add(change, Relaxed);
        if let Some(total) = self.budget.0.total.get().filter(|_| self.place == Place::Memory) {
            total.follow(before, before.wrapping_add(change));
        }
        self.bytes = bytes;
    }

    /// The budget that it counts against.
    pub fn budget(&self) -> &Budget {
        &self.budget
    }

    pub(crate) fn place(&self) -> Place {
        self.place
    }

    pub(crate) fn move_to(&mut self, place: Place, bytes: usize) {
        self.set(0);
        self.place = place;
        self.set(bytes);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_budgets_share_their_limit_and_each_can_get_an_equal_part() {
        let total = Total::default();
        let [first, second] = [(); 2].map(|()| Budget::new(100, None));
        first.join(&total);
        second.join(&total);
        assert!(first.has_room_for(100));
        let of_first = first.charge(90);
        assert!(second.has_room_for(50) && !second.has_room_for(51));
        let _of_second = second.charge(50);
        assert!(first.is_exceeded() && !second.is_exceeded());
        drop(of_first);
        assert!(second.has_room_for(50) && !second.has_room_for(51));
    }
}
