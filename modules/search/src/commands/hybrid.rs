//! The handler of FT.HYBRID, and its replies.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_module::env::Env;
use ferrokit_module::{Call, Outcome, Reach, Reply, Result};

use super::definitions::name_at;
use super::queries::{Profiler, cursors_of, limits_of, profiles_of};
use super::report::{Report, millis};
use super::results::write_row;
use super::shape::Shape;
use super::shards::Outline;
use super::texts;
use crate::aggregate::{Cursor, CursorOptions, Cursors};
use crate::hybrid::{FusedRows, Hybrid, Part, Prepared};
use crate::pace::Pace;
use crate::query::Profile;
use crate::refusals::{TIMEOUT, refusal};
use crate::settings::Limits;
use crate::words::Words;

/// The names of the two queries in replies.
const QUERIES: [&str; 2] = ["SEARCH", "VSIM"];

pub(super) async fn hybrid(call: &mut Call<'_>) -> Outcome {
    let words = texts::query_words(call);
    run(call, Words::new(&words), None).await
}

pub(super) async fn run(
    call: &mut Call<'_>,
    words: Words<'_>,
    profiler: Option<Profiler>,
) -> Outcome {
    let name = name_at(call, 1)?;
    let store = call.db.store();
    let env = store.env().clone();
    let began = env.clock.monotonic();
    let limits = limits_of(call)?;
    let (hybrid, cursor) = Hybrid::parse(words, &limits)?;
    if profiler.is_some() && cursor.is_some() {
        return Err(refusal!("FT.PROFILE does not support cursor"));
    }
    let mut prepared = Prepared::new(hybrid, limits, &env)?;
    if !texts::embed(call, &mut prepared.trees()).await? {
        return Ok(());
    }
    let cursors = cursors_of(call)?;
    let answer = Answer { prepared, profiler, cursors, limits, env, began };
    match (call.reach, cursor) {
        (Reach::Whole, None) => {
            let fused = answer.prepared.run(&mut call.db, call.frontend, name).await?;
            let profiles = answer.profiles(call).await?;
            answer.write(&fused, &profiles, call.reply).await?;
        }
        (Reach::Whole, Some(options)) => {
            let part =
                Box::pin(answer.prepared.run_part(&mut call.db, call.frontend, name)).await?;
            Box::pin(answer.write_cursors(vec![part], options, call.reply)).await?;
        }
        (Reach::Part, _) => {
            let part =
                Box::pin(answer.prepared.run_part(&mut call.db, call.frontend, name)).await?;
            let profiles = answer.profiles(call).await?;
            let outline = Outline::of(call, name).await?;
            outline.send(call.reply, &profiles, |out| out.list([part], |out, it| it.encode(out)));
        }
        (Reach::Scattered, _) => call.scatter(async move |answers, reply| {
            let (parts, profiles) = Outline::receive(&answers, Part::decode)?;
            if let Some(options) = cursor {
                return answer.write_cursors(parts, options, reply).await;
            }
            let fused = answer.prepared.merge(parts).await?;
            answer.write(&fused, &profiles, reply).await
        }),
    }
    if cursor.is_some() {
        // The job expires cursors.
        store.wake_jobs();
    }
    Ok(())
}

/// All that the reply needs besides the matches.
struct Answer {
    prepared: Prepared,
    profiler: Option<Profiler>,
    cursors: Arc<Cursors>,
    limits: Limits,
    env: Env,
    began: Duration,
}

impl Answer {
    /// Call it as soon as the query has run.
    async fn profiles(&self, call: &mut Call<'_>) -> Result<Vec<Profile>> {
        let Prepared { hybrid, text_tree, vector_query, vector_tree, .. } = &self.prepared;
        let queries = [(&hybrid.query, text_tree), (vector_query, vector_tree)];
        profiles_of(call, self.profiler, &queries).await
    }

    async fn write(&self, fused: &FusedRows, profiles: &[Profile], reply: &mut Reply) -> Outcome {
        let trees = [&self.prepared.text_tree, &self.prepared.vector_tree];
        let sections = QUERIES.into_iter().zip(profiles.iter().zip(trees));
        let report = self.profiler.map(|it| Report::of_hybrid(sections, it.detail));
        if let Some(report) = &report {
            report.write_head(reply);
        }
        let mut pace = Pace::unhurried(&self.env);
        reply.map(4);
        reply.status("total_results");
        reply.integer(fused.total.cast_signed());
        reply.status("results");
        reply.array(fused.rows.len());
        for row in &fused.rows {
            write_row(row, true, reply);
            pace.after(1).await?;
        }
        reply.status("warnings");
        let cut_short = QUERIES.iter().zip(fused.has_timed_out).filter(|(_, is_cut)| *is_cut);
        Shape::texts(cut_short.map(|(query, _)| format!("{TIMEOUT} ({query})"))).write(reply);
        reply.status("execution_time");
        millis(self.env.clock.monotonic().saturating_sub(self.began)).write(reply);
        if let Some(report) = report {
            report.write(reply);
        }
        Ok(())
    }

    /// Each query gets a cursor of its own.
    async fn write_cursors(
        &self,
        parts: Vec<Part>,
        options: CursorOptions,
        reply: &mut Reply,
    ) -> Outcome {
        let mut pairs = Vec::new();
        for (query, rows) in QUERIES.into_iter().zip(self.prepared.list(parts).await?) {
            let id = self.cursors.keep(None, Cursor { rows, options }, &self.limits)?;
            pairs.push((query, id.into()));
        }
        Shape::Map(pairs).write(reply);
        Ok(())
    }
}
