//! Ranges of a sorted set, by rank, score or member. Each is first turned into a range of ranks, so
//! neither counting nor skipping visits members.

use std::ops::{Bound, ControlFlow, Range};

use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_work::Holding;

use super::Scored;
use crate::collection::{ADDED_AT_ONCE, Collection, End, scored};
use crate::datatypes::lists::ranks_between;
use crate::layout::value::Type;

/// Adjacent members of a sorted set.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Interval<'a> {
    /// From one rank to another. Both are included, and negative ones count from the other end.
    Ranks(i64, i64),
    /// From the lowest score to the highest. NaN is refused.
    Scores(Bound<f64>, Bound<f64>),
    /// From the lowest member to the highest. The result is unspecified unless the members are in
    /// the order of their bytes, as they are with equal scores.
    Members(MemberBound<'a>, MemberBound<'a>),
}

/// A point between members, in the order of their bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberBound<'a> {
    /// Before all members.
    Lowest,
    /// Just before this member.
    Before(&'a [u8]),
    /// Just after this member.
    After(&'a [u8]),
    /// After all members.
    Highest,
}

/// The members that ZRANGE returns.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Selection<'a> {
    /// Where they are.
    pub interval: Interval<'a>,
    /// The end that comes first, and from which ranks count.
    pub from: End,
    /// Members of the interval that are passed over.
    pub skipped: usize,
    /// The most members to return.
    pub count_max: usize,
}

impl<'a> Selection<'a> {
    /// Selects a whole interval.
    pub const fn all(interval: Interval<'a>, from: End) -> Self {
        Self { interval, from, skipped: 0, count_max: usize::MAX }
    }
}

/// Members in their order, with the memory that they take.
#[derive(Default)]
struct Copies {
    members: Vec<Scored>,
    memory: Holding,
}

/// Returns the members with these ranks, unless a command may not hold them at once, or they are
/// longer than the others.
async fn copy_if_few(source: &mut Collection<'_>, ranks: Range<usize>) -> Result<Option<Copies>> {
    let mean_bytes = source.stored_bytes().div_ceil(scored::len(source).max(1));
    let expected_bytes = Holding::bytes_of_copy(mean_bytes).saturating_mul(ranks.len());
    let mut bytes_left = source.store().bytes_to_hold(expected_bytes);
    if bytes_left < expected_bytes {
        return Ok(None);
    }
    let mut copies = Copies::default();
    let mut keep = |member: &[u8], score: f64| {
        let Some(left) = bytes_left.checked_sub(Holding::bytes_of_copy(member.len())) else {
            return ControlFlow::Break(());
        };
        bytes_left = left;
        copies.members.push((copies.memory.copy(member), score));
        ControlFlow::Continue(())
    };
    let are_all = scored::visit_while(source, ranks, End::Front, &mut keep).await?;
    Ok(are_all.then_some(copies))
}

/// Fills a new set with members of another. Returns `false` if that has expired meanwhile.
pub(super) async fn copy_range(
    set: &mut Collection<'_>,
    key: &[u8],
    selection: Selection<'_>,
) -> Result<bool> {
    let Selection { interval, from, skipped, count_max } = selection;
    let mut source = set.db().read_collection(key, Type::SortedSet).await?;
    let ranks = ranks_of(&mut source, interval, from).await?;
    let ranks = scored::window(ranks, from, skipped, count_max);
    if let Some(copies) = copy_if_few(&mut source, ranks.clone()).await? {
        drop(source);
        return scored::build(set, &copies.members).await.map(|()| true);
    }
    drop(source);
    scored::make_room(set, ranks.len(), 0).await?;
    for copied in (0..ranks.len()).step_by(ADDED_AT_ONCE) {
        // Opening it for reading would count another hit.
        let mut source = set.db().write_collection(key, Type::SortedSet).await?;
        if !source.exists() {
            return Ok(false);
        }
        let mut members = Vec::new();
        let mut keep = |member: &[u8], score: f64| members.push((member.to_vec(), score));
        let step = scored::window(ranks.clone(), End::Front, copied, ADDED_AT_ONCE);
        scored::visit_ranks(&mut source, step, End::Front, &mut keep).await?;
        drop(source);
        let members: Vec<_> = members.iter().map(|(member, score)| (&member[..], *score)).collect();
        scored::add_all(set, &members).await?;
        set.write_ahead().await?;
    }
    Ok(true)
}

/// Returns the ranks of an interval, counted from the front.
pub(super) async fn ranks_of(
    set: &mut Collection<'_>,
    interval: Interval<'_>,
    from: End,
) -> Result<Range<usize>> {
    let len = scored::len(set);
    let (start, end) = match interval {
        Interval::Ranks(start, stop) => {
            let ranks = ranks_between(start, stop, len);
            return Ok(scored::window(0..len, from, ranks.start, ranks.len()));
        }
        Interval::Scores(min, max) => {
            (rank_of_score(set, min, End::Front).await?, rank_of_score(set, max, End::Back).await?)
        }
        Interval::Members(min, max) => {
            let score = common_score(set).await?;
            (rank_of_member(set, min, score).await?, rank_of_member(set, max, score).await?)
        }
    };
    Ok(start..end.max(start))
}

/// Returns how many members come before one side of an interval of scores.
async fn rank_of_score(set: &mut Collection<'_>, bound: Bound<f64>, side: End) -> Result<usize> {
    match (bound, side) {
        (Bound::Unbounded, End::Front) => Ok(0),
        (Bound::Unbounded, End::Back) => Ok(scored::len(set)),
        (Bound::Included(score) | Bound::Excluded(score), _) if score.is_nan() => {
            Err(Refusal::NOT_A_FLOAT)
        }
        (Bound::Included(score), End::Front) | (Bound::Excluded(score), End::Back) => {
            scored::count_below(set, score).await
        }
        (Bound::Excluded(score), End::Front) | (Bound::Included(score), End::Back) => {
            scored::count_up_to(set, score).await
        }
    }
}

/// Returns the score of all members, if they have the same.
async fn common_score(set: &mut Collection<'_>) -> Result<Option<f64>> {
    let last = scored::len(set).saturating_sub(1);
    let lowest = scored::compare_at(set, 0, &[]).await?.map_or(0.0, |(score, _)| score);
    let highest = scored::compare_at(set, last, &[]).await?.map_or(0.0, |(score, _)| score);
    Ok((lowest == highest).then_some(lowest))
}

/// Returns how many members come before a bound.
async fn rank_of_member(
    set: &mut Collection<'_>,
    bound: MemberBound<'_>,
    common_score: Option<f64>,
) -> Result<usize> {
    let (member, is_after) = match bound {
        MemberBound::Lowest => return Ok(0),
        MemberBound::Highest => return Ok(scored::len(set)),
        MemberBound::Before(member) => (member, false),
        MemberBound::After(member) => (member, true),
    };
    if let Some(score) = common_score {
        let (rank, is_found) = scored::rank(set, member, score).await?;
        return Ok(rank + usize::from(is_found && is_after));
    }
    // Members may still ascend with their scores. Only bisection finds the bound then.
    let mut low = 0_usize;
    let mut high = scored::len(set);
    while low < high {
        let middle = low.midpoint(high);
        let found = scored::compare_at(set, middle, member).await?;
        let is_before = found.is_some_and(|(_, order)| order.is_lt() || is_after && order.is_eq());
        (low, high) = if is_before { (middle + 1, high) } else { (low, middle) };
    }
    Ok(low)
}
