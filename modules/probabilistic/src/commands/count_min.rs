//! The `CMS.*` commands.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::replies::figures;
use ferrokit_module::{
    Access, Call, Command, Flags, Keys, Module, Outcome, Refusal, Result, require,
};

use super::words::{float, integer};
use super::{CHANGED_KEY, CREATES, NEW_KEY, SHOWN_KEY, TRANSACTS, adding, reading};
use crate::count_min::{self, Dimensions, Info, Reader, Writer};
use crate::errors::{NO_SKETCHES, SKETCH_DEPTH, SKETCH_ERROR, SKETCH_PROBABILITY, SKETCH_WIDTH};

const OVERFLOW: &str = "CMS: INCRBY overflow";
const BAD_NUMBER: Refusal = Refusal::text("CMS: Cannot parse number");
const NEGATIVE: Refusal = Refusal::text("CMS: Number cannot be negative");
const BAD_KEY_COUNT: Refusal = Refusal::text("CMS: invalid numkeys");
const WRONG_KEY_COUNT: Refusal = Refusal::text("CMS: wrong number of keys");
const WRONG_WEIGHT_COUNT: Refusal = Refusal::text("CMS: wrong number of keys/weights");
const BAD_WEIGHT: Refusal = Refusal::text("CMS: invalid weight value");

const EACH_ITEM: &str = "O(D) for each item, with the depth D";

pub(super) fn declare(module: &mut Module) {
    module
        .command("cms.initbydim", Exactly(4), create_by_dimensions)
        .flags(CREATES | Flags::FAST)
        .keys(NEW_KEY)
        .summary("Makes a count-min sketch of a width and a depth.")
        .arguments("key:key width:integer depth:integer")
        .complexity("O(1)");
    module
        .command("cms.initbyprob", Exactly(4), create_by_error)
        .flags(CREATES | Flags::FAST)
        .keys(NEW_KEY)
        .summary("Makes a count-min sketch that exceeds an error only with some probability.")
        .arguments("key:key error:double probability:double")
        .complexity("O(1)");
    adding(module, "cms.incrby", AtLeast(4), increment)
        .keys(SHOWN_KEY)
        .summary("Raises the counts of items in a count-min sketch.")
        .arguments("key:key items{item:string increment:integer}...")
        .complexity(EACH_ITEM);
    module
        .command("cms.merge", AtLeast(4), merge)
        .flags(TRANSACTS)
        .keys(CHANGED_KEY)
        .keys(Keys::counted(2, Access::READ))
        .summary("Replaces a count-min sketch by the weighted sum of others.")
        .arguments("destination:key numkeys:integer source:key#1... [weight:integer=WEIGHTS...]")
        .complexity("O(N) for N counters in all sketches");
    reading(module, "cms.query", AtLeast(3), query)
        .summary("Estimates the counts of items in a count-min sketch.")
        .arguments("key:key item:string...")
        .complexity(EACH_ITEM);
    reading(module, "cms.info", Exactly(2), info)
        .flags(Flags::FAST)
        .summary("Describes a count-min sketch.")
        .arguments("key:key")
        .complexity("O(1)");
}

async fn create_by_dimensions(call: &mut Call<'_>) -> Outcome {
    let width = integer(call.args, 2, SKETCH_WIDTH)?;
    let depth = integer(call.args, 3, SKETCH_DEPTH)?;
    create(call, Dimensions { width, depth }).await
}

async fn create_by_error(call: &mut Call<'_>) -> Outcome {
    let error = float(call.args, 2, SKETCH_ERROR)?;
    let probability = float(call.args, 3, SKETCH_PROBABILITY)?;
    create(call, Dimensions::for_error(error, probability)?).await
}

async fn create(call: &mut Call<'_>, dimensions: Dimensions) -> Outcome {
    count_min::create(&mut call.db, call.args.at(1), dimensions).await?;
    call.reply.ok();
    Ok(())
}

async fn increment(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    if !args.len().is_multiple_of(2) {
        return Err(Refusal::wrong_arity("cms.incrby"));
    }
    let items = (2..args.len()).step_by(2);
    // A write that gives up halfway would make the other commands on a busy key start over.
    items.clone().try_for_each(|index| increment_at(args, index + 1).map(drop))?;
    let mut sketch = Writer::open(&mut call.db, args.at(1)).await?;
    call.reply.array(items.len());
    for index in items {
        match sketch.add(args.at(index), increment_at(args, index + 1)?).await? {
            u32::MAX => call.reply.error(OVERFLOW),
            count => call.reply.integer(count.into()),
        }
    }
    sketch.commit().await
}

fn increment_at(args: Command<'_>, index: usize) -> Result<u64> {
    integer::<i64>(args, index, BAD_NUMBER)?.try_into().map_err(|_| NEGATIVE)
}

async fn merge(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    let count: i64 = integer(args, 2, BAD_KEY_COUNT)?;
    require(count > 0, NO_SKETCHES)?;
    let count = usize::try_from(count).ok().filter(|count| *count <= args.len() - 3);
    let count = count.ok_or(WRONG_KEY_COUNT)?;
    let mut sources: Vec<_> = args.from(3).take(count).map(|key| (key, 1)).collect();
    let end = 3 + count;
    if end < args.len() {
        require(args.is(end, "WEIGHTS"), WRONG_KEY_COUNT)?;
        require(args.len() == end + 1 + count, WRONG_WEIGHT_COUNT)?;
        for (index, (_, weight)) in (end + 1..).zip(&mut sources) {
            *weight = integer(args, index, BAD_WEIGHT)?;
        }
    }
    count_min::merge(&mut call.db, args.at(1), &sources).await?;
    call.reply.ok();
    Ok(())
}

async fn query(call: &mut Call<'_>) -> Outcome {
    let mut sketch = Reader::open(&mut call.db, call.args.at(1)).await?;
    call.reply.array(call.args.len() - 2);
    for item in call.args.from(2) {
        call.reply.integer(sketch.count(item).await?.into());
    }
    Ok(())
}

async fn info(call: &mut Call<'_>) -> Outcome {
    let Info { dimensions, count } = Reader::open(&mut call.db, call.args.at(1)).await?.info();
    let Dimensions { width, depth } = dimensions;
    figures(call.reply, &[("width", width.into()), ("depth", depth.into()), ("count", count)]);
    Ok(())
}
