//! The import of append-only files. `scripts/redis-replication` imports those of real servers.

use ferrokit_server::fuzzing::Commands;

use super::fixture;
use super::program::Place;
use crate::support::{Value, request};

pub(super) fn commands(lines: &[&str]) -> Vec<u8> {
    lines.iter().flat_map(|line| request(&line.split(' ').collect::<Vec<_>>())).collect()
}

#[test]
fn the_parts_of_a_manifest_are_replayed_in_order_and_nothing_expires_meanwhile() {
    let first = commands(&[
        "SELECT 0",
        "APPEND text !",
        "SET renewed 1 PXAT 1000",
        "SETEX relative 5000 v",
    ]);
    let second = commands(&["SELECT 0", "INCR renewed", "PERSIST renewed", "SET gone 1 PXAT 1000"]);
    let place = Place::with(&[
        ("base.rdb", &fixture("redis-7.2")),
        ("first one.aof", &[b"#TS:1700000000\r\n", first.as_slice()].concat()),
        ("second.aof", &second),
        (
            "a.manifest",
            b"file \"first one.aof\" seq 1 type i\r\nfile old seq 1 type h\nfile base.rdb seq 2 type b\n\
              file second.aof seq 2 type i",
        ),
    ]);
    place.expect("import .", 0, "and 8 commands");
    let server = place.serve("");
    let mut client = server.client();
    client.check("MGET text renewed gone", "*3\r\n$6\r\nhello!\r\n$1\r\n2\r\n$-1\r\n");
    assert!(matches!(client.ask("TTL relative"), Value::Integer(4900..=5000)));
    client.check("FCALL answer 0", ":42\r\n");
}

#[test]
fn only_the_last_file_may_be_torn() {
    let whole = commands(&["SET a 1"]);
    let transaction = commands(&["MULTI", "SET a 2", "SET b 2"]);
    for (end, bytes) in [(&transaction[..], 69), (&transaction[..20], 20), (&[0; 300], 300)] {
        let torn = [&whole, end].concat();
        let manifest = b"file torn.aof seq 1 type i\nfile next.aof seq 2 type i\n";
        let place =
            Place::with(&[("torn.aof", &torn), ("next.aof", &whole), ("a.manifest", manifest)]);
        place.expect("import a.manifest", 1, "next.aof is cut off");
        place.expect("import torn.aof", 0, &format!("the last {bytes} bytes"));
        place.serve("").client().check("MGET a b", "*2\r\n$1\r\n1\r\n$-1\r\n");
    }
}

#[test]
fn damage_and_failing_commands_are_named_and_leave_no_keys() {
    let start = commands(&["SET a 1"]);
    for (rest, error) in [
        (b"junk\r\n".to_vec(), "no command begins here"),
        ([&[0, 0], start.as_slice()].concat(), "zeros are followed by more"),
        (commands(&["GRAPH.QUERY g 1"]), "at offset 27, the command GRAPH.QUERY 'g'"),
        (commands(&["MULTI", "LPUSH a 1", "EXEC"]), "WRONGTYPE"),
        (commands(&["CONFIG SET dir /"]), "no change of the data"),
        (commands(&["MIGRATE 127.0.0.1 0 a 0 1"]), "no change of the data"),
    ] {
        let place = Place::with(&[("a.aof", &[start.clone(), rest].concat())]);
        place.expect("import a.aof", 1, error);
        if error.contains("GRAPH.QUERY") {
            // The store is empty, or it would refuse this.
            place.expect("import a.aof --skip-unsupported", 0, "left out 1 commands");
        }
    }
}

/// The body of the fuzz target, on every truncation and a change of every byte.
#[test]
fn no_change_of_a_file_makes_the_reader_panic_or_allocate_by_its_numbers() {
    let file = commands(&["SELECT 1", "MULTI", "RPUSH list a b", "SET k v", "EXEC"]);
    let mut server = Commands::new().unwrap();
    server.replay(&file).unwrap();
    server.replay(b"*2000000000\r\n$4000000000\r\n").unwrap();
    let mut failures = 0;
    for index in 0..file.len() {
        server.replay(&file[..index]).unwrap();
        let mut changed = file.clone();
        changed[index] ^= 0x11;
        failures += usize::from(server.replay(&changed).is_err());
    }
    assert!(failures > file.len() / 2, "{failures}");
}
