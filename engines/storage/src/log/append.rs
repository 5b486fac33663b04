//! Appending: gives a record its position, its time and its place in a file.

use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};

use ferrokit_engine::{Completion, Durability, Error, ErrorKind, Result};

use super::buffer::Buffer;
use super::frame_writer::{CLOSING_BYTES, Payload};
use super::state::{Effect, LogState, closed};
use super::{Appended, LogPosition};

/// Appends are refused once the buffer exceeds this multiple of its bound, plus a longest record.
const OVERFILL_TIMES: u64 = 8;

/// When the commit job has to run because of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Commit {
    /// The record is written, or need not be, or the job is going to run anyway.
    Unneeded,
    Soon,
    Now,
}

impl LogState {
    /// Appends a record. With [`Completion::Durable`] the caller is about to wait for it.
    #[inline]
    pub(super) fn append(
        &self,
        parts: &[&[u8]],
        owners: &[Arc<Vec<u8>>],
        durability: Durability,
        effect: Effect,
        completion: Completion,
    ) -> Result<(Appended, Commit)> {
        let payload = Payload::new(parts, owners, self.admit(parts)?);
        let mut time = self.clock.timestamp();
        let mut buffer = self.buffer_with_place(payload.stored_bytes_max() as u64, effect)?;
        if time != buffer.frames.time() {
            // Another thread may have appended with a later time. Under the lock, times go back
            // only if the clock does.
            time = self.clock.timestamp();
        }
        let start = buffer.frames.end();
        buffer.frames.push(&payload, time, self.durable(Durability::Synced));
        buffer.records += 1;
        let appended = self.publish_appended(&mut buffer, start, durability);
        if durability == Durability::Os && completion == Completion::Durable {
            // This spares the waiter the lock.
            if self.write_in_place(buffer) {
                return Ok((appended, Commit::Unneeded));
            }
            buffer = self.buffer();
        }
        // The writer of a record at `Os` nearly always waits for it, and writes it for the readers.
        let commit = if self.is_filling() || (durability != Durability::Os && self.is_read()) {
            Commit::Now
        } else if buffer.is_scheduled || durability == Durability::Memory {
            Commit::Unneeded
        } else {
            buffer.is_scheduled = true;
            Commit::Soon
        };
        Ok((appended, commit))
    }

    /// Returns the length of a record that the log can take.
    #[inline]
    fn admit(&self, parts: &[&[u8]]) -> Result<usize> {
        if let Some(failure) = self.failure() {
            return Err(failure);
        }
        let limit = self.config.max_record_bytes;
        let length = parts.iter().fold(0usize, |sum, part| sum.saturating_add(part.len()));
        if length > limit {
            let message = format!("record bytes: {length}, the limit is {limit}");
            return Err(Error::invalid("log.append", message));
        }
        let overfull = (self.config.buffer_bytes as u64)
            .saturating_mul(OVERFILL_TIMES)
            .saturating_add(limit as u64);
        if self.pending_bytes() > overfull {
            let message = "the commit buffer is full; await room first";
            return Err(Error::new(ErrorKind::Busy, "log.append", message));
        }
        Ok(length)
    }

    /// Locks the buffer once a segment file has room for `total` more bytes.
    #[inline]
    fn buffer_with_place(&self, total: u64, effect: Effect) -> Result<MutexGuard<'_, Buffer>> {
        if effect == Effect::Ordinary
            && let Some(full) = self.fullness()
        {
            return Err(full);
        }
        let buffer = self.open_buffer()?;
        if buffer.has_place(total) { Ok(buffer) } else { self.plan_segment(buffer, total, effect) }
    }

    #[inline]
    pub(super) fn open_buffer(&self) -> Result<MutexGuard<'_, Buffer>> {
        let buffer = self.buffer();
        if buffer.closing.is_some() { Err(closed("log.append")) } else { Ok(buffer) }
    }

    /// Plans a segment with room for `total` bytes. Creates its file if the writers have outrun the
    /// preparer, or if the record is too long for a spare file.
    #[cold]
    fn plan_segment(
        &self,
        buffer: MutexGuard<'_, Buffer>,
        total: u64,
        effect: Effect,
    ) -> Result<MutexGuard<'_, Buffer>> {
        let usual = buffer.next_file_bytes(self.full_file_bytes());
        drop(buffer);
        let _planning = self.planning.read().unwrap_or_else(PoisonError::into_inner);
        let spare = self.find_spare(total, usual, effect)?;
        let mut buffer = self.open_buffer()?;
        match buffer.has_place(total) {
            // Another thread was faster.
            true => self.segments().spares.push(spare),
            false => buffer.plan(spare),
        }
        Ok(buffer)
    }

    /// Publishes the end of the log after something was added at `start`.
    #[inline]
    fn publish_appended(
        &self,
        buffer: &mut Buffer,
        start: u64,
        durability: Durability,
    ) -> Appended {
        let end = buffer.frames.end();
        if durability == Durability::Synced {
            buffer.unsynced.get_or_insert(start);
            buffer.last_synced_end = end;
            self.ask_for_sync(end);
        }
        self.positions.end.store(end, Ordering::Release);
        Appended { start: LogPosition(start), end: LogPosition(end) }
    }

    /// Appends the closing frame, unless the log ends in one. Returns the end of the log.
    pub(super) fn append_closing_frame(&self) -> Result<u64> {
        if let Some(failure) = self.failure() {
            return Err(failure);
        }
        let mut buffer = self.buffer();
        let end = buffer.frames.end();
        if buffer.closing.is_some() {
            return Ok(end);
        }
        if self.was_closed && end == self.opened_at {
            buffer.closing = Some(end);
            let segment = buffer.current.clone();
            drop(buffer);
            if let Err(error) = self.store.note_unused(&segment) {
                tracing::debug!(%error, "the log takes a new history when it is opened next");
            }
            return Ok(end);
        }
        drop(buffer);
        let mut buffer = match self.buffer_with_place(CLOSING_BYTES as u64, Effect::Freeing) {
            // Another thread has closed the log meanwhile.
            Err(error) if error.kind() == ErrorKind::Closed => return Ok(self.end()),
            buffer => buffer?,
        };
        let start = buffer.frames.end();
        buffer.frames.push_closing();
        buffer.closing = Some(start);
        Ok(self.publish_appended(&mut buffer, start, Durability::Synced).end.0)
    }
}
