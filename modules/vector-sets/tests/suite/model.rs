//! Random commands, transactions and crashes, beside plain maps.
//!
//! `FERROKIT_SOAK` runs them longer, and `FERROKIT_SEED` repeats a run.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, ControlFlow};

use ferrokit_module::Db;
use ferrokit_module::builtin::RestoreOptions;
use ferrokit_module::store::{ClientId, KeySet, Tally, Transaction};
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_vector_sets::{self as sets, AddOptions, Filter, Match, Probe, SearchOptions};
use ferrokit_vectors::{Codec, Element, Metric, Quantization};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::{Case, DATABASE, KEY, random_vector, sparse};

const DIMENSIONS: usize = 5;
const NAMES: usize = 160;
const OTHER_KEY: &[u8] = b"other";

/// The vector and the attributes of each name.
#[derive(Clone, Default)]
struct Model(BTreeMap<Vec<u8>, (Vec<f32>, Vec<u8>)>);

impl Model {
    async fn write(&mut self, db: &mut Db<'_>, random: &mut SmallRng) {
        let name = random.random_range(0..NAMES).to_string().into_bytes();
        let exists = self.0.contains_key(&name);
        let text = match random.random_range(0..8) {
            0 => String::new(),
            1 => format!(r#"{{"long":"{}","n":0}}"#, "x".repeat(600)),
            number => format!(r#"{{"n":{}}}"#, number % 2),
        };
        let text = text.into_bytes();
        match random.random_range(0..10) {
            0..2 => {
                assert_eq!(sets::remove(db, KEY, &name).await.unwrap(), exists);
                self.0.remove(&name);
            }
            2 => {
                assert_eq!(sets::set_attributes(db, KEY, &name, &text).await.unwrap(), exists);
                self.0.entry(name).and_modify(|element| element.1 = text);
            }
            kind => {
                let vector = random_vector(random, DIMENSIONS);
                let attributes = (kind > 4).then_some(&text[..]);
                let options = AddOptions { attributes, ..sparse() };
                assert_eq!(sets::add(db, KEY, &name, &vector, options).await.unwrap(), !exists);
                let element = self.0.entry(name).or_default();
                element.0 = vector;
                attributes.into_iter().for_each(|text| text.clone_into(&mut element.1));
            }
        }
    }

    /// All elements, the best first.
    fn ranking(&self, probe: &[f32]) -> Vec<Match> {
        let codec = Codec::new(DIMENSIONS, Element::F32, Metric::Cosine, Quantization::Q8).unwrap();
        let encode = |vector: &[f32]| {
            codec.encode_numbers(&Vec::from_iter(vector.iter().copied().map(f64::from))).unwrap()
        };
        let probe = encode(probe);
        let mut all = Vec::from_iter(self.0.iter().map(|(name, (vector, text))| Match {
            name: name.clone(),
            score: 1.0 - f64::from(codec.distance(&probe, &encode(vector))) / 2.0,
            attributes: Some(text.clone()).filter(|text| !text.is_empty()),
        }));
        all.sort_by(|a, b| b.score.total_cmp(&a.score));
        all
    }

    /// Compares what goes through the cache.
    async fn compare_searches(&self, db: &mut Db<'_>, random: &mut SmallRng) {
        let probe = random_vector(random, DIMENSIONS);
        let filter = Filter::parse(".n == 0").unwrap();
        let filter = random.random_bool(0.3).then_some(&filter);
        let mut expected = self.ranking(&probe);
        let passes = |text: &[u8]| text.ends_with(br#""n":0}"#);
        expected.retain(|it| filter.is_none() || it.attributes.as_deref().is_some_and(passes));

        let all =
            SearchOptions { count: NAMES, filter, with_attributes: true, ..Default::default() };
        let mut search = async |options| {
            sets::similar(db, KEY, Probe::Vector(&probe), options)
                .await
                .unwrap()
                .unwrap_or_default()
        };
        let mut found = search(SearchOptions { exact: true, ..all }).await;
        found.sort_by(|a, b| b.score.total_cmp(&a.score).then(a.name.cmp(&b.name)));
        assert_eq!(found, expected);
        let walked = search(SearchOptions { count: 5, width: 10, ..all }).await;
        assert_eq!(walked.len(), expected.len().min(5));
        assert!(walked.iter().all(|it| expected.contains(it)));
    }

    async fn compare_all(&self, db: &mut Db<'_>) {
        let mut names = Vec::new();
        let mut keep = |name: &[u8]| {
            names.push(name.to_vec());
            ControlFlow::Continue(())
        };
        let all = (Bound::Unbounded, Bound::Unbounded);
        sets::range(db, KEY, all, usize::MAX, &mut keep).await.unwrap();
        assert!(names.iter().eq(self.0.keys()));
        let attributed = self.0.values().filter(|element| !element.1.is_empty()).count();
        assert_eq!(sets::info(db, KEY).await.unwrap().map_or(0, |it| it.attributed), attributed);

        let mut links = BTreeSet::new();
        for name in &names {
            let levels = sets::links(db, KEY, name).await.unwrap().unwrap();
            for (level, list) in levels.into_iter().rev().enumerate() {
                links.extend(list.into_iter().map(|other| (level, name.clone(), other.name)));
            }
        }
        for (level, a, b) in &links {
            assert!(a != b && links.contains(&(*level, b.clone(), a.clone())));
        }
    }
}

/// Writes in a transaction, while others read beside it, and commits half of the time.
async fn transaction(db: &mut Db<'_>, model: &mut Model, random: &mut SmallRng) {
    let store = db.store();
    let mut tally = Tally::default();
    let mut transaction = Transaction::begin(store, KeySet::of([(DATABASE, KEY)])).await;
    let mut inner = model.clone();
    let mut inside = store.db(DATABASE, ClientId(1), &mut tally).inside(transaction.overlay());
    for _ in 0..random.random_range(1..6) {
        inner.write(&mut inside, random).await;
    }
    model.compare_searches(db, random).await;
    inner.compare_searches(&mut inside, random).await;
    if random.random() {
        transaction.commit(ClientId(1), db.tally()).await.unwrap();
        *model = inner;
    }
}

/// Replaces the set by a copy, while the original goes its own way.
async fn fork(db: &mut Db<'_>, model: &Model, random: &mut SmallRng) {
    let Some(payload) = db.dump(KEY).await.unwrap() else { return };
    if random.random() {
        assert!(db.restore(OTHER_KEY, &payload, &RestoreOptions::default()).await.unwrap());
    } else {
        assert!(db.copy(KEY, (DATABASE, OTHER_KEY), false).await.unwrap());
    }
    model.clone().write(db, random).await;
    db.rename(OTHER_KEY, KEY, false).await.unwrap();
}

fn check(url: &str, cache_bytes: usize) {
    let seed = ferrokit_testing::seed();
    let steps = if ferrokit_testing::is_soak() { 20_000 } else { 400 };
    let random = &mut SmallRng::seed_from_u64(seed);
    let mut machine = SimMachine::new(seed);
    let mut case = Case::open(url, &machine);
    let mut onlooker = case.onlooker();
    let mut model = Model::default();
    for _ in 0..steps {
        case.limit_cache(cache_bytes);
        let kind = random.random_range(0..100);
        if kind == 0 && url.contains("/data") {
            machine = machine.crash(CrashMode::Random(random.random()));
            case = Case::open(url, &machine);
            onlooker = case.onlooker();
        }
        let reader = if (90..).contains(&kind) { &onlooker } else { &case };
        let step = async |db: &mut Db<'_>| {
            match kind {
                0 | 1 | 90 => model.compare_all(db).await,
                2 => fork(db, &model, random).await,
                3..10 => transaction(db, &mut model, random).await,
                10..16 | 91.. => model.compare_searches(db, random).await,
                _ => model.write(db, random).await,
            }
            Ok(())
        };
        reader.run(step).unwrap();
    }
    let empty = async |db: &mut Db<'_>| {
        model.compare_all(db).await;
        for name in model.0.keys() {
            assert!(sets::remove(db, KEY, name).await?);
        }
        db.exist(&[KEY], false).await
    };
    assert_eq!(case.run(empty).unwrap(), 0);
}

#[test]
fn in_memory() {
    check("memory:", usize::MAX);
}

#[test]
fn on_hybridlog_with_crashes() {
    check("hybridlog:/data?memory=4MiB&page=64KiB", usize::MAX);
}

#[test]
fn on_lsm_with_crashes_and_a_cache_for_few_nodes() {
    check("lsm:/data?memory=8MiB", 70 << 10);
}
