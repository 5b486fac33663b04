//! Strings: GET, SET and similar commands.

mod conditional;
mod options;
mod put_runs;
mod streamed;

use ferrokit_engine::Entry;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::{Command, OrderedReplies, Reply};
use ferrokit_redis::compared::Comparison;
use ferrokit_redis::strings::{Condition, Expiry, STREAMED_BYTES_MIN, SetOptions, StringEntry};
use ferrokit_redis::{Db, ManyVisitor, Refusal};

use self::options::{ExpiryOption, merge};
use self::put_runs::Form;
use super::expire_time::{self, Unit};
use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::effects::Effect;
use crate::commands::entry::Treatment;
use crate::commands::scratch::Scratch;

pub(super) fn declare(commands: &mut Commands) {
    conditional::declare(commands);
    let mut group = commands.group("string", Categories::STRING).since("1.0.0");
    group
        .command("append", Exactly(3), append)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::INSERT))
        .summary("Adds bytes to the end of a string, which is created where there is none.")
        .arguments("key:key value:string")
        .complexity("O(1)")
        .since("2.0.0");
    group
        .treated(Treatment::RUNS_TOGETHER)
        .command("get", Exactly(2), get)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Reads the string in a key.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .command("getdel", Exactly(2), get_del)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::TAKEN))
        .summary("Reads the string in a key and removes the key.")
        .arguments("key:key")
        .complexity("O(1)")
        .since("6.2.0");
    group
        .command("getex", AtLeast(2), get_ex)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(
            Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE)
                .notes("Writes, too: it can change when the key expires"),
        )
        .summary("Reads the string in a key and can change when the key expires.")
        .arguments(
            "key:key [expiration(seconds:integer=EX|milliseconds:integer=PX|\
                 unix-time-seconds:unix-time=EXAT|unix-time-milliseconds:unix-time=PXAT|\
                 persist=PERSIST)]",
        )
        .complexity("O(1)")
        .since("6.2.0");
    group
        .command("getrange", Exactly(4), get_range)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Reads the part of a string between two positions.")
        .arguments("key:key start:integer end:integer")
        .complexity("O(N) where N is the length of the returned string.")
        .since("2.4.0");
    group
        .command("getset", Exactly(3), get_set)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Stores a string in a key and answers with the one it replaced.")
        .arguments("key:key value:string")
        .complexity("O(1)")
        .replaced("6.2.0", "`SET` with `GET`");
    group
        .command("mget", AtLeast(2), mget)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::rest(1, Access::READ))
        .tips(&["request_policy:multi_shard"])
        .summary("Reads the strings in several keys at once.")
        .arguments("key:key...")
        .complexity("O(N) where N is the number of keys to retrieve.");
    group
        .treated(Treatment::PUTS_STRINGS)
        .putting(put_runs::count_in_mset)
        .command("mset", AtLeast(3), mset)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::of_pairs(1, Access::WRITTEN))
        .tips(&["request_policy:multi_shard", "response_policy:all_succeeded"])
        .summary("Stores strings in several keys at once.")
        .arguments("data{key:key value:string}...")
        .complexity("O(N) where N is the number of keys to set.")
        .since("1.0.1");
    group
        .command("msetnx", AtLeast(3), mset_nx)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::of_pairs(1, Access::OW | Access::INSERT))
        .summary("Stores strings in several keys at once, unless any of the keys exists.")
        .arguments("data{key:key value:string}...")
        .complexity("O(N) where N is the number of keys to set.")
        .since("1.0.1");
    group
        .treated(Treatment::PUTS_STRINGS)
        .putting(|_| Some(1))
        .command("psetex", Exactly(4), async |cx| set_until(cx, Unit::Millis).await)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::WRITTEN))
        .summary("Stores a string in a key that expires after a number of milliseconds.")
        .arguments("key:key milliseconds:integer value:string")
        .complexity("O(1)")
        .since("2.6.0")
        .replaced("2.6.12", "`SET` with `PX`");
    group
        .treated(Treatment::QUICK | Treatment::PUTS_STRINGS)
        .putting(put_runs::count_in_set)
        .command("set", AtLeast(3), set)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(
            Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE | Access::VARIABLE_FLAGS)
                .notes("Reads, too, with `GET`"),
        )
        .find_keys(keys_of_set)
        .summary("Stores a string in a key, whatever the key held before.")
        .arguments(
            "key:key value:string [condition(nx=NX|xx=XX|\
                 ifeq-value:string=IFEQ@8.4.0|ifne-value:string=IFNE@8.4.0|\
                 ifdeq-digest:string=IFDEQ@8.4.0|ifdne-digest:string=IFDNE@8.4.0)@2.6.12] \
                 [get=GET@6.2.0] \
                 [expiration(seconds:integer=EX@2.6.12|milliseconds:integer=PX@2.6.12|\
                 unix-time-seconds:unix-time=EXAT@6.2.0|\
                 unix-time-milliseconds:unix-time=PXAT@6.2.0|keepttl=KEEPTTL@6.0.0)]",
        )
        .complexity("O(1)")
        .changed("2.6.12", "`EX` and `PX` set an expiry, `NX` and `XX` a condition.")
        .changed("6.0.0", "`KEEPTTL` leaves the expiry as it is.")
        .changed("6.2.0", "`GET` answers with the old string; `EXAT` and `PXAT` set an expiry.")
        .changed("7.0.0", "`NX` and `GET` may be combined.")
        .changed("8.4.0", "`IFEQ`, `IFNE`, `IFDEQ` and `IFDNE` compare the old string.");
    group
        .treated(Treatment::QUICK | Treatment::PUTS_STRINGS)
        .putting(|_| Some(1))
        .command("setex", Exactly(4), async |cx| set_until(cx, Unit::Seconds).await)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::WRITTEN))
        .summary("Stores a string in a key that expires after a number of seconds.")
        .arguments("key:key seconds:integer value:string")
        .complexity("O(1)")
        .since("2.0.0")
        .replaced("2.6.12", "`SET` with `EX`");
    group
        .command("setnx", Exactly(3), set_nx)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::OW | Access::INSERT))
        .summary("Stores a string in a key, unless the key exists.")
        .arguments("key:key value:string")
        .complexity("O(1)")
        .replaced("2.6.12", "`SET` with `NX`");
    group
        .command("setrange", Exactly(4), set_range)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Writes bytes into a string from a position on, growing it where needed.")
        .arguments("key:key offset:integer value:string")
        .complexity(
            "O(1), not counting the time taken to copy the new string in place. Usually, \
                 this string is very small so the amortized complexity is O(1). Otherwise, \
                 complexity is O(M) with M being the length of the value argument.",
        )
        .since("2.2.0");
    group
        .command("strlen", Exactly(2), str_len)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::RO))
        .summary("Tells how many bytes a string has.")
        .arguments("key:key")
        .complexity("O(1)")
        .since("2.2.0");
    group
        .command("substr", Exactly(4), get_range)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("The former name of GETRANGE.")
        .arguments("key:key start:integer end:integer")
        .complexity(
            "O(N) where N is the length of the returned string. The complexity is \
                 ultimately determined by the returned length, but because creating a substring \
                 from an existing string is very cheap, it can be considered O(1) for small \
                 strings.",
        )
        .replaced("2.0.0", "`GETRANGE`");
}

fn keys_of_set(args: Command<'_>) -> Vec<(usize, Access)> {
    let gets = (3..args.len()).any(|index| args.is(index, "get"));
    let is_comparison =
        |index| ["ifeq", "ifne", "ifdeq", "ifdne"].iter().any(|it| args.is(index, it));
    let access = match () {
        () if gets => Access::CHANGED | Access::ACCESS,
        () if (3..args.len()).any(is_comparison) => Access::CHANGED,
        () => Access::WRITTEN,
    };
    vec![(1, access)]
}

/// GET, and a [run](crate::commands::run) of GETs.
async fn get(cx: &mut Context<'_>) -> Outcome {
    if cx.calls() > 1 {
        return Box::pin(get_run(cx)).await;
    }
    match cx.db.get_short(cx.args.at(1), |value| cx.reply.bulk(value)).await? {
        Some(true) => {}
        Some(false) => cx.reply.null(),
        None => return Box::pin(streamed::get(cx)).await,
    }
    Ok(())
}

async fn get_run(cx: &mut Context<'_>) -> Outcome {
    let mut keys = cx.scratch.take_keys();
    keys.extend(cx.args.from(1));
    let mark = cx.reply.mark();
    let mut strings = Strings::new(cx.reply, cx.scratch, OtherTypes::Refused);
    let read = cx.db.read_each(&keys, &mut strings).await;
    if strings.has_left_out_long {
        cx.reply.recover(mark);
        cx.scratch.is_run_declined = true;
    } else if read.is_ok() {
        strings.finish(&mut cx.db, &keys);
    } else {
        strings.restart();
        cx.reply.rewind(mark);
        Box::pin(get_one_by_one(cx, &keys)).await;
    }
    cx.scratch.give_back_keys(keys);
    Ok(())
}

/// Answers a run whose read has failed, so that only the requests at fault get an error.
#[cold]
async fn get_one_by_one(cx: &mut Context<'_>, keys: &[&[u8]]) {
    for key in keys {
        let mark = cx.reply.mark();
        match cx.db.get(key, |bytes| cx.reply.bulk(bytes)).await {
            Ok(true) => {}
            Ok(false) => cx.reply.null(),
            Err(refusal) => {
                cx.services.persistence.note_refusal(&refusal);
                let text = refusal.into_text();
                cx.reply.rewind(mark);
                cx.reply.error(&text);
                cx.record(Effect::Failed(cx.entry.number, text));
            }
        }
    }
}

/// The answer for a key that does not hold a string.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OtherTypes {
    Null,
    Refused,
}

/// Writes the string of each key, or null, in the order of the keys.
struct Strings<'r> {
    replies: OrderedReplies<'r>,
    other_types: OtherTypes,
    has_left_out_long: bool,
}

impl<'r> Strings<'r> {
    fn new(reply: &'r mut Reply, scratch: &'r mut Scratch, other_types: OtherTypes) -> Self {
        let replies = OrderedReplies::new(reply, &mut scratch.segments);
        Self { replies, other_types, has_left_out_long: false }
    }

    fn finish(self, db: &mut Db<'_>, keys: &[&[u8]]) {
        self.replies.finish(keys.len(), |index, is_there| {
            if let Some(key) = keys.get(index) {
                db.looked_up(key, is_there);
            }
        });
    }
}

impl ManyVisitor for Strings<'_> {
    fn restart(&mut self) {
        self.replies.restart();
    }

    /// The GETs of a run must then run one by one, so that each can be streamed.
    fn takes_long_string(&mut self) -> bool {
        self.has_left_out_long = self.other_types == OtherTypes::Refused;
        !self.has_left_out_long
    }

    #[inline]
    fn visit(&mut self, index: usize, entry: Entry<'_>) {
        match StringEntry::of(entry) {
            Ok(string) => self.replies.visit(index, |reply| reply.bulk(string.bytes)),
            Err(_) if self.other_types == OtherTypes::Null => {}
            Err(refusal) => {
                let text = refusal.into_text();
                self.replies.visit(index, |reply| reply.error(&text));
            }
        }
    }
}

async fn mget(cx: &mut Context<'_>) -> Outcome {
    let mut keys = cx.scratch.take_keys();
    keys.extend(cx.args.from(1));
    cx.reply.array(keys.len());
    let mut strings = Strings::new(cx.reply, cx.scratch, OtherTypes::Null);
    let read = cx.db.read_many(&keys, &mut strings).await;
    strings.finish(&mut cx.db, &keys);
    cx.scratch.give_back_keys(keys);
    read.map(|_| ())
}

/// MSET, as one batch: all keys change at once, or none.
async fn mset(cx: &mut Context<'_>) -> Outcome {
    if put_runs::takes(cx) {
        return put_runs::run(cx, Form::Pairs).await;
    }
    set_many(cx, Condition::Always).await?;
    cx.reply.ok();
    Ok(())
}

async fn mset_nx(cx: &mut Context<'_>) -> Outcome {
    let is_set = set_many(cx, Condition::IfAbsent).await?;
    cx.reply.integer(i64::from(is_set));
    Ok(())
}

async fn set_many(cx: &mut Context<'_>, condition: Condition) -> Result<bool, Refusal> {
    if cx.args.len().is_multiple_of(2) {
        return Err(Refusal::wrong_arity(cx.entry.name));
    }
    cx.db.set_many(&cx.pairs(1), condition == Condition::IfAbsent).await
}

async fn set(cx: &mut Context<'_>) -> Outcome {
    if put_runs::takes(cx) {
        return put_runs::run(cx, Form::Set).await;
    }
    if cx.args.len() == 3 {
        cx.db.set(cx.args.at(1), cx.args.at(2), None).await?;
        cx.reply.ok();
        return Ok(());
    }
    let (options, comparison) = options::of_set(cx, 3)?;
    set_with(cx, &options, comparison).await
}

/// Writes a string or null. If it is called several times, the last call counts.
fn answer(reply: &mut Reply) -> impl FnMut(Option<&[u8]>) + Send {
    let mark = reply.mark();
    move |value| {
        reply.rewind(mark);
        reply.bulk_or_null(value);
    }
}

/// SET with options. Answers `OK`, null if nothing was written, or the old value with GET.
async fn set_with(
    cx: &mut Context<'_>,
    options: &SetOptions,
    comparison: Option<Comparison<'_>>,
) -> Outcome {
    let key = cx.args.at(1);
    let value = cx.args.at(2);
    let visit = answer(cx.reply);
    let is_set = match comparison {
        None => cx.db.set_with(key, value, options, visit).await?,
        Some(comparison) => Box::pin(cx.db.set_if(key, value, comparison, options, visit)).await?,
    };
    match (options.gets, is_set) {
        (true, _) => {}
        (false, true) => cx.reply.ok(),
        (false, false) => cx.reply.null(),
    }
    Ok(())
}

async fn set_nx(cx: &mut Context<'_>) -> Outcome {
    let options = SetOptions { condition: Condition::IfAbsent, ..SetOptions::default() };
    let is_set = cx.db.set_with(cx.args.at(1), cx.args.at(2), &options, |_| {}).await?;
    cx.reply.integer(i64::from(is_set));
    Ok(())
}

async fn set_until(cx: &mut Context<'_>, unit: Unit) -> Outcome {
    if put_runs::takes(cx) {
        return put_runs::run(cx, Form::TimeFirst(unit)).await;
    }
    let at = expire_time::positive(cx.args.at(2), unit, cx.db.timestamp(), cx.entry.name)?;
    cx.db.set(cx.args.at(1), cx.args.at(3), Some(at)).await?;
    cx.reply.ok();
    Ok(())
}

async fn get_set(cx: &mut Context<'_>) -> Outcome {
    set_with(cx, &SetOptions { gets: true, ..SetOptions::default() }, None).await
}

async fn get_del(cx: &mut Context<'_>) -> Outcome {
    cx.db.get_del(cx.args.at(1), answer(cx.reply)).await?;
    Ok(())
}

async fn get_ex(cx: &mut Context<'_>) -> Outcome {
    let mut option = ExpiryOption::Default;
    let mut index = 2;
    while let Some(argument) = cx.args.get(index) {
        let now = if argument.eq_ignore_ascii_case(b"persist") {
            ExpiryOption::Remove
        } else {
            let unit = Unit::from_option(argument).ok_or(Refusal::SYNTAX)?;
            index += 1;
            ExpiryOption::In { unit, argument: index }
        };
        option = merge(option, now)?;
        index += 1;
    }
    let expiry = match option {
        ExpiryOption::Default | ExpiryOption::Keep => return get(cx).await,
        ExpiryOption::Remove => Expiry::Remove,
        ExpiryOption::In { unit, argument } => {
            let text = cx.args.get(argument).ok_or(Refusal::SYNTAX)?;
            match expire_time::positive(text, unit, cx.db.timestamp(), "getex") {
                Ok(at) => Expiry::At(at),
                // As in Redis, the time is checked only if the key exists.
                Err(refusal) if cx.db.get(cx.args.at(1), |_| {}).await? => return Err(refusal),
                Err(_) => {
                    cx.reply.null();
                    return Ok(());
                }
            }
        }
    };
    cx.db.get_ex(cx.args.at(1), expiry, answer(cx.reply)).await?;
    Ok(())
}

async fn append(cx: &mut Context<'_>) -> Outcome {
    let len = cx.db.append(cx.args.at(1), cx.args.at(2)).await?;
    cx.reply.count(len);
    Ok(())
}

async fn str_len(cx: &mut Context<'_>) -> Outcome {
    let len = cx.db.strlen(cx.args.at(1)).await?;
    cx.reply.count(len);
    Ok(())
}

async fn get_range(cx: &mut Context<'_>) -> Outcome {
    let start = cx.args.integer(2)?;
    let end = cx.args.integer(3)?;
    let may_be_long = match (start < 0, end < 0) {
        (false, true) => true,
        (true, false) => start.unsigned_abs() >= STREAMED_BYTES_MIN as u64,
        _ => end - start >= STREAMED_BYTES_MIN as i64 - 1,
    };
    if may_be_long && Box::pin(streamed::try_begin(cx, start, end)).await? {
        return Ok(());
    }
    let visit = |bytes: &[u8]| cx.reply.bulk(bytes);
    cx.db.get_range(cx.args.at(1), start, end, visit).await
}

async fn set_range(cx: &mut Context<'_>) -> Outcome {
    let offset = cx.args.integer(2)?;
    let offset =
        usize::try_from(offset).map_err(|_| Refusal::text("ERR offset is out of range"))?;
    let len = cx.db.set_range(cx.args.at(1), offset, cx.args.at(3)).await?;
    cx.reply.count(len);
    Ok(())
}
