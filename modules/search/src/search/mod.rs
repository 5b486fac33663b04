//! [`Search`]: FT.SEARCH, which returns one page of the best documents.

mod hits;
mod markup;
mod ranking;
mod request;

use std::ops::Range;
use std::sync::Arc;

use ferrokit_module::{Db, Frontend, Result};

pub use self::hits::{Hit, Hits};
use self::ranking::{Order, Ranked, resemblance};
pub use self::request::{Content, Search};
use crate::catalog::{DATABASE, Opened, View};
use crate::pace::Pace;
use crate::query::{Matches, Plan, Projection};
use crate::refusals::{self, TOO_LARGE};
use crate::schema::{Schema, Source};
use crate::settings::Limits;
use crate::syntax::Tree;
use crate::value::{Name, Row, Value};

/// A search whose query has been parsed.
pub(crate) struct Prepared {
    pub(crate) search: Search,
    pub(crate) tree: Tree,
    limits: Limits,
}

impl Prepared {
    pub(crate) fn new(search: Search, limits: Limits) -> Result<Self> {
        if search.offset.saturating_add(search.count) > limits.search_results_max {
            return Err(refusals::too_many_results(limits.search_results_max));
        }
        if search.count == 0 && search.offset > 0 {
            return Err(refusals::OFFSET_WITHOUT_COUNT);
        }
        Ok(Self { tree: search.query.tree()?, search, limits })
    }

    /// Runs the search on a server that has all data.
    pub(crate) async fn run(
        &self,
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        name: &str,
    ) -> Result<Hits> {
        let (mut parts, is_paged) = self.ask_views(db, frontend, name, true).await?;
        if is_paged {
            return Ok(parts.pop().unwrap_or_default());
        }
        let mut pace = self.search.query.pace(db, &self.limits);
        Box::pin(self.merge(parts, &mut pace)).await
    }

    /// Returns what [`merge`](Self::merge) needs of this server.
    pub(crate) async fn run_part(
        &self,
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        name: &str,
    ) -> Result<Vec<Hits>> {
        Ok(self.ask_views(db, frontend, name, false).await?.0)
    }

    /// Also returns whether there is one part, which is the page itself.
    async fn ask_views(
        &self,
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        name: &str,
        may_page: bool,
    ) -> Result<(Vec<Hits>, bool)> {
        let opened = Opened::find(db, frontend, name).await?;
        let schema = &opened.record.schema;
        let plan = Plan::new(&opened.record, &self.search.query, &self.tree, self.limits)?;
        let run = Run::new(self, schema, &plan)?;
        let views = opened.views(db, false).await?;
        let is_paged = may_page && views.len() == 1;
        let end = self.search.offset + self.search.count;
        let page = match &self.tree.nearest {
            _ if is_paged => self.search.offset..end,
            Some(nearest) => 0..nearest.count,
            None => 0..end,
        };
        let mut pace = self.search.query.pace(db, &self.limits);
        let mut db = db.at(DATABASE).unnoticed();
        let mut parts = Vec::new();
        for view in &views {
            let mut hits = Hits::default();
            let found = run.find(&mut db, frontend, view, page.clone(), &mut hits, &mut pace).await;
            hits.has_timed_out = pace.has_timed_out() && !self.limits.fails_on_timeout;
            found.or_else(|refusal| if hits.has_timed_out { Ok(()) } else { Err(refusal) })?;
            parts.push(hits);
        }
        Ok((parts, is_paged))
    }
}

/// A search on one schema.
struct Run<'r> {
    prepared: &'r Prepared,
    schema: &'r Arc<Schema>,
    plan: &'r Plan,
    order: Order,
    content: Projection,
    /// The distances that are returned: their names in the query, and in the reply.
    distances: Vec<(Name, Name)>,
    payload: Projection,
}

impl<'r> Run<'r> {
    fn new(prepared: &'r Prepared, schema: &'r Arc<Schema>, plan: &'r Plan) -> Result<Self> {
        let search = &prepared.search;
        if search.markup.is_any() && !schema.definition.allows_highlighting() {
            return Err(refusals::OFFSETS_NOT_INDEXED);
        }
        let dialect = search.query.dialect;
        let mut content = Projection::new(schema);
        let mut distances = Vec::new();
        match &search.content {
            Content::Nothing => {}
            Content::All => {
                distances.extend(plan.distance_names().map(|name| (name.clone(), name.clone())));
                let sorted =
                    search.sort_by.as_ref().filter(|_| schema.definition.source == Source::Json);
                sorted.map_or(Ok(()), |by| {
                    content.add_shown(schema, &by.property, &by.property, 2)
                })?;
                content.add_all(schema, dialect)?;
            }
            Content::Properties(properties) => {
                for (from, name) in properties {
                    match plan.distance_names().find(|it| ***it == *from.as_bytes()) {
                        Some(distance) => {
                            distances.push((distance.clone(), name.as_bytes().into()))
                        }
                        None => content.add_shown(schema, from, name, dialect)?,
                    }
                }
            }
        }
        let mut payload = Projection::new(schema);
        if search.with_payloads || search.hamming.is_some() {
            add_payload(&mut payload, schema)?;
        }
        let order = Order::new(search, schema, plan)?;
        Ok(Self { prepared, schema, plan, order, content, distances, payload })
    }

    /// Adds to `hits` as it goes, so that they hold what was found before a timeout.
    async fn find(
        &self,
        db: &mut Db<'_>,
        frontend: &(impl Frontend + ?Sized),
        view: &View,
        page: Range<usize>,
        hits: &mut Hits,
        pace: &mut Pace,
    ) -> Result<()> {
        let search = &self.prepared.search;
        let mut matches = Matches::find(db, view, self.schema, self.plan, frontend, pace).await?;
        let (total, mut ranked) = self.order.rank(db, &mut matches, page.end, pace).await?;
        hits.total = total;
        ranked.drain(..page.start.min(ranked.len()));
        if search.with_scores && ranked.iter().any(|it| it.score.is_none()) {
            let scores = matches.scores(&ranked.iter().map(|it| it.id).collect(), pace).await?;
            ranked.iter_mut().for_each(|it| it.score = Some(scores.of(it.id)));
        }
        let highlighter = search.markup.is_any().then(|| matches.highlighter()).transpose()?;
        let mut bytes = 0;
        for ranked in ranked {
            pace.after(1).await?;
            let Some(mut hit) = self.load(db, &matches, ranked).await? else { continue };
            if let Some(highlighter) = &highlighter {
                let row = &mut hit.properties;
                search.markup.apply(highlighter, self.schema, &search.content, row, pace).await?;
            }
            bytes += hit.key.len() + hit.properties.bytes();
            if bytes > self.prepared.limits.working_bytes_max() {
                return Err(TOO_LARGE);
            }
            pace.hold(bytes + hits.hits.len() * size_of::<Hit>())?;
            hits.hits.push(hit);
        }
        Ok(())
    }

    /// `None` if the key has gone.
    async fn load(
        &self,
        db: &mut Db<'_>,
        matches: &Matches,
        ranked: Ranked,
    ) -> Result<Option<Hit>> {
        let Some(key) = matches.key_of(ranked.id) else { return Ok(None) };
        let Some(content) = self.content.load(db, &key).await? else { return Ok(None) };
        let distances = matches.distances_of(ranked.id);
        let mut properties = Row::default();
        for (from, name) in &self.distances {
            distances.get(from).into_iter().for_each(|it| properties.set(name, it.clone()));
        }
        properties.fill(content);
        let payload = self.payload.load(db, &key).await?.unwrap_or_default();
        let payload = payload.value(PAYLOAD);
        let score = match &self.prepared.search.hamming {
            Some(wanted) => resemblance(&payload.as_bytes().unwrap_or_default(), wanted),
            None => ranked.score.unwrap_or_default(),
        };
        Ok(Some(Hit {
            key,
            score,
            properties,
            payload: payload.clone(),
            sort_key: ranked.key.value,
            distance: matches.nearest_distance(ranked.id).map_or(Value::Null, Value::from),
        }))
    }
}

const PAYLOAD: &str = "payload";

fn add_payload(projection: &mut Projection, schema: &Schema) -> Result<()> {
    let field = schema.definition.payload_field.as_ref();
    field.map_or(Ok(()), |field| projection.add_shown(schema, field, PAYLOAD, 2))
}
