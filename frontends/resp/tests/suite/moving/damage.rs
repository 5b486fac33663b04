//! A store with flipped bits: all but the damaged keys are served, listed and exported.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;

use super::program::Place;
use crate::support::{ChildServer, Client, Value, info_field, request, until};

const KEYS: usize = 1000;
const HYBRIDLOG: &str = "--engine hybridlog:store?page=64KiB";

fn value(number: usize) -> String {
    format!("value-{number:05}-{:v<90}", "")
}

/// Sends the commands as one pipeline.
fn pipeline(client: &mut Client, commands: impl Iterator<Item = String>) -> Vec<Value> {
    let requests: Vec<_> = commands.map(|it| request(&it.split(' ').collect::<Vec<_>>())).collect();
    client.send(&requests.concat());
    requests.iter().map(|_| client.read_value()).collect()
}

/// Makes a closed store in which three strings and a page of a hash are damaged.
fn damaged_store(engine: &str) -> Place {
    let place = Place::with(&[]);
    let server = place.serve(engine);
    let mut client = server.client();
    pipeline(&mut client, (0..KEYS).map(|n| format!("SET k{n} {}", value(n))));
    pipeline(&mut client, (0..KEYS).map(|n| format!("HSET hash f{n} {}", value(KEYS + n))));
    stop_and_damage(server, &place, &[300, 500, 700, KEYS + 500].map(value));
    place
}

/// Flips a bit wherever the store has one of the texts.
fn stop_and_damage(server: ChildServer, place: &Place, texts: &[String]) {
    let mut client = server.client();
    client.check("SAVE", "+OK\r\n");
    client.send(&request(&["SHUTDOWN"]));
    server.expect_success();
    for entry in std::fs::read_dir(place.path("store")).unwrap() {
        let path = entry.unwrap().path();
        let Ok(file) = File::options().read(true).write(true).open(path) else { continue };
        let mut bytes = Vec::new();
        (&file).take(2 << 20).read_to_end(&mut bytes).unwrap();
        for text in texts.iter().map(String::as_bytes) {
            let is_start = |at: &usize| bytes[*at] == text[0] && bytes[*at..].starts_with(text);
            for at in (0..bytes.len()).filter(is_start) {
                file.write_all_at(&[text[0] ^ 1], at as u64).unwrap();
            }
        }
    }
}

fn scanned(client: &mut Client, options: &str) -> BTreeSet<String> {
    client.scan(options).into_iter().collect()
}

fn check(engine: &str) {
    let engine = &format!("--engine {engine}");
    let place = damaged_store(engine);
    place.expect(&format!("export out.rdb {engine}"), 1, "(key \"hash\")");

    let server = place.serve(engine);
    let mut client = server.client();
    let is_error = |reply: &Value| matches!(reply, Value::Error(_));
    let replies = pipeline(&mut client, (0..KEYS).map(|n| format!("GET k{n}")));
    let (lost, sound): (Vec<_>, Vec<_>) = (0..KEYS).partition(|n| is_error(&replies[*n]));
    assert!(lost.contains(&500) && lost.len() < KEYS / 8, "{lost:?}");
    lost.iter().for_each(|n| assert!(is_error(&client.ask(&format!("GET k{n}"))), "k{n}"));
    sound.iter().for_each(|n| assert_eq!(replies[*n].text(), value(*n)));

    let names: BTreeSet<_> = sound.iter().map(|n| format!("k{n}")).collect();
    assert!(scanned(&mut client, "COUNT 50").is_superset(&names));
    assert_eq!(scanned(&mut client, "COUNT 50 TYPE string"), names);
    assert!(client.ask("KEYS k*").array().len() >= names.len());
    let listings = ["RANDOMKEY", "DBSIZE", "INFO keyspace"].repeat(20);
    assert!(!pipeline(&mut client, listings.into_iter().map(str::to_owned)).iter().any(is_error));
    assert_ne!(info_field(&mut client, "engine_damaged_blocks"), "0");
    assert!(info_field(&mut client, "engine_last_damage").contains("corruption"));

    client.check("SAVE", "+OK\r\n");
    client.check("SET source 1", "+OK\r\n");
    let restore =
        "return redis.call('RESTORE', 'k300', 0, redis.call('DUMP', 'source'), 'REPLACE')";
    client.send(&request(&["EVAL", restore, "2", "k300", "source"]));
    client.expect(b"+OK\r\n");
    client.check("SADD set 1", ":1\r\n");
    client.check("SUNIONSTORE k700 set", ":1\r\n");
    client.check("DEL k500 hash", ":2\r\n");
    client.check("GET k500", "$-1\r\n");
    for n in lost {
        client.check(&format!("SET k{n} new"), "+OK\r\n");
        client.check(&format!("GET k{n}"), "$3\r\nnew\r\n");
    }
    place.expect(
        "import out.rdb --engine logmap:copy",
        0,
        &format!("imported {} keys", names.len()),
    );
}

#[test]
fn damage_in_lsm_costs_only_its_keys() {
    check("lsm:store?compression=none");
}

#[test]
fn damage_in_hybridlog_costs_only_its_keys() {
    check("hybridlog:store?page=64KiB");
}

#[test]
fn an_export_with_little_memory_saves_what_damage_has_left() {
    let place = Place::with(&[]);
    let server = place.serve(&format!("{HYBRIDLOG}&index=4MiB"));
    pipeline(&mut server.client(), (0..2 * KEYS).map(|n| format!("SET k{n} {}", value(n))));
    // Two flips hide the record's key, so no index can be built from the pages.
    stop_and_damage(server, &place, &[value(300), "00300-vvv".to_owned()]);
    place.expect(&format!("export out.rdb {HYBRIDLOG}&memory=1MiB"), 1, "the file is incomplete");
    place.expect(
        "import out.rdb --engine logmap:copy",
        0,
        &format!("imported {} keys", 2 * KEYS - 1),
    );
}

fn replica_of(primary: &ChildServer, place: &Place) -> ChildServer {
    place.serve(&format!("{HYBRIDLOG} --replicaof 127.0.0.1 {}", primary.port))
}

fn await_len(replica: &ChildServer, len: i64) {
    let mut client = replica.client();
    until("the key arrives", || matches!(client.ask("STRLEN k"), Value::Integer(it) if it == len));
}

#[test]
fn a_replica_copies_its_primary_when_an_edit_meets_damage() {
    let places = [Place::with(&[]), Place::with(&[])];
    let primary = places[0].serve(HYBRIDLOG);
    let mut client = primary.client();
    client.check(&format!("SET k {:x<6000}", value(0)), "+OK\r\n");
    let replica = replica_of(&primary, &places[1]);
    await_len(&replica, 6000);
    // The second text is the key of the record with the primary's address.
    stop_and_damage(replica, &places[1], &[value(0), "primary".to_owned()]);

    let replica = replica_of(&primary, &places[1]);
    client.check("APPEND k x", ":6001\r\n");
    await_len(&replica, 6001);
}

#[test]
fn a_primary_with_a_damaged_lineage_keeps_what_its_replica_lacks() {
    let places = [Place::with(&[]), Place::with(&[])];
    let primary = places[0].serve(HYBRIDLOG);
    let replica = replica_of(&primary, &places[1]);
    let mut client = primary.client();
    client.check("SET k old", "+OK\r\n");
    client.check("WAIT 1 0", ":1\r\n");
    stop_and_damage(replica, &places[1], &[]);
    client.check("SET k new", "+OK\r\n");
    stop_and_damage(primary, &places[0], &["epochs".to_owned()]);

    let primary = places[0].serve(&format!("{HYBRIDLOG} --repl-startup-wait 1500"));
    let _replica = replica_of(&primary, &places[1]);
    let mut client = primary.client();
    until("the primary leads", || !matches!(client.ask("SET other 1"), Value::Error(_)));
    client.check("GET k", "$3\r\nnew\r\n");
}

#[test]
#[cfg(feature = "search")]
fn a_server_starts_with_damaged_functions_indexes_and_records_of_replication() {
    let places = [Place::with(&[]), Place::with(&[])];
    let primary = places[0].serve(HYBRIDLOG);
    let _replica = replica_of(&primary, &places[1]);
    let mut client = primary.client();
    let library = "#!lua name=l\nredis.register_function('f', function() return 7 end)";
    client.send(&request(&["FUNCTION", "LOAD", library]));
    client.read_value();
    client.check("FT.CREATE catalogue SCHEMA title TEXT", "+OK\r\n");
    client.check("SET k v", "+OK\r\n");
    client.check("WAIT 1 0", ":1\r\n");
    stop_and_damage(primary, &places[0], &["#!lua", "catalogue", "dataset"].map(str::to_owned));

    let primary = places[0].serve(&format!("{HYBRIDLOG} --repl-startup-wait 0"));
    let mut client = primary.client();
    client.check("APPEND k w", ":2\r\n");
    client.check("FUNCTION LIST", "*0\r\n");
    client.check("FLUSHALL", "+OK\r\n");
}
