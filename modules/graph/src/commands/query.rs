//! GRAPH.QUERY, RO_QUERY, EXPLAIN and PROFILE.

use std::time::Duration;

use ferrokit_cypher::{Error, ErrorKind, Graph, Statistics};
use ferrokit_module::text::{parse_integer, push_integer};
use ferrokit_module::{Call, Command, Outcome, Refusal, Reply, Result, replies, shown};

use super::output::Output;
use super::{compact, plain, slow_log};
use crate::queries::{Mode, Ready, Request, execute};
use crate::storage::StoredGraph;

const NOT_UTF8: Refusal = Refusal::text("ERR a query must be UTF-8");
const BAD_TIMEOUT: Refusal = Refusal::text("Failed to parse query timeout value");
const BAD_VERSION: Refusal = Refusal::text("Failed to parse graph version value");
const VERSION_MISMATCH: &str = "version mismatch";

/// What the reply shows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Rows,
    Plan,
    Profile,
}

#[derive(Default)]
struct Options {
    is_compact: bool,
    timeout: Option<Duration>,
    /// The version of the names that the client has cached for the tokens of compact replies.
    version: Option<u32>,
}

/// What is needed of a query after its commit.
#[derive(Default)]
struct Summary {
    statistics: Statistics,
    was_cached: bool,
    prefix_len: usize,
}

pub(super) async fn query(call: &mut Call<'_>) -> Outcome {
    run(call, Mode::Creating, Wanted::Rows).await
}

pub(super) async fn read_only_query(call: &mut Call<'_>) -> Outcome {
    run(call, Mode::ReadOnly, Wanted::Rows).await
}

pub(super) async fn explain(call: &mut Call<'_>) -> Outcome {
    run(call, Mode::Planning, Wanted::Plan).await
}

pub(super) async fn profile(call: &mut Call<'_>) -> Outcome {
    run(call, Mode::Creating, Wanted::Profile).await
}

async fn run(call: &mut Call<'_>, mode: Mode, wanted: Wanted) -> Outcome {
    let clock = &call.db.store().env().clock;
    let began = clock.monotonic();
    let options = Options::parse(call.args)?;
    let text = str::from_utf8(call.args.at(2)).map_err(|_| NOT_UTF8)?;
    let key = call.args.at(1);
    let request = Request { key, text, parameters: &[], timeout: options.timeout, mode };
    let mut summary = Summary::default();
    let mut other_version = None;
    let mut answer = |graph: &mut StoredGraph<'_, '_>, ready: &Ready<'_>| {
        if options.version.is_some_and(|version| version != graph.schema().version()) {
            other_version = Some(graph.schema().version());
            return Err(Error::new(ErrorKind::Schema, VERSION_MISMATCH));
        }
        match wanted {
            Wanted::Rows => write_rows(call.reply, graph, ready, &options)?,
            Wanted::Plan => replies::strings(call.reply, &ready.explain(graph)?),
            Wanted::Profile => replies::strings(call.reply, &ready.profile(graph)?),
        }
        summary.statistics = graph.statistics();
        summary.was_cached = ready.was_cached;
        summary.prefix_len = ready.prefix_len;
        Ok(())
    };
    let outcome = execute(&mut call.db, &request, &mut answer).await;
    if let Some(version) = other_version {
        call.reply.array(2);
        call.reply.error(VERSION_MISMATCH);
        call.reply.integer(version.into());
        return Ok(());
    }
    outcome?;
    let time = clock.monotonic().saturating_sub(began);
    if wanted == Wanted::Rows {
        write_statistics(call.reply, &summary, time);
    }
    slow_log::note(call, text, summary.prefix_len, time)
}

impl Options {
    fn parse(args: Command<'_>) -> Result<Self> {
        let mut options = Self::default();
        // A client may send `timeout 100` as one argument, or an empty one for an absent option.
        let words = args.from(3).flat_map(|argument| argument.splitn(2, |&byte| byte == b' '));
        let mut words = words.filter(|word| !word.is_empty());
        while let Some(word) = words.next() {
            let mut number = || u64::try_from(parse_integer(words.next()?)?).ok();
            if word.eq_ignore_ascii_case(b"--compact") {
                options.is_compact = true;
            } else if word.eq_ignore_ascii_case(b"timeout") {
                let millis = number().ok_or(BAD_TIMEOUT)?;
                options.timeout = (millis > 0).then(|| Duration::from_millis(millis));
            } else if word.eq_ignore_ascii_case(b"version") {
                let version = number().and_then(|it| it.try_into().ok());
                options.version = Some(version.ok_or(BAD_VERSION)?);
            } else {
                let text = format!("ERR unknown option '{}' behind the query", shown(word));
                return Err(Refusal::Text(text.into()));
            }
        }
        Ok(options)
    }
}

/// Runs the query, and writes all of the reply but the statistics.
fn write_rows(
    reply: &mut Reply,
    graph: &mut dyn Graph,
    ready: &Ready<'_>,
    options: &Options,
) -> Result<(), Error> {
    if ready.columns.is_empty() {
        reply.array(1);
        return ready.run(graph, &mut |_, _| Ok(())).map(drop);
    }
    reply.array(3);
    reply.array(ready.columns.len());
    for column in ready.columns {
        if options.is_compact {
            // The kind of the column. The protocol uses only this one.
            reply.array(2);
            reply.integer(1);
        }
        reply.bulk(column.as_bytes());
    }
    let write = if options.is_compact { compact::write } else { plain::write };
    let start = reply.mark();
    let mut out = Output::new(reply);
    let count = ready.run(graph, &mut |graph, row| {
        out.reply.array(row.len());
        row.iter().try_for_each(|value| write(&mut out, graph, value))
    })?;
    reply.insert(start, |reply| reply.array(count));
    Ok(())
}

fn write_statistics(reply: &mut Reply, summary: &Summary, time: Duration) {
    let statistics = &summary.statistics;
    let counts = [
        ("Labels added: ", statistics.labels_added),
        ("Labels removed: ", statistics.labels_removed),
        ("Nodes created: ", statistics.nodes_created),
        ("Properties set: ", statistics.properties_set),
        ("Properties removed: ", statistics.properties_removed),
        ("Relationships created: ", statistics.edges_created),
        ("Nodes deleted: ", statistics.nodes_deleted),
        ("Relationships deleted: ", statistics.edges_deleted),
        ("Indices created: ", statistics.indexes_created),
        ("Indices deleted: ", statistics.indexes_deleted),
    ];
    let changes = counts.iter().filter(|(_, count)| *count > 0);
    reply.array(changes.clone().count() + 2);
    let mut line = Vec::with_capacity(80);
    for (name, count) in changes {
        line.extend_from_slice(name.as_bytes());
        push_integer(&mut line, *count as i64);
        reply.bulk(&line);
        line.clear();
    }
    reply.bulk(if summary.was_cached { b"Cached execution: 1" } else { b"Cached execution: 0" });
    line.extend_from_slice(b"Query internal execution time: ");
    push_integer(&mut line, time.as_millis() as i64);
    // A leading 1 keeps the zeros of the fraction, and then becomes the point.
    let point = line.len();
    push_integer(&mut line, (1_000_000 + time.subsec_nanos() % 1_000_000).into());
    line[point] = b'.';
    line.extend_from_slice(b" milliseconds");
    reply.bulk(&line);
}
