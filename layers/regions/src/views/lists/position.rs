//! [`Position`]: the name of a list's element.

use smallvec::{SmallVec, smallvec};

use crate::crdt::{Bytes, Time, Writer};

/// Pushes move away from this offset as time passes.
const CENTER: u64 = 1 << 63;
/// The room that an insertion leaves beside its newer neighbour. The next one is likely to come on
/// the other side.
const STEP: u64 = 1 << 20;
/// Only insertions that keep halving one gap make long names: a word for every 20.
const WORDS_MAX: usize = 4096;

pub(super) type Words = SmallVec<[u64; 4]>;

/// Any *digits*, an *offset* and a writer, which are compared word by word.
///
/// The offset comes from a time that the writer uses once. So no position is used twice, and the
/// digits only have to lead between the neighbours.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position(Words);

impl Position {
    /// The first position of a list without an index.
    pub(super) fn implicit() -> Self {
        Self(smallvec![CENTER, 0])
    }

    /// Returns a new position between two neighbours, unless it would be too long.
    pub(super) fn between(
        left: Option<&Self>,
        right: Option<&Self>,
        time: Time,
        writer: Writer,
    ) -> Option<Self> {
        // Times advance by two. Adjacent offsets are stored as one run.
        let distance = time.0 / 2;
        let is_at_front = left.is_none() && right.is_some();
        let offset = if is_at_front { CENTER - distance } else { CENTER + distance };
        let fits =
            left.is_none_or(|it| it.0[0] < offset) && right.is_none_or(|it| offset < it.0[0]);
        let mut words = if fits { Words::new() } else { digits_between(left, right)? };
        words.extend([offset, writer.0]);
        Self::of_words(words)
    }

    pub(super) fn of_words(words: Words) -> Option<Self> {
        (2..=WORDS_MAX).contains(&words.len()).then_some(Self(words))
    }

    pub(super) fn of_name(name: &[u8]) -> Option<Self> {
        let (words, []) = name.as_chunks() else { return None };
        Self::of_words(words.iter().copied().map(u64::from_be_bytes).collect())
    }

    /// Names are ordered as their positions are.
    pub(super) fn name(&self) -> Bytes {
        let mut name = Bytes::new();
        self.0.iter().for_each(|word| name.extend_from_slice(&word.to_be_bytes()));
        name
    }

    pub(super) fn words(&self) -> &[u64] {
        &self.0
    }

    pub(super) fn digits(&self) -> &[u64] {
        &self.0[..self.0.len() - 2]
    }

    pub(super) fn offset(&self) -> u64 {
        self.0[self.0.len() - 2]
    }

    pub(super) fn writer(&self) -> u64 {
        self.0[self.0.len() - 1]
    }

    /// The position so many places further in the run that begins here.
    pub(super) fn plus(&self, places: usize) -> Self {
        let mut words = Words::from_slice(&self.0);
        words[self.0.len() - 2] = self.offset().wrapping_add(places as u64);
        Self(words)
    }

    fn is_inserted_after(&self, other: &Self) -> bool {
        let time = |it: &Self| it.offset().abs_diff(CENTER);
        !self.digits().is_empty() && (other.digits().is_empty() || time(self) > time(other))
    }
}

/// Returns the fewest words that lie between two positions, whatever follows them.
fn digits_between(left: Option<&Position>, mut right: Option<&Position>) -> Option<Words> {
    let step_max = if left.is_some() && right.is_some() { STEP } else { 1 };
    let keeps_right = right.is_some_and(|right| left.is_none_or(|it| right.is_inserted_after(it)));
    let mut digits = Words::new();
    loop {
        let low = left.and_then(|it| it.0.get(digits.len())).copied().unwrap_or(0);
        let high = *right.map_or(Some(&u64::MAX), |it| it.0.get(digits.len()))?;
        let step = step_max.min(high.checked_sub(low)? / 2);
        if step > 0 {
            digits.push(if keeps_right { high - step } else { low + step });
            return Some(digits);
        }
        digits.push(low);
        right = right.filter(|_| low == high);
    }
}
