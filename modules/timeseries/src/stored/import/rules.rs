//! [`ForeignRule`]: a rule of RedisTimeSeries, and the summary of its open bucket.

use ferrokit_module::Result;
use ferrokit_module::types::PayloadReader;

use super::Number::{self, Double, Integer};
use crate::aggregate::{Aggregator, Buckets};
use crate::errors::FOREIGN_AGGREGATOR;
use crate::sample::{Sample, TIMESTAMP_MAX};
use crate::stored::{Link, Rule};

/// In the order of their numbers, which begin at 1.
const AGGREGATORS: [Aggregator; 13] = [
    Aggregator::Min,
    Aggregator::Max,
    Aggregator::Sum,
    Aggregator::Avg,
    Aggregator::Count,
    Aggregator::First,
    Aggregator::Last,
    Aggregator::Range,
    Aggregator::StdP,
    Aggregator::StdS,
    Aggregator::VarP,
    Aggregator::VarS,
    Aggregator::Twa,
];

pub(super) struct ForeignRule {
    rule: Rule,
    /// The start of the open bucket. `None` if no sample has come since the rule was made.
    start: Option<u64>,
    /// What the aggregator has kept of the open bucket.
    pub(super) figures: Vec<Number>,
}

/// The id of the rule that fills a series. Each side is imported by itself, and both know that key.
pub(super) fn id_for(destination: &[u8]) -> u64 {
    // FNV-1a. Ids are stored, so the hash must not depend on the build.
    let add = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    destination.iter().fold(0xcbf2_9ce4_8422_2325, add)
}

impl ForeignRule {
    /// Takes all but the figures.
    pub(super) fn take(payload: &mut PayloadReader<'_>, newest: u64) -> Result<Self> {
        let key = payload.bytes()?;
        let buckets = Buckets::new(payload.unsigned()?, payload.unsigned()?)?;
        let index = usize::try_from(payload.unsigned()?.wrapping_sub(1)).unwrap_or(usize::MAX);
        let aggregator = *AGGREGATORS.get(index).ok_or(FOREIGN_AGGREGATOR)?;
        let open = buckets.of(newest.min(TIMESTAMP_MAX));
        let start = (payload.unsigned()? <= newest).then_some(open.start);
        let destination = Link { id: id_for(&key), key };
        let rule = Rule::new(destination, aggregator, buckets);
        Ok(Self { rule, start, figures: Vec::new() })
    }

    /// Gets all samples of the source, in their order.
    pub(super) fn observe(&mut self, sample: Sample) {
        match self.start {
            Some(start) if sample.timestamp >= start => self.rule.summary.add(sample),
            Some(_) if sample.is_number() => self.rule.before = Some(sample),
            _ => {}
        }
    }

    pub(super) fn finish(mut self, newest: Option<Sample>) -> Rule {
        // The summary has the newest sample already.
        self.rule.since = newest.map_or(0, |newest| newest.timestamp + 1);
        if self.rule.summary.first().is_some() {
            self.adopt_figures();
        }
        self.rule
    }

    /// The figures are better than the samples: they have those that have expired, and lack those
    /// that are older than the rule. Figures of any other shape are left out.
    fn adopt_figures(&mut self) {
        use Aggregator::{Avg, Count, First, Max, Min, Range, StdP, StdS, Sum, Twa, VarP, VarS};

        let summary = &mut self.rule.summary;
        match (self.rule.aggregator, &self.figures[..]) {
            (Min | Max | Range, &[Double(max), Double(min)]) => summary.set_extremes(min, max),
            (Sum, &[Double(sum)]) => summary.set_sums(1, sum, 0.0),
            (Count, &[Double(count)]) => summary.set_sums(count as u64, 0.0, 0.0),
            (Avg, &[Double(sum), Double(count), Integer(0)]) => {
                summary.set_sums(count as u64, sum, 0.0);
            }
            (StdP | StdS | VarP | VarS, &[Double(sum), Double(squares), Integer(count)]) => {
                summary.set_sums(count, sum, squares);
            }
            (First, &[Double(first), Integer(0)]) => summary.set_first_value(first),
            (Twa, &[Double(area), _, _, _, _, Integer(start), _, _, _, _]) => {
                // The area begins with the line from the sample before the bucket.
                summary.set_area(start.min(TIMESTAMP_MAX), area);
                self.rule.before = None;
            }
            _ => {}
        }
    }
}
