//! [`RangeRequest`]: the range and the options that all range commands share.

use ferrokit_module::{Result, require};

use super::words::{Words, aggregator, is, unsigned};
use crate::aggregate::{Aggregator, Buckets};
use crate::errors::{self, request_refusals};
use crate::read::{Aggregation, BucketTimestamp, Query};

request_refusals! {
    BAD_COUNT = "Invalid COUNT value";
    BAD_TIMESTAMPS = "FILTER_BY_TS one or more arguments are missing";
    BAD_MIN = "Couldn't parse MIN";
    BAD_MAX = "Couldn't parse MAX";
    BAD_ALIGN = "unknown ALIGN parameter";
    BAD_BUCKET_TIMESTAMP = "unknown BUCKETTIMESTAMP parameter";
    OPEN_START = "start alignment can only be used with explicit start timestamp";
    OPEN_END = "end alignment can only be used with explicit end timestamp";
    NO_AGGREGATION = "ALIGN, BUCKETTIMESTAMP and EMPTY can only be used with AGGREGATION";
}

/// The words with which these options begin.
pub(super) const KEYWORDS: [&str; 8] = [
    "LATEST",
    "FILTER_BY_TS",
    "FILTER_BY_VALUE",
    "COUNT",
    "ALIGN",
    "AGGREGATION",
    "BUCKETTIMESTAMP",
    "EMPTY",
];

#[derive(Default)]
pub(super) struct RangeRequest {
    query: Query,
    has_open_start: bool,
    has_open_end: bool,
    /// How many lists of aggregators AGGREGATION takes.
    lists: usize,
    aggregators: Vec<Vec<Aggregator>>,
    duration: u64,
    alignment: Option<u64>,
    timestamp: Option<BucketTimestamp>,
    reports_empty: bool,
}

impl RangeRequest {
    /// Takes the ends of the range.
    pub(super) fn begin(words: &mut Words<'_>, is_reversed: bool, lists: usize) -> Result<Self> {
        let has_open_start = words.peek() == Some(b"-");
        let from = words.start_of_range()?;
        let has_open_end = words.peek() == Some(b"+");
        let to = words.end_of_range()?;
        let query = Query { from, to, is_reversed, ..Query::default() };
        Ok(Self { query, has_open_start, has_open_end, lists, ..Self::default() })
    }

    /// Takes the ends of the range and all options.
    pub(super) fn parse(words: &mut Words<'_>, is_reversed: bool, lists: usize) -> Result<Self> {
        let mut request = Self::begin(words, is_reversed, lists)?;
        while words.peek().is_some() {
            request.take_option(words)?;
        }
        Ok(request)
    }

    pub(super) fn take_option(&mut self, words: &mut Words<'_>) -> Result<()> {
        if words.take("LATEST") {
            self.query.latest = true;
        } else if words.take("FILTER_BY_TS") {
            self.query.timestamps = Some(timestamps(words)?);
        } else if words.take("FILTER_BY_VALUE") {
            self.query.values = Some(words.number(BAD_MIN)?..=words.number(BAD_MAX)?);
        } else if words.take("COUNT") {
            self.query.count = Some(count(words)?);
        } else if words.take("ALIGN") {
            self.alignment = Some(self.alignment(words)?);
        } else if words.take("AGGREGATION") {
            let lists = (0..self.lists).map(|_| aggregators(words.word()?));
            self.aggregators = lists.collect::<Result<_>>()?;
            self.duration = words.unsigned(errors::BAD_DURATION)?;
        } else if words.take("BUCKETTIMESTAMP") {
            self.timestamp = Some(bucket_timestamp(words.word()?)?);
        } else if words.take("EMPTY") {
            self.reports_empty = true;
        } else {
            return Err(words.unknown());
        }
        Ok(())
    }

    fn alignment(&self, words: &mut Words<'_>) -> Result<u64> {
        if words.take("-") || words.take("start") {
            require(!self.has_open_start, OPEN_START).map(|()| self.query.from)
        } else if words.take("+") || words.take("end") {
            require(!self.has_open_end, OPEN_END).map(|()| self.query.to)
        } else {
            words.unsigned(BAD_ALIGN)
        }
    }

    /// The query with one of the lists of aggregators.
    pub(super) fn query(&mut self, list: usize) -> Result<&Query> {
        let Some(aggregators) = self.aggregators.get(list) else {
            let is_plain = self.alignment.is_none() && self.timestamp.is_none();
            return require(is_plain && !self.reports_empty, NO_AGGREGATION).map(|()| &self.query);
        };
        self.query.aggregation = Some(Aggregation {
            aggregators: aggregators.clone(),
            buckets: Buckets::new(self.duration, self.alignment.unwrap_or(0))?,
            timestamp: self.timestamp.unwrap_or_default(),
            reports_empty: self.reports_empty,
        });
        Ok(&self.query)
    }
}

pub(super) fn count(words: &mut Words<'_>) -> Result<usize> {
    let count = words.unsigned(BAD_COUNT)?;
    require(count > 0, BAD_COUNT).map(|()| count.try_into().unwrap_or(usize::MAX))
}

fn timestamps(words: &mut Words<'_>) -> Result<Vec<u64>> {
    let mut timestamps = Vec::new();
    while words.peek().and_then(unsigned).is_some() {
        timestamps.push(words.unsigned(BAD_TIMESTAMPS)?);
    }
    timestamps.sort_unstable();
    require(!timestamps.is_empty(), BAD_TIMESTAMPS).map(|()| timestamps)
}

fn aggregators(list: &[u8]) -> Result<Vec<Aggregator>> {
    let names = list.split(|byte| *byte == b',').take(Aggregation::AGGREGATORS_MAX + 1);
    let aggregators: Vec<_> = names.map(aggregator).collect::<Result<_>>()?;
    require(aggregators.len() <= Aggregation::AGGREGATORS_MAX, errors::BAD_AGGREGATORS)?;
    Ok(aggregators)
}

fn bucket_timestamp(word: &[u8]) -> Result<BucketTimestamp> {
    let is_any = |names: &[&str]| names.iter().any(|name| is(word, name));
    if is_any(&["-", "start", "low"]) {
        Ok(BucketTimestamp::Start)
    } else if is_any(&["+", "end", "high"]) {
        Ok(BucketTimestamp::End)
    } else {
        require(is_any(&["~", "mid"]), BAD_BUCKET_TIMESTAMP).map(|()| BucketTimestamp::Mid)
    }
}
