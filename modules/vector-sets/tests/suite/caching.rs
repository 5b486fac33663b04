//! What commands read and log, and how well they find.

use std::collections::BTreeSet;
use std::ops::{Bound, ControlFlow};

use ferrokit_storage::sim::SimMachine;
use ferrokit_vector_sets::{self as sets, AddOptions, Filter, SearchOptions};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use crate::{Case, KEY, random_vector, sparse};

const MISSES: &str = "vset_cache_misses";

fn filled(case: Case, count: usize, dimensions: usize) -> (Case, SmallRng) {
    let mut random = SmallRng::seed_from_u64(1);
    for number in 0..count {
        let text = format!(r#"{{"group":{}}}"#, number % 50);
        let options = AddOptions { attributes: Some(text.as_bytes()), ..sparse() };
        case.add(number, &random_vector(&mut random, dimensions), options);
    }
    (case, random)
}

#[test]
fn a_walk_reads_what_it_meets_and_only_once_and_finds_the_nearest() {
    let (case, mut random) = filled(Case::in_memory(), 1500, 4);
    assert_eq!(case.figure(MISSES), 0);
    let narrow = SearchOptions { width: 10, ..SearchOptions::default() };
    let probe = random_vector(&mut random, 4);
    let onlooker = case.onlooker();
    assert_eq!(onlooker.similar(&probe, narrow), case.similar(&probe, narrow));
    let cold = onlooker.figure(MISSES);
    assert!((10..200).contains(&cold), "{cold}");
    onlooker.similar(&probe, narrow);
    assert_eq!(onlooker.figure(MISSES), cold);

    // The journal lets it keep all nodes but those that the writes have changed.
    let exact = SearchOptions { exact: true, ..narrow };
    onlooker.similar(&probe, exact);
    (0..5).for_each(|number| case.add(number, &random_vector(&mut random, 4), sparse()));
    assert_eq!(onlooker.similar(&probe, exact), case.similar(&probe, exact));
    assert!((1505..1650).contains(&onlooker.figure(MISSES)), "{}", onlooker.figure(MISSES));

    let filter = Filter::parse(".group == 7").unwrap();
    let usual = SearchOptions { width: 30, ..narrow };
    let filtered = SearchOptions { filter: Some(&filter), count: 5, ..usual };
    let ranged = SearchOptions { epsilon: Some(0.05), count: usize::MAX, ..narrow };
    for options in [usual, filtered, ranged] {
        let mut found = 0;
        let mut wanted = 0;
        for _ in 0..10 {
            let probe = random_vector(&mut random, 4);
            let truth = case.similar(&probe, SearchOptions { exact: true, ..options });
            found += case.similar(&probe, options).iter().filter(|it| truth.contains(it)).count();
            wanted += truth.len();
        }
        assert!(wanted >= 50 && found * 100 >= wanted * 95, "{found} of {wanted}: {options:?}");
    }
}

#[test]
fn a_set_may_be_larger_than_the_cache() {
    const LIMIT: usize = 200 << 10;

    let case = Case::in_memory();
    case.limit_cache(LIMIT);
    let (case, mut random) = filled(case, 300, 1500);
    assert!(case.figure(MISSES) > 0);
    let unlimited = case.onlooker();
    for exact in [false, true] {
        let options = SearchOptions { exact, ..SearchOptions::default() };
        let probe = random_vector(&mut random, 1500);
        assert_eq!(case.similar(&probe, options), unlimited.similar(&probe, options));
        assert!(case.figure("vset_cache_bytes") <= LIMIT as u64);
    }
    assert!(unlimited.figure("vset_cache_bytes") > 2 * LIMIT as u64);
}

#[test]
fn replacing_elements_logs_little_and_takes_no_further_space() {
    let case = Case::open("hybridlog:/data", &SimMachine::new(1));
    let (case, mut random) = filled(case, 300, 8);
    let size = || case.run(async |db| db.value_size(KEY).await).unwrap().unwrap();
    let position = || case.store.version().unwrap().position;
    let size_before = size();
    let position_before = position();
    for number in 0..300 {
        let name = number.to_string();
        assert!(case.run(async |db| sets::remove(db, KEY, name.as_bytes()).await).unwrap());
        case.add(300 + number, &random_vector(&mut random, 8), sparse());
    }
    let logged = (position() - position_before) / 600;
    assert!((100..1200).contains(&logged), "{logged}");
    assert!(size() < size_before * 11 / 10, "{size_before}, {}", size());
}

#[test]
fn names_are_ranged_and_sampled() {
    let (case, _) = filled(Case::in_memory(), 10, 2);
    type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);
    let collect = |bounds: Option<Bounds<'_>>, count: i64| {
        let mut names = Vec::new();
        let mut keep = |name: &[u8]| {
            names.extend_from_slice(name);
            if names.len() < 100 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        let visit = async |db: &mut ferrokit_module::Db<'_>| match bounds {
            Some(bounds) => sets::range(db, KEY, bounds, count as usize, &mut keep).await,
            None => sets::random(db, KEY, count, &mut keep).await,
        };
        case.run(visit).unwrap();
        names
    };
    assert_eq!(collect(Some((Bound::Excluded(b"2"), Bound::Included(b"5"))), 9), b"345");
    assert_eq!(collect(Some((Bound::Included(b"2"), Bound::Excluded(b"5"))), 2), b"23");
    assert_eq!(collect(Some((Bound::Included(b"5"), Bound::Included(b"2"))), 9), b"");
    for (count, len) in [(0, 0), (9, 9), (11, 10)] {
        assert_eq!(BTreeSet::from_iter(collect(None, count)).len(), len);
    }
    assert_eq!(collect(None, -30).len(), 30);
    assert_eq!(BTreeSet::from_iter(collect(None, i64::MIN)).len(), 10);
}
