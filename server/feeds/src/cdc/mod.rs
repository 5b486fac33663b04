//! CDC.CREATE and its relatives: feeds, the streams that get the changes of some keys.
//!
//! In a cluster each runs on all shards. A shard that lacks the feed answers with nothing.

pub(crate) mod info;
pub(crate) mod metrics;
pub(crate) mod reports;

use std::time::Duration;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::{Command, Reply};
use ferrokit_redis::feeds::{Feed, FeedOptions, FeedStart, NO_SUCH_FEED, WhenFull};
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::access::selector::{KeyUse, Selector};
use ferrokit_server_core::commands::all_shards::on_all_shards;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::entry::Treatment;
use ferrokit_server_core::commands::permission;
use ferrokit_server_core::configuration::settings::units::memory_bytes;

const SINCE: &str = "0.2.0";
const ON_FEED: Flags = Flags::ALL_SHARDS.union(Flags::NOSCRIPT).union(Flags::NO_MULTI);
const CHANGES_FEEDS: Flags = ON_FEED.union(Flags::WRITE);
/// The answers of a shard that has the feed.
const DONE: &[u8] = b"done";
const EXISTED: &[u8] = b"existed";
const EXISTS: Refusal = Refusal::text("BUSYKEY a feed of this name exists already");
const INCOMPLETE: Refusal =
    Refusal::text("ERR some shards lack this feed: repeat its CDC.CREATE, or send CDC.DROP");
/// A command lists keys for so long before it is answered. The rest follows in the background.
const LISTING_TIME: Duration = Duration::from_millis(100);

pub(crate) fn declare(commands: &mut Commands) {
    // A feed shows values of every type, and can stop writes. So `+@stream` must not grant these.
    let mut group = commands
        .group("cdc", Categories::DANGEROUS)
        .since(SINCE)
        .all_treated(Treatment::NAMES_FEED);
    group
        .command("cdc.alter", AtLeast(4), alter)
        .flags(CHANGES_FEEDS)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Changes what a feed keeps.")
        .arguments(
            "feed:key [entries:integer=MAXLEN] [policy=ONFULL(drop=DROP|refuse=REFUSE)] \
             [size:string=MAXBYTES] [milliseconds:integer=MAXAGE] \
             [acknowledged=ACKED(keep=KEEP|drop=DROP)] [old=BEFORE(yes=YES|no=NO)]",
        )
        .complexity("O(log N)");
    group
        .command("cdc.create", AtLeast(2), create)
        .flags(CHANGES_FEEDS | Flags::DENYOOM)
        .keys(Keys::at(1, Access::WRITTEN))
        .summary("Creates a feed: a stream that gets every change of some keys.")
        .arguments(
            "feed:key [prefix:string=PREFIX..+] [snapshot=SNAPSHOT] [entries:integer=MAXLEN] \
             [policy=ONFULL(drop=DROP|refuse=REFUSE)] [size:string=MAXBYTES] [milliseconds:integer=MAXAGE] \
             [acknowledged=ACKED(keep=KEEP|drop=DROP)] [before=BEFORE]",
        )
        .complexity("O(1), and O(N) for the N keys of the database in the background");
    group
        .command("cdc.drop", Exactly(2), drop)
        .flags(CHANGES_FEEDS)
        .keys(Keys::at(1, Access::RM.union(Access::DELETE)))
        .summary("Removes a feed with its entries.")
        .arguments("feed:key")
        .complexity("O(1)");
    group
        .command("cdc.snapshot", Exactly(2), snapshot)
        .flags(CHANGES_FEEDS | Flags::DENYOOM)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Has a feed list its keys again.")
        .arguments("feed:key")
        .complexity("O(1), and O(N) for the N keys of the database in the background");

    let mut group = commands.group("cdc", Categories::STREAM).since(SINCE);
    group
        .treated(Treatment::NAMES_FEED)
        .command("cdc.info", Exactly(2), reports::info)
        .flags(ON_FEED | Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Describes a feed, and how far its consumers are behind.")
        .arguments("feed:key")
        .complexity("O(G log N) for G groups");
    group
        .command("cdc.list", Exactly(1), reports::list)
        .flags(Flags::READONLY | Flags::ALL_SHARDS)
        .summary("Names the feeds of the database.")
        .complexity("O(N) for N feeds");
    group
        .treated(Treatment::NAMES_FEED)
        .command("cdc.parts", Exactly(2), reports::parts)
        .flags(ON_FEED | Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Names the streams of a feed. In a cluster every shard has at least one.")
        .arguments("feed:key")
        .complexity("O(N) for N streams");
}

/// Parses an option on what a feed keeps, with its argument. Returns `false` for any other word.
fn parse_retention(args: Command<'_>, index: usize, options: &mut FeedOptions) -> Result<bool> {
    if index + 1 >= args.len() {
        return Ok(false);
    }
    if args.is(index, "maxlen") {
        options.max_len = args.at_least(index + 1, 1, "ERR MAXLEN must be a positive integer")?;
    } else if args.is(index, "maxbytes") {
        let bytes = memory_bytes(args.at(index + 1)).and_then(|it| usize::try_from(it).ok());
        let bytes = bytes.ok_or(Refusal::text("ERR MAXBYTES must be a size, such as 64mb"))?;
        options.max_bytes = (bytes > 0).then_some(bytes);
    } else if args.is(index, "maxage") {
        let millis = args.at_least(index + 1, 0, "ERR MAXAGE must be a number of milliseconds")?;
        options.max_age = (millis > 0).then(|| Duration::from_millis(millis as u64));
    } else if args.is(index, "acked") {
        options.drops_acknowledged = match () {
            () if args.is(index + 1, "drop") => true,
            () if args.is(index + 1, "keep") => false,
            () => return Err(Refusal::text("ERR ACKED takes KEEP or DROP")),
        };
    } else if args.is(index, "onfull") {
        options.when_full = match () {
            () if args.is(index + 1, "drop") => WhenFull::Drop,
            () if args.is(index + 1, "refuse") => WhenFull::Refuse,
            () => return Err(Refusal::text("ERR ONFULL takes DROP or REFUSE")),
        };
    } else {
        return Ok(false);
    }
    Ok(true)
}

/// A feed shows its keys to its readers. One that refuses writes also has power over them.
fn check_permission(cx: &Context<'_>, options: &FeedOptions) -> Outcome {
    let allows = |key_use: KeyUse| {
        permission::may_also(cx.session, cx.entry, cx.args, |selector: &Selector| {
            match options.prefixes.is_empty() {
                true => selector.allows_every_key(key_use),
                false => options.prefixes.iter().all(|it| selector.allows_prefix(it, key_use)),
            }
        })
    };
    if !allows(KeyUse::READ) {
        return Err(Refusal::text("NOPERM this user may not read all keys that the feed captures"));
    }
    if options.when_full == WhenFull::Refuse && !allows(KeyUse::of(Access::WRITTEN)) {
        return Err(Refusal::text(
            "NOPERM a feed that refuses writes needs a user who may write all keys that it captures",
        ));
    }
    Ok(())
}

async fn named(cx: &mut Context<'_>) -> Result<Option<Feed>> {
    let is_it = |feed: &Feed| feed.database == cx.db.keyspace() && feed.name == cx.args.at(1);
    Ok(cx.db.store().feeds().await?.into_iter().find(is_it))
}

fn check_presence(answers: &[Vec<u8>]) -> Outcome {
    match answers.iter().filter(|answer| answer.is_empty()).count() {
        lacking if lacking == answers.len() => Err(NO_SUCH_FEED),
        0 => Ok(()),
        _ => Err(INCOMPLETE),
    }
}

fn reply_ok(answers: Vec<Vec<u8>>, reply: &mut Reply) -> Outcome {
    check_presence(&answers).map(|()| reply.ok())
}

async fn create(cx: &mut Context<'_>) -> Outcome {
    let args = cx.args;
    let mut options = FeedOptions::default();
    let mut start = FeedStart::Now;
    let mut index = 2;
    while index < args.len() {
        if args.is(index, "snapshot") {
            start = FeedStart::Snapshot;
        } else if args.is(index, "before") {
            options.has_old_values = true;
        } else if args.is(index, "prefix") && index + 1 < args.len() {
            index += 1;
            options.prefixes.push(args.at(index).to_vec());
        } else if parse_retention(args, index, &mut options)? {
            index += 1;
        } else {
            return Err(Refusal::SYNTAX);
        }
        index += 1;
    }
    check_permission(cx, &options)?;
    let answer = async move |cx: &mut Context<'_>| {
        // So the command can be repeated after it has reached only some shards.
        if let Some(Feed { options: mut existing, .. }) = named(cx).await? {
            existing.repeats_renamed = false;
            if existing == options {
                return Ok(EXISTED.to_vec());
            }
        }
        cx.db.create_feed(args.at(1), options, start).await?;
        begin_listing(cx).await;
        Ok(DONE.to_vec())
    };
    on_all_shards(cx, &[], answer, |answers, reply| {
        let has_existed = !answers.is_empty() && answers.iter().all(|it| it == EXISTED);
        if has_existed { Err(EXISTS) } else { reply_ok(answers, reply) }
    })
    .await
}

async fn alter(cx: &mut Context<'_>) -> Outcome {
    let args = cx.args;
    let answer = async |cx: &mut Context<'_>| {
        let Some(Feed { mut options, .. }) = named(cx).await? else { return Ok(Vec::new()) };
        for index in (2..args.len()).step_by(2) {
            let is_before = |word| args.is(index, "before") && args.is(index + 1, word);
            if is_before("yes") || is_before("no") {
                options.has_old_values = is_before("yes");
            } else if !parse_retention(args, index, &mut options)? {
                return Err(Refusal::SYNTAX);
            }
        }
        check_permission(cx, &options)?;
        cx.db.alter_feed(args.at(1), |old| *old = options).await?;
        Ok(DONE.to_vec())
    };
    on_all_shards(cx, &[], answer, reply_ok).await
}

async fn snapshot(cx: &mut Context<'_>) -> Outcome {
    let answer = async |cx: &mut Context<'_>| {
        let Some(feed) = named(cx).await? else { return Ok(Vec::new()) };
        check_permission(cx, &feed.options)?;
        cx.db.snapshot_feed(&feed.name).await?;
        begin_listing(cx).await;
        Ok(DONE.to_vec())
    };
    on_all_shards(cx, &[], answer, reply_ok).await
}

/// The command has succeeded even if this fails. The background job goes on, and reports failures.
async fn begin_listing(cx: &Context<'_>) {
    _ = cx.db.store().advance_feeds(LISTING_TIME).await;
}

async fn drop(cx: &mut Context<'_>) -> Outcome {
    let answer = async |cx: &mut Context<'_>| {
        let Some(feed) = named(cx).await? else { return Ok(Vec::new()) };
        cx.db.drop_feed(&feed.name).await?;
        Ok(DONE.to_vec())
    };
    on_all_shards(cx, &[], answer, |mut answers, reply| {
        answers.retain(|answer| !answer.is_empty());
        reply_ok(answers, reply)
    })
    .await
}
