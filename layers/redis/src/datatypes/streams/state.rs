//! [`State`]: the ids and counters of a stream, and what they say about a group's progress.
//!
//! It is stored in the head with a fixed length, so that only its changed bytes are logged: as
//! little-endian words of 8 bytes, in the order of [`State::words`].

use ferrokit_protocol::refusal::{Refusal, Result};

use super::STATE;
use super::extras::EXTRAS_BYTES;
use super::node::LastNode;
use super::trim::Run;
use crate::collection::Collection;
use crate::layout::stream_id::StreamId;

const WORDS: usize = 18;
pub(super) const STATE_BYTES: usize = WORDS * 8;

/// The note of a stream. The counts of entries wrap around, because a client can set them.
#[derive(Debug, Clone, Default)]
pub(super) struct State {
    /// No entry has a higher id.
    pub(super) last_id: StreamId,
    /// The id of the first entry, or `0-0` in an empty stream.
    pub(super) first_id: StreamId,
    /// The highest id that XDEL has removed.
    pub(super) max_deleted_id: StreamId,
    pub(super) entries_added: u64,
    /// The number of the newest group or consumer.
    pub(super) last_owner: u64,
    pub(super) nodes: u64,
    pub(super) last_node: LastNode,
    /// Entries at the front that are known to share a node. While one of them has to stay,
    /// approximate trimming reads no page.
    pub(super) front: Run,
}

impl State {
    /// Returns the state of a stream, which may be absent.
    pub(super) fn of(stream: &Collection<'_>) -> Result<Self> {
        let note = stream.note(STATE);
        let mut state = Self::default();
        if ![0, STATE_BYTES, STATE_BYTES + EXTRAS_BYTES].contains(&note.len()) {
            return Err(stream.damaged());
        }
        for (word, bytes) in state.words().into_iter().zip(note.as_chunks::<8>().0) {
            *word = u64::from_le_bytes(*bytes);
        }
        Ok(state)
    }

    pub(super) fn of_present(stream: &Collection<'_>) -> Result<Self> {
        if stream.exists() { Self::of(stream) } else { Err(Refusal::NO_SUCH_KEY) }
    }

    pub(super) fn save(mut self, stream: &mut Collection<'_>) {
        let range = 0..stream.note(STATE).len().min(STATE_BYTES);
        stream.splice_note(
            STATE,
            range,
            self.words().map(|word| word.to_le_bytes()).as_flattened(),
        );
    }

    fn words(&mut self) -> [&mut u64; WORDS] {
        [
            &mut self.last_id.millis,
            &mut self.last_id.sequence,
            &mut self.first_id.millis,
            &mut self.first_id.sequence,
            &mut self.max_deleted_id.millis,
            &mut self.max_deleted_id.sequence,
            &mut self.entries_added,
            &mut self.last_owner,
            &mut self.nodes,
            &mut self.last_node.number,
            &mut self.last_node.entries,
            &mut self.last_node.bytes,
            &mut self.last_node.first_id.millis,
            &mut self.last_node.first_id.sequence,
            &mut self.last_node.names_hash,
            &mut self.front.len,
            &mut self.front.last_id.millis,
            &mut self.front.last_id.sequence,
        ]
    }

    /// Returns a group's count of read entries after it has gone on `from` an id to the entry `id`,
    /// in a stream of `len`.
    pub(super) fn count_read(
        &self,
        len: usize,
        from: StreamId,
        id: StreamId,
        read: Option<u64>,
    ) -> Option<u64> {
        let has_missed_none = from >= self.first_id && !self.has_gap_from(len, from);
        match read {
            Some(read) if has_missed_none => Some(read.wrapping_add(1)),
            _ if self.entries_added == 0 => read,
            _ => self.added_up_to(len, id),
        }
    }

    /// Returns how many entries a group at `id` has yet to read, if the counters tell.
    pub(super) fn lag(&self, len: usize, id: StreamId, read: Option<u64>) -> Option<i64> {
        if self.entries_added == 0 || len == 0 {
            return Some(0);
        }
        // What was trimmed before the group read it is not waiting any more.
        if id.max(self.max_deleted_id) < self.first_id {
            return Some(len as i64);
        }
        let read = read.filter(|_| !self.has_gap_from(len, id)).or(self.added_up_to(len, id))?;
        Some(self.entries_added.wrapping_sub(read).cast_signed())
    }

    /// Whether an entry was deleted that is neither before `id` nor before the first entry.
    fn has_gap_from(&self, len: usize, id: StreamId) -> bool {
        len > 0
            && self.max_deleted_id != StreamId::MIN
            && self.max_deleted_id >= id.max(self.first_id)
    }

    /// Returns how many entries were ever added up to an id. That is known only at the ends.
    fn added_up_to(&self, len: usize, id: StreamId) -> Option<u64> {
        if id == self.last_id || len == 0 && id < self.last_id {
            return Some(self.entries_added);
        }
        let removed = self.entries_added.wrapping_sub(len as u64);
        let is_known = id <= self.first_id && !self.has_gap_from(len, StreamId::MIN);
        is_known.then_some(removed.wrapping_add(u64::from(id == self.first_id)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_unknown_before_a_deleted_entry() {
        let id = |millis| StreamId::new(millis, 0);
        let mut state =
            State { first_id: id(3), last_id: id(9), entries_added: 9, ..State::default() };
        let lags = [0, 3, 4, 9, 10].map(|at| state.lag(7, id(at), None));
        assert_eq!(lags, [Some(7), Some(6), None, Some(0), None]);
        assert_eq!(state.count_read(7, id(3), id(4), Some(3)), Some(4));
        state.max_deleted_id = id(5);
        assert_eq!([3, 6].map(|at| state.lag(6, id(at), Some(at))), [None, Some(3)]);
        assert_eq!(state.count_read(6, id(3), id(4), Some(3)), None);
    }

    #[test]
    fn trimmed_entries_are_no_part_of_the_lag() {
        let id = |millis| StreamId::new(millis, 0);
        let state = State { first_id: id(5), last_id: id(9), entries_added: 9, ..State::default() };
        assert_eq!(state.lag(5, id(1), Some(1)), Some(5));
        assert_eq!(state.count_read(5, id(1), id(5), Some(1)), Some(5));
    }
}
