//! A search covers all shards, whichever server is asked, also after slots have moved.

use super::{Member, STEADY, await_whole, cluster};
use crate::search::{CREATE, flat, fused, profile_of};
use crate::search_embeddings::VECTOR;
use crate::search_embeddings::endpoint::Endpoint;
use crate::support::{Value, until};

fn check(member: &Member) {
    let ask = |words: &str| flat(&member.ask(words));
    assert_eq!(
        ask("FT.SEARCH index shoe SORTBY price DESC LIMIT 1 2 NOCONTENT"),
        "20 item:18 item:17"
    );
    // As a float, these four letters lie between those of the documents 0 and 1.
    let nearest = "FT.SEARCH index *=>[KNN$k@vector$v] PARAMS 4 k 2 v aabA NOCONTENT DIALECT 2";
    assert_eq!(ask(nearest), "2 item:1 item:0");
    let hybrid = "FT.HYBRID index SEARCH @price:[0] VSIM @vector aabA KNN 2 K 3 \
                  COMBINE RRF 2 CONSTANT 0 LOAD 2 @price @__score LIMIT 0 2";
    assert_eq!(fused(&member.ask(hybrid)), "3 [price 0 __score 1.5] [price 1 __score 1]");
    let groups = "FT.AGGREGATE index * GROUPBY 1 @color REDUCE SUM 1 @price AS sum SORTBY 1 @color";
    assert_eq!(ask(groups), "2 [color blue sum 100] [color red sum 90]");
    let dearest = "FT.AGGREGATE index * GROUPBY 0 \
                   REDUCE COLLECT 10 FIELDS 1 @price SORTBY 2 @price DESC LIMIT 1 2 AS top";
    assert_eq!(ask(dearest), "1 [top [[price 18] [price 17]]]");
    assert_eq!(ask("FT.SPELLCHECK index shoe|shoo"), "[TERM shoo [[1 shoe]]]");
    let profile = profile_of(&member.ask("FT.PROFILE index SEARCH QUERY @color:{red}"));
    assert_eq!(profile, "Type TAG Field color Counter 10");
    assert_eq!(ask("FT.TAGVALS index color"), "blue red");
    assert_eq!(ask("FT._LIST"), "index");
    assert!(ask("FT.INFO index").starts_with("index_name index"));

    let first = member.ask("FT.AGGREGATE index * SORTBY 1 @price WITHCURSOR COUNT 19");
    let read = format!("FT.CURSOR READ index {}", first.array()[1].integer());
    assert_eq!(ask(&read), "[20 [price 19]] 0");
}

#[test]
fn a_search_covers_all_shards_before_and_after_slots_move() {
    let [low, high, replica] = cluster(&[]);
    high.order(&format!("{CREATE} vector VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"));
    for number in 0..20_u8 {
        let color = ["red", "blue"][usize::from(number % 2)];
        let vector = format!("bb{}A", char::from(b'a' + number));
        let words =
            format!("HSET item:{number} name shoe color {color} price {number} vector {vector}");
        assert!([&low, &high].iter().any(|member| member.ask(&words) == Value::Integer(4)));
    }
    [&low, &high, &replica].into_iter().for_each(check);

    let added = Member::start(&[]);
    added.order(&format!("CLUSTER MEET {}", low.address()));
    let members = [low, high, replica, added];
    await_whole(&members);
    let [mut low, high, replica, added] = members;
    low.give("0 3999", &added);
    low.give("4000 4999", &high);
    [&low, &high, &added].into_iter().for_each(check);

    until("the replica has caught up", || replica.ask("DBSIZE") == low.ask("DBSIZE"));
    low.kill();
    until("the replica has taken over", || flat(&high.ask("FT.SEARCH index * LIMIT 0 0")) == "20");
    check(&high);
}

#[test]
fn shards_that_differ_fail_a_query_until_the_definition_is_repeated() {
    let [low, high, _replica] = cluster(STEADY);
    let ask = |words: &str| flat(&high.ask(words));
    high.order(CREATE);
    low.order("FLUSHALL");
    assert!(ask("FT.SEARCH index *").contains("no such index"));
    assert!(ask(CREATE).contains("already exists"));
    assert_eq!(ask("FT.SEARCH index *"), "0");

    low.order("FLUSHALL");
    ask("FT.CREATE index PREFIX 1 item: SCHEMA name TAG");
    assert!(ask("FT.SEARCH index *").contains("different definitions"));
    assert!(ask("FT.AGGREGATE index *").contains("different definitions"));
}

#[test]
fn the_text_of_a_query_is_embedded_once_for_all_shards() {
    let endpoint = Endpoint::start();
    let declaration = endpoint.declaration("model=counter");
    let [low, high] = cluster(&[STEADY, &["--search-embedders", &declaration]].concat());
    high.order(&format!("FT.CREATE index SCHEMA text TEXT v {VECTOR} SOURCE text"));
    assert_eq!(low.ask("HSET b text cat"), Value::Integer(1));
    assert_eq!(high.ask("HSET a text dog"), Value::Integer(1));
    until("both are embedded", || flat(&low.ask("FT.INFO index")).contains("texts_embedded 2"));
    endpoint.take_texts();
    for member in [&low, &high] {
        let query = "FT.SEARCH index *=>[KNN$k@v$q] PARAMS 4 k 2 q dog NOCONTENT DIALECT 2";
        assert_eq!(flat(&member.ask(query)), "2 a b");
        assert_eq!(endpoint.take_texts(), ["dog"]);
    }
}
