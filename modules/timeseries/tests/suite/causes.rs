//! A program can tell the refusals apart.

use ferrokit_module::{Cause, Result};
use ferrokit_timeseries::{self as series, Aggregator, Buckets, Change, Filter, Options, cause_of};

use crate::case::{Case, sample};

#[track_caller]
fn assert_cause<T>(outcome: Result<T>, cause: Cause) {
    let refusal = outcome.map(drop).unwrap_err();
    assert_eq!(cause_of(&refusal), Some(cause), "{refusal}");
}

#[test]
fn each_mistake_has_its_cause() {
    let case = Case::in_memory();
    assert_cause(case.change("raw", sample(1, 1.0)), Cause::NoSuchSeries);
    case.create("raw", &Options::NONE);
    let created = case.run(async |db| series::create(db, b"raw", &Options::NONE).await);
    assert_cause(created, Cause::KeyExists);

    case.add("raw", 1, 1.0);
    let again = Change::Add { timestamp: Some(1), value: 2.0, on_duplicate: None };
    assert_cause(case.change("raw", again), Cause::DuplicateSample);

    let buckets = Buckets::new(10, 0).unwrap();
    assert_cause(case.create_rule("raw", "raw", Aggregator::Sum, buckets), Cause::RuleConflict);
    let deleted = case.run(async |db| series::delete_rule(db, b"raw", b"sums").await);
    assert_cause(deleted, Cause::NoSuchRule);
    assert_cause(Buckets::new(0, 0), Cause::InvalidArgument);
    assert_cause(Filter::parse(["room"]), Cause::InvalidQuery);
}
