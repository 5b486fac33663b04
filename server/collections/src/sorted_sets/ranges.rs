//! ZRANGE and the other commands on a range of a sorted set.

use std::ops::Bound;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::score::parse_score_bound;
use ferrokit_redis::sorted_sets::{Interval, MemberBound, Selection};
use ferrokit_redis::{End, Refusal};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::entry::Treatment;

use super::{write_header, write_member};

const LIMIT_OF_RANKS: Refusal = Refusal::text(
    "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
);
const SCORES_OF_MEMBERS: Refusal =
    Refusal::text("ERR syntax error, WITHSCORES not supported in combination with BYLEX");

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("sorted-set", Categories::SORTEDSET).since("2.8.9");
    group
        .command("zcount", Exactly(4), async |cx| count(cx, By::Score).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Counts the members between two scores.")
        .arguments("key:key min:double max:double")
        .complexity("O(log(N)) for a set of N members")
        .since("2.0.0");
    group
        .command("zlexcount", Exactly(4), async |cx| count(cx, By::Member).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Counts the members between two names.")
        .arguments("key:key min:string max:string")
        .complexity("O(log(N)) for a set of N members");
    group
        .command("zrange", AtLeast(4), async |cx| list(cx, Form::General).await)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Lists the members between two ranks, scores or names.")
        .arguments(
            "key:key start:string stop:string [sortby(byscore=BYSCORE|bylex=BYLEX)@6.2.0] \
                 [rev=REV@6.2.0] [limit=LIMIT{offset:integer count:integer}@6.2.0] \
                 [withscores=WITHSCORES]",
        )
        .complexity("O(log(N)+M) for M of N members")
        .since("1.2.0");
    group
        .command("zrangebylex", AtLeast(4), async |cx| {
            list(cx, Form::Fixed(By::Member, End::Front)).await
        })
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Lists the members between two names, lowest first.")
        .arguments("key:key min:string max:string [limit=LIMIT{offset:integer count:integer}]")
        .complexity("O(log(N)+M) for M of N members")
        .replaced("6.2.0", "`ZRANGE`");
    group
        .command("zrangebyscore", AtLeast(4), async |cx| {
            list(cx, Form::Fixed(By::Score, End::Front)).await
        })
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Lists the members between two scores, lowest first.")
        .arguments(
            "key:key min:double max:double [withscores=WITHSCORES@2.0.0] \
                 [limit=LIMIT{offset:integer count:integer}]",
        )
        .complexity("O(log(N)+M) for M of N members")
        .since("1.0.5")
        .replaced("6.2.0", "`ZRANGE`");
    group
        .command("zrangestore", AtLeast(5), store)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::WRITTEN))
        .keys(Keys::at(2, Access::READ))
        .summary("Copies a range of a sorted set to a key.")
        .arguments(
            "dst:key src:key#1 min:string max:string [sortby(byscore=BYSCORE|bylex=BYLEX)] \
                 [rev=REV] [limit=LIMIT{offset:integer count:integer}]",
        )
        .complexity("O(M*log(N)) for M of N members")
        .since("6.2.0");
    group
        .treated(Treatment::COMBINES)
        .command("zremrangebylex", Exactly(4), async |cx| remove(cx, By::Member).await)
        .flags(Flags::WRITE)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Deletes the members between two names.")
        .arguments("key:key min:string max:string")
        .complexity("O(log(N)+M) for M of N members");
    group
        .treated(Treatment::COMBINES)
        .command("zremrangebyrank", Exactly(4), async |cx| remove(cx, By::Rank).await)
        .flags(Flags::WRITE)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Deletes the members between two ranks.")
        .arguments("key:key start:integer stop:integer")
        .complexity("O(log(N)+M) for M of N members")
        .since("2.0.0");
    group
        .treated(Treatment::COMBINES)
        .command("zremrangebyscore", Exactly(4), async |cx| remove(cx, By::Score).await)
        .flags(Flags::WRITE)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Deletes the members between two scores.")
        .arguments("key:key min:double max:double")
        .complexity("O(log(N)+M) for M of N members")
        .since("1.2.0");
    group
        .command("zrevrange", AtLeast(4), async |cx| {
            list(cx, Form::Fixed(By::Rank, End::Back)).await
        })
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Lists the members between two ranks, highest first.")
        .arguments("key:key start:integer stop:integer [withscores=WITHSCORES]")
        .complexity("O(log(N)+M) for M of N members")
        .since("1.2.0")
        .replaced("6.2.0", "`ZRANGE`");
    group
        .command("zrevrangebylex", AtLeast(4), async |cx| {
            list(cx, Form::Fixed(By::Member, End::Back)).await
        })
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Lists the members between two names, highest first.")
        .arguments("key:key max:string min:string [limit=LIMIT{offset:integer count:integer}]")
        .complexity("O(log(N)+M) for M of N members")
        .replaced("6.2.0", "`ZRANGE`");
    group
        .command("zrevrangebyscore", AtLeast(4), async |cx| {
            list(cx, Form::Fixed(By::Score, End::Back)).await
        })
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Lists the members between two scores, highest first.")
        .arguments(
            "key:key max:double min:double [withscores=WITHSCORES] \
                 [limit=LIMIT{offset:integer count:integer}]",
        )
        .complexity("O(log(N)+M) for M of N members")
        .since("2.2.0")
        .replaced("6.2.0", "`ZRANGE`");
}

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

async fn list(cx: &mut Context<'_>, form: Form) -> Outcome {
    let (selection, has_scores) = selection(cx, form)?;
    let mark = cx.reply.mark();
    let mut write =
        |member: &[u8], score: f64| write_member(cx.reply, member, has_scores.then_some(score));
    let count = cx.db.sorted_set_range(cx.args.at(1), selection, &mut write).await?;
    cx.reply.insert(mark, |reply| write_header(reply, count, has_scores));
    Ok(())
}

async fn store(cx: &mut Context<'_>) -> Outcome {
    let (selection, _) = selection(cx, Form::Store)?;
    cx.reply.count(cx.db.sorted_set_range_into(cx.args.at(2), selection, cx.args.at(1)).await?);
    Ok(())
}

async fn count(cx: &mut Context<'_>, by: By) -> Outcome {
    let interval = interval(cx, by, 2, 3)?;
    cx.reply.count(cx.db.sorted_set_count(cx.args.at(1), interval).await?);
    Ok(())
}

async fn remove(cx: &mut Context<'_>, by: By) -> Outcome {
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
    let mut next = first + 2;
    let mut offset = 0;
    let mut count = -1;
    let mut has_scores = false;
    while next < cx.args.len() {
        if cx.args.is(next, "withscores") && form != Form::Store {
            has_scores = true;
        } else if cx.args.is(next, "limit") && next + 2 < cx.args.len() {
            offset = cx.args.integer(next + 1)?;
            count = cx.args.integer(next + 2)?;
            next += 2;
        } else if cx.args.is(next, "rev") && from.is_none() {
            from = Some(End::Back);
        } else if cx.args.is(next, "byscore") && by.is_none() {
            by = Some(By::Score);
        } else if cx.args.is(next, "bylex") && by.is_none() {
            by = Some(By::Member);
        } else {
            return Err(Refusal::SYNTAX);
        }
        next += 1;
    }
    let by = by.unwrap_or(By::Rank);
    let from = from.unwrap_or(End::Front);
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
    let low = cx.args.at(min);
    let high = cx.args.at(max);
    Ok(match by {
        By::Rank => Interval::Ranks(cx.args.integer(min)?, cx.args.integer(max)?),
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
