//! The course of a query: parse, open the key, plan, run, commit. All of it runs on one fiber.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_cypher::graph::Host;
use ferrokit_cypher::schema::Parameters;
use ferrokit_cypher::syntax::{check, split_parameters};
use ferrokit_cypher::{Graph, Plan, Result, Value};
use ferrokit_module::Db;

use super::Graphs;
use super::building::only_creates_indexes;
use super::cache::Prepared;
use super::parsing::Parsing;
use super::refusals::{EMPTY_QUERY, Failure, NO_GRAPH, ONLY_READS};
use crate::procedures;
use crate::run::{Entries, Limits, Opened, Waiter, on_fiber};
use crate::storage::{GraphType, StoredGraph};

pub(super) const EVENT: &str = "graph.query";
const INDENT: &str = "    ";
/// The bytes of a plan that are printed in one step of work.
const BYTES_PER_STEP: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Any query. Even one that only reads creates an absent graph, as in FalkorDB.
    Creating,
    /// Any query. An absent graph reads as an empty one.
    Plain,
    /// A query that only reads, on a graph that exists.
    ReadOnly,
    /// Any query, on a graph that exists. It will not be run.
    Planning,
}

pub(crate) struct Request<'r> {
    pub(crate) key: &'r [u8],
    pub(crate) text: &'r str,
    /// They replace those of the same names in the text.
    pub(crate) parameters: &'r [(Arc<str>, Value)],
    pub(crate) timeout: Option<Duration>,
    pub(crate) mode: Mode,
}

/// A query that is planned for its graph.
pub(crate) struct Ready<'r> {
    pub(crate) plan: &'r Plan,
    pub(crate) parameters: &'r Parameters,
    pub(crate) columns: &'r [String],
    pub(crate) was_cached: bool,
    /// The length of the prefix `CYPHER name=value ...` of the text.
    pub(crate) prefix_len: usize,
    rows_max: usize,
}

/// The key of a graph, for code on a fiber.
pub(super) struct Target<'t, 's> {
    pub(super) db: &'t mut Db<'s>,
    pub(super) key: &'t [u8],
    pub(super) waiter: &'t Waiter<'t>,
    pub(super) graphs: &'t Graphs,
    pub(super) limits: Limits,
    /// That of the request. It also bounds the wait for another writer.
    timeout: Option<Duration>,
}

/// What happens if the key is absent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IfAbsent {
    Refuse,
    BeginEmpty,
}

pub(super) type Body<'b> = dyn FnMut(&mut StoredGraph<'_, '_>) -> Result<()> + 'b;
type Consumer<'c> = dyn FnMut(&mut StoredGraph<'_, '_>, &Ready<'_>) -> Result<()> + 'c;
type TakeRow<'t> = dyn FnMut(&mut dyn Graph, &[Value]) -> Result<()> + 't;

/// Hands the planned query to `consume`. Its writes stay only if all succeeds.
pub(crate) async fn execute(
    db: &mut Db<'_>,
    request: &Request<'_>,
    consume: &mut Consumer<'_>,
) -> Result<(), Failure> {
    on_key(db, request.key, request.timeout, &mut |target| target.execute(request, consume)).await
}

pub(super) async fn on_key(
    db: &mut Db<'_>,
    key: &[u8],
    timeout: Option<Duration>,
    body: &mut dyn FnMut(&mut Target<'_, '_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let graphs = Graphs::of(db.store())?;
    let limits = graphs.settings.limits(timeout)?;
    on_fiber(|waiter| Ok(body(&mut Target { db, key, waiter, graphs, limits, timeout }))).await?
}

impl Target<'_, '_> {
    /// Takes no lock on the key. Returns whether that exists.
    pub(super) fn read(
        &mut self,
        if_absent: IfAbsent,
        body: &mut Body<'_>,
    ) -> Result<bool, Failure> {
        let env = self.db.store().env();
        let tidier = self.tidier();
        let mut reader = self.waiter.wait(self.db.read_value::<GraphType>(self.key))?;
        if !reader.exists() && if_absent == IfAbsent::Refuse {
            return Err(NO_GRAPH.into());
        }
        let entries = Entries::new(Opened::Reader(&mut reader), self.waiter, env, self.limits);
        StoredGraph::run(entries, &self.graphs.schemas, procedures::call, |graph| {
            tidier.tidy(graph)?;
            body(graph)
        })??;
        Ok(reader.exists())
    }

    pub(super) fn write(
        &mut self,
        if_absent: IfAbsent,
        event: &'static str,
        body: &mut Body<'_>,
    ) -> Result<(), Failure> {
        let env = self.db.store().env();
        let database = self.db.keyspace();
        let tidier = self.tidier();
        let opening = self.db.write_value::<GraphType>(self.key);
        let mut writer = self.waiter.wait_within(env, self.timeout, opening)??;
        match if_absent {
            _ if writer.exists() => {}
            IfAbsent::Refuse => return Err(NO_GRAPH.into()),
            IfAbsent::BeginEmpty => self.graphs.slow_log.forget(database, self.key),
        }
        let entries = Entries::new(Opened::Writer(&mut writer), self.waiter, env, self.limits);
        StoredGraph::run(entries, &self.graphs.schemas, procedures::call, |graph| {
            tidier.tidy(graph)?;
            body(graph)
        })??;
        self.waiter.wait(writer.commit(event))?;
        self.graphs.directory.note_write();
        Ok(())
    }

    fn execute(
        &mut self,
        request: &Request<'_>,
        consume: &mut Consumer<'_>,
    ) -> Result<(), Failure> {
        let mut parsing = Parsing::new(self.waiter, self.limits);
        let (mut parameters, text) =
            split_parameters(request.text, &mut |bytes| parsing.step(bytes))?;
        for (name, value) in request.parameters {
            parameters.insert(Arc::clone(name), value.clone());
        }
        let (prepared, was_cached) = self.prepare(text, &mut parsing)?;
        let rows_max = self.graphs.settings.rows_max();
        let body: &mut Body<'_> = &mut |graph| {
            graph.reserve(parameters.entries().iter().map(|(_, it)| it.heap_bytes()).sum())?;
            graph.reserve(prepared.bytes)?;
            let plan = prepared.plan_for(graph)?;
            let ready = Ready {
                plan: &plan,
                parameters: &parameters,
                columns: &prepared.checked.columns,
                was_cached,
                prefix_len: request.text.len() - text.len(),
                rows_max,
            };
            consume(graph, &ready)
        };
        let builds =
            only_creates_indexes(&prepared.checked.statement) && !self.db.is_in_transaction();
        match (request.mode, prepared.checked.writes) {
            (Mode::ReadOnly, true) => Err(ONLY_READS.into()),
            (Mode::ReadOnly | Mode::Planning, _) => self.read(IfAbsent::Refuse, body).map(drop),
            (_, true) if builds => self.build(request.timeout, body),
            (_, true) => self.write(IfAbsent::BeginEmpty, EVENT, body),
            (Mode::Plain, false) => self.read(IfAbsent::BeginEmpty, body).map(drop),
            (Mode::Creating, false) => match self.read(IfAbsent::BeginEmpty, body)? {
                true => Ok(()),
                false => self.write(IfAbsent::BeginEmpty, EVENT, &mut |_| Ok(())),
            },
        }
    }

    /// Also returns whether the query was in the cache.
    fn prepare(
        &self,
        text: &str,
        parsing: &mut Parsing<'_>,
    ) -> Result<(Arc<Prepared>, bool), Failure> {
        if let Some(prepared) = self.graphs.cache.get(text) {
            return Ok((prepared, true));
        }
        if text.trim().is_empty() {
            return Err(EMPTY_QUERY.into());
        }
        let mut total = 0;
        let checked = check(text, procedures::signature, &mut |bytes| {
            total += bytes;
            parsing.step(bytes)
        })?;
        let count_max = self.graphs.settings.cached_queries_max();
        Ok((self.graphs.cache.insert(text, checked, total, count_max), false))
    }
}

impl Ready<'_> {
    /// Runs the query, and returns how many rows `take` has got.
    pub(crate) fn run(&self, graph: &mut dyn Graph, take: &mut TakeRow<'_>) -> Result<usize> {
        let rows_max = if self.columns.is_empty() { 0 } else { self.rows_max };
        let mut count = 0;
        self.plan.run(graph, self.parameters, &mut |graph, row| {
            if count < rows_max {
                take(graph, row)?;
                count += 1;
            }
            Ok(count < rows_max)
        })?;
        Ok(count)
    }

    /// The operators of the plan, a line for each.
    pub(crate) fn explain(&self, graph: &mut dyn Graph) -> Result<Vec<String>> {
        self.plan.explain().iter().map(|line| printed(graph, line)).collect()
    }

    /// Runs the query, and returns those lines with the rows and the time of each operator.
    pub(crate) fn profile(&self, graph: &mut dyn Graph) -> Result<Vec<String>> {
        let lines = self.plan.profile(graph, self.parameters)?;
        lines.iter().map(|line| printed(graph, line)).collect()
    }
}

fn printed(graph: &mut dyn Graph, line: &ferrokit_cypher::PlanLine) -> Result<String> {
    let text = [&*INDENT.repeat(line.depth), &line.text].concat();
    // The indents grow by the square of the plan's length, and the reply has a second copy.
    graph.reserve(2 * text.len())?;
    graph.work(text.len() / BYTES_PER_STEP)?;
    let Some((rows, time)) = line.profile else { return Ok(text) };
    let millis = time.as_secs_f64() * 1000.0;
    Ok(format!("{text} | Records produced: {rows}, Execution time: {millis:.6} ms"))
}
