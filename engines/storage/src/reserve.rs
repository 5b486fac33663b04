//! [`Reserve`]: space set aside on the device, so that a full one can be emptied.
//!
//! Deleting data takes space first: for a log record, a new manifest, or a table without the
//! deleted entries. So a store holds a file without content whose blocks are allocated. Work that
//! frees space may shrink the file and use its blocks. Other writes are refused until the file has
//! its goal size again: until the reserve is *whole*.
//!
//! A crash at any point is harmless, since any length of the file is valid. Its name becomes
//! durable when the log is opened, which syncs the directory.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_primitives::lock;

use crate::atomic_file::join;
use crate::fs::{File, Fs, OpenMode};

/// The name of the file in its directory.
const FILE_NAME: &str = "reserve";

/// The least that a store sets aside.
pub const RESERVE_BYTES_MIN: u64 = 16 << 10;

/// Into how many parts the reserve is divided when it is given back.
const PARTS: u64 = 4;

/// Shrinking writes leave one part in so many of the reserve to deletes.
const PARTS_FOR_DELETES: u64 = 4;

/// Space set aside. See the [module](self).
pub struct Reserve {
    fs: Arc<dyn Fs>,
    directory: String,
    goal_bytes: AtomicU64,
    /// The bytes that log records of deletes leave to the engine.
    kept_bytes: AtomicU64,
    /// False while the device counts as full.
    is_whole: AtomicBool,
    /// The number of [`ReserveLoan`]s.
    loans: AtomicU64,
    held: Mutex<Held>,
}

/// Keeps the reserve from growing until it is dropped. See [`Reserve::lend`].
#[derive(Debug)]
pub struct ReserveLoan(Arc<Reserve>);

impl Drop for ReserveLoan {
    fn drop(&mut self) {
        self.0.loans.fetch_sub(1, Ordering::SeqCst);
    }
}

struct Held {
    /// `None` if the device had no space for even an empty file.
    file: Option<Arc<dyn File>>,
    bytes: u64,
}

impl Reserve {
    /// Opens the reserve in an existing directory. A full device is not an error: the reserve is
    /// then not [whole](Self::is_whole). Blocks.
    ///
    /// # Errors
    /// `Io`.
    pub fn open(fs: &Arc<dyn Fs>, directory: &str) -> Result<Arc<Self>> {
        let reserve = Self {
            fs: Arc::clone(fs),
            directory: directory.to_owned(),
            goal_bytes: AtomicU64::new(RESERVE_BYTES_MIN),
            kept_bytes: AtomicU64::new(0),
            is_whole: AtomicBool::new(true),
            loans: AtomicU64::new(0),
            held: Mutex::new(Held { file: None, bytes: 0 }),
        };
        if let Some(file) = reserve.open_file()? {
            let bytes = file.len()?;
            reserve.goal_bytes.store(bytes.max(RESERVE_BYTES_MIN), Ordering::Relaxed);
            *lock(&reserve.held) = Held { file: Some(file), bytes };
        }
        reserve.refill();
        Ok(Arc::new(reserve))
    }

    fn open_file(&self) -> Result<Option<Arc<dyn File>>> {
        match self.fs.open(&join(&self.directory, FILE_NAME), OpenMode::OpenOrCreate) {
            Err(error) if error.kind() == ErrorKind::OutOfSpace => Ok(None),
            opened => opened.map(Some),
        }
    }

    /// Sets how much is to be set aside, at least [`RESERVE_BYTES_MIN`]. The next
    /// [`refill`](Self::refill) allocates it.
    pub fn set_goal(&self, bytes: u64) {
        self.goal_bytes.store(bytes.max(RESERVE_BYTES_MIN), Ordering::Relaxed);
    }

    /// As [`set_goal`](Self::set_goal), if that is more than before.
    pub fn raise_goal(&self, bytes: u64) {
        self.goal_bytes.fetch_max(bytes, Ordering::Relaxed);
    }

    /// Keeps `bytes` of the reserve for the engine's own work, such as a checkpoint. Log records of
    /// deletes may use the rest.
    pub fn keep_for_engine(&self, bytes: u64) {
        self.kept_bytes.store(bytes, Ordering::Relaxed);
    }

    /// How much is to be set aside.
    pub fn goal_bytes(&self) -> u64 {
        self.goal_bytes.load(Ordering::Relaxed)
    }

    /// The free bytes of the device, if they are known. Blocks.
    pub fn free_bytes(&self) -> Option<u64> {
        self.fs.free_bytes(&self.directory)
    }

    /// Whether the reserve and the free space of the device together have so many bytes. `true` if
    /// the free space is not known. Blocks.
    pub fn has_with_free(&self, bytes: u64) -> bool {
        let held = lock(&self.held);
        let missing = bytes.saturating_sub(held.bytes);
        missing == 0 || self.free_bytes().is_none_or(|free| free >= missing)
    }

    /// Whether the log may take `bytes` on a full device, and still leaves the engine
    /// [its part](Self::keep_for_engine). Blocks.
    pub(crate) fn has_for_records(&self, bytes: u64) -> bool {
        self.has_with_free(self.kept_bytes.load(Ordering::Relaxed).saturating_add(bytes))
    }

    /// Whether [shrinking](mod@ferrokit_engine::shrinking) writes may use the reserve. They may take
    /// much more space than a delete before they free any, so they stop earlier. Blocks.
    pub(crate) fn has_for_shrinking(&self) -> bool {
        let kept = self.kept_bytes.load(Ordering::Relaxed);
        self.has_with_free(kept.max(self.goal_bytes() / PARTS_FOR_DELETES))
    }

    /// The bytes that work which frees space can use: those of the reserve and the free ones of the
    /// device. `None` if the free space is not known. Blocks.
    pub fn usable_bytes(&self) -> Option<u64> {
        let held = lock(&self.held);
        self.free_bytes().map(|free| free.saturating_add(held.bytes))
    }

    /// Gives back what the reserve has beyond its goal. Blocks.
    pub(crate) fn shrink(&self) {
        let mut held = lock(&self.held);
        let bytes = held.bytes.min(self.goal_bytes());
        if let Err(error) = self.resize(&mut held, bytes) {
            tracing::debug!(%error, "the reserve of space could not shrink");
        }
    }

    /// Whether the reserve has its size. If not, the device counts as full, and writes that free no
    /// space must be refused.
    #[inline]
    pub fn is_whole(&self) -> bool {
        self.is_whole.load(Ordering::Acquire)
    }

    /// Records that a write found the device full. Other writes are refused until a
    /// [`refill`](Self::refill) succeeds.
    pub(crate) fn note_full(&self) {
        self.is_whole.store(false, Ordering::Release);
    }

    /// Resizes the reserve to its goal, and returns whether that succeeded. Blocks.
    pub fn refill(&self) -> bool {
        self.refill_after(|| false)
    }

    /// As [`refill`](Self::refill), but calls `make_room` before the device counts as full.
    /// `make_room` returns whether it freed any space.
    pub(crate) fn refill_after(&self, mut make_room: impl FnMut() -> bool) -> bool {
        let mut held = lock(&self.held);
        if self.loans.load(Ordering::SeqCst) > 0 && held.bytes < self.goal_bytes() {
            return false;
        }
        let filled = loop {
            match self.resize(&mut held, self.goal_bytes()) {
                Err(error) if error.kind() == ErrorKind::OutOfSpace && make_room() => {}
                filled => break filled,
            }
        };
        if let Err(error) = &filled {
            tracing::debug!(%error, "the reserve of space is not whole");
        }
        // Other failures do not show that the device is full.
        let is_full = filled.as_ref().is_err_and(|error| error.kind() == ErrorKind::OutOfSpace);
        self.is_whole.store(!is_full, Ordering::Release);
        filled.is_ok()
    }

    fn resize(&self, held: &mut Held, goal: u64) -> Result<()> {
        if held.bytes == goal {
            return Ok(());
        }
        if held.file.is_none() {
            held.file = self.open_file()?;
        }
        let Some(file) = &held.file else { return Err(device_is_full("reserve")) };
        if goal < held.bytes {
            file.set_len(goal).wait()?;
        } else {
            // An allocation that fails takes all free space for a moment. Deletes would find none.
            if !self.is_whole() && self.free_bytes().is_some_and(|free| free < goal - held.bytes) {
                return Err(device_is_full("reserve"));
            }
            if let Err(error) = file.allocate(held.bytes, goal - held.bytes).wait() {
                // Give back the blocks that the failed allocation took.
                file.set_len(held.bytes).wait()?;
                return Err(error);
            }
            // The reserve is needed most after a restart on a full device.
            file.sync_all().wait()?;
        }
        held.bytes = goal;
        Ok(())
    }

    /// Gives at least `bytes` back to the device, if there are so many, for work that frees space.
    /// Returns whether the reserve had any. Blocks.
    pub fn release(&self, bytes: u64) -> bool {
        self.release_down_to(0, bytes)
    }

    /// Gives a part of the reserve back to the device, for work of several steps. No
    /// [`refill`](Self::refill) takes that space while the loan exists. `None` if the reserve is
    /// empty. Blocks.
    pub fn lend(self: &Arc<Self>) -> Option<ReserveLoan> {
        self.loans.fetch_add(1, Ordering::SeqCst);
        let loan = ReserveLoan(Arc::clone(self));
        self.release(0).then_some(loan)
    }

    fn release_down_to(&self, kept: u64, bytes: u64) -> bool {
        let mut held = lock(&self.held);
        if held.bytes <= kept {
            return false;
        }
        self.is_whole.store(false, Ordering::Release);
        let part = bytes.max(self.goal_bytes().div_ceil(PARTS));
        let left = held.bytes.saturating_sub(part).max(kept);
        let released = self.resize(&mut held, left);
        if let Err(error) = &released {
            tracing::warn!(%error, "the reserve of space cannot be used");
        }
        released.is_ok()
    }

    /// Runs work that frees space. If the work runs out of space, releases part of the reserve and
    /// runs the work again. Blocks.
    ///
    /// # Errors
    /// Those of `work`.
    pub fn with_room<T>(&self, work: impl FnMut() -> Result<T>) -> Result<T> {
        self.with_room_down_to(0, work)
    }

    /// As [`with_room`](Self::with_room), for records of the log: a part is
    /// [kept](Self::keep_for_engine).
    ///
    /// # Errors
    /// Those of `work`.
    pub(crate) fn with_room_for_records<T>(&self, work: impl FnMut() -> Result<T>) -> Result<T> {
        self.with_room_down_to(self.kept_bytes.load(Ordering::Relaxed), work)
    }

    fn with_room_down_to<T>(&self, kept: u64, mut work: impl FnMut() -> Result<T>) -> Result<T> {
        loop {
            match work() {
                Err(error) if error.kind() == ErrorKind::OutOfSpace => {
                    if !self.release_down_to(kept, 0) {
                        return Err(error);
                    }
                }
                done => return done,
            }
        }
    }
}

/// The error for a write that a full device does not take.
pub(crate) fn device_is_full(operation: &'static str) -> Error {
    let message = "the device is full; what frees space is still possible";
    Error::io(operation, io::Error::new(io::ErrorKind::StorageFull, message))
}

impl std::fmt::Debug for Reserve {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reserve").field("directory", &self.directory).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::{CrashMode, SimMachine};

    fn open(machine: &SimMachine) -> Arc<Reserve> {
        let host = machine.host();
        host.fs.create_dir_all("log").unwrap();
        Reserve::open(&host.fs, "log").unwrap()
    }

    fn write(machine: &SimMachine, name: &str, bytes: usize) -> Result<()> {
        let file = machine.host().fs.open(name, OpenMode::OpenOrCreate)?;
        file.write_at(0, vec![1; bytes]).wait().map(drop)
    }

    #[test]
    fn a_full_device_has_room_for_work_that_frees_some() {
        let machine = SimMachine::new(1);
        let reserve = open(&machine);
        assert!(reserve.is_whole());
        machine.set_capacity_bytes(machine.used_bytes());
        assert_eq!(write(&machine, "a", 4096).unwrap_err().kind(), ErrorKind::OutOfSpace);
        reserve.with_room(|| write(&machine, "a", 8192)).unwrap();
        assert!(!reserve.is_whole() && !reserve.refill(), "what it gave is in use");
        let error = reserve.with_room(|| write(&machine, "b", 64 << 10)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::OutOfSpace, "more than there is");
        for name in ["a", "b"] {
            machine.host().fs.remove_file(name).unwrap();
        }
        assert!(reserve.refill() && reserve.is_whole());
    }

    #[test]
    fn a_full_device_is_no_error_when_it_is_opened() {
        let machine = SimMachine::new(1);
        machine.set_capacity_bytes(0);
        let reserve = open(&machine);
        assert!(!reserve.is_whole() && !reserve.release(1));
        machine.set_capacity_bytes(1 << 20);
        assert!(reserve.refill() && reserve.is_whole());
    }

    #[test]
    fn lent_space_is_not_taken_back_early() {
        let reserve = open(&SimMachine::new(1));
        let loan = reserve.lend().unwrap();
        assert!(!reserve.refill() && !reserve.is_whole());
        drop(loan);
        assert!(reserve.refill() && reserve.is_whole());
    }

    #[test]
    fn its_size_outlives_a_restart() {
        let machine = SimMachine::new(1);
        let reserve = open(&machine);
        reserve.set_goal(100 << 10);
        assert!(reserve.is_whole(), "to want more is no lack");
        assert!(reserve.refill());
        drop(reserve);
        let machine = machine.crash(CrashMode::ProcessKill);
        assert_eq!(open(&machine).goal_bytes(), 100 << 10);
        assert!(machine.used_bytes() >= 100 << 10);
    }
}
