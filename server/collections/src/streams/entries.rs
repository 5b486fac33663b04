//! XADD, XLEN, XRANGE, XREVRANGE, XDEL, XTRIM and XSETID.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::streams::{
    AddOptions, EntryRef, Message, NewId, References, Threshold, Trim, check_max_deleted_id,
};
use ferrokit_redis::{End, Refusal, Result};
use ferrokit_server_core::commands::builtin::arguments::unlimited_if_zero;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::entry::Treatment;
use ferrokit_server_core::commands::session::Modes;

use super::arguments::{self, INVALID_ID, Ids, is_option, range_end, range_start, syntax};
use super::producers::Producer;
use super::replies::StreamReply;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("stream", Categories::STREAM).since("5.0.0");
    group
        .treated(Treatment::COMBINES)
        .command("xadd", AtLeast(5), add)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .tips(&["nondeterministic_output"])
        .summary("Adds an entry to the end of a stream, and can trim the stream.")
        .arguments(
            "key:key [nomkstream=NOMKSTREAM@6.2.0] \
                 [condition(keepref=KEEPREF|delref=DELREF|acked=ACKED)@8.2.0] \
                 [idmp(pid:string=IDMPAUTO|message=IDMP{pid:string iid:string})@8.6.0] \
                 [trim{strategy(maxlen=MAXLEN|\
                 minid=MINID@6.2.0) [operator(equal==|approximately=~)] threshold:string \
                 [count:integer=LIMIT@6.2.0]}] id-selector(auto-id=*|id:string) \
                 data{field:string value:string}...",
        )
        .complexity("O(log N + M) for M removed entries");
    group
        .treated(Treatment::COMBINES)
        .command("xdel", AtLeast(3), remove)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Removes entries from a stream by their ids.")
        .arguments("key:key id:string...")
        .complexity("O(log N) for each id");
    group
        .command("xlen", Exactly(2), len)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::RO))
        .summary("Counts the entries of a stream.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .command("xrange", AtLeast(4), async |cx| range(cx, End::Front).await)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Returns the entries between two ids, oldest first.")
        .arguments("key:key start:string end:string [count:integer=COUNT]")
        .complexity("O(log N + M) for M returned entries");
    group
        .command("xrevrange", AtLeast(4), async |cx| range(cx, End::Back).await)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Returns the entries between two ids, newest first.")
        .arguments("key:key end:string start:string [count:integer=COUNT]")
        .complexity("O(log N + M) for M returned entries");
    group
        .command("xsetid", AtLeast(3), set_id)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Sets the last id and the counters of a stream.")
        .arguments(
            "key:key last-id:string [entries-added:integer=ENTRIESADDED@7.0.0] \
                 [max-deleted-id:string=MAXDELETEDID@7.0.0]",
        )
        .complexity("O(log N)");
    group
        .treated(Treatment::COMBINES)
        .command("xtrim", AtLeast(4), trim)
        .flags(Flags::WRITE)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .tips(&["nondeterministic_output"])
        .summary("Removes the oldest entries of a stream.")
        .arguments(
            "key:key trim{strategy(maxlen=MAXLEN|minid=MINID@6.2.0) [operator(equal==|\
                 approximately=~)] threshold:string [count:integer=LIMIT@6.2.0]} \
                 [condition(keepref=KEEPREF|delref=DELREF|acked=ACKED)@8.2.0]",
        )
        .complexity("O(log N + M) for M removed entries");
}

async fn add(cx: &mut Context<'_>) -> Outcome {
    let args = cx.args;
    let mut next = 2;
    let mut options = AddOptions::default();
    let mut trimming = Trimming::default();
    let mut producer = None;
    loop {
        next = trimming.parse(cx, next)?;
        if args.is(next, "nomkstream") {
            options.only_if_present = true;
            next += 1;
        } else if let Some((named, len)) = Producer::parse(args, next)? {
            if producer.replace(named).is_some() {
                return Err(syntax("IDMP/IDMPAUTO specified multiple times"));
            }
            next += len;
        } else {
            break;
        }
    }
    if let Some(id) = args.get(next) {
        options.id = cx.db.parse_new_id(args.at(1), id).ok_or(INVALID_ID)?;
    }
    // A primary sends the id that it has chosen.
    let may_name_id = producer.is_none() || cx.session.modes.contains(Modes::APPLIES);
    if options.id != NewId::default() && !may_name_id {
        return Err(syntax("IDMP/IDMPAUTO can be used only with auto-generated IDs"));
    }
    let references = trimming.references.unwrap_or_default();
    options.trim = trimming.finish()?;
    if args.len().saturating_sub(next + 1) % 2 == 1 {
        return Err(Refusal::wrong_arity(cx.entry.name));
    }
    let fields = cx.pairs(next + 1);
    let added = match producer {
        None => cx.db.stream_add_with(args.at(1), &fields, options, references).await?,
        Some(Producer { name: producer, message }) => {
            let of_fields = message.map_or_else(|| Message::name_of(&fields), |_| [0; 16]);
            let message = Message { producer, name: message.unwrap_or(&of_fields) };
            let how = (options, references);
            Box::pin(cx.db.stream_add_once(args.at(1), &fields, how, message)).await?
        }
    };
    match added {
        Some(id) => cx.reply.stream_id(id),
        None => cx.reply.null(),
    }
    Ok(())
}

async fn len(cx: &mut Context<'_>) -> Outcome {
    let len = cx.db.stream_len(cx.args.at(1)).await?;
    cx.reply.count(len);
    Ok(())
}

async fn range(cx: &mut Context<'_>, from: End) -> Outcome {
    let (start, end) = if from == End::Front { (2, 3) } else { (3, 2) };
    let ids = range_start(cx.args.at(start))?..=range_end(cx.args.at(end))?;
    let mut count = usize::MAX;
    let mark = cx.reply.mark();
    for index in (4..cx.args.len()).step_by(2) {
        if !is_option(cx, index, "count") {
            return Err(Refusal::SYNTAX);
        }
        count = arguments::count(cx, index + 1)?.unwrap_or(0);
    }
    let mut write = |entry: EntryRef<'_>| cx.reply.stream_entry(entry);
    let visited = cx.db.stream_range(cx.args.at(1), ids, from, count, &mut write).await?;
    match visited {
        Some(_) if count == 0 => cx.reply.null_array(),
        _ => cx.reply.insert(mark, |reply| reply.array(visited.unwrap_or(0))),
    }
    Ok(())
}

async fn remove(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(1);
    let removed = match cx.args.from(2).map(arguments::id).collect::<Result<Ids>>() {
        Ok(ids) => cx.db.stream_remove(key, &ids).await?,
        Err(refusal) => match cx.db.stream_has_group(key, b"").await? {
            Some(_) => return Err(refusal),
            None => 0,
        },
    };
    cx.reply.count(removed);
    Ok(())
}

async fn trim(cx: &mut Context<'_>) -> Outcome {
    let mut trimming = Trimming::default();
    if trimming.parse(cx, 2)? < cx.args.len() {
        return Err(Refusal::SYNTAX);
    }
    if trimming.threshold.is_none() {
        // For `LIMIT 0` alone, Redis misses the strategy and not the `~`.
        trimming.limit = trimming.limit.filter(|limit| *limit > 0);
    }
    let references = trimming.references.unwrap_or_default();
    let trim = trimming
        .finish()?
        .ok_or_else(|| syntax("XTRIM must be called with a trimming strategy"))?;
    let removed = cx.db.stream_trim_with(cx.args.at(1), trim, references).await?;
    cx.reply.count(removed);
    Ok(())
}

async fn set_id(cx: &mut Context<'_>) -> Outcome {
    let last_id = arguments::id(cx.args.at(2))?;
    let mut entries_added = None;
    let mut max_deleted_id = None;
    for index in (3..cx.args.len()).step_by(2) {
        if is_option(cx, index, "entriesadded") {
            let added = u64::try_from(cx.args.integer(index + 1)?);
            entries_added =
                Some(added.map_err(|_| Refusal::text("ERR entries_added must be positive"))?);
        } else if is_option(cx, index, "maxdeletedid") {
            let id = arguments::id(cx.args.at(index + 1))?;
            check_max_deleted_id(last_id, id)?;
            max_deleted_id = Some(id);
        } else {
            return Err(Refusal::SYNTAX);
        }
    }
    cx.db.stream_set_id(cx.args.at(1), last_id, entries_added, max_deleted_id).await?;
    cx.reply.ok();
    Ok(())
}

/// The options that XADD and XTRIM share.
#[derive(Default)]
struct Trimming {
    threshold: Option<Threshold>,
    is_approximate: bool,
    limit: Option<usize>,
    references: Option<References>,
}

impl Trimming {
    /// Takes options from argument `next` on, and returns the index of the first other argument.
    fn parse(&mut self, cx: &Context<'_>, mut next: usize) -> Result<usize> {
        loop {
            let is_by_len = is_option(cx, next, "maxlen");
            if is_by_len || is_option(cx, next, "minid") {
                if self.threshold.is_some() {
                    return Err(syntax(
                        "MAXLEN and MINID options at the same time are not compatible",
                    ));
                }
                self.is_approximate = is_option(cx, next + 1, "~");
                next += usize::from(self.is_approximate || is_option(cx, next + 1, "="));
                self.threshold = Some(if is_by_len {
                    Threshold::MaxLen(not_negative(cx, next + 1, "MAXLEN")?)
                } else {
                    Threshold::MinId(arguments::id(cx.args.at(next + 1))?)
                });
            } else if is_option(cx, next, "limit") {
                self.limit = Some(not_negative(cx, next + 1, "LIMIT")?);
            } else if self.references.is_none()
                && let Some(references) = arguments::references(cx, next)
            {
                self.references = Some(references);
                next += 1;
                continue;
            } else {
                return Ok(next);
            }
            next += 2;
        }
    }

    fn finish(self) -> Result<Option<Trim>> {
        match (self.threshold, self.limit) {
            (Some(threshold), limit) if self.is_approximate => {
                Ok(Some(Trim::Approximate { threshold, limit: limit.map(unlimited_if_zero) }))
            }
            (threshold, None) => Ok(threshold.map(Trim::Exact)),
            (None, Some(1..)) => {
                Err(syntax("LIMIT cannot be used without specifying a trimming strategy"))
            }
            _ => Err(syntax("LIMIT cannot be used without the special ~ option")),
        }
    }
}

fn not_negative(cx: &Context<'_>, index: usize, option: &str) -> Result<usize> {
    let refusal = || Refusal::Text(format!("ERR The {option} argument must be >= 0.").into());
    arguments::count(cx, index)?.ok_or_else(refusal)
}
