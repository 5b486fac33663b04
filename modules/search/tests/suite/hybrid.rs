//! A hybrid query fuses the rankings that its two queries give on their own.

use std::collections::BTreeMap;

use ferrokit_module::Cause;
use ferrokit_module::store::KeySet;
use ferrokit_search::{
    self as search, Field, Fusion, Hybrid, Metric, Neighbors, Query, Search, Similarity, SortBy,
    Step, VectorOptions, cause_of,
};

use crate::case::{Case, INDEX, blob};
use crate::queries::shown;

const DOCUMENTS: u16 = 40;

/// No two documents have the same score for `word`, or the same distance from [`PROBE`].
fn fields_of(number: u16) -> [(&'static str, Vec<u8>); 3] {
    let word = if number.is_multiple_of(3) { "other" } else { "word" };
    let text = format!("{word}{}", " filler".repeat(usize::from(number * 7 % DOCUMENTS)));
    let vector = blob(&[1.0, f32::from(number) / 8.0]);
    [("text", text.into()), ("number", number.to_string().into()), ("vector", vector)]
}

const PROBE: [f32; 2] = [1.0, 0.0];

fn filled(options: VectorOptions, numbers: impl Iterator<Item = u16>) -> Case {
    let vector = Field::vector("vector", options);
    let case = Case::indexing([Field::text("text"), Field::numeric("number"), vector]);
    numbers.for_each(|number| case.set(&number.to_string(), &fields_of(number)));
    case
}

fn rows(case: &Case, hybrid: Hybrid) -> String {
    shown(&case.run(async |db| search::hybrid(db, INDEX, hybrid).await).unwrap())
}

/// The keys of a search, each with its score or its distance.
fn ranking(case: &Case, query: Query, count: usize) -> Vec<(Vec<u8>, f64)> {
    let mut search = Search::new(query).limit(0, count);
    search.with_scores = true;
    let hits = case.search(search).unwrap().hits.into_iter();
    hits.map(|hit| (hit.key, hit.distance.as_number().unwrap_or(hit.score))).collect()
}

#[test]
fn the_scores_follow_from_those_of_the_two_queries() {
    for metric in [Metric::L2, Metric::Cosine] {
        let case = filled(VectorOptions::flat(2, metric), 0..DOCUMENTS);
        let nearest = Query::new("@number>2=>[KNN 12 @vector $v]").vector("v", &PROBE);
        let text = ranking(&case, "word".into(), 15);
        let vector = ranking(&case, nearest, 15);
        for fusion in [Fusion::default(), Fusion::Linear { alpha: 0.25, beta: 2.0 }] {
            let mut expected = BTreeMap::<_, f64>::new();
            let is_linear = fusion != Fusion::default();
            for (rank, (key, score)) in (61..).zip(&text) {
                let share = if is_linear { 0.25 * score } else { 1.0 / f64::from(rank) };
                *expected.entry(key.clone()).or_default() += share;
            }
            for (rank, (key, distance)) in (61..).zip(&vector) {
                let near =
                    if metric == Metric::L2 { 2.0 / (1.0 + distance) } else { 2.0 - distance };
                let share = if is_linear { near } else { 1.0 / f64::from(rank) };
                *expected.entry(key.clone()).or_default() += share;
            }
            let similarity = Similarity::new("vector", &PROBE).neighbors(Neighbors::Nearest(12));
            let mut hybrid = Hybrid::new("word", similarity.filtered("@number>2")).fused(fusion);
            hybrid.window = 15;
            hybrid.count = 100;
            let rows = case.run(async |db| search::hybrid(db, INDEX, hybrid).await).unwrap();
            assert_eq!(rows.len(), expected.len());
            assert!(rows.is_sorted_by(|one, other| one.get("__score") >= other.get("__score")));
            for row in rows {
                let key = row.get("__key").unwrap().as_bytes().unwrap();
                let score = row.get("__score").unwrap().as_number().unwrap();
                assert!((score - expected[&*key]).abs() < 1e-12, "{metric:?} {fusion:?} {row:?}");
            }
        }
    }
}

#[test]
fn a_range_has_a_radius_a_filter_and_a_window() {
    let case = filled(VectorOptions::hnsw(2, Metric::L2), 0..DOCUMENTS);
    let within = |radius, window| {
        let similarity = Similarity::new("vector", &PROBE).neighbors(Neighbors::Within(radius));
        let mut hybrid = Hybrid::new("absent", similarity.filtered("word")).limit(0, 100);
        hybrid.window = window;
        rows(&case, hybrid.loading(&["number"]))
    };
    assert_eq!(within(0.4, 20), "1; 2; 4; 5");
    assert_eq!(within(100.0, 12), "1; 2; 4; 5; 7; 8; 10; 11; 13; 14; 16; 17");
}

#[test]
fn ranks_count_among_the_documents_of_all_parts() {
    let case = filled(VectorOptions::flat(2, Metric::L2), (0..DOCUMENTS).step_by(2));
    let similarity = Similarity::new("vector", &PROBE).neighbors(Neighbors::Nearest(5));
    let mut hybrid = Hybrid::new("@number:[3]", similarity).loading(&["__score"]).limit(0, 3);
    hybrid.fusion = Fusion::ReciprocalRank { constant: 0.0 };
    hybrid.steps.push(Step::Filter("@number != 1".into()));
    hybrid.sort_by.push(SortBy::descending("number"));
    let merged = case.run(async |db| {
        let mut scope = db.begin(KeySet::all()).await;
        let mut inside = db.within(&mut scope);
        for number in (1..DOCUMENTS).step_by(2) {
            let fields = fields_of(number);
            let fields: Vec<_> = fields.iter().map(|it| (it.0.as_bytes(), &it.1[..])).collect();
            inside.hash_set(number.to_string().as_bytes(), &fields).await?;
        }
        let rows = search::hybrid(&mut inside, INDEX, hybrid.clone()).await?;
        db.commit(scope).await?;
        Ok(shown(&rows))
    });
    assert_eq!(merged.unwrap(), "0.2 4; 1.25 3; 0.333333333333 2");
    assert_eq!(rows(&case, hybrid), "0.2 4; 1.25 3; 0.333333333333 2");
}

#[test]
fn scorers_scale_the_scores_of_any_page_and_order() {
    let case = filled(VectorOptions::flat(2, Metric::L2), 0..DOCUMENTS);
    let highest = ranking(&case, "word".into(), 1)[0].1;
    for sort_by in [None, Some(SortBy::ascending("number"))] {
        let score = |scorer: &str| {
            let mut search = Search::new("word").limit(3, 1);
            search.query.scorer = Some(scorer.to_owned());
            search.sort_by.clone_from(&sort_by);
            search.with_scores = true;
            case.search(search).unwrap().hits[0].score
        };
        let plain = score("BM25STD");
        assert!(plain < highest);
        assert!((score("BM25STD.NORM") - plain / highest).abs() < 1e-12);
        assert!((score("BM25STD.TANH") - (plain / 4.0).tanh()).abs() < 1e-12);
    }
}

#[test]
fn mistakes_have_their_cause() {
    let case = filled(VectorOptions::flat(2, Metric::L2), 0..1);
    let near = || Similarity::new("vector", &PROBE);
    let nested = Query::new("*=>[KNN 1 @vector $v]").vector("v", &PROBE);
    let negative = Fusion::ReciprocalRank { constant: -1.0 };
    for (hybrid, cause) in [
        (Hybrid::new("*", Similarity::new("vector", &[1.0])), Cause::DimensionMismatch),
        (Hybrid::new("*", Similarity::new("text", &PROBE)), Cause::InvalidQuery),
        (Hybrid::new(nested, near()), Cause::InvalidQuery),
        (Hybrid::new("*", near()).fused(negative), Cause::InvalidArgument),
        (Hybrid::new("*", near()).limit(0, usize::MAX), Cause::LimitExceeded),
    ] {
        let refusal = case.run(async |db| search::hybrid(db, INDEX, hybrid).await).unwrap_err();
        assert_eq!(cause_of(&refusal), Some(cause), "{refusal}");
    }
}
