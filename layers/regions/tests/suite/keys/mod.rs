//! Timelines of capture, joins, repairs and settling.

mod expiry;
mod field_expiries;
mod joins;
mod large;
mod patches;
mod settling;

use std::ops::Range;

use crate::harness::{Node, Regions};

/// Regions that all have the outcome of some commands, with or without its shadow.
fn regions_after(count: usize, commands: &str, is_settled: bool) -> Regions {
    let regions = Regions::new(count, ferrokit_testing::seed());
    regions.run(0, commands);
    if is_settled {
        regions.settle()
    } else {
        regions.sync()
    }
    regions
}

/// Checks a key both before and after it settles.
#[track_caller]
fn assert_ends_as(regions: &Regions, key: &str, expected: &str) {
    regions.sync();
    assert_eq!(regions.agreed(key), expected);
    regions.settle();
    assert_eq!(regions.agreed(key), expected);
}

fn next_epoch(regions: &Regions) {
    regions.sync();
    (0..regions.len()).for_each(|at| assert!(regions.advance(at)));
    regions.iter().for_each(Node::settle);
}

fn members(numbers: Range<usize>) -> String {
    Vec::from_iter(numbers.map(|number| format!("{number:05}"))).join(" ")
}
