//! Pub/sub: SUBSCRIBE, PUBLISH, PUBSUB and similar commands.

use std::sync::Arc;

use super::table::{CommandInfo, Keys, category, flag};
use super::{Context, Handler, Outcome, Refusal, help};
use crate::pubsub::{Kind, Subscriptions};
use crate::session::special;

const PUBSUB: CommandInfo = CommandInfo {
    arity: -2,
    flags: flag::PUBSUB | flag::NOSCRIPT | flag::LOADING | flag::STALE,
    categories: category::PUBSUB,
    group: "pubsub",
    since: "2.0.0",
    ..CommandInfo::DEFAULT
};

const QUERY: u32 = flag::PUBSUB | flag::LOADING | flag::STALE;
const PUBLISH: u32 = QUERY | flag::FAST | flag::MAY_REPLICATE;

pub(super) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "psubscribe",
        complexity: "O(N) where N is the number of patterns to subscribe to.",
        summary: "Subscribes to every channel whose name matches a pattern.",
        handler: Handler::PSubscribe,
        ..PUBSUB
    },
    CommandInfo {
        name: "publish",
        arity: 3,
        flags: PUBLISH,
        complexity: "O(N+M) where N is the number of clients subscribed to the receiving channel \
                     and M is the total number of subscribed patterns (by any client).",
        summary: "Sends a message to the subscribers of a channel.",
        handler: Handler::Publish,
        ..PUBSUB
    },
    CommandInfo {
        name: "pubsub",
        flags: 0,
        categories: 0,
        since: "2.8.0",
        complexity: "Depends on subcommand.",
        summary: "Shows channels and how many subscribers they have.",
        subcommands: SUBCOMMANDS,
        handler: Handler::Container,
        ..PUBSUB
    },
    CommandInfo {
        name: "punsubscribe",
        arity: -1,
        complexity: "O(N) where N is the number of patterns to unsubscribe.",
        summary: "Ends subscriptions to patterns: those given, or all.",
        handler: Handler::PUnsubscribe,
        ..PUBSUB
    },
    CommandInfo {
        name: "spublish",
        arity: 3,
        flags: PUBLISH,
        keys: Keys::one(&["not_key"]),
        since: "7.0.0",
        complexity: "O(N) where N is the number of clients subscribed to the receiving shard \
                     channel.",
        summary: "Sends a message to the subscribers of a shard channel.",
        handler: Handler::SPublish,
        ..PUBSUB
    },
    CommandInfo {
        name: "ssubscribe",
        keys: Keys::all(1, &["not_key"]),
        since: "7.0.0",
        complexity: "O(N) where N is the number of shard channels to subscribe to.",
        summary: "Subscribes to shard channels.",
        handler: Handler::SSubscribe,
        ..PUBSUB
    },
    CommandInfo {
        name: "subscribe",
        complexity: "O(N) where N is the number of channels to subscribe to.",
        summary: "Subscribes to channels.",
        handler: Handler::Subscribe,
        ..PUBSUB
    },
    CommandInfo {
        name: "sunsubscribe",
        arity: -1,
        keys: Keys::all(1, &["not_key"]),
        since: "7.0.0",
        complexity: "O(N) where N is the number of shard channels to unsubscribe.",
        summary: "Ends subscriptions to shard channels: those given, or all.",
        handler: Handler::SUnsubscribe,
        ..PUBSUB
    },
    CommandInfo {
        name: "unsubscribe",
        arity: -1,
        complexity: "O(N) where N is the number of channels to unsubscribe.",
        summary: "Ends subscriptions to channels: those given, or all.",
        handler: Handler::Unsubscribe,
        ..PUBSUB
    },
];

const SUBCOMMANDS: &[CommandInfo] = &[
    CommandInfo {
        name: "pubsub|channels",
        flags: QUERY,
        since: "2.8.0",
        complexity: "O(N) where N is the number of active channels, and assuming constant time \
                     pattern matching (relatively short channels and patterns)",
        summary: "Names the channels that have subscribers.",
        handler: Handler::PubSubChannels,
        ..PUBSUB
    },
    CommandInfo {
        name: "pubsub|help",
        arity: 2,
        flags: flag::LOADING | flag::STALE,
        categories: 0,
        since: "6.2.0",
        summary: "Lists the subcommands and what each is for.",
        handler: Handler::PubSubHelp,
        ..PUBSUB
    },
    CommandInfo {
        name: "pubsub|numpat",
        arity: 2,
        flags: QUERY,
        since: "2.8.0",
        summary: "Counts the different patterns that clients subscribe to.",
        handler: Handler::PubSubNumPat,
        ..PUBSUB
    },
    CommandInfo {
        name: "pubsub|numsub",
        flags: QUERY,
        since: "2.8.0",
        complexity: "O(N) for the NUMSUB subcommand, where N is the number of requested channels",
        summary: "Counts the subscribers of each given channel.",
        handler: Handler::PubSubNumSub,
        ..PUBSUB
    },
    CommandInfo {
        name: "pubsub|shardchannels",
        flags: QUERY,
        since: "7.0.0",
        complexity: "O(N) where N is the number of active shard channels, and assuming constant \
                     time pattern matching (relatively short shard channels).",
        summary: "Names the shard channels that have subscribers.",
        handler: Handler::PubSubShardChannels,
        ..PUBSUB
    },
    CommandInfo {
        name: "pubsub|shardnumsub",
        flags: QUERY,
        since: "7.0.0",
        complexity: "O(N) for the SHARDNUMSUB subcommand, where N is the number of requested \
                     shard channels",
        summary: "Counts the subscribers of each given shard channel.",
        handler: Handler::PubSubShardNumSub,
        ..PUBSUB
    },
];

pub(super) fn publish(cx: &mut Context<'_>) -> Outcome {
    publish_as(cx, Kind::Channel)
}

pub(super) fn spublish(cx: &mut Context<'_>) -> Outcome {
    publish_as(cx, Kind::ShardChannel)
}

/// The messages of a script wait for its commit, and so do later ones of the same EXEC.
fn publish_as(cx: &mut Context<'_>, kind: Kind) -> Outcome {
    let (channel, message) = (cx.args.at(1), cx.args.at(2));
    let receivers = if cx.session.special & special::SCRIPTING != 0 || cx.session.outbox.is_some() {
        cx.session.outbox.get_or_insert_default().push(kind, channel, message)?;
        cx.shared.pubsub.receivers(kind, channel)
    } else {
        cx.shared.pubsub.publish_as(kind, channel, message)
    };
    cx.reply.count(receivers);
    Ok(())
}

pub(super) fn subscribe(cx: &mut Context<'_>) -> Outcome {
    subscribe_to(cx, Kind::Channel, b"subscribe");
    Ok(())
}

pub(super) fn psubscribe(cx: &mut Context<'_>) -> Outcome {
    subscribe_to(cx, Kind::Pattern, b"psubscribe");
    Ok(())
}

pub(super) fn ssubscribe(cx: &mut Context<'_>) -> Outcome {
    if cx.session.special & special::EXECUTING != 0 {
        return Err(Refusal::text("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client"));
    }
    subscribe_to(cx, Kind::ShardChannel, b"ssubscribe");
    Ok(())
}

pub(super) fn unsubscribe(cx: &mut Context<'_>) -> Outcome {
    unsubscribe_from(cx, Kind::Channel, b"unsubscribe");
    Ok(())
}

pub(super) fn punsubscribe(cx: &mut Context<'_>) -> Outcome {
    unsubscribe_from(cx, Kind::Pattern, b"punsubscribe");
    Ok(())
}

pub(super) fn sunsubscribe(cx: &mut Context<'_>) -> Outcome {
    unsubscribe_from(cx, Kind::ShardChannel, b"sunsubscribe");
    Ok(())
}

/// Subscribes to each name and confirms each. The limit of the server ends this with an error, and
/// the confirmed subscriptions stay.
fn subscribe_to(cx: &mut Context<'_>, kind: Kind, word: &[u8]) {
    cx.session.has_pushed = true;
    cx.session.set_special(special::SUBSCRIBED, true);
    let session = &mut *cx.session;
    let subscriptions = session.subscriptions.get_or_insert_with(|| {
        let table = Arc::clone(&cx.shared.pubsub);
        Box::new(Subscriptions::new(table, Arc::clone(&session.client)))
    });
    for name in cx.args.from(1) {
        if !subscriptions.subscribe(kind, name) {
            cx.shared.stats[session.worker].errors.add(1);
            cx.reply.error("ERR max number of subscriptions reached");
            break;
        }
        cx.reply.push(3);
        cx.reply.bulk(word);
        cx.reply.bulk(name);
        cx.reply.count(subscriptions.count_with(kind));
    }
    forget_if_empty(cx);
}

/// Unsubscribes from each name, or from all subscriptions of the kind, and confirms each.
fn unsubscribe_from(cx: &mut Context<'_>, kind: Kind, word: &[u8]) {
    cx.session.has_pushed = true;
    let names: Vec<Vec<u8>> = if cx.args.len() > 1 {
        cx.args.from(1).map(<[u8]>::to_vec).collect()
    } else {
        cx.session.subscriptions.as_ref().map(|it| it.names(kind)).unwrap_or_default()
    };
    if names.is_empty() {
        confirm_end(cx, kind, word, None);
    }
    for name in names {
        if let Some(subscriptions) = &mut cx.session.subscriptions {
            subscriptions.unsubscribe(kind, &name);
            if cx.session.special & special::EXECUTING == 0 {
                // Earlier messages come before the confirmation, and none come after it.
                cx.session.client.take_pushes(cx.reply);
            }
        }
        confirm_end(cx, kind, word, Some(&name));
    }
    forget_if_empty(cx);
}

fn confirm_end(cx: &mut Context<'_>, kind: Kind, word: &[u8], name: Option<&[u8]>) {
    let left = cx.session.subscriptions.as_ref().map_or(0, |it| it.count_with(kind));
    cx.reply.push(3);
    cx.reply.bulk(word);
    match name {
        Some(name) => cx.reply.bulk(name),
        None => cx.reply.null(),
    }
    cx.reply.count(left);
}

/// Drops the state of subscriptions when none are left.
fn forget_if_empty(cx: &mut Context<'_>) {
    if cx.session.subscriptions.as_ref().is_none_or(|it| it.is_empty()) {
        cx.session.give_up_subscriptions();
    }
}

pub(super) fn channels(cx: &mut Context<'_>) -> Outcome {
    names(cx, Kind::Channel)
}

pub(super) fn shard_channels(cx: &mut Context<'_>) -> Outcome {
    names(cx, Kind::ShardChannel)
}

fn names(cx: &mut Context<'_>, kind: Kind) -> Outcome {
    if cx.args.len() > 3 {
        return Err(help::wrong_subcommand(cx, "PUBSUB"));
    }
    let names = cx.shared.pubsub.names(kind, cx.args.get(2));
    cx.reply.array(names.len());
    names.iter().for_each(|name| cx.reply.bulk(name));
    Ok(())
}

pub(super) fn num_sub(cx: &mut Context<'_>) -> Outcome {
    subscriber_counts(cx, Kind::Channel);
    Ok(())
}

pub(super) fn shard_num_sub(cx: &mut Context<'_>) -> Outcome {
    subscriber_counts(cx, Kind::ShardChannel);
    Ok(())
}

fn subscriber_counts(cx: &mut Context<'_>, kind: Kind) {
    cx.reply.array(2 * (cx.args.len() - 2));
    for name in cx.args.from(2) {
        cx.reply.bulk(name);
        cx.reply.count(cx.shared.pubsub.subscribers(kind, name));
    }
}

pub(super) fn num_pat(cx: &mut Context<'_>) -> Outcome {
    cx.reply.count(cx.shared.pubsub.count(Kind::Pattern));
    Ok(())
}

const HELP: &[&str] = &[
    "CHANNELS [<pattern>]",
    "    Name the channels that have subscribers and match <pattern> (default: all).",
    "NUMPAT",
    "    Count the different patterns that clients subscribe to.",
    "NUMSUB [<channel> ...]",
    "    Count the subscribers of each channel. Subscribers of a pattern that matches",
    "    the channel do not count.",
    "SHARDCHANNELS [<pattern>]",
    "    Name the shard channels that have subscribers and match <pattern> (default: all).",
    "SHARDNUMSUB [<shardchannel> ...]",
    "    Count the subscribers of each shard channel.",
];

pub(super) fn show_help(cx: &mut Context<'_>) -> Outcome {
    help::write(cx.reply, "PUBSUB", HELP);
    Ok(())
}
