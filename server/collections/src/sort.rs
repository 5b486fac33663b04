//! SORT and SORT_RO.

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::{Command, slot_of};
use ferrokit_redis::Refusal;
use ferrokit_redis::sort::{SortBy, SortOptions};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::permission;

const PATTERN_KEYS: &str = "`BY` and `GET` read keys whose names are made from the elements";
const COMPLEXITY: &str = "O(N+M*log(M)) where N is the number of elements in the list or set to \
    sort, and M the number of returned elements. When the elements are not sorted, complexity is \
    O(N).";

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group(
        "generic",
        Categories::SET | Categories::SORTEDSET | Categories::LIST | Categories::DANGEROUS,
    );
    group
        .command("sort", AtLeast(2), async |cx| sort(cx, Store::Allowed).await)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::READ))
        .keys(Keys::unknown(Access::READ).notes(PATTERN_KEYS))
        .keys(Keys::unknown(Access::WRITTEN).notes("`STORE` can be anywhere among the arguments"))
        .find_keys(keys_of_sort)
        .summary("Puts the elements of a collection in order; can store the outcome.")
        .arguments(
            "key:key [by-pattern:pattern=BY#1\"pattern\"] [limit=LIMIT{offset:integer \
                 count:integer}] [get-pattern:pattern=GET#1\"pattern\"..+] [order(asc=ASC|\
                 desc=DESC)] [sorting=ALPHA] [destination:key=STORE#2]",
        )
        .complexity(COMPLEXITY)
        .since("1.0.0");
    group
        .command("sort_ro", AtLeast(2), async |cx| sort(cx, Store::Refused).await)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .keys(Keys::unknown(Access::READ).notes(PATTERN_KEYS))
        .summary("Puts the elements of a collection in order, without storing them.")
        .arguments(
            "key:key [by-pattern:pattern=BY#1\"pattern\"] [limit=LIMIT{offset:integer \
                 count:integer}] [get-pattern:pattern=GET#1\"pattern\"..+] [order(asc=ASC|\
                 desc=DESC)] [sorting=ALPHA]",
        )
        .complexity(COMPLEXITY)
        .since("7.0.0");
}

/// Whether the option STORE may name a destination.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Store {
    Allowed,
    Refused,
}

/// Returns the options, and the key to store the result in.
fn parse<'c>(
    cx: &Context<'c>,
    store: Store,
) -> Result<(SortOptions<'c>, Option<&'c [u8]>), Refusal> {
    let mut options = SortOptions::default();
    let mut destination = None;
    let mut next = 2;
    while next < cx.args.len() {
        let values = cx.args.len() - next - 1;
        if cx.args.is(next, "asc") || cx.args.is(next, "desc") {
            options.is_descending = cx.args.is(next, "desc");
        } else if cx.args.is(next, "alpha") {
            options.is_alphabetic = true;
        } else if cx.args.is(next, "limit") && values >= 2 {
            options.skipped = usize::try_from(cx.args.integer(next + 1)?).unwrap_or(0);
            options.count_max = usize::try_from(cx.args.integer(next + 2)?).ok();
            next += 2;
        } else if cx.args.is(next, "by") && values >= 1 {
            next += 1;
            // A pattern without a star turns sorting off, whatever patterns follow.
            let sorts = options.by != SortBy::Nothing && cx.args.at(next).contains(&b'*');
            if cx.args.at(next).contains(&b'*') {
                check_pattern(cx, "BY", cx.args.at(next))?;
            }
            options.by = if sorts { SortBy::Pattern(cx.args.at(next)) } else { SortBy::Nothing };
        } else if cx.args.is(next, "get") && values >= 1 {
            next += 1;
            check_pattern(cx, "GET", cx.args.at(next))?;
            options.get.push(cx.args.at(next));
        } else if cx.args.is(next, "store") && store == Store::Allowed && values >= 1 {
            next += 1;
            destination = cx.args.get(next);
        } else {
            return Err(Refusal::SYNTAX);
        }
        next += 1;
    }
    Ok((options, destination))
}

/// A pattern may lead to any key.
fn check_pattern(cx: &Context<'_>, option: &str, pattern: &[u8]) -> Outcome {
    if cx.services.router.is_some() && !keeps_slot(pattern, cx.args.at(1)) {
        return Err(Refusal::Text(format!(
            "ERR {option} option of SORT denied in Cluster mode when keys formed by the pattern may \
             be in different slots."
        ).into()));
    }
    if permission::may_read_any_key(cx.session, cx.entry, cx.args) {
        return Ok(());
    }
    let text = format!("ERR {option} option of SORT denied due to insufficient ACL permissions.");
    Err(Refusal::Text(text.into()))
}

/// Whether all keys of a pattern have the slot of `key`: its hash tag ends before the star.
fn keeps_slot(pattern: &[u8], key: &[u8]) -> bool {
    let Some(star) = pattern.iter().position(|byte| *byte == b'*') else { return true };
    let start = &pattern[..star];
    let tag = start.splitn(2, |byte| *byte == b'{').nth(1).unwrap_or_default();
    let has_tag = tag.iter().position(|byte| *byte == b'}').is_some_and(|len| len > 0);
    has_tag && slot_of(start) == slot_of(key)
}

async fn sort(cx: &mut Context<'_>, store: Store) -> Outcome {
    let (mut options, destination) = parse(cx, store)?;
    // A script must get the same order each time.
    options.is_deterministic = cx.origin.is_script();
    if let Some(destination) = destination {
        cx.reply.count(cx.db.sort_into(cx.args.at(1), &options, destination).await?);
        return Ok(());
    }
    let mark = cx.reply.mark();
    let mut count = 0;
    let mut write = |value: Option<&[u8]>| {
        cx.reply.bulk_or_null(value);
        count += 1;
        cx.reply.while_it_fits()
    };
    cx.db.sort(cx.args.at(1), &options, &mut write).await?;
    cx.reply.insert(mark, |reply| reply.array(count));
    Ok(())
}

fn keys_of_sort(args: Command<'_>) -> Vec<(usize, Access)> {
    let destination = sort_destination(args).map(|index| (index, Access::WRITTEN));
    std::iter::once((1, Access::READ)).chain(destination).collect()
}

/// Returns the index of SORT's destination key. It follows the last STORE that is not an argument
/// of another option.
fn sort_destination(args: Command<'_>) -> Option<usize> {
    let mut index = 2;
    let mut destination = None;
    while let Some(option) = args.get(index) {
        if option.eq_ignore_ascii_case(b"limit") {
            index += 2;
        } else if option.eq_ignore_ascii_case(b"by") || option.eq_ignore_ascii_case(b"get") {
            index += 1;
        } else if option.eq_ignore_ascii_case(b"store") && index + 1 < args.len() {
            index += 1;
            destination = Some(index);
        }
        index += 1;
    }
    destination
}
