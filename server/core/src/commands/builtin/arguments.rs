//! Arguments that the commands on several types of collections have in common.

use ferrokit_protocol::{SLOTS, Slot, parse_integer};
use ferrokit_redis::{End, Refusal};
use smallvec::SmallVec;

use crate::commands::context::Context;

/// Arguments in a row. A few need no allocation.
pub(super) type Slices<'c> = SmallVec<[&'c [u8]; 4]>;
pub(super) type Pairs<'c> = SmallVec<[(&'c [u8], &'c [u8]); 4]>;

/// The arguments of LMPOP and ZMPOP.
pub(super) struct MultiPop<'c> {
    pub keys: Slices<'c>,
    pub end: End,
    pub count: usize,
}

impl<'c> Context<'c> {
    /// The arguments from `first` on.
    pub(super) fn rest(&self, first: usize) -> Slices<'c> {
        // For the usual one or two, `collect` costs several times as much.
        let mut rest = Slices::new();
        self.args.from(first).for_each(|argument| rest.push(argument));
        rest
    }

    /// The arguments from `first` on, two at a time. Their number must be even.
    pub(super) fn pairs(&self, first: usize) -> Pairs<'c> {
        let mut pairs = Pairs::new();
        for index in (first..self.args.len()).step_by(2) {
            pairs.push((self.args.at(index), self.args.at(index + 1)));
        }
        pairs
    }

    /// Argument `index` as the count of a pop, if there is one.
    pub(super) fn pop_count(&self, index: usize) -> Result<Option<usize>, Refusal> {
        let count = |_| self.args.at_least(index, 0, "ERR value is out of range, must be positive");
        self.args.get(index).map(count).transpose()
    }

    /// Argument `index` as an integer that can be negated.
    pub(super) fn signed_count(&self, index: usize) -> Result<i64, Refusal> {
        Some(self.args.integer(index)?).filter(|count| *count != i64::MIN).ok_or(Refusal::text(
            "ERR value is out of range, value must between -9223372036854775807 and \
             9223372036854775807",
        ))
    }

    /// The count of HRANDFIELD or ZRANDMEMBER if there is one, and whether `option` follows it.
    pub(super) fn sample_count(&self, option: &str) -> Result<(Option<i64>, bool), Refusal> {
        let count = self.args.get(2).map(|_| self.signed_count(2)).transpose()?;
        match self.args.len() {
            ..=3 => Ok((count, false)),
            4 if self.args.is(3, option)
                && count.is_some_and(|count| count.abs() > i64::MAX / 2) =>
            {
                Err(Refusal::text("ERR value is out of range"))
            }
            4 if self.args.is(3, option) => Ok((count, true)),
            _ => Err(Refusal::SYNTAX),
        }
    }

    /// Argument `index` as one of two words, for the front and the back.
    pub fn end(&self, index: usize, words: [&str; 2]) -> Result<End, Refusal> {
        Ok(if self.is_first_of(index, words)? { End::Front } else { End::Back })
    }

    /// Whether argument `index`, which must be one of two words, is the first.
    pub(super) fn is_first_of(&self, index: usize, words: [&str; 2]) -> Result<bool, Refusal> {
        let found = words.iter().position(|word| self.args.is(index, word));
        Ok(found.ok_or(Refusal::SYNTAX)? == 0)
    }

    /// `numkeys key ... end [COUNT count]`, from argument `first` on.
    pub(super) fn multi_pop(&self, first: usize, ends: [&str; 2]) -> Result<MultiPop<'c>, Refusal> {
        let keys = self.args.at_least(first, 1, "ERR numkeys should be greater than 0")?;
        let end = self.end(first + 1 + keys, ends)?;
        let mut next = first + 2 + keys;
        let mut count = 1;
        if self.args.is(next, "count") && next + 1 < self.args.len() {
            count = self.args.at_least(next + 1, 1, "ERR count should be greater than 0")?;
            next += 2;
        }
        if next != self.args.len() {
            return Err(Refusal::SYNTAX);
        }
        Ok(MultiPop { keys: self.args.from(first + 1).take(keys).collect(), end, count })
    }
}

pub fn slot_at(cx: &Context<'_>, index: usize) -> Result<Slot, Refusal> {
    let slot = parse_integer(cx.args.at(index)).filter(|slot| (0..SLOTS as i64).contains(slot));
    slot.map(|slot| slot as Slot).ok_or(Refusal::text("ERR Invalid or out of range slot"))
}

pub(super) fn unlimited_if_zero(count: usize) -> usize {
    if count == 0 { usize::MAX } else { count }
}
