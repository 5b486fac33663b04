//! Saved indexes, the stored definition, and the budget of memory.

#![expect(clippy::disallowed_methods, reason = "indexes have real files")]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_module::store::Records;
use ferrokit_search::{
    self as search, Definition, Field, Metric, Query, Search, Source, VectorOptions,
};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

use crate::case::{Case, Directory, INDEX, LSM, blob, until};

pub(crate) fn files_in(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

pub(crate) fn copy_directory(from: &Path, to: &Path) {
    _ = fs::remove_dir_all(to);
    for file in files_in(from) {
        let copy = to.join(file.strip_prefix(from).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        // The job may have renamed it meanwhile.
        assert!(fs::copy(&file, copy).is_ok() || !file.exists());
    }
}

pub(crate) fn damage_a_file(directory: &Path, dice: &mut SmallRng) {
    let Some(file) = files_in(directory).choose(dice).cloned() else { return };
    let mut bytes = fs::read(&file).unwrap();
    let place = dice.random_range(0..=bytes.len());
    match bytes.get_mut(place).filter(|_| dice.random()) {
        Some(byte) => *byte ^= 4,
        None => bytes.truncate(place),
    }
    fs::write(file, bytes).unwrap();
}

fn put(case: &Case, number: usize, round: usize) {
    let vector = blob(&[number as f32, round as f32]);
    let round = format!("round{round}").into_bytes();
    case.set(&number.to_string(), &[("text", &round), ("tag", &round), ("vector", &vector)]);
}

fn filled(documents: usize) -> Case {
    let case = Case::new(LSM, 1);
    let vector = Field::vector("vector", VectorOptions::hnsw(2, Metric::L2));
    case.create(Definition::new(
        Source::Hash,
        "",
        [Field::text("text"), Field::tag("tag"), vector],
    ));
    (0..documents).for_each(|number| put(&case, number, 0));
    until("the graph is linked", || case.statistics().vector_backlog == 0);
    case
}

#[test]
fn a_restart_indexes_only_what_has_changed() {
    let mut case = filled(100);
    case.close();
    let old_files = Directory::new();
    copy_directory(&case.files(), &old_files.0);
    case.open();
    assert_eq!(case.count("round0 @tag:{round0}"), 100);
    assert_eq!(case.statistics().analyzed, 0);
    (0..3).for_each(|number| put(&case, number, 1));
    case.set("50", &[("unindexed", "1")]);
    assert_eq!(case.statistics().analyzed, 3);

    case.close();
    copy_directory(&old_files.0, &case.files());
    case.open();
    assert_eq!(case.count("round1 @tag:{round1}"), 3);
    assert_eq!(case.statistics().analyzed, 3);
    let nearest = Query::new("*=>[KNN 1 @vector $v]").vector("v", &[2.0, 1.0]);
    assert_eq!(case.search(Search::new(nearest)).unwrap().hits[0].distance, 0.0.into());
}

/// The parts of such a file are from different moments.
#[test]
fn a_file_that_was_saved_during_writes_gives_right_answers() {
    const DOCUMENTS: usize = 300;
    let mut case = filled(DOCUMENTS);
    let is_saved = AtomicBool::new(false);
    let copy = Directory::new();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for step in (0..).take_while(|_| !is_saved.load(Ordering::SeqCst)) {
                put(&case, step % DOCUMENTS, (step / DOCUMENTS + 1) % 2);
                case.count("*");
            }
        });
        until("a document has changed", || case.count("round1") > 0);
        case.skip(31_000);
        until("it is saved", || files_in(&case.files()).iter().any(|file| file.ends_with("index")));
        is_saved.store(true, Ordering::SeqCst);
    });
    copy_directory(&case.files(), &copy.0);
    for round in [0, 1] {
        (0..DOCUMENTS).for_each(|number| put(&case, number, round));
        case.close();
        copy_directory(&copy.0, &case.files());
        case.open();
        assert_eq!(case.count(&format!("round{round} @tag:{{round{round}}}")), DOCUMENTS as u64);
        for number in 0..DOCUMENTS {
            let exact = Query::new("*=>[KNN 1 @vector $v HYBRID_POLICY ADHOC_BF]");
            let hits = case.search(Search::new(exact.vector("v", &[number as f32, round as f32])));
            assert_eq!(hits.unwrap().hits[0].distance, 0.0.into(), "{number}");
        }
    }
}

#[test]
fn the_files_of_a_dropped_index_are_removed() {
    let mut case = filled(3);
    case.close();
    case.open();
    assert!(!files_in(&case.files()).is_empty());
    case.run(async |db| search::drop_index(db, INDEX, false).await).unwrap();
    until("they are gone", || files_in(&case.files()).is_empty());
    until("the memory is free", || case.figure("search_used_memory_indexes") == 0);
}

#[test]
fn what_exceeds_the_budget_lies_in_files() {
    let case = Case::with(LSM, 1, &[("search-max-memory", "1048576"), ("search-timeout", "0")]);
    let vector = Field::vector("vector", VectorOptions::flat(1024, Metric::L2));
    case.create(Definition::new(Source::Hash, "", [vector]));
    (0..600).for_each(|it| case.set(&it.to_string(), &[("vector", blob(&[it as f32; 1024]))]));
    assert_eq!(
        case.keys(Search::new(Query::new("*=>[KNN 2 @vector $v]").vector("v", &[7.2; 1024]))),
        "7 8"
    );
    assert!(case.figure("search_used_memory_indexes") <= 1 << 20);
    assert!(case.figure("search_spilled_bytes") >= 600 * 4096);
}

#[test]
fn memory_levels_off_while_keys_come_and_expire() {
    let case = Case::indexing([Field::tag("id"), Field::numeric("time")]);
    let churn = |rounds: std::ops::Range<u32>| {
        for round in rounds {
            for number in 0..100 {
                let id = format!("{round:03}{number:03}");
                case.set(&id, &[("id", &id), ("time", &id)]);
                let mut at = case.store().now();
                at.0 += 15;
                case.run(async |db| db.expire(id.as_bytes(), at, Default::default()).await)
                    .unwrap();
            }
            case.skip(10);
            assert_eq!(case.count("*"), 100);
        }
        case.statistics()
    };
    let early = churn(0..5);
    let late = churn(5..40);
    assert!(late.ids <= 400, "{late:?}");
    assert!(late.total_bytes() <= 2 * early.total_bytes(), "{early:?} {late:?}");
}

/// Later versions must read these bytes.
#[test]
fn a_stored_definition_is_read() {
    let index = b"\x01\x01\x02\x03\x04\x05\x06\x07\x08\x12\x02ON\x04HASH\x06PREFIX\x011\x02a:\x08LANGUAGE\x07english\
        \x05SCORE\x011\x06SCHEMA\x04name\x02AS\x01n\x04TEXT\x06WEIGHT\x012\x08SORTABLE\x06NOSTEM\
        \x02\x03boy\x01\x01g\x03lad\x01\x01g";
    let records = Records::from([
        (b"search/index/people".to_vec(), index.to_vec()),
        (b"search/alias/index".to_vec(), b"people".to_vec()),
        (b"search/index/future".to_vec(), b"\x02".to_vec()),
    ]);
    let case = Case::new("memory:", 1);
    case.set("a:1", &[("name", "lad")]);
    case.set("b:1", &[("name", "lad")]);
    case.run(async |db| db.set_records(&records).await).unwrap();
    assert_eq!(case.keys(Search::new("@n:boy")), "a:1");
    let refusal = case.run(async |db| search::describe(db, "future").await).unwrap_err();
    assert!(refusal.to_string().contains("newer version"), "{refusal}");
}
