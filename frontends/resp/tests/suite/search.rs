//! Search indexes in the server. `ferrokit-search` tests what queries find, and
//! `scripts/redis-module-clients` the usual replies.

use ferrokit_testing::effort;

use crate::support::{
    ChildServer, Client, Directory, TestServer, Value, await_housekeeping, info_field,
    on_each_engine, request, until,
};

const OK: &str = "+OK\r\n";
pub(crate) const CREATE: &str =
    "FT.CREATE index PREFIX 1 item: SCHEMA name TEXT color TAG price NUMERIC";

/// A reply with spaces between its elements, and brackets around inner arrays.
pub(crate) fn flat(reply: &Value) -> String {
    let inner = |value: &Value| match value {
        Value::Array(_) => format!("[{}]", flat(value)),
        value => flat(value),
    };
    match reply {
        Value::Null => "null".to_owned(),
        Value::Integer(number) => number.to_string(),
        Value::Text(text) | Value::Error(text) => text.clone(),
        Value::Array(values) => values.iter().map(inner).collect::<Vec<_>>().join(" "),
    }
}

fn found(client: &mut Client, query: &str) -> String {
    flat(&client.ask(&format!("FT.SEARCH index {query} NOCONTENT SORTBY price DIALECT 2")))
}

#[track_caller]
fn expect(client: &mut Client, words: &str, start: &str) {
    let reply = flat(&client.ask(words));
    assert!(reply.starts_with(start), "{words}: {reply}");
}

#[test]
fn an_index_follows_copies_renames_restores_expiries_and_flushes() {
    on_each_engine(|server| {
        let mut client = server.client();
        client.check("HSET other name shoe color red price 3", ":3\r\n");
        client.check(CREATE, OK);
        client.check("COPY other item:1", ":1\r\n");
        assert_eq!(found(&mut client, "shoes"), "1 item:1");
        client.check("RENAME item:1 item:2", OK);
        client.check(
            "EVAL return(redis.call('restore','item:3',0,redis.call('dump','other'))) 0",
            OK,
        );
        client.check("HINCRBY item:2 price 5", ":8\r\n");
        assert_eq!(found(&mut client, "@color:{red}"), "2 item:3 item:2");
        client.check("PEXPIRE item:2 1", ":1\r\n");
        until("the key has expired", || client.ask("HGET item:2 color") == Value::Null);
        client.ask("HPEXPIRE item:3 20 FIELDS 1 color");
        until("the field has expired", || client.ask("HGET item:3 color") == Value::Null);
        assert_eq!(found(&mut client, "@color:{red}"), "0");
        assert_eq!(found(&mut client, "*"), "1 item:3");
        client.check("FLUSHDB", OK);
        expect(&mut client, "FT.INFO index", "Unknown index name");
    });
}

#[test]
fn an_index_survives_a_kill_and_a_stop_and_is_in_a_checkpoint() {
    let directory = Directory::new();
    let path = directory.path();
    #[expect(clippy::disallowed_methods, reason = "an operator's directory")]
    std::fs::create_dir_all(&path).unwrap();
    let options = ["--engine", "lsm:data", "--dir", &path, "--appendfsync", "always"];
    let server = ChildServer::start(&options);
    let mut client = server.client();
    for words in [CREATE, "HSET item:1 name shoe price 1", "SAVE", "HSET item:2 name shoe price 2"]
    {
        client.ask(words);
    }
    server.kill();

    let server = ChildServer::start(&options);
    let mut client = server.client();
    assert_eq!(found(&mut client, "shoe"), "2 item:1 item:2");
    client.send(&request(&["SHUTDOWN"]));
    server.expect_success();

    let server = ChildServer::start(&options);
    assert_eq!(found(&mut server.client(), "shoe"), "2 item:1 item:2");
    assert!(flat(&server.client().ask("FT.INFO index")).contains("texts_analyzed 0"));
    let server = ChildServer::start(&["--engine", &format!("lsm:{path}/checkpoint")]);
    assert_eq!(found(&mut server.client(), "shoe"), "1 item:1");
}

#[test]
fn the_suggestions_of_redis_are_restored() {
    // From Redis Stack 7.4, after FT.SUGADD s hello 2 PAYLOAD pp, and FT.SUGADD s help 1.
    let payload =
        b"\x07\x81\xb6\xb8\x9e\xb7*^\xd0\x01\x02\x02\x05\x06hello\0\x04\0\0\0\0\0\0\0@\x05\x03ppy\
        \x05\x05help\0\x04\0\0\0\0\0\0\xf0?\x05\x01\0\0\x0c\0*\xca\xac\"0\xa4\x90\x1e";
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let head = format!("*4\r\n$7\r\nRESTORE\r\n$1\r\ns\r\n$1\r\n0\r\n${}\r\n", payload.len());
    client.send(&[head.as_bytes(), payload, b"\r\n"].concat());
    client.expect(OK.as_bytes());
    assert_eq!(flat(&client.ask("FT.SUGGET s hel WITHPAYLOADS")), "hello pp help null");
}

#[test]
fn evicted_keys_are_not_found() {
    // On this engine all memory of the process counts, also that of the index's threads.
    let server = ChildServer::start(&["--engine", "memory:"]);
    let mut client = server.client();
    client.check(CREATE, OK);
    let limit = info_field(&mut client, "used_memory").parse::<u64>().unwrap() + 6_000_000;
    client.check(&format!("CONFIG SET maxmemory {limit} maxmemory-policy allkeys-lru"), OK);
    let ballast = "b".repeat(50_000);
    (0..400).for_each(|it| _ = client.ask(&format!("HSET item:{it} color red ballast {ballast}")));
    client.check("CONFIG SET maxmemory 0", OK);
    let left = client.ask("DBSIZE").integer();
    assert!((1..400).contains(&left), "{left}");
    assert_eq!(flat(&client.ask("FT.SEARCH index @color:{red} LIMIT 0 0")), left.to_string());
}

#[test]
fn transactions_and_scripts_see_their_own_writes() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.ask("HSET item:1 color red price 1");
    client.check_in_multi("MULTI", OK);
    for words in [
        CREATE,
        "HSET item:2 color red price 2",
        "FT.SEARCH index @color:{red} SORTBY price RETURN 0",
    ] {
        client.check_in_multi(words, "+QUEUED\r\n");
    }
    assert_eq!(flat(&client.ask("EXEC")), "OK 2 [2 item:1 item:2]");
    let script = "redis.call('hset', 'item:1', 'color', 'blue')
                  return redis.call('ft.search', 'index', ARGV[1], 'nocontent', 'dialect', 2)";
    let deepest = format!("{}@color:{{red}}{}", "(-x ".repeat(62), ")".repeat(62));
    client.send(&request(&["EVAL", script, "0", &deepest]));
    assert_eq!(flat(&client.read_value()), "1 item:2");
}

#[test]
fn a_user_needs_the_category_and_all_keys_of_an_index() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check(CREATE, OK);
    client.check("FT.CREATE wide SCHEMA color TAG", OK);
    client.ask("HSET item:1 color red");
    client.ask("HSET secret color red");
    let cursor = client.ask("FT.AGGREGATE wide * LOAD * WITHCURSOR COUNT 1").array()[1].integer();
    client.check("ACL SETUSER reader on nopass %R~item:* +@search +echo", OK);
    client.check("AUTH reader any", OK);
    assert_eq!(found(&mut client, "*"), "1 item:1");
    for words in [
        "FT.SEARCH wide *",
        "FT.AGGREGATE wide *",
        "FT.HYBRID wide SEARCH * VSIM @v a",
        "FT.SPELLCHECK wide word",
        "FT.SUGGET secret a",
        "FT.SUGADD item:words a 1",
        "FT.INFO wide",
        "FT.TAGVALS wide color",
        &format!("FT.CURSOR READ index {cursor}"),
        "FT.ALIASADD narrow wide",
        "FT.CREATE mine PREFIX 1 ite SCHEMA color TAG",
        "FT.CREATE mine PREFIX 1 item: TEMPORARY 1 SCHEMA color TAG",
        "FT.DROPINDEX wide",
        "FT.DROPINDEX index DD",
        "FT.DEL index item:1",
        "HGET item:1 color",
    ] {
        expect(&mut client, words, "NOPERM");
    }
}

#[test]
fn a_cursor_reads_documents_as_it_goes_and_expires() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check(CREATE, OK);
    (0..6).for_each(|it| _ = client.ask(&format!("HSET item:{it} price {it}")));
    let first = client.ask("FT.AGGREGATE index * LOAD 1 price WITHCURSOR COUNT 2");
    assert_eq!(flat(&first.array()[0]), "6 [price 0] [price 1]");
    let read = format!("FT.CURSOR READ index {} COUNT 5", first.array()[1].integer());
    client.check("DEL item:4", ":1\r\n");
    client.ask("HSET item:new price 9");
    assert_eq!(flat(&client.ask(&read)), "[6 [price 2] [price 3] [price 5]] 0");
    expect(&mut client, &read, "Cursor not found");
    client.ask("FT.AGGREGATE index * WITHCURSOR COUNT 1 MAXIDLE 1");
    until("it has expired", || info_field(&mut client, "search_cursors") == "0");
}

#[test]
fn dropping_documents_sends_events_and_indexing_sends_none() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut subscriber = server.client();
    client.check(CREATE, OK);
    client.check("CONFIG SET notify-keyspace-events Kgm", OK);
    subscriber.ask("PSUBSCRIBE __keyspace@0__:*");
    for words in
        ["HSET item:1 price 1", "HSET item:2 price 1", "DEL item:1", "FT.DROPINDEX index DD"]
    {
        client.ask(words);
    }
    for key in ["item:1", "item:2"] {
        assert!(flat(&subscriber.read_value()).ends_with(&format!("{key} del")));
    }
}

#[test]
fn options_are_honoured_and_faults_are_named() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("FT.CREATE index PAYLOAD_FIELD load SCHEMA name TEXT price NUMERIC place GEO", OK);
    client.check("FT.CREATE json ON JSON SCHEMA $.n[*] AS n NUMERIC", OK);
    client.ask("HSET a name Shoes price 2.50 place 1,1 load ab");
    client.ask("HSET b name shoe price 1 place 9,9 load aa");
    client.ask(r#"JSON.SET j $ {"n":[1,2.5]}"#);
    for (words, reply) in [
        (
            "FT.SEARCH index shoe FILTER price (1 3 HIGHLIGHT TAGS < >",
            "1 a [name <Shoes> price 2.50 place 1,1]",
        ),
        ("FT.SEARCH index * GEOFILTER place 9 9 1 km RETURN 3 price AS p", "1 b [p 1]"),
        (
            "FT.SEARCH index * NOCONTENT WITHPAYLOADS WITHSORTKEYS SORTBY price",
            "2 b aa #1 a ab #2.5",
        ),
        ("FT.SEARCH index * NOCONTENT WITHSCORES SCORER HAMMING PAYLOAD aa LIMIT 0 1", "2 b 1"),
        (
            "FT.SEARCH index * SORTBY price SCORER HAMMING PAYLOAD ab WITHSCORES NOCONTENT",
            "2 b 0.3333333333333333 a 1",
        ),
        (
            "FT.SEARCH index @price:[2,3]shoe RETURN 1 name HIGHLIGHT TAGS < > FIELDS 1 name RETURN 1 price",
            "1 a [name <Shoes> price 2.50]",
        ),
        ("FT.AGGREGATE index * ADDSCORES LOAD 3 @__score AS s LIMIT 0 1", "2 [__score 1 s 1]"),
        ("FT.SEARCH json @n:[2] RETURN 1 n", "Syntax error"),
        ("FT.SEARCH json @n>2 RETURN 1 n DIALECT 2", "1 j [n 1]"),
        ("FT.SEARCH json @n>2 RETURN 1 n DIALECT 3", "1 j [n [1,2.5]]"),
        ("FT.AGGREGATE index * LOAD 1 @__key SORTBY 1 @price MAX 1", "2 [__key b price 1]"),
        ("FT.EXPLAIN index shoes", "UNION {\n  shoes\n  +shoe(expanded)\n}\n"),
        ("FT.MGET index b j", "[name shoe price 1 place 9,9] null"),
        ("FT.SEARCH index * LIMIT 0 2000000", "LIMIT exceeds maximum"),
        ("FT.SEARCH index * SORTBY weight", "Property `weight` not loaded nor in schema"),
        ("FT.SEARCH index @weight:a DIALECT 2", "Unknown field"),
        ("FT.SEARCH index * RETURN 9 a", "Bad arguments for RETURN"),
        ("FT.SEARCH index * SURPRISE", "Unknown argument `SURPRISE`"),
        ("FT.CREATE index SCHEMA a TAG", "Index already exists"),
        ("FT.CREATE new SCHEMA a TAG a TEXT", "Duplicate field in schema"),
        ("FT.CREATE new SCHEMA a GEOSHAPE", "ERR GEOSHAPE is not supported; for points, use a GEO"),
        (
            "FT.ALTER index SCHEMA ADD a VECTOR svs-vamana 0",
            "ERR SVS-VAMANA is not supported; use HNSW",
        ),
        ("FT.CREATE new SCHEMA a VECTOR FLAT 2 DIM 4", "Missing mandatory parameter"),
        ("FT.CREATE json INDEXALL ENABLE SCHEMA a TAG", "Index already exists"),
        ("INFO search", "# search\r\nsearch_number_of_indexes:2"),
        ("SELECT 1", "OK"),
        ("FT.CREATE new SCHEMA a TAG", "Cannot create index on db != 0"),
    ] {
        expect(&mut client, words, reply);
    }
}

#[test]
fn from_dialect_3_on_steps_see_all_values_of_a_json_field() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let fields = "$.g[*] AS each TAG SORTABLE $.g AS array TAG $.n AS n NUMERIC";
    client.check(&format!("FT.CREATE index ON JSON SCHEMA {fields}"), OK);
    client.ask(r#"JSON.SET a $ {"g":["drama","war"],"n":[3,1]}"#);
    client.ask(r#"JSON.SET b $ {"g":["drama"],"n":2}"#);
    for (steps, rows) in [
        ("GROUPBY 1 @each REDUCE SUM 1 @n AS s", "2 [each drama s 6] [each war s 4]"),
        ("LOAD 1 @array GROUPBY 1 @array", "2 [array drama] [array war]"),
        ("FILTER @each=='war'", "1 [each [drama war]]"),
        ("SORTBY 2 @n DESC", "2 [n [3 1]] [n 2]"),
        ("APPLY @n*2 AS m", "2 [n [3 1] m 6] [n 2 m 4]"),
    ] {
        assert_eq!(flat(&client.ask(&format!("FT.AGGREGATE index * {steps} DIALECT 3"))), rows);
    }
    expect(&mut client, "FT.AGGREGATE index * GROUPBY 1 @each DIALECT 2", "1 [each drama]");
}

#[test]
fn collect_takes_its_options_in_any_order_and_answers_with_maps() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check(CREATE, OK);
    (1..4).for_each(|it| _ = client.ask(&format!("HSET item:{it} color red price {it}")));
    let start = "FT.AGGREGATE index * GROUPBY 0 REDUCE COLLECT";
    for (arguments, reply) in [
        ("11 FIELDS 2 @__key @name SORTBY 2 @price DESC LIMIT 1 1", "1 [all [[__key item:2]]]"),
        ("10 LIMIT 0 1 SORTBY 2 @price DESC FIELDS 1 *", "1 [all [[price 3]]]"),
        ("4 DISTINCT FIELDS 1 @color", "1 [all [[color red]]]"),
        ("1 DISTINCT", "Bad arguments for COLLECT"),
    ] {
        expect(&mut client, &format!("{start} {arguments} AS all"), reply);
    }
    let script = "local function at(reply, name)
                      for key, value in pairs(reply.map) do
                          if key == name or key.ok == name then return value end
                      end
                  end
                  redis.setresp(3)
                  local row = at(at(redis.call(unpack(ARGV)), 'results')[1], 'extra_attributes')
                  return at(at(row, 'all')[1], 'color')";
    let words = format!("{start} 3 FIELDS 1 @color AS all");
    let words: Vec<_> = ["EVAL", script, "0"].into_iter().chain(words.split(' ')).collect();
    client.send(&request(&words));
    assert_eq!(flat(&client.read_value()), "red");
}

#[test]
fn suggestions_have_weights_and_payloads() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    for (words, reply) in [
        ("FT.SUGADD words Hello 1 PAYLOAD first INCR", "1"),
        ("FT.SUGADD words Hello 3 INCR", "1"),
        ("FT.SUGADD words help 3", "2"),
        ("FT.SUGGET words HE WITHPAYLOADS", "Hello first help null"),
        ("FT.SUGGET words he WITHPAYLOADS MAX 1 WITHSCORES", "Hello 2 first"),
        ("FT.SUGGET words jelp", ""),
        ("FT.SUGGET words jelp WITHSCORES FUZZY", "help 0.375"),
        ("FT.SUGADD words help nan", "ERR invalid score"),
        ("FT.SUGGET words he MAX -1", "Bad arguments for MAX: not an integer, or out of range"),
        ("TYPE words", "trietype0"),
        ("FT.SUGDEL words hello", "0"),
        ("FT.SUGDEL words Hello", "1"),
        ("FT.SUGLEN words", "1"),
        ("FT.SUGDEL words help", "1"),
        ("EXISTS words", "0"),
    ] {
        assert_eq!(flat(&client.ask(words)), reply, "{words}");
    }
}

#[test]
fn a_spell_check_suggests_words_of_the_index_and_of_dictionaries() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check(&format!("{CREATE} note TEXT"), OK);
    for words in [
        "HSET item:1 name shoe note shoe",
        "HSET item:2 name shop",
        "HSET item:3 name Shop note show",
        "HSET item:4 name sandal",
        "FT.DICTADD more Shot shoe boot",
        "FT.DICTADD less shop sandle",
    ] {
        client.ask(words);
    }
    for (words, reply) in [
        ("shoe|the|xy|SHOX", "[TERM shox [[0.5 shop] [0.25 shoe] [0.25 show]]]"),
        ("@note:shop", "[TERM shop [[0.25 shoe] [0.25 show]]]"),
        ("sandle", "[TERM sandle []]"),
        ("$w DISTANCE 2 PARAMS 2 w sandle DIALECT 2", "[TERM sandle [[0.25 sandal]]]"),
        (
            "sandle|shox TERMS EXCLUDE less TERMS INCLUDE more",
            "[TERM shox [[0.25 shoe] [0.25 show] [0 shot]]]",
        ),
        ("shox TERMS INCLUDE none", "Dict does not exist: none"),
        ("shox DISTANCE 5", "Bad arguments for DISTANCE: out of range"),
    ] {
        assert_eq!(flat(&client.ask(&format!("FT.SPELLCHECK index {words}"))), reply, "{words}");
    }
    client.check_in_multi("MULTI", OK);
    for words in ["HSET item:4 name scandal", "FT.SPELLCHECK index sandal"] {
        client.check_in_multi(words, "+QUEUED\r\n");
    }
    assert_eq!(flat(&client.ask("EXEC")), "0 [[TERM sandal [[0.25 scandal]]]]");
}

/// The total and the rows of a hybrid query, or its error.
pub(crate) fn fused(reply: &Value) -> String {
    match reply {
        Value::Array(pairs) => format!("{} {}", flat(&pairs[1]), flat(&pairs[3])),
        error => flat(error),
    }
}

#[test]
fn a_hybrid_query_takes_its_options_in_any_order() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check(&format!("{CREATE} v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2"), OK);
    client.ask("HSET item:1 name shoe color red price 1 v a");
    client.ask("HSET item:2 name boot color red price 2 v b");
    client.ask("HSET item:3 name sock color blue price 3 v d");
    let start = "FT.HYBRID index SEARCH shoe SCORER DISMAX VSIM @v";
    let vector =
        ["KNN 4 EF_RUNTIME 5 K 1", "FILTER 3 @color:{$c} POLICY ADHOC", "YIELD_SCORE_AS s"];
    let rest = [
        "COMBINE LINEAR 6 BETA 10 YIELD_SCORE_AS all ALPHA 3",
        "LIMIT 0 1",
        "SORTBY 2 @twice DESC",
        "LOAD 1 @price",
        "APPLY @price*2 AS twice",
        "PARAMS 4 v d c red",
    ];
    for turn in 0..2 * rest.len() {
        let mut sections = [vector.to_vec(), rest.to_vec()];
        for options in &mut sections {
            let by = turn % options.len();
            options.rotate_left(by);
            if turn >= rest.len() {
                options.reverse();
            }
        }
        let words = format!("{start} $v {}", sections.concat().join(" "));
        assert_eq!(fused(&client.ask(&words)), "2 [s 0.2 all 2 price 2 twice 4]", "{words}");
    }
    for (options, reply) in [
        (
            "d RANGE 2 RADIUS 4 COMBINE RRF 2 CONSTANT 0 LIMIT 1 2",
            "3 [__key item:3 __score 1] [__key item:2 __score 0.5]",
        ),
        (
            "d FILTER * FILTER @price>1 NOSORT LOAD 1 @vector_distance",
            "2 [vector_distance 0 price 3] [vector_distance 4 price 2]",
        ),
        ("d GROUPBY 1 @color REDUCE COUNT 0 AS n", "2 [color red n 2] [color blue n 1]"),
        ("d KNN 2 EF_RUNTIME 5", "Missing required argument K"),
        ("d KNN 2 K 1 RANGE 2 RADIUS 1", "Unknown argument `RANGE`"),
        ("d COMBINE RRF 2 ALPHA 1", "Unknown argument `ALPHA`"),
        ("d NOSORT SORTBY 1 @price", "SORTBY is given more than once"),
        ("d YIELD_SCORE_AS price", "Property `price` already exists in schema"),
        ("$w", "No such parameter `w`"),
    ] {
        assert_eq!(fused(&client.ask(&format!("{start} {options}"))), reply, "{options}");
    }
    let cursors = client.ask(&format!("{start} d WITHCURSOR COUNT 1"));
    let read = format!("FT.CURSOR READ index {}", cursors.array()[3].integer());
    expect(&mut client, &read, "[3 [__key item:3 __score 1]]");
    let profile = flat(&client.ask("FT.PROFILE index HYBRID QUERY SEARCH shoe VSIM @v d"));
    assert!(profile.contains("Term shoe") && profile.contains("Type VECTOR"), "{profile}");
}

#[test]
fn a_search_sees_all_of_a_transaction_or_nothing() {
    let server = ChildServer::start(&["--engine", "memory:", "--workers", "2"]);
    let mut writer = server.client();
    writer.check(CREATE, OK);
    let mut flip = move |round: usize| {
        let script = "for n = 1, 20 do
            redis.call('hset', 'item:' .. n, 'color', (n + ARGV[1]) % 2 == 0 and 'red' or 'blue')
        end";
        writer.send(&request(&["EVAL", script, "0", &round.to_string()]));
        assert_eq!(writer.read_value(), Value::Null);
    };
    flip(0);
    let mut searchers = [server.client(), server.client()];
    std::thread::scope(|scope| {
        let flipping = scope.spawn(move || (1..300).for_each(&mut flip));
        while !flipping.is_finished() {
            for searcher in &mut searchers {
                assert_eq!(
                    flat(&searcher.ask("FT.SEARCH index @color:{red} LIMIT 0 0 TIMEOUT 0")),
                    "10"
                );
            }
        }
    });
}

#[test]
fn a_search_sees_all_of_an_mset_or_del_or_nothing() {
    let server = ChildServer::start(&["--engine", "memory:", "--workers", "2"]);
    let mut writer = server.client();
    writer.check(CREATE, OK);
    let keys = |after: &str| (0..8).map(|it| format!(" item:{it}{after}")).collect::<String>();
    let removals = [format!("MSET{}", keys(" text")), format!("DEL{}", keys(""))];
    let restore = "for n = 0, 7 do
        redis.call('del', 'item:' .. n)
        redis.call('hset', 'item:' .. n, 'color', 'red')
    end";
    let mut searcher = server.client();
    std::thread::scope(|scope| {
        let writing = scope.spawn(|| {
            for removal in removals.iter().cycle().take(effort(120, 600)) {
                writer.send(&request(&["EVAL", restore, "0"]));
                assert_eq!(writer.read_value(), Value::Null);
                writer.ask(removal);
            }
        });
        while !writing.is_finished() {
            let count = flat(&searcher.ask("FT.SEARCH index @color:{red} LIMIT 0 0 TIMEOUT 0"));
            assert!(count == "0" || count == "8", "{count}");
        }
    });
}

/// The profile of a query, without its times.
pub(crate) fn profile_of(reply: &Value) -> String {
    without_times(&reply.array()[1].array()[4].array()[1])
}

fn without_times(conditions: &Value) -> String {
    let text = flat(conditions);
    let mut words = text.split(' ');
    let mut kept = Vec::new();
    while let Some(word) = words.next() {
        match word {
            "Time" => {
                let time = words.next().and_then(|time| time.parse::<f64>().ok());
                assert!(time.is_some_and(|time| time > 0.0), "{text}");
            }
            _ => kept.push(word),
        }
    }
    kept.join(" ")
}

#[test]
fn a_profile_has_the_matches_of_each_condition() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check(&format!("{CREATE} note TEXT"), OK);
    client.ask("HSET item:1 name shoe color red price 1");
    client.ask("HSET item:2 name shovel color red price 2");
    client.ask("HSET item:3 name boot color blue price 3 note shop");
    let query = "(@name:(sho*|boot))(-@color:{red})";
    let reply = client.ask(&format!("FT.PROFILE index SEARCH QUERY {query} NOCONTENT DIALECT 2"));
    assert_eq!(flat(&reply.array()[0]), "1 item:3");
    assert_eq!(
        profile_of(&reply),
        "Type INTERSECT Counter 1 Child iterators \
         [Type UNION Query type UNION Counter 3 Child iterators \
         [Type UNION Query type PREFIX - sho Counter 2 Child iterators \
         [Type TEXT Term shoe] [Type TEXT Term shovel]] \
         [Type TEXT Term boot Counter 1]] \
         [Type NOT Counter 1 Child iterator [Type TAG Field color Counter 2]]"
    );
    assert_eq!(
        profile_of(&client.ask("FT.PROFILE index AGGREGATE LIMITED QUERY sho*")),
        "Type UNION Query type PREFIX - sho Counter 3 Child iterators \
         The number of iterators in the union is 3"
    );
    expect(&mut client, "FT.PROFILE index AGGREGATE QUERY * WITHCURSOR", "FT.PROFILE does not");
}

#[test]
fn a_parameter_chooses_the_layout_of_profiles() {
    const PROFILE: &str = "FT.PROFILE index SEARCH QUERY sho* NOCONTENT";
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut with_maps = server.client();
    with_maps.ask("HELLO 3");
    client.check(CREATE, OK);
    client.ask("HSET item:1 name shoe");
    expect(&mut client, PROFILE, "[1 item:1] [[Total profile time");
    expect(&mut with_maps, PROFILE, "attributes [] format STRING results");

    client.check("CONFIG SET search-profile-layout 8", OK);
    expect(&mut client, PROFILE, "[1 item:1] [Shards [[Total profile time");
    expect(&mut with_maps, PROFILE, "Results [attributes [] format STRING results");
    let reply = client.ask(PROFILE);
    let shard = &reply.array()[1].array()[1].array()[0];
    assert_eq!(
        without_times(&shard.array()[9]),
        "Type UNION Query type PREFIX - sho Number of reading operations 1 \
         Child iterators [[Type TEXT Term shoe]]"
    );
}

#[test]
fn a_parameter_chooses_the_scorer_of_queries_that_name_none() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("FT.CREATE index SCHEMA name TEXT WEIGHT 5", OK);
    client.ask("HSET item name shoe");
    let score = |client: &mut Client, words: &str| {
        flat(&client.ask(&format!("FT.SEARCH index {words} NOCONTENT WITHSCORES")))
    };
    assert_eq!(score(&mut client, "shoe"), score(&mut client, "shoe SCORER BM25STD"));
    for scorer in ["BM25", "TFIDF", "tfidf.docnorm", "DISMAX", "DOCSCORE"] {
        client.check(&format!("CONFIG SET search-default-scorer {scorer}"), OK);
        let named = score(&mut client, &format!("shoe SCORER {scorer}"));
        assert_eq!(score(&mut client, "shoe"), named);
        assert_ne!(score(&mut client, "shoe SCORER BM25STD"), named);
    }
    expect(&mut client, "CONFIG SET search-default-scorer best", "ERR");
    assert_eq!(score(&mut client, "* SCORER TFIDF"), "1 item 0.2");
}

#[test]
fn a_temporary_index_tells_its_time_to_live() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check(CREATE, OK);
    expect(&mut client, "FT.DEBUG TTL index", "Index is not temporary");
    client.check("FT.CREATE brief TEMPORARY 1000 SCHEMA color TAG", OK);
    until("it has been idle", || client.ask("FT.DEBUG TTL brief").integer() < 999);
    client.ask("FT.SEARCH brief *");
    assert!((999..=1000).contains(&client.ask("FT.DEBUG TTL brief").integer()));
}

#[test]
fn writes_keep_a_temporary_index_alive() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    client.check("FT.CREATE index PREFIX 1 item: TEMPORARY 1000 SCHEMA color TAG", OK);
    client.check("HSET item:first color red", ":1\r\n");
    // The job of the index notices a write, or its absence, within a second.
    for _ in 0..2 {
        await_housekeeping(&mut client);
        server.clock.skip(600_000);
        client.ask("HINCRBY item:busy color 1");
    }
    await_housekeeping(&mut client);
    client.check("EXISTS item:first", ":1\r\n");
    until("the idle index has gone", || {
        server.clock.skip(600_000);
        client.ask("DBSIZE") == Value::Integer(0)
    });
}
