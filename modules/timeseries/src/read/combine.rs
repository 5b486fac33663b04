//! Makes one result of the rows of several series.

use std::collections::BTreeMap;

use ferrokit_module::Result;

use super::query::{Budget, Query, Rows};
use crate::aggregate::{Aggregator, Statistics};

const VALUES_PER_TURN: usize = 1024;

/// Lets other tasks run during a long loop that has no store.
pub(crate) type Pacer = ferrokit_primitives::pace::Pacer<VALUES_PER_TURN>;

/// The series that have one value of a label. It holds only the figures of each timestamp.
#[derive(Default)]
pub(crate) struct Group {
    pub(crate) keys: Vec<Vec<u8>>,
    figures: BTreeMap<u64, Statistics>,
}

impl Group {
    /// The figures of a timestamp take the memory of so many values with their timestamps.
    const VALUES_PER_ROW: usize = 5;

    /// Takes rows of one value for which the budget has paid.
    pub(crate) async fn add(&mut self, rows: Rows, budget: &mut Budget) -> Result<()> {
        budget.refund(rows.len());
        let mut pacer = Pacer::default();
        for sample in rows.samples() {
            let len = self.figures.len();
            self.figures.entry(sample.timestamp).or_default().add(sample.value);
            budget.spend((self.figures.len() - len) * Self::VALUES_PER_ROW)?;
            pacer.spend(1).await;
        }
        Ok(())
    }

    pub(crate) async fn reduce(&mut self, reducer: Aggregator, query: &Query) -> Rows {
        let mut rows = Rows::new(1);
        let mut pacer = Pacer::default();
        let figures = &mut self.figures;
        while rows.len() < query.rows_max() {
            let next = if query.is_reversed { figures.pop_last() } else { figures.pop_first() };
            let Some((timestamp, statistics)) = next else { break };
            rows.push(timestamp, [statistics.value(reducer)]);
            pacer.spend(1).await;
        }
        rows
    }
}

/// One row for each timestamp, with the values of all series side by side. NaN fills the gaps.
pub(crate) async fn join(series: &[Rows], query: &Query, budget: &mut Budget) -> Result<Rows> {
    let mut joined = Rows::new(series.iter().map(Rows::width).sum());
    let mut rests = Vec::from_iter(series.iter().map(|rows| rows.iter().peekable()));
    let mut pacer = Pacer::default();
    let mut row = Vec::new();
    while joined.len() < query.rows_max() {
        let next = rests.iter_mut().filter_map(|rest| Some(rest.peek()?.0));
        let next = if query.is_reversed { next.max() } else { next.min() };
        let Some(timestamp) = next else { break };
        budget.spend(joined.width())?;
        for (rest, rows) in rests.iter_mut().zip(series) {
            match rest.next_if(|row| row.0 == timestamp) {
                Some((_, values)) => row.extend_from_slice(values),
                None => row.resize(row.len() + rows.width(), f64::NAN),
            }
        }
        joined.push(timestamp, row.drain(..));
        pacer.spend(joined.width()).await;
    }
    Ok(joined)
}
