//! Ranges of a [`SortedSet`]: by rank, by score and by member.

use std::ops::{Bound, Range, RangeBounds};

use bytes::Bytes;
use ferrokit_redis::sorted_sets::{Interval, MemberBound, Selection};

use super::elements::{Cursor, Elements, half_open};
use super::target::{Target, on};
use super::{End, SortedSet, signed};
use crate::operations::owned;
use crate::{IntoKeyRange, KeyRange, Result};

impl<'a> SortedSet<'a> {
    /// The members with these ranks. A write that shifts ranks between two chunks makes the stream
    /// skip or repeat members.
    pub fn range(&self, ranks: impl RangeBounds<usize>) -> Elements<'a, (Bytes, f64)> {
        self.elements(Span::Ranks(half_open(ranks)), End::Front)
    }

    /// Like [`range`](Self::range), but rank 0 has the highest score: `..10` is the top ten.
    pub fn rev_range(&self, ranks: impl RangeBounds<usize>) -> Elements<'a, (Bytes, f64)> {
        self.elements(Span::Ranks(half_open(ranks)), End::Back)
    }

    /// The members with these scores, ascending. A member that keeps its score throughout is
    /// returned once, whatever else is written meanwhile.
    pub fn range_by_score(&self, scores: impl RangeBounds<f64>) -> Elements<'a, (Bytes, f64)> {
        self.elements(Span::scores(scores), End::Front)
    }

    /// Like [`range_by_score`](Self::range_by_score), descending.
    pub fn rev_range_by_score(&self, scores: impl RangeBounds<f64>) -> Elements<'a, (Bytes, f64)> {
        self.elements(Span::scores(scores), End::Back)
    }

    /// The members whose bytes lie in a range, ascending. The result is unspecified unless all
    /// members have the same score.
    pub fn range_by_member(&self, members: impl IntoKeyRange) -> Elements<'a, (Bytes, f64)> {
        self.elements(Span::Members(members.into_key_range()), End::Front)
    }

    /// The number of members with these scores.
    pub async fn count(&self, scores: impl RangeBounds<f64> + Send) -> Result<usize> {
        let span = Span::scores(scores);
        on!(self.0, |db, key| db.sorted_set_count(key, span.interval()))
    }

    /// Removes the members from rank `first` to rank `last`, both included, and returns how many.
    /// A negative rank counts from the highest score, so `(0, -11)` keeps the top ten.
    pub async fn remove_by_rank(&self, first: i64, last: i64) -> Result<usize> {
        on!(self.0, |db, key| db.sorted_set_remove_range(key, Interval::Ranks(first, last)))
    }

    /// Removes the members with these scores, and returns how many.
    pub async fn remove_by_score(&self, scores: impl RangeBounds<f64> + Send) -> Result<usize> {
        let span = Span::scores(scores);
        on!(self.0, |db, key| db.sorted_set_remove_range(key, span.interval()))
    }

    fn elements(&self, span: Span, from: End) -> Elements<'a, (Bytes, f64)> {
        Elements::new(&self.0, Unread { span, from, last: None, skipped: 0 })
    }
}

/// An [`Interval`] that owns its bounds.
#[derive(Clone)]
enum Span {
    Ranks(Range<usize>),
    Scores(Bound<f64>, Bound<f64>),
    Members(KeyRange),
}

impl Span {
    fn scores(scores: impl RangeBounds<f64>) -> Self {
        Self::Scores(scores.start_bound().cloned(), scores.end_bound().cloned())
    }

    fn interval(&self) -> Interval<'_> {
        match self {
            Self::Ranks(ranks) if ranks.is_empty() => Interval::Ranks(1, 0),
            Self::Ranks(ranks) => Interval::Ranks(signed(ranks.start), signed(ranks.end - 1)),
            Self::Scores(min, max) => Interval::Scores(*min, *max),
            Self::Members(members) => Interval::Members(
                match &members.start {
                    Bound::Included(member) => MemberBound::Before(member),
                    Bound::Excluded(member) => MemberBound::After(member),
                    Bound::Unbounded => MemberBound::Lowest,
                },
                match &members.end {
                    Bound::Included(member) => MemberBound::After(member),
                    Bound::Excluded(member) => MemberBound::Before(member),
                    Bound::Unbounded => MemberBound::Highest,
                },
            ),
        }
    }
}

/// Many members may share a score, so a range of scores goes on at an offset within the last score.
/// Each chunk overlaps the one before, which proves that removals have not made the offset too
/// large.
#[derive(Clone)]
struct Unread {
    span: Span,
    from: End,
    /// The last member that was returned, unless the span is one of ranks.
    last: Option<(Bytes, f64)>,
    skipped: usize,
}

impl Unread {
    fn is_ahead(&self, (member, score): &(Bytes, f64)) -> bool {
        self.last.as_ref().is_none_or(|(last, last_score)| match self.from {
            End::Front => (score, member) > (last_score, last),
            End::Back => (score, member) < (last_score, last),
        })
    }
}

impl Cursor for Unread {
    type Item = (Bytes, f64);

    async fn read(
        &mut self,
        target: &Target<'_>,
        count: usize,
        chunk: &mut Vec<Self::Item>,
    ) -> Result<bool> {
        let from = self.from;
        let skipped = self.skipped;
        let count_max = count + 1;
        let selection = Selection { interval: self.span.interval(), from, skipped, count_max };
        let mut keep = |member: &[u8], score| chunk.push((owned(member), score));
        let len = on!(target, |db, key| db.sorted_set_range(key, selection, &mut keep))?;
        if skipped > 0 && chunk.first().is_none_or(|first| self.is_ahead(first)) {
            self.skipped = skipped.saturating_sub(count);
            chunk.clear();
            return Ok(true);
        }
        let Some((member, score)) = chunk.last().cloned() else { return Ok(false) };
        let ties = chunk.iter().filter(|(_, other)| *other == score).count();
        chunk.retain(|scored| self.is_ahead(scored));
        match &mut self.span {
            Span::Ranks(ranks) => {
                ranks.start += len;
                return Ok(len == count_max);
            }
            // Members with different scores could otherwise lead in a circle.
            Span::Members(_) if chunk.is_empty() => return Ok(false),
            Span::Members(members) => members.start = Bound::Excluded(member.to_vec()),
            Span::Scores(min, max) => {
                *(if from == End::Front { min } else { max }) = Bound::Included(score);
                self.skipped = if ties == len { skipped + len - 1 } else { ties - 1 };
            }
        }
        if !chunk.is_empty() {
            self.last = Some((member, score));
        }
        Ok(len == count_max)
    }
}
