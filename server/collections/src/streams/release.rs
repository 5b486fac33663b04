//! XNACK, which gives pending entries back to their group.

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::shown;
use ferrokit_redis::streams::{GroupRefusal, Recount, ReleaseOptions};
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;

use super::arguments::{self, Ids, is_option, syntax};

const INVALID_COUNT: &str = "ERR numids must be a positive integer";
const MODES: [(&str, Recount); 3] = [
    ("silent", Recount::Decrement),
    ("fail", Recount::Keep),
    ("fatal", Recount::Set(i64::MAX.cast_unsigned())),
];

pub(super) fn declare(commands: &mut Commands) {
    commands
        .group("stream", Categories::STREAM)
        .command("xnack", AtLeast(7), release)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Releases pending entries, so that any consumer can claim them at once.")
        .arguments(
            "key:key group:string mode(silent=SILENT|fail=FAIL|fatal=FATAL) \
                 ids=IDS{numids:integer id:string...} [count:integer=RETRYCOUNT] [force=FORCE]",
        )
        .complexity("O(log N) for each id")
        .since("8.8.0");
}

async fn release(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(1);
    let group = cx.args.at(2);
    let parsed = parse(cx);
    if parsed.is_err() && cx.db.stream_has_group(key, group).await? != Some(true) {
        return Err(GroupRefusal::Claiming.about(key, group));
    }
    let (ids, options) = parsed?;
    let released = cx.db.stream_release(key, group, &ids, options).await?;
    cx.reply.count(released);
    Ok(())
}

fn parse(cx: &Context<'_>) -> Result<(Ids, ReleaseOptions)> {
    let mode = MODES.into_iter().find(|(word, _)| cx.args.is(3, word));
    let (_, recount) = mode.ok_or(Refusal::text("ERR mode must be SILENT, FAIL, or FATAL"))?;
    let mut options = ReleaseOptions { recount, is_forced: false };
    let mut ids = None;
    let mut next = 4;
    while next < cx.args.len() {
        if cx.args.is(next, "force") {
            options.is_forced = true;
            next += 1;
        } else if is_option(cx, next, "retrycount") {
            let count = arguments::count(cx, next + 1)?;
            let count = count.ok_or(Refusal::text("ERR Invalid RETRYCOUNT value, must be >= 0"))?;
            options.recount = Recount::Set(count as u64);
            next += 2;
        } else if is_option(cx, next, "ids") {
            let count = cx.args.at_least(next + 1, 1, INVALID_COUNT)?;
            i32::try_from(count).map_err(|_| Refusal::text(INVALID_COUNT))?;
            let rest = cx.args.from(next + 2);
            if count > rest.len() {
                return Err(Refusal::text("ERR number of IDs doesn't match numids"));
            }
            ids = Some(rest.take(count));
            next += 2 + count;
        } else {
            let option = shown(cx.args.at(next));
            return Err(Refusal::Text(format!("ERR Unrecognized XNACK option '{option}'").into()));
        }
    }
    let ids = ids.ok_or_else(|| syntax("expected IDS keyword"))?;
    Ok((ids.map(arguments::id).collect::<Result<_>>()?, options))
}
