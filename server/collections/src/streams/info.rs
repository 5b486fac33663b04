//! The subcommands of XINFO.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::work::Holding;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome, replies};
use ferrokit_protocol::Reply;
use ferrokit_redis::Refusal;
use ferrokit_redis::streams::{
    ConsumerInfo, Delivery, GroupInfo, PendingEntry, ProducerInfo, StreamDetails, StreamEntry,
    StreamReport,
};
use ferrokit_server_core::commands::builtin::arguments::unlimited_if_zero;
use ferrokit_server_core::commands::builtin::help;
use ferrokit_server_core::commands::context::{Context, Replying};
use ferrokit_server_core::commands::declaring::Commands;

use super::arguments::{self, look_up};
use super::replies::StreamReply;

/// How many entries each list of FULL has by default.
const FULL_COUNT: usize = 10;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("stream", Categories::empty());
    group
        .container("xinfo")
        .summary("Describes streams, groups and consumers.")
        .complexity("Depends on the subcommand.")
        .since("5.0.0");

    let mut group = commands.group("stream", Categories::STREAM).since("5.0.0");
    group
        .command("xinfo|consumers", Exactly(4), consumers)
        .flags(Flags::READONLY)
        .keys(Keys::at(2, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Describes the consumers of a group.")
        .arguments("key:key group:string")
        .complexity("O(log N) for each consumer");
    group
        .command("xinfo|groups", Exactly(3), groups)
        .flags(Flags::READONLY)
        .keys(Keys::at(2, Access::READ))
        .summary("Describes the groups of a stream.")
        .arguments("key:key")
        .complexity("O(log N) for each group");
    group.help("xinfo|help").summary("Lists the subcommands.");
    group
        .command("xinfo|stream", AtLeast(3), stream)
        .flags(Flags::READONLY)
        .keys(Keys::at(2, Access::READ))
        .summary("Describes a stream.")
        .arguments("key:key [full-block{full=FULL [count:integer=COUNT]}]")
        .complexity("O(log N) for each returned item");
}

async fn stream(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(2);
    let full = match cx.args.len() {
        3 => Ok(None),
        4 if cx.args.is(3, "full") => Ok(Some(FULL_COUNT)),
        6 if cx.args.is(3, "full") && cx.args.is(4, "count") => {
            arguments::count(cx, 5).map(|count| Some(count.map_or(FULL_COUNT, unlimited_if_zero)))
        }
        _ => Err(help::wrong_subcommand(cx, "XINFO")),
    };
    if full.is_err() && look_up(cx, key, b"").await?.is_none() {
        return Err(Refusal::NO_SUCH_KEY);
    }
    let report = cx.db.stream_report(key, full?).await?;
    write_stream(cx.reply, report).await;
    Ok(())
}

async fn groups(cx: &mut Context<'_>) -> Outcome {
    let groups = cx.db.stream_groups(cx.args.at(2)).await?;
    cx.reply.array(groups.len());
    for group in &groups {
        cx.reply.map(6);
        cx.reply.field("name").bulk(&group.name);
        cx.reply.field("consumers").count(group.consumer_count);
        cx.reply.field("pending").count(group.pending_count);
        write_progress(cx.reply, group);
    }
    Ok(())
}

async fn consumers(cx: &mut Context<'_>) -> Outcome {
    let consumers = cx.db.stream_consumers(cx.args.at(2), cx.args.at(3)).await?;
    let now = cx.db.now().0;
    let since = |time: u64| now.saturating_sub(time).cast_signed();
    cx.reply.array(consumers.len());
    for consumer in &consumers {
        cx.reply.map(4);
        cx.reply.field("name").bulk(&consumer.name);
        cx.reply.field("pending").count(consumer.pending_count);
        cx.reply.field("idle").integer(since(consumer.seen_at));
        cx.reply.field("inactive").integer(consumer.active_at.map_or(-1, since));
    }
    Ok(())
}

async fn write_stream(reply: &mut Reply, report: StreamReport) {
    let info = report.info;
    reply.map(if matches!(info.details, StreamDetails::Full { .. }) { 15 } else { 16 });
    reply.field("length").count(info.len);
    reply.field("radix-tree-keys").integer(info.nodes.cast_signed());
    // There is no radix tree. This is the least size that it could have.
    reply.field("radix-tree-nodes").integer(info.nodes.cast_signed().saturating_add(1));
    reply.field("last-generated-id").stream_id(info.last_id);
    reply.field("max-deleted-entry-id").stream_id(info.max_deleted_id);
    reply.field("entries-added").integer(info.entries_added.cast_signed());
    reply.field("recorded-first-entry-id").stream_id(info.first_id);
    write_producers(reply, &report.producers);
    match info.details {
        StreamDetails::Brief { group_count, first_entry, last_entry } => {
            reply.field("groups").count(group_count);
            reply.field("first-entry").stream_entry_or_null(first_entry.as_ref());
            reply.field("last-entry").stream_entry_or_null(last_entry.as_ref());
        }
        StreamDetails::Full { entries, groups } => {
            let pending: usize = groups.iter().map(|group| group.pending.len()).sum();
            let mut of_groups = Holding::default();
            // Each is listed for its group and for its consumer, in lists that have grown by doubling.
            of_groups.note(pending * 2 * (size_of::<PendingEntry>() + size_of::<Delivery>()));
            reply.field("entries").array(entries.len());
            let write =
                |reply: &mut Reply, entry: &StreamEntry| reply.stream_entry_or_null(Some(entry));
            replies::each(reply, entries, bytes_of_fields, write).await;
            reply.field("groups").array(groups.len());
            for (group, released) in groups.into_iter().zip(report.released_counts) {
                write_full_group(reply, group, released).await;
            }
        }
    }
}

fn bytes_of_fields(entry: &StreamEntry) -> usize {
    entry.fields.iter().map(|(name, value)| Holding::bytes_of_copy(name.len() + value.len())).sum()
}

fn write_producers(reply: &mut Reply, info: &ProducerInfo) {
    reply.field("idmp-duration").integer(info.retention.duration_secs.cast_signed());
    reply.field("idmp-maxsize").integer(info.retention.messages_max.cast_signed());
    reply.field("pids-tracked").count(info.producers);
    reply.field("iids-tracked").count(info.messages);
    reply.field("iids-added").integer(info.added.cast_signed());
    reply.field("iids-duplicates").integer(info.duplicates.cast_signed());
}

async fn write_full_group(reply: &mut Reply, group: GroupInfo, released_count: usize) {
    reply.map(8);
    reply.field("name").bulk(&group.name);
    write_progress(reply, &group);
    reply.field("pel-count").count(group.pending_count);
    reply.field("nacked-count").count(released_count);
    reply.field("pending").array(group.pending.len());
    let write = |reply: &mut Reply, entry: &PendingEntry| {
        write_delivery(reply, entry.delivery, Some(&*entry.consumer));
    };
    replies::each(reply, group.pending, |_| 0, write).await;
    reply.field("consumers").array(group.consumers.len());
    for consumer in group.consumers {
        write_full_consumer(reply, consumer).await;
    }
}

async fn write_full_consumer(reply: &mut Reply, consumer: ConsumerInfo) {
    reply.map(5);
    reply.field("name").bulk(&consumer.name);
    reply.field("seen-time").integer(consumer.seen_at.cast_signed());
    reply.field("active-time").integer(consumer.active_at.map_or(-1, u64::cast_signed));
    reply.field("pel-count").count(consumer.pending_count);
    reply.field("pending").array(consumer.pending.len());
    let write = |reply: &mut Reply, delivery: &Delivery| write_delivery(reply, *delivery, None);
    replies::each(reply, consumer.pending, |_| 0, write).await;
}

fn write_progress(reply: &mut Reply, group: &GroupInfo) {
    reply.field("last-delivered-id").stream_id(group.last_id);
    let entries_read = group.entries_read.map(u64::cast_signed);
    for (name, count) in [("entries-read", entries_read), ("lag", group.lag)] {
        match count {
            Some(count) => reply.field(name).integer(count),
            None => reply.field(name).null(),
        }
    }
}

fn write_delivery(reply: &mut Reply, delivery: Delivery, consumer: Option<&[u8]>) {
    reply.array(3 + usize::from(consumer.is_some()));
    reply.stream_id(delivery.id);
    consumer.into_iter().for_each(|name| reply.bulk(name));
    reply.integer(delivery.delivered_at.cast_signed());
    reply.integer(delivery.count.cast_signed());
}
