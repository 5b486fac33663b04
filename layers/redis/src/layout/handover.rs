//! What a shard of a cluster stores beside the definitions of its feeds, and the [`Handover`] that
//! travels with the keys of a move.
//!
//! ```text
//! shard    = slots departing [handover]        absent outside a cluster
//! handover = slots count cut*
//! cut      = feed last_id (2 numbers) listing (0 none, 1 deadlines, 2 values) count group*
//! ```
//!
//! Numbers are LEB128, and strings begin with their length. Slots are text, such as `0-5 7`.

use ferrokit_primitives::leb128;

use super::feeds::{Feed, push_list, take_list};
use super::stream_id::StreamId;

/// The slots as the feeds know them. They follow the cluster's map a moment later.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Shard {
    /// The parts get the changes of these slots.
    pub(crate) slots: String,
    /// The slots of the last handover from here. Their move may have failed.
    pub(crate) departing: String,
    /// It takes effect when the shard owns its slots.
    pub(crate) arriving: Option<Handover>,
}

/// What the new owner of some slots needs to go on with their feeds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Handover {
    /// Empty in a restore, which continues the changes of no slot. Only that has several cuts of a feed.
    pub(crate) slots: String,
    pub(crate) cuts: Vec<FeedCut>,
}

/// The place in the old owner's part after which it has no change of the moved keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FeedCut {
    /// Its stream is that part, unless a restore lacks it. Its closed parts are those that move,
    /// perhaps that one too.
    pub(crate) feed: Feed,
    pub(crate) last_id: StreamId,
    /// Present if the moved keys have yet to be listed, and `true` if with their values.
    pub(crate) listing: Option<bool>,
    pub(crate) groups: Vec<Vec<u8>>,
}

impl Shard {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        leb128::push_bytes(out, self.slots.as_bytes());
        leb128::push_bytes(out, self.departing.as_bytes());
        self.arriving.iter().for_each(|handover| handover.encode(out));
    }

    /// Takes all that is left.
    pub(super) fn take(rest: &mut &[u8]) -> Option<Self> {
        let slots = take_slots(rest)?;
        let departing = take_slots(rest)?;
        let arriving = if rest.is_empty() { None } else { Some(Handover::take(rest)?) };
        rest.is_empty().then_some(Self { slots, departing, arriving })
    }
}

impl Handover {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        leb128::push_bytes(out, self.slots.as_bytes());
        leb128::push(out, self.cuts.len() as u64);
        for FeedCut { feed, last_id, listing, groups } in &self.cuts {
            feed.encode(out);
            let listing = listing.map_or(0, |has_values| 1 + u64::from(has_values));
            for number in [last_id.millis, last_id.sequence, listing] {
                leb128::push(out, number);
            }
            push_list(out, groups);
        }
    }

    pub(crate) fn take(rest: &mut &[u8]) -> Option<Self> {
        let slots = take_slots(rest)?;
        let mut cuts = Vec::new();
        for _ in 0..leb128::take(rest)? {
            cuts.push(FeedCut {
                feed: Feed::take(rest)?,
                last_id: StreamId::new(leb128::take(rest)?, leb128::take(rest)?),
                listing: leb128::take(rest)?.checked_sub(1).map(|code| code != 0),
                groups: take_list(rest)?,
            });
        }
        Some(Self { slots, cuts })
    }
}

pub(super) fn take_slots(rest: &mut &[u8]) -> Option<String> {
    str::from_utf8(leb128::take_bytes(rest)?).ok().map(str::to_owned)
}
