//! XREAD and XREADGROUP, which can wait for entries.

use std::time::Duration;

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::{Command, OwnedCommand, Protocol, Reply, parse_integer, shown};
use ferrokit_redis::streams::{
    ConsumerName, GroupRead, GroupRefusal, ReadItem, ReadStart, StreamId,
};
use ferrokit_redis::{Awaited, Db, Refusal, Result};
use ferrokit_server_core::commands::builtin::arguments::{Slices, unlimited_if_zero};
use ferrokit_server_core::commands::builtin::waiting::{self, Timeout};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use smallvec::SmallVec;

use super::arguments::{self, is_option, look_up};
use super::replies::StreamReply;

const MISPLACED_ARROW: Refusal = Refusal::text(
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> \
     <consumer> option.",
);

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("stream", Categories::STREAM).since("5.0.0");
    group
        .command("xread", AtLeast(4), plain)
        .flags(Flags::READONLY | Flags::BLOCKING)
        .keys(Keys::half_behind("STREAMS", 1, Access::READ))
        .summary("Returns the entries of streams that follow given ids, or waits for some.")
        .arguments(
            "[count:integer=COUNT] [milliseconds:integer=BLOCK] streams=STREAMS{key:key... \
                 id:string...}",
        )
        .complexity("O(log N + M) for M returned entries")
        .changed("7.4.0", "The id `+` reads the last entry.");
    group
        .command("xreadgroup", AtLeast(7), in_group)
        .flags(Flags::WRITE | Flags::BLOCKING)
        .keys(Keys::half_behind("STREAMS", 4, Access::READ))
        .find_keys(keys_in_group)
        .summary("Delivers new or pending entries to a consumer, or waits for some.")
        .arguments(
            "group-block=GROUP{group:string consumer:string} [count:integer=COUNT] \
                 [milliseconds:integer=BLOCK] [min-idle-time:integer=CLAIM@8.4.0] [noack=NOACK] \
                 streams=STREAMS{key:key... id:string...}",
        )
        .complexity("O(log N) for each returned entry");
}

/// The keys of XREADGROUP. Its group or its consumer may be called STREAMS.
fn keys_in_group(args: Command<'_>) -> Vec<(usize, Access)> {
    let mut index = 1;
    while index < args.len() && !args.is(index, "streams") {
        index += match () {
            () if args.is(index, "group") => 3,
            () if args.is(index, "noack") => 1,
            () => 2,
        };
    }
    let count = args.len().saturating_sub(index + 1) / 2;
    (index + 1..).take(count).map(|index| (index, Access::READ)).collect()
}

/// Where each key is read. In a group, the end is `>`.
type Positions = SmallVec<[ReadStart; 2]>;

async fn plain(cx: &mut Context<'_>) -> Outcome {
    let request = Request::parse(cx, Reader::Alone)?;
    let mut after = request.positions(cx).await?;
    let mark = cx.reply.mark();
    let mut stream_mark = mark;
    let mut write = |item: ReadItem<'_>| write_item(cx.reply, &mut stream_mark, item);
    let streams =
        cx.db.stream_read_from(&request.keys, &mut after, request.count, &mut write).await?;
    if let (0, Some(timeout)) = (streams, request.block) {
        // A retry must not take `$` for the id of the entry that has woken it.
        let after: Vec<StreamId> = after.into_iter().filter_map(ReadStart::id).collect();
        let ids: Vec<String> = after.iter().map(StreamId::to_string).collect();
        let mut words: Vec<&[u8]> = cx.args.from(0).take(cx.args.len() - ids.len()).collect();
        words.extend(ids.iter().map(String::as_bytes));
        let resolved = OwnedCommand::from_arguments(words);
        let join = |db: &Db<'_>| db.wait_for_entries(&request.keys, &after);
        waiting::wait_as(cx, join, timeout, resolved.as_command());
    } else {
        finish(cx.reply, mark, streams);
    }
    Ok(())
}

async fn in_group(cx: &mut Context<'_>) -> Outcome {
    let request = Request::parse(cx, Reader::InGroup)?;
    let name = request.name.ok_or(Refusal::text("ERR Missing GROUP option for XREADGROUP"))?;
    let after: SmallVec<[_; 2]> =
        request.positions(cx).await?.into_iter().map(ReadStart::id).collect();
    let mark = cx.reply.mark();
    let can_wait = request.block.is_some() && after.iter().all(Option::is_none);
    let read = GroupRead {
        name,
        // Behind earlier waiters, the command takes nothing but still makes its consumer known.
        count: if can_wait && !waiting::may_try(cx, &request.keys) { 0 } else { request.count },
        skips_pending: request.skips_pending,
        is_retry: waiting::is_retry(cx),
    };
    let mut stream_mark = mark;
    let mut write = |item: ReadItem<'_>, idleness| match (item, idleness) {
        (ReadItem::Entry(entry), Some(idleness)) => cx.reply.idle_stream_entry(entry, idleness),
        _ => write_item(cx.reply, &mut stream_mark, item),
    };
    let how = (read, request.claims_after_ms);
    let outcome = cx.db.stream_read_group_claiming(&request.keys, &after, how, &mut write).await?;
    let Some(timeout) = request.block.filter(|_| outcome.streams == 0) else {
        finish(cx.reply, mark, outcome.streams);
        return Ok(());
    };
    // A client that claims may find an entry where another one of its group has found none.
    let join = |db: &Db<'_>| match request.claims_after_ms {
        Some(_) => db.wait_for(&request.keys, Awaited::AnyWrite),
        None => db.wait_in_group(&request.keys, name.group),
    };
    waiting::wait_as(cx, join, timeout, cx.args);
    if let Some(at) = outcome.next_claim_at.filter(|_| waiting::may_wait(cx)) {
        let millis = at.saturating_sub(cx.db.timestamp().0).max(1);
        cx.session.retries_after = Some(Duration::from_millis(millis));
    }
    Ok(())
}

/// The arguments before the ids.
#[derive(Default)]
struct Request<'c> {
    name: Option<ConsumerName<'c>>,
    count: usize,
    block: Option<Timeout>,
    skips_pending: bool,
    /// CLAIM: how long a pending entry must have been idle.
    claims_after_ms: Option<u64>,
    keys: Slices<'c>,
}

/// XREAD or XREADGROUP.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reader {
    Alone,
    InGroup,
}

impl<'c> Request<'c> {
    fn parse(cx: &Context<'c>, reader: Reader) -> Result<Self> {
        let mut request = Self { count: usize::MAX, ..Self::default() };
        let mut next = 1;
        while !is_option(cx, next, "streams") {
            if is_option(cx, next, "block") {
                request.block = Some(timeout(cx, next + 1)?);
                next += 2;
            } else if is_option(cx, next, "count") {
                request.count = unlimited_if_zero(arguments::count(cx, next + 1)?.unwrap_or(0));
                next += 2;
            } else if cx.args.is(next, "group")
                && let Some(consumer) = cx.args.get(next + 2)
            {
                only_in_group(reader, "GROUP")?;
                request.name = Some(ConsumerName { group: cx.args.at(next + 1), consumer });
                next += 3;
            } else if is_option(cx, next, "claim") {
                only_in_group(reader, "CLAIM")?;
                request.claims_after_ms = Some(idle_time(cx.args.at(next + 1))?);
                next += 2;
            } else if cx.args.is(next, "noack") {
                only_in_group(reader, "NOACK")?;
                request.skips_pending = true;
                next += 1;
            } else {
                return Err(Refusal::SYNTAX);
            }
        }
        let rest = cx.args.len() - next - 1;
        if rest % 2 == 1 {
            let command = cx.entry.name;
            let newest = if reader == Reader::InGroup { '>' } else { '$' };
            let text = format!(
                "ERR Unbalanced '{command}' list of streams: for each stream key an ID or \
                 '{newest}' must be specified."
            );
            return Err(Refusal::Text(text.into()));
        }
        request.keys = cx.args.from(next + 1).take(rest / 2).collect();
        Ok(request)
    }

    /// Parses the ids. A fault of a key takes precedence over one of its id or of a later id.
    async fn positions(&self, cx: &mut Context<'_>) -> Result<Positions> {
        let mut positions = Positions::new();
        for text in cx.args.from(cx.args.len() - self.keys.len()) {
            let position = match (text, self.name) {
                (b"$", None) | (b">", Some(_)) => Ok(ReadStart::End),
                (b"+", None) => Ok(ReadStart::LastEntry),
                (b"$" | b"+", Some(_)) => Err(meaningless_in_group(text)),
                (b">", None) => Err(MISPLACED_ARROW),
                (_, None) => arguments::id(text).map(ReadStart::After),
                // Redis takes the highest id for `>`.
                (_, Some(_)) => arguments::id(text).map(|id| {
                    if id == StreamId::MAX { ReadStart::End } else { ReadStart::After(id) }
                }),
            };
            if position.is_err() {
                self.check_keys(cx, positions.len() + 1).await?;
            }
            positions.push(position?);
        }
        Ok(positions)
    }

    async fn check_keys(&self, cx: &mut Context<'_>, count: usize) -> Outcome {
        let group = self.name.map(|name| name.group).unwrap_or_default();
        for key in self.keys.iter().take(count) {
            if look_up(cx, key, group).await? != Some(true) && self.name.is_some() {
                return Err(GroupRefusal::Reading.about(key, group));
            }
        }
        Ok(())
    }
}

fn meaningless_in_group(id: &[u8]) -> Refusal {
    let id = shown(id);
    let text = format!(
        "ERR The {id} ID is meaningless in the context of XREADGROUP: you want to read the history \
         of this consumer by specifying a proper ID, or use the > ID to get new messages. The {id} \
         ID would just return an empty result set."
    );
    Refusal::Text(text.into())
}

fn timeout(cx: &Context<'_>, index: usize) -> Result<Timeout> {
    if !cx.origin.is_script() {
        return waiting::millis(cx, index);
    }
    let command = shown(cx.args.at(0));
    let text = format!("ERR {command} command is not allowed with BLOCK option from scripts");
    Err(Refusal::Text(text.into()))
}

fn idle_time(text: &[u8]) -> Result<u64> {
    let millis = parse_integer(text);
    let millis =
        millis.ok_or(Refusal::text("ERR min-idle-time is not an integer or out of range"))?;
    u64::try_from(millis).map_err(|_| Refusal::text("ERR min-idle-time must be a positive integer"))
}

fn only_in_group(reader: Reader, option: &str) -> Outcome {
    if reader == Reader::InGroup {
        return Ok(());
    }
    let text = format!(
        "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
    );
    Err(Refusal::Text(text.into()))
}

/// `stream_mark` is where the entries of the current stream begin.
fn write_item(reply: &mut Reply, stream_mark: &mut usize, item: ReadItem<'_>) {
    match item {
        ReadItem::Entry(entry) => reply.stream_entry(entry),
        ReadItem::Deleted(id) => {
            reply.array(2);
            reply.stream_id(id);
            reply.null_array();
        }
        ReadItem::EndOfStream { key, entries } => {
            reply.insert(*stream_mark, |reply| {
                if reply.protocol() == Protocol::Resp2 {
                    reply.array(2);
                }
                reply.bulk(key);
                reply.array(entries);
            });
            *stream_mark = reply.mark();
        }
    }
}

fn finish(reply: &mut Reply, mark: usize, streams: usize) {
    reply.insert(mark, |reply| match (streams, reply.protocol()) {
        (0, _) => reply.null_array(),
        (_, Protocol::Resp2) => reply.array(streams),
        (_, Protocol::Resp3) => reply.map(streams),
    });
}
