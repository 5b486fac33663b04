//! Makes the rows of one series, in either direction.

use std::ops::RangeInclusive;

use ferrokit_module::{End, Result, require};

use super::query::{Aggregation, Budget, Query, Rows};
use crate::aggregate::{Aggregator, Bucket, Neighbours};
use crate::errors::BAD_AGGREGATORS;
use crate::sample::Sample;
use crate::stored::{Cursor, Series};

/// The timestamps of the query must be ascending.
pub(super) async fn rows_of(
    series: &mut Series<'_, '_>,
    query: &Query,
    budget: &mut Budget,
) -> Result<Rows> {
    let mut cursor = Cursor::new(series, query.window(), query.selection(), query.first_end());
    if let Some(aggregation) = &query.aggregation {
        let width = aggregation.aggregators.len();
        require((1..=Aggregation::AGGREGATORS_MAX).contains(&width), BAD_AGGREGATORS)?;
        let walk = Walk { query, aggregation, cursor, behind: None, ahead: None };
        return walk.rows(series, budget).await;
    }
    let mut rows = Rows::new(1);
    while rows.len() < query.rows_max() && cursor.peek(series).await?.is_some() {
        let len = rows.len();
        while let Some(sample) = cursor.take_if(|_| rows.len() < query.rows_max()) {
            rows.push(sample.timestamp, [sample.value]);
        }
        budget.spend(rows.len() - len)?;
    }
    Ok(rows)
}

/// A walk from bucket to bucket.
struct Walk<'a> {
    query: &'a Query,
    aggregation: &'a Aggregation,
    cursor: Cursor<'a>,
    /// The last number that it has passed.
    behind: Option<Sample>,
    /// What the last search for a number beyond the cursor has found.
    ahead: Option<Option<Sample>>,
}

impl Walk<'_> {
    async fn rows(mut self, series: &mut Series<'_, '_>, budget: &mut Budget) -> Result<Rows> {
        let Self { query, aggregation, .. } = self;
        let aggregators = &aggregation.aggregators;
        let mut rows = Rows::new(aggregators.len());
        let mut extent = None;
        if aggregation.reports_empty {
            let Some(found) = self.extent(series).await? else { return Ok(rows) };
            let buckets = (found.end() - found.start()) / aggregation.buckets.duration();
            let buckets = usize::try_from(buckets).unwrap_or(usize::MAX).min(query.rows_max());
            budget.check(buckets.saturating_mul(rows.width()))?;
            extent = Some(found);
        }
        let needs_neighbours = aggregators.contains(&Aggregator::Twa)
            || aggregation.reports_empty && aggregators.contains(&Aggregator::Last);
        if needs_neighbours {
            self.behind = self.number_outside(series, !query.is_reversed).await?;
        }
        let mut previous = None;
        while rows.len() < query.rows_max() {
            let next = match &extent {
                Some(extent) => self.time_beyond(previous, extent),
                None => self.cursor.peek(series).await?.map(|sample| sample.timestamp),
            };
            let Some(bucket) = next.map(|it| aggregation.buckets.of(it)) else { break };
            previous = Some(bucket);
            let summary = self.cursor.summarize(series, bucket).await?;
            let mut around = Neighbours::default();
            if needs_neighbours {
                around = self.neighbours(series, bucket).await?;
                let passed = if query.is_reversed { summary.first() } else { summary.last() };
                self.behind = passed.or(self.behind);
            }
            if aggregation.reports_empty || aggregators.iter().any(|it| summary.has_input(*it)) {
                budget.spend(rows.width())?;
                let span =
                    Bucket { start: bucket.start.max(query.from), end: bucket.end.min(query.to) };
                let values = aggregators.iter().map(|it| summary.value(*it, span, around));
                rows.push(aggregation.timestamp_of(bucket), values);
            }
            series.store.pause().await;
        }
        Ok(rows)
    }

    /// The part of the window between the earliest and the latest sample. Conditions on samples hide
    /// all outside the window.
    async fn extent(&self, series: &mut Series<'_, '_>) -> Result<Option<RangeInclusive<u64>>> {
        let selection = self.query.selection();
        let window = self.query.window();
        let searched = if selection.is_all() { 0..=u64::MAX } else { window.clone() };
        let earliest = series.outermost(searched.clone(), selection, End::Front).await?;
        let latest = series.outermost(searched, selection, End::Back).await?;
        let extent = earliest.zip(latest).map(|(earliest, latest)| {
            earliest.timestamp.max(*window.start())..=latest.timestamp.min(*window.end())
        });
        Ok(extent.filter(|extent| !extent.is_empty()))
    }

    /// A time in the bucket that follows `previous`, unless that is the last one.
    fn time_beyond(&self, previous: Option<Bucket>, extent: &RangeInclusive<u64>) -> Option<u64> {
        let time = match (previous, self.query.is_reversed) {
            (None, false) => *extent.start(),
            (None, true) => *extent.end(),
            (Some(previous), false) => previous.end,
            (Some(previous), true) => previous.start.checked_sub(1)?,
        };
        extent.contains(&time).then_some(time)
    }

    /// The cursor must have passed the bucket.
    async fn neighbours(
        &mut self,
        series: &mut Series<'_, '_>,
        bucket: Bucket,
    ) -> Result<Neighbours> {
        let is_reversed = self.query.is_reversed;
        let is_beyond = |it: Sample| match is_reversed {
            true => it.timestamp < bucket.start,
            false => it.timestamp >= bucket.end,
        };
        let ahead = match (self.cursor.peek(series).await?, self.ahead) {
            (Some(next), _) if next.is_number() => Some(next),
            (_, Some(found)) if found.is_none_or(is_beyond) => found,
            _ => {
                let found = match self.cursor.clone().find_number(series).await? {
                    None => self.number_outside(series, is_reversed).await?,
                    found => found,
                };
                *self.ahead.insert(found)
            }
        };
        Ok(match is_reversed {
            true => Neighbours { before: ahead, after: self.behind },
            false => Neighbours { before: self.behind, after: ahead },
        })
    }

    /// The nearest number before the window, or after it.
    async fn number_outside(
        &self,
        series: &mut Series<'_, '_>,
        is_before: bool,
    ) -> Result<Option<Sample>> {
        match is_before {
            _ if !self.query.selection().is_all() => Ok(None),
            true => series.number_before(self.query.from).await,
            false => series.number_from(self.query.to.saturating_add(1)).await,
        }
    }
}
