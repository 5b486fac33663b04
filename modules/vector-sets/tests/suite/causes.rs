//! A program can tell the refusals apart.

use ferrokit_module::{Cause, Result};
use ferrokit_vector_sets::{self as sets, AddOptions, Filter, Probe, SearchOptions, cause_of};

use crate::{Case, KEY, sparse};

#[track_caller]
fn assert_cause<T>(outcome: Result<T>, cause: Cause) {
    let refusal = outcome.map(drop).unwrap_err();
    assert_eq!(cause_of(&refusal), Some(cause), "{refusal}");
}

#[test]
fn each_mistake_has_its_cause() {
    let case = Case::in_memory();
    let add = |vector: &[f32], options| {
        case.run(async |db| sets::add(db, KEY, b"name", vector, options).await)
    };
    add(&[1.0, 2.0], sparse()).unwrap();
    assert_cause(add(&[1.0], sparse()), Cause::DimensionMismatch);
    assert_cause(add(&[1.0, 2.0], AddOptions { degree: 0, ..sparse() }), Cause::InvalidArgument);

    let probe = Probe::Element(b"absent");
    let found = case.run(async |db| sets::similar(db, KEY, probe, SearchOptions::default()).await);
    assert_cause(found, Cause::NoSuchElement);
    assert_cause(Filter::parse(".year >"), Cause::InvalidQuery);
}
