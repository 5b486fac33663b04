//! Where the keys of each command are and how it uses them, as COMMAND reports.

use crate::support::{Client, TestServer, Value};

/// All commands with keys. Positions count from the start of a request. The last key of a range
/// counts from its first one, or from the end if it is negative.
const KEY_SPECS: &str = include_str!("key_specs.txt");

fn pairs(map: &Value) -> impl Iterator<Item = (&str, &Value)> {
    map.array().chunks(2).map(|pair| (pair[0].text(), &pair[1]))
}

fn get<'v>(map: &'v Value, name: &str) -> &'v Value {
    pairs(map).find(|(known, _)| *known == name).unwrap_or_else(|| panic!("no {name}")).1
}

fn number(map: &Value, name: &str) -> i64 {
    get(map, name).integer()
}

/// A key specification in a line.
fn line(spec: &Value) -> String {
    let mut access: Vec<&str> = get(spec, "flags").array().iter().map(Value::text).collect();
    access.sort_unstable();
    let begin = get(spec, "begin_search");
    let find = get(spec, "find_keys");
    let place = match (get(begin, "type").text(), get(find, "type").text()) {
        ("unknown", "unknown") => "?".to_owned(),
        ("index", "range") => {
            let begin = get(begin, "spec");
            let find = get(find, "spec");
            assert_eq!(number(find, "limit"), 0);
            let first = number(begin, "index");
            let last = number(find, "lastkey");
            format!("at {first} to {last} by {}", number(find, "keystep"))
        }
        ("index", "keynum") => {
            let index = number(get(begin, "spec"), "index");
            match number(get(find, "spec"), "keystep") {
                1 => format!("counted at {index}"),
                step => format!("counted at {index} by {step}"),
            }
        }
        ("keyword", "range") => {
            let begin = get(begin, "spec");
            let limit = number(get(find, "spec"), "limit");
            let keyword = get(begin, "keyword").text();
            let from = number(begin, "startfrom");
            format!("behind {keyword} from {from} limit {limit}")
        }
        other => panic!("{other:?}"),
    };
    format!("{} {place}", access.join(","))
}

/// The key specifications of a command and its subcommands, unless it is a module's.
fn collect(command: &Value, found: &mut Vec<(String, String)>) {
    let fields = command.array();
    if fields[2].array().iter().any(|flag| flag.text() == "module") {
        return;
    }
    let lines: Vec<String> = fields[8].array().iter().map(line).collect();
    if !lines.is_empty() {
        found.push((fields[0].text().to_owned(), lines.join("; ")));
    }
    fields[9].array().iter().for_each(|subcommand| collect(subcommand, found));
}

#[test]
fn the_key_specifications_are_those_of_redis() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let mut found = Vec::new();
    client.ask("COMMAND").array().iter().for_each(|command| collect(command, &mut found));
    found.sort_unstable();
    for ((name, specs), expected) in found.iter().zip(KEY_SPECS.lines()) {
        assert_eq!(format!("{name}: {specs}"), expected);
    }
    assert_eq!(found.len(), KEY_SPECS.lines().count(), "a command was added or taken away");
}

/// The keys of a request and how each is used, from COMMAND GETKEYSANDFLAGS.
fn keys(client: &mut Client, request: &str) -> String {
    let found = client.ask(&format!("COMMAND GETKEYSANDFLAGS {request}"));
    if let Value::Error(text) = &found {
        return text.clone();
    }
    let line = |pair: &Value| {
        let mut access: Vec<&str> = pair.array()[1].array().iter().map(Value::text).collect();
        access.sort_unstable();
        format!("{} {}", pair.array()[0].text(), access.join(","))
    };
    let lines: Vec<String> = found.array().iter().map(line).collect();
    lines.join("; ")
}

#[test]
fn keys_are_found_with_what_is_done_with_them() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    for (request, expected) in [
        ("GET a", "a RO,access"),
        ("SET a 1", "a OW,update"),
        ("SET a 1 EX 5 GET", "a RW,access,update"),
        ("RENAME a b", "a RW,access,delete; b OW,update"),
        ("COPY a b DB 1", "a RO,access; b OW,update"),
        ("MSET a 1 b 2", "a OW,update; b OW,update"),
        ("MEMORY USAGE a", "a RO"),
        ("BITOP AND d a b", "d OW,update; a RO,access; b RO,access"),
        ("BITFIELD a GET u8 0", "a RO,access"),
        ("BITFIELD a OVERFLOW SAT SET u8 0 1", "a RW,access,update"),
        ("BITFIELD a GET u8 0 OVERFLOW WRAP", "a RO,access"),
        ("BITFIELD a GET u8", "a RW,access,update"),
        ("BITFIELD a MATCH u8 0", "a RW,access,update"),
        ("PFMERGE d a", "d RW,access,insert; a RO,access"),
        ("SORT a BY w_* GET o_*", "a RO,access"),
        ("SORT a STORE d STORE e", "a RO,access; e OW,update"),
        ("SORT a BY STORE b LIMIT STORE c", "a RO,access"),
        ("ZUNIONSTORE d 2 a b WEIGHTS 1 2", "d OW,update; a RO,access; b RO,access"),
        ("XREAD COUNT 1 STREAMS a b 0 0", "a RO,access; b RO,access"),
        ("SSUBSCRIBE a", "ERR The command has no key arguments"),
        ("GET", "ERR Invalid number of arguments specified for command"),
    ] {
        assert_eq!(keys(&mut client, request), expected, "{request}");
    }
}
