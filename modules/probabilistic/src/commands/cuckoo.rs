//! The `CF.*` commands.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::replies::{boolean, figures, unsigned};
use ferrokit_module::{
    Access, Call, Flags, Frontend, Keys, Module, Outcome, Refusal, Result, require,
    unless_wrong_type,
};

use super::filters::{UNKNOWN_ARGUMENT, iterator, reply_chunk};
use super::words::{integer, parameter};
use super::{CHANGED_KEY, CHANGES, CREATES, NEW_KEY, SHOWN_KEY, TRANSACTS, adding, reading};
use crate::Added;
use crate::cuckoo::{self, DEFAULT_FILTERS_MAX, EXPANSION_MAX, Info, Options, Reader, Writer};
use crate::errors::{NO_CUCKOO_FILTER, NO_FILTER, out_of_range};

const FULL: Refusal = Refusal::text("Filter is full");
const FULLY_GROWN: Refusal = Refusal::text("Maximum expansions reached");
const BAD_CAPACITY: Refusal = Refusal::text("Bad capacity");

const INSERTING: &str =
    "key:key [capacity:integer=CAPACITY] [nocreate=NOCREATE] item:string=ITEMS...";
const LOOKING: &str = "O(S) for each item, with S sub-filters";
const ADDING: &str = "O(S+I) for each item, with S sub-filters and at most I iterations";

/// Whether an item is added if the filter seems to have it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Repeats {
    Added,
    Skipped,
}

pub(super) fn declare(module: &mut Module) {
    declare_additions(module);
    declare_other_writes(module);
    declare_reads(module);
}

fn declare_additions(module: &mut Module) {
    adding(module, "cf.add", Exactly(3), async |call| add(call, Repeats::Added).await)
        .keys(CHANGED_KEY)
        .summary("Adds an item to a cuckoo filter, and makes the filter if it is absent.")
        .arguments("key:key item:string")
        .complexity(ADDING);
    adding(module, "cf.addnx", Exactly(3), async |call| add(call, Repeats::Skipped).await)
        .keys(SHOWN_KEY)
        .summary("Adds an item to a cuckoo filter that does not seem to have it.")
        .arguments("key:key item:string")
        .complexity(ADDING);
    adding(module, "cf.insert", AtLeast(4), async |call| insert(call, Repeats::Added).await)
        .keys(CHANGED_KEY)
        .summary("Adds items to a cuckoo filter, with the capacity for a new one.")
        .arguments(INSERTING)
        .complexity(ADDING);
    adding(module, "cf.insertnx", AtLeast(4), async |call| insert(call, Repeats::Skipped).await)
        .keys(SHOWN_KEY)
        .summary("Adds the items that a cuckoo filter does not seem to have.")
        .arguments(INSERTING)
        .complexity(ADDING);
}

fn declare_other_writes(module: &mut Module) {
    module
        .command("cf.reserve", AtLeast(3), reserve)
        .flags(CREATES | Flags::FAST)
        .keys(NEW_KEY)
        .summary("Makes an empty cuckoo filter.")
        .arguments(
            "key:key capacity:integer [bucketsize:integer=BUCKETSIZE] \
             [maxiterations:integer=MAXITERATIONS] [expansion:integer=EXPANSION]",
        )
        .complexity("O(1)");
    module
        .command("cf.del", Exactly(3), delete)
        .flags(CHANGES)
        .keys(Keys::at(1, Access::TAKEN))
        .summary("Removes an item from a cuckoo filter, once.")
        .arguments("key:key item:string")
        .complexity("O(S) for S sub-filters. Now and then it compacts a filter of up to 1 MiB");
    module
        .command("cf.compact", Exactly(2), compact)
        .flags(Flags::WRITE | Flags::LOCKS_ITSELF)
        .keys(CHANGED_KEY)
        .summary("Moves the items of a cuckoo filter to its older sub-filters.")
        .arguments("key:key")
        .complexity("O(N*S) for N slots in S sub-filters");
    module
        .command("cf.loadchunk", Exactly(4), load_chunk)
        .flags(TRANSACTS)
        .keys(CHANGED_KEY)
        .summary("Stores a chunk of a cuckoo filter that CF.SCANDUMP has returned.")
        .arguments("key:key iterator:integer data:string")
        .complexity("O(N) for a chunk of N bytes");
}

fn declare_reads(module: &mut Module) {
    reading(module, "cf.exists", Exactly(3), exists)
        .summary("Tells whether an item may be in a cuckoo filter.")
        .arguments("key:key item:string")
        .complexity(LOOKING);
    reading(module, "cf.mexists", AtLeast(3), exist)
        .summary("Tells for each item whether it may be in a cuckoo filter.")
        .arguments("key:key item:string...")
        .complexity(LOOKING);
    reading(module, "cf.count", Exactly(3), count)
        .summary("Estimates how often an item is in a cuckoo filter.")
        .arguments("key:key item:string")
        .complexity(LOOKING);
    reading(module, "cf.info", Exactly(2), info)
        .flags(Flags::FAST)
        .summary("Describes a cuckoo filter.")
        .arguments("key:key")
        .complexity("O(S) for S sub-filters");
    reading(module, "cf.debug", Exactly(2), debug)
        .flags(Flags::FAST)
        .summary("Describes a cuckoo filter in one line.")
        .arguments("key:key")
        .complexity("O(S) for S sub-filters");
    reading(module, "cf.scandump", Exactly(3), scan_dump)
        .summary("Returns the next chunk of a cuckoo filter.")
        .arguments("key:key iterator:integer")
        .complexity("O(1) for a chunk of up to 1 MiB");
}

/// The options that the parameters give.
#[cold]
fn defaults(frontend: &dyn Frontend) -> Options {
    let Options { capacity, bucket_size, max_iterations, expansion } = Options::default();
    Options {
        capacity: parameter(frontend, "cf-initial-size", capacity),
        bucket_size: parameter(frontend, "cf-bucket-size", bucket_size),
        max_iterations: parameter(frontend, "cf-max-iterations", max_iterations),
        expansion: parameter(frontend, "cf-expansion-factor", expansion),
    }
}

/// Redis checks its own limit before a command, and passes on only those that it has run.
#[cold]
fn filters_max(frontend: &dyn Frontend) -> u16 {
    match frontend.is_replaying() {
        true => u16::MAX,
        false => parameter(frontend, "cf-max-expansions", DEFAULT_FILTERS_MAX),
    }
}

async fn reserve(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    if args.len().is_multiple_of(2) {
        return Err(Refusal::wrong_arity("cf.reserve"));
    }
    let capacity = integer(args, 2, BAD_CAPACITY)?;
    let mut options = Options { capacity, ..defaults(call.frontend) };
    // Redis goes by the first value of a repeated option.
    for index in (3..args.len()).step_by(2).rev() {
        if args.is(index, "BUCKETSIZE") {
            let refusal = out_of_range("BUCKETSIZE", 1, u8::MAX);
            options.bucket_size = integer(args, index + 1, refusal)?;
        } else if args.is(index, "MAXITERATIONS") {
            let refusal = out_of_range("MAXITERATIONS", 1, u16::MAX);
            options.max_iterations = integer(args, index + 1, refusal)?;
        } else if args.is(index, "EXPANSION") {
            let refusal = out_of_range("EXPANSION", 0, EXPANSION_MAX);
            options.expansion = integer(args, index + 1, refusal)?;
        } else {
            // Redis ignores such a word.
            require(call.frontend.is_replaying(), UNKNOWN_ARGUMENT)?;
        }
    }
    cuckoo::create(&mut call.db, args.at(1), &options).await?;
    call.reply.ok();
    Ok(())
}

async fn add(call: &mut Call<'_>, repeats: Repeats) -> Outcome {
    let frontend = call.frontend;
    let mut filter = Writer::open(&mut call.db, call.args.at(1), || Ok(defaults(frontend))).await?;
    match add_item(&mut filter, call.args.at(2), repeats, frontend).await? {
        Added::Full if filter.info().expansion == 0 => return Err(FULL),
        Added::Full => return Err(FULLY_GROWN),
        added => boolean(call.reply, added == Added::New),
    }
    filter.commit().await
}

async fn insert(call: &mut Call<'_>, repeats: Repeats) -> Outcome {
    let Call { args, frontend, .. } = *call;
    let mut capacity = None;
    let mut must_exist = false;
    let mut index = 2;
    while index < args.len() && !args.is(index, "ITEMS") {
        if args.is(index, "NOCREATE") {
            must_exist = true;
        } else {
            require(args.is(index, "CAPACITY"), UNKNOWN_ARGUMENT)?;
            index += 1;
            capacity = Some(integer(args, index, BAD_CAPACITY)?);
        }
        index += 1;
    }
    if index + 1 >= args.len() {
        let name = String::from_utf8_lossy(args.at(0)).to_ascii_lowercase();
        return Err(Refusal::wrong_arity(&name));
    }
    let first_item = index + 1;
    let if_absent = || {
        require(!must_exist, NO_FILTER)?;
        let defaults = defaults(frontend);
        Ok(Options { capacity: capacity.unwrap_or(defaults.capacity), ..defaults })
    };
    let mut filter = Writer::open(&mut call.db, args.at(1), if_absent).await?;
    call.reply.array(args.len() - first_item);
    for item in args.from(first_item) {
        match add_item(&mut filter, item, repeats, frontend).await? {
            Added::New if repeats == Repeats::Added => boolean(call.reply, true),
            Added::New => call.reply.integer(1),
            Added::Present => call.reply.integer(0),
            Added::Full => call.reply.integer(-1),
        }
    }
    filter.commit().await
}

async fn add_item(
    filter: &mut Writer<'_>,
    item: &[u8],
    repeats: Repeats,
    frontend: &dyn Frontend,
) -> Result<Added> {
    if repeats == Repeats::Skipped && filter.contains(item).await? {
        return Ok(Added::Present);
    }
    filter.add(item, || filters_max(frontend)).await
}

async fn delete(call: &mut Call<'_>) -> Outcome {
    let opened = Writer::open_existing(&mut call.db, call.args.at(1)).await;
    let mut filter = unless_wrong_type(opened)?.ok_or(NO_CUCKOO_FILTER)?;
    let item = call.args.at(2);
    let was_found = match call.frontend.is_replaying() {
        // Redis compacts at any size, and its later commands depend on that.
        true => filter.remove_compacting(item, usize::MAX).await?,
        false => filter.remove(item).await?,
    };
    boolean(call.reply, was_found);
    filter.commit().await
}

async fn compact(call: &mut Call<'_>) -> Outcome {
    let mut filter = Writer::open_existing(&mut call.db, call.args.at(1)).await?;
    filter.compact().await?;
    call.reply.ok();
    filter.commit().await
}

async fn exist(call: &mut Call<'_>) -> Outcome {
    call.reply.array(call.args.len() - 2);
    exists(call).await
}

/// Answers for each item.
/// To a lookup, a key of another type is an empty filter.
async fn exists(call: &mut Call<'_>) -> Outcome {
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

async fn count(call: &mut Call<'_>) -> Outcome {
    let count = match unless_wrong_type(Reader::open(&mut call.db, call.args.at(1)).await)? {
        Some(mut filter) => filter.count(call.args.at(2)).await?,
        None => 0,
    };
    unsigned(call.reply, count);
    Ok(())
}

async fn info(call: &mut Call<'_>) -> Outcome {
    let info = Reader::open(&mut call.db, call.args.at(1)).await?.info().ok_or(NO_FILTER)?;
    let named = [
        ("Size", info.bytes),
        ("Number of buckets", info.buckets),
        ("Number of filters", info.filters.into()),
        ("Number of items inserted", info.items),
        ("Number of items deleted", info.deleted),
        ("Bucket size", info.bucket_size.into()),
        ("Expansion rate", info.expansion.into()),
        ("Max iterations", info.max_iterations.into()),
    ];
    figures(call.reply, &named);
    Ok(())
}

async fn debug(call: &mut Call<'_>) -> Outcome {
    let info = Reader::open(&mut call.db, call.args.at(1)).await?.info().ok_or(NO_FILTER)?;
    let Info { buckets, filters, items, deleted, bucket_size, expansion, max_iterations, .. } =
        info;
    let line = format!(
        "bktsize:{bucket_size} buckets:{buckets} items:{items} deletes:{deleted} filters:{filters} \
         max_iterations:{max_iterations} expansion:{expansion}"
    );
    call.reply.bulk(line.as_bytes());
    Ok(())
}

async fn scan_dump(call: &mut Call<'_>) -> Outcome {
    let iterator = iterator(call.args)?;
    let chunk = Reader::open(&mut call.db, call.args.at(1)).await?.next_chunk(iterator).await?;
    reply_chunk(call.reply, chunk, None);
    Ok(())
}

async fn load_chunk(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    cuckoo::load_chunk(&mut call.db, args.at(1), iterator(args)?, args.at(3)).await?;
    call.reply.ok();
    Ok(())
}
