//! What is deleted, and what is not uploaded twice.

use std::time::Duration;

use ferrokit_engine::UnixMillis;

use crate::support::{Case, HYBRIDLOG, LSM, assert_refused, values};

const MINUTE_MS: u64 = 60_000;

fn short_lived(url: &str) -> Case {
    let mut case = Case::new(url, 1);
    case.options.checkpoint_interval = Duration::from_millis(5 * MINUTE_MS);
    case.options.retention = Duration::from_millis(12 * MINUTE_MS);
    case.open().unwrap();
    case.catch_up().unwrap();
    case
}

#[test]
fn the_archive_levels_off_and_keeps_every_moment_of_the_retention() {
    for url in [LSM, HYBRIDLOG] {
        let mut case = short_lived(url);
        case.destination.write("notes.txt", b"not the archiver's".to_vec());
        let mut times = Vec::new();
        let mut objects = Vec::new();
        for minute in 0..90 {
            case.pass(MINUTE_MS);
            times.push(case.set(0, &minute.to_string()));
            if minute % 7 == 0 {
                case.close();
                case.open().unwrap();
            }
            case.catch_up().unwrap();
            objects.push(case.destination.names("").len());
        }
        let most = |minutes: &[usize]| *minutes.iter().max().unwrap();
        assert!(most(&objects[60..]) <= most(&objects[..45]) + 4, "{objects:?}");
        assert_eq!(case.destination.names("notes").len(), 1);
        let horizon = UnixMillis(case.now().0 - 12 * MINUTE_MS);
        assert!(case.archiver().status().oldest.unwrap() <= horizon);
        case.at(horizon).unwrap();
        for (minute, time) in times.iter().enumerate().filter(|(_, time)| **time >= horizon) {
            assert_eq!(case.at(*time).unwrap(), values(&[&minute.to_string()]));
        }
        assert_refused(case.at(times[65]), "cannot be restored");
    }
}

#[test]
fn an_idle_store_stays_restorable_without_growing() {
    let case = short_lived(LSM);
    case.set(0, "a");
    let mut objects = Vec::new();
    for _ in 0..60 {
        case.pass(MINUTE_MS);
        case.catch_up().unwrap();
        objects.push(case.destination.names(""));
    }
    assert_eq!(objects[59].len(), objects[30].len());
    assert_eq!(case.destination.names("checkpoint").len(), 1);
    assert_eq!(case.at(case.now()).unwrap(), values(&["a"]));
}

#[test]
fn a_checkpoint_shares_the_chunks_of_unchanged_files() {
    let case = short_lived(LSM);
    let large: String =
        (0..2000_u64).map(|it| format!("{:x}", it.wrapping_mul(0x9e37_79b9_7f4a_7c15))).collect();
    let checkpoint = || {
        case.pass(5 * MINUTE_MS);
        case.catch_up().unwrap();
    };
    case.set(0, &large);
    checkpoint();
    let is_large = |name: &String| case.destination.read(name).len() > 10_000;
    let table = case.destination.names("chunk").into_iter().find(is_large).unwrap();
    // A second upload would undo this.
    let stored = case.destination.read(&table);
    case.destination.write(&table, Vec::new());
    case.set(1, "small");
    checkpoint();
    assert_eq!(case.list().checkpoints.len(), 3);
    assert!(!case.destination.names("chunk").iter().any(is_large));
    case.destination.write(&table, stored);
    assert_eq!(case.latest().unwrap(), values(&[&large, "small"]));
}

#[test]
fn the_retention_makes_room_in_a_full_destination() {
    let case = short_lived(LSM);
    for minute in 0..11 {
        case.pass(MINUTE_MS);
        case.set(0, &minute.to_string());
        case.catch_up().unwrap();
    }
    case.destination.0.set_capacity_bytes(case.destination.0.used_bytes());
    case.set(0, "waiting");
    assert_refused(case.catch_up(), "archive/log-");
    case.pass(20 * MINUTE_MS);
    assert!((0..3).any(|_| case.catch_up().is_ok()));
    assert_eq!(case.latest().unwrap(), values(&["waiting"]));
}
