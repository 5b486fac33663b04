//! Vector sets come from Redis, and answer as they did there.
//!
//! Beside its sets, the fixture has their payloads and the answers of Redis 8.8 in two hashes.

use ferrokit_redis::dump::crc64;
use ferrokit_storage::sim::SimMachine;

use super::replicated_forms::{check, words};
use super::{fixture, load, run_all};
use crate::support::{Client, TestServer, Value};

/// Each key with its M.
const SETS: [(&str, i64); 5] =
    [("floats", 4), ("bytes", 5), ("bits", 4), ("reduced", 4), ("matrix", 4)];

fn loaded() -> TestServer {
    let server = TestServer::on("memory:");
    let report = load(server.server.store(), &fixture("redis-8.8-vectors")).unwrap();
    assert_eq!((report.keys, report.skipped.count), (7, 0));
    server
}

/// Runs a script on a key. Its arguments may be any bytes.
fn eval(client: &mut Client, script: &str, key: &str, arguments: &[&[u8]]) -> Value {
    let request = [&[b"EVAL", script.as_bytes(), b"0", key.as_bytes()], arguments].concat();
    client.send(format!("*{}\r\n", request.len()).as_bytes());
    for word in request {
        client.send(&[format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
    }
    client.read_value()
}

fn restore(client: &mut Client, key: &str, payload: &[u8]) -> String {
    let script = "return redis.pcall('restore', ARGV[1], 0, ARGV[2], 'replace')";
    words(&eval(client, script, key, &[payload]))
}

/// The payload that Redis has made of a set.
fn payload_of_redis(client: &mut Client, key: &str) -> Vec<u8> {
    let script = "return {redis.call('hget', 'payloads', ARGV[1]):byte(1, -1)}";
    eval(client, script, key, &[]).array().iter().map(|byte| byte.integer() as u8).collect()
}

/// Dumps a set, and restores it. That checks all that the commands rely on.
fn dump_and_restore(client: &mut Client, key: &str) {
    let script = "return redis.call('restore', ARGV[1], 0, redis.call('dump', ARGV[1]), 'replace')";
    assert_eq!(words(&eval(client, script, key, &[])), "OK", "{key}");
}

/// Numbers may differ by their rounding.
fn check_answers(client: &mut Client) {
    let are_alike = |(ours, theirs): (&str, &str)| match (ours.parse(), theirs.parse::<f64>()) {
        (Ok::<f64, _>(ours), Ok(theirs)) => (ours - theirs).abs() <= 1e-6 * theirs.abs(),
        _ => ours == theirs,
    };
    let answers = client.ask("HGETALL answers");
    assert!(answers.array().len() > 300);
    for pair in answers.array().chunks(2) {
        let [request, theirs] = [pair[0].text(), pair[1].text()];
        let ours = words(&client.ask(request));
        let has_same_length = ours.split(' ').count() == theirs.split(' ').count();
        let is_right = has_same_length && ours.split(' ').zip(theirs.split(' ')).all(are_alike);
        assert!(is_right, "{request}: {ours}, and not {theirs}");
    }
    for (key, degree) in SETS {
        let info = words(&client.ask(&format!("VINFO {key}")));
        assert!(info.contains(&format!("hnsw-m {degree} ")), "{info}");
        assert!(info.contains("attributes-count 3 "), "{info}");
    }
}

#[test]
fn a_file_and_a_payload_bring_vectors_attributes_links_and_projections() {
    let server = loaded();
    let client = &mut server.client();
    check_answers(client);
    for (key, _) in SETS {
        let payload = payload_of_redis(client, key);
        assert_eq!(restore(client, key, &payload), "OK");
        dump_and_restore(client, key);
    }
    check_answers(client);
}

#[test]
fn an_imported_set_can_be_changed_and_emptied() {
    let server = loaded();
    let client = &mut server.client();
    let vector = "VALUES 6 1 2 3 4 5 6";
    client.check(&format!("VADD matrix REDUCE 4 {vector} new NOQUANT M 4"), ":1\r\n");
    run_all(client, (0..24).map(|number| format!("VREM matrix {number}")));
    assert_eq!(words(&client.ask(&format!("VSIM matrix {vector} WITHSCORES"))), "new 1");
    client.check("VREM matrix new", ":1\r\n");
    client.check("EXISTS matrix", ":0\r\n");
}

#[test]
fn a_replayed_addition_gets_the_projection_of_redis_and_is_never_refused() {
    let sent = "VADD p REDUCE 3 VALUES 4 1 2 3 4 a NOQUANT\nVADD i VALUES 2 inf 1 a";
    check(sent, &[("VEMB p a", "5 -1 -2"), ("VEMB i a", "0 0")]);
}

#[test]
fn a_damaged_payload_is_refused_or_works() {
    let random = SimMachine::new(ferrokit_testing::seed()).host().env.random;
    let server = loaded();
    let client = &mut server.client();
    let mut refused = 0;
    for (key, _) in SETS {
        let payload = payload_of_redis(client, key);
        for round in 0..24 {
            let mut body = payload[..payload.len() - 8].to_vec();
            // The type has 10 bytes, and the version 2. The counts of the set follow the type.
            let span = if round < 12 { 16 } else { body.len() - 12 };
            let at = 10 + random.next_u64() as usize % span;
            let huge = [0x80, 0x7F, 0xFF, 0xFF, 0xFF];
            let small = [random.next_u64() as u8 % 64];
            body.splice(at..=at, if round % 3 == 0 { &huge[..] } else { &small }.iter().copied());
            body.extend(crc64(&body).to_le_bytes());
            let reply = restore(client, "damaged", &body);
            if reply != "OK" {
                assert!(reply.starts_with("ERR Bad data format"), "{reply}");
                refused += 1;
                continue;
            }
            dump_and_restore(client, "damaged");
            for name in 0..4 {
                // The damage may have changed the name.
                if client.ask(&format!("VISMEMBER damaged {name}")).integer() == 1 {
                    let search = format!("VSIM damaged ELE {name} EF 4 COUNT 2");
                    run_all(client, [search, format!("VREM damaged {name}")]);
                }
            }
        }
    }
    assert!(refused > 30, "{refused}");
}
