//! The language of an index decides about case, and about the ends of words.

use ferrokit_search::{self as search, Definition, Field, Query, Search, SortBy, Source};

use crate::case::{Case, INDEX};

/// Each value is a document, whose key is its place in the list.
fn indexed(language: &str, values: &[&str]) -> Case {
    let case = Case::new("memory:", 1);
    let fields = [Field::text("text"), Field::tag("tag"), Field::numeric("place")];
    let mut definition = Definition::new(Source::Hash, "", fields);
    definition.language = language.to_owned();
    definition.stop_words = Some(vec!["MI".to_owned()]);
    case.create(definition);
    for (place, value) in values.iter().enumerate() {
        let key = place.to_string();
        case.set(&key, &[("text", *value), ("tag", value), ("place", &key)]);
    }
    case
}

fn found(case: &Case, query: impl Into<Query>) -> String {
    case.keys(Search::new(query).sorted(SortBy::ascending("place")))
}

#[test]
fn turkish_has_two_letters_i() {
    let case = indexed("turkish", &["İzmir", "ILIK", "ilik", "I\u{307}ZMİR"]);
    for (word, keys) in
        [("izmir", "0 3"), ("İZMİR", "0 3"), ("ılık", "1"), ("ILIK", "1"), ("İLİK", "2")]
    {
        for query in
            ["WORD", "\"WORD\"", "WORD*", "w'WORD'", "@tag:{WORD}", "@tag:{*WORD}", "WORD mı"]
        {
            let query = query.replace("WORD", word);
            assert_eq!(found(&case, &*query), keys, "{query}");
        }
    }
    case.run(async |db| search::add_synonyms(db, INDEX, "warm", &["ILIK", "SICAK"]).await).unwrap();
    assert_eq!(found(&case, "sıcak"), "1");
}

#[test]
fn letters_with_one_capital_are_the_same() {
    let case = indexed("english", &["ΟΔΟΣ", "οδος", "İzmir", "5µm", "ILIK"]);
    for (word, keys) in
        [("οδος", "0 1"), ("ΟΔΟΣ", "0 1"), ("izmir", "2"), ("5ΜM", "3"), ("ilik", "4")]
    {
        assert_eq!(found(&case, word), keys, "{word}");
        assert_eq!(found(&case, &*format!("@tag:{{{word}}}")), keys, "{word}");
    }
    case.run(async |db| search::add_synonyms(db, INDEX, "way", &["ΟΔΟΣ", "road"]).await).unwrap();
    case.set("5", &[("text", "road"), ("place", "5")]);
    assert_eq!(found(&case, "οδοσ"), "0 1 5");
}

#[test]
fn chinese_words_are_separated_in_documents_and_queries() {
    let case = indexed(
        "chinese",
        &["上海的天气很好", "晚上海边很冷", "天气预报说上海有雨", "Redis是数据库"],
    );
    for (query, keys) in [
        ("上海", "0 2"),
        ("上海天气", "0 2"),
        ("(上海天气)=>{$inorder: true}", "0"),
        ("\"上海的天气\"", "0"),
        ("\"上海天气\"", ""),
        ("很 -上海天气", "1"),
        ("redis数据", "3"),
    ] {
        assert_eq!(found(&case, query), keys, "{query}");
        if query.chars().all(char::is_alphabetic) {
            assert_eq!(found(&case, Query::new("$p").parameter("p", query)), keys, "{query}");
        }
    }
}

#[test]
fn a_query_can_turn_the_sounds_of_a_phonetic_field_off() {
    let mut name = Field::text("name");
    name.phonetic = Some("dm:en".to_owned());
    let case = Case::indexing([name, Field::text("note"), Field::numeric("place")]);
    case.set("0", &[("name", "Jon"), ("place", "0")]);
    case.set("1", &[("name", "John"), ("place", "1")]);
    case.set("2", &[("note", "Jon"), ("place", "2")]);
    assert_eq!(case.keys(Search::new("john")), "1 0");
    assert_eq!(found(&case, "@name:jon=>{$phonetic: true}"), "0 1");
    assert_eq!(found(&case, "jon=>{$phonetic: false}"), "0 2");
    assert!(case.search(Search::new("@note:(jon=>{$phonetic: true})")).is_err());
}
