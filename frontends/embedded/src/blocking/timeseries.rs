//! The handle of a [time series](crate::timeseries), blocking.

use ferrokit_engine::block_on;

use super::{Ferrokit, OptimisticTransaction, blocking};
use crate::Result;
use crate::timeseries::{
    self, Aggregator, Buckets, Change, Filter, Info, Match, Options, Query, Rows, Sample,
};

/// [`timeseries::TimeSeries`], blocking.
#[derive(Debug, Clone)]
pub struct TimeSeries<'a>(timeseries::TimeSeries<'a>);

impl Ferrokit {
    /// A handle of the time series under a key.
    pub fn time_series(&self, key: impl AsRef<[u8]>) -> TimeSeries<'static> {
        self.as_async().time_series(key).blocking()
    }

    blocking! { crate::Ferrokit:
        find_time_series(filter: &Filter) -> Vec<Match>;
    }
}

impl OptimisticTransaction {
    /// A handle of the time series under a key, inside this transaction.
    pub fn time_series(&self, key: impl AsRef<[u8]>) -> TimeSeries<'static> {
        self.as_async().time_series(key).blocking()
    }
}

impl<'a> timeseries::TimeSeries<'a> {
    /// The handle without futures, in the same store or transaction.
    pub fn blocking(self) -> TimeSeries<'a> {
        TimeSeries(self)
    }
}

impl<'a> TimeSeries<'a> {
    /// The handle with futures.
    pub fn as_async(&self) -> &timeseries::TimeSeries<'a> {
        &self.0
    }

    blocking! { crate::timeseries::TimeSeries:
        create(options: &Options) -> ();
        alter(options: &Options) -> ();
        add(timestamp: u64, value: f64) -> u64;
        add_now(value: f64) -> u64;
        incr_by(addend: f64) -> u64;
        remove(from: u64, to: u64) -> u64;
        change(change: Change) -> u64;
        get() -> Option<Sample>;
        range(query: &Query) -> Rows;
        info() -> Info;
        create_rule(
            destination: impl AsRef<[u8]> + Send,
            aggregator: Aggregator,
            buckets: Buckets
        ) -> ();
        delete_rule(destination: impl AsRef<[u8]> + Send) -> ();
    }
}
