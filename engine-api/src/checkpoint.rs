//! Online backup.

use crate::entry::Sequence;
use crate::error::Error;
use crate::op::Op;

/// The contents of a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckpointInfo {
    /// The last write in the checkpoint, if the engine numbers writes.
    pub sequence: Option<Sequence>,
    /// The size of its files, including those shared by links.
    pub bytes: u64,
    /// The bytes that had to be written for it.
    pub written_bytes: u64,
    /// The number of its files.
    pub files: usize,
}

/// Online backup to a directory of the engine's file system.
///
/// A checkpoint is restored by opening it: its directory is one that the engine's `open` accepts.
pub trait Checkpoint: Send + Sync {
    /// Writes a consistent, complete copy of the engine into `directory`, which must be absent or
    /// empty. Writers go on meanwhile. On completion the copy is on the device.
    ///
    /// # Errors
    /// `InvalidArgument` if the directory is in use, `OutOfSpace`, `Io`, `Poisoned`. `open` refuses
    /// an unfinished checkpoint.
    fn checkpoint<'a>(&'a self, directory: &'a str) -> Op<'a, CheckpointInfo>;

    /// Like [`checkpoint`](Self::checkpoint), based on an earlier checkpoint in the directory
    /// `base`. Files that are the same in both are linked if the engine and the file system support
    /// it, so only new files are written. Use it for checkpoints on another device, where the
    /// engine's own files cannot be linked. Each of the two can be opened, changed and removed
    /// without effect on the other.
    ///
    /// # Errors
    /// As [`checkpoint`](Self::checkpoint). Files in `base` that cannot be shared are not an error.
    fn checkpoint_upon<'a>(&'a self, base: &'a str, directory: &'a str) -> Op<'a, CheckpointInfo>;

    /// Whether the engine has [`flush`](Self::flush).
    fn can_flush(&self) -> bool {
        false
    }

    /// Makes all earlier writes durable in the engine's own directory, also those that are not
    /// logged. So a bulk load need not write its data twice.
    ///
    /// # Errors
    /// `Unsupported`, `OutOfSpace`, `Io`, `Poisoned`.
    fn flush(&self) -> Op<'_, ()> {
        Op::err(Error::unsupported("flush", "this engine keeps only what is logged"))
    }
}
