//! SORT and SORT_RO. Strings cannot be sorted, and keys hold nothing else, so only missing
//! keys have a result.

use super::key_specs::{KeySpec, READ, WRITTEN};
use super::table::{CommandInfo, Keys, category, flag};
use super::{Context, Outcome, Refusal};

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

/// Checks the options, and returns the key to store the result in. The other options do not matter
/// without elements.
fn destination<'c>(cx: &Context<'c>, may_store: bool) -> Result<Option<&'c [u8]>, Refusal> {
    let mut destination = None;
    let mut index = 2;
    while let Some(option) = cx.args.get(index) {
        let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
        let arguments = cx.args.len() - index - 1;
        if is(b"asc") || is(b"desc") || is(b"alpha") {
            index += 1;
        } else if is(b"limit") && arguments >= 2 {
            cx.integer(index + 1)?;
            cx.integer(index + 2)?;
            index += 3;
        } else if (is(b"by") || is(b"get")) && arguments >= 1 {
            index += 2;
        } else if is(b"store") && may_store && arguments >= 1 {
            destination = cx.args.get(index + 1);
            index += 2;
        } else {
            return Err(Refusal::SYNTAX);
        }
    }
    Ok(destination)
}

async fn run(cx: &mut Context<'_>, may_store: bool) -> Outcome {
    let destination = destination(cx, may_store)?;
    let key = cx.args.at(1);
    let is_there = cx.db.key_info(key).await?.is_some();
    cx.db.looked_up(key, is_there);
    if is_there {
        return Err(Refusal::WRONG_TYPE);
    }
    match destination {
        Some(destination) => {
            cx.db.delete(&[destination]).await?;
            cx.reply.integer(0);
        }
        None => cx.reply.array(0),
    }
    Ok(())
}
