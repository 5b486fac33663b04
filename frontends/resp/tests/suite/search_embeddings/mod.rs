//! Vector fields whose texts the server embeds.

#![expect(clippy::disallowed_methods, reason = "an operator's files")]
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

pub(crate) mod endpoint;

use ferrokit_server::{Config, Server};
use ferrokit_storage::{Host, IoBackend};

use self::endpoint::Endpoint;
use crate::search::{flat, fused};
use crate::support::{ChildServer, Client, Directory, TestServer, info_field, request, until};

const OK: &str = "+OK\r\n";
pub(crate) const VECTOR: &str =
    "VECTOR FLAT 10 TYPE FLOAT32 DIM 3 DISTANCE_METRIC COSINE EMBEDDER pets";

fn start(endpoint: &Endpoint, options: &str) -> TestServer {
    let declaration = endpoint.declaration(&format!("model=counter&{options}"));
    TestServer::with("lsm:{}", |config| _ = config.set("search-embedders", &declaration).unwrap())
}

fn create(client: &mut Client) {
    client
        .check(&format!("FT.CREATE index PREFIX 1 n: SCHEMA text TEXT v {VECTOR} SOURCE text"), OK);
}

fn info(client: &mut Client) -> String {
    flat(&client.ask("FT.INFO index"))
}

#[track_caller]
fn await_info(client: &mut Client, part: &str) {
    until(part, || info(client).contains(part));
}

#[track_caller]
fn await_vectors(client: &mut Client) {
    await_info(client, "embedding_backlog 0");
}

fn query_for(text: &str) -> Vec<u8> {
    let query = "*=>[KNN 1 @v $q]";
    request(&["FT.SEARCH", "index", query, "PARAMS", "2", "q", text, "NOCONTENT", "DIALECT", "2"])
}

fn nearest(client: &mut Client, text: &str) -> String {
    client.send(&query_for(text));
    flat(&client.read_value())
}

#[track_caller]
fn expect(client: &mut Client, words: &str, part: &str) {
    let reply = flat(&client.ask(words));
    assert!(reply.contains(part), "{words}: {reply}");
}

#[test]
fn each_text_is_embedded_once_and_every_kind_of_query_takes_a_text() {
    let endpoint = Endpoint::start();
    let server = start(&endpoint, "batch=2");
    let client = &mut server.client();
    ["n:1 text cat", "n:2 text dog", "n:3 text bird", "n:4 other cat", "other text cat"]
        .iter()
        .for_each(|it| _ = client.ask(&format!("HSET {it}")));
    create(client);
    await_vectors(client);
    assert!(endpoint.state().requests.iter().all(|texts| texts.len() <= 2));
    assert_eq!(endpoint.take_texts(), ["bird", "cat", "dog"]);
    expect(client, "HGET n:1 v_model", "counter#");

    assert_eq!(nearest(client, "my dog"), "1 n:2");
    let tail = "PARAMS 2 q bird";
    expect(client, &format!("FT.HYBRID index SEARCH none VSIM @v $q KNN 2 K 1 {tail}"), "n:3");
    let range = "@v:[VECTOR_RANGE 0.1 $q]";
    let words = ["FT.AGGREGATE", "index", range, "LOAD", "1", "text", "DIALECT", "2"];
    client.send(&request(&[&words[..], &["PARAMS", "2", "q", "cat"]].concat()));
    assert_eq!(flat(&client.read_value()), "1 [text cat]");
    let words = ["FT.HYBRID", "index", "SEARCH", range, "VSIM", "@v", "dog", "KNN", "2", "K", "1"];
    client
        .send(&request(&[&words[..], &["LOAD", "1", "@text", "PARAMS", "2", "q", "cat"]].concat()));
    assert_eq!(fused(&client.read_value()), "2 [text cat] [text dog]");
    endpoint.take_texts();

    for words in ["HSET n:1 other 1 text cat", "RENAME n:2 n:5", "HSET n:3 text dogdogcat"] {
        client.ask(words);
    }
    await_vectors(client);
    assert_eq!(endpoint.take_texts(), ["dogdogcat"]);
    client.check("HDEL n:5 text", ":1\r\n");
    await_vectors(client);
    client.check("EXISTS n:5", ":0\r\n");
    assert_eq!(nearest(client, "my dog"), "1 n:3");
}

#[test]
fn a_json_document_gets_one_vector_for_all_values_of_its_source() {
    let endpoint = Endpoint::start();
    let server = start(&endpoint, "text_bytes=8");
    let client = &mut server.client();
    let schema = format!("$['a','b','v_model'] AS all TEXT $.v AS v {VECTOR} SOURCE all");
    client.check(&format!("FT.CREATE index ON JSON SCHEMA {schema}"), OK);
    client.check(r#"JSON.SET n:1 $ {"a":"cat","b":["dog","älg"]}"#, OK);
    await_vectors(client);
    assert_eq!(endpoint.take_texts(), ["cat\ndog\n"]);
    expect(client, "JSON.GET n:1 $.v", "[[1.1,1.1,0.1]]");
    assert_eq!(nearest(client, "cat"), "1 n:1");
}

#[test]
fn an_outdated_vector_is_neither_found_nor_stored() {
    let endpoint = Endpoint::start();
    let server = start(&endpoint, "");
    let client = &mut server.client();
    create(client);
    client.ask("HSET n:1 text cat");
    await_vectors(client);
    endpoint.state().is_stalled = true;
    client.ask("HSET n:1 text dog");
    until("the dog is on its way", || endpoint.state().requests.len() == 2);
    let vector = "\0\0\0?".repeat(3);
    assert_eq!(nearest(client, &vector), "0");
    client.ask("HSET n:1 text bird");
    client.ask("HSET n:2 text cat");
    endpoint.state().is_stalled = false;
    await_info(client, "embedding_backlog 0 texts_embedded 3");
    assert_eq!(nearest(client, "bird"), "1 n:1");
}

#[test]
fn replicas_restarts_and_rebuilds_do_not_embed_again() {
    let endpoint = Endpoint::start();
    let directory = Directory::new();
    let engine = format!("lsm:{}", directory.path());
    let start_with = |model: &str| {
        let declaration = endpoint.declaration(&format!("model={model}"));
        ChildServer::start(&["--engine", &engine, "--search-embedders", &declaration])
    };
    let primary = start_with("counter");
    let replica = start(&endpoint, "");
    replica.client().check(&format!("REPLICAOF 127.0.0.1 {}", primary.port), OK);
    let client = &mut primary.client();
    create(client);
    client.ask("HSET n:1 text cat");
    await_vectors(client);
    client.check("FT.DROPINDEX index", OK);
    create(client);
    await_vectors(client);
    endpoint.state().is_stalled = true;
    client.ask("HSET n:2 text dog");
    until("the dog is on its way", || endpoint.state().requests.len() == 2);
    await_info(&mut replica.client(), "embedding_backlog 1");
    // The stop does not wait for the endpoint, and the saved index keeps its backlog.
    client.send(&request(&["SHUTDOWN"]));
    primary.expect_success();
    assert_eq!(endpoint.take_texts(), ["cat", "dog"]);
    endpoint.state().is_stalled = false;

    let primary = start_with("counter");
    await_info(&mut primary.client(), "embedding_backlog 0 texts_embedded 1");
    primary.kill();
    replica.client().check("REPLICAOF NO ONE", OK);
    await_vectors(&mut replica.client());
    assert_eq!(endpoint.take_texts(), ["dog", "dog"]);

    let primary = start_with("other");
    let client = &mut primary.client();
    assert!(nearest(client, "cat").contains("vectors of the model counter"));
    client.check("FT.DROPINDEX index", OK);
    create(client);
    await_vectors(client);
    assert_eq!(endpoint.take_texts(), ["cat", "dog"]);
}

#[test]
fn a_rejected_text_holds_up_no_other() {
    let endpoint = Endpoint::start();
    let server = start(&endpoint, "");
    let client = &mut server.client();
    ["n:1 text cat", "n:2 text poison", "n:3 text dog"]
        .iter()
        .for_each(|it| _ = client.ask(&format!("HSET {it}")));
    create(client);
    await_info(client, "embedding_backlog 0 texts_embedded 2 texts_rejected 1");
    assert!(info(client).contains("HTTP 400: it is poisonous last indexing error key n:2"));
    client.ask("HSET n:2 other 1");
    assert!(info(client).contains("embedding_backlog 0 texts_embedded 2 texts_rejected 1"));
    client.ask("HSET n:2 text bird");
    await_info(client, "embedding_backlog 0 texts_embedded 3 texts_rejected 0");
}

#[test]
fn the_rejection_of_an_outdated_text_spares_the_new_one() {
    let endpoint = Endpoint::start();
    let server = start(&endpoint, "");
    let client = &mut server.client();
    create(client);
    endpoint.state().is_stalled = true;
    client.ask("HSET n:1 text poison");
    until("the poison is on its way", || endpoint.state().requests.len() == 1);
    client.ask("HSET n:1 text cat");
    expect(client, "FT.SEARCH index cat", "n:1");
    endpoint.state().is_stalled = false;
    await_info(client, "embedding_backlog 0 texts_embedded 1 texts_rejected 0");
}

#[test]
fn a_text_at_which_the_endpoint_fails_is_tried_alone_and_then_rejected() {
    let endpoint = Endpoint::start();
    let server = start(&endpoint, "");
    let client = &mut server.client();
    ["n:1 text whale", "n:2 text dog"].iter().for_each(|it| _ = client.ask(&format!("HSET {it}")));
    create(client);
    await_info(client, "HTTP 500: too large] embedding_backlog 1 texts_embedded 1");
    endpoint.take_texts();
    ["n:3 text cat", "n:4 text bird"].iter().for_each(|it| _ = client.ask(&format!("HSET {it}")));
    await_info(client, "texts_embedded 3");
    let mut writes = 0;
    until("the whale is given up", || {
        server.clock.skip(60_000);
        // A write wakes the job, whose timer does not follow this clock.
        writes += 1;
        client.ask(&format!("HSET n:2 other {writes}"));
        info(client).contains("status OK] embedding_backlog 0 texts_embedded 3 texts_rejected 1")
    });
    assert!(info(client).contains("HTTP 500: too large last indexing error key n:1"));
    let is_whale = |text: &String| text == "whale";
    assert!(endpoint.state().requests.iter().all(|it| it.len() == 1 || !it.iter().any(is_whale)));
    // A failure of the whole call would have paused the job.
    assert_eq!(info_field(client, "search_embedder_failures"), "0");
}

#[test]
fn a_text_gets_its_vector_after_a_failure_that_it_has_not_caused() {
    let endpoint = Endpoint::start();
    let server = start(&endpoint, "");
    let client = &mut server.client();
    create(client);
    endpoint.state().answers.push_back((500, "", "try again"));
    client.ask("HSET n:1 text cat");
    await_info(client, "status OK] embedding_backlog 0 texts_embedded 1 texts_rejected 0");
    assert_eq!(endpoint.take_texts(), ["cat", "cat", "test"]);
}

#[test]
fn a_vector_of_another_length_is_asked_for_again() {
    let endpoint = Endpoint::start();
    let server = start(&endpoint, "");
    let client = &mut server.client();
    create(client);
    endpoint.state().answers.push_back((200, "", r#"{"data":[{"embedding":[]}]}"#));
    client.ask("HSET n:1 text cat");
    await_info(client, "embedding_backlog 0 texts_embedded 1");
    assert_eq!(endpoint.take_texts(), ["cat", "cat"]);
}

#[test]
fn failures_are_shown_and_tried_again_when_the_endpoint_says() {
    let endpoint = Endpoint::start();
    let directory = Directory::new();
    let key_file = format!("{}/key", directory.path());
    std::fs::create_dir_all(directory.path()).unwrap();
    std::fs::write(&key_file, "\u{feff}old-key\r\n").unwrap();
    let server = start(&endpoint, &format!("key_file={key_file}"));
    let client = &mut server.client();
    create(client);
    endpoint.state().answers.push_back((429, "retry-after: 100\r\n", "old-key is too fast"));
    client.ask("HSET n:1 text cat");
    await_info(client, "HTTP 429: (the key) is too fast");
    assert_eq!(endpoint.state().authorization, "Bearer old-key");
    assert_eq!(info_field(client, "search_embedder_failures"), "1");
    std::fs::write(&key_file, "new-key").unwrap();
    server.clock.skip(50_000);
    client.ask("HSET n:2 text dog");

    endpoint.state().answers.push_back((503, "", "busy"));
    assert_eq!(nearest(client, "bird"), "0");
    assert_eq!(endpoint.take_texts(), ["bird", "bird", "cat"]);
    assert_eq!(endpoint.state().authorization, "Bearer new-key");
    for (answer, said) in [
        ((401, "", "new-k** is wrong"), "the key is not accepted"),
        ((307, "location: /elsewhere\r\n", ""), "HTTP 307"),
        ((200, "", r#"{"data":[]}"#), "one vector for each text"),
        ((200, "", r#"{"data":[{"embedding":[1]}]}"#), "vectors of 1 dimensions"),
    ] {
        endpoint.state().answers.push_back(answer);
        let reply = nearest(client, "bird");
        assert!(reply.contains(said), "{reply}");
    }
    server.clock.skip(50_000);
    client.ask("HSET n:3 text bird");
    await_info(client, "status OK] embedding_backlog 0");
}

#[test]
fn a_throttled_batch_keeps_its_size_unless_it_is_too_large() {
    let endpoint = Endpoint::start();
    let server = start(&endpoint, "");
    let client = &mut server.client();
    (1..=4).for_each(|number| _ = client.ask(&format!("HSET n:{number} text cat{number}")));
    endpoint.state().answers.extend([(429, "", "Slow down"), (429, "", "Request too large")]);
    create(client);
    await_info(client, "texts_embedded 4");
    assert_eq!(Vec::from_iter(endpoint.state().requests.iter().map(Vec::len)), [4, 4, 2, 2]);
}

#[test]
fn an_endpoint_may_need_a_query_its_own_header_and_no_format() {
    let endpoint = Endpoint::start();
    let directory = Directory::new();
    let key_file = format!("{}/key", directory.path());
    std::fs::create_dir_all(directory.path()).unwrap();
    std::fs::write(&key_file, "secret").unwrap();
    let options = format!("model=m&encoding_format=none&key_header=api-key&key_file={key_file}");
    let declaration = endpoint.declaration(&options).replace('?', "%3Fapi-version=1&a=b?");
    let server =
        TestServer::with("memory:", |it| _ = it.set("search-embedders", &declaration).unwrap());
    let client = &mut server.client();
    create(client);
    client.ask("HSET n:1 text cat");
    await_info(client, "texts_embedded 1");
    let (head, body) = endpoint.state().last.clone();
    assert_eq!(head[0], "POST /v1/embeddings?api-version=1&a=b HTTP/1.1");
    assert!(head.contains(&"api-key: secret".to_owned()), "{head:?}");
    assert_eq!(endpoint.state().authorization, "");
    assert_eq!(body, serde_json::json!({ "model": "m", "input": ["cat"] }));
}

#[test]
fn a_query_waits_without_holding_up_others_and_not_for_ever() {
    let endpoint = Endpoint::start();
    let server = start(&endpoint, "timeout_ms=2000");
    let client = &mut server.client();
    create(client);
    endpoint.state().is_stalled = true;
    client.send(&query_for("cat"));
    until("the cat is on its way", || endpoint.state().requests.len() == 1);
    server.client().check("FLUSHDB", OK);
    assert!(flat(&client.read_value()).contains("no answer"));
    endpoint.state().is_stalled = false;

    create(client);
    client.check_in_multi("MULTI", OK);
    assert_eq!(nearest(client, "cat"), "QUEUED");
    expect(client, "EXEC", "cannot wait for an embedder");
    assert!(nearest(client, " ").contains("is empty"));
}

#[test]
fn no_vector_is_written_while_writes_are_paused() {
    let endpoint = Endpoint::start();
    let server = start(&endpoint, "");
    let client = &mut server.client();
    create(client);
    endpoint.state().is_stalled = true;
    client.ask("HSET n:1 text cat");
    until("the cat is on its way", || endpoint.state().requests.len() == 1);
    client.check("CLIENT PAUSE 600000 WRITE", OK);
    endpoint.state().is_stalled = false;
    // The second attempt of this query comes hundreds of milliseconds later.
    endpoint.state().answers.push_back((503, "", ""));
    assert_eq!(nearest(client, "cat"), "0");
    client.check("CLIENT UNPAUSE", OK);
    await_vectors(client);
}

#[test]
fn wrong_fields_are_refused() {
    let endpoint = Endpoint::start();
    let server = start(&endpoint, "dimensions=3");
    let client = &mut server.client();
    create(client);
    let field = format!("{VECTOR} SOURCE text");
    for (schema, said) in [
        (format!("text TAG w {field}"), "no TEXT field"),
        (format!("text TEXT w {}", field.replace("pets", "cars")), "does not declare"),
        (format!("text TEXT w {}", field.replace("DIM 3", "DIM 4")), "3 dimensions"),
        (format!("text TEXT w {}", field.replace("FLOAT32", "FLOAT64")), "FLOAT32"),
        (format!("text TEXT w {}", VECTOR.replace("10", "8")), "go together"),
        (format!("text TEXT text AS w {field}"), "would write where"),
        (format!("title AS text TEXT v {field}"), "would write where"),
        ("v_model TEXT".to_owned(), "would write where"),
    ] {
        expect(client, &format!("FT.CREATE other SCHEMA {schema}"), said);
    }
    client.check(&format!("FT.CREATE same SCHEMA text TEXT v {field} v_model TAG"), OK);
    expect(client, "CONFIG SET search-embedders a", "immutable");
    client.check("ACL SETUSER reader on nopass %R~* +@all", OK);
    client.check("AUTH reader any", OK);
    expect(client, &format!("FT.CREATE mine SCHEMA text TEXT w {field}"), "NOPERM");
}

#[test]
fn a_wrong_declaration_stops_the_start() {
    for (declaration, said) in [
        ("a", "NAME=openai:URL"),
        ("a=openai:http://127.0.0.1:1", "model= is missing"),
        ("a=openai:127.0.0.1?model=m", "https://HOST/v1"),
        ("a=openai:http://user:key@127.0.0.1:1?model=m", "key_file"),
        ("a=openai:http://127.0.0.1:1?model=m&bath=1", "bath is unknown"),
        ("a=openai:http://127.0.0.1:1?model=m&batch=4096", "from 1 to 2048"),
        ("a=openai:http://127.0.0.1:1?model=m&key_file=absent", "absent"),
        ("a=openai:http://127.0.0.1:1?model=m a=openai:http://127.0.0.1:1?model=n", "twice"),
    ] {
        let mut config = Config::default();
        for (name, value) in
            [("port", "0"), ("engine", "memory:"), ("search-embedders", declaration)]
        {
            config.set(name, value).unwrap();
        }
        let started = Server::start(&Host::system(IoBackend::Auto).unwrap(), &config);
        let error = started.map(drop).unwrap_err().to_string();
        assert!(error.contains(said), "{declaration}: {error}");
    }
}
