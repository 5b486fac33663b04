use ferrokit_fulltext::{Index, Language, Options, Query, Scorer};

use crate::support::{index_of, merge_all, put, schema, word};

fn scores(index: &Index, query: &Query, scorer: &str) -> Vec<f64> {
    let options = Options { scorer: Scorer::named(scorer).unwrap(), ..Options::default() };
    let hits = index.snapshot().scores(query, &options, None).finish().unwrap();
    hits.iter().map(|hit| hit.score).collect()
}

#[test]
fn each_scorer_has_its_formula() {
    let index = index_of(&["owl elk elk elk", "the owl owl", "elk", "yak", "yak", "yak"]);
    let owl = |scorer| scores(&index, &word("owl"), scorer);
    // Two of six documents have the word, so its rarity is 2.
    assert_eq!(owl("TFIDF"), [2.0 / 3.0, 2.0]);
    assert_eq!(owl("tfidf.docnorm"), [0.5, 2.0]);
    assert!((owl("BM25")[0] - 2.0 / (1.0 + 1.2 * (0.5 + 0.5 * 10.0 / 6.0))).abs() < 1e-6);
    assert_eq!(owl("DISMAX"), [1.0, 2.0]);
    assert_eq!(owl("DOCSCORE"), [1.0, 1.0]);
    let both = vec![word("owl"), word("elk")];
    assert_eq!(scores(&index, &Query::Or(both.clone()), "DISMAX"), [3.0, 2.0, 1.0]);
    assert_eq!(scores(&index, &Query::And(both), "DISMAX"), [4.0]);
}

#[test]
fn distance_lowers_the_older_scores() {
    let index = index_of(&["owl elk x y z", "owl x y z elk"]);
    let query = Query::And(vec![word("owl"), word("elk")]);
    assert_eq!(scores(&index, &query, "TFIDF"), [2.0, 0.5]);
}

#[test]
fn long_lists_keep_their_scores_under_churn() {
    let mut index = Index::new(schema(2), None);
    let write = |index: &mut Index, id: u32| {
        let text = if id.is_multiple_of(2) { "owl" } else { "elk" };
        index.insert(id, index.schema().analyze([(0, text), (1, text)], Language::ENGLISH, 1.0));
        merge_all(index);
    };
    (0..6000).for_each(|id| write(&mut index, id));
    // Half of the documents have the word twice, and all have the same length.
    let exact = 2.0_f64.ln() * 2.0 * 2.2 / (2.0 + 1.2);
    for round in 0..6 {
        (round * 700..(round + 1) * 700).for_each(|id| write(&mut index, id));
        let score = scores(&index, &word("owl"), "BM25STD")[0];
        assert!((score / exact - 1.0).abs() < 0.01, "{score} in round {round}");
    }
}

#[test]
fn a_document_without_words_scores_zero() {
    let mut index = index_of(&[]);
    put(&mut index, 0, "");
    assert_eq!(scores(&index, &Query::Empty, "TFIDF"), [0.0]);
    assert_eq!(scores(&index, &Query::Empty, "TFIDF.DOCNORM"), [0.0]);
}
