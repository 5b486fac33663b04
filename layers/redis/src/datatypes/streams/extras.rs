//! [`Extras`]: the part of a stream's note that only XNACK, CLAIM and idempotent producers need.
//!
//! It follows the [`State`] as little-endian words of 8 bytes, from the first use of these on.

use ferrokit_protocol::refusal::Result;

use super::STATE;
use super::state::{STATE_BYTES, State};
use crate::collection::Collection;

const WORDS: usize = 6;
pub(super) const EXTRAS_BYTES: usize = WORDS * 8;

/// All are 0 in a stream that has none.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Extras {
    /// The number of the newest place in a [queue](super::queue).
    pub(super) last_place: u64,
    /// Whether the queues have all pending entries, and not only the released ones.
    pub(super) queues_all: bool,
    /// The [retention](super::Retention) of messages. Both are 0 while that of the store applies.
    pub(super) duration_secs: u64,
    pub(super) messages_max: u64,
    pub(super) messages_added: u64,
    pub(super) duplicates: u64,
}

impl Extras {
    #[inline]
    pub(super) fn of(stream: &Collection<'_>) -> Self {
        let bytes = stream.note(STATE).get(STATE_BYTES..).unwrap_or_default();
        let Ok(words) = <[[u8; 8]; WORDS]>::try_from(bytes.as_chunks().0) else {
            return Self::default();
        };
        let [last_place, queues_all, duration_secs, messages_max, messages_added, duplicates] =
            words.map(u64::from_le_bytes);
        let queues_all = queues_all != 0;
        Self { last_place, queues_all, duration_secs, messages_max, messages_added, duplicates }
    }

    pub(super) fn save(self, stream: &mut Collection<'_>) -> Result<()> {
        if stream.note(STATE).is_empty() {
            State::of(stream)?.save(stream);
        }
        let words = [
            self.last_place,
            self.queues_all.into(),
            self.duration_secs,
            self.messages_max,
            self.messages_added,
            self.duplicates,
        ];
        let range = STATE_BYTES..stream.note(STATE).len();
        stream.splice_note(STATE, range, words.map(u64::to_le_bytes).as_flattened());
        Ok(())
    }
}
