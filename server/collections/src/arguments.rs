//! Arguments that the commands on several types of collections have in common.

use ferrokit_redis::{End, Refusal};
use ferrokit_server_core::commands::builtin::arguments::Slices;
use ferrokit_server_core::commands::context::Context;

/// The arguments of LMPOP and ZMPOP.
pub(crate) struct MultiPop<'c> {
    pub keys: Slices<'c>,
    pub end: End,
    pub count: usize,
}

/// Argument `index` as the count of a pop, if there is one.
pub(crate) fn pop_count(cx: &Context<'_>, index: usize) -> Result<Option<usize>, Refusal> {
    let count = |_| cx.args.at_least(index, 0, "ERR value is out of range, must be positive");
    cx.args.get(index).map(count).transpose()
}

/// Argument `index` as an integer that can be negated.
pub(crate) fn signed_count(cx: &Context<'_>, index: usize) -> Result<i64, Refusal> {
    Some(cx.args.integer(index)?).filter(|count| *count != i64::MIN).ok_or(Refusal::text(
        "ERR value is out of range, value must between -9223372036854775807 and \
         9223372036854775807",
    ))
}

/// The count of HRANDFIELD or ZRANDMEMBER if there is one, and whether `option` follows it.
pub(crate) fn sample_count(cx: &Context<'_>, option: &str) -> Result<(Option<i64>, bool), Refusal> {
    let count = cx.args.get(2).map(|_| signed_count(cx, 2)).transpose()?;
    match cx.args.len() {
        ..=3 => Ok((count, false)),
        4 if cx.args.is(3, option) && count.is_some_and(|count| count.abs() > i64::MAX / 2) => {
            Err(Refusal::text("ERR value is out of range"))
        }
        4 if cx.args.is(3, option) => Ok((count, true)),
        _ => Err(Refusal::SYNTAX),
    }
}

/// Argument `index` as one of two words, for the front and the back.
pub(crate) fn end_at(cx: &Context<'_>, index: usize, words: [&str; 2]) -> Result<End, Refusal> {
    Ok(if cx.is_first_of(index, words)? { End::Front } else { End::Back })
}

/// `numkeys key ... end [COUNT count]`, from argument `first` on.
pub(crate) fn multi_pop<'c>(
    cx: &Context<'c>,
    first: usize,
    ends: [&str; 2],
) -> Result<MultiPop<'c>, Refusal> {
    let keys = cx.args.at_least(first, 1, "ERR numkeys should be greater than 0")?;
    let end = end_at(cx, first + 1 + keys, ends)?;
    let mut next = first + 2 + keys;
    let mut count = 1;
    if cx.args.is(next, "count") && next + 1 < cx.args.len() {
        count = cx.args.at_least(next + 1, 1, "ERR count should be greater than 0")?;
        next += 2;
    }
    if next != cx.args.len() {
        return Err(Refusal::SYNTAX);
    }
    Ok(MultiPop { keys: cx.args.from(first + 1).take(keys).collect(), end, count })
}
