//! The handlers of FT.SEARCH, FT.AGGREGATE and their relatives.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_module::{Access, Call, Outcome, Reach, Reply, Result};

use super::definitions::{name_at, words_from};
use super::report::{Detail, Report};
use super::results::{write_batch, write_hits};
use super::shards::{self, Outline};
use super::{hybrid, texts};
use crate::aggregate::{self, Aggregation, Batch, Cursor, CursorOptions, Cursors, Rows};
use crate::catalog::{Catalog, Opened};
use crate::codec::Encoder;
use crate::embedding::stand_in_for_texts;
use crate::pace::Pace;
use crate::query::{self, Plan, Profile, Query};
use crate::refusals::{self, refusal};
use crate::schema::check_access;
use crate::search::{self, Hits, Search};
use crate::settings::{Limits, ProfileLayout};
use crate::syntax::Tree;
use crate::words::Words;

pub(super) fn limits_of(call: &Call<'_>) -> Result<Limits> {
    Ok(Catalog::of(call.db.store())?.limits())
}

pub(super) fn cursors_of(call: &Call<'_>) -> Result<Arc<Cursors>> {
    call.db.store().attached::<Arc<Cursors>>().cloned().ok_or(refusals::NO_SUCH_CURSOR)
}

pub(super) async fn search(call: &mut Call<'_>) -> Outcome {
    let words = texts::query_words(call);
    run_search(call, Words::new(&words), None).await
}

pub(super) async fn aggregate(call: &mut Call<'_>) -> Outcome {
    let words = texts::query_words(call);
    run_aggregation(call, Words::new(&words), None).await
}

pub(super) async fn profile(call: &mut Call<'_>) -> Outcome {
    let words = texts::query_words(call);
    let mut words = Words::new(&words);
    let command = words.keyword().unwrap_or_default();
    if !matches!(&*command, "SEARCH" | "AGGREGATE" | "HYBRID") {
        return Err(refusal!("No `SEARCH`, `AGGREGATE` or `HYBRID` provided"));
    }
    let detail = if words.take("LIMITED") { Detail::Limited } else { Detail::Full };
    if !words.take("QUERY") {
        return Err(refusal!("The QUERY keyword is expected"));
    }
    let layout = limits_of(call)?.profile_layout;
    let began = call.db.store().env().clock.monotonic();
    let profiler = Some(Profiler { detail, layout, began });
    match &*command {
        "SEARCH" => run_search(call, words, profiler).await,
        "AGGREGATE" => run_aggregation(call, words, profiler).await,
        _ => hybrid::run(call, words, profiler).await,
    }
}

/// What FT.PROFILE knows before its query runs.
#[derive(Clone, Copy)]
pub(super) struct Profiler {
    pub(super) detail: Detail,
    layout: ProfileLayout,
    began: Duration,
}

/// The profiles of queries, or none without a profiler. Call it as soon as they have run.
pub(super) async fn profiles_of(
    call: &mut Call<'_>,
    profiler: Option<Profiler>,
    queries: &[(&Query, &Tree)],
) -> Result<Vec<Profile>> {
    let Some(profiler) = profiler else { return Ok(Vec::new()) };
    let total = call.db.store().env().clock.monotonic().saturating_sub(profiler.began);
    let name = name_at(call, 1)?;
    let limits = limits_of(call)?;
    let mut profiles = Vec::new();
    for &query in queries {
        let profile = Profile::measure(&mut call.db, call.frontend, name, query, limits, total);
        profiles.push(Box::pin(profile).await?);
    }
    Ok(profiles)
}

fn report_of(profiler: Option<Profiler>, profile: &[Profile], tree: &Tree) -> Option<Report> {
    let Profiler { detail, layout, .. } = profiler?;
    Some(Report::new(profile.first()?, tree, detail, layout))
}

async fn run_search(call: &mut Call<'_>, words: Words<'_>, profiler: Option<Profiler>) -> Outcome {
    let name = name_at(call, 1)?;
    let env = call.db.store().env();
    let limits = limits_of(call)?;
    let mut prepared = search::Prepared::new(Search::parse(words, &limits)?, limits)?;
    if !texts::embed(call, &mut [&mut prepared.tree]).await? {
        return Ok(());
    }
    let mut pace = Pace::unhurried(env);
    let queries = [(&prepared.search.query, &prepared.tree)];
    match call.reach {
        Reach::Whole => {
            let hits = prepared.run(&mut call.db, call.frontend, name).await?;
            let profile = profiles_of(call, profiler, &queries).await?;
            let report = report_of(profiler, &profile, &prepared.tree);
            write_hits(&prepared.search, &hits, report, call.reply, &mut pace).await?;
        }
        Reach::Part => {
            let parts = Box::pin(prepared.run_part(&mut call.db, call.frontend, name)).await?;
            let profile = profiles_of(call, profiler, &queries).await?;
            let outline = Outline::of(call, name).await?;
            outline
                .send(call.reply, &profile, |out| out.list(&parts, |out, hits| hits.encode(out)));
        }
        Reach::Scattered => call.scatter(async move |answers, reply| {
            let (parts, profile) = Outline::receive(&answers, Hits::decode)?;
            let hits = prepared.merge(parts, &mut pace).await?;
            let report = report_of(profiler, &profile, &prepared.tree);
            write_hits(&prepared.search, &hits, report, reply, &mut pace).await
        }),
    }
    Ok(())
}

/// Writes a batch, and keeps the rest for a cursor.
struct Delivery {
    cursors: Arc<Cursors>,
    options: Option<CursorOptions>,
    cursor_id: Option<u64>,
    report: Option<Report>,
    limits: Limits,
    pace: Pace,
}

impl Delivery {
    fn new(call: &Call<'_>, options: Option<CursorOptions>) -> Result<Self> {
        Ok(Self {
            cursors: cursors_of(call)?,
            options,
            cursor_id: None,
            report: None,
            limits: limits_of(call)?,
            pace: Pace::unhurried(call.db.store().env()),
        })
    }

    fn count(&self) -> usize {
        self.options.map_or(usize::MAX, |options| options.count)
    }

    async fn write(mut self, batch: Batch, rows: Rows, reply: &mut Reply) -> Outcome {
        let Some(options) = self.options else {
            return write_batch(&batch, self.report, reply, &mut self.pace).await;
        };
        reply.array(2);
        write_batch(&batch, self.report, reply, &mut self.pace).await?;
        // If the batch is lost, the cursor must be too. Its client would read on behind a gap.
        if !reply.has_overflowed() {
            let id = self.cursors.keep(self.cursor_id, Cursor { rows, options }, &self.limits)?;
            reply.integer(id.cast_signed());
        }
        Ok(())
    }
}

async fn run_aggregation(
    call: &mut Call<'_>,
    words: Words<'_>,
    profiler: Option<Profiler>,
) -> Outcome {
    let name = name_at(call, 1)?;
    let store = call.db.store();
    let limits = limits_of(call)?;
    let (aggregation, options) = Aggregation::parse(words, &limits)?;
    let mut prepared = aggregate::Prepared::new(aggregation, limits, store.env())?;
    if profiler.is_some() && options.is_some() {
        return Err(refusal!("FT.PROFILE does not support cursor"));
    }
    if !texts::embed(call, &mut [&mut prepared.tree]).await? {
        return Ok(());
    }
    let mut delivery = Delivery::new(call, options)?;
    let queries = [(&prepared.aggregation.query, &prepared.tree)];
    match call.reach {
        Reach::Whole => {
            let (mut rows, mut pace) = prepared.start(&mut call.db, call.frontend, name).await?;
            let batch = rows.read(&mut call.db, delivery.count(), &mut pace).await?;
            let profile = profiles_of(call, profiler, &queries).await?;
            delivery.report = report_of(profiler, &profile, &prepared.tree);
            delivery.write(batch, rows, call.reply).await?;
        }
        Reach::Part => {
            let parts = Box::pin(prepared.run_part(&mut call.db, call.frontend, name)).await?;
            let profile = profiles_of(call, profiler, &queries).await?;
            let outline = Outline::of(call, name).await?;
            outline.send(call.reply, &profile, |out| out.list(parts, Encoder::bytes));
        }
        Reach::Scattered => call.scatter(async move |answers, reply| {
            let (parts, profile) = Outline::receive(&answers, |input| input.vec())?;
            let mut rows = prepared.merge(&parts).await?;
            let batch = rows.take(delivery.count());
            delivery.report = report_of(profiler, &profile, &prepared.tree);
            delivery.write(batch, rows, reply).await
        }),
    }
    if options.is_some() {
        // The job expires cursors.
        store.wake_jobs();
    }
    Ok(())
}

fn take_cursor(call: &Call<'_>, id: u64) -> Result<Cursor> {
    let check = |cursor: &Cursor| check_access(call.frontend, &cursor.rows.prefixes, Access::READ);
    cursors_of(call)?.take(id, check)
}

pub(super) async fn read_cursor(call: &mut Call<'_>) -> Outcome {
    let words = words_from(call, 3);
    let mut words = Words::new(&words);
    let id = words.integer()?;
    let count = words.take("COUNT").then(|| words.integer::<usize>()).transpose()?;
    words.end()?;
    let Cursor { mut rows, options } = take_cursor(call, id)?;
    let count = count.filter(|count| *count > 0).unwrap_or(options.count);
    let mut pace = rows.pace(call.db.store().env());
    let batch = rows.read(&mut call.db, count, &mut pace).await?;
    let delivery = Delivery { cursor_id: Some(id), ..Delivery::new(call, Some(options))? };
    delivery.write(batch, rows, call.reply).await
}

pub(super) async fn delete_cursor(call: &mut Call<'_>) -> Outcome {
    take_cursor(call, Words::new(&words_from(call, 3)).integer()?)?;
    call.reply.ok();
    Ok(())
}

pub(super) async fn explain(call: &mut Call<'_>, as_lines: bool) -> Outcome {
    let name = name_at(call, 1)?;
    let limits = limits_of(call)?;
    let query = Search::parse(Words::new(&words_from(call, 2)), &limits)?.query;
    let ask = async |call: &mut Call<'_>| {
        let record = Opened::find(&mut call.db, call.frontend, name).await?.record;
        let mut tree = query.tree()?;
        stand_in_for_texts(&mut tree, &record.schema);
        Ok(query::explain(&tree, &Plan::new(&record, &query, &tree, limits)?, &record.schema))
    };
    let write = move |text: String, reply: &mut Reply| {
        if !as_lines {
            return reply.bulk(text.as_bytes());
        }
        reply.array(text.split('\n').count());
        text.split('\n').for_each(|line| reply.bulk(line.as_bytes()));
    };
    shards::answer(call, ask, write).await
}
