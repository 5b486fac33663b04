//! What the random test leaves out: options of queries, and the steps of aggregations.

use ferrokit_module::store::KeySet;
use ferrokit_search::Reduction::{self, *};
use ferrokit_search::{
    self as search, Aggregation, Definition, Field, Metric, Query, Reducer, Row, Search, SortBy,
    Source, Step, Value, VectorOptions,
};

use crate::case::{Case, INDEX, blob};

const FRUITS: [(&str, &str, &str); 6] = [
    ("apple", "red,green", "4"),
    ("cherry", "red", "9"),
    ("lemon", "yellow", "1"),
    ("banana", "yellow", "6"),
    ("tomato", "red", "2"),
    ("lime", "green", "3"),
];

/// Runs an aggregation on all fruits. A transaction adds half of them, so two parts are merged.
fn rows_of(aggregation: &Aggregation) -> String {
    let vector = Field::vector("vector", VectorOptions::flat(1, Metric::L2));
    let case = Case::indexing([
        Field::text("name"),
        Field::tag("colors"),
        Field::numeric("sugar"),
        vector,
    ]);
    let outcome = case.run(async |db| {
        let mut merged = Vec::new();
        for (half, fruits) in FRUITS.chunks(3).enumerate() {
            let mut scope = db.begin(KeySet::all()).await;
            let mut inside = db.within(&mut scope);
            for (name, colors, sugar) in fruits {
                let vector = blob(&[sugar.parse().unwrap()]);
                let texts = [("name", name), ("colors", colors), ("sugar", sugar)];
                let texts = texts.iter().map(|(field, text)| (field.as_bytes(), text.as_bytes()));
                let fields: Vec<_> = texts.chain([(&b"vector"[..], &vector[..])]).collect();
                inside.hash_set(name.as_bytes(), &fields).await?;
            }
            if half == 1 {
                merged = search::aggregate(&mut inside, INDEX, aggregation.clone()).await?;
            }
            db.commit(scope).await?;
        }
        let whole = shown(&search::aggregate(db, INDEX, aggregation.clone()).await?);
        assert_eq!(shown(&merged), whole);
        Ok(whole)
    });
    outcome.unwrap_or_else(|refusal| refusal.to_string())
}

pub(crate) fn shown(rows: &[Row]) -> String {
    fn text(value: &Value) -> String {
        match value {
            Value::List(values) => values.iter().map(text).collect::<Vec<_>>().join("+"),
            value => String::from_utf8_lossy(&value.as_bytes().unwrap_or_default()).into_owned(),
        }
    }
    let row = |row: &Row| row.iter().map(|(_, value)| text(value)).collect::<Vec<_>>().join(" ");
    rows.iter().map(row).collect::<Vec<_>>().join("; ")
}

fn apply(expression: &str, name: &str) -> Step {
    Step::Apply { expression: expression.into(), name: name.into() }
}

#[test]
fn reducers_give_their_results_also_from_parts() {
    let cases: [(Reduction, &str, &str); 11] = [
        (Count, "", "green 2; red 3; yellow 2"),
        (CountDistinct, "colors", "green 2; red 2; yellow 1"),
        (Sum, "sugar", "green 7; red 15; yellow 7"),
        (Min, "sugar", "green 3; red 2; yellow 1"),
        (Max, "sugar", "green 4; red 9; yellow 6"),
        (Average, "sugar", "green 3.5; red 5; yellow 3.5"),
        (
            StandardDeviation,
            "sugar",
            "green 0.707106781187; red 3.60555127546; yellow 3.53553390593",
        ),
        (Quantile(0.5), "sugar", "green 3; red 4; yellow 1"),
        (ToList, "name", "green apple+lime; red apple+cherry+tomato; yellow banana+lemon"),
        (
            FirstValue(Some(SortBy::descending("sugar"))),
            "name",
            "green apple; red cherry; yellow banana",
        ),
        (RandomSample(2), "one", "green 1+1; red 1+1; yellow 1+1"),
    ];
    for (reduction, property, expected) in cases {
        let group =
            Step::Group(vec!["color".into()], vec![Reducer::new(reduction, property, "result")]);
        let sort = Step::Sort(vec![SortBy::ascending("color")]);
        let steps = [apply("split(@colors)", "color"), apply("1", "one"), group, sort];
        assert_eq!(rows_of(&Aggregation::new("*", steps)), expected);
    }
}

#[test]
fn steps_run_in_their_order_also_from_parts() {
    let sweet = || Step::Sort(vec![SortBy::descending("sugar")]);
    let page = || Step::Limit { offset: 1, count: 3 };
    let even = || Step::Filter("@sugar % 2 == 0".into());
    let nearest = Query::new("*=>[KNN 3 @vector $v AS distance]").vector("v", &[2.25]);
    let cases = [
        (Aggregation::new("*", [sweet(), page(), even()]), "6; 4"),
        (Aggregation::new("*", [even(), sweet(), page()]), "4; 2"),
        (Aggregation::new("*", [page(), apply("upper(@name)", "name")]), "CHERRY; LEMON; BANANA"),
        (Aggregation::new(nearest, [sweet()]), "0.5625 3; 0.0625 2; 1.5625 1"),
        (
            Aggregation::new("*", [apply("@weight", "x")]),
            "Property `weight` not loaded nor in schema",
        ),
        (
            Aggregation::new("*", [Step::Group(vec!["name".into()], Vec::new()), even()]),
            "Property `sugar` not loaded nor in pipeline",
        ),
    ];
    for (aggregation, expected) in cases {
        assert_eq!(rows_of(&aggregation), expected);
    }
}

#[test]
fn text_has_stems_patterns_weights_and_distances() {
    let case = Case::indexing([Field::text("title"), Field::text("body"), Field::tag("tag")]);
    case.set("a", &[("title", "running dogs"), ("body", "a quick brown fox"), ("tag", "x[1]")]);
    case.set("b", &[("title", "brown bears"), ("body", "they run quickly"), ("tag", "é-y")]);
    let cases = [
        ("runs", "a b"),
        ("\"run\"", "b"),
        ("@title:brown", "b"),
        ("@title:brown=>{$weight: 9} | @body:brown", "b a"),
        ("%bars% | *ogs", "a b"),
        ("w'f?x'", "a"),
        ("(fox quick)=>{$slop: 1}", "a"),
        ("(fox quick)=>{$slop: 1; $inorder: true}", ""),
        ("the", ""),
        ("the @tag:{w'?[1*'}", "a"),
        ("@tag:{É\\-*}", "b"),
    ];
    for (query, keys) in cases {
        let mut found = case.keys(Search::new(query));
        if !query.contains("weight") {
            found = case.keys(Search::new(query).sorted(SortBy::descending("title")));
        }
        assert_eq!(found, keys, "{query}");
    }
}

#[test]
fn the_score_of_a_document_orders_a_query_without_words() {
    let case = Case::new("memory:", 1);
    let mut definition = Definition::new(Source::Hash, "", [Field::tag("tag")]);
    definition.score_field = Some("rank".into());
    case.create(definition);
    for (key, rank) in [("a", "0.2"), ("b", "0.9"), ("c", "0.5")] {
        case.set(key, &[("tag", "x"), ("rank", rank)]);
    }
    assert_eq!(case.keys(Search::new("@tag:{x}")), "b c a");
}

#[test]
fn a_document_with_a_wrong_value_is_left_out_and_reported() {
    let case = Case::indexing([Field::numeric("number"), Field::tag("tag")]);
    case.set("a", &[("number", "1"), ("tag", "x")]);
    assert_eq!(case.count("@tag:{x}"), 1);
    case.set("a", &[("number", "one")]);
    assert_eq!(case.count("@tag:{x}"), 0);
    let (key, reason) = case.statistics().last_failure.unwrap();
    assert_eq!((&*key, &*reason), (&b"a"[..], "Invalid numeric value: 'one' (field `number`)"));
}
