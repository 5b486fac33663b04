//! The handle of a [time series](crate::timeseries), blocking.

use ferrokit_engine::block_on;

use super::{Ferrokit, blocking, handles};
use crate::Result;
use crate::timeseries::{
    Aggregator, Buckets, Change, Filter, Info, Match, Options, Query, Rows, Sample,
};

handles!(timeseries: TimeSeries);

impl Ferrokit {
    blocking! { crate::Ferrokit:
        find_time_series(filter: &Filter) -> Vec<Match>;
    }
}

impl TimeSeries<'_> {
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
