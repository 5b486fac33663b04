//! [`Words`]: the arguments of a request, taken one after the other.

use ferrokit_module::text::{parse_integer, parse_score};
use ferrokit_module::{Call, Command, Frontend, Refusal, Result, shown};

use crate::aggregate::Aggregator;
use crate::errors::{self, request_refusals};
use crate::sample::TIMESTAMP_MAX;

request_refusals! {
    MISSING = "wrong parameters: an argument is missing";
    NOT_A_TIMESTAMP = "invalid timestamp";
    UNKNOWN_AGGREGATOR = "Unknown aggregation type";
    BAD_FROM = "wrong fromTimestamp";
    BAD_TO = "wrong toTimestamp";
}

#[derive(Clone)]
pub(super) struct Words<'a> {
    args: Command<'a>,
    next: usize,
    /// Set for a write, which may have run on Redis before.
    frontend: Option<&'a dyn Frontend>,
}

impl<'a> Words<'a> {
    #[inline]
    pub(super) fn new(args: Command<'a>, first: usize) -> Self {
        Self { args, next: first, frontend: None }
    }

    /// The words behind the key of a write.
    #[inline]
    pub(super) fn of_write(call: &Call<'a>) -> Self {
        Self { args: call.args, next: 2, frontend: Some(call.frontend) }
    }

    /// Whether Redis has accepted these words, so that they must have the same effect here.
    pub(super) fn is_replayed(&self) -> bool {
        self.frontend.is_some_and(Frontend::is_replaying)
    }

    /// The words that are not taken yet.
    pub(super) fn rest(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.args.from(self.next)
    }

    /// How many words are not taken yet.
    pub(super) fn left(&self) -> usize {
        self.args.len().saturating_sub(self.next)
    }

    /// The same words from each position on that is not taken yet.
    pub(super) fn suffixes(&self) -> impl DoubleEndedIterator<Item = Self> + use<'a> {
        let words = self.clone();
        (self.next..self.args.len()).map(move |next| Self { next, ..words.clone() })
    }

    #[inline]
    pub(super) fn peek(&self) -> Option<&'a [u8]> {
        self.args.get(self.next)
    }

    #[inline]
    pub(super) fn word(&mut self) -> Result<&'a [u8]> {
        let Some(word) = self.peek() else { return Err(MISSING) };
        self.next += 1;
        Ok(word)
    }

    /// Takes the next word if it is this one, in any case.
    pub(super) fn take(&mut self, keyword: &str) -> bool {
        let is_next = self.args.is(self.next, keyword);
        self.next += usize::from(is_next);
        is_next
    }

    /// Takes words up to one of these keywords, or to the end.
    pub(super) fn until(&mut self, keywords: &[&str]) -> Vec<&'a [u8]> {
        let is_plain = |word: &&[u8]| !keywords.iter().any(|it| is(word, it));
        let words: Vec<_> = self.args.from(self.next).take_while(is_plain).collect();
        self.next += words.len();
        words
    }

    /// The refusal of the next word.
    pub(super) fn unknown(&self) -> Refusal {
        let word = shown(self.peek().unwrap_or_default());
        Refusal::Text(format!("ERR TSDB: unknown or misplaced argument '{word}'").into())
    }

    pub(super) fn end(&self) -> Result<()> {
        self.peek().map_or(Ok(()), |_| Err(self.unknown()))
    }

    /// An integer that is not negative.
    pub(super) fn unsigned(&mut self, refusal: Refusal) -> Result<u64> {
        self.word().ok().and_then(unsigned).ok_or(refusal)
    }

    /// A number other than NaN.
    pub(super) fn number(&mut self, refusal: Refusal) -> Result<f64> {
        self.word().ok().and_then(parse_score).ok_or(refusal)
    }

    /// One of `all`, by its name.
    pub(super) fn choice<T: Copy>(
        &mut self,
        all: &[T],
        name: fn(T) -> &'static str,
        refusal: Refusal,
    ) -> Result<T> {
        let word = self.word().unwrap_or_default();
        all.iter().copied().find(|it| is(word, name(*it))).ok_or(refusal)
    }

    /// The timestamp of a sample. `*` is `None`.
    #[inline]
    pub(super) fn timestamp(&mut self) -> Result<Option<u64>> {
        let word = self.word()?;
        match parse_integer(word).map(u64::try_from) {
            Some(Ok(timestamp)) => Ok(Some(timestamp)),
            Some(Err(_)) => Err(errors::BAD_TIMESTAMP),
            None if word == b"*" => Ok(None),
            None => Err(NOT_A_TIMESTAMP),
        }
    }

    /// The value of a sample.
    #[inline]
    pub(super) fn value(&mut self) -> Result<f64> {
        let word = self.word()?;
        match short_decimal(word).or_else(|| parse_score(word)) {
            Some(value) if value.is_finite() => Ok(value),
            _ if ["nan", "+nan", "-nan"].iter().any(|it| is(word, it)) => Ok(f64::NAN),
            _ => Err(errors::BAD_VALUE),
        }
    }

    /// The start of a range.
    pub(super) fn start_of_range(&mut self) -> Result<u64> {
        if self.take("-") { Ok(0) } else { self.unsigned(BAD_FROM) }
    }

    /// The end of a range.
    pub(super) fn end_of_range(&mut self) -> Result<u64> {
        if self.take("+") { Ok(TIMESTAMP_MAX) } else { self.unsigned(BAD_TO) }
    }
}

/// Parses digits with at most one point. Up to 15 digits and their power of ten are exact doubles,
/// so their quotient is rounded correctly.
#[inline]
fn short_decimal(word: &[u8]) -> Option<f64> {
    if word.len() > 15 || !word.first()?.is_ascii_digit() {
        return None;
    }
    let mut digits = 0_i64;
    // 0 before the point.
    let mut power = 0_i64;
    for byte in word {
        match byte {
            b'0'..=b'9' => {
                digits = 10 * digits + i64::from(byte - b'0');
                power *= 10;
            }
            b'.' if power == 0 => power = 1,
            _ => return None,
        }
    }
    Some(digits as f64 / power.max(1) as f64)
}

pub(super) fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

pub(super) fn unsigned(word: &[u8]) -> Option<u64> {
    parse_integer(word)?.try_into().ok()
}

pub(super) fn aggregator(word: &[u8]) -> Result<Aggregator> {
    Aggregator::ALL.into_iter().find(|it| is(word, it.name())).ok_or(UNKNOWN_AGGREGATOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_short_decimal_is_parsed_as_any_other(text in "[0-9]{1,9}(\\.[0-9]{0,9}){0,2}") {
            let expected = parse_score(text.as_bytes()).filter(|_| text.len() <= 15);
            proptest::prop_assert_eq!(short_decimal(text.as_bytes()), expected);
        }
    }
}
