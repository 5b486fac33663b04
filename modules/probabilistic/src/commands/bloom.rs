//! The `BF.*` commands.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::replies::{boolean, strings, unsigned};
use ferrokit_module::{
    Call, Command, Flags, Frontend, Module, Outcome, Protocol, Refusal, Result, require,
    unless_wrong_type,
};

use super::filters::{UNKNOWN_ARGUMENT, iterator, reply_chunk};
use super::words::{float, integer, parameter};
use super::{CHANGED_KEY, CREATES, NEW_KEY, SHOWN_KEY, TRANSACTS, adding, reading};
use crate::Added;
use crate::bloom::{self, Layout, Options, Reader, Writer};
use crate::errors::{ERROR_RATE_RANGE, NO_CAPACITY, NO_FILTER};

const FULL: &str = "ERR non scaling filter is full";
const BAD_ERROR_RATE: Refusal = Refusal::text("ERR bad error rate");
const BAD_CAPACITY: Refusal = Refusal::text("ERR bad capacity");
const BAD_EXPANSION: Refusal = Refusal::text("ERR bad expansion");
const CANNOT_EXPAND: Refusal = Refusal::text("Nonscaling filters cannot expand");
const UNKNOWN_FIGURE: Refusal = Refusal::text("Invalid information value");

const EACH_ITEM: &str =
    "O(1) for each item. In a filter from Redis, O(K*S) for K hashes and S sub-filters";

pub(super) fn declare(module: &mut Module) {
    declare_writes(module);
    declare_reads(module);
}

fn declare_writes(module: &mut Module) {
    module
        .command("bf.reserve", AtLeast(4), reserve)
        .flags(CREATES | Flags::FAST)
        .keys(NEW_KEY)
        .summary("Makes an empty Bloom filter.")
        .arguments(
            "key:key error_rate:double capacity:integer [expansion:integer=EXPANSION] \
             [nonscaling=NONSCALING]",
        )
        .complexity("O(1)");
    adding(module, "bf.add", Exactly(3), add)
        .keys(SHOWN_KEY)
        .summary("Adds an item to a Bloom filter, and makes the filter if it is absent.")
        .arguments("key:key item:string")
        .complexity(EACH_ITEM);
    adding(module, "bf.madd", AtLeast(3), async |call| add_all(call, 2, Request::default()).await)
        .keys(SHOWN_KEY)
        .summary("Adds items to a Bloom filter, and makes the filter if it is absent.")
        .arguments("key:key item:string...")
        .complexity(EACH_ITEM);
    adding(module, "bf.insert", AtLeast(4), insert)
        .keys(SHOWN_KEY)
        .summary("Adds items to a Bloom filter, with the settings for a new one.")
        .arguments(
            "key:key [capacity:integer=CAPACITY] [error:double=ERROR] [expansion:integer=EXPANSION] \
             [nocreate=NOCREATE] [nonscaling=NONSCALING] item:string=ITEMS...",
        )
        .complexity(EACH_ITEM);
    module
        .command("bf.loadchunk", Exactly(4), load_chunk)
        .flags(TRANSACTS)
        .keys(CHANGED_KEY)
        .summary("Stores a chunk of a Bloom filter that BF.SCANDUMP has returned.")
        .arguments("key:key iterator:integer data:string")
        .complexity("O(N) for a chunk of N bytes");
}

fn declare_reads(module: &mut Module) {
    reading(module, "bf.exists", Exactly(3), exists)
        .summary("Tells whether an item may have been added to a Bloom filter.")
        .arguments("key:key item:string")
        .complexity(EACH_ITEM);
    reading(module, "bf.mexists", AtLeast(3), exist)
        .summary("Tells for each item whether it may have been added to a Bloom filter.")
        .arguments("key:key item:string...")
        .complexity(EACH_ITEM);
    reading(module, "bf.card", Exactly(2), cardinality)
        .flags(Flags::FAST)
        .summary("Counts the items that were new to a Bloom filter.")
        .arguments("key:key")
        .complexity("O(1)");
    reading(module, "bf.info", AtLeast(2), info)
        .flags(Flags::FAST)
        .summary("Describes a Bloom filter.")
        .arguments(
            "key:key [figure(capacity=CAPACITY|size=SIZE|filters=FILTERS|items=ITEMS|expansion=EXPANSION)]",
        )
        .complexity("O(1)");
    reading(module, "bf.debug", Exactly(2), debug)
        .flags(Flags::FAST)
        .summary("Describes the parts of a Bloom filter.")
        .arguments("key:key")
        .complexity("O(1)");
    reading(module, "bf.scandump", Exactly(3), scan_dump)
        .summary("Returns the next chunk of a Bloom filter.")
        .arguments("key:key iterator:integer")
        .complexity("O(1) for a chunk of about 1 MiB");
}

/// What a request says about a new filter.
#[derive(Default)]
struct Request {
    error_rate: Option<f64>,
    capacity: Option<u64>,
    expansion: Option<u32>,
    is_non_scaling: bool,
    must_exist: bool,
}

impl Request {
    /// The rest comes from the parameters. A command that Redis has run gets Redis' layout, so that
    /// the two filters take the same items for new, and are full at the same one.
    #[cold]
    fn options(&self, frontend: &dyn Frontend) -> Result<Options> {
        require(!self.must_exist, NO_FILTER)?;
        let Options { error_rate, capacity, expansion, .. } = Options::default();
        let expansion = match self.is_non_scaling {
            true => 0,
            false => self
                .expansion
                .unwrap_or_else(|| parameter(frontend, "bf-expansion-factor", expansion)),
        };
        Ok(Options {
            error_rate: self
                .error_rate
                .unwrap_or_else(|| parameter(frontend, "bf-error-rate", error_rate)),
            capacity: self
                .capacity
                .unwrap_or_else(|| parameter(frontend, "bf-initial-size", capacity)),
            expansion,
            layout: if frontend.is_replaying() { Layout::Classic } else { Layout::Blocked },
        })
    }
}

fn error_rate(args: Command<'_>, index: usize) -> Result<Option<f64>> {
    let rate = float(args, index, BAD_ERROR_RATE)?;
    require(rate > 0.0 && rate < 1.0, ERROR_RATE_RANGE)?;
    Ok(Some(rate))
}

fn capacity(args: Command<'_>, index: usize) -> Result<Option<u64>> {
    let capacity: i64 = integer(args, index, BAD_CAPACITY)?;
    require(capacity > 0, NO_CAPACITY)?;
    Ok(Some(capacity.cast_unsigned()))
}

async fn reserve(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    let mut request = Request {
        error_rate: error_rate(args, 2)?,
        capacity: capacity(args, 3)?,
        ..Request::default()
    };
    let mut index = 4;
    while index < args.len() {
        if args.is(index, "NONSCALING") {
            request.is_non_scaling = true;
        } else if args.is(index, "EXPANSION") {
            index += 1;
            request.expansion = Some(integer(args, index, BAD_EXPANSION)?);
        } else {
            // Redis ignores such a word.
            require(call.frontend.is_replaying(), UNKNOWN_ARGUMENT)?;
        }
        index += 1;
    }
    require(!request.is_non_scaling || request.expansion.unwrap_or(0) == 0, CANNOT_EXPAND)?;
    bloom::create(&mut call.db, args.at(1), &request.options(call.frontend)?).await?;
    call.reply.ok();
    Ok(())
}

async fn add(call: &mut Call<'_>) -> Outcome {
    let if_absent = || Request::default().options(call.frontend);
    let added = bloom::add(&mut call.db, call.args.at(1), call.args.at(2), if_absent).await?;
    // Redis passes the command on although it has failed there.
    require(added != Added::Full || call.frontend.is_replaying(), Refusal::text(FULL))?;
    boolean(call.reply, added == Added::New);
    Ok(())
}

async fn insert(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    let mut request = Request::default();
    let mut index = 2;
    while index < args.len() && !args.is(index, "ITEMS") {
        if args.is(index, "NOCREATE") {
            request.must_exist = true;
        } else if args.is(index, "NONSCALING") {
            request.is_non_scaling = true;
        } else if args.is(index, "CAPACITY") {
            index += 1;
            request.capacity = capacity(args, index)?;
        } else if args.is(index, "ERROR") {
            index += 1;
            request.error_rate = error_rate(args, index)?;
        } else if args.is(index, "EXPANSION") {
            index += 1;
            request.expansion = Some(integer(args, index, BAD_EXPANSION)?);
        } else {
            return Err(UNKNOWN_ARGUMENT);
        }
        index += 1;
    }
    if index + 1 >= args.len() {
        return Err(Refusal::wrong_arity("bf.insert"));
    }
    add_all(call, index + 1, request).await
}

/// Adds the arguments from `first` on.
async fn add_all(call: &mut Call<'_>, first: usize, request: Request) -> Outcome {
    let if_absent = || request.options(call.frontend);
    let mut filter = Writer::open(&mut call.db, call.args.at(1), if_absent).await?;
    call.reply.array(call.args.len() - first);
    for item in call.args.from(first) {
        match filter.add(item).await? {
            Added::Full => call.reply.error(FULL),
            added => boolean(call.reply, added == Added::New),
        }
    }
    filter.commit().await
}

/// To a lookup, a key of another type is an empty filter.
async fn exists(call: &mut Call<'_>) -> Outcome {
    let is_found = bloom::contains(&mut call.db, call.args.at(1), call.args.at(2)).await;
    boolean(call.reply, unless_wrong_type(is_found)?.unwrap_or(false));
    Ok(())
}

async fn exist(call: &mut Call<'_>) -> Outcome {
    call.reply.array(call.args.len() - 2);
    let mut filter = unless_wrong_type(Reader::open(&mut call.db, call.args.at(1)).await)?;
    for item in call.args.from(2) {
        let is_found = match &mut filter {
            Some(filter) => filter.contains(item).await?,
            None => false,
        };
        boolean(call.reply, is_found);
    }
    Ok(())
}

async fn cardinality(call: &mut Call<'_>) -> Outcome {
    let info = Reader::open(&mut call.db, call.args.at(1)).await?.info();
    unsigned(call.reply, info.map_or(0, |info| info.items));
    Ok(())
}

async fn info(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    if args.len() > 3 {
        return Err(Refusal::wrong_arity("bf.info"));
    }
    let info = Reader::open(&mut call.db, args.at(1)).await?.info().ok_or(NO_FILTER)?;
    let mut figures = vec![
        ("CAPACITY", "Capacity", Some(info.capacity)),
        ("SIZE", "Size", Some(info.bytes)),
        ("FILTERS", "Number of filters", Some(info.filters)),
        ("ITEMS", "Number of items inserted", Some(info.items)),
        ("EXPANSION", "Expansion rate", (info.expansion > 0).then_some(info.expansion.into())),
    ];
    figures.retain(|(word, ..)| args.len() == 2 || args.is(2, word));
    require(!figures.is_empty(), UNKNOWN_FIGURE)?;
    let has_names = figures.len() > 1 || call.reply.protocol() == Protocol::Resp3;
    if has_names {
        call.reply.map(figures.len())
    } else {
        call.reply.array(1)
    }
    for (_, name, figure) in figures {
        if has_names {
            call.reply.status(name);
        }
        match figure {
            Some(number) => unsigned(call.reply, number),
            None => call.reply.null(),
        }
    }
    Ok(())
}

async fn debug(call: &mut Call<'_>) -> Outcome {
    let lines = Reader::open(&mut call.db, call.args.at(1)).await?.describe().ok_or(NO_FILTER)?;
    strings(call.reply, &lines);
    Ok(())
}

async fn scan_dump(call: &mut Call<'_>) -> Outcome {
    let iterator = iterator(call.args)?;
    let chunk = Reader::open(&mut call.db, call.args.at(1)).await?.next_chunk(iterator).await?;
    reply_chunk(call.reply, chunk, Some(b""));
    Ok(())
}

async fn load_chunk(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    bloom::load_chunk(&mut call.db, args.at(1), iterator(args)?, args.at(3)).await?;
    call.reply.ok();
    Ok(())
}
