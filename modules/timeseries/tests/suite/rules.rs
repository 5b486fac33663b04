//! When a rule holds, and what it reads.

use ferrokit_module::Refusal;
use ferrokit_module::env::UnixMillis;
use ferrokit_module::host::block_on;
use ferrokit_module::store::{ClientId, KeyspaceId, Tally};
use ferrokit_timeseries::{self as series, Aggregator, Buckets, Change, Options, Write, any_key};

use crate::case::{Case, sample};

fn tens() -> Buckets {
    Buckets::new(10, 0).unwrap()
}

/// `raw` has an open bucket whose sum of 3 would go to `sums`.
fn with_rule() -> Case {
    let case = Case::in_memory();
    case.create("raw", &Options::NONE);
    case.create("sums", &Options::NONE);
    case.create_rule("raw", "sums", Aggregator::Sum, tens()).unwrap();
    case.add("raw", 1, 1.0);
    case.add("raw", 2, 2.0);
    case
}

fn rename(case: &Case, from: &str, to: &str) {
    case.run(async |db| db.rename(from.as_bytes(), to.as_bytes(), false).await).unwrap();
}

fn copy(case: &Case, from: &str, to: &str) {
    let to = (KeyspaceId(0), to.as_bytes());
    case.run(async |db| db.copy(from.as_bytes(), to, true).await).unwrap();
}

#[test]
fn a_rule_never_writes_into_what_has_taken_the_place_of_its_destination() {
    let removals: [fn(&Case); 4] = [
        |case| _ = case.run(async |db| db.delete(&[b"sums"]).await).unwrap(),
        |case| {
            let at = UnixMillis(case.store.now().0 + 5);
            case.run(async |db| db.expire(b"sums", at, Default::default()).await).unwrap();
            case.machine.clock().advance(std::time::Duration::from_secs(1));
        },
        |case| {
            copy(case, "sums", "copy");
            rename(case, "copy", "sums");
        },
        |case| {
            case.create("other raw", &Options::NONE);
            case.create("other sums", &Options::NONE);
            case.create_rule("other raw", "other sums", Aggregator::Sum, tens()).unwrap();
            rename(case, "other sums", "sums");
            case.run(async |db| db.delete(&[b"other raw"]).await).unwrap();
        },
    ];
    for (index, remove) in removals.into_iter().enumerate() {
        let case = with_rule();
        remove(&case);
        _ = case.run(async |db| series::create(db, b"sums", &Options::NONE).await);
        assert_eq!(case.info("raw").rules, [], "{index}");
        case.add("raw", 10, 5.0);
        assert_eq!(case.samples("sums"), [], "{index}");
        case.create_rule("raw", "sums", Aggregator::Max, tens()).unwrap();
        case.add("raw", 11, 4.0);
        case.add("raw", 20, 0.0);
        assert_eq!(case.samples("sums"), [(10, 4.0)], "the sample at 10 is older than the rule");
    }
}

#[test]
fn a_destination_of_another_type_ends_the_rule_and_stays() {
    let case = with_rule();
    case.run(async |db| db.delete(&[b"sums"]).await).unwrap();
    case.run(async |db| db.hash_set(b"sums", &[(b"a", b"b")]).await).unwrap();
    case.add("raw", 10, 5.0);
    assert_eq!(case.run(async |db| db.hash_len(b"sums").await).unwrap(), 1);
}

#[test]
fn a_double_of_the_source_has_no_rules() {
    let doubles: [fn(&Case); 2] = [
        |case| copy(case, "raw", "double"),
        |case| _ = case.restore("double", &case.dump("raw")).unwrap(),
    ];
    for make_double in doubles {
        let case = with_rule();
        make_double(&case);
        rename(&case, "double", "renamed");
        assert_eq!(case.info("renamed").rules, []);
        case.add("renamed", 10, 5.0);
        assert_eq!(case.samples("sums"), []);
        assert_eq!(case.info("sums").source.unwrap(), b"raw");
    }
}

#[test]
fn a_rule_follows_both_of_its_series_to_their_new_keys() {
    let case = with_rule();
    rename(&case, "raw", "source");
    rename(&case, "sums", "raw");
    case.create("sums", &Options::NONE);
    assert_eq!(case.info("raw").source.unwrap(), b"source");
    case.add("source", 10, 5.0);
    assert_eq!(case.samples("raw"), [(0, 3.0)]);
    assert_eq!(case.samples("sums"), []);
}

#[test]
fn a_rename_ends_the_rule_of_the_series_that_it_replaces() {
    let case = with_rule();
    case.create("counts", &Options::NONE);
    case.create_rule("raw", "counts", Aggregator::Count, tens()).unwrap();
    case.add("raw", 3, 7.0);
    rename(&case, "counts", "sums");
    rename(&case, "sums", "last");
    case.add("raw", 10, 5.0);
    assert_eq!(case.samples("last"), [(0, 1.0)]);
    assert_eq!(case.info("raw").rules.len(), 1);

    rename(&case, "raw", "last");
    assert_eq!(case.info("last").rules, []);
    case.add("last", 20, 6.0);
    assert_eq!(case.samples("last").len(), 5);
}

#[test]
fn no_bucket_is_lost_while_the_destination_is_renamed() {
    let case = with_rule();
    let store = &case.store;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut tally = Tally::default();
            let mut db = store.db(KeyspaceId(0), ClientId(1), &mut tally);
            for _ in 0..100 {
                block_on(db.rename(b"sums", b"away", false)).unwrap();
                block_on(db.rename(b"away", b"sums", false)).unwrap();
            }
        });
        let mut tally = Tally::default();
        let mut db = store.db(KeyspaceId(0), ClientId(2), &mut tally);
        for bucket in 1..=200 {
            let write = Write { key: b"raw", change: sample(10 * bucket, 1.0), if_absent: None };
            block_on(series::apply(&mut db, write, &any_key)).unwrap();
        }
    });
    assert_eq!(case.samples("sums").len(), 200);
}

#[test]
fn a_rule_holds_where_both_keys_are_restored_under_their_names() {
    let old = with_rule();
    let new = Case::in_memory();
    for key in ["sums", "raw"] {
        new.restore(key, &old.dump(key)).unwrap();
    }
    new.add("raw", 10, 5.0);
    assert_eq!(new.samples("sums"), [(0, 3.0)]);
}

#[test]
fn rules_form_no_chains_and_share_no_destination() {
    let case = with_rule();
    case.create("third", &Options::NONE);
    for (source, destination, why) in [
        ("raw", "raw", "different"),
        ("raw", "sums", "already has a src rule"),
        ("third", "sums", "already has a src rule"),
        ("sums", "third", "already has a source rule"),
        ("third", "raw", "already has a dst rule"),
        ("raw", "absent", "does not exist"),
    ] {
        let refusal = case.create_rule(source, destination, Aggregator::Sum, tens()).unwrap_err();
        assert!(refusal.to_string().contains(why), "{source} {destination}: {refusal}");
    }
    case.run(async |db| series::delete_rule(db, b"raw", b"sums").await).unwrap();
    assert!(case.run(async |db| series::delete_rule(db, b"raw", b"sums").await).is_err());
    case.create_rule("sums", "raw", Aggregator::Sum, tens()).unwrap();
}

#[test]
fn a_bucket_may_be_longer_than_the_retention_of_its_source() {
    let case = Case::in_memory();
    case.create("raw", &Options { retention: Some(20), chunk_size: Some(48), ..Options::NONE });
    case.create("sums", &Options::NONE);
    case.create_rule("raw", "sums", Aggregator::Sum, Buckets::new(1000, 0).unwrap()).unwrap();
    (0..500).for_each(|half| case.add("raw", 2 * half, 1.0));
    case.add("raw", 995, 0.5);
    case.add("raw", 998, 2.0);
    assert!(case.change("raw", Change::Delete { from: 990, to: 999 }).is_err());
    case.add("raw", 1000, 0.0);
    assert_eq!(case.samples("sums"), [(0, 501.5)]);
}

#[test]
fn a_sample_whose_destination_is_refused_is_not_added() {
    let case = with_rule();
    let refuse = |_: &[u8], _: &[u8]| Err(Refusal::text("ERR not there"));
    let writes = [3, 10].map(|at| Write { key: b"raw", change: sample(at, 4.0), if_absent: None });
    let results = case.run(async |db| series::apply_all(db, &writes, &refuse).await).unwrap();
    assert!(results[0].is_ok() && results[1].is_err());
    assert_eq!(case.samples("raw"), [(1, 1.0), (2, 2.0), (3, 4.0)]);
    assert_eq!(case.samples("sums"), []);
}

#[test]
fn writers_side_by_side_lose_no_sample_and_no_bucket() {
    const WRITERS: u64 = 3;
    const EACH: u64 = 300;
    let case = with_rule();
    let store = &case.store;
    std::thread::scope(|scope| {
        for writer in 0..WRITERS {
            scope.spawn(move || {
                let mut tally = Tally::default();
                let mut db = store.db(KeyspaceId(0), ClientId(writer), &mut tally);
                for at in (0..EACH).map(|step| 10 + WRITERS * step + writer) {
                    let write = Write { key: b"raw", change: sample(at, 1.0), if_absent: None };
                    match writer {
                        0 => _ = block_on(series::apply_all(&mut db, &[write], &any_key)).unwrap(),
                        _ => _ = block_on(series::apply(&mut db, write, &any_key)).unwrap(),
                    }
                }
            });
        }
    });
    let expected = Vec::from_iter((1..WRITERS * EACH / 10).map(|bucket| (10 * bucket, 10.0)));
    assert_eq!(case.samples("sums")[1..], expected);
    assert_eq!(case.info("raw").samples, 2 + WRITERS * EACH);
}
