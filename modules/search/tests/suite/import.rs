//! The definitions in an RDB file of Redis.

use ferrokit_module::host::block_on;
use ferrokit_module::store::{Imported, Item, Records};
use ferrokit_redis::rdb::{self, Loaded};
use ferrokit_search::{
    self as search, Algorithm, Element, Field, FieldKind, Metric, Search, Shape, Source,
};

use crate::case::Case;

/// Redis Stack 7.4 has saved it after the commands in `fixtures/README.md`.
const FILE: &[u8] = include_bytes!("../fixtures/redis-stack-7.4.rdb");

fn load(case: &Case) -> Loaded {
    block_on(rdb::load(case.store(), &mut &*FILE, Default::default(), &mut |_| {})).unwrap()
}

fn import(case: &Case, loaded: &Loaded) -> Imported {
    rdb::import_module_data(case.store(), loaded, Records::new())
}

#[test]
fn indexes_come_with_all_their_options() {
    let case = Case::new("memory:", 1);
    let imported = import(&case, &load(&case));
    case.run(async |db| db.set_records(&imported.records).await).unwrap();
    assert_eq!(imported.records[&b"search/words/slang"[..]], b"\x02\x03bar\x03foo");
    let find = |index, query| {
        case.run(async |db| search::search(db, index, Search::new(query)).await).unwrap().total
    };
    assert_eq!([find("library", "@t:junge"), find("films", "@genre:{drama}")], [1, 1]);

    let (books, _) = case.run(async |db| search::describe(db, "books").await).unwrap();
    assert_eq!((books.source, &*books.language, books.score), (Source::Hash, "german", 0.5));
    assert_eq!(books.prefixes, [&b"book:"[..], b"novel:"]);
    let named = [books.filter, books.language_field, books.score_field, books.payload_field];
    assert_eq!(named.map(Option::unwrap), ["@year>1900", "tongue", "rank", "note"]);
    assert_eq!(books.stop_words.unwrap(), ["und"]);
    assert_eq!((books.temporary_seconds, books.has_many_text_fields), (Some(777), true));

    let [title, blurb, genre, year, shop, flat, graph] = &books.fields[..] else { panic!() };
    assert_eq!((&*title.identifier, &*title.name), ("title", "t"));
    assert!(matches!(title.kind, FieldKind::Text { weight: 2.5, is_stemmed: false, .. }));
    assert!(title.is_sortable && title.is_unnormalized && title.indexes_empty);
    assert!(title.is_indexed && !blurb.is_indexed && genre.indexes_missing);
    assert_eq!(genre.kind, FieldKind::Tag { separator: Some(b';'), is_case_sensitive: true });
    assert!(year.kind == FieldKind::Numeric && year.is_sortable);
    assert_eq!(*shop, Field::geo("shop"));
    let (FieldKind::Vector(flat), FieldKind::Vector(graph)) = (&flat.kind, &graph.kind) else {
        panic!()
    };
    assert_eq!((flat.algorithm, flat.element), (Algorithm::Flat, Element::F64));
    assert_eq!((flat.dimensions, flat.metric), (3, Metric::InnerProduct));
    assert_eq!((graph.algorithm, graph.ef_runtime), (Algorithm::Hnsw(Shape::new(11, 22)), 33));
    assert_eq!((graph.element, graph.dimensions, graph.metric), (Element::F16, 7, Metric::Cosine));
}

#[test]
fn definitions_in_another_layout_are_left_out_with_a_warning() {
    let case = Case::new("memory:", 1);
    let whole = load(&case);
    let place = whole.module_data.iter().position(|it| it.name.as_str() == "ft_index0").unwrap();
    for cut in 1..whole.module_data[place].items.len() {
        let mut loaded = whole.clone();
        loaded.module_data[place].items.truncate(cut);
        let imported = import(&case, &loaded);
        assert!(imported.omissions[0].contains("their format 23 is unknown"), "{cut}");
        assert_eq!(imported.records.len(), 1, "{cut}");
    }
}

#[test]
fn a_later_version_may_have_further_numbers() {
    let case = Case::new("memory:", 1);
    let mut loaded = load(&case);
    let expected = import(&case, &loaded).records;
    let data = loaded.module_data.iter_mut().find(|it| it.name.as_str() == "ft_index0").unwrap();
    data.version += 1;
    // The language follows the score, which follows an absent or a present payload field.
    let is_score = |it: &[Item]| match it {
        [Item::Integer(0), Item::Integer(0), Item::Float(_)] => true,
        [_, Item::Bytes(field), Item::Float(_)] => field == b"note\0",
        _ => false,
    };
    let is_index_score = |at: &usize| {
        is_score(&data.items[at - 2..=*at]) && matches!(data.items[at + 1], Item::Integer(_))
    };
    let scores: Vec<_> = (2..data.items.len() - 1).filter(is_index_score).collect();
    scores.iter().rev().for_each(|at| data.items.insert(at + 2, Item::Integer(0)));
    assert!(import(&case, &loaded).records.keys().eq(expected.keys()));
}

#[test]
fn a_key_without_suggestions_counts_as_an_empty_collection() {
    let case = Case::new("memory:", 1);
    let mut file: &[u8] = include_bytes!("../fixtures/emptied-suggestions.rdb");
    let loaded = block_on(rdb::load(case.store(), &mut file, Default::default(), &mut |_| {}));
    let loaded = loaded.unwrap();
    assert_eq!((loaded.keys, loaded.expired_keys), (1, 1));
}
