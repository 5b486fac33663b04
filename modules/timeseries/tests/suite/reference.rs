//! What a query must return, computed from all samples in the plainest way.

use std::collections::{BTreeMap, BTreeSet};

use ferrokit_timeseries::{Aggregation, Aggregator, BucketTimestamp, Query};

pub(crate) type Samples = BTreeMap<u64, f64>;
type Point = (f64, f64);

pub(crate) fn rows(samples: &Samples, query: &Query) -> Vec<(u64, f64)> {
    let window = query.from..=query.to;
    let has_conditions = query.timestamps.is_some() || query.values.is_some();
    let mut visible = samples.clone();
    visible.retain(|at, value| {
        (!has_conditions || window.contains(at))
            && query.timestamps.as_ref().is_none_or(|all| all.contains(at))
            && query.values.as_ref().is_none_or(|all| all.contains(value))
    });
    let mut rows = match &query.aggregation {
        Some(aggregation) => buckets(&visible, query, aggregation),
        None => visible.into_iter().filter(|(at, _)| window.contains(at)).collect(),
    };
    if query.is_reversed {
        rows.reverse();
    }
    rows.truncate(query.count.unwrap_or(usize::MAX));
    rows
}

fn buckets(samples: &Samples, query: &Query, aggregation: &Aggregation) -> Vec<(u64, f64)> {
    let aggregator = aggregation.aggregators[0];
    let duration = aggregation.buckets.duration() as i64;
    let alignment = aggregation.buckets.alignment() as i64;
    let start_of = |at: u64| (at as i64 - alignment).div_euclid(duration) * duration + alignment;
    let is_input = |value: f64| match aggregator {
        Aggregator::CountNan => value.is_nan(),
        Aggregator::CountAll => true,
        _ => !value.is_nan(),
    };
    let window = query.from..=query.to;
    let times: Vec<u64> = match samples.keys().next().zip(samples.keys().last()) {
        Some((first, last)) if aggregation.reports_empty => (*first..=*last).collect(),
        _ => samples.iter().filter(|it| is_input(*it.1)).map(|it| *it.0).collect(),
    };
    let starts =
        BTreeSet::from_iter(times.into_iter().filter(|at| window.contains(at)).map(start_of));
    let row = |start: i64| {
        let end = (start + duration) as u64;
        let inside = query.from.max(start.max(0) as u64)..end.min(query.to + 1);
        let number = |(at, value): (&u64, &f64)| (!value.is_nan()).then_some((*at as f64, *value));
        let bucket = Bucket {
            points: samples.range(inside.clone()).filter_map(number).collect(),
            nans: samples.range(inside.clone()).filter(|it| it.1.is_nan()).count(),
            before: samples.range(..inside.start).rev().find_map(number),
            after: samples.range(inside.end..).find_map(number),
            span: [inside.start as f64, end.min(query.to) as f64],
        };
        let timestamp = match aggregation.timestamp {
            BucketTimestamp::Start => start,
            BucketTimestamp::Mid => start + duration / 2,
            BucketTimestamp::End => start + duration,
        };
        (timestamp.max(0) as u64, bucket.value(aggregator))
    };
    starts.into_iter().map(row).collect()
}

struct Bucket {
    points: Vec<Point>,
    nans: usize,
    before: Option<Point>,
    after: Option<Point>,
    span: [f64; 2],
}

impl Bucket {
    fn value(&self, aggregator: Aggregator) -> f64 {
        let values = || self.points.iter().map(|point| point.1);
        let count = self.points.len() as f64;
        let sum: f64 = values().sum();
        let squares: f64 = values().map(|value| (value - sum / count).powi(2)).sum();
        let min = values().fold(f64::NAN, f64::min);
        let max = values().fold(f64::NAN, f64::max);
        match aggregator {
            Aggregator::Sum => sum,
            Aggregator::Count => count,
            Aggregator::CountNan => self.nans as f64,
            Aggregator::CountAll => count + self.nans as f64,
            Aggregator::Last => {
                self.points.last().or(self.before.as_ref()).map_or(f64::NAN, |it| it.1)
            }
            Aggregator::Twa => self.time_weighted_average(),
            _ if self.points.is_empty() => f64::NAN,
            Aggregator::Avg => sum / count,
            Aggregator::Min => min,
            Aggregator::Max => max,
            Aggregator::Range => max - min,
            Aggregator::First => self.points[0].1,
            Aggregator::VarP => squares / count,
            Aggregator::VarS => squares / (count - 1.0).max(1.0),
            Aggregator::StdP => self.value(Aggregator::VarP).sqrt(),
            Aggregator::StdS => self.value(Aggregator::VarS).sqrt(),
        }
    }

    /// The mean height of the line through all points, in the middle of each millisecond.
    fn time_weighted_average(&self) -> f64 {
        let line: Vec<_> = self.before.iter().chain(&self.points).chain(&self.after).collect();
        if self.points.is_empty() && line.len() < 2 {
            return f64::NAN;
        }
        let height = |at: f64| {
            let pair = line.windows(2).find(|pair| pair[1].0 >= at);
            pair.map_or(line[0].1, |it| {
                it[0].1 + (it[1].1 - it[0].1) * (at - it[0].0) / (it[1].0 - it[0].0)
            })
        };
        let start = self.span[0].max(line[0].0);
        let end = self.span[1].min(line[line.len() - 1].0);
        if start == end {
            return height(start);
        }
        (start as u64..end as u64).map(|at| height(at as f64 + 0.5)).sum::<f64>() / (end - start)
    }
}

pub(crate) fn are_close(one: &[(u64, f64)], other: &[(u64, f64)]) -> bool {
    let is_close =
        |a: f64, b: f64| a.is_nan() && b.is_nan() || (a - b).abs() <= 1e-7 * (1.0 + a.abs());
    one.len() == other.len() && one.iter().zip(other).all(|(a, b)| a.0 == b.0 && is_close(a.1, b.1))
}
