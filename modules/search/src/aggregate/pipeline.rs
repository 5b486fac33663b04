//! [`Pipeline`]: the steps of an aggregation. Rows are pushed in, and wait at the end to be taken.
//!
//! A shard runs the steps up to the first one that needs all rows. It sends what that step holds: its
//! groups, or its best rows. The merging server continues from there.

use std::collections::VecDeque;

use ferrokit_module::Result;

use super::Step;
use super::groups::Groups;
use crate::codec::{Decoder, Encoder};
use crate::expression::Expression;
use crate::order::{SortBy, SortKey};
use crate::pace::{Least, Pace};
use crate::refusals::{self, TOO_LARGE};
use crate::settings::Limits;
use crate::syntax::Parameters;
use crate::value::{Name, Row};

/// For the steps, and for the properties of one. So a row takes little time.
const STEPS_MAX: usize = 256;

pub(crate) struct Pipeline {
    stages: Vec<Stage>,
    pub(super) output: VecDeque<Row>,
    /// The matches, or the groups, less the rows that a filter has dropped so far.
    pub(crate) total: u64,
    held_rows: usize,
    pub(super) held_bytes: usize,
    limits: Limits,
    arrivals: u64,
}

enum Stage {
    Apply(Expression, Name),
    Filter(Expression),
    Limit {
        to_skip: usize,
        to_keep: usize,
    },
    /// Equal rows stay in the order of their arrival.
    Sort(Vec<SortBy>, Least<(Vec<SortKey>, u64, Row)>),
    Group(Groups),
}

impl Stage {
    fn new(step: &Step, next: Option<&Step>, parameters: &Parameters, seed: u64) -> Result<Self> {
        Ok(match step {
            Step::Apply { expression, name } => Self::Apply(
                Expression::with_parameters(expression, parameters)?,
                name.as_bytes().into(),
            ),
            Step::Filter(text) => Self::Filter(Expression::with_parameters(text, parameters)?),
            Step::Limit { offset, count } => Self::Limit { to_skip: *offset, to_keep: *count },
            Step::Sort(keys) if keys.len() <= STEPS_MAX => {
                let needed = match next {
                    Some(Step::Limit { offset, count }) => offset.saturating_add(*count),
                    _ => usize::MAX,
                };
                Self::Sort(keys.clone(), Least::new(needed))
            }
            Step::Group(keys, reducers) if keys.len() + reducers.len() <= STEPS_MAX => {
                Self::Group(Groups::new(keys, reducers, seed)?)
            }
            _ => return Err(refusals::too_many_step_properties(STEPS_MAX)),
        })
    }

    fn is_for_single_rows(&self) -> bool {
        matches!(self, Self::Apply(..) | Self::Filter(_))
    }
}

impl Pipeline {
    pub(crate) fn new(
        steps: &[Step],
        parameters: &Parameters,
        limits: Limits,
        seed: u64,
    ) -> Result<Self> {
        if steps.len() > STEPS_MAX {
            return Err(refusals::too_many_steps(STEPS_MAX));
        }
        let stage = |(at, step)| Stage::new(step, steps.get(at + 1), parameters, seed);
        Ok(Self {
            stages: steps.iter().enumerate().map(stage).collect::<Result<_>>()?,
            output: VecDeque::new(),
            total: 0,
            held_rows: 0,
            held_bytes: 0,
            limits,
            arrivals: 0,
        })
    }

    /// The properties that the rows must bring along, in the order of their first use. Refuses one
    /// that is used after a GROUPBY has dropped it.
    pub(crate) fn inputs(&self) -> Result<Vec<String>> {
        let mut inputs = Vec::new();
        let mut defined: Vec<&[u8]> = Vec::new();
        let mut is_grouped = false;
        for stage in &self.stages {
            let reads = match stage {
                Stage::Apply(it, _) | Stage::Filter(it) => {
                    it.properties().into_iter().map(str::as_bytes).collect()
                }
                Stage::Sort(keys, _) => keys.iter().map(|key| key.property.as_bytes()).collect(),
                Stage::Group(groups) => groups.reads(),
                Stage::Limit { .. } => Vec::new(),
            };
            for name in reads {
                if defined.contains(&name) {
                    continue;
                }
                let text = String::from_utf8_lossy(name).into_owned();
                if is_grouped || inputs.len() == STEPS_MAX * 16 {
                    return Err(refusals::not_in_pipeline(text));
                }
                inputs.push(text);
                defined.push(name);
            }
            match stage {
                Stage::Apply(_, name) => defined.push(name),
                Stage::Group(groups) => {
                    defined = groups.names().map(|name| &**name).collect();
                    is_grouped = true;
                }
                _ => {}
            }
        }
        Ok(inputs)
    }

    /// Whether a further row could change the result.
    pub(crate) fn wants_rows(&self) -> bool {
        let mut streaming =
            self.stages.iter().take_while(|it| !matches!(it, Stage::Sort(..) | Stage::Group(_)));
        !streaming.any(|stage| matches!(stage, Stage::Limit { to_keep: 0, .. }))
    }

    pub(crate) fn push(&mut self, first_stage: usize, mut row: Row) -> Result<()> {
        let mut applied_bytes = 0;
        for stage in &mut self.stages[first_stage..] {
            match stage {
                Stage::Apply(expression, name) => {
                    let value = expression.evaluate(&row)?;
                    applied_bytes += value.bytes();
                    if applied_bytes > self.limits.working_bytes_max() {
                        return Err(TOO_LARGE);
                    }
                    row.set(name, value);
                }
                Stage::Filter(expression) if expression.holds(&row)? => {}
                Stage::Filter(_) => {
                    self.total = self.total.saturating_sub(1);
                    return Ok(());
                }
                Stage::Limit { to_keep: 0, .. } => return Ok(()),
                Stage::Limit { to_skip: 0, to_keep } => *to_keep -= 1,
                Stage::Limit { to_skip, .. } => {
                    *to_skip -= 1;
                    return Ok(());
                }
                Stage::Sort(by, least) => {
                    self.arrivals += 1;
                    let bytes = row.bytes();
                    let keys = by.iter().map(|by| by.key_of(&row)).collect();
                    if let Some((_, _, dropped)) = least.offer((keys, self.arrivals, row)) {
                        self.held_bytes = (self.held_bytes + bytes).saturating_sub(dropped.bytes());
                        return self.hold(0, 0);
                    }
                    return self.hold(1, bytes);
                }
                Stage::Group(groups) => {
                    let before = groups.len();
                    let bytes = groups.add(&row)?;
                    let added = groups.len() - before;
                    return self.hold(added, bytes);
                }
            }
        }
        self.hold(1, row.bytes())?;
        self.output.push_back(row);
        Ok(())
    }

    fn hold(&mut self, rows: usize, bytes: usize) -> Result<()> {
        self.held_rows += rows;
        self.held_bytes += bytes;
        if self.held_rows > self.limits.aggregate_rows_max {
            return Err(refusals::TOO_MANY_ROWS);
        }
        if self.held_bytes > self.limits.working_bytes_max() {
            return Err(TOO_LARGE);
        }
        Ok(())
    }

    /// Leaves the finished rows no more memory than they are counted with.
    pub(crate) fn shrink_output(&mut self) {
        self.output.iter_mut().for_each(Row::shrink);
        self.output.shrink_to_fit();
    }

    /// Takes up to `count` finished rows.
    pub(crate) fn take(&mut self, count: usize) -> Vec<Row> {
        let rows: Vec<Row> = self.output.drain(..count.min(self.output.len())).collect();
        self.held_rows = self.held_rows.saturating_sub(rows.len());
        self.held_bytes = self.held_bytes.saturating_sub(rows.iter().map(Row::bytes).sum());
        rows
    }

    /// Passes on what the steps hold, after the last row.
    pub(crate) async fn finish(&mut self, pace: &mut Pace) -> Result<()> {
        for at in 0..self.stages.len() {
            let mut rows = Vec::new();
            match &mut self.stages[at] {
                Stage::Sort(_, least) => {
                    rows.extend(least.take(pace).await?.into_iter().map(|it| it.2))
                }
                Stage::Group(groups) => {
                    self.total = groups.len() as u64;
                    for group in groups.take() {
                        rows.push(groups.row_of(group));
                        pace.after(1).await?;
                    }
                }
                _ => continue,
            }
            // Only one step holds rows at a time.
            self.held_rows = 0;
            self.held_bytes = 0;
            for row in rows {
                self.push(at + 1, row)?;
                pace.hold(self.held_bytes)?;
                pace.after(1).await?;
            }
        }
        Ok(())
    }

    /// The first step that needs the rows of all shards.
    fn junction(&self) -> usize {
        self.stages.iter().take_while(|stage| stage.is_for_single_rows()).count()
    }

    /// Keeps the steps that a shard runs. With KNN there are none: its best rows may not be the best
    /// of all.
    pub(super) fn into_part(mut self, has_nearest: bool) -> Self {
        self.stages.truncate(if has_nearest { 0 } else { self.junction() + 1 });
        if let Some(Stage::Limit { to_skip, to_keep }) = self.stages.last_mut() {
            *to_keep = to_keep.saturating_add(std::mem::take(to_skip));
        }
        self
    }

    /// Writes what a part holds after its last row.
    pub(super) async fn encode(mut self, out: &mut Encoder, pace: &mut Pace) -> Result<()> {
        out.integer(self.total);
        if let Some(Stage::Group(groups)) = self.stages.last_mut() {
            for group in groups.take() {
                group.encode(out);
                pace.after(1).await?;
            }
            return Ok(());
        }
        self.finish(pace).await?;
        for row in self.output {
            row.encode(out);
            pace.after(1).await?;
        }
        Ok(())
    }

    /// Takes in what a part without KNN has written.
    pub(super) async fn merge(&mut self, mut input: Decoder<'_>, pace: &mut Pace) -> Result<()> {
        self.total = self.total.saturating_add(input.integer()?);
        let junction = self.junction();
        while !input.is_empty() {
            if let Some(Stage::Group(groups)) = self.stages.get_mut(junction) {
                let bytes = groups.merge(&mut input)?;
                self.hold(0, bytes)?;
            } else {
                self.push(junction, Row::decode(&mut input)?)?;
            }
            pace.hold(self.held_bytes)?;
            pace.after(1).await?;
        }
        Ok(())
    }
}
