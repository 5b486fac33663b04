//! SORT and SORT_RO.

use ferrokit_redis::sort::{SortBy, SortOptions};

use super::key_specs::{KeySpec, READ, WRITTEN};
use super::table::{CommandInfo, Keys, category, flag};
use super::{Context, Outcome, Refusal};
use crate::session::special;

const BY_OR_GET: KeySpec =
    KeySpec::unknown(READ, "`BY` and `GET` read keys whose names are made from the elements");
const STORE: KeySpec = KeySpec::unknown(WRITTEN, "`STORE` can be anywhere among the arguments");

const SORT: CommandInfo = CommandInfo {
    arity: -2,
    categories: category::SET | category::SORTEDSET | category::LIST | category::DANGEROUS,
    group: "generic",
    complexity: "O(N+M*log(M)) where N is the number of elements in the list or set to sort, and \
                 M the number of returned elements. When the elements are not sorted, complexity \
                 is O(N).",
    ..CommandInfo::DEFAULT
};

pub(super) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "sort",
        keys: Keys::several(&[KeySpec::at(1, READ), BY_OR_GET, STORE]),
        flags: flag::WRITE | flag::DENYOOM | flag::MOVABLE_KEYS,
        summary: "Puts the elements of a collection in order; can store the outcome.",
        handler: boxed!(run, true),
        ..SORT
    },
    CommandInfo {
        name: "sort_ro",
        keys: Keys::several(&[KeySpec::at(1, READ), BY_OR_GET]),
        flags: flag::READONLY | flag::MOVABLE_KEYS,
        since: "7.0.0",
        summary: "Puts the elements of a collection in order, without storing them.",
        handler: boxed!(run, false),
        ..SORT
    },
];

/// Returns the options, and the key to store the result in.
fn parse<'c>(
    cx: &Context<'c>,
    may_store: bool,
) -> Result<(SortOptions<'c>, Option<&'c [u8]>), Refusal> {
    let (mut options, mut destination, mut next) = (SortOptions::default(), None, 2);
    while next < cx.args.len() {
        let values = cx.args.len() - next - 1;
        if cx.is(next, "asc") || cx.is(next, "desc") {
            options.is_descending = cx.is(next, "desc");
        } else if cx.is(next, "alpha") {
            options.is_alphabetic = true;
        } else if cx.is(next, "limit") && values >= 2 {
            options.skipped = usize::try_from(cx.integer(next + 1)?).unwrap_or(0);
            options.count_max = usize::try_from(cx.integer(next + 2)?).ok();
            next += 2;
        } else if cx.is(next, "by") && values >= 1 {
            next += 1;
            // A pattern without a star turns sorting off, whatever patterns follow.
            let sorts = options.by != SortBy::Nothing && cx.args.at(next).contains(&b'*');
            options.by = if sorts { SortBy::Pattern(cx.args.at(next)) } else { SortBy::Nothing };
        } else if cx.is(next, "get") && values >= 1 {
            next += 1;
            options.get.push(cx.args.at(next));
        } else if cx.is(next, "store") && may_store && values >= 1 {
            next += 1;
            destination = cx.args.get(next);
        } else {
            return Err(Refusal::SYNTAX);
        }
        next += 1;
    }
    Ok((options, destination))
}

async fn run(cx: &mut Context<'_>, may_store: bool) -> Outcome {
    let (mut options, destination) = parse(cx, may_store)?;
    // A script must get the same order each time.
    options.is_deterministic = cx.session.special & special::SCRIPTING != 0;
    if let Some(destination) = destination {
        cx.reply.count(cx.db.sort_into(cx.args.at(1), &options, destination).await?);
        return Ok(());
    }
    let (mark, mut count) = (cx.reply.mark(), 0);
    let mut write = |value: Option<&[u8]>| {
        cx.reply.bulk_or_null(value);
        count += 1;
        cx.reply.while_it_fits()
    };
    cx.db.sort(cx.args.at(1), &options, &mut write).await?;
    cx.reply.insert(mark, |reply| reply.array(count));
    Ok(())
}
