//! The index finds what a look at every key finds.

use std::time::Duration;

use ferrokit_module::env::UnixMillis;
use ferrokit_module::store::{KeySet, KeyspaceId};
use ferrokit_module::types::ValueType;
use ferrokit_module::{Db, Result};
use ferrokit_storage::sim::SimMachine;
use ferrokit_timeseries::{self as series, Filter, Labels, Options, TimeSeries};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::case::{Case, HYBRIDLOG, LSM, seeds};

const KEYS: u8 = 12;

fn labelled(pairs: &[(&str, &str)]) -> Options {
    Options { labels: Some(Labels::new(pairs.iter().copied()).unwrap()), ..Options::NONE }
}

/// Many of these are refused, because a key is absent or is there.
async fn change_keys(db: &mut Db<'_>, random: &mut SmallRng) -> Result<()> {
    let key = [random.random_range(0..KEYS)];
    let other = [random.random_range(0..KEYS)];
    let [a, b] = [(); 2].map(|()| random.random_range(0..3).to_string());
    let options = labelled(&[("a", a.as_str()), ("b", b.as_str())][..random.random_range(0..=2)]);
    let soon = UnixMillis(db.now().0 + 20);
    let mut db = db.at(KeyspaceId(random.random_range(0..2)));
    let db = &mut db;
    let elsewhere = KeyspaceId(1 - db.keyspace().0);
    match random.random_range(0..50) {
        0..20 => series::create(db, &key, &options).await,
        20..27 => series::alter(db, &key, &options).await,
        27..31 => db.rename(&key, &other, false).await.map(drop),
        31..35 => db.copy(&key, (elsewhere, &other), true).await.map(drop),
        35..39 => db.move_to(&key, elsewhere).await.map(drop),
        39..42 => db.delete(&[&key]).await.map(drop),
        42 => db.hash_set(&key, &[(b"a", b"1")]).await.map(drop),
        43 => match db.dump(&key).await? {
            Some(payload) => db.restore(&other, &payload, &Default::default()).await.map(drop),
            None => Ok(()),
        },
        44..47 => db.expire(&key, soon, Default::default()).await.map(drop),
        47..49 => db.swap(KeyspaceId(0), KeyspaceId(1)).await,
        _ => db.flush().await,
    }
}

async fn compare(db: &mut Db<'_>, random: &mut SmallRng) {
    let filters: [&[&str]; 4] = [&["a=1"], &["a=(0,2)", "b="], &["b=0", "a!=0"], &["a=2", "b!="]];
    let filter =
        filters.get(random.random_range(0..5)).map_or(Ok(Filter::ALL), |it| Filter::parse(*it));
    let filter = filter.unwrap();
    let mut expected = Vec::new();
    for key in 0..KEYS {
        if series::info(db, &[key]).await.is_ok_and(|info| filter.matches(&info.labels)) {
            expected.push(vec![key]);
        }
    }
    let found = series::find(db, &filter).await.unwrap();
    assert_eq!(Vec::from_iter(found.into_iter().map(|it| it.key)), expected, "{filter:?}");
}

#[test]
fn queries_follow_every_change_of_keys_also_inside_transactions() {
    const URLS: [&str; 4] = ["memory:", HYBRIDLOG, LSM, "memory:?data_limit=16MiB"];
    for seed in seeds(4) {
        let case = Case::open(URLS[(seed % 4) as usize], SimMachine::new(seed));
        let random = &mut SmallRng::seed_from_u64(seed);
        for _ in 0..200 {
            case.machine.clock().advance(Duration::from_millis(7));
            let step = async |db: &mut Db<'_>| {
                if random.random_ratio(1, 4) {
                    let mut scope = db.begin(KeySet::all()).await;
                    for _ in 0..3 {
                        _ = change_keys(&mut db.within(&mut scope), random).await;
                        compare(&mut db.within(&mut scope), random).await;
                    }
                    if random.random() {
                        db.commit(scope).await?;
                    }
                }
                _ = change_keys(db, random).await;
                compare(db, random).await;
                Ok(())
            };
            case.run(step).unwrap();
        }
    }
}

#[test]
fn series_that_expire_unseen_do_not_pile_up() {
    let case = Case::in_memory();
    let figures = || series::module().report.unwrap()(&case.store).into_iter().map(|it| it.1);
    let nothing = Filter::parse(["no=match"]).unwrap();
    for round in 0..50 {
        let at = UnixMillis(case.store.now().0 + 500);
        for number in 0..20 {
            let key = format!("{round}:{number}");
            case.create(&key, &labelled(&[("name", &key)]));
            case.run(async |db| db.expire(key.as_bytes(), at, Default::default()).await).unwrap();
        }
        case.run(async |db| series::find(db, &nothing).await).unwrap();
        assert!((20..=60).contains(&figures().next().unwrap()), "round {round}");
        case.machine.clock().advance(Duration::from_secs(1));
    }
    for _ in 0..2 {
        assert_eq!(case.run(async |db| series::find(db, &Filter::ALL).await).unwrap(), []);
    }
    assert_eq!(Vec::from_iter(figures()), [0, 0]);
}

#[test]
fn a_follower_of_the_type_hears_of_no_other_write_and_of_no_plain_sample() {
    let case = Case::in_memory();
    let follower = case.store.follow_type(KeyspaceId(0), TimeSeries::NAME).unwrap();
    case.create("series", &Options::NONE);
    (1..=2).for_each(|at| case.add("series", at, 1.0));
    assert_eq!(follower.take(9), [Box::from(&b"series"[..])]);
    case.add("series", 3, 1.0);
    case.run(async |db| db.hash_set(b"hash", &[(b"a", b"1")]).await).unwrap();
    case.run(async |db| db.copy(b"hash", (KeyspaceId(0), b"copy"), false).await).unwrap();
    assert!(follower.is_idle());
    case.run(async |db| db.delete(&[b"series"]).await).unwrap();
    assert_eq!(follower.pending(), 1);
}
