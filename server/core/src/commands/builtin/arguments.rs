//! Arguments that several groups of commands have in common.

use ferrokit_protocol::{SLOTS, Slot, parse_integer};
use ferrokit_redis::Refusal;
use smallvec::SmallVec;

use crate::commands::context::Context;

/// Arguments in a row. A few need no allocation.
pub type Slices<'c> = SmallVec<[&'c [u8]; 4]>;
pub type Pairs<'c> = SmallVec<[(&'c [u8], &'c [u8]); 4]>;

impl<'c> Context<'c> {
    /// The arguments from `first` on.
    #[inline]
    pub fn rest(&self, first: usize) -> Slices<'c> {
        // For the usual one or two, `collect` costs several times as much.
        let mut rest = Slices::new();
        self.args.from(first).for_each(|argument| rest.push(argument));
        rest
    }

    /// The arguments from `first` on, two at a time. Their number must be even.
    #[inline]
    pub fn pairs(&self, first: usize) -> Pairs<'c> {
        let mut pairs = Pairs::new();
        for index in (first..self.args.len()).step_by(2) {
            pairs.push((self.args.at(index), self.args.at(index + 1)));
        }
        pairs
    }

    /// Whether argument `index`, which must be one of two words, is the first.
    pub fn is_first_of(&self, index: usize, words: [&str; 2]) -> Result<bool, Refusal> {
        let found = words.iter().position(|word| self.args.is(index, word));
        Ok(found.ok_or(Refusal::SYNTAX)? == 0)
    }
}

pub fn slot_at(cx: &Context<'_>, index: usize) -> Result<Slot, Refusal> {
    let slot = parse_integer(cx.args.at(index)).filter(|slot| (0..SLOTS as i64).contains(slot));
    slot.map(|slot| slot as Slot).ok_or(Refusal::text("ERR Invalid or out of range slot"))
}

pub fn unlimited_if_zero(count: usize) -> usize {
    if count == 0 { usize::MAX } else { count }
}
