//! Where in a document the clauses of a query match, and how close together.

use std::ops::Range;

use crate::query::Proximity;

/// The positions of the first and the last word of a match.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Span {
    pub(super) first: u32,
    pub(super) last: u32,
}

impl Span {
    fn words(self) -> u64 {
        u64::from(self.last - self.first) + 1
    }
}

/// Keeps the positions that come right after one of `earlier`. Returns whether there are any.
#[inline]
pub(super) fn keep_followers(positions: &mut Vec<u32>, mut earlier: &[u32]) -> bool {
    positions.retain(|&position| {
        let wanted = position.saturating_sub(1);
        earlier = &earlier[earlier.iter().take_while(|&&other| other < wanted).count()..];
        earlier.first() == Some(&wanted)
    });
    !positions.is_empty()
}

/// Finds the places at which all clauses are close enough.
///
/// Each of `clauses` is a range of `spans` that is sorted and not empty. The ranges are used up.
/// `found` gets each place, in the order of their starts, and returns whether it wants more.
pub(super) fn find(
    proximity: Proximity,
    spans: &[Span],
    clauses: &mut [Range<usize>],
    mut found: impl FnMut(Span) -> bool,
) {
    let next = if proximity.in_order { next_in_order } else { next_in_any_order };
    while let Some((span, between)) = next(spans, clauses) {
        if between <= u64::from(proximity.slop) && !found(span) {
            return;
        }
    }
}

/// The next match of the first clause, each other clause as soon as possible after the one before,
/// and the number of words between them.
fn next_in_order(spans: &[Span], clauses: &mut [Range<usize>]) -> Option<(Span, u64)> {
    let (leader, followers) = clauses.split_first_mut()?;
    let mut whole = spans[leader.next()?];
    let mut between = 0;
    for clause in followers {
        // Later matches begin later, but may end sooner.
        clause.start +=
            spans[clause.clone()].iter().take_while(|it| it.first <= whole.first).count();
        let rest = &spans[clause.clone()];
        let skipped = rest.partition_point(|span| span.first <= whole.last);
        let Some(span) = rest.get(skipped) else { return Some((whole, u64::MAX)) };
        between += u64::from(span.first - whole.last - 1);
        whole.last = span.last;
    }
    Some((whole, between))
}

/// The window around the current match of each clause. The earliest of them then moves on.
fn next_in_any_order(spans: &[Span], clauses: &mut [Range<usize>]) -> Option<(Span, u64)> {
    let mut whole = Span { first: u32::MAX, last: 0 };
    let mut matched = 0;
    let mut earliest = 0;
    for (index, clause) in clauses.iter().enumerate() {
        let span = *spans[clause.clone()].first()?;
        if span.first < whole.first {
            whole.first = span.first;
            earliest = index;
        }
        whole.last = whole.last.max(span.last);
        matched += span.words();
    }
    clauses.get_mut(earliest)?.start += 1;
    Some((whole, whole.words().saturating_sub(matched)))
}

/// The root of the sum of the squares of the least distances between neighbouring clauses, and at
/// least 1.
pub(super) fn distance(spans: &[Span], clauses: &[Range<usize>]) -> f64 {
    let least = |pair: &[Range<usize>]| {
        f64::from(least_distance(&spans[pair[0].clone()], &spans[pair[1].clone()]))
    };
    clauses.windows(2).map(|pair| least(pair).powi(2)).sum::<f64>().sqrt().max(1.0)
}

fn least_distance(mut left: &[Span], mut right: &[Span]) -> u32 {
    let mut least = u32::MAX;
    while let (Some(one), Some(other)) = (left.first(), right.first()) {
        least = least.min(one.first.max(other.first).saturating_sub(one.last.min(other.last)));
        if one.last < other.last {
            left = &left[1..];
        } else {
            right = &right[1..];
        }
    }
    least
}
