//! XDELEX and XACKDEL, which remove entries and heed the consumer groups.

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::streams::{References, Removal};
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::builtin::arguments::Slices;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;

use super::arguments::{self, Ids, is_option};

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("stream", Categories::STREAM).since("8.2.0");
    group
        .command("xackdel", AtLeast(6), async |cx| remove(cx, Some(cx.args.at(2))).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::UPDATE | Access::DELETE))
        .summary("Acknowledges entries in a group, and removes them from the stream.")
        .arguments(
            "key:key group:string [condition(keepref=KEEPREF|delref=DELREF|acked=ACKED)] \
                 ids=IDS{numids:integer id:string...}",
        )
        .complexity("O(log N) for each id; with `DELREF` or `ACKED`, for each group too");
    group
        .command("xdelex", AtLeast(5), async |cx| remove(cx, None).await)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Removes entries from a stream, and can heed its groups.")
        .arguments(
            "key:key [condition(keepref=KEEPREF|delref=DELREF|acked=ACKED)] \
                 ids=IDS{numids:integer id:string...}",
        )
        .complexity("O(log N) for each id; with `DELREF` or `ACKED`, for each group too");
}

async fn remove(cx: &mut Context<'_>, group: Option<&[u8]>) -> Outcome {
    let key = cx.args.at(1);
    let (references, texts) = match parse(cx, if group.is_some() { 3 } else { 2 }) {
        Ok(parsed) => parsed,
        Err(refusal) => return cx.db.stream_has_group(key, b"").await.and(Err(refusal)),
    };
    let ids = texts.iter().copied().map(arguments::id).collect::<Result<Ids>>();
    let outcomes = match (ids, group) {
        (Ok(ids), None) => cx.db.stream_remove_with(key, &ids, references).await?,
        (Ok(ids), Some(group)) => {
            cx.db.stream_acknowledge_and_remove(key, group, &ids, references).await?
        }
        (Err(refusal), _) => match cx.db.stream_has_group(key, group.unwrap_or_default()).await? {
            Some(has_group) if has_group || group.is_none() => return Err(refusal),
            _ => vec![Removal::Absent; texts.len()],
        },
    };
    cx.reply.array(outcomes.len());
    for outcome in outcomes {
        cx.reply.integer(match outcome {
            Removal::Absent => -1,
            Removal::Removed => 1,
            Removal::Referred => 2,
        });
    }
    Ok(())
}

/// Returns the option, and the ids before they are parsed.
fn parse<'c>(cx: &Context<'c>, mut next: usize) -> Result<(References, Slices<'c>)> {
    let mut references = None;
    let mut ids = None;
    while next < cx.args.len() {
        if let Some(named) = arguments::references(cx, next).filter(|_| references.is_none()) {
            references = Some(named);
            next += 1;
        } else if is_option(cx, next, "ids") {
            let count =
                cx.args.at_least(next + 1, 1, "ERR Number of IDs must be a positive integer")?;
            let rest = cx.args.from(next + 2);
            if count > rest.len() {
                let text = "ERR The `numids` parameter must match the number of arguments";
                return Err(Refusal::text(text));
            }
            ids = Some(rest.take(count).collect());
            next += 2 + count;
        } else {
            return Err(Refusal::SYNTAX);
        }
    }
    let ids = ids.ok_or(Refusal::text("ERR IDS option is required"))?;
    Ok((references.unwrap_or_default(), ids))
}
