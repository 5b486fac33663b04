//! Damaged and missing objects are named, and never give wrong data.

use ferrokit_engine::ErrorKind;

use crate::support::{Case, LSM, assert_refused, values};

fn with_three_segments() -> (Case, Vec<ferrokit_engine::UnixMillis>) {
    let case = Case::archived(LSM);
    let write = |value: &str| {
        let time = case.set(0, value);
        case.catch_up().unwrap();
        time
    };
    let times = ["a", "b", "c"].map(write).to_vec();
    (case, times)
}

#[test]
fn damage_to_any_needed_object_is_named() {
    let (case, _) = with_three_segments();
    // The name of a timeline is all that it has.
    for name in case.destination.names("").iter().filter(|it| !it.starts_with("timeline")) {
        let intact = case.destination.read(name);
        let mut versions = vec![intact[..intact.len() - 1].to_vec(), [&intact[..], &[0]].concat()];
        for at in (0..intact.len()).filter(|at| *at < 36 || at % 37 == 0) {
            let mut flipped = intact.clone();
            flipped[at] ^= 4;
            versions.push(flipped);
        }
        for damaged in versions {
            case.destination.write(name, damaged);
            let error = case.latest().unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Corruption, "{error}");
            assert!(error.to_string().contains(name), "{error}");
        }
        case.destination.write(name, intact);
    }
    assert_eq!(case.latest().unwrap(), values(&["c"]));
}

#[test]
fn an_object_under_another_name_is_damaged() {
    let (case, _) = with_three_segments();
    let segments = case.destination.names("log");
    case.destination.write(&segments[1], case.destination.read(&segments[0]));
    assert_refused(case.latest(), &segments[1]);
}

#[test]
fn a_missing_segment_is_named_and_the_moments_before_it_stay() {
    let (case, times) = with_three_segments();
    let segment = &case.destination.names("log")[1];
    case.destination.remove(segment);
    let named = format!("the object {}-* is missing", &segment[..37]);
    assert_refused(case.latest(), &named);
    assert_refused(case.at(times[2]), &named);
    assert!(case.list().problems[0].contains(&named));
    assert_eq!(case.at(times[0]).unwrap(), values(&["a"]));
}

#[test]
fn a_missing_chunk_is_named() {
    let (case, _) = with_three_segments();
    let chunk = &case.destination.names("chunk")[0];
    case.destination.remove(chunk);
    assert_refused(case.latest(), chunk);
    assert!(case.list().problems[0].contains(chunk));
}

#[test]
fn the_archiver_notices_missing_objects_and_makes_the_present_restorable_again() {
    for prefix in ["chunk", "checkpoint", "log", "timeline", "archive", ""] {
        let (mut case, _) = with_three_segments();
        // The log then ends in the mark of its closing.
        case.close();
        case.open().unwrap();
        case.catch_up().unwrap();
        assert_eq!(case.archiver().status().backlog_bytes, 0);

        for name in case.destination.names(prefix) {
            case.destination.remove(&name);
        }
        case.pass(3_600_000);
        case.catch_up().unwrap();
        assert_eq!(case.latest().unwrap(), values(&["c"]), "{prefix}");
    }
}
