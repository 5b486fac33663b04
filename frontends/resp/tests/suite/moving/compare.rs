//! `compare` finds each kind of difference, and waits for a server that lags.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Stdio;

use super::{add_library, assert_equal, comparison, filled, printed, run_all};
use crate::support::{TestServer, command, info_field, until};

/// Commands for the second server, and what is reported.
const CHANGES: &[(&str, &str)] = &[
    ("SET text hallo", "text\": the strings differ"),
    ("SETRANGE paged 139999 x", "paged\": the strings differ"),
    ("APPEND small 0", "small\": the lengths are 2 and 3"),
    ("DEL medium", "medium\": missing on 127.0.0.1:SECOND"),
    ("SET extra 1", "extra\": missing on 127.0.0.1:FIRST"),
    ("DEL large;SADD large 1", "large\": the types are string and set"),
    ("PEXPIRE huge 100000", "huge\": the times to live are none and "),
    ("PEXPIREAT expiring 4000000099000", "expiring\": the times to live are "),
    ("LSET list 1 2", "list\": the elements differ"),
    ("LSET list:long -1 0", "list:long\": the elements differ"),
    ("SREM set a;SADD set z", "set\": the members differ"),
    ("SREM set:long m9;SADD set:long z", "set:long\": the members differ"),
    ("ZADD ranking 0.10000000000000002 d", "ranking\": members or scores differ"),
    ("HSET hash name bob", "hash\": the fields differ"),
    ("HSET hash:long f77 0", "hash:long\": the fields differ"),
    ("HSET more b 2", "more\": the lengths are 1 and 2"),
    ("HSET only a 1", "only\": missing on 127.0.0.1:FIRST"),
    ("HPERSIST session FIELDS 1 c", "session\": the expiries of fields differ"),
    ("HEXPIRE session:long 999 FIELDS 1 f200", "session:long\": the expiries of fields differ"),
    (
        "XCLAIM stream readers bob 0 3-1",
        "stream\": the pending entries of the group \"readers\" differ",
    ),
    ("XSETID stream:gaps 9-0", "stream:gaps\": last-generated-id of the stream differs"),
    ("XGROUP CREATECONSUMER stream:empty nobody c", "stream:empty\": the consumers of the group"),
    ("XADD late 301-1 a 2", "late\": the entries differ"),
    ("SELECT 4;SET far 1", "far\": missing on 127.0.0.1:FIRST"),
];

#[test]
fn each_difference_is_named() {
    let servers = [filled("memory:", 7.4), filled("lsm:{}", 7.4)];
    let [first, second] = servers.each_ref().map(|it| it.server.port());
    let mut clients = servers.each_ref().map(TestServer::client);
    for client in &mut clients {
        run_all(client, (1..=300).map(|it| format!("XADD late {it}-1 a 1")));
        client.ask("HSET more a 1");
    }
    // It only fills the cache in the header.
    clients[0].ask("PFCOUNT sketch");
    assert_equal(first, second);

    clients[0].ask("XADD late 301-1 a 1");
    add_library(&mut clients[0]);
    run_all(&mut clients[1], CHANGES.iter().flat_map(|(it, _)| it.split(';')).map(String::from));
    let text = printed(&comparison(first, second, &["--pause", "1"]), 1);
    for (_, report) in CHANGES {
        let report =
            report.replace("FIRST", &first.to_string()).replace("SECOND", &second.to_string());
        assert!(text.contains(&format!(", key \"{report}")), "{report} is not in {text}");
    }
    assert!(text.contains("library \"tools\": missing on"), "{text}");
    assert!(text.contains(&format!("different: {} differences", CHANGES.len() + 1)), "{text}");
    let text = printed(&comparison(first, second, &["--rechecks=0", "--limit", "2"]), 1);
    assert!(text.contains("stopped after 2 differences"), "{text}");
}

#[test]
fn a_key_that_arrives_late_is_no_difference() {
    let servers = [TestServer::on("memory:"), TestServer::on("memory:")];
    let [first, second] = servers.each_ref().map(|it| it.server.port());
    servers[0].client().check("SET key 1", "+OK\r\n");
    std::thread::scope(|scope| {
        let running =
            scope.spawn(|| comparison(first, second, &["--pause", "20", "--rechecks", "999"]));
        let mut lagging = servers[1].client();
        until("the key is missed", || {
            info_field(&mut lagging, "keyspace_misses").parse::<u32>().unwrap() > 3
        });
        lagging.check("SET key 1", "+OK\r\n");
        assert_eq!(printed(&running.join().unwrap(), 0).lines().next(), Some("equal: 1 keys"));
    });
}

#[test]
fn a_reading_user_suffices_and_no_password_is_shown() {
    let server = filled("memory:", 7.4);
    let rules = "on >s3:cr@t ~* +@read +select +info +function|list";
    server.client().check(&format!("ACL SETUSER ann {rules}"), "+OK\r\n");
    for (password, code) in [("s3%3Acr@t", 0), ("s3wrong", 2)] {
        let address = format!("redis://ann:{password}@127.0.0.1:{}", server.server.port());
        let output = command(&["compare", &address, &address]).stdout(Stdio::piped()).output();
        let text = printed(&output.unwrap(), code);
        assert!(!text.contains("s3") && text.contains("WRONGPASS") == (code == 2), "{text}");
    }
}

#[test]
fn the_variable_supplies_a_password_only_where_one_is_lacking() {
    let servers = [(); 2].map(|()| filled("memory:", 7.4));
    let [open, guarded] = servers.each_ref().map(|it| format!("127.0.0.1:{}", it.server.port()));
    let mut client = servers[1].client();
    client.check("ACL SETUSER ann on >hers ~* +@all", "+OK\r\n");
    client.check("CONFIG SET requirepass secret", "+OK\r\n");
    for (login, variable, code, expected) in [
        ("", Some("secret"), 0, "equal"),
        ("ann:@", Some("hers"), 0, "equal"),
        ("ann:hers@", Some("wrong"), 0, "equal"),
        ("", Some("wrong"), 2, "WRONGPASS"),
        ("", None, 2, "needs a password: set REDISCLI_AUTH"),
    ] {
        let mut compare = command(&["compare", &open, &format!("redis://{login}{guarded}")]);
        compare.env_remove("REDISCLI_AUTH");
        compare.envs(variable.map(|password| ("REDISCLI_AUTH", password)));
        let text = printed(&compare.stdout(Stdio::piped()).output().unwrap(), code);
        assert!(text.contains(expected), "{login} with {variable:?}: {text}");
    }
}

/// Compares through a proxy, behind which the first server does not say that it is ferrokit.
fn compare_as_redis(first: u16, second: u16, code: i32) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let server = TcpStream::connect(("127.0.0.1", first)).unwrap();
    std::thread::scope(|scope| {
        let running = scope.spawn(|| comparison(port, second, &["--rechecks=0"]));
        let (mut tool, _) = listener.accept().unwrap();
        let mut question = crate::support::request(&["INFO", "server"]);
        tool.read_exact(&mut question).unwrap();
        tool.write_all(b"+redis_version:8.8.0\r\n").unwrap();
        let mut replies = server.try_clone().unwrap();
        let mut back = tool.try_clone().unwrap();
        scope.spawn(move || std::io::copy(&mut replies, &mut back));
        _ = std::io::copy(&mut tool, &mut &server);
        server.shutdown(Shutdown::Both).unwrap();
        printed(&running.join().unwrap(), code)
    })
}

/// Runs commands on two servers, and then each change on the first, which passes for Redis.
pub(super) fn check_beside_redis(common: &str, changes: &[(&str, i32, &str)]) {
    let servers = [TestServer::on("memory:"), TestServer::on("memory:")];
    let [first, second] = servers.each_ref().map(|it| it.server.port());
    for (change, code, report) in changes {
        for server in &servers {
            let commands = ["FLUSHALL"].into_iter().chain(common.split(';'));
            run_all(&mut server.client(), commands.map(String::from));
        }
        run_all(&mut servers[0].client(), change.split(';').map(String::from));
        let text = compare_as_redis(first, second, *code);
        assert!(text.contains(report), "{change}: {text}");
    }
}

#[test]
fn beside_redis_only_what_it_replicates_of_a_group_counts() {
    let changes = [
        ("XAUTOCLAIM s g idle 3600000 0", 0, "not counted"),
        ("XREADGROUP GROUP g c STREAMS s 0", 0, "not counted"),
        ("XGROUP SETID s g 1 ENTRIESREAD 0", 0, "not counted"),
        ("XCLAIM s g other 0 1", 1, "the pending entries"),
        ("XACK s g 1", 1, "pending of the group"),
    ];
    check_beside_redis(
        "XADD s 1 a 1;XGROUP CREATE s g 0;XREADGROUP GROUP g c STREAMS s >",
        &changes,
    );
}

#[cfg(all(feature = "json", feature = "timeseries", feature = "vector-sets"))]
#[test]
fn beside_redis_the_values_of_modules_are_compared_by_their_contents() {
    let changes = [
        (
            r#"JSON.SET j $ {"b":2,"a":1};TS.ALTER t CHUNK_SIZE 128;VADD v VALUES 2 1 2.001 e"#,
            0,
            "equal: 3",
        ),
        ("JSON.SET j $.a 2", 1, "the documents differ"),
        ("TS.ADD t 2 1", 1, "the samples differ"),
        ("TS.ALTER t LABELS a b", 1, "labels of the series"),
        ("VADD v VALUES 2 1 3 e", 1, "the vectors differ"),
        ("VREM v e;VADD v VALUES 2 1 2 f", 1, "the vectors differ"),
        ("VSETATTR v e 1", 1, "the attributes differ"),
    ];
    check_beside_redis(
        r#"JSON.SET j $ {"a":1,"b":2};TS.ADD t 1 1;VADD v VALUES 2 1 2 e"#,
        &changes,
    );
}

#[cfg(feature = "graph")]
#[test]
fn graphs_are_compared_by_their_contents() {
    let changes = [
        ("GRAPH.QUERY g CREATE(a)DELETE(a)", 0, "equal: 1"),
        ("GRAPH.QUERY g MATCH(a{n:300})SET`a`.n=0", 1, "the nodes differ"),
        ("GRAPH.QUERY g MATCH(a{n:300})CREATE(a)-[:R]->(a)", 1, "the edges differ"),
        ("GRAPH.CONSTRAINT CREATE g MANDATORY NODE A PROPERTIES 1 n", 1, "the constraints differ"),
    ];
    check_beside_redis("GRAPH.QUERY g UNWIND(range(1,300))AS`n`CREATE(:A{n:n})-[:R]->()", &changes);
}

#[test]
fn what_a_server_has_beside_its_keys_is_compared_by_name() {
    let servers = [(); 2].map(|()| TestServer::on("hybridlog:"));
    let [first, second] = servers.each_ref().map(|it| it.server.port());
    let mut clients = servers.each_ref().map(TestServer::client);
    let definitions =
        ["TENANT CREATE shop", "CDC.CREATE f PREFIX k", "PIPELINE.CREATE p FROM f TO STREAM out"];
    run_all(&mut clients[0], definitions.map(String::from));
    let text = printed(&comparison(first, second, &["--pause", "1"]), 1);
    for what in ["tenant \"shop\"", "feed \"f\"", "pipeline \"p\""] {
        assert!(text.contains(&format!("{what}: missing on 127.0.0.1:{second}")), "{text}");
    }
    run_all(&mut clients[1], ["TENANT CREATE shop".to_owned()]);
    let told = comparison(first, second, &["--pause", "1"]).stderr;
    let told = String::from_utf8_lossy(&told);
    assert!(told.contains("not compared: the keys of the tenant \"shop\""), "{told}");
}

#[test]
fn definitions_of_one_name_are_compared() {
    let servers = [(); 2].map(|()| TestServer::on("hybridlog:"));
    let [first, second] = servers.each_ref().map(|it| it.server.port());
    for (server, [own, other]) in servers.iter().zip([["a", "b"], ["b", "a"]]) {
        let mut definitions = vec![
            format!("CDC.CREATE alike PREFIX x{own} PREFIX x{other}"),
            format!("CDC.CREATE f PREFIX k{own}"),
            format!("PIPELINE.CREATE p FROM f TO STREAM {own} PAUSED"),
        ];
        definitions
            .extend(cfg!(feature = "search").then(|| format!("FT.CREATE i SCHEMA {own} TAG")));
        run_all(&mut server.client(), definitions);
    }
    let text = printed(&comparison(first, second, &["--pause", "1"]), 1);
    assert!(text.contains("feed \"f\": the field 'prefixes' differs"), "{text}");
    assert!(text.contains("pipeline \"p\": the field 'stream' differs"), "{text}");
    let names_index = text.contains("index \"i\": the field 'attributes' differs");
    assert_eq!(names_index, cfg!(feature = "search"), "{text}");
    assert!(!text.contains("alike"), "{text}");
}
