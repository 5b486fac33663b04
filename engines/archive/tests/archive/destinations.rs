//! Destinations that fail, are full, or are another store's; encryption; what cannot be archived.

use ferrokit_archive::{Archive, ArchiveOptions, Archiver};
use ferrokit_engine::{EngineUrl, ErrorKind};
use ferrokit_storage::replace_file;
use ferrokit_storage::sim::SimMachine;

use crate::support::{Case, HYBRIDLOG, LSM, assert_refused, values};

#[test]
fn an_outage_is_reported_and_leaves_no_gap_even_across_a_restart() {
    for url in [LSM, HYBRIDLOG] {
        let mut case = Case::archived(url);
        case.destination.go_down();
        let early = case.set(0, "early");
        for _ in 0..200 {
            case.set(1, &"x".repeat(500));
        }
        case.pass(5000);
        assert_eq!(case.catch_up().unwrap_err().kind(), ErrorKind::Io);
        let status = case.archiver().status();
        assert!(status.error.is_some() && status.failures > 0, "{status:?}");
        assert!(status.lag.as_secs() >= 7 && status.backlog_bytes > 100_000, "{status:?}");
        case.close();
        case.open().unwrap();
        case.set(1, "late");
        case.destination.come_back();
        case.catch_up().unwrap();
        let status = case.archiver().status();
        assert!(status.error.is_none() && status.lag.is_zero() && status.gaps == 0, "{status:?}");
        assert_eq!(case.at(early).unwrap(), values(&["early"]));
        assert_eq!(case.latest().unwrap(), values(&["early", "late"]));
    }
}

#[test]
fn a_full_destination_does_not_fill_the_store_s_disk() {
    for url in [LSM, HYBRIDLOG] {
        let mut case = Case::new(url, 1);
        case.options.backlog_bytes = 64 << 10;
        case.open().unwrap();
        case.catch_up().unwrap();
        case.destination.0.set_capacity_bytes(case.destination.0.used_bytes());
        let mut in_the_gap = case.now();
        for _ in 0..20 {
            for _ in 0..100 {
                in_the_gap = case.set(0, &"x".repeat(500));
            }
            assert_eq!(case.catch_up().unwrap_err().kind(), ErrorKind::OutOfSpace);
            case.host().settle();
        }
        let segments = case.engine().stats().get("log_segments").unwrap();
        assert!(segments < 30, "{segments} segments of 8 KiB after a megabyte");
        case.destination.0.set_capacity_bytes(1 << 30);
        case.set(0, "after");
        case.catch_up().unwrap();
        assert_eq!(case.archiver().status().gaps, 1);
        assert_eq!(case.latest().unwrap(), values(&["after"]));
        assert_refused(case.at(in_the_gap), ", and from ");
    }
}

#[test]
fn the_archive_of_another_store_is_refused_and_that_of_an_ancestor_is_not() {
    let mut case = Case::archived(LSM);
    case.set(0, "a");
    case.host().wait(case.engine().as_checkpoint().unwrap().checkpoint("copy")).unwrap();
    case.close();
    let before = case.destination.names("");
    case.url = case.url.clone().with_path("other").unwrap();
    assert_refused(case.open(), "belongs to another store");
    assert_eq!(case.destination.names(""), before);
    case.url = case.url.clone().with_path("copy").unwrap();
    case.open().unwrap();
    case.catch_up().unwrap();
    assert_eq!(case.latest().unwrap(), values(&["a"]));
}

#[test]
fn an_archive_with_a_key_has_no_plain_text() {
    const SECRET: &str = "a secret value";
    for has_key in [false, true] {
        let mut case = Case::new(LSM, 1);
        let host = case.host();
        for (name, byte) in [("key", 1), ("other", 2)] {
            host.wait(replace_file(&*host.fs, ".", name, vec![byte; 32])).unwrap();
        }
        if has_key {
            case.archive = case.archive.clone().with_key_file("key");
        }
        case.open().unwrap();
        case.set(0, SECRET);
        case.catch_up().unwrap();
        for kind in ["chunk", "log"] {
            let mut objects =
                case.destination.names(kind).into_iter().map(|it| case.destination.read(&it));
            let is_plain =
                objects.any(|it| it.windows(SECRET.len()).any(|it| it == SECRET.as_bytes()));
            assert_eq!(is_plain, !has_key, "{kind}");
        }
        assert_eq!(case.latest().unwrap(), values(&[SECRET]));
        let with_other = case.destination.archive().with_key_file("other").list(&host);
        assert_refused(with_other, if has_key { "another key" } else { "the archive has none" });
        if has_key {
            assert_refused(case.destination.archive().list(&host), "no key is given");
        }
    }
}

#[test]
fn what_cannot_be_archived_is_refused() {
    let host = SimMachine::new(1).host();
    for (url, location, why) in [
        ("logmap:data", "archive", "logmap cannot be archived"),
        ("dash:data", "archive", "dash cannot be archived"),
        ("memory:", "archive", "memory cannot be archived"),
        ("hybridlog:", "archive", "without a directory"),
        ("lsm:data?read_only=true", "archive", "read-only"),
        ("hybridlog:data?object=cold&object_key=key", "archive", "needs a key file"),
        ("lsm:data", "data/archive", "outside the directory"),
        ("lsm:data", "", "a directory or a URL"),
    ] {
        let url = EngineUrl::parse(url).unwrap();
        assert_refused(
            Archiver::check(&host, &url, &Archive::at(location), &ArchiveOptions::default()),
            why,
        );
    }
    assert_refused(Archive::at("nowhere").list(&host), "there is no archive here");
    assert!(!host.fs.exists("nowhere").unwrap());
}
