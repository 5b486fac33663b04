//! The `TDIGEST.*` commands.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::replies::{double, figures};
use ferrokit_module::{
    Access, Call, Command, Flags, Keys, Module, Outcome, Refusal, Reply, Result, require,
};
use smallvec::SmallVec;

use super::words::{float, integer};
use super::{CHANGED_KEY, CREATES, NEW_KEY, TRANSACTS, adding, reading};
use crate::errors::{NO_COMPRESSION, NO_DIGESTS};
use crate::t_digest::{self, DEFAULT_COMPRESSION, Distribution, Info, MergeOptions};

const WRONG_KEYWORD: Refusal = Refusal::text("ERR T-Digest: wrong keyword");
const BAD_COMPRESSION: Refusal = Refusal::text("ERR T-Digest: error parsing compression parameter");
const BAD_OBSERVATION: Refusal = Refusal::text("ERR T-Digest: error parsing val parameter");
const BAD_KEY_COUNT: Refusal = Refusal::text("ERR T-Digest: error parsing numkeys");
const BAD_QUANTILE: Refusal = Refusal::text("ERR T-Digest: error parsing quantile");
const BAD_CDF: Refusal = Refusal::text("ERR T-Digest: error parsing cdf");
const BAD_VALUE: Refusal = Refusal::text("ERR T-Digest: error parsing value");
const BAD_RANK: Refusal = Refusal::text("ERR T-Digest: error parsing rank");
const NEGATIVE_RANK: Refusal = Refusal::text("ERR T-Digest: rank needs to be non negative");
const BAD_LOW_CUT: Refusal = Refusal::text("ERR T-Digest: error parsing low_cut_percentile");
const BAD_HIGH_CUT: Refusal = Refusal::text("ERR T-Digest: error parsing high_cut_percentile");

const ESTIMATING: &str = "O(C*log(C)) for the compression C, and O(log(C)) for each estimate";
/// A command of many estimates pauses after so many.
const ESTIMATES_AT_ONCE: usize = 64;

/// Answers for the argument at an index.
type Estimate = fn(&Distribution, Command<'_>, usize, &mut Reply) -> Outcome;

/// The commands that answer for each argument: name, arguments, summary and estimate.
const ESTIMATES: [(&str, &str, &str, Estimate); 6] = [
    (
        "tdigest.quantile",
        "key:key quantile:double...",
        "Estimates the values at quantiles of a t-digest.",
        |all, args, index, reply| {
            double(reply, all.quantile(float(args, index, BAD_QUANTILE)?)?);
            Ok(())
        },
    ),
    (
        "tdigest.cdf",
        "key:key value:double...",
        "Estimates the fractions of a t-digest that lie below values.",
        |all, args, index, reply| float(args, index, BAD_CDF).map(|it| double(reply, all.cdf(it))),
    ),
    (
        "tdigest.rank",
        "key:key value:double...",
        "Estimates how many observations of a t-digest lie below values.",
        |all, args, index, reply| {
            float(args, index, BAD_VALUE).map(|it| reply.integer(all.rank(it)))
        },
    ),
    (
        "tdigest.revrank",
        "key:key value:double...",
        "Estimates how many observations of a t-digest lie above values.",
        |all, args, index, reply| {
            float(args, index, BAD_VALUE).map(|it| reply.integer(all.reverse_rank(it)))
        },
    ),
    (
        "tdigest.byrank",
        "key:key rank:integer...",
        "Estimates the values at ranks of a t-digest, from the lowest up.",
        |all, args, index, reply| rank(args, index).map(|it| double(reply, all.by_rank(it))),
    ),
    (
        "tdigest.byrevrank",
        "key:key reverse_rank:integer...",
        "Estimates the values at ranks of a t-digest, from the highest down.",
        |all, args, index, reply| {
            rank(args, index).map(|it| double(reply, all.by_reverse_rank(it)))
        },
    ),
];

pub(super) fn declare(module: &mut Module) {
    declare_writes(module);
    declare_reads(module);
}

fn declare_writes(module: &mut Module) {
    module
        .command("tdigest.create", AtLeast(2), create)
        .flags(CREATES)
        .keys(NEW_KEY)
        .summary("Makes an empty t-digest.")
        .arguments("key:key [compression:integer=COMPRESSION]")
        .complexity("O(1)");
    module
        .command("tdigest.reset", Exactly(2), reset)
        .flags(Flags::WRITE | Flags::LOCKS_ITSELF | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Drops the observations of a t-digest.")
        .arguments("key:key")
        .complexity("O(1)");
    adding(module, "tdigest.add", AtLeast(3), add)
        .keys(Keys::at(1, Access::RW | Access::INSERT))
        .summary("Adds observations to a t-digest.")
        .arguments("key:key value:double...")
        .complexity("O(log(C)) on average for each observation, with the compression C");
    module
        .command("tdigest.merge", AtLeast(4), merge)
        .flags(TRANSACTS)
        .keys(CHANGED_KEY)
        .keys(Keys::counted(2, Access::READ))
        .summary("Adds the observations of t-digests to another one.")
        .arguments(
            "destination:key numkeys:integer source:key#1... [compression:integer=COMPRESSION] \
             [override=OVERRIDE]",
        )
        .complexity("O(N*C*log(C)) for N digests of the compression C");
}

fn declare_reads(module: &mut Module) {
    for (name, arguments, summary, estimate) in ESTIMATES {
        reading(module, name, AtLeast(3), async move |call| estimate_each(call, estimate).await)
            .summary(summary)
            .arguments(arguments)
            .complexity(ESTIMATING);
    }
    reading(module, "tdigest.trimmed_mean", Exactly(4), trimmed_mean)
        .summary("Estimates the mean of the observations between two quantiles of a t-digest.")
        .arguments("key:key low_cut_quantile:double high_cut_quantile:double")
        .complexity("O(C*log(C)) for the compression C");
    reading(module, "tdigest.min", Exactly(2), async |call| extreme(call, |info| info.min).await)
        .flags(Flags::FAST)
        .summary("Returns the lowest observation of a t-digest.")
        .arguments("key:key")
        .complexity("O(1)");
    reading(module, "tdigest.max", Exactly(2), async |call| extreme(call, |info| info.max).await)
        .flags(Flags::FAST)
        .summary("Returns the highest observation of a t-digest.")
        .arguments("key:key")
        .complexity("O(1)");
    reading(module, "tdigest.info", Exactly(2), info)
        .summary("Describes a t-digest.")
        .arguments("key:key")
        .complexity("O(1)");
}

fn compression(args: Command<'_>, index: usize) -> Result<u32> {
    let compression: i64 = integer(args, index, BAD_COMPRESSION)?;
    require(compression > 0, NO_COMPRESSION)?;
    Ok(compression.try_into().unwrap_or(u32::MAX))
}

fn rank(args: Command<'_>, index: usize) -> Result<u64> {
    integer::<i64>(args, index, BAD_RANK)?.try_into().map_err(|_| NEGATIVE_RANK)
}

async fn create(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    let compression = match args.len() {
        2 => DEFAULT_COMPRESSION,
        4 if args.is(2, "COMPRESSION") => compression(args, 3)?,
        4 => return Err(WRONG_KEYWORD),
        _ => return Err(Refusal::wrong_arity("tdigest.create")),
    };
    t_digest::create(&mut call.db, args.at(1), compression).await?;
    call.reply.ok();
    Ok(())
}

async fn reset(call: &mut Call<'_>) -> Outcome {
    t_digest::reset(&mut call.db, call.args.at(1)).await?;
    call.reply.ok();
    Ok(())
}

async fn add(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    let observations = (2..args.len()).map(|index| float(args, index, BAD_OBSERVATION));
    let observations = observations.collect::<Result<SmallVec<[f64; 8]>>>()?;
    t_digest::add(&mut call.db, args.at(1), &observations).await?;
    call.reply.ok();
    Ok(())
}

async fn merge(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    let count: i64 = integer(args, 2, BAD_KEY_COUNT)?;
    require(count > 0, NO_DIGESTS)?;
    let count = usize::try_from(count).ok().filter(|count| *count <= args.len() - 3);
    let count = count.ok_or_else(|| Refusal::wrong_arity("tdigest.merge"))?;
    let mut options = MergeOptions::default();
    let mut index = 3 + count;
    while index < args.len() {
        if args.is(index, "OVERRIDE") {
            options.replaces = true;
        } else {
            require(args.is(index, "COMPRESSION"), WRONG_KEYWORD)?;
            index += 1;
            // Redis goes by the first value of a repeated option.
            options.compression.get_or_insert(compression(args, index)?);
        }
        index += 1;
    }
    let sources: Vec<_> = args.from(3).take(count).collect();
    t_digest::merge(&mut call.db, args.at(1), &sources, options).await?;
    call.reply.ok();
    Ok(())
}

async fn estimate_each(call: &mut Call<'_>, estimate: Estimate) -> Outcome {
    let distribution = t_digest::distribution(&mut call.db, call.args.at(1)).await?;
    call.reply.array(call.args.len() - 2);
    for index in 2..call.args.len() {
        estimate(&distribution, call.args, index, call.reply)?;
        if index.is_multiple_of(ESTIMATES_AT_ONCE) {
            call.db.store().pause().await;
        }
    }
    Ok(())
}

async fn trimmed_mean(call: &mut Call<'_>) -> Outcome {
    let low = float(call.args, 2, BAD_LOW_CUT)?;
    let high = float(call.args, 3, BAD_HIGH_CUT)?;
    let distribution = t_digest::distribution(&mut call.db, call.args.at(1)).await?;
    double(call.reply, distribution.trimmed_mean(low, high)?);
    Ok(())
}

async fn extreme(call: &mut Call<'_>, of: fn(Info) -> f64) -> Outcome {
    double(call.reply, of(t_digest::info(&mut call.db, call.args.at(1)).await?));
    Ok(())
}

async fn info(call: &mut Call<'_>) -> Outcome {
    let info = t_digest::info(&mut call.db, call.args.at(1)).await?;
    let named = [
        ("Compression", info.compression.into()),
        ("Capacity", info.capacity()),
        ("Merged nodes", info.merged_nodes),
        ("Unmerged nodes", info.unmerged_nodes),
        ("Merged weight", info.observations - info.unmerged_nodes),
        ("Unmerged weight", info.unmerged_nodes),
        ("Observations", info.observations),
        ("Total compressions", info.merges),
        ("Memory usage", info.bytes),
    ];
    figures(call.reply, &named);
    Ok(())
}
