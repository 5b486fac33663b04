//! [`Aggregation`]: FT.AGGREGATE, which passes the matches of a query through steps.

mod collection;
mod cursors;
mod documents;
mod extreme;
mod groups;
mod moments;
mod pipeline;
mod reducer;
mod request;

use std::time::Duration;

use ferrokit_module::env::Env;
use ferrokit_module::{Db, Frontend, Result};

pub use self::collection::Collection;
pub(crate) use self::cursors::{Cursor, Cursors};
use self::documents::{Documents, Loading};
pub(crate) use self::pipeline::Pipeline;
pub use self::reducer::{Reducer, Reduction};
pub(crate) use self::request::CursorOptions;
pub use self::request::{Aggregation, Step};
use crate::catalog::{DATABASE, Opened, View};
use crate::codec::{Decoder, Encoder};
use crate::order::SortBy;
use crate::pace::{Least, Pace};
use crate::query::{Matches, Plan};
use crate::settings::Limits;
use crate::syntax::Tree;
use crate::value::Row;

/// An aggregation whose query has been parsed.
pub(crate) struct Prepared {
    pub(crate) aggregation: Aggregation,
    pub(crate) tree: Tree,
    limits: Limits,
    env: Env,
}

/// An aggregation that has begun. It reads documents only as its rows are asked for.
pub(crate) struct Rows {
    /// `None` once all documents are in the pipeline.
    source: Option<(Documents, Loading)>,
    pipeline: Pipeline,
    /// Those of the index. A user who reads the rows must be allowed to read them.
    pub(crate) prefixes: Vec<Vec<u8>>,
    timeout: Duration,
    fails_on_timeout: bool,
    has_timed_out: bool,
}

/// Some rows of an aggregation.
pub(crate) struct Batch {
    pub(crate) total: u64,
    pub(crate) rows: Vec<Row>,
    pub(crate) has_timed_out: bool,
}

impl Prepared {
    pub(crate) fn new(aggregation: Aggregation, limits: Limits, env: &Env) -> Result<Self> {
        Ok(Self { tree: aggregation.query.tree()?, aggregation, limits, env: env.clone() })
    }

    fn pipeline(&self) -> Result<Pipeline> {
        let Aggregation { steps, query, .. } = &self.aggregation;
        Pipeline::new(steps, &query.parameters, self.limits, self.env.random.next_u64())
    }

    fn rows(&self, pipeline: Pipeline, prefixes: Vec<Vec<u8>>) -> Rows {
        Rows {
            source: None,
            pipeline,
            prefixes,
            timeout: self.aggregation.query.timeout.unwrap_or(self.limits.timeout),
            fails_on_timeout: self.limits.fails_on_timeout,
            has_timed_out: false,
        }
    }

    /// Begins on a server that has all data. Also returns the pace of the first batch.
    pub(crate) async fn start(
        &self,
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        name: &str,
    ) -> Result<(Rows, Pace)> {
        let (opened, plan, views) = self.open(db, frontend, name).await?;
        let mut pace = self.aggregation.query.pace(db, &self.limits);
        if let [view] = &*views {
            let rows = self.start_view(db, &opened, &plan, view, frontend, &mut pace).await?;
            return Ok((rows, pace));
        }
        let parts = Box::pin(self.parts(db, frontend, (&opened, &plan, &views), &mut pace)).await?;
        Ok((Box::pin(self.merge(&parts)).await?, pace))
    }

    /// Returns what [`merge`](Self::merge) needs of this server.
    pub(crate) async fn run_part(
        &self,
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        name: &str,
    ) -> Result<Vec<Vec<u8>>> {
        let (opened, plan, views) = self.open(db, frontend, name).await?;
        let mut pace = self.aggregation.query.pace(db, &self.limits);
        self.parts(db, frontend, (&opened, &plan, &views), &mut pace).await
    }

    async fn open(
        &self,
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        name: &str,
    ) -> Result<(Opened, Plan, Vec<View>)> {
        let opened = Opened::find(db, frontend, name).await?;
        let plan = Plan::new(&opened.record, &self.aggregation.query, &self.tree, self.limits)?;
        let views = opened.views(db, false).await?;
        Ok((opened, plan, views))
    }

    async fn start_view(
        &self,
        db: &mut Db<'_>,
        opened: &Opened,
        plan: &Plan,
        view: &View,
        frontend: &(impl Frontend + ?Sized),
        pace: &mut Pace,
    ) -> Result<Rows> {
        let schema = &opened.record.schema;
        let mut rows = self.rows(self.pipeline()?, schema.definition.prefixes.clone());
        let loading = Loading::new(&self.aggregation, &rows.pipeline.inputs()?, schema, plan)?;
        let documents = async {
            let matches = Matches::find(db, view, schema, plan, frontend, pace).await?;
            Documents::new(matches, &loading, pace).await
        };
        match documents.await {
            Ok(documents) => {
                rows.pipeline.total = documents.total;
                rows.source = Some((documents, loading));
            }
            Err(refusal) => rows.bear(refusal, pace)?,
        }
        Ok(rows)
    }

    async fn parts(
        &self,
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        (opened, plan, views): (&Opened, &Plan, &[View]),
        pace: &mut Pace,
    ) -> Result<Vec<Vec<u8>>> {
        let mut parts = Vec::new();
        for view in views {
            let mut rows = self.start_view(db, opened, plan, view, frontend, pace).await?;
            rows.pipeline = rows.pipeline.into_part(self.tree.nearest.is_some());
            rows.feed(db, usize::MAX, pace).await?;
            let mut out = Encoder::default();
            out.flag(rows.has_timed_out);
            out.list(&rows.prefixes, Encoder::bytes);
            rows.pipeline.encode(&mut out, &mut Pace::unhurried(&self.env)).await?;
            parts.push(out.0);
        }
        Ok(parts)
    }

    pub(crate) async fn merge(&self, parts: &[Vec<u8>]) -> Result<Rows> {
        let mut rows = self.rows(self.pipeline()?, Vec::new());
        let pace = &mut Pace::unhurried(&self.env);
        let mut inputs = Vec::new();
        for part in parts {
            let mut input = Decoder(part);
            rows.has_timed_out |= input.flag()?;
            rows.prefixes = input.list(Decoder::vec)?;
            inputs.push(input);
        }
        if let Some(nearest) = &self.tree.nearest {
            let by = SortBy::ascending(&nearest.distance_name());
            push_nearest(inputs, &by, nearest.count, &mut rows.pipeline, pace).await?;
        } else {
            for input in inputs {
                rows.pipeline.merge(input, pace).await?;
            }
        }
        rows.pipeline.finish(pace).await?;
        Ok(rows)
    }
}

async fn push_nearest(
    inputs: Vec<Decoder<'_>>,
    by: &SortBy,
    count: usize,
    pipeline: &mut Pipeline,
    pace: &mut Pace,
) -> Result<()> {
    let mut nearest = Least::new(count);
    for mut input in inputs {
        let _total = input.integer()?;
        while !input.is_empty() {
            let row = Row::decode(&mut input)?;
            nearest.offer((by.key_of(&row), row));
            pace.after(1).await?;
        }
    }
    let nearest = nearest.take(pace).await?;
    pipeline.total = nearest.len() as u64;
    for (_, row) in nearest {
        pipeline.push(0, row)?;
        pace.after(1).await?;
    }
    Ok(())
}

impl Rows {
    /// The rows that wait at the end of a pipeline.
    pub(crate) fn finished(
        pipeline: Pipeline,
        prefixes: Vec<Vec<u8>>,
        has_timed_out: bool,
    ) -> Self {
        let timeout = Duration::ZERO;
        Self { source: None, pipeline, prefixes, timeout, fails_on_timeout: true, has_timed_out }
    }

    /// The pace of a further batch.
    pub(crate) fn pace(&self, env: &Env) -> Pace {
        Pace::new(&env.clock, self.timeout)
    }

    /// Returns up to `count` further rows.
    pub(crate) async fn read(
        &mut self,
        db: &mut Db<'_>,
        count: usize,
        pace: &mut Pace,
    ) -> Result<Batch> {
        // One row more shows whether these are the last.
        if self.source.is_some() && self.feed(db, count.saturating_add(1), pace).await? {
            self.source = None;
            if !self.fails_on_timeout {
                pace.lift();
            }
            self.pipeline.finish(pace).await?;
        }
        Ok(self.take(count))
    }

    /// Returns up to `count` of the rows that are finished.
    pub(crate) fn take(&mut self, count: usize) -> Batch {
        let rows = self.pipeline.take(count);
        Batch { total: self.pipeline.total, rows, has_timed_out: self.has_timed_out }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.source.is_none() && self.pipeline.output.is_empty()
    }

    fn bytes(&self) -> usize {
        self.pipeline.held_bytes + self.source.as_ref().map_or(0, |(documents, _)| documents.bytes)
    }

    /// Reads documents until `count` rows are finished. Returns whether there will be no more.
    async fn feed(&mut self, db: &mut Db<'_>, count: usize, pace: &mut Pace) -> Result<bool> {
        let mut db = db.at(DATABASE).unnoticed();
        while self.pipeline.output.len() < count {
            let source = self.source.as_mut().filter(|_| self.pipeline.wants_rows());
            let Some((documents, loading)) = source else { return Ok(true) };
            match documents.next(&mut db, loading, pace).await {
                Ok(Some(row)) => self.pipeline.push(0, row)?,
                Ok(None) => return Ok(true),
                Err(refusal) => return self.bear(refusal, pace).map(|()| true),
            }
            pace.hold(self.bytes())?;
        }
        Ok(false)
    }

    /// Passes a refusal on, unless it is a timeout after which the rows so far are returned.
    fn bear(&mut self, refusal: ferrokit_module::Refusal, pace: &Pace) -> Result<()> {
        self.has_timed_out = pace.has_timed_out() && !self.fails_on_timeout;
        if self.has_timed_out { Ok(()) } else { Err(refusal) }
    }
}
