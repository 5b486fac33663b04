//! [`Log`], an engine's write-ahead log: a segmented, checksummed record log with group commit.
//!
//! Writers append to a buffer and never wait for a device. Records share *frames*, each with one
//! short header and one checksum. A frame is completed and written when a thread waits for one of
//! its records. While such writes are small and rarely synced, a job, the *mapper*, keeps the end
//! of the segment mapped where possible, and a write is a copy into the mapping.
//!
//! The *committer* does the rest. It takes the buffer, writes it with one call, syncs once for all
//! waiting writers, and wakes those that the commit covers. Other writers keep appending meanwhile
//! (group commit: DeWitt et al., SIGMOD 1984; pipelined: Johnson et al., Aether, VLDB 2010).
//!
//! The committer runs in its job or on a waiting thread. A short write costs less than two thread
//! switches, and a thread that may block can do the sync itself. Dropping an [`Op`] does not affect
//! a commit.
//!
//! # Invariants
//! - Positions are handed out in the order of [`Log::append`] and are never used twice, except
//!   those of a tail that a crash cut off. The log takes a new [`History`] then.
//! - Recovery yields a prefix of the appended records. It holds every record acknowledged as
//!   `Synced`. If only the process crashed, it also holds every record acknowledged as `Os`.
//! - A segment's final name appears only after everything before it is on the device. So only the
//!   last segment can have a torn tail, and a hole before the last segment is corruption.
//! - A reopened log continues at its end, in the same file. If intact records follow that end, the
//!   file is durably truncated before the first append, so that they can never reappear.
//! - An append assigns its record space in an allocated file, so an accepted record never lacks
//!   space later.
//! - After a failed write or sync no position advances any more.
//!
//! The bytes are described in `docs/design.md`. Lock order: a step of the committer, then the
//! committer, then trimming, then the handover (the switch to a new segment), then buffer, then
//! segments, then waiters. The first four are held across I/O, the buffer during a copy into mapped
//! pages. Planning comes after trimming, and before the buffer.

mod append;
mod buffer;
mod check;
mod commit;
mod erasure;
mod feed;
mod frame;
mod frame_writer;
mod handover;
mod header;
mod history;
mod holding;
mod prepare;
mod reader;
mod recovery;
mod scan;
mod seek;
mod segment;
mod space;
mod state;
mod store;
mod tail;
#[cfg(test)]
mod tests;
mod trim;
mod version1;
mod wait;
mod waiters;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::{
    ChangePosition, CommitTicket, Completion, Durability, Error, ErrorKind, Op, Result, Stats,
    UnixMillis, may_block,
};

pub use check::{LogCheck, LogReport};
pub use feed::{Decode, DecodeDeltas, DecodeRecord, LogDeltaFeed, LogFeed};
pub(crate) use frame_writer::SHARED_BYTES_MIN;
pub use history::{Fork, History, HistoryId};
pub use holding::{HeldLogs, holding_logs};
pub use reader::LogReader;
pub use scan::fuzz_segment;

use crate::background::JobHandle;
use crate::durable::SpaceEffect;
use crate::host::Host;
use crate::reserve::Reserve;
use append::Commit;
use state::{Effect, LogState};

const SEGMENT_BYTES_MIN: u64 = 4096;

/// How a [`Log`] is laid out and bounded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogConfig {
    /// The size of a segment file in bytes; the first ones are shorter. A record that needs more
    /// gets a segment of its own.
    pub segment_bytes: u64,
    /// How many bytes may wait for the committer before [`Log::room`] holds writers back.
    pub buffer_bytes: usize,
    /// The longest record that can be appended, in bytes.
    pub max_record_bytes: usize,
    /// How many trimmed segment files are kept for reuse.
    pub recycle_segments: usize,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            buffer_bytes: 8 << 20,
            max_record_bytes: 256 << 20,
            recycle_segments: 2,
        }
    }
}

impl LogConfig {
    fn check(&self) -> Result<()> {
        let wrong = |message: &'static str| Err(Error::invalid("log.open", message));
        if !(SEGMENT_BYTES_MIN..=1 << 40).contains(&self.segment_bytes) {
            return wrong("segment_bytes is to lie between 4 KiB and 1 TiB");
        }
        if !(1..=1 << 30).contains(&self.buffer_bytes) {
            return wrong("buffer_bytes is to lie between 1 and 1 GiB");
        }
        if !(1..=1 << 30).contains(&self.max_record_bytes) {
            return wrong("max_record_bytes is to lie between 1 and 1 GiB");
        }
        Ok(())
    }
}

/// A byte offset in the log. It grows monotonically, across segments and restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LogPosition(pub u64);

impl From<LogPosition> for ChangePosition {
    fn from(position: LogPosition) -> Self {
        Self(position.0)
    }
}

/// Where a record lies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Appended {
    /// Its first byte, or that of the log's own bytes before it.
    pub start: LogPosition,
    /// The first byte after it: the start of the next record.
    pub end: LogPosition,
}

impl Appended {
    /// Returns the ticket to await for the durability that the record was appended with.
    pub const fn ticket(&self, durability: Durability) -> CommitTicket {
        CommitTicket::at(self.end.0, durability)
    }
}

/// The log. See the [module](self).
pub struct Log {
    shared: Arc<LogState>,
    committer: commit::SharedCommitter,
    commits: Arc<JobHandle>,
    mapper: JobHandle,
    preparer: Arc<JobHandle>,
}

impl LogPosition {
    /// Returns whether there is no room for a record before `end`, but at most for a closing mark.
    pub fn is_followed_by_no_record_until(self, end: Self) -> bool {
        end.0.checked_sub(self.0).is_some_and(|bytes| bytes <= frame_writer::CLOSING_BYTES as u64)
    }
}

impl Log {
    /// Opens or creates the log in `directory`. Replays every intact record that starts at or
    /// after `from`, in order, then is ready to append. Blocks.
    ///
    /// A log without segments begins at `from`. If the log ends before `from` (its unsynced tail
    /// was lost, but the engine had made its effects durable otherwise), it continues at `from`,
    /// and the earlier records are dropped.
    ///
    /// # Errors
    /// `Corruption` (with file and offset) for anything but a torn tail, `VersionTooNew`,
    /// `NotFound` if `from` was trimmed, `InvalidArgument` for a bad configuration or a `from` that
    /// no record starts at, `Io`, and those of `replay`. `OutOfSpace` only for a log that is new.
    pub fn open(
        host: &Host,
        directory: &str,
        config: LogConfig,
        from: LogPosition,
        replay: &mut dyn FnMut(Appended, &[u8]) -> Result<()>,
    ) -> Result<Arc<Self>> {
        host.fs.create_dir_all(directory)?;
        let reserve = Reserve::open(&host.fs, directory)?;
        Self::open_with(host, directory, config, reserve, from, replay)
    }

    /// As [`open`](Self::open), with a [`Reserve`] that the caller has already opened in
    /// `directory`. Use it if the engine may need the reserve for its own files while it opens.
    ///
    /// # Errors
    /// Those of [`open`](Self::open).
    pub fn open_with(
        host: &Host,
        directory: &str,
        config: LogConfig,
        reserve: Arc<Reserve>,
        from: LogPosition,
        replay: &mut dyn FnMut(Appended, &[u8]) -> Result<()>,
    ) -> Result<Arc<Self>> {
        config.check()?;
        let recovered = recovery::recover(host, directory, &config, reserve, from, replay)?;
        let shared = Arc::new(LogState::new(config, Arc::clone(&host.env.clock), &recovered));
        holding::note_opened(&shared);
        let preparer = prepare::Preparer::new(Arc::clone(&recovered.store), Arc::clone(&shared));
        let preparer = host.background.register("log-prepare", Box::new(preparer))?;
        let preparer = Arc::new(preparer);
        let mapper = tail::Mapper::new(Arc::clone(&shared), Arc::clone(&preparer));
        let mapper = host.background.register("log-map", Box::new(mapper))?;
        let committer =
            commit::Committer::new(Arc::clone(&shared), recovered, Arc::clone(&preparer));
        let committer = commit::SharedCommitter::new(committer);
        let commits = host.background.register("log-commit", Box::new(committer.clone()))?;
        Ok(Arc::new(Self { shared, committer, commits: Arc::new(commits), mapper, preparer }))
    }

    /// Checks the log in `directory` without changing it. The log must not be open. Skips segments
    /// that end before `from`, as recovery does. Visits every intact record in order, including
    /// records after damage, but not records after a torn tail. Blocks.
    ///
    /// # Errors
    /// `NotFound` without such a directory, `VersionTooNew`, `Io`, and those of `visit`. Damage is
    /// reported in the result, not as an error.
    pub fn check(
        host: &Host,
        directory: &str,
        from: LogPosition,
        visit: &mut dyn FnMut(Appended, &[u8]) -> Result<()>,
    ) -> Result<LogCheck> {
        Self::inspect(host, directory, from, visit).map(|report| report.check)
    }

    /// As [`check`](Self::check), and also reports the log's history and the times of its records.
    ///
    /// # Errors
    /// Those of [`check`](Self::check).
    pub fn inspect(
        host: &Host,
        directory: &str,
        from: LogPosition,
        visit: &mut dyn FnMut(Appended, &[u8]) -> Result<()>,
    ) -> Result<LogReport> {
        check::check(host, directory, from, visit)
    }

    /// Appends a record, gathered from parts, with the time of the wall clock. It only copies the
    /// record into memory, and never waits for a device.
    ///
    /// The record is committed with the requested durability even if no caller waits for it. The
    /// commit starts when a caller [waits](Self::committed), otherwise within milliseconds. Without
    /// [readers](Self::retain), a record at [`Durability::Memory`] is written with the next commit.
    ///
    /// The record of a [shrinking](mod@ferrokit_engine::shrinking) write may use a part of the
    /// [reserve](Self::reserve).
    ///
    /// # Errors
    /// `InvalidArgument` for a record longer than the configuration allows, `Busy` far beyond the
    /// bound of [`room`](Self::room), `OutOfSpace` on a full device, `Poisoned`, `Closed`. Nothing
    /// is kept of a record that was refused.
    pub fn append(&self, parts: &[&[u8]], durability: Durability) -> Result<Appended> {
        self.append_for(Completion::Applied, parts, durability, SpaceEffect::Takes)
    }

    /// As [`append`](Self::append), for a record that eventually frees space, such as a delete. On
    /// a full device the record may use the [reserve](Self::reserve).
    ///
    /// # Errors
    /// Those of [`append`](Self::append).
    pub fn append_freeing(&self, parts: &[&[u8]], durability: Durability) -> Result<Appended> {
        self.append_for(Completion::Applied, parts, durability, SpaceEffect::Frees)
    }

    /// As [`append`](Self::append) or [`append_freeing`](Self::append_freeing), for an operation
    /// that completes as `completion` says. If its caller is going to wait at once, the record may
    /// be written under the same lock. That may run the wakers of threads that wait for earlier
    /// records, under any locks that the caller holds.
    ///
    /// # Errors
    /// Those of [`append`](Self::append).
    #[inline]
    pub fn append_for(
        &self,
        completion: Completion,
        parts: &[&[u8]],
        durability: Durability,
        effect: SpaceEffect,
    ) -> Result<Appended> {
        self.append_sharing(completion, parts, &[], durability, effect)
    }

    /// As [`append_for`](Self::append_for), but a long part that is all of one of `owners` is not
    /// copied. The log keeps that owner until the record is written.
    ///
    /// # Errors
    /// Those of [`append`](Self::append).
    pub fn append_sharing(
        &self,
        completion: Completion,
        parts: &[&[u8]],
        owners: &[Arc<Vec<u8>>],
        durability: Durability,
        effect: SpaceEffect,
    ) -> Result<Appended> {
        let effect = match effect {
            SpaceEffect::Takes => self.shared.effect_by_caller(),
            SpaceEffect::Frees => Effect::Freeing,
        };
        let appended = self.shared.append(parts, owners, durability, effect, completion);
        let (appended, commit) = self.trying_again(appended)?;
        match commit {
            Commit::Unneeded => {}
            Commit::Soon => self.commits.wake_soon(),
            Commit::Now => self.commits.wake(),
        }
        if self.shared.is_mapper_due() {
            self.mapper.wake();
        }
        Ok(appended)
    }

    /// Returns `answer` unchanged. On `OutOfSpace`, wakes the commit job to look for space again.
    fn trying_again<T>(&self, answer: Result<T>) -> Result<T> {
        if answer.as_ref().is_err_and(|error| error.kind() == ErrorKind::OutOfSpace) {
            self.commits.wake();
        }
        answer
    }

    /// Ready while fewer than [`LogConfig::buffer_bytes`] wait for the committer; otherwise it
    /// completes when the committer has caught up.
    ///
    /// # Errors
    /// `OutOfSpace` on a full device, `Poisoned`, `Closed`.
    pub fn room(&self) -> Op<'static, ()> {
        self.room_for(self.shared.effect_by_caller())
    }

    /// As [`room`](Self::room), before [`append_freeing`](Self::append_freeing). Succeeds on a full
    /// device too.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`; `OutOfSpace` if what was appended cannot be written.
    pub fn room_to_free(&self) -> Op<'static, ()> {
        self.room_for(Effect::Freeing)
    }

    fn room_for(&self, effect: Effect) -> Op<'static, ()> {
        if let Some(result) = self.shared.room_now(effect) {
            return Op::Ready(self.trying_again(result));
        }
        self.commits.wake();
        self.shared.wait_for_room(effect)
    }

    /// Returns the space reserved on the log's device for work that frees space.
    pub fn reserve(&self) -> &Arc<Reserve> {
        self.shared.reserve()
    }

    /// Brings the [reserve](Self::reserve) to its goal size. Files that the log keeps for later
    /// segments are deleted if it needs their space. Blocks.
    pub fn refill_reserve(&self) {
        self.shared.refill_reserve();
    }

    /// Completes when the log is durable through `ticket`; at once, without an allocation, if it
    /// already is.
    ///
    /// # Errors
    /// `Poisoned`, `Closed`, `InvalidArgument` for a ticket this log never gave. `OutOfSpace` where
    /// a full file system refuses a write into space that it had allocated; the appended records
    /// are then kept, and committed once there is space.
    pub fn committed(&self, ticket: CommitTicket) -> Op<'static, ()> {
        match self.trying_again(self.is_committed(ticket)) {
            Ok(true) => return Op::ok(()),
            Ok(false) => {}
            Err(error) => return Op::err(error),
        }
        if ticket.os.max(ticket.synced) > self.end().0 {
            return Op::err(Error::invalid("log.committed", "the ticket is of no record so far"));
        }
        if ticket.synced <= self.shared.durable(Durability::Synced) {
            if self.committer.write_here(ticket) {
                self.commits.wake();
            }
            return match self.is_committed(ticket) {
                Ok(true) => Op::ok(()),
                Ok(false) => self.shared.wait_for_commit(ticket),
                Err(error) => Op::err(error),
            };
        }
        self.shared.ask_for_sync(ticket.synced);
        self.commits.wake_soon();
        let committer = self.committer.clone();
        let commits = Arc::clone(&self.commits);
        let committed = self.shared.wait_for_commit(ticket);
        Op::pending(async move {
            if !may_block() || committer.sync_here() {
                commits.wake();
            }
            committed.await
        })
    }

    /// Returns whether the log is durable through `ticket`. Two atomic loads.
    ///
    /// # Errors
    /// `Poisoned`, `Closed` or `OutOfSpace` if the ticket is not durable and cannot become durable.
    #[inline]
    pub fn is_committed(&self, ticket: CommitTicket) -> Result<bool> {
        self.shared.is_committed(ticket)
    }

    /// Completes when everything appended so far is durable at `level`.
    ///
    /// # Errors
    /// Those of [`committed`](Self::committed).
    pub fn sync(&self, level: Durability) -> Op<'static, ()> {
        self.committed(CommitTicket::at(self.end().0, level))
    }

    /// Returns the position after the last record appended.
    pub fn end(&self) -> LogPosition {
        LogPosition(self.shared.end())
    }

    /// Returns how far the log is durable at `level`. At `Memory` that is all of it.
    pub fn durable(&self, level: Durability) -> LogPosition {
        LogPosition(self.shared.durable(level))
    }

    /// Returns the oldest position that can still be read.
    pub fn first(&self) -> LogPosition {
        LogPosition(self.shared.segments().first())
    }

    /// Discards the records before a position, in whole segments, as far as no reader [holds them
    /// back](Self::retain). Blocks: for maintenance jobs.
    ///
    /// # Errors
    /// `Io`. The log itself is not harmed.
    pub fn trim(&self, before: LogPosition) -> Result<()> {
        self.trim_recycling(before, self.shared.config.recycle_segments)
    }

    /// As [`trim`](Self::trim), but keeps up to `spares_max` files for reuse, in place of
    /// [`LogConfig::recycle_segments`]. A new file costs the system a cleared page for each page that
    /// is written. The next trim removes the files beyond its own limit.
    ///
    /// # Errors
    /// As `trim`.
    pub fn trim_recycling(&self, before: LogPosition, spares_max: usize) -> Result<()> {
        self.shared.trim(before, spares_max)?;
        self.commits.wake();
        Ok(())
    }

    /// Limits the size of later segments to `bytes`, within the range of
    /// [`LogConfig::segment_bytes`] and at most the configured size. A log that is trimmed often
    /// takes less space in shorter segments.
    pub fn limit_segments(&self, bytes: u64) {
        let bytes = bytes.clamp(SEGMENT_BYTES_MIN, self.shared.config.segment_bytes);
        self.shared.segment_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Returns the size that segments grow to.
    pub fn segment_bytes(&self) -> u64 {
        self.shared.full_file_bytes()
    }

    /// Returns a reader that starts at `from`, or at the end of the log for `None`. While the
    /// reader lives, no record at or after its position is trimmed.
    ///
    /// # Errors
    /// `NotFound` if the position was trimmed, `InvalidArgument` beyond the end.
    pub fn retain(self: &Arc<Self>, from: Option<LogPosition>) -> Result<LogReader> {
        let reader = LogReader::new(&self.shared, from)?;
        // Records appended at `Memory` while there was no reader have not triggered a commit.
        self.commits.wake();
        Ok(reader)
    }

    /// Returns the history that the log's positions belong to. It stays the same while the log is
    /// open, and from an orderly [close](Self::close) to the next opening.
    pub fn history(&self) -> History {
        self.shared.history
    }

    /// Returns the position after the last committed record that was appended at or before `time`,
    /// by a binary search. Records of format version 1 have no time, and count as earlier than any.
    ///
    /// If the clock was set back, it may have passed `time` more than once. The result is then one
    /// of these places.
    ///
    /// # Errors
    /// `NotFound` if the log begins later and earlier records are gone, `Corruption`, `Io`.
    pub fn position_at(&self, time: UnixMillis) -> Op<'static, LogPosition> {
        Op::pending(seek::position_at(Arc::clone(&self.shared), time))
    }

    /// Returns the failure that ended commits, if there was one.
    pub fn poison(&self) -> Option<Error> {
        self.shared.poison()
    }

    /// Adds the log's statistics to `stats`.
    pub fn stats_into(&self, stats: &mut Stats) {
        self.shared.stats_into(stats);
        // Asking for room makes the log look for space again, even if no writer is left to ask.
        let room = self.trying_again(self.shared.room_now(Effect::Ordinary).unwrap_or(Ok(())));
        let is_full = room.is_err_and(|error| error.kind() == ErrorKind::OutOfSpace);
        stats.push("device_full", u64::from(is_full));
    }

    /// Refuses further appends, and completes when everything appended is on the device, with a
    /// mark that proves it to the next open.
    ///
    /// # Errors
    /// Those of [`committed`](Self::committed).
    pub fn close(&self) -> Op<'static, ()> {
        match self.trying_again(self.shared.append_closing_frame()) {
            Ok(end) => self.committed(CommitTicket::at(end, Durability::Synced)),
            Err(error) => Op::err(error),
        }
    }

    /// Waits for the running steps of the log's jobs, and ends the jobs. No file changes afterwards.
    /// Unless a [close](Self::close) has succeeded, this loses what a crash of the process would.
    pub fn stop_writing(&self) {
        self.commits.stop();
        self.mapper.stop();
        self.preparer.stop();
        let is_closing = self.shared.buffer().closing.is_some();
        if !is_closing || self.durable(Durability::Synced) < self.end() {
            self.shared.abandon();
        }
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.stop_writing();
        self.shared.abandon();
    }
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log").field("end", &self.end()).finish_non_exhaustive()
    }
}
