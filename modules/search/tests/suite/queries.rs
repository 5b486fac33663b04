//! What the random test leaves out: options of queries, and the steps of aggregations.

use ferrokit_module::store::KeySet;
use ferrokit_search::Reduction::{self, *};
use ferrokit_search::{
    self as search, Aggregation, Collection, Definition, Field, Metric, Query, Reducer, Row,
    Search, SortBy, Source, Step, Value, VectorOptions,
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
    let cases: [(Reduction, &str, &str); 13] = [
        (Count, "", "green 2; red 3; yellow 2"),
        (CountDistinct, "colors", "green 2; red 2; yellow 1"),
        (Sum, "sugar", "green 7; red 15; yellow 7"),
        (Min, "sugar", "green 3; red 2; yellow 1"),
        (Max, "sugar", "green 4; red 9; yellow 6"),
        (Min, "name", "green apple; red apple; yellow banana"),
        (Max, "name", "green lime; red tomato; yellow lemon"),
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
fn collect_sorts_pages_and_drops_repetitions_also_from_parts() {
    let collected = |property: &str, is_distinct, (offset, count)| {
        let mut collection = Collection::default();
        collection.properties = Some(vec![property.to_owned()]);
        collection.is_distinct = is_distinct;
        collection.sort_by = vec![SortBy::descending("sugar")];
        collection.offset = offset;
        collection.count = count;
        let group = Step::Group(Vec::new(), vec![Reducer::new(Collect(collection), "", "all")]);
        rows_of(&Aggregation::new("*", [apply("case(@sugar > 4, @name, null)", "sweet"), group]))
    };
    assert_eq!(collected("name", false, (1, 2)), "name+banana+name+apple");
    assert_eq!(collected("colors", false, (3, 2)), "colors+green+colors+red");
    assert_eq!(collected("colors", true, (3, 2)), "colors+green");
    assert_eq!(collected("colors", true, (0, 2)), "colors+red+colors+yellow");
    assert_eq!(collected("sweet", false, (1, 2)), "sweet+banana+");
    assert_eq!(collected("name", false, (0, 0)), "");
}

#[test]
fn a_value_means_the_same_inline_and_as_a_parameter() {
    let case = Case::indexing([Field::text("text"), Field::tag("tag"), Field::numeric("number")]);
    case.set("a", &[("text", "red running shoes"), ("tag", "dark-red"), ("number", "1.5")]);
    case.set("b", &[("text", r"shoes 3.14 x\-ray"), ("tag", "navy blue"), ("number", "-2")]);
    for (query, value, keys) in [
        ("@text:($p)", "shoe RED", "a"),
        ("($p)=>{$inorder: true}", "shoes red", ""),
        ("-($p)", "red shoes", "b"),
        ("$p*", "red run", "a"),
        ("$p", "3.14", "b"),
        ("$p", r"x\-ray", "b"),
        ("%$p%", "shoos", "a b"),
        ("@tag:{$p}", r"dark\-red", "a"),
        ("@tag:{$p}", "dark-red", "a"),
        ("@tag:{$p}", " Navy blue ", "b"),
        ("@tag:{$p*}", r"navy\ ", "b"),
        ("@number:[$p +inf]", "(-2", "a"),
        ("@number==$p", "-2", "b"),
    ] {
        for query in
            [Query::new(query.replace("$p", value)), Query::new(query).parameter("p", value)]
        {
            let search = Search::new(query.clone()).sorted(SortBy::ascending("tag"));
            assert_eq!(case.keys(search), keys, "{query:?}");
        }
    }
    // A value has no operators, and its punctuation needs no escapes.
    assert_eq!(case.keys(Search::new(Query::new("$p").parameter("p", "x-ray"))), "b");
    assert_eq!(case.keys(Search::new(Query::new("$p").parameter("p", "red | ray"))), "");
    case.set("c", &[("tag", r"\\host\.cache")]);
    for (query, value, keys) in [
        ("@tag:{$p}", r"\\host\.cache", "c"),
        ("@tag:{$p*}", r"\\host", "c"),
        ("@tag:{$p}", " ", ""),
    ] {
        assert_eq!(case.keys(Search::new(Query::new(query).parameter("p", value))), keys);
    }
    for (expression, value, result) in [
        ("to_str(@sugar) < $p", "10", "1"),
        ("case($p, 1, 2)", "0", "2"),
        ("strlen($p)", "007", "3"),
    ] {
        let query = Query::new("lime").parameter("p", value);
        let steps = [apply(expression, "x"), Step::Group(vec!["x".into()], Vec::new())];
        assert_eq!(rows_of(&Aggregation::new(query, steps)), result, "{expression}");
    }
}

#[test]
fn any_field_may_be_a_text_field() {
    let field = |number| Field::text(&format!("field{number}"));
    let case = Case::indexing(Vec::from_iter((0..33).map(field)));
    case.run(async |db| search::alter(db, INDEX, (33..200).map(field).collect()).await).unwrap();
    case.set("a", &[("field199", "word")]);
    assert_eq!(
        [case.count("word"), case.count("@field199:word"), case.count("@field7:word")],
        [1, 1, 0]
    );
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
