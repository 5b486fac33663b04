//! [`Links`]: the rules of which a series is the source or the destination.
//!
//! Both sides of a rule store its random id and the other's key. The rule holds only while they
//! agree, so nothing needs to follow a key that is replaced or removed. RENAME changes the other side.

use crate::aggregate::{Aggregator, Bucket, Buckets, Neighbours, Summary};
use crate::fields::{Fields, Put};
use crate::sample::Sample;

const SOURCE: u8 = 0;
const RULE: u8 = 1;

/// The other side of a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) id: u64,
    pub(crate) key: Vec<u8>,
}

/// A rule, as its source stores it. The bucket of the source's newest sample is open.
#[derive(Debug, Clone)]
pub(crate) struct Rule {
    pub(crate) destination: Link,
    pub(crate) aggregator: Aggregator,
    pub(crate) buckets: Buckets,
    /// A newest sample before this time is older than the rule, and does not count.
    pub(crate) since: u64,
    /// The last number before the open bucket.
    pub(crate) before: Option<Sample>,
    /// The open bucket without the newest sample. It also has samples that have expired.
    pub(crate) summary: Summary,
}

/// A series has a source, or rules, or neither.
#[derive(Debug, Clone, Default)]
pub(crate) struct Links {
    pub(crate) source: Option<Link>,
    pub(crate) rules: Vec<Rule>,
}

impl Rule {
    pub(crate) fn new(destination: Link, aggregator: Aggregator, buckets: Buckets) -> Self {
        let summary = Summary::default();
        Self { destination, aggregator, buckets, since: 0, before: None, summary }
    }

    /// The sample of a bucket in the destination, if it gets one.
    pub(crate) fn downsample(
        &self,
        bucket: Bucket,
        summary: &Summary,
        around: Neighbours,
    ) -> Option<Sample> {
        let value = summary.value(self.aggregator, bucket, around);
        summary.has_input(self.aggregator).then_some(Sample::new(bucket.start, value))
    }

    /// The sample of the open bucket so far.
    pub(crate) fn preview(&self, newest: Sample) -> Option<Sample> {
        let around = Neighbours { before: self.before, after: None };
        self.downsample(self.buckets.of(newest.timestamp), &self.summary_with(newest), around)
    }

    /// Notes that `next` follows the newest sample. Returns the sample of a bucket that this closes.
    pub(crate) fn advance(&mut self, newest: Sample, next: Sample) -> Option<Sample> {
        self.summary = self.summary_with(newest);
        let bucket = self.buckets.of(newest.timestamp);
        if bucket.contains(next.timestamp) {
            return None;
        }
        let summary = std::mem::take(&mut self.summary);
        let around =
            Neighbours { before: self.before, after: Some(next).filter(Sample::is_number) };
        self.before = summary.last().or(self.before);
        self.downsample(bucket, &summary, around)
    }

    /// Whether the newest sample can be replaced without a change of the rule or its destination.
    pub(crate) fn ignores_replacement(&self, newest: Sample) -> bool {
        // The line to the first number of a bucket begins in an earlier one.
        let ends_a_line = self.aggregator == Aggregator::Twa && self.summary.first().is_none();
        newest.timestamp >= self.since && !ends_a_line
    }

    fn summary_with(&self, newest: Sample) -> Summary {
        let mut summary = self.summary;
        if newest.timestamp >= self.since {
            summary.add(newest);
        }
        summary
    }

    fn take(destination: Link, fields: &mut Fields<'_>) -> Option<Self> {
        Some(Self {
            destination,
            aggregator: fields.choice(&Aggregator::ALL)?,
            buckets: Buckets::new(fields.u64()?, fields.u64()?).ok()?,
            since: fields.u64()?,
            before: Sample::take_optional(fields)?,
            summary: Summary::take(fields)?,
        })
    }

    fn put(&self, out: &mut Vec<u8>) {
        self.destination.put(RULE, out);
        out.push(self.aggregator as u8);
        out.put_u64(self.buckets.duration());
        out.put_u64(self.buckets.alignment());
        out.put_u64(self.since);
        Sample::put_optional(self.before, out);
        self.summary.put(out);
    }
}

impl Link {
    /// Whether this is the link with the id of `other`, and leads to `key`.
    pub(crate) fn answers(&self, other: &Self, key: &[u8]) -> bool {
        self.id == other.id && self.key == key
    }

    fn put(&self, tag: u8, out: &mut Vec<u8>) {
        out.push(tag);
        out.put_u64(self.id);
        out.put_string(&self.key);
    }
}

impl Links {
    /// Each write of the series reads them.
    pub(crate) const BYTES_MAX: usize = 32 << 10;
    /// More rules than this cannot fit.
    pub(crate) const RULES_MAX: usize = Self::BYTES_MAX / 128;

    /// Follows a series to its new key. Returns whether there is a link to it.
    pub(crate) fn rename(&mut self, from: &[u8], to: &[u8]) -> bool {
        let destinations = self.rules.iter_mut().map(|rule| &mut rule.destination);
        let link = self.source.iter_mut().chain(destinations).find(|link| link.key == from);
        let Some(link) = link else { return false };
        link.key = to.to_vec();
        let id = link.id;
        // Another destination may have had the new key.
        self.rules.retain(|rule| rule.destination.key != to || rule.destination.id == id);
        true
    }

    #[inline]
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let mut fields = Fields(bytes);
        let mut links = Self::default();
        while let Some(tag) = fields.u8() {
            let link = Link { id: fields.u64()?, key: fields.string()?.to_vec() };
            match (tag, &links.source) {
                (SOURCE, None) if links.rules.is_empty() => links.source = Some(link),
                (RULE, None) => links.rules.push(Rule::take(link, &mut fields)?),
                _ => return None,
            }
        }
        Some(links)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(256 * self.rules.len());
        self.source.iter().for_each(|source| source.put(SOURCE, &mut out));
        self.rules.iter().for_each(|rule| rule.put(&mut out));
        out
    }
}
