use std::collections::BTreeSet;

use ferrokit_fulltext::{
    Error, Field, Fuzzy, Highlighter, Index, Language, MAX_DEPTH, Options, Query, Schema,
    StopWords, Tags, words,
};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::oracle::is_within;
use crate::support::{found, found_with, index_of, merge_all, phrase, put, schema, word};

#[test]
fn punctuation_separates_unless_it_is_escaped() {
    assert_eq!(words("foo-bar.baz...Bag"), ["foo", "bar", "baz", "bag"]);
    assert_eq!(
        words(r"hello\-world hello_world a\\b \-1\"),
        ["hello-world", "hello_world", r"a\b", "-1"]
    );
    assert_eq!(words("“ÄRGER”\u{a0}ΟΔΟΣ—οδος\0x\\\0y"), ["ärger", "οδοσ", "οδοσ", "x", "y"]);
    let index = index_of(&[r"hello\-world", "hello-world", "it’s"]);
    assert_eq!(found(&index, &word("Hello-World")), [0]);
    assert_eq!(found(&index, &Query::Wildcard("HELLO?w*".into())), [0]);
    assert_eq!(found(&index, &word("world")), [1]);
    assert_eq!(found(&index, &word("it’s")), [2]);
}

#[test]
fn a_very_long_word_finds_itself() {
    let long = "é".repeat(5000);
    assert_eq!(found(&index_of(&["short", &long]), &word(&long)), [1]);
}

#[test]
fn stop_words_are_left_out_of_both_sides() {
    let index = index_of(&["Death of a Salesman", "salesman, death"]);
    assert_eq!(found(&index, &phrase("death of the salesman")), [0]);
    let query = Query::And(vec![word("The"), word("death")]);
    assert_eq!(found(&index, &query), [0, 1]);
    let options = Options { keep_stop_words: true, ..Options::default() };
    assert!(found_with(&index, &query, &options).is_empty());
    assert!(index.schema().ignores(&Query::Not(word("the").into()), &Options::default()));

    let mut index = Index::new(Schema::new(vec![Field::default()], StopWords::new(["Foo"])), None);
    put(&mut index, 7, "foo the");
    assert_eq!(found(&index, &word("the")), [7]);
    assert!(found(&index, &word("foo")).is_empty());
}

#[test]
fn the_language_selects_the_stems_and_splits_chinese() {
    let cases = [
        ("German", "Die Kinder spielen", "Kind"),
        ("french", "Les chevaux courent", "cheval"),
        ("spanish", "Nosotros hablamos mucho", "hablar"),
        ("greek", "Οι άνθρωποι περπατούν", "άνθρωπος"),
        ("indonesian", "mereka membaca buku", "baca"),
        ("chinese", "我喜欢编程", "编程"),
    ];
    for (name, text, query) in cases {
        let language = Language::named(name).unwrap();
        let mut index = index_of(&[text, "程编"]);
        index.insert(2, index.schema().analyze([(0, text)], language, 1.0));
        let options = Options { language, ..Options::default() };
        assert_eq!(found_with(&index, &word(query), &options), [2], "{name}");
    }
    assert_eq!(Language::named("klingon"), None);
}

#[test]
fn a_chinese_prefix_is_a_phrase() {
    let mut index = index_of(&[]);
    for (id, text) in (0..).zip(["喜欢rust编程", "欢喜rust"]) {
        index.insert(id, index.schema().analyze([(0, text)], Language::CHINESE, 1.0));
    }
    let options = Options { language: Language::CHINESE, ..Options::default() };
    assert_eq!(found_with(&index, &Query::Prefix("喜欢ru".into()), &options), [0]);
}

#[test]
fn only_whole_chinese_words_are_marked() {
    let options = Options { language: Language::CHINESE, ..Options::default() };
    let query = Query::Or(vec![word("上海"), word("数据")]);
    let highlighter = Highlighter::new(&schema(1), &query, &options).unwrap();
    let marked = highlighter.highlight(0, "上海的海边，abc数据库", Tags::default()).finish();
    assert_eq!(marked.unwrap(), "<b>上海</b>的海边，abc<b>数据库</b>");
    let long = "我喜欢编程".repeat(500);
    assert_eq!(Language::CHINESE.words(&long).concat(), long);
}

#[test]
fn a_phonetic_field_finds_the_words_that_sound_alike() {
    let pairs = [
        ("Jon", "John"),
        ("Catherine", "Kathryn"),
        ("Philip", "Filip"),
        ("knight", "nite"),
        ("laugh", "laff"),
        ("school", "skul"),
        ("chemistry", "kemistry"),
        ("Schmidt", "shmit"),
        ("Xavier", "Savier"),
        ("garçon", "garson"),
        ("edge", "ej"),
    ];
    let mut index = Index::new(schema(2).with_phonetic(vec![0]), None);
    for (id, (text, _)) in (0..).zip(pairs) {
        index.insert(id, index.schema().analyze([(0, text)], Language::ENGLISH, 1.0));
    }
    index.insert(99, index.schema().analyze([(1, "Jon")], Language::ENGLISH, 1.0));
    for (id, (_, query)) in (0..).zip(pairs) {
        let expected = Vec::from_iter((query.len() > 2).then_some(id));
        assert_eq!(found(&index, &word(query)), expected, "{query}");
        assert!(found(&index, &phrase(query)).is_empty(), "{query}");
    }
}

#[test]
fn similar_words_come_with_the_number_of_their_documents() {
    let mut index = index_of(&["abcdef wxyzef", "abcdef abcdef", "vwxyzf", "abcdex"]);
    merge_all(&mut index);
    index.remove(3);
    put(&mut index, 4, "abcdef");
    let similar = index.snapshot().similar_words(&Fuzzy::new("abcdef", 4), &[0], 10).finish();
    assert_eq!(
        Vec::from_iter(similar.unwrap()),
        [("abcdef".to_owned(), 3), ("wxyzef".to_owned(), 1)]
    );
}

#[test]
fn a_phrase_is_one_clause_of_a_slop() {
    let index = index_of(&["x red fox y", "x red hen y red fox", "y red fox x", "x z red fox y"]);
    let near = |slop, in_order| {
        let far_away = Query::Optional(word("hen").into());
        let clauses = vec![word("x"), phrase("red fox"), word("y"), far_away];
        found(&index, &Query::Near { clauses, slop: Some(slop), in_order })
    };
    assert_eq!(near(0, true), [0]);
    assert_eq!(near(1, true), [0, 3]);
    assert_eq!(near(0, false), [0, 2]);
    assert_eq!(near(2, false), [0, 1, 2, 3]);
}

#[test]
fn fuzzy_words_are_found_in_a_large_dictionary() {
    let mut random = SmallRng::seed_from_u64(1);
    let mut make = || -> Vec<char> {
        let length = random.random_range(2..9);
        (0..length).map(|_| ['b', 'k', 'z', 'é', '語', '𐌰'][random.random_range(0..6)]).collect()
    };
    let dictionary: BTreeSet<_> = (0..2000).map(|_| make()).collect();
    let mut index = index_of(&[]);
    (0..).zip(&dictionary).for_each(|(id, it)| put(&mut index, id, &String::from_iter(it)));
    merge_all(&mut index);
    let options = Options { max_expansions: usize::MAX, ..Options::default() };
    for edits in [1, 2, 3].repeat(3) {
        let wanted = make();
        let close = (0..).zip(&dictionary).filter(|(_, it)| is_within(it, &wanted, edits));
        let expected: Vec<u32> = close.map(|(id, _)| id).collect();
        let query = Query::Fuzzy(String::from_iter(&wanted), edits);
        assert_eq!(found_with(&index, &query, &options), expected, "{query:?}");
    }
}

#[test]
fn a_field_can_be_added() {
    let mut index = index_of(&["old"; 600]);
    merge_all(&mut index);
    index.set_schema(schema(2));
    index.insert(5, index.schema().analyze([(1, "old")], Language::ENGLISH, 1.0));
    assert_eq!(found(&index, &Query::Fields(vec![1], word("old").into())), [5]);
    assert_eq!(found(&index, &word("old")).len(), 600);
}

#[test]
fn queries_have_limits() {
    let snapshot = index_of(&["x"]).snapshot();
    let run = |query| snapshot.matches(&query, &Options::default(), None).finish();
    let nested = |depth| {
        (1..depth).fold(word("x"), |inner, _| Query::Near {
            clauses: vec![inner, word("x")],
            slop: Some(1),
            in_order: false,
        })
    };
    assert_eq!(run(nested(MAX_DEPTH)).unwrap().len(), 1);
    let too_complex = [
        nested(MAX_DEPTH + 1),
        Query::Or(vec![word("x"); 5000]),
        Query::Wildcard("*x".repeat(1000)),
        Query::Fuzzy("x".into(), 4),
    ];
    for query in too_complex {
        assert!(matches!(run(query), Err(Error::TooComplex)));
    }
}

#[test]
fn a_query_that_compares_too_many_positions_of_a_document_is_refused() {
    let index = index_of(&[&"zz ".repeat(20_000)]);
    let near =
        |count| Query::Near { clauses: vec![word("zz"); count], slop: Some(5), in_order: false };
    assert_eq!(found(&index, &near(3)), [0]);
    let refused = index.snapshot().matches(&near(100), &Options::default(), None).finish();
    assert!(matches!(refused, Err(Error::TooComplex)));
}
