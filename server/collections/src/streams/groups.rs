//! The subcommands of XGROUP.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::streams::{ConsumerName, GroupPosition, GroupRefusal};
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::builtin::help;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;

use super::arguments::{self, is_option};

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("stream", Categories::empty());
    group
        .container("xgroup")
        .summary("Manages the consumer groups of a stream.")
        .complexity("Depends on the subcommand.")
        .since("5.0.0");

    let mut group = commands.group("stream", Categories::STREAM).since("5.0.0");
    group
        .command("xgroup|create", AtLeast(5), create)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(2, Access::RW | Access::INSERT))
        .summary("Adds a consumer group to a stream.")
        .arguments(
            "key:key group:string id-selector(id:string|new-id=$) [mkstream=MKSTREAM] \
                 [entries-read:integer=ENTRIESREAD]",
        )
        .complexity("O(log N)");
    group
        .command("xgroup|createconsumer", Exactly(5), create_consumer)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(2, Access::RW | Access::INSERT))
        .summary("Adds a consumer to a group.")
        .arguments("key:key group:string consumer:string")
        .complexity("O(log N)")
        .since("6.2.0");
    group
        .command("xgroup|delconsumer", Exactly(5), remove_consumer)
        .flags(Flags::WRITE)
        .keys(Keys::at(2, Access::RW | Access::DELETE))
        .summary("Removes a consumer with its pending entries.")
        .arguments("key:key group:string consumer:string")
        .complexity("O(log N) for each of its pending entries");
    group
        .command("xgroup|destroy", Exactly(4), destroy)
        .flags(Flags::WRITE)
        .keys(Keys::at(2, Access::RW | Access::DELETE))
        .summary("Removes a group with its consumers.")
        .arguments("key:key group:string")
        .complexity("O(N) for N consumers and pending entries");
    group.help("xgroup|help").summary("Lists the subcommands.");
    group
        .command("xgroup|setid", AtLeast(5), set_id)
        .flags(Flags::WRITE)
        .keys(Keys::at(2, Access::CHANGED))
        .summary("Sets the id after which a group continues.")
        .arguments(
            "key:key group:string id-selector(id:string|new-id=$) \
                 [entriesread:integer=ENTRIESREAD\"entries-read\"]",
        )
        .complexity("O(log N)");
}

async fn create(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(2);
    let group = cx.args.at(3);
    let (entries_read, creates_stream) = options(cx, MkStream::Allowed)?;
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

async fn set_id(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(2);
    let group = cx.args.at(3);
    let (entries_read, _) = options(cx, MkStream::Refused)?;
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

async fn destroy(cx: &mut Context<'_>) -> Outcome {
    let existed = cx.db.stream_remove_group(cx.args.at(2), cx.args.at(3)).await?;
    cx.reply.integer(existed.into());
    Ok(())
}

async fn create_consumer(cx: &mut Context<'_>) -> Outcome {
    let name = ConsumerName { group: cx.args.at(3), consumer: cx.args.at(4) };
    let is_new = cx.db.stream_create_consumer(cx.args.at(2), name).await?;
    cx.reply.integer(is_new.into());
    Ok(())
}

async fn remove_consumer(cx: &mut Context<'_>) -> Outcome {
    let name = ConsumerName { group: cx.args.at(3), consumer: cx.args.at(4) };
    let pending = cx.db.stream_remove_consumer(cx.args.at(2), name).await?;
    cx.reply.count(pending);
    Ok(())
}

/// Whether a subcommand takes MKSTREAM.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MkStream {
    Allowed,
    Refused,
}

/// Returns the value of ENTRIESREAD, and whether MKSTREAM is given.
fn options(cx: &Context<'_>, mk_stream: MkStream) -> Result<(Option<u64>, bool)> {
    let mut entries_read = None;
    let mut creates_stream = false;
    let mut next = 5;
    while next < cx.args.len() {
        if mk_stream == MkStream::Allowed && cx.args.is(next, "mkstream") {
            creates_stream = true;
            next += 1;
        } else if is_option(cx, next, "entriesread") {
            let count = cx.args.integer(next + 1)?;
            if count < -1 {
                return Err(Refusal::text("ERR value for ENTRIESREAD must be positive or -1"));
            }
            entries_read = u64::try_from(count).ok();
            next += 2;
        } else {
            return Err(help::wrong_subcommand(cx, "XGROUP"));
        }
    }
    Ok((entries_read, creates_stream))
}
