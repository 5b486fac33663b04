//! The options of FT.AGGREGATE.

use std::time::Duration;

use ferrokit_module::Result;

use super::Reducer;
use crate::order::SortBy;
use crate::query::Query;
use crate::refusals::{self, refusal};
use crate::settings::Limits;
use crate::words::Words;

const CURSOR_ROWS: usize = 1000;

/// A query whose matches become rows, which pass through steps.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Aggregation {
    /// What matches.
    pub query: Query,
    /// LOAD: fields, paths or `__key`, each with its name in the row. A field of the index that a
    /// step names is loaded anyway.
    pub loads: Vec<(String, String)>,
    /// LOAD *.
    pub loads_all: bool,
    /// ADDSCORES: each row has the property `__score`.
    pub adds_scores: bool,
    /// The steps.
    pub steps: Vec<Step>,
}

/// A step of an aggregation. Only within an expression does a property have its `@`.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Step {
    /// APPLY: sets a property.
    Apply {
        /// Such as `@price * 1.2`.
        expression: String,
        /// The property.
        name: String,
    },
    /// FILTER: keeps the rows for which an expression holds.
    Filter(String),
    /// GROUPBY: makes one row of all that agree in some properties.
    Group(Vec<String>, Vec<Reducer>),
    /// SORTBY.
    Sort(Vec<SortBy>),
    /// LIMIT.
    Limit {
        /// The rows to skip.
        offset: usize,
        /// The most rows to keep.
        count: usize,
    },
}

/// WITHCURSOR.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CursorOptions {
    pub(crate) count: usize,
    pub(crate) idle_max: Duration,
}

impl Aggregation {
    /// An aggregation that loads only what its steps name.
    pub fn new(query: impl Into<Query>, steps: impl Into<Vec<Step>>) -> Self {
        let steps = steps.into();
        Self { query: query.into(), loads: Vec::new(), loads_all: false, adds_scores: false, steps }
    }

    /// Reads what follows the name of the index.
    pub(crate) fn parse(
        mut words: Words<'_>,
        limits: &Limits,
    ) -> Result<(Self, Option<CursorOptions>)> {
        let mut aggregation = Self::new(Query::parse(&mut words, limits)?, []);
        let mut cursor = None;
        let mut follows_max = false;
        while let Some(option) = words.keyword() {
            // A LIMIT replaces the MAX before it.
            if std::mem::take(&mut follows_max) && option == "LIMIT" {
                aggregation.steps.pop();
            }
            match &*option {
                "WITHCURSOR" => cursor = Some(CursorOptions::parse(&mut words, limits)?),
                "MAX" if matches!(aggregation.steps.last(), Some(Step::Sort(_))) => {
                    let count = Some(words.integer()?).filter(|count| *count > 0);
                    aggregation
                        .steps
                        .push(Step::Limit { offset: 0, count: count.unwrap_or(usize::MAX) });
                    follows_max = true;
                }
                _ => aggregation.parse_option(&option, &mut words)?,
            }
        }
        Ok((aggregation, cursor))
    }

    fn parse_option(&mut self, option: &str, words: &mut Words<'_>) -> Result<()> {
        match option {
            "LOAD" if self.steps.iter().any(|step| matches!(step, Step::Group(..))) => {
                return Err(refusal!("LOAD cannot be applied after projectors or reducers"));
            }
            "LOAD" if words.take("*") => self.loads_all = true,
            "LOAD" => self.loads.extend(words.counted()?.all(Words::renaming)?),
            "ADDSCORES" => self.adds_scores = true,
            "APPLY" => self.steps.push(Step::parse_apply(words)?),
            "FILTER" => self.steps.push(Step::Filter(words.string()?)),
            "GROUPBY" => self.steps.push(Step::parse_group(words)?),
            "SORTBY" => self.steps.push(Step::Sort(words.counted()?.all(SortBy::parse)?)),
            "LIMIT" => match (words.integer()?, words.integer()?) {
                (1.., 0) => {
                    return Err(refusals::OFFSET_WITHOUT_COUNT);
                }
                (offset, count) => self.steps.push(Step::Limit { offset, count }),
            },
            _ => self.query.parse_option(option, words)?,
        }
        Ok(())
    }
}

impl Step {
    /// Reads what follows APPLY.
    pub(crate) fn parse_apply(words: &mut Words<'_>) -> Result<Self> {
        let expression = words.string()?;
        let name = if words.take("AS") { words.string()? } else { expression.clone() };
        Ok(Self::Apply { expression, name })
    }

    /// Reads what follows GROUPBY.
    pub(crate) fn parse_group(words: &mut Words<'_>) -> Result<Self> {
        let properties = words.counted()?.all(Words::property)?;
        let mut reducers = Vec::new();
        while words.take("REDUCE") {
            reducers.push(Reducer::parse(words)?);
        }
        Ok(Self::Group(properties, reducers))
    }
}

impl CursorOptions {
    /// Reads what follows WITHCURSOR.
    pub(crate) fn parse(words: &mut Words<'_>, limits: &Limits) -> Result<Self> {
        let mut options = Self { count: CURSOR_ROWS, idle_max: limits.cursor_idle_max };
        loop {
            if words.take("COUNT") {
                options.count = words.integer::<std::num::NonZero<usize>>()?.get();
            } else if words.take("MAXIDLE") {
                let millis = words.integer::<std::num::NonZero<u64>>()?.get();
                options.idle_max = Duration::from_millis(millis).min(limits.cursor_idle_max);
            } else {
                return Ok(options);
            }
        }
    }
}
