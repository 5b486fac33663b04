//! The parameters of the bundled modules, which read them by name.

use ferrokit_server_core::configuration::settings::change::Subsystem;
use ferrokit_server_core::configuration::settings::list::{List, ListValue};
use ferrokit_server_core::configuration::settings::table::{EVER, INT};
use ferrokit_server_core::configuration::settings::value::{Choice, Memory, Number, Problem, Text};

ferrokit_server_core::parameters! {
    ModuleSettings::module;

    /// The error rate of a Bloom filter whose first command names none.
    "bf-error-rate" [SetByTenants] Change::Applied(Subsystem::Modules), bf_error_rate: Text =
        Text::checked("0.01", "RATE", check_error_rate);
    /// The capacity of such a filter.
    "bf-initial-size" [SetByTenants] Change::Applied(Subsystem::Modules), bf_initial_size: Number = Number::new(100, 1, 1 << 20);
    /// Its expansion; 0: it does not grow.
    "bf-expansion-factor" [SetByTenants] Change::Applied(Subsystem::Modules), bf_expansion_factor: Number = Number::new(2, 0, 32_768);
    /// The capacity of a cuckoo filter whose first command names none.
    "cf-initial-size" [SetByTenants] Change::Applied(Subsystem::Modules), cf_initial_size: Number = Number::new(1024, 2, 1 << 20);
    /// The slots in a bucket of such a filter.
    "cf-bucket-size" [SetByTenants] Change::Applied(Subsystem::Modules), cf_bucket_size: Number = Number::new(2, 1, 255);
    /// The fingerprints that an addition to it may move.
    "cf-max-iterations" [SetByTenants] Change::Applied(Subsystem::Modules), cf_max_iterations: Number = Number::new(20, 1, 65_535);
    /// Its expansion; 0: it does not grow.
    "cf-expansion-factor" [SetByTenants] Change::Applied(Subsystem::Modules), cf_expansion_factor: Number = Number::new(1, 0, 32_768);
    /// The most sub-filters of a cuckoo filter.
    "cf-max-expansions" [SetByTenants] Change::Applied(Subsystem::Modules), cf_max_expansions: Number = Number::new(32, 1, 65_535);

    /// The `RETENTION` of a time series whose first command names none.
    "ts-retention-policy" [SetByTenants] Change::Applied(Subsystem::Modules), ts_retention_policy: Number = Number::new(0, 0, EVER);
    /// The `DUPLICATE_POLICY` of such a series.
    "ts-duplicate-policy" [SetByTenants] Change::Applied(Subsystem::Modules), ts_duplicate_policy: Choice<DuplicatePolicy> = Choice::new(0);
    /// Its `CHUNK_SIZE`.
    "ts-chunk-size-bytes" [SetByTenants] Change::Applied(Subsystem::Modules), ts_chunk_size_bytes: Text =
        Text::checked("4096", "N", check_chunk_size);
    /// The milliseconds of its `IGNORE`.
    "ts-ignore-max-time-diff" [SetByTenants] Change::Applied(Subsystem::Modules), ts_ignore_max_time_diff: Number = Number::new(0, 0, EVER);
    /// The difference of values of its `IGNORE`.
    "ts-ignore-max-val-diff" [SetByTenants] Change::Applied(Subsystem::Modules), ts_ignore_max_val_diff: Text =
        Text::checked("0", "NUMBER", check_value_difference);
    /// The rules of a time series that is made by its first sample, such as `max:1M:1h;avg:1d:0m`.
    "ts-compaction-policy" [SetByTenants] Change::Applied(Subsystem::Modules), ts_compaction_policy: Text =
        Text::checked("", "RULES", check_compaction_policy);
    /// The `ENCODING` of the destinations of those rules.
    "ts-encoding" [SetByTenants] Change::Applied(Subsystem::Modules), ts_encoding: Choice<SampleEncoding> = Choice::new(0);

    /// Milliseconds after which a search ends, unless it has a TIMEOUT of its own; 0: never.
    "search-timeout" Change::Applied(Subsystem::Modules), search_timeout: Number = Number::new(500, 0, INT);
    /// What such a search answers: an error, or what it has found so far.
    "search-on-timeout" [SetByTenants] Change::Applied(Subsystem::Modules), search_on_timeout: Text =
        Text::checked("fail", "fail|return", check_on_timeout);
    /// The dialect of a query that names none.
    "search-default-dialect" [SetByTenants] Change::Applied(Subsystem::Modules), search_default_dialect: Number = Number::new(1, 1, 4);
    /// The scorer of a query that names none. Before Redis 8 it was `TFIDF`.
    "search-default-scorer" [SetByTenants] Change::Applied(Subsystem::Modules), search_default_scorer: Text =
        Text::checked("BM25STD", "SCORER", check_scorer);
    /// The most results of FT.SEARCH, with those that LIMIT skips.
    "search-max-search-results" Change::Applied(Subsystem::Modules), search_max_search_results: Number = Number::new(1_000_000, 0, INT);
    /// The most rows that FT.AGGREGATE holds.
    "search-max-aggregate-results" Change::Applied(Subsystem::Modules), search_max_aggregate_results: Number = Number::new(10_000_000, 0, INT);
    /// The most terms for which a prefix, a wildcard or a fuzzy term stands.
    "search-max-prefix-expansions" Change::Applied(Subsystem::Modules), search_max_prefix_expansions: Number = Number::new(200, 1, INT);
    /// The fewest characters of a prefix in a query.
    "search-min-prefix" Change::Applied(Subsystem::Modules), search_min_prefix: Number = Number::new(2, 1, INT);
    /// Milliseconds after which an unused cursor of FT.AGGREGATE is removed.
    "search-cursor-max-idle" Change::Applied(Subsystem::Modules), search_cursor_max_idle: Number = Number::new(300_000, 1, EVER);
    /// The version of Redis in whose layout FT.PROFILE answers. Clients from before Redis 8 need 7.
    "search-profile-layout" [SetByTenants] Change::Applied(Subsystem::Modules), search_profile_layout: Number = Number::new(7, 7, 8);
    /// The memory of all search indexes, by default 1/8 of memory-budget. What does not fit lies in mapped files.
    "search-max-memory" Change::Applied(Subsystem::Modules), search_max_memory: Memory =
        Memory::new(1 << 30, 1 << 20, u64::MAX).or_part_of_budget(8);
    /// The embedders that vector fields may name, each as `NAME=openai:URL?model=MODEL` or `NAME=local:DIRECTORY`.
    "search-embedders" Change::AtStartOfModules, search_embedders: List<Embedders> = List::new(Default::default());
    /// The memory that caches the graphs of vector sets, by default 1/16 of memory-budget.
    "vset-max-memory" Change::Applied(Subsystem::Modules), vset_max_memory: Memory =
        Memory::new(1 << 30, 1 << 20, u64::MAX).or_part_of_budget(16);
    /// Milliseconds after which a graph query fails, unless it has a TIMEOUT of its own; 0: never.
    "graph-timeout-default" [SetByTenants] Change::Applied(Subsystem::Modules), graph_timeout_default: Number = Number::new(300_000, 0, INT);
    /// The longest time of a graph query, whatever its TIMEOUT; 0: no limit.
    "graph-timeout-max" [SeenByTenants] Change::Applied(Subsystem::Modules), graph_timeout_max: Number = Number::new(0, 0, INT);
    /// The memory of one graph query; 0: no limit.
    "graph-query-mem-capacity" [SeenByTenants] Change::Applied(Subsystem::Modules), graph_query_mem_capacity: Memory = Memory::new(1 << 30, 0, u64::MAX);
    /// The rows after which the result of a graph query is cut off; -1: no limit.
    "graph-resultset-size" [SetByTenants] Change::Applied(Subsystem::Modules), graph_resultset_size: Number = Number::new(-1, -1, INT);
    /// The plans of graph queries that are kept.
    "graph-cache-size" [SeenByTenants] Change::Applied(Subsystem::Modules), graph_cache_size: Number = Number::new(1024, 0, INT);
}

ferrokit_server_core::alternatives! {
    /// `ts-duplicate-policy`.
    DuplicatePolicy {
        Block = "block",
        First = "first",
        Last = "last",
        Min = "min",
        Max = "max",
        Sum = "sum",
    }
    /// `ts-encoding`.
    SampleEncoding {
        Compressed = "compressed",
        Uncompressed = "uncompressed",
    }
}

fn check_error_rate(value: &[u8]) -> Result<(), Problem> {
    match str::from_utf8(value).ok().and_then(|text| text.parse::<f64>().ok()) {
        Some(rate) if rate > 0.0 && rate < 1.0 => Ok(()),
        _ => Err("argument must be a number between 0 and 1, exclusive".into()),
    }
}

/// A series has room for so many rules, unless its key is very long.
const RULES_MAX: usize = 64;

fn check_chunk_size(value: &[u8]) -> Result<(), Problem> {
    match text(value).parse::<u32>() {
        Ok(bytes @ 48..=1_048_576) if bytes.is_multiple_of(8) => Ok(()),
        _ => Err("argument must be a multiple of 8 between 48 and 1048576 inclusive".into()),
    }
}

fn check_value_difference(value: &[u8]) -> Result<(), Problem> {
    match text(value).parse::<f64>() {
        Ok(0.0..=f64::MAX) => Ok(()),
        _ => Err("argument must be a finite number that is not negative".into()),
    }
}

fn check_compaction_policy(value: &[u8]) -> Result<(), Problem> {
    let rules = || value.split(|byte| *byte == b';').filter(|rule| !rule.is_empty());
    if rules().count() > RULES_MAX {
        return Err(format!("argument may have at most {RULES_MAX} rules").into());
    }
    #[cfg(feature = "timeseries")]
    if let Some(wrong) = rules().find(|it| !ferrokit_timeseries::is_compaction_rule(text(it))) {
        let examples = "avg:1h:30d, or avg:1d:0m:6h with an alignment";
        return Err(format!("'{}' is no rule such as {examples}", wrong.escape_ascii()).into());
    }
    Ok(())
}

/// Bytes that are not UTF-8 pass no check.
fn text(value: &[u8]) -> &str {
    str::from_utf8(value).unwrap_or_default()
}

/// `search-embedders`. The module checks the declarations when it opens them.
#[derive(Default)]
pub(super) struct Embedders(Vec<String>);

impl ListValue for Embedders {
    const HINT: &'static str = "EMBEDDER";

    fn parse(words: &[&[u8]]) -> Result<Self, Problem> {
        let words = words.iter().filter(|word| !word.is_empty());
        let words: Result<Vec<_>, _> = words.map(|word| str::from_utf8(word)).collect();
        let words = words.map_err(|_| "argument must be UTF-8")?;
        if !words.is_empty() && cfg!(not(feature = "search")) {
            return Err("this build has no search; build it with --features search".into());
        }
        Ok(Self(words.into_iter().map(str::to_owned).collect()))
    }

    fn show(&self) -> String {
        self.0.join(" ")
    }
}

fn check_on_timeout(value: &[u8]) -> Result<(), Problem> {
    let is_known = value.eq_ignore_ascii_case(b"fail") || value.eq_ignore_ascii_case(b"return");
    if is_known { Ok(()) } else { Err("argument must be 'fail' or 'return'".into()) }
}

fn check_scorer(value: &[u8]) -> Result<(), Problem> {
    const SCORERS: [&str; 6] = ["BM25STD", "BM25", "TFIDF", "TFIDF.DOCNORM", "DISMAX", "DOCSCORE"];
    if SCORERS.iter().any(|name| value.eq_ignore_ascii_case(name.as_bytes())) {
        return Ok(());
    }
    Err(format!("argument must be one of {}", SCORERS.join(", ")).into())
}
