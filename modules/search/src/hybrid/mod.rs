//! [`Hybrid`]: FT.HYBRID, which fuses the rankings of a text query and of a vector query.
//!
//! Both queries see the index at the same moment, and yield keys with scores. A rank is a place
//! among the documents of all shards, so only the server that has all rankings can fuse them.

mod arguments;
mod fusion;
mod layout;
mod part;
mod ranking;
mod request;

use ferrokit_module::env::Env;
use ferrokit_module::{Db, Frontend, Result};
use ferrokit_vectors::Metric;

use self::fusion::Fused;
pub use self::fusion::Fusion;
use self::layout::Layout;
use self::part::Documents;
pub(crate) use self::part::Part;
use self::ranking::Ranking;
pub use self::request::{Hybrid, Neighbors, Similarity};
use crate::aggregate::{Pipeline, Rows, Step};
use crate::catalog::{DATABASE, Opened, View};
use crate::pace::Pace;
use crate::query::{self, Matches, Plan, Projection, Query};
use crate::refusals::{self, shown};
use crate::schema::{FieldKind, Schema};
use crate::settings::Limits;
use crate::syntax::{Nearest, Tree, VectorClause};
use crate::value::Row;

/// A hybrid query whose two queries have been parsed.
pub(crate) struct Prepared {
    pub(crate) hybrid: Hybrid,
    pub(crate) text_tree: Tree,
    /// The filter of the vector query. Its tree is that of a query with KNN.
    pub(crate) vector_query: Query,
    pub(crate) vector_tree: Tree,
    /// With SORTBY and LIMIT.
    steps: Vec<Step>,
    layout: Layout,
    limits: Limits,
    env: Env,
}

/// The result of a hybrid query.
pub(crate) struct FusedRows {
    /// The rows of all pages.
    pub(crate) total: u64,
    pub(crate) rows: Vec<Row>,
    /// Whether a timeout has cut the text query short, and the vector query.
    pub(crate) has_timed_out: [bool; 2],
}

impl Prepared {
    pub(crate) fn new(hybrid: Hybrid, limits: Limits, env: &Env) -> Result<Self> {
        check(&hybrid, &limits)?;
        let text_tree = hybrid.query.tree()?;
        let vector_query = filter_of(&hybrid);
        let mut vector_tree = vector_query.tree()?;
        if text_tree.nearest.is_some() || vector_tree.nearest.is_some() {
            return Err(refusals::MISPLACED_VECTOR);
        }
        vector_tree.nearest = Some(nearest_of(&hybrid));
        let mut steps = hybrid.steps.clone();
        steps.extend((!hybrid.sort_by.is_empty()).then(|| Step::Sort(hybrid.sort_by.clone())));
        steps.push(Step::Limit { offset: hybrid.offset, count: hybrid.count });
        let inputs = Pipeline::new(&steps, &hybrid.query.parameters, limits, 0)?.inputs()?;
        let layout = Layout::new(&hybrid, inputs)?;
        let env = env.clone();
        Ok(Self { hybrid, text_tree, vector_query, vector_tree, steps, layout, limits, env })
    }

    /// Those of both queries, since either may have texts in place of vectors.
    pub(crate) fn trees(&mut self) -> [&mut Tree; 2] {
        [&mut self.text_tree, &mut self.vector_tree]
    }

    /// Runs the query on a server that has all data.
    pub(crate) async fn run(
        &self,
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        name: &str,
    ) -> Result<FusedRows> {
        let (part, projection, mut pace) = self.rank(db, frontend, name).await?;
        let documents = Documents::Stored(db.at(DATABASE).unnoticed(), &projection);
        self.fuse(&part.text, &part.vector, documents, &mut pace).await
    }

    /// Returns what [`merge`](Self::merge) or [`list`](Self::list) need of this server.
    pub(crate) async fn run_part(
        &self,
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        name: &str,
    ) -> Result<Part> {
        let (mut part, projection, mut pace) = self.rank(db, frontend, name).await?;
        part.load(db, &projection, self.limits.working_bytes_max(), &mut pace).await?;
        Ok(part)
    }

    pub(crate) async fn merge(&self, parts: Vec<Part>) -> Result<FusedRows> {
        let pace = &mut Pace::unhurried(&self.env);
        let Part { text, vector, documents, .. } = self.join(parts, pace).await?;
        self.fuse(&text, &vector, Documents::Sent(documents), pace).await
    }

    /// The rows of the text query and those of the vector query, which are not fused.
    pub(crate) async fn list(&self, parts: Vec<Part>) -> Result<[Rows; 2]> {
        let pace = &mut Pace::unhurried(&self.env);
        let part = self.join(parts, pace).await?;
        let text = part.text.candidates.iter().map(|it| Fused::of_text(it, it.score));
        let vector = part.vector.candidates.iter().map(|it| Fused::of_vector(it, it.score));
        let text = self.rows_of(text.collect(), &part, part.text.has_timed_out, pace).await?;
        let vector = self.rows_of(vector.collect(), &part, part.vector.has_timed_out, pace).await?;
        Ok([text, vector])
    }

    /// Also returns what is to be loaded, and the pace of that.
    async fn rank(
        &self,
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        name: &str,
    ) -> Result<(Part, Projection, Pace)> {
        let opened = Opened::find(db, frontend, name).await?;
        let record = &opened.record;
        let text = Plan::new(record, &self.hybrid.query, &self.text_tree, self.limits)?;
        let vector = Plan::new(record, &self.vector_query, &self.vector_tree, self.limits)?;
        if text.distance_names().count() + vector.distance_names().count() > 1 {
            return Err(refusals::MISPLACED_VECTOR);
        }
        let projection = self.layout.projection(&self.hybrid, &record.schema)?;
        let views = opened.views(db, false).await?;
        let mut pace = self.hybrid.query.pace(db, &self.limits);
        let mut db = db.at(DATABASE).unnoticed();
        let mut part = Part::default();
        part.prefixes.clone_from(&record.schema.definition.prefixes);
        for view in &views {
            let plans = [&text, &vector];
            self.rank_view(&mut db, frontend, (&opened, view, plans), &mut part, &mut pace).await?;
        }
        if !self.limits.fails_on_timeout {
            pace.lift();
        }
        if views.len() > 1 {
            self.cut(&mut part, &mut pace).await?;
        }
        Ok((part, projection, pace))
    }

    async fn rank_view(
        &self,
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        (opened, view, plans): (&Opened, &View, [&Plan; 2]),
        part: &mut Part,
        pace: &mut Pace,
    ) -> Result<()> {
        let schema = &opened.record.schema;
        let [text_plan, vector_plan] = plans;
        let [text, vector] = match query::take(db, view, plans, pace).await {
            Ok(begun) => begun,
            Err(refusal) => {
                part.vector.has_timed_out = true;
                return self.bear(Err(refusal), &mut part.text, pace);
            }
        };
        let ranked = async {
            let matches = Matches::finish(text, view, schema, text_plan, frontend, pace).await?;
            let otherwise = self.score_without_words(schema);
            part.text.add_text(matches, self.hybrid.window, otherwise, pace).await
        };
        self.bear(ranked.await, &mut part.text, pace)?;
        let ranked = async {
            let matches =
                Matches::finish(vector, view, schema, vector_plan, frontend, pace).await?;
            let metric = self.metric(schema)?;
            part.vector.add_nearest(matches, self.vector_window(), metric, pace).await
        };
        self.bear(ranked.await, &mut part.vector, pace)
    }

    /// Passes a refusal on, unless it is a timeout after which the matches so far are returned.
    fn bear(&self, outcome: Result<()>, ranking: &mut Ranking, pace: &Pace) -> Result<()> {
        if outcome.is_err() && pace.has_timed_out() && !self.limits.fails_on_timeout {
            ranking.has_timed_out = true;
            return Ok(());
        }
        outcome
    }

    /// Tags and ranges only filter, so they add nothing to a weighted sum.
    fn score_without_words(&self, schema: &Schema) -> f64 {
        let scorer = self.hybrid.query.scorer.as_deref();
        let is_own = scorer.is_some_and(|name| name.eq_ignore_ascii_case("DOCSCORE"));
        if is_own { schema.definition.score } else { 0.0 }
    }

    fn metric(&self, schema: &Schema) -> Result<Metric> {
        let name = &self.hybrid.similarity.field;
        match schema.field(name).map(|(_, field)| &field.kind) {
            Some(FieldKind::Vector(options)) => Ok(options.metric),
            _ => Err(refusals::not_a_vector_field(shown(name))),
        }
    }

    fn vector_window(&self) -> usize {
        match self.hybrid.similarity.neighbors {
            Neighbors::Nearest(count) => count.min(self.hybrid.window),
            Neighbors::Within(_) => self.hybrid.window,
        }
    }

    async fn join(&self, parts: Vec<Part>, pace: &mut Pace) -> Result<Part> {
        let mut whole = Part::default();
        parts.into_iter().for_each(|part| whole.append(part));
        self.cut(&mut whole, pace).await?;
        Ok(whole)
    }

    async fn cut(&self, part: &mut Part, pace: &mut Pace) -> Result<()> {
        part.text.cut(self.hybrid.window, pace).await?;
        part.vector.cut(self.vector_window(), pace).await
    }

    async fn fuse(
        &self,
        text: &Ranking,
        vector: &Ranking,
        mut documents: Documents<'_>,
        pace: &mut Pace,
    ) -> Result<FusedRows> {
        let all = self.hybrid.fusion.fuse(&text.candidates, &vector.candidates, pace).await?;
        let mut pipeline = self.pipeline(&self.steps)?;
        pipeline.total = all.len() as u64;
        for fused in all {
            // A step may change the total, so it has to see all rows.
            if self.hybrid.steps.is_empty() && !pipeline.wants_rows() {
                break;
            }
            if let Some(loaded) = documents.take(fused.key).await? {
                pipeline.push(0, self.layout.row_of(fused, loaded))?;
            }
            pace.after(1).await?;
        }
        pipeline.finish(pace).await?;
        Ok(FusedRows {
            total: pipeline.total,
            rows: pipeline.take(usize::MAX),
            has_timed_out: [text.has_timed_out, vector.has_timed_out],
        })
    }

    async fn rows_of(
        &self,
        ranked: Vec<Fused<'_>>,
        part: &Part,
        has_timed_out: bool,
        pace: &mut Pace,
    ) -> Result<Rows> {
        let mut pipeline = self.pipeline(&[])?;
        pipeline.total = ranked.len() as u64;
        for fused in ranked {
            if let Some(loaded) = part.documents.get(fused.key) {
                pipeline.push(0, self.layout.row_of(fused, loaded.clone()))?;
            }
            pace.after(1).await?;
        }
        Ok(Rows::finished(pipeline, part.prefixes.clone(), has_timed_out))
    }

    fn pipeline(&self, steps: &[Step]) -> Result<Pipeline> {
        let seed = self.env.random.next_u64();
        Pipeline::new(steps, &self.hybrid.query.parameters, self.limits, seed)
    }
}

fn check(hybrid: &Hybrid, limits: &Limits) -> Result<()> {
    if hybrid.offset.saturating_add(hybrid.count) > limits.search_results_max {
        return Err(refusals::too_many_results(limits.search_results_max));
    }
    if hybrid.count == 0 && hybrid.offset > 0 {
        return Err(refusals::OFFSET_WITHOUT_COUNT);
    }
    if !(1..=limits.search_results_max).contains(&hybrid.window) {
        return Err(refusals::out_of_range("WINDOW"));
    }
    let similarity = &hybrid.similarity;
    if matches!(similarity.neighbors, Neighbors::Within(radius) if radius.is_nan() || radius < 0.0)
    {
        return Err(refusals::out_of_range("RADIUS"));
    }
    if similarity.epsilon.is_some_and(|epsilon| !epsilon.is_finite() || epsilon < 0.0) {
        return Err(refusals::out_of_range("EPSILON"));
    }
    hybrid.fusion.check()
}

fn filter_of(hybrid: &Hybrid) -> Query {
    let Some(filter) = &hybrid.similarity.filter else { return Query::new("*") };
    let mut query = Query::new(filter);
    query.parameters.clone_from(&hybrid.query.parameters);
    query.language.clone_from(&hybrid.query.language);
    query.dialect = hybrid.query.dialect;
    query
}

fn nearest_of(hybrid: &Hybrid) -> Nearest {
    let similarity = &hybrid.similarity;
    let clause = VectorClause {
        field: similarity.field.clone(),
        vector: similarity.vector.clone(),
        distance_as: None,
        ef_runtime: similarity.ef_runtime,
        epsilon: similarity.epsilon,
        is_exhaustive: similarity.is_exhaustive,
    };
    match similarity.neighbors {
        Neighbors::Nearest(count) => Nearest { count, radius: None, clause },
        Neighbors::Within(radius) => Nearest { count: hybrid.window, radius: Some(radius), clause },
    }
}
