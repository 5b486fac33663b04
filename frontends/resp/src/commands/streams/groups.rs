//! The subcommands of XGROUP.

use ferrokit_redis::streams::{ConsumerName, GroupPosition, GroupRefusal};
use ferrokit_redis::{Refusal, Result};

use super::arguments::{self, is_option};
use crate::commands::{Context, Outcome, help};

const HELP: &[&str] = &[
    "CREATE <key> <group> <id>|$ [MKSTREAM] [ENTRIESREAD <count>]",
    "    Add a group that reads what follows the id. MKSTREAM allows an absent key.",
    "    ENTRIESREAD says how many entries lie behind the group, for its lag.",
    "CREATECONSUMER <key> <group> <consumer>",
    "    Add a consumer to a group.",
    "DELCONSUMER <key> <group> <consumer>",
    "    Delete a consumer. Its entries are no longer pending.",
    "DESTROY <key> <group>",
    "    Delete a group with its consumers.",
    "SETID <key> <group> <id>|$ [ENTRIESREAD <count>]",
    "    Let a group continue after the id.",
];

pub(super) async fn create(cx: &mut Context<'_>) -> Outcome {
    let (key, group) = (cx.args.at(2), cx.args.at(3));
    let (entries_read, creates_stream) = options(cx, true)?;
    let last_id = match cx.args.at(4) {
        _ if cx.args.len() > 8 => Err(help::wrong_subcommand(cx, "XGROUP")),
        b"$" => Ok(None),
        text => arguments::id(text).map(Some),
    };
    if last_id.is_err() && cx.db.stream_has_group(key, group).await?.is_none() && !creates_stream {
        return Err(GroupRefusal::NO_STREAM);
    }
    let position = GroupPosition { last_id: last_id?, entries_read };
    cx.db.stream_create_group(key, group, position, creates_stream).await?;
    cx.reply.ok();
    Ok(())
}

pub(super) async fn set_id(cx: &mut Context<'_>) -> Outcome {
    let (key, group) = (cx.args.at(2), cx.args.at(3));
    let (entries_read, _) = options(cx, false)?;
    let last_id = match cx.args.at(4) {
        _ if cx.args.len() > 7 => Err(help::wrong_subcommand(cx, "XGROUP")),
        b"$" => Ok(None),
        text => arguments::id_or_extreme(text, 0).map(Some),
    };
    if last_id.is_err()
        && !cx.db.stream_has_group(key, group).await?.ok_or(GroupRefusal::NO_STREAM)?
    {
        return Err(GroupRefusal::Managing.about(key, group));
    }
    cx.db.stream_move_group(key, group, GroupPosition { last_id: last_id?, entries_read }).await?;
    cx.reply.ok();
    Ok(())
}

pub(super) async fn destroy(cx: &mut Context<'_>) -> Outcome {
    let existed = cx.db.stream_remove_group(cx.args.at(2), cx.args.at(3)).await?;
    cx.reply.integer(existed.into());
    Ok(())
}

pub(super) async fn create_consumer(cx: &mut Context<'_>) -> Outcome {
    let name = ConsumerName { group: cx.args.at(3), consumer: cx.args.at(4) };
    let is_new = cx.db.stream_create_consumer(cx.args.at(2), name).await?;
    cx.reply.integer(is_new.into());
    Ok(())
}

pub(super) async fn remove_consumer(cx: &mut Context<'_>) -> Outcome {
    let name = ConsumerName { group: cx.args.at(3), consumer: cx.args.at(4) };
    let pending = cx.db.stream_remove_consumer(cx.args.at(2), name).await?;
    cx.reply.count(pending);
    Ok(())
}

pub(super) async fn show_help(cx: &mut Context<'_>) -> Outcome {
    help::write(cx.reply, "XGROUP", HELP);
    Ok(())
}

/// Returns the value of ENTRIESREAD, and whether MKSTREAM is given.
fn options(cx: &Context<'_>, may_create: bool) -> Result<(Option<u64>, bool)> {
    let (mut entries_read, mut creates_stream, mut next) = (None, false, 5);
    while next < cx.args.len() {
        if may_create && cx.is(next, "mkstream") {
            (creates_stream, next) = (true, next + 1);
        } else if is_option(cx, next, "entriesread") {
            let count = cx.integer(next + 1)?;
            if count < -1 {
                return Err(Refusal::text("ERR value for ENTRIESREAD must be positive or -1"));
            }
            (entries_read, next) = (u64::try_from(count).ok(), next + 2);
        } else {
            return Err(help::wrong_subcommand(cx, "XGROUP"));
        }
    }
    Ok((entries_read, creates_stream))
}
