//! The replies of searches and aggregations, in RESP2 and RESP3.

use ferrokit_module::{Outcome, Reply};

use super::report::Report;
use super::shape::{Shape, has_maps};
use crate::aggregate::Batch;
use crate::pace::Pace;
use crate::refusals::TIMEOUT;
use crate::search::{Content, Hit, Hits, Search};
use crate::value::{Row, Value};

/// `per_result` is the number of elements that a result has in RESP2.
fn write_head(
    total: u64,
    results: usize,
    per_result: usize,
    report: Option<&Report>,
    reply: &mut Reply,
) {
    if let Some(report) = report {
        report.write_head(reply);
    }
    if has_maps(reply) {
        reply.map(5 + usize::from(report.is_some_and(Report::is_entry)));
        reply.status("attributes");
        reply.array(0);
        reply.status("format");
        reply.status("STRING");
        reply.status("results");
        reply.array(results);
    } else {
        reply.array(1 + results * per_result);
        reply.integer(total.cast_signed());
    }
}

fn write_tail(total: u64, has_timed_out: bool, report: Option<Report>, reply: &mut Reply) {
    if has_maps(reply) {
        reply.status("total_results");
        reply.integer(total.cast_signed());
        reply.status("warning");
        Shape::texts(has_timed_out.then(|| TIMEOUT.to_string())).write(reply);
    }
    if let Some(report) = report {
        report.write(reply);
    }
}

/// Writes the parts of one result. RESP2 has neither their names nor an array around them.
fn write_result(
    parts: usize,
    reply: &mut Reply,
    write: impl FnOnce(&mut Reply, fn(&mut Reply, &str)),
) {
    if !has_maps(reply) {
        return write(reply, |_, _| {});
    }
    reply.map(parts + 1);
    write(reply, |reply, name| reply.status(name));
    reply.status("values");
    reply.array(0);
}

fn write_value(value: &Value, reply: &mut Reply) {
    match value {
        Value::List(values) => {
            reply.array(values.len());
            values.iter().for_each(|value| write_element(value, reply));
        }
        value => reply.bulk_or_null(value.as_bytes().as_deref()),
    }
}

/// A list in a list is an entry of COLLECT, in which names and values alternate.
fn write_element(element: &Value, reply: &mut Reply) {
    match element {
        Value::List(entry) if entry.len().is_multiple_of(2) => {
            reply.map(entry.len() / 2);
            entry.iter().for_each(|value| write_value(value, reply));
        }
        value => write_value(value, reply),
    }
}

pub(super) fn write_row(row: &Row, as_map: bool, reply: &mut Reply) {
    if as_map {
        reply.map(row.iter().len())
    } else {
        reply.array(2 * row.iter().len())
    }
    for (name, value) in row.iter() {
        reply.bulk(name);
        write_value(value, reply);
    }
}

pub(super) async fn write_hits(
    search: &Search,
    hits: &Hits,
    report: Option<Report>,
    reply: &mut Reply,
    pace: &mut Pace,
) -> Outcome {
    let has_content = search.content != Content::Nothing;
    let options = [search.with_scores, search.with_payloads, search.with_sort_keys, has_content];
    let parts = 1 + options.iter().filter(|is_set| **is_set).count();
    write_head(hits.total, hits.hits.len(), parts, report.as_ref(), reply);
    for hit in &hits.hits {
        write_result(parts, reply, |reply, name| write_hit(search, hit, reply, name));
        pace.after(1).await?;
    }
    write_tail(hits.total, hits.has_timed_out, report, reply);
    Ok(())
}

fn write_hit(search: &Search, hit: &Hit, reply: &mut Reply, name: fn(&mut Reply, &str)) {
    name(reply, "id");
    reply.bulk(&hit.key);
    if search.with_scores {
        name(reply, "score");
        reply.double(if hit.score.is_nan() { 0.0 } else { hit.score });
    }
    if search.with_payloads {
        name(reply, "payload");
        write_value(&hit.payload, reply);
    }
    if search.with_sort_keys {
        name(reply, "sortkey");
        let mark: &[u8] = if matches!(hit.sort_key, Value::Number(_)) { b"#" } else { b"$" };
        reply.bulk_or_null(hit.sort_key.as_bytes().map(|key| [mark, &key].concat()).as_deref());
    }
    if search.content != Content::Nothing {
        name(reply, "extra_attributes");
        write_row(&hit.properties, true, reply);
    }
}

pub(super) async fn write_batch(
    batch: &Batch,
    report: Option<Report>,
    reply: &mut Reply,
    pace: &mut Pace,
) -> Outcome {
    write_head(batch.total, batch.rows.len(), 1, report.as_ref(), reply);
    for row in &batch.rows {
        write_result(1, reply, |reply, name| {
            name(reply, "extra_attributes");
            write_row(row, true, reply);
        });
        pace.after(1).await?;
    }
    write_tail(batch.total, batch.has_timed_out, report, reply);
    Ok(())
}
