//! GRAPH.SLOWLOG, and what it shows of a query.

use std::time::Duration;

use ferrokit_module::text::push_float;
use ferrokit_module::{Access, Call, Outcome, Refusal};

use crate::queries::{Graphs, SlowQuery, require_graph};

const SLOW: Duration = Duration::from_millis(10);
const CHARACTERS_MAX: usize = 2048;

/// Keeps the query of this call if it was slow. Its parameters end at `prefix_len`.
pub(super) fn note(call: &Call<'_>, text: &str, prefix_len: usize, time: Duration) -> Outcome {
    if time < SLOW {
        return Ok(());
    }
    let (parameters, text) = match call.frontend.redacts(call.args.at(1)) {
        true => ("", "(redacted)"),
        false => text.split_at_checked(prefix_len).unwrap_or(("", text)),
    };
    let query = SlowQuery {
        unix_seconds: call.db.timestamp().0 / 1000,
        command: String::from_utf8_lossy(call.args.at(0)).to_ascii_uppercase(),
        text: shortened(text),
        parameters: shortened(parameters),
        time,
    };
    Graphs::of(call.db.store())?.slow_log.add(call.db.keyspace(), call.args.at(1), query);
    Ok(())
}

/// `GRAPH.SLOWLOG graph [RESET]`
pub(super) async fn show(call: &mut Call<'_>) -> Outcome {
    let key = call.args.at(1);
    require_graph(&mut call.db, key).await?;
    if call.args.len() > 2 {
        return reset(call);
    }
    let queries = Graphs::of(call.db.store())?.slow_log.queries(call.db.keyspace(), key);
    call.reply.array(queries.len());
    for query in queries {
        let mut millis = String::new();
        push_float(&mut millis, query.time.as_secs_f64() * 1000.0, 5);
        call.reply.array(5);
        call.reply.score(query.unix_seconds as f64);
        call.reply.bulk(query.command.as_bytes());
        call.reply.bulk(query.text.as_bytes());
        call.reply.bulk(millis.as_bytes());
        call.reply.bulk_or_null(Some(query.parameters.as_bytes()).filter(|it| !it.is_empty()));
    }
    Ok(())
}

fn reset(call: &mut Call<'_>) -> Outcome {
    let key = call.args.at(1);
    if call.args.len() > 3 || !call.args.is(2, "reset") {
        return Err(Refusal::text("Unknown subcommand"));
    }
    if !call.frontend.may_use(key, Access::CHANGED) {
        return Err(Refusal::text("NOPERM No permissions to access a key"));
    }
    Graphs::of(call.db.store())?.slow_log.forget(call.db.keyspace(), key);
    call.reply.ok();
    Ok(())
}

fn shortened(text: &str) -> String {
    match text.char_indices().nth(CHARACTERS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}
