//! [`DurableCore`]: the log, directory lock and lifecycle state that all durable engines need.
//!
//! An engine locks its directory, opens its [`Log`] and replays it into its own structures. Then it
//! builds a core from the lock and the log. The core handles the tasks common to all durable
//! engines:
//!
//! | question | answered by |
//! |---|---|
//! | Does a write enter the log? | [`logs`](DurableCore::logs) |
//! | What must a reader of a key wait for? | [`pending`](DurableCore::pending) |
//! | May an operation complete? | [`when_durable`](DurableCore::when_durable), [`answer`](DurableCore::answer) |
//! | Does the engine take operations? | [`check_open`](DurableCore::check_open), [`check_healthy`](DurableCore::check_healthy) |
//! | Can a waiting operation continue? | [`progress`](DurableCore::progress) |
//! | How does the engine close? | [`begin_close`](DurableCore::begin_close), [`finish_close`](DurableCore::finish_close) |
//!
//! Records, data structures and maintenance jobs are the engine's own.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use ferrokit_engine::{CommitTicket, Completion, Durability, Error, ErrorKind, Op, Result};
use ferrokit_primitives::lock;

use crate::fs::DirLock;
use crate::log::{Appended, Log, SHARED_BYTES_MIN};
use crate::notify::Notify;
use crate::pending_commits::PendingCommits;

/// The effect of a write on disk usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpaceEffect {
    /// The write may use more space, so a full device refuses it.
    Takes,
    /// The write eventually frees space, as a delete does. On a full device it may use the
    /// [reserve](Log::reserve).
    Frees,
}

const OPEN: u8 = 0;
const CLOSING: u8 = 1;
const CLOSED: u8 = 2;

/// The state common to all durable engines. See the [module](self).
pub struct DurableCore {
    log: Arc<Log>,
    pending: PendingCommits,
    readers: Arc<LogReaders>,
    progress: Notify,
    /// `OPEN`, `CLOSING` or `CLOSED`.
    phase: AtomicU8,
    /// The first failure of the engine's own files. No write may become durable after it.
    poison: OnceLock<Error>,
    /// Released after the log, so that the log is idle when another process opens the directory.
    directory_lock: Mutex<Option<Box<dyn DirLock>>>,
}

/// Counts the readers that need every write to be logged.
#[derive(Default)]
struct LogReaders {
    all: AtomicU64,
    feeds: AtomicU64,
    /// The feeds that cannot report edits.
    whole_value_feeds: AtomicU64,
}

/// A guard that makes every write enter the log, whatever its durability.
pub struct EveryWriteLogged(Arc<LogReaders>);

impl Drop for EveryWriteLogged {
    fn drop(&mut self) {
        self.0.all.fetch_sub(1, Ordering::SeqCst);
    }
}

/// A guard that makes every write enter the log, including the removal of expired entries.
pub struct OpenFeed {
    logged: EveryWriteLogged,
    needs_whole_values: bool,
}

impl Drop for OpenFeed {
    fn drop(&mut self) {
        let readers = &self.logged.0;
        readers.feeds.fetch_sub(1, Ordering::SeqCst);
        readers.whole_value_feeds.fetch_sub(u64::from(self.needs_whole_values), Ordering::SeqCst);
    }
}

impl DurableCore {
    /// Returns the core of an engine that has replayed `log` and has locked its directory.
    pub fn new(log: Arc<Log>, directory_lock: Box<dyn DirLock>) -> Self {
        Self {
            log,
            pending: PendingCommits::new(),
            readers: Arc::default(),
            progress: Notify::default(),
            phase: AtomicU8::new(OPEN),
            poison: OnceLock::new(),
            directory_lock: Mutex::new(Some(directory_lock)),
        }
    }

    /// Returns the log.
    #[inline]
    pub fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// Returns the tickets of recent writes, by key. A writer notes its ticket before the write is
    /// visible.
    #[inline]
    pub fn pending(&self) -> &PendingCommits {
        &self.pending
    }

    /// [Notes](PendingCommits::note) the ticket of a write, unless the log has reached it already.
    #[inline]
    pub fn note_pending(&self, key_hash: u64, ticket: CommitTicket) {
        if !matches!(self.log.is_committed(ticket), Ok(true)) {
            self.pending.note(key_hash, ticket);
        }
    }

    /// Returns the notifier for all state changes that an operation may wait for.
    #[inline]
    pub fn progress(&self) -> &Notify {
        &self.progress
    }

    /// Waits until `look` returns a value. Calls it again after each [progress](Self::progress)
    /// notification.
    ///
    /// # Errors
    /// Those of `look`; `Poisoned`, `Closed`.
    pub async fn wait_until<T>(
        &self,
        operation: &'static str,
        mut look: impl FnMut() -> Result<Option<T>>,
    ) -> Result<T> {
        loop {
            // Take the ticket before the check, so that no later progress is missed.
            let ticket = self.progress.ticket();
            if let Some(found) = look()? {
                return Ok(found);
            }
            self.check_running(operation)?;
            self.progress.changed(ticket).await;
        }
    }

    /// Returns whether a write of this durability enters the log. The result stays valid while the
    /// caller prevents feeds from opening, by holding the engine's write lock or its epoch.
    #[inline]
    pub fn logs(&self, durability: Durability) -> bool {
        durability > Durability::Memory || self.readers.all.load(Ordering::Acquire) != 0
    }

    /// Makes every write enter the log from now on. The caller must ensure that no write is in
    /// progress.
    pub fn log_every_write(&self) -> EveryWriteLogged {
        self.readers.all.fetch_add(1, Ordering::SeqCst);
        EveryWriteLogged(Arc::clone(&self.readers))
    }

    /// As [`log_every_write`](Self::log_every_write), for a change feed, which also reports expired
    /// entries.
    pub fn open_feed(&self) -> OpenFeed {
        self.readers.whole_value_feeds.fetch_add(1, Ordering::SeqCst);
        let mut feed = self.open_delta_feed();
        feed.needs_whole_values = true;
        feed
    }

    /// As [`open_feed`](Self::open_feed), for a feed that can report edits.
    pub fn open_delta_feed(&self) -> OpenFeed {
        self.readers.feeds.fetch_add(1, Ordering::SeqCst);
        OpenFeed { logged: self.log_every_write(), needs_whole_values: false }
    }

    /// Returns whether an open feed needs each edit to be logged as a put.
    #[inline]
    pub fn logs_whole_values(&self) -> bool {
        self.readers.whole_value_feeds.load(Ordering::Acquire) != 0
    }

    /// Returns whether a change feed is open.
    #[inline]
    pub fn has_feeds(&self) -> bool {
        self.readers.feeds.load(Ordering::Acquire) != 0
    }

    /// Appends a record, gathered from parts. A refused record leaves no trace.
    ///
    /// # Errors
    /// Those of [`Log::append`].
    #[inline]
    pub fn append(
        &self,
        parts: &[&[u8]],
        durability: Durability,
        effect: SpaceEffect,
    ) -> Result<Appended> {
        self.log.append_for(Completion::Applied, parts, durability, effect)
    }

    /// Appends the bytes of `buffer` and then `rest` as one record. The log takes a long buffer
    /// over instead of copying it, and leaves an empty one, also if it refuses the record.
    ///
    /// # Errors
    /// Those of [`Log::append`].
    #[inline]
    pub fn append_buffer(
        &self,
        buffer: &mut Vec<u8>,
        rest: &[u8],
        durability: Durability,
        effect: SpaceEffect,
    ) -> Result<Appended> {
        if buffer.len() < SHARED_BYTES_MIN {
            return self.append(&[buffer, rest], durability, effect);
        }
        let owners = [Arc::new(std::mem::take(buffer))];
        let parts = [owners[0].as_slice(), rest];
        self.log.append_sharing(Completion::Applied, &parts, &owners, durability, effect)
    }

    /// Waits until the log has room for records. The result is ready at once if it already has.
    ///
    /// # Errors
    /// `OutOfSpace` on a full device unless the write frees some, `Poisoned`, `Closed`.
    #[inline]
    pub fn room(&self, effect: SpaceEffect) -> Op<'static, ()> {
        match effect {
            SpaceEffect::Takes => self.log.room(),
            SpaceEffect::Frees => self.log.room_to_free(),
        }
    }

    /// Returns `value` once the log is durable through `ticket`.
    ///
    /// # Errors
    /// Those of [`Log::committed`].
    #[inline]
    pub fn when_durable<'a, T: Send + 'a>(&self, ticket: CommitTicket, value: T) -> Op<'a, T> {
        if ticket == CommitTicket::NONE {
            return Op::ok(value);
        }
        match self.log.committed(ticket) {
            Op::Ready(Ok(())) => Op::ok(value),
            Op::Ready(Err(error)) => Op::err(error),
            pending => pending.map(|()| value),
        }
    }

    /// Completes an operation whose reads and writes `ticket` covers. `make` builds the result from
    /// the ticket that the caller still has to wait for.
    ///
    /// # Errors
    /// Those of [`Log::committed`].
    #[inline]
    pub fn answer<'a, T: Send + 'a>(
        &self,
        completion: Completion,
        ticket: CommitTicket,
        make: impl FnOnce(CommitTicket) -> T,
    ) -> Op<'a, T> {
        match completion {
            Completion::Applied => Op::ok(make(ticket)),
            Completion::Durable => self.when_durable(ticket, make(CommitTicket::NONE)),
        }
    }

    /// Checks that the engine accepts operations.
    ///
    /// # Errors
    /// `Closed`.
    #[inline]
    pub fn check_open(&self, operation: &'static str) -> Result<()> {
        if self.phase.load(Ordering::Acquire) != OPEN {
            return Err(closed(operation));
        }
        Ok(())
    }

    /// Checks that new writes can still become durable.
    ///
    /// # Errors
    /// `Poisoned`.
    #[inline]
    pub fn check_healthy(&self) -> Result<()> {
        match self.poison() {
            None => Ok(()),
            Some(poison) => Err(poison),
        }
    }

    /// Checks that a waiting operation can still make progress. It can while the engine is closing.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`.
    pub fn check_running(&self, operation: &'static str) -> Result<()> {
        self.check_healthy()?;
        if self.phase.load(Ordering::Acquire) == CLOSED {
            return Err(closed(operation));
        }
        Ok(())
    }

    /// Returns the failure after which nothing may become durable any more, if there was one.
    #[inline]
    pub fn poison(&self) -> Option<Error> {
        self.poison.get().cloned().or_else(|| self.log.poison())
    }

    /// Stops all writing after a failure of the engine's own files, whose content on the device is
    /// now unknown. Returns the first such failure.
    pub fn set_poison(&self, error: Error) -> Error {
        let poison = self.poison.get_or_init(|| error.into_poison()).clone();
        self.progress.notify();
        poison
    }

    /// Refuses operations from now on.
    pub fn begin_close(&self) {
        // If an earlier close was cancelled, resume from its phase.
        let _ = self.phase.compare_exchange(OPEN, CLOSING, Ordering::AcqRel, Ordering::Acquire);
        self.progress.notify();
    }

    /// Returns whether operations are refused.
    #[inline]
    pub fn is_closing(&self) -> bool {
        self.phase.load(Ordering::Acquire) != OPEN
    }

    /// Returns whether the engine's jobs have ended, so that nothing changes any more.
    pub fn is_closed(&self) -> bool {
        self.phase.load(Ordering::Acquire) == CLOSED
    }

    /// Syncs the rest of the log and unlocks the directory. The engine's jobs must have ended.
    /// Calling it again is safe, for example if it is unknown whether an earlier call finished.
    ///
    /// # Errors
    /// Those of [`Log::close`]. The directory is free in any case.
    pub async fn finish_close(&self) -> Result<()> {
        self.phase.store(CLOSED, Ordering::Release);
        self.progress.notify();
        if lock(&self.directory_lock).is_none() {
            return Ok(());
        }
        let closed = self.log.close().await;
        self.release_directory();
        closed
    }

    /// Unlocks the directory without closing the log, as when the engine is dropped. The log's jobs
    /// end first, because another process may own the files from then on.
    pub fn release_directory(&self) {
        self.log.stop_writing();
        *lock(&self.directory_lock) = None;
    }
}

impl std::fmt::Debug for DurableCore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DurableCore")
            .field("log", &self.log)
            .field("is_closing", &self.is_closing())
            .finish_non_exhaustive()
    }
}

#[cold]
fn closed(operation: &'static str) -> Error {
    Error::new(ErrorKind::Closed, operation, "the engine was closed")
}
