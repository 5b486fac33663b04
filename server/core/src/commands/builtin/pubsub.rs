//! Pub/sub: SUBSCRIBE, PUBLISH, PUBSUB and similar commands.

use std::cell::Ref;
use std::sync::Arc;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::Refusal;

use super::help;
use crate::access::permissions::Permissions;
use crate::clients::client::Ending;
use crate::clients::pubsub::{Kind, Subscriptions};
use crate::commands::context::{Context, Replying};
use crate::commands::declaring::Commands;
use crate::commands::entry::Treatment;
use crate::commands::permission;
use crate::commands::session::Modes;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("pubsub", Categories::empty());
    group
        .container("pubsub")
        .summary("Shows channels and how many subscribers they have.")
        .since("2.8.0");
    group.help("pubsub|help").since("6.2.0");

    let mut group = commands.group("pubsub", Categories::PUBSUB).since("2.0.0");
    group
        .treated(Treatment::WHILE_SUBSCRIBED | Treatment::SUBSCRIBES | Treatment::TAKES_PATTERNS)
        .immediate("psubscribe", AtLeast(2), |cx| subscribe(cx, Kind::Pattern))
        .flags(Flags::PUBSUB | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Subscribes to every channel whose name matches a pattern.")
        .arguments("pattern:pattern...")
        .complexity("O(N) where N is the number of patterns to subscribe to.");
    group
        .treated(Treatment::PUBLISHES)
        .immediate("publish", Exactly(3), |cx| publish_as(cx, Kind::Channel))
        .flags(Flags::PUBSUB | Flags::LOADING | Flags::STALE | Flags::FAST | Flags::MAY_REPLICATE)
        .summary("Sends a message to the subscribers of a channel.")
        .arguments("channel:string message:string")
        .complexity(
            "O(N+M) where N is the number of clients subscribed to the receiving channel \
                 and M is the total number of subscribed patterns (by any client).",
        );
    group
        .immediate("pubsub|channels", AtLeast(2), |cx| names(cx, Kind::Channel))
        .flags(Flags::PUBSUB | Flags::LOADING | Flags::STALE)
        .summary("Names the channels that have subscribers.")
        .arguments("[pattern:pattern]")
        .complexity(
            "O(N) where N is the number of active channels, and assuming constant time \
                 pattern matching (relatively short channels and patterns)",
        )
        .since("2.8.0");
    group
        .immediate("pubsub|numpat", Exactly(2), num_pat)
        .flags(Flags::PUBSUB | Flags::LOADING | Flags::STALE)
        .summary("Counts the different patterns that clients subscribe to.")
        .complexity("O(1)")
        .since("2.8.0");
    group
        .immediate("pubsub|numsub", AtLeast(2), |cx| num_sub(cx, Kind::Channel))
        .flags(Flags::PUBSUB | Flags::LOADING | Flags::STALE)
        .summary("Counts the subscribers of each given channel.")
        .arguments("[channel:string...]")
        .complexity("O(N) for the NUMSUB subcommand, where N is the number of requested channels")
        .since("2.8.0");
    group
        .immediate("pubsub|shardchannels", AtLeast(2), |cx| names(cx, Kind::ShardChannel))
        .flags(Flags::PUBSUB | Flags::LOADING | Flags::STALE)
        .summary("Names the shard channels that have subscribers.")
        .arguments("[pattern:pattern]")
        .complexity(
            "O(N) where N is the number of active shard channels, and assuming constant \
                 time pattern matching (relatively short shard channels).",
        )
        .since("7.0.0");
    group
        .immediate("pubsub|shardnumsub", AtLeast(2), |cx| num_sub(cx, Kind::ShardChannel))
        .flags(Flags::PUBSUB | Flags::LOADING | Flags::STALE)
        .summary("Counts the subscribers of each given shard channel.")
        .arguments("[shardchannel:string...]")
        .complexity(
            "O(N) for the SHARDNUMSUB subcommand, where N is the number of requested shard \
                 channels",
        )
        .since("7.0.0");
    group
        .treated(Treatment::WHILE_SUBSCRIBED)
        .immediate("punsubscribe", AtLeast(1), |cx| unsubscribe(cx, Kind::Pattern))
        .flags(Flags::PUBSUB | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Ends subscriptions to patterns: those given, or all.")
        .arguments("[pattern:pattern...]")
        .complexity("O(N) where N is the number of patterns to unsubscribe.");
    group
        .treated(Treatment::PUBLISHES)
        .immediate("spublish", Exactly(3), |cx| publish_as(cx, Kind::ShardChannel))
        .flags(Flags::PUBSUB | Flags::LOADING | Flags::STALE | Flags::FAST | Flags::MAY_REPLICATE)
        .keys(Keys::at(1, Access::NOT_KEY))
        .summary("Sends a message to the subscribers of a shard channel.")
        .arguments("shardchannel:string message:string")
        .complexity(
            "O(N) where N is the number of clients subscribed to the receiving shard \
                 channel.",
        )
        .since("7.0.0");
    group
        .treated(Treatment::WHILE_SUBSCRIBED | Treatment::SUBSCRIBES)
        .immediate("ssubscribe", AtLeast(2), |cx| subscribe(cx, Kind::ShardChannel))
        .flags(Flags::PUBSUB | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .keys(Keys::rest(1, Access::NOT_KEY))
        .summary("Subscribes to shard channels.")
        .arguments("shardchannel:string...")
        .complexity("O(N) where N is the number of shard channels to subscribe to.")
        .since("7.0.0");
    group
        .treated(Treatment::WHILE_SUBSCRIBED | Treatment::SUBSCRIBES)
        .immediate("subscribe", AtLeast(2), |cx| subscribe(cx, Kind::Channel))
        .flags(Flags::PUBSUB | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Subscribes to channels.")
        .arguments("channel:string...")
        .complexity("O(N) where N is the number of channels to subscribe to.");
    group
        .treated(Treatment::WHILE_SUBSCRIBED)
        .immediate("sunsubscribe", AtLeast(1), |cx| unsubscribe(cx, Kind::ShardChannel))
        .flags(Flags::PUBSUB | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .keys(Keys::rest(1, Access::NOT_KEY))
        .summary("Ends subscriptions to shard channels: those given, or all.")
        .arguments("[shardchannel:string...]")
        .complexity("O(N) where N is the number of shard channels to unsubscribe.")
        .since("7.0.0");
    group
        .treated(Treatment::WHILE_SUBSCRIBED)
        .immediate("unsubscribe", AtLeast(1), |cx| unsubscribe(cx, Kind::Channel))
        .flags(Flags::PUBSUB | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE)
        .summary("Ends subscriptions to channels: those given, or all.")
        .arguments("[channel:string...]")
        .complexity("O(N) where N is the number of channels to unsubscribe.");
}

/// The messages of a script or of EXEC wait for its commit. A subscriber may change its channels
/// within EXEC, so its messages wait only behind others.
fn publish_as(cx: &mut Context<'_>, kind: Kind) -> Outcome {
    let channel = cx.args.at(1);
    let message = cx.args.at(2);
    let is_subscriber = cx.session.modes.contains(Modes::SUBSCRIBED);
    let waits = cx.origin.is_script() || cx.origin.is_in_transaction() && !is_subscriber;
    let receivers = if waits || cx.session.outbox.is_some() {
        cx.session.outbox.get_or_insert_default().push(kind, channel, message)?;
        cx.services.clients.pubsub.receivers(kind, channel)
    } else {
        cx.services.clients.pubsub.publish_as(kind, channel, message)
    };
    cx.session.routing.has_published = true;
    cx.reply.count(receivers);
    Ok(())
}

/// Subscribes to each name and confirms each. The limit of the server ends this with an error, and
/// the confirmed subscriptions stay.
fn subscribe(cx: &mut Context<'_>, kind: Kind) -> Outcome {
    if kind == Kind::ShardChannel && cx.origin.is_in_transaction() {
        return Err(Refusal::text("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client"));
    }
    cx.session.modes.insert(Modes::SUBSCRIBED);
    let session = &mut *cx.session;
    let subscriptions = session.subscriptions.get_or_insert_with(|| {
        let table = Arc::clone(&cx.services.clients.pubsub);
        Box::new(Subscriptions::new(table, Arc::clone(&session.client)))
    });
    if let Err(stop) = subscriptions.reserve(cx.args.from(1)) {
        forget_if_empty(cx);
        return Err(stop.into());
    }
    session.has_pushed = true;
    for name in cx.args.from(1) {
        if !subscriptions.subscribe(kind, name) {
            cx.services.statistics.workers[session.worker].errors.add(1);
            cx.reply.error("ERR max number of subscriptions reached");
            break;
        }
        cx.reply.push(3);
        cx.reply.bulk(cx.entry.name.as_bytes());
        cx.reply.bulk(name);
        cx.reply.count(subscriptions.count_with(kind));
    }
    // A change of the user since the admission may have missed these subscriptions.
    let is_denied =
        |it: Ref<'_, Permissions>| permission::check(&it, session, cx.entry, cx.args).is_err();
    if session.login.restrictions().is_some_and(is_denied) {
        session.client.end(Ending::Cut);
    }
    forget_if_empty(cx);
    Ok(())
}

/// Unsubscribes from each name, or from all subscriptions of the kind, and confirms each.
fn unsubscribe(cx: &mut Context<'_>, kind: Kind) -> Outcome {
    cx.session.has_pushed = true;
    let names: Vec<Vec<u8>> = if cx.args.len() > 1 {
        cx.args.from(1).map(<[u8]>::to_vec).collect()
    } else {
        cx.session.subscriptions.as_ref().map(|it| it.names(kind)).unwrap_or_default()
    };
    if names.is_empty() {
        confirm_end(cx, kind, None);
    }
    for name in names {
        if let Some(subscriptions) = &mut cx.session.subscriptions {
            subscriptions.unsubscribe(kind, &name);
            if !cx.origin.is_in_transaction() {
                // Earlier messages come before the confirmation, and none come after it.
                cx.session.client.take_pushes(cx.reply);
            }
        }
        confirm_end(cx, kind, Some(&name));
    }
    forget_if_empty(cx);
    Ok(())
}

fn confirm_end(cx: &mut Context<'_>, kind: Kind, name: Option<&[u8]>) {
    let left = cx.session.subscriptions.as_ref().map_or(0, |it| it.count_with(kind));
    cx.reply.push(3);
    cx.reply.bulk(cx.entry.name.as_bytes());
    cx.reply.bulk_or_null(name);
    cx.reply.count(left);
}

/// Drops the state of subscriptions when none are left.
fn forget_if_empty(cx: &mut Context<'_>) {
    if cx.session.subscriptions.as_ref().is_none_or(|it| it.is_empty()) {
        cx.session.give_up_subscriptions();
    }
}

fn names(cx: &mut Context<'_>, kind: Kind) -> Outcome {
    if cx.args.len() > 3 {
        return Err(help::wrong_subcommand(cx, "PUBSUB"));
    }
    let names = cx.services.clients.pubsub.names(kind, cx.args.get(2));
    cx.reply.bulks(names.iter());
    Ok(())
}

fn num_sub(cx: &mut Context<'_>, kind: Kind) -> Outcome {
    cx.reply.array(2 * (cx.args.len() - 2));
    for name in cx.args.from(2) {
        cx.reply.bulk(name);
        cx.reply.count(cx.services.clients.pubsub.subscribers(kind, name));
    }
    Ok(())
}

fn num_pat(cx: &mut Context<'_>) -> Outcome {
    cx.reply.count(cx.services.clients.pubsub.count(Kind::Pattern));
    Ok(())
}
