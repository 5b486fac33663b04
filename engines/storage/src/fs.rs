//! [`Fs`] and [`File`]: the file system interface of the engines.
//!
//! Data operations ([`File::read_at`], [`File::write_at`], [`File::sync_data`], ...) return an
//! [`Op`] and never block the caller. The backend owns their buffers while they are in flight. An
//! operation can be dropped at any point; it then may or may not take effect. Namespace operations
//! (open, rename, list, ...) block and are for opening, closing and maintenance jobs.
//!
//! Paths are UTF-8 with `/` between components. A relative path depends on the current working
//! directory, so make a path [absolute](Fs::absolute) before storing it.

use std::ops::Deref;
use std::os::fd::AsRawFd;
use std::sync::Arc;

use ferrokit_engine::{Error, Op, Result};

use crate::pmem::{DirectAccess, Pmem};

/// How a file is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum OpenMode {
    /// An existing file, for reading.
    Read,
    /// An existing file, for reading and writing.
    ReadWrite,
    /// A new file, for reading and writing; an existing one is an error.
    CreateNew,
    /// A file for reading and writing, created if absent, its content kept otherwise.
    OpenOrCreate,
}

/// One name in a directory.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// The name, without the directory.
    pub name: String,
    /// Whether it is a directory.
    pub is_dir: bool,
    /// The length of the file; 0 for a directory.
    pub bytes: u64,
}

/// A lock on a directory, released when dropped.
pub trait DirLock: Send + Sync {}

/// Read-only mapped bytes of a file.
pub trait Mapping: Deref<Target = [u8]> + Send + Sync {
    /// Advises the kernel that reads will be small and random, so that it does not read ahead.
    fn expect_random_reads(&self) {}
}

/// A copy in place of a mapping. It does not show later writes to the file.
impl Mapping for Vec<u8> {}

/// A range of a file, mapped for writing. Bytes written to it have reached the operating system.
pub trait WriteMapping: Send {
    /// Returns the file offset at which the mapping ends.
    fn end(&self) -> u64;

    /// Writes `data` at file offset `offset`, as far as it fits the mapping. Returns the number of
    /// bytes written.
    ///
    /// # Errors
    /// Those of [`File::write_at`], on a simulated machine. On a real one, a device that fails here
    /// ends the process.
    fn write(&mut self, offset: u64, data: &[u8]) -> Result<usize>;
}

/// Identifies one boot of the operating system. All zeros if unknown.
///
/// Log recovery uses it to report the likely cause of a torn tail. It does not prove corruption: a
/// write that the device refused can leave a gap without a reboot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BootId(pub [u8; 16]);

impl BootId {
    /// Returns whether the system reported a boot id.
    pub fn is_known(&self) -> bool {
        self.0 != [0; 16]
    }
}

/// A file system.
pub trait Fs: Send + Sync {
    /// Returns the backend's name: `uring`, `threads` or `sim`.
    fn backend(&self) -> &'static str;

    /// Returns whether `std::fs` reaches the same files.
    fn is_of_this_machine(&self) -> bool {
        matches!(self.backend(), "uring" | "threads")
    }

    /// Returns the id of the current boot.
    fn boot_id(&self) -> BootId {
        BootId::default()
    }

    /// Returns whether this is a view that keeps no change. An engine may then leave out all that
    /// prepares for writes.
    fn is_read_only(&self) -> bool {
        false
    }

    /// Returns whether all that is written to a new file takes memory of this process.
    fn keeps_new_files_in_memory(&self) -> bool {
        false
    }

    /// The bytes that this process may still write on the device of `path`; `None` if that is not
    /// known. It is a hint: a quota or another process may leave fewer.
    fn free_bytes(&self, _path: &str) -> Option<u64> {
        None
    }

    /// The size of the device of `path`; `None` if that is not known.
    fn device_bytes(&self, _path: &str) -> Option<u64> {
        None
    }

    /// Returns `path` in a form that does not depend on the working directory. Use it for paths
    /// that are stored for later, such as the directory of an engine or a checkpoint. A backend
    /// without a working directory returns `path` unchanged.
    ///
    /// # Errors
    /// `InvalidArgument` if the working directory's name is not UTF-8, `Io` if there is none any
    /// more.
    fn absolute(&self, path: &str) -> Result<String> {
        Ok(path.to_owned())
    }

    /// Opens a file.
    ///
    /// # Errors
    /// `NotFound`, `Io`, `OutOfSpace`.
    fn open(&self, path: &str, mode: OpenMode) -> Result<Arc<dyn File>>;

    /// Creates a file, as [`OpenMode::CreateNew`] does, with the owner, group and mode of the file
    /// `like`, as far as the process may set them. Its permissions are never wider than those of
    /// `like`.
    ///
    /// # Errors
    /// `NotFound` if `like` does not exist; those of [`open`](Self::open).
    fn create_like(&self, path: &str, like: &str) -> Result<Arc<dyn File>>;

    /// Creates a directory and its parents, durably; existing ones are not an error.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    fn create_dir_all(&self, path: &str) -> Result<()>;

    /// Returns the names in a directory, sorted. The directory `lost+found` of a real file system is
    /// left out, so a fresh volume is empty.
    ///
    /// # Errors
    /// `NotFound`, `Io`.
    fn list(&self, path: &str) -> Result<Vec<DirEntry>>;

    /// Returns whether a file or directory of that name exists.
    ///
    /// # Errors
    /// `Io`.
    fn exists(&self, path: &str) -> Result<bool>;

    /// Renames a file, replacing an existing one atomically. Durable after
    /// [`sync_dir`](Self::sync_dir) of the directory.
    ///
    /// # Errors
    /// `NotFound`, `Io`.
    fn rename(&self, from: &str, to: &str) -> Result<()>;

    /// Gives an existing file a second name; `Unsupported` where the file system has no links.
    ///
    /// # Errors
    /// `NotFound`, `Unsupported`, `Io`.
    fn hard_link(&self, from: &str, to: &str) -> Result<()>;

    /// Removes a file; its bytes live on until the last handle is dropped.
    ///
    /// # Errors
    /// `NotFound`, `Io`.
    fn remove_file(&self, path: &str) -> Result<()>;

    /// Removes a directory and everything in it; an absent one is not an error.
    ///
    /// # Errors
    /// `Io`.
    fn remove_dir_all(&self, path: &str) -> Result<()>;

    /// Makes the names in a directory durable.
    ///
    /// # Errors
    /// `NotFound`, `Io`.
    fn sync_dir(&self, path: &str) -> Result<()>;

    /// Locks a directory exclusively, across processes; never waits.
    ///
    /// # Errors
    /// `Locked` if it is locked elsewhere, `Io`.
    fn lock_dir(&self, path: &str) -> Result<Box<dyn DirLock>>;

    /// Locks a directory for reading, across processes; never waits and writes nothing. Any number
    /// of these locks may exist together, but none beside that of [`lock_dir`](Self::lock_dir).
    ///
    /// # Errors
    /// `Locked` if it is locked exclusively, `NotFound`, `Io`; `Unsupported` by default.
    fn lock_dir_shared(&self, path: &str) -> Result<Box<dyn DirLock>> {
        let message = "the file system has no locks for readers";
        Err(Error::unsupported("fs.lock_dir", message).with_file(path))
    }

    /// Gives the calling thread its own I/O queue, if the backend supports that. The thread then
    /// completes its operations itself (see [`ThreadIo`]). Only a server's worker threads need
    /// this.
    ///
    /// # Errors
    /// `InvalidArgument` if the thread is already registered, `Io`, `Unsupported` if the system
    /// refuses a resource for the queue.
    fn register_thread(&self) -> Result<Option<Box<dyn ThreadIo>>> {
        Ok(None)
    }
}

/// A per-thread I/O queue. It cannot move to another thread.
///
/// Its descriptor is readable when there are completions. The thread's runtime must then call
/// [`drive`](Self::drive), and also after starting operations that no task polls yet. Dropping the
/// queue waits for the operations in flight.
pub trait ThreadIo: AsRawFd {
    /// Submits queued operations, reaps completions and wakes their futures. Returns the number of
    /// completed operations. Never waits.
    fn drive(&self) -> usize;
}

/// An open file.
pub trait File: Send + Sync {
    /// Returns the path that the file was opened with, for messages.
    fn path(&self) -> &str;

    /// Reads exactly `len` bytes from `offset`.
    ///
    /// # Errors
    /// `Io` (source `UnexpectedEof` if the file ends before that).
    fn read_at(&self, offset: u64, len: usize) -> Op<'static, Vec<u8>>;

    /// As [`read_at`](Self::read_at), for a random read in far more data than the system can cache.
    /// The backend may bypass the page cache, which takes less CPU time than a miss in it.
    ///
    /// # Errors
    /// As [`read_at`](Self::read_at).
    fn read_direct(&self, offset: u64, len: usize) -> Op<'static, Vec<u8>> {
        self.read_at(offset, len)
    }

    /// Reads exactly `len` bytes from `offset`, blocking the calling thread. Use it only if the
    /// thread has no other work ([`may_block`](ferrokit_engine::may_block)).
    ///
    /// # Errors
    /// As [`read_at`](Self::read_at).
    fn read_now(&self, offset: u64, len: usize) -> Result<Vec<u8>> {
        self.read_at(offset, len).wait()
    }

    /// Writes all of `data` at `offset`, extending the file where needed, and gives the buffer
    /// back. Short writes are completed by the backend.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`. Any prefix, or any part in pieces, may have been written.
    fn write_at(&self, offset: u64, data: Vec<u8>) -> Op<'static, Vec<u8>>;

    /// Writes all of `data` at `offset` on the calling thread, which blocks only for the copy into
    /// the page cache. Use it for short writes that are not worth waking another thread.
    ///
    /// # Errors
    /// As [`write_at`](Self::write_at).
    fn write_now(&self, offset: u64, data: Vec<u8>) -> Result<Vec<u8>> {
        self.write_at(offset, data).wait()
    }

    /// As [`write_now`](Self::write_now), from a borrowed buffer.
    ///
    /// # Errors
    /// As [`write_at`](Self::write_at).
    fn write_from(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.write_now(offset, data.to_vec()).map(drop)
    }

    /// As [`write_from`](Self::write_from), for a long write that nobody is going to read soon. The
    /// backend may bypass the page cache, and then blocks until the device has taken the bytes. They
    /// still need a sync.
    ///
    /// # Errors
    /// As [`write_at`](Self::write_at).
    fn write_direct(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.write_from(offset, data)
    }

    /// Maps a range starting at `offset`, so that short writes become memory copies. The range must
    /// be allocated, and the file must keep its length and allocation while it is mapped. The call
    /// costs some page faults, or a device read if the range has old content. Returns `None` if the
    /// system cannot guarantee a page for every such write.
    ///
    /// # Errors
    /// `Io`, also if the file ends at or before `offset`.
    fn map_for_writing(&self, offset: u64) -> Result<Option<Box<dyn WriteMapping>>> {
        let _unused = offset;
        Ok(None)
    }

    /// Maps the file as persistent memory that may grow to `bytes`. Returns `None` if the file does
    /// not allow this access.
    ///
    /// # Errors
    /// `Io`, `InvalidArgument` for an impossible length, `Locked` for a device that is in use.
    fn map_persistent(&self, bytes: u64, access: DirectAccess) -> Result<Option<Arc<dyn Pmem>>> {
        let _unused = (bytes, access);
        Ok(None)
    }

    /// Starts the writeback of a range, which the kernel may otherwise delay for half a minute.
    /// Gives no durability guarantee. May block if the device is busy.
    fn begin_writeback(&self, offset: u64, len: u64) {
        let _unused = (offset, len);
    }

    /// Starts prefetching a range that will be read soon. May block if the device is busy.
    fn begin_read(&self, offset: u64, len: u64) {
        let _unused = (offset, len);
    }

    /// Turns read-ahead off, for callers that read at random or choose their own read sizes.
    fn expect_random_reads(&self) {}

    /// Makes the bytes written durable, and the metadata needed to read them back.
    ///
    /// # Errors
    /// `Io`. The bytes may be lost; a second call proves nothing about them.
    fn sync_data(&self) -> Op<'static, ()>;

    /// As [`sync_data`](Self::sync_data), but blocks the calling thread.
    ///
    /// # Errors
    /// As [`sync_data`](Self::sync_data).
    fn sync_data_now(&self) -> Result<()> {
        self.sync_data().wait()
    }

    /// Makes bytes and all metadata durable.
    ///
    /// # Errors
    /// As [`sync_data`](Self::sync_data).
    fn sync_all(&self) -> Op<'static, ()>;

    /// Returns the length in bytes.
    ///
    /// # Errors
    /// `Io`.
    fn len(&self) -> Result<u64>;

    /// Returns a number that the file keeps when it is renamed or the system restarts, and that a
    /// copy of it does not share. It is 0 if the file system has none.
    ///
    /// # Errors
    /// `Io`.
    fn identity(&self) -> Result<u64> {
        Ok(0)
    }

    /// Returns whether the file has no bytes.
    ///
    /// # Errors
    /// `Io`.
    fn is_empty(&self) -> Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Truncates the file, or extends it with zeros.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    fn set_len(&self, len: u64) -> Op<'static, ()>;

    /// Reserves space for a range, extending the file with zeros. Write the added bytes only after
    /// it has completed.
    ///
    /// # Errors
    /// `OutOfSpace`, `Io`.
    fn allocate(&self, offset: u64, len: u64) -> Op<'static, ()>;

    /// As [`allocate`](Self::allocate), but blocks the calling thread.
    ///
    /// # Errors
    /// As [`allocate`](Self::allocate).
    fn allocate_now(&self, offset: u64, len: u64) -> Result<()> {
        self.allocate(offset, len).wait()
    }

    /// Gives a range's space back; it reads as zeros. `Unsupported` where the file system cannot.
    ///
    /// # Errors
    /// `Unsupported`, `Io`.
    fn punch_hole(&self, offset: u64, len: u64) -> Op<'static, ()>;

    /// Maps a range that lies within the file, read-only. The file must not be truncated while it
    /// is mapped. Later writes to the file may or may not be visible in the mapping. A device that
    /// fails under a mapping ends the process: a caller that must survive that reads with
    /// [`read_at`](Self::read_at).
    ///
    /// # Errors
    /// `InvalidArgument` beyond the end, `Io`.
    fn map(&self, offset: u64, len: usize) -> Result<Box<dyn Mapping>>;
}
