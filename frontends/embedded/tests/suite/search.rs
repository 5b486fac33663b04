//! The handle of search indexes.

use std::collections::HashMap;

use ferrokit::ErrorKind;
use ferrokit::search::{
    Aggregation, Definition, Field, Metric, Query, Reducer, Reduction, Search, Source, Step,
    VectorOptions,
};

#[test]
fn documents_are_found_by_words_and_by_vectors() {
    let kv = ferrokit::blocking::open("memory:").unwrap();
    kv.json("note:1").set("$", r#"{"text":"buy apples","vector":[0,1],"cost":3}"#).unwrap();
    let notes = kv.index("notes");
    let vector = Field::vector("$.vector", VectorOptions::hnsw(2, Metric::Cosine)).named("vector");
    notes.create(Definition::new(Source::Json, "note:", [Field::text("$.text"), vector])).unwrap();
    notes.add_fields(vec![Field::numeric("$.cost").named("cost")]).unwrap();
    notes.set_alias("current").unwrap();
    kv.json("note:2").set("$", r#"{"text":"an apple pie","vector":[1,0],"cost":4}"#).unwrap();

    let nearest = Query::new("apple=>[KNN 1 @vector $v]").vector("v", &[0.9, 0.1]);
    let found = kv.index("current").search(Search::new(nearest).returning(&["cost"])).unwrap();
    assert_eq!(found.hits[0].key, b"note:2");
    assert_eq!(found.hits[0].properties.get("cost"), Some(&"4".into()));
    let total = Step::Group(Vec::new(), vec![Reducer::new(Reduction::Sum, "cost", "total")]);
    let rows = notes.aggregate(Aggregation::new("*", [total])).unwrap();
    assert_eq!(rows[0].get("total"), Some(&7.0.into()));
    let by_cost = Aggregation::new("@cost:[4 4]", [Step::Group(vec!["cost".into()], Vec::new())]);
    assert_eq!(notes.aggregate_as::<HashMap<String, u8>>(by_cost).unwrap()[0]["cost"], 4);

    assert_eq!(notes.search(Search::new("@cost:[")).unwrap_err().kind(), ErrorKind::Refused);
    assert_eq!(notes.describe().unwrap().1.documents, 2);
    notes.remove_with_documents().unwrap();
    assert!(kv.index_names().unwrap().is_empty());
    assert_eq!(kv.json("note:1").get("$").unwrap(), None);
}
