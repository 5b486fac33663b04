//! [`TimeSeries`]: the handle of a time series. The server's `TS.*` commands use the same values.
//!
//! ```
//! use ferrokit::timeseries::{Aggregation, Aggregator, Buckets, Filter, Labels, Options, Query};
//!
//! # ferrokit::block_on(async {
//! let kv = ferrokit::open("memory:").await?;
//! let hall = kv.time_series("temperature:hall");
//! let labels = Labels::new([("unit", "celsius")])?;
//! hall.create(&Options { labels: Some(labels), ..Options::default() }).await?;
//! hall.add(1_000, 20.5).await?;
//! hall.add(31_000, 21.5).await?;
//!
//! let minutes = Aggregation::new(Aggregator::Avg, Buckets::new(60_000, 0)?);
//! let rows = hall.range(&Query { aggregation: Some(minutes), ..Query::default() }).await?;
//! assert_eq!(rows.samples().next().map(|minute| minute.value), Some(21.0));
//!
//! let found = kv.find_time_series(&Filter::parse(["unit=celsius"])?).await?;
//! assert_eq!(found[0].key, b"temperature:hall");
//! # kv.close().await
//! # }).unwrap();
//! ```
//!
//! Unlike a collection, a series exists without samples, and reading an absent one is an error
//! with the [reason](crate::Error::reason) `NoSuchSeries`.
//!
//! A sample that closes a bucket of a [rule](TimeSeries::create_rule) also writes the rule's
//! destination. A [`Transaction`](crate::Transaction) must have locked that key too.

use std::sync::OnceLock;

use ferrokit_redis::Refusal;
use ferrokit_timeseries as series;
pub use ferrokit_timeseries::{
    Aggregation, Aggregator, BucketTimestamp, Buckets, Change, DuplicatePolicy, Encoding, Filter,
    Ignore, Info, Labels, Match, Options, Query, Rows, RuleInfo, Sample, Settings, TIMESTAMP_MAX,
    VALUES_MAX,
};

use super::handles;
use super::target::{Target, boxed, on};
use crate::{Ferrokit, Result};

/// Values by their time. The [collections](super) describe errors.
#[derive(Debug, Clone)]
pub struct TimeSeries<'a>(Target<'a>);

handles! { time_series -> TimeSeries, "time series"; }

impl Ferrokit {
    /// The time series whose labels pass a filter, in the order of their keys. The first call reads
    /// all keys, and makes an index in memory.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn find_time_series(&self, filter: &Filter) -> Result<Vec<Match>> {
        let target = Target::new(self, b"");
        on!(target, |db, _| series::find(&mut db, filter))
    }
}

impl TimeSeries<'_> {
    /// Makes the series. Fails if the key exists.
    pub async fn create(&self, options: &Options) -> Result<()> {
        on!(self.0, |db, key| series::create(&mut db, key, options))
    }

    /// Changes the settings or the labels.
    pub async fn alter(&self, options: &Options) -> Result<()> {
        on!(self.0, |db, key| series::alter(&mut db, key, options))
    }

    /// Adds a sample, and makes the series if the key is absent. Returns the timestamp, or the newest
    /// one if the sample is [ignored](Ignore).
    pub async fn add(&self, timestamp: u64, value: f64) -> Result<u64> {
        self.change(Change::Add { timestamp: Some(timestamp), value, on_duplicate: None }).await
    }

    /// Like [`add`](Self::add), at the time of the store's clock.
    pub async fn add_now(&self, value: f64) -> Result<u64> {
        self.change(Change::Add { timestamp: None, value, on_duplicate: None }).await
    }

    /// Like [`add_now`](Self::add_now), with the newest value plus an addend.
    pub async fn incr_by(&self, addend: f64) -> Result<u64> {
        self.change(Change::Increment { timestamp: None, addend }).await
    }

    /// Removes the samples from one timestamp to another, and returns their number.
    pub async fn remove(&self, from: u64, to: u64) -> Result<u64> {
        self.change(Change::Delete { from, to }).await
    }

    /// Makes any change of samples, and returns its result.
    pub async fn change(&self, change: Change) -> Result<u64> {
        let if_absent = (!matches!(change, Change::Delete { .. })).then_some(&Options::NONE);
        let unlocked = OnceLock::new();
        let admit = |_: &[u8], destination: &[u8]| match self.0.admit(destination) {
            Ok(_) => Ok(true),
            Err(error) => {
                _ = unlocked.set(error);
                Err(Refusal::text("ERR the destination of a rule is not locked"))
            }
        };
        let outcome = on!(self.0, |db, key| {
            let write = series::Write { key, change, if_absent };
            self.0.moving(boxed(series::apply(&mut db, write, &admit)))
        });
        unlocked.into_inner().map_or(outcome, Err)
    }

    /// The newest sample.
    pub async fn get(&self) -> Result<Option<Sample>> {
        on!(self.0, |db, key| series::get(&mut db, key, false))
    }

    /// Samples or buckets, as of one moment. Fails beyond [`VALUES_MAX`] values.
    pub async fn range(&self, query: &Query) -> Result<Rows> {
        on!(self.0, |db, key| series::range(&mut db, key, query))
    }

    /// The figures, the settings and the rules.
    pub async fn info(&self) -> Result<Info> {
        on!(self.0, |db, key| series::info(&mut db, key))
    }

    /// From now on, each bucket of this series that closes adds a sample to another series, which
    /// must exist.
    pub async fn create_rule(
        &self,
        destination: impl AsRef<[u8]> + Send,
        aggregator: Aggregator,
        buckets: Buckets,
    ) -> Result<()> {
        let destination = self.0.admit(destination.as_ref())?;
        on!(self.0, |db, key| {
            self.0.moving(boxed(series::create_rule(
                &mut db,
                key,
                destination,
                aggregator,
                buckets,
            )))
        })
    }

    /// Ends a rule. Its destination keeps its samples.
    pub async fn delete_rule(&self, destination: impl AsRef<[u8]> + Send) -> Result<()> {
        let destination = self.0.admit(destination.as_ref())?;
        on!(self.0, |db, key| self.0.moving(boxed(series::delete_rule(&mut db, key, destination))))
    }
}
