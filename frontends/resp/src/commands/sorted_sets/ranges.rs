//! ZRANGE and the other commands on a range of a sorted set.

use std::ops::Bound;

use ferrokit_redis::End;
use ferrokit_redis::score::parse_score_bound;
use ferrokit_redis::sorted_sets::{Interval, MemberBound, Selection};

use super::{write_header, write_member};
use crate::commands::{Context, Outcome, Refusal};

const LIMIT_OF_RANKS: Refusal = Refusal::text(
    "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
);
const SCORES_OF_MEMBERS: Refusal =
    Refusal::text("ERR syntax error, WITHSCORES not supported in combination with BYLEX");

/// What the ends of a range are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Member,
}

/// The forms of ZRANGE.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// ZRANGE itself.
    General,
    /// ZRANGESTORE.
    Store,
    /// An older command, whose name tells the kind of range and its direction.
    Fixed(By, End),
}

pub(super) async fn list(cx: &mut Context<'_>, form: Form) -> Outcome {
    let ((selection, has_scores), mark) = (selection(cx, form)?, cx.reply.mark());
    let mut write =
        |member: &[u8], score: f64| write_member(cx.reply, member, has_scores.then_some(score));
    let count = cx.db.sorted_set_range(cx.args.at(1), selection, &mut write).await?;
    cx.reply.insert(mark, |reply| write_header(reply, count, has_scores));
    Ok(())
}

pub(super) async fn store(cx: &mut Context<'_>) -> Outcome {
    let (selection, _) = selection(cx, Form::Store)?;
    cx.reply.count(cx.db.sorted_set_range_into(cx.args.at(2), selection, cx.args.at(1)).await?);
    Ok(())
}

pub(super) async fn count(cx: &mut Context<'_>, by: By) -> Outcome {
    let interval = interval(cx, by, 2, 3)?;
    cx.reply.count(cx.db.sorted_set_count(cx.args.at(1), interval).await?);
    Ok(())
}

pub(super) async fn remove(cx: &mut Context<'_>, by: By) -> Outcome {
    let interval = interval(cx, by, 2, 3)?;
    cx.reply.count(cx.db.sorted_set_remove_range(cx.args.at(1), interval).await?);
    Ok(())
}

/// Parses a range with its options. Also returns whether the reply has scores.
fn selection<'c>(cx: &Context<'c>, form: Form) -> Result<(Selection<'c>, bool), Refusal> {
    let (first, mut by, mut from) = match form {
        Form::General => (2, None, None),
        Form::Store => (3, None, None),
        Form::Fixed(by, from) => (2, Some(by), Some(from)),
    };
    let (mut next, mut offset, mut count, mut has_scores) = (first + 2, 0, -1, false);
    while next < cx.args.len() {
        if cx.is(next, "withscores") && form != Form::Store {
            has_scores = true;
        } else if cx.is(next, "limit") && next + 2 < cx.args.len() {
            (offset, count, next) = (cx.integer(next + 1)?, cx.integer(next + 2)?, next + 2);
        } else if cx.is(next, "rev") && from.is_none() {
            from = Some(End::Back);
        } else if cx.is(next, "byscore") && by.is_none() {
            by = Some(By::Score);
        } else if cx.is(next, "bylex") && by.is_none() {
            by = Some(By::Member);
        } else {
            return Err(Refusal::SYNTAX);
        }
        next += 1;
    }
    let (by, from) = (by.unwrap_or(By::Rank), from.unwrap_or(End::Front));
    let (min, max) = if from == End::Front { (first, first + 1) } else { (first + 1, first) };
    let selection = match by {
        By::Rank if count != -1 => return Err(LIMIT_OF_RANKS),
        By::Member if has_scores => return Err(SCORES_OF_MEMBERS),
        By::Rank => Selection::all(interval(cx, by, first, first + 1)?, from),
        // A negative offset skips everything, and a negative count takes everything.
        By::Score | By::Member => Selection {
            interval: interval(cx, by, min, max)?,
            from,
            skipped: usize::try_from(offset).unwrap_or(usize::MAX),
            count_max: usize::try_from(count).unwrap_or(usize::MAX),
        },
    };
    Ok((selection, has_scores))
}

/// Parses the arguments with the indexes `min` and `max`.
fn interval<'c>(cx: &Context<'c>, by: By, min: usize, max: usize) -> Result<Interval<'c>, Refusal> {
    let (low, high) = (cx.args.at(min), cx.args.at(max));
    Ok(match by {
        By::Rank => Interval::Ranks(cx.integer(min)?, cx.integer(max)?),
        By::Score => Interval::Scores(score_bound(low)?, score_bound(high)?),
        By::Member => {
            Interval::Members(member_bound(low, End::Front)?, member_bound(high, End::Back)?)
        }
    })
}

fn score_bound(text: &[u8]) -> Result<Bound<f64>, Refusal> {
    let bound = match text {
        [b'(', score @ ..] => parse_score_bound(score).map(Bound::Excluded),
        score => parse_score_bound(score).map(Bound::Included),
    };
    bound.ok_or(Refusal::text("ERR min or max is not a float"))
}

fn member_bound(text: &[u8], side: End) -> Result<MemberBound<'_>, Refusal> {
    match (text, side) {
        ([b'-'], _) => Ok(MemberBound::Lowest),
        ([b'+'], _) => Ok(MemberBound::Highest),
        ([b'[', member @ ..], End::Front) | ([b'(', member @ ..], End::Back) => {
            Ok(MemberBound::Before(member))
        }
        ([b'[' | b'(', member @ ..], _) => Ok(MemberBound::After(member)),
        _ => Err(Refusal::text("ERR min or max not valid string range item")),
    }
}
