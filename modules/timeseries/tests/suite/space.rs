//! The bytes that a series takes and logs, and the bounds of results.

use ferrokit_storage::sim::SimMachine;
use ferrokit_timeseries::{
    self as series, Aggregation, Aggregator, Buckets, Labels, Options, Query, TIMESTAMP_MAX, Write,
    any_key,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::case::{Case, sample};

/// Adds a random walk with two decimal places, one sample for each ten seconds.
fn walk(case: &Case, steps: std::ops::Range<u64>) {
    let mut random = SmallRng::seed_from_u64(steps.start);
    let mut hundredths = 2000;
    let add = async |db: &mut ferrokit_module::Db<'_>| {
        for step in steps {
            hundredths += random.random_range(-50..=50);
            let change = sample(1_700_000_000_000 + 10_000 * step, f64::from(hundredths) / 100.0);
            series::apply(db, Write { key: b"gauge", change, if_absent: None }, &any_key).await?;
        }
        Ok(())
    };
    case.run(add).unwrap();
}

fn bytes(case: &Case) -> usize {
    case.run(async |db| db.value_size(b"gauge").await).unwrap().unwrap()
}

#[test]
fn a_gauge_takes_little_more_than_a_byte_for_each_sample() {
    let case = Case::in_memory();
    case.create("gauge", &Options::NONE);
    walk(&case, 0..20_000);
    assert!(bytes(&case) < 20_000 * 13 / 10, "{}", bytes(&case));
}

#[test]
fn with_a_retention_the_bytes_level_off() {
    let case = Case::in_memory();
    case.create("gauge", &Options { retention: Some(3000 * 10_000), ..Options::NONE });
    for round in 0..6 {
        walk(&case, 3000 * round..3000 * (round + 1));
        assert!(bytes(&case) < 5200, "{}", bytes(&case));
    }
    assert_eq!(case.info("gauge").samples, 3001);
    walk(&case, 1_000_000..1_000_001);
    assert_eq!(case.info("gauge").chunks, 1);
}

#[test]
fn a_sample_logs_few_bytes_whatever_the_labels_and_the_length() {
    let case = Case::open("hybridlog:data?memory=16MiB", SimMachine::new(1));
    let labels = Labels::new([("text", "long ".repeat(1000))]).unwrap();
    case.create("gauge", &Options { labels: Some(labels), ..Options::NONE });
    walk(&case, 0..5000);
    let logged = || case.store.engine().stats().get("log_bytes").unwrap();
    let before = logged();
    walk(&case, 5000..7000);
    let each = (logged() - before) / 2000;
    println!("{each} bytes");
    assert!(each < 120, "{each}");
}

#[test]
fn empty_buckets_beyond_the_limit_are_refused_at_once() {
    let case = Case::in_memory();
    case.create("wide", &Options::NONE);
    case.add("wide", 0, 1.0);
    case.add("wide", TIMESTAMP_MAX, 3.0);
    let of_duration = |duration| {
        let aggregation = Aggregation::new(Aggregator::Sum, Buckets::new(duration, 0).unwrap());
        let aggregation = Some(Aggregation { reports_empty: true, ..aggregation });
        Query { aggregation, is_reversed: true, ..Query::default() }
    };
    let refusal = case.run(async |db| series::range(db, b"wide", &of_duration(1)).await);
    assert!(refusal.unwrap_err().to_string().contains("more than 10000000 values"));
    let last_two = case.range("wide", &Query { count: Some(2), ..of_duration(1) });
    assert_eq!(last_two, [(TIMESTAMP_MAX, 3.0), (TIMESTAMP_MAX - 1, 0.0)]);
    assert_eq!(case.range("wide", &of_duration(TIMESTAMP_MAX)), [(TIMESTAMP_MAX, 3.0), (0, 1.0)]);
}
