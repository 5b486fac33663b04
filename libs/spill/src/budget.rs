//! The limit that arrays share, and their accounts.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// A limit of memory, and a directory for what exceeds it. Clones share the accounts.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Accounts>);

#[derive(Debug)]
struct Accounts {
    limit: AtomicUsize,
    directory: Option<PathBuf>,
    in_memory: AtomicUsize,
    in_files: AtomicUsize,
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
        }))
    }

    /// A budget that only counts.
    pub fn unlimited() -> Self {
        Self::new(usize::MAX, None)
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
        self.in_memory().saturating_add(bytes) <= self.limit()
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
        let account = self.budget.account(self.place);
        if bytes > self.bytes {
            account.fetch_add(bytes - self.bytes, Relaxed);
        } else if bytes < self.bytes {
            account.fetch_sub(self.bytes - bytes, Relaxed);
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
