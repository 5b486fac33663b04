//! How the log gets files for its segments on a device that is nearly full, or full.
//!
//! A segment takes only a small part of the free space, so segments get shorter as the device
//! fills. When not even a short one fits, the log refuses ordinary records. Records that free space
//! go into short segments made from the [`Reserve`](crate::Reserve).

use ferrokit_engine::{Error, ErrorKind, Result, is_shrinking};

use super::header::SEGMENT_HEADER_BYTES;
use super::segment::Spare;
use super::state::{Effect, LogState};
use crate::reserve::device_is_full;

/// A new segment takes at most one part in so many of the free space.
const FREE_SPACE_PARTS: u64 = 8;
/// A segment on a full device takes at most one part in so many of the reserve.
const RESERVE_PARTS: u64 = 128;
/// A segment of up to this size counts as short.
const SHORT_SEGMENT_BYTES: u64 = 1 << 20;

impl LogState {
    /// The size for a new segment, given the `usual` one. Blocks.
    pub(super) fn affordable_bytes(&self, usual: u64) -> u64 {
        let free = self.reserve().free_bytes();
        free.map_or(usual, |free| usual.min(self.rounded(free / FREE_SPACE_PARTS)))
    }

    /// Rounds down to a multiple of the shortest segment, but not to zero.
    fn rounded(&self, bytes: u64) -> u64 {
        let shortest = self.store.first_segment_bytes();
        (bytes - bytes % shortest).max(shortest)
    }

    /// A file for a segment that begins with a record of `record_bytes`. Blocks.
    pub(super) fn find_spare(
        &self,
        record_bytes: u64,
        usual: u64,
        effect: Effect,
    ) -> Result<Spare> {
        let least = record_bytes + SEGMENT_HEADER_BYTES as u64;
        if let Some(spare) = self.segments().take_spare(least) {
            return Ok(spare);
        }
        match (self.create_from_free_space(least, usual), effect) {
            (Err(error), Effect::Freeing) if is_out_of_space(&error) => {
                self.create_from_reserve(least)
            }
            (created, _) => created,
        }
    }

    fn create_from_free_space(&self, least: u64, usual: u64) -> Result<Spare> {
        // While the reserve is not whole, the free space belongs to it.
        if let Some(full) = self.fullness() {
            return Err(full);
        }
        let mut bytes = self.affordable_bytes(usual);
        loop {
            let created = self.store.create_spare(least.max(bytes));
            if !created.as_ref().is_err_and(is_out_of_space) {
                return created;
            }
            if bytes <= SHORT_SEGMENT_BYTES.max(least) {
                // A device that cannot take an unusually long record may still take others.
                if least <= usual {
                    self.reserve().note_full();
                }
                return created;
            }
            // The free space is not known, or a quota leaves less.
            bytes /= 4;
        }
    }

    fn create_from_reserve(&self, least: u64) -> Result<Spare> {
        let reserve = self.reserve();
        let usual = self.rounded((reserve.goal_bytes() / RESERVE_PARTS).min(SHORT_SEGMENT_BYTES));
        let bytes = least.max(usual);
        if !reserve.has_for_records(bytes) {
            return Err(device_is_full("log.append"));
        }
        reserve.with_room_for_records(|| self.store.create_spare(bytes))
    }

    /// The effect of a record whose engine does not know that it frees space. The engine's caller
    /// may know.
    #[inline]
    pub(super) fn effect_by_caller(&self) -> Effect {
        let reserve = self.reserve();
        match is_shrinking() && (reserve.is_whole() || reserve.has_for_shrinking()) {
            true => Effect::Freeing,
            false => Effect::Ordinary,
        }
    }

    /// The error for ordinary records while the device is full.
    pub(super) fn fullness(&self) -> Option<Error> {
        (!self.reserve().is_whole()).then(|| device_is_full("log.append"))
    }

    /// Brings the reserve to its goal. A device that was full must also have room for a segment.
    /// Blocks: for jobs.
    pub(super) fn refill_reserve(&self) {
        let reserve = self.reserve();
        if !reserve.is_whole() && self.segments().spares.is_empty() {
            reserve.shrink();
            let bytes = self.store.first_segment_bytes();
            if !reserve.has_with_free(reserve.goal_bytes() + bytes) {
                return;
            }
            match self.store.create_spare(bytes) {
                Ok(spare) => self.segments().spares.push(spare),
                Err(error) => return tracing::debug!(%error, "the device is still full"),
            }
        }
        reserve.refill_after(|| self.discard_unneeded_spare());
    }

    /// Checks whether a full device has space again. Blocks: for jobs.
    pub(super) fn look_for_space(&self) {
        if !self.reserve().is_whole() {
            self.refill_reserve();
        }
    }

    /// Removes a file that was kept for later segments; one short file stays. Returns whether there
    /// was one to remove.
    fn discard_unneeded_spare(&self) -> bool {
        let unneeded = {
            let spares = &mut self.segments().spares;
            match spares.iter().position(|spare| spare.file_bytes > SHORT_SEGMENT_BYTES) {
                Some(index) => Some(spares.swap_remove(index)),
                None if spares.len() > 1 => spares.pop(),
                None => None,
            }
        };
        unneeded.inspect(|spare| self.store.discard_spare(spare)).is_some()
    }
}

fn is_out_of_space(error: &Error) -> bool {
    error.kind() == ErrorKind::OutOfSpace
}
