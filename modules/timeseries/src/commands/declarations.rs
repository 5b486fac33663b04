//! What the server and its clients must know of each command.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, KeyPlace, Keys, Module};

use super::by_labels::{self, Request};
use super::{reads, tailing, writes};

/// A change of samples may reach the destinations of rules, which no request names.
const CHANGES_SAMPLES: Flags = Flags::WRITE
    .union(Flags::LOCKS_ITSELF)
    .union(Flags::UNDECLARED_KEYS)
    .union(Flags::CHECKS_ACCESS);
const ADDS_SAMPLES: Flags = CHANGES_SAMPLES.union(Flags::DENYOOM);
const READS: Flags = Flags::READONLY.union(Flags::LOCKS_ITSELF);
const QUERIES: Flags =
    READS.union(Flags::UNDECLARED_KEYS).union(Flags::CHECKS_ACCESS).union(Flags::ALL_SHARDS);

const ADDING: &str = "O(R) for R rules. A late sample also reads its bucket of each rule";
const RANGING: &str = "O(log(N)+M) for N samples, of which M are in the range";
const MULTI_RANGING: &str =
    "That of TS.QUERYINDEX, and that of TS.RANGE for each series that matches";
const FINDING: &str = "O(M*log(N)) for N series, of which M match the most selective expression";

/// Joins arguments in the notation of declarations. A bare name stands for a shared part.
macro_rules! arguments {
    (@ policy) => { "(block=BLOCK|first=FIRST|last=LAST|min=MIN|max=MAX|sum=SUM)" };
    (@ encoding) => { "[encoding=ENCODING(compressed=COMPRESSED|uncompressed=UNCOMPRESSED)]" };
    (@ settings) => {
        concat!(
            "[retention:integer=RETENTION] [size:integer=CHUNK_SIZE] [policy=DUPLICATE_POLICY",
            arguments!(@ policy),
            "] [ignore=IGNORE{max-time-diff:integer max-value-diff:double}]"
        )
    };
    (@ on_duplicate) => { concat!("[override=ON_DUPLICATE", arguments!(@ policy), "]") };
    (@ labels) => { "[labels=LABELS{label:string value:string}...]" };
    (@ range) => {
        "from:string to:string [latest=LATEST] [timestamp:integer=FILTER_BY_TS...] \
         [values=FILTER_BY_VALUE{min:double max:double}] [count:integer=COUNT]"
    };
    (@ aggregation) => {
        "[aggregation{[align:string=ALIGN] aggregators:string=AGGREGATION duration:integer \
         [time:string=BUCKETTIMESTAMP] [empty=EMPTY]}]"
    };
    (@ aggregations) => {
        "[aggregation{[align:string=ALIGN] aggregators:string=AGGREGATION... duration:integer \
         [time:string=BUCKETTIMESTAMP] [empty=EMPTY]}]"
    };
    (@ shown) => { "[labels(withlabels=WITHLABELS|label:string=SELECTED_LABELS...)]" };
    (@ groups) => {
        "[excludeempty=EXCLUDEEMPTY] expression:string=FILTER... \
         [group{label:string=GROUPBY reducer:string=REDUCE}]"
    };
    (@ $text:literal) => { $text };
    ($first:tt $($rest:tt)*) => { concat!(arguments!(@ $first) $(, " ", arguments!(@ $rest))*) };
}

pub(crate) fn declare(module: &mut Module) {
    declare_settings(module);
    declare_changes(module);
    declare_reads(module);
    declare_queries(module);
    for (declaration, _) in &mut module.commands {
        declaration.group("timeseries").categories(Categories::TIMESERIES);
    }
}

fn declare_settings(module: &mut Module) {
    module
        .command("ts.create", AtLeast(2), writes::create)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST | Flags::LOCKS_ITSELF)
        .keys(Keys::at(1, Access::RW | Access::INSERT))
        .summary("Makes a time series.")
        .arguments(arguments!("key:key" encoding settings labels))
        .complexity("O(1)");
    module
        .command("ts.alter", AtLeast(2), writes::alter)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::LOCKS_ITSELF)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Changes the settings or the labels of a time series.")
        .arguments(arguments!("key:key" settings labels))
        .complexity("O(M) for M samples that a shorter retention removes");
    module
        .command("ts.createrule", AtLeast(6), writes::create_rule)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST | Flags::LOCKS_ITSELF)
        .keys(Keys::at(1, Access::CHANGED | Access::ACCESS))
        .keys(Keys::at(2, Access::CHANGED))
        .summary("Downsamples a time series into another one from now on.")
        .arguments(
            "source:key destination:key#1 aggregator:string=AGGREGATION duration:integer \
             [align:integer]",
        )
        .complexity("O(R) for R rules of the source");
    module
        .command("ts.deleterule", Exactly(3), writes::delete_rule)
        .flags(Flags::WRITE | Flags::FAST | Flags::LOCKS_ITSELF)
        .keys(Keys::range(1..=2, Access::CHANGED))
        .summary("Ends the downsampling of a time series into another one.")
        .arguments("source:key destination:key")
        .complexity("O(R) for R rules of the source");
}

fn declare_changes(module: &mut Module) {
    module
        .command("ts.add", AtLeast(4), writes::changing(writes::add))
        .flags(ADDS_SAMPLES | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Adds a sample to a time series, which it makes if needed.")
        .arguments(arguments!(
            "key:key timestamp:string value:double" encoding settings on_duplicate labels
        ))
        .complexity(ADDING);
    let mut of_triples = Keys::rest(1, Access::CHANGED);
    of_triples.place = KeyPlace::Range { first: 1, last: -1, step: 3 };
    module
        .command("ts.madd", AtLeast(4), writes::add_many)
        .flags(ADDS_SAMPLES)
        .keys(of_triples)
        .summary("Adds samples to time series that exist.")
        .arguments("sample{key:key timestamp:string value:double}...")
        .complexity("That of TS.ADD for each sample");
    for (name, is_decrement, summary) in [
        ("ts.incrby", false, "Adds a sample that is the newest one plus a number."),
        ("ts.decrby", true, "Adds a sample that is the newest one minus a number."),
    ] {
        module
            .command(
                name,
                AtLeast(3),
                writes::changing(move |it| writes::increment(it, is_decrement)),
            )
            .flags(ADDS_SAMPLES | Flags::FAST)
            .keys(Keys::at(1, Access::CHANGED))
            .summary(summary)
            .arguments(arguments!(
                "key:key number:double [timestamp:string=TIMESTAMP]" encoding settings labels
            ))
            .complexity("O(R) for R rules");
    }
    module
        .command("ts.del", Exactly(4), writes::changing(writes::delete))
        .flags(CHANGES_SAMPLES)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Removes the samples between two timestamps.")
        .arguments("key:key from:string to:string")
        .complexity(RANGING);
}

fn declare_reads(module: &mut Module) {
    module
        .command("ts.get", AtLeast(2), reads::get)
        .flags(READS | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Reads the newest sample of a time series.")
        .arguments("key:key [latest=LATEST]")
        .complexity("O(1)");
    module
        .command("ts.info", AtLeast(2), reads::info)
        .flags(READS | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Reads the figures, the settings and the rules of a time series.")
        .arguments("key:key [debug=DEBUG]")
        .complexity("O(R) for R rules; with DEBUG, O(N) for N samples");
    module
        .command("ts.read", AtLeast(3), tailing::read)
        .flags(Flags::READONLY | Flags::BLOCKING | Flags::BLOCKS_ON_REQUEST)
        .keys(Keys::at(1, Access::READ))
        .summary("Reads the samples from a timestamp on, or waits for them.")
        .arguments(
            "key:key from:string [block=BLOCK{milliseconds:integer min-count:integer}] \
             [count:integer=MAX_COUNT]",
        )
        .complexity(RANGING);
    for (name, is_reversed, summary) in [
        ("ts.range", false, "Reads or aggregates samples, from the earliest on."),
        ("ts.revrange", true, "Reads or aggregates samples, from the latest on."),
    ] {
        module
            .command(name, AtLeast(4), async move |call| reads::range(call, is_reversed).await)
            .flags(READS)
            .keys(Keys::at(1, Access::READ))
            .summary(summary)
            .arguments(arguments!("key:key" range aggregation))
            .complexity(RANGING);
    }
    for (name, is_reversed, summary) in [
        ("ts.nrange", false, "Reads several time series side by side, from the earliest row on."),
        ("ts.nrevrange", true, "Reads several time series side by side, from the latest row on."),
    ] {
        module
            .command(name, AtLeast(5), async move |call| {
                reads::joined_range(call, is_reversed).await
            })
            .flags(Flags::READONLY)
            .keys(Keys::counted(1, Access::READ))
            .summary(summary)
            .arguments(arguments!("numkeys:integer key:key..." range aggregations))
            .complexity("That of TS.RANGE for each key, and O(K*M) for K keys and M rows");
    }
}

fn declare_queries(module: &mut Module) {
    module
        .command("ts.queryindex", AtLeast(2), async |call| {
            by_labels::run(call, Request::query_index(call.args)?).await
        })
        .flags(QUERIES)
        .summary("Finds the keys of time series by their labels.")
        .arguments("expression:string...")
        .complexity(FINDING);
    module
        .command("ts.querylabels", AtLeast(2), async |call| {
            by_labels::run(call, Request::query_labels(call.args)?).await
        })
        .flags(QUERIES)
        .summary("Lists the names of labels, or the values of one.")
        .arguments("what(labels=LABELS|label:string=VALUES) [expression:string=FILTER...]")
        .complexity(FINDING);
    module
        .command("ts.mget", AtLeast(3), async |call| {
            by_labels::run(call, Request::get(call.args)?).await
        })
        .flags(QUERIES)
        .summary("Reads the newest sample of each time series that has some labels.")
        .arguments(arguments!("[latest=LATEST]" shown "expression:string=FILTER..."))
        .complexity(FINDING);
    for (name, is_reversed, summary) in [
        ("ts.mrange", false, "Reads the time series that have some labels, forwards."),
        ("ts.mrevrange", true, "Reads the time series that have some labels, backwards."),
    ] {
        module
            .command(name, AtLeast(5), async move |call| {
                by_labels::run(call, Request::range(call.args, is_reversed)?).await
            })
            .flags(QUERIES)
            .summary(summary)
            .arguments(arguments!(range shown aggregation groups))
            .complexity(MULTI_RANGING);
    }
}
