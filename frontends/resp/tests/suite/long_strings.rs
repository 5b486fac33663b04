//! A long string is sent piece by piece, as it was when its command ran.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::io::Read;

use crate::support::*;

const OK: &str = "+OK\r\n";
const MIB: usize = 1 << 20;
/// More than the sockets of both sides hold.
const LEN: usize = 24 * MIB;

/// No two pieces are alike, so one that is out of place shows.
fn text_of(len: usize) -> String {
    let mut text: String = (0..=len / 4096).map(|number| format!("{number:>4096}")).collect();
    text.truncate(len);
    text
}

fn server_with_long(engine: &str, text: &str) -> TestServer {
    let server = TestServer::on(engine);
    let mut client = server.client();
    client.send(&request(&["SET", "long", text]));
    client.expect(OK.as_bytes());
    server
}

/// Returns a client that has read only the header of the reply.
fn begin_get(server: &TestServer) -> Client {
    let mut client = server.client();
    client.send(&request(&["GET", "long"]));
    client.expect(format!("${LEN}\r\n").as_bytes());
    client
}

#[track_caller]
fn expect_rest(client: &mut Client, text: &str) {
    let mut rest = vec![0; text.len()];
    client.0.read_exact(&mut rest).unwrap();
    assert!(rest == text.as_bytes(), "the string differs");
    client.expect(b"\r\n");
}

fn field(client: &mut Client, name: &str) -> usize {
    info_field(client, name).parse().unwrap()
}

#[test]
fn slow_readers_need_less_memory_than_one_copy() {
    let text = text_of(LEN);
    for engine in ["hybridlog:{}", "mvcc+hybridlog:{}", "dash:", "logmap:{}", "memory:"] {
        let server = server_with_long(engine, &text);
        let mut observer = server.client();
        observer.check("CONFIG SET request-max-memory 4mb", OK);
        let mut readers = [(); 4].map(|()| server.client());
        readers.iter_mut().for_each(|reader| reader.send(&request(&["GET", "long"])));
        for reader in &mut readers {
            reader.expect(format!("${LEN}\r\n").as_bytes());
            expect_rest(reader, &text);
        }
        assert_eq!(field(&mut observer, "keyspace_hits"), 4, "{engine}");
    }
}

#[test]
fn a_reader_gets_the_string_as_it_was_whatever_happens_to_it() {
    let text = text_of(LEN);
    let replacement = format!("SET long {}", "r".repeat(MIB));
    // Only an edit needs a copy.
    let cases: &[(&[&str], bool)] = &[
        (&["SETRANGE long 24000000 new", "APPEND long more"], true),
        (&["MULTI", "SETBIT long 190000000 1", "EXEC"], true),
        (&["RENAME long other", "SETRANGE other 24000000 new"], true),
        (&[&replacement], false),
        (&["MULTI", &replacement, "EXEC"], false),
        (&["DEL long"], false),
        (&["MULTI", "GETDEL absent", "DEL long", "EXEC"], false),
        (&["FLUSHALL"], false),
    ];
    for (writes, needs_copy) in cases {
        let server = server_with_long("hybridlog:{}", &text);
        let mut writer = server.client();
        let mut reader = begin_get(&server);
        writes.iter().for_each(|words| _ = writer.ask(words));
        assert_eq!(field(&mut writer, "total_error_replies"), 0);
        let saved = field(&mut writer, "mem_requests_snapshots");
        assert_eq!(saved >= LEN, *needs_copy, "{:.30}", writes[0]);
        expect_rest(&mut reader, &text);
        until("all is released", || field(&mut writer, "mem_requests_snapshots") == 0);
    }
}

#[test]
fn without_memory_for_a_copy_the_reader_pays_and_not_the_writer() {
    let server = server_with_long("hybridlog:{}", &text_of(LEN));
    let mut writer = server.client();
    writer.check("CONFIG SET request-max-memory 4mb", OK);
    let mut reader = begin_get(&server);
    writer.check("SETRANGE long 24000000 new", &format!(":{LEN}\r\n"));
    let mut rest = Vec::new();
    _ = reader.0.read_to_end(&mut rest);
    assert!(rest.len() < 24_000_000);
}

#[test]
fn a_client_may_send_its_whole_pipeline_before_it_reads() {
    let text = text_of(LEN);
    let server = server_with_long("memory:", &text);
    let mut client = server.client();
    client.0.set_write_timeout(Some(ferrokit_testing::PATIENCE)).unwrap();
    client.send(&[request(&["GET", "long"]), request(&["SET", "other", &text])].concat());
    client.expect(format!("${LEN}\r\n").as_bytes());
    expect_rest(&mut client, &text);
    client.expect(OK.as_bytes());
}

#[test]
fn a_client_that_has_closed_its_side_gets_the_whole_string() {
    let text = text_of(LEN);
    let server = server_with_long("memory:", &text);
    let mut client = begin_get(&server);
    client.0.shutdown(std::net::Shutdown::Write).unwrap();
    expect_rest(&mut client, &text);
    client.expect_end();
}

#[test]
fn a_string_stays_if_there_is_no_memory_to_answer_with_it() {
    let server = server_with_long("hybridlog:{}", &text_of(4 * MIB));
    let mut client = server.client();
    // That is enough to read the string, but not for the reply as well.
    client.check("CONFIG SET request-max-memory 11mb", OK);
    for words in [&["GETDEL", "long"][..], &["GETSET", "long", "short"]] {
        client.send(&request(words));
        crate::long_commands::expect_error(&mut client, "OOM");
        client.check("STRLEN long", ":4194304\r\n");
    }
}

#[test]
fn later_replies_and_pushes_follow_the_string() {
    let text = text_of(LEN);
    let server = server_with_long("memory:", &text);
    let mut reader = server.client();
    reader.send(&request(&["HELLO", "3"]));
    reader.send(&[request(&["CLIENT", "TRACKING", "ON"]), request(&["ECHO", "ready"])].concat());
    let mut seen = Vec::new();
    while !seen.ends_with(b"ready\r\n") {
        seen.push(0);
        let end = seen.len() - 1;
        reader.0.read_exact(&mut seen[end..]).unwrap();
    }
    reader.send(&[request(&["GET", "long"]), request(&["PING"])].concat());
    reader.expect(format!("${LEN}\r\n").as_bytes());
    server.client().check("DEL long", ":1\r\n");
    expect_rest(&mut reader, &text);
    reader.expect(b"+PONG\r\n>2\r\n$10\r\ninvalidate\r\n*1\r\n$4\r\nlong\r\n");
}

#[test]
fn pipelines_ranges_and_skipped_replies_keep_their_order() {
    let text = text_of(2 * MIB);
    let server = server_with_long("hybridlog:{}", &text);
    let mut client = server.client();
    // Such a first byte is stored behind a mark.
    client.check("COPY long marked", ":1\r\n");
    client.check("BITFIELD marked SET u8 0 255", "*1\r\n:32\r\n");
    client.check("CONFIG RESETSTAT", OK);
    let requests = ["GET absent", "GET long", "GET long", "CLIENT REPLY SKIP", "GET long"];
    let requests = requests.into_iter().chain(["GETRANGE marked 1 -2", "GET absent"]);
    let requests = requests.flat_map(|words| request(&Vec::from_iter(words.split(' '))));
    client.send(&Vec::from_iter(requests));
    client.expect(b"$-1\r\n");
    for expected in [&text, &text, &text[1..text.len() - 1]] {
        assert!(client.read_value().text() == expected);
    }
    client.expect(b"$-1\r\n");
    assert_eq!(field(&mut client, "keyspace_hits"), 4);
    assert_eq!(field(&mut client, "keyspace_misses"), 2);
    assert_eq!(client.ask("COMMANDLOG LEN LARGE-REPLY").integer(), 4);
}

#[test]
fn bits_are_counted_and_found_with_less_memory_than_one_copy() {
    let last_bit = 8 * LEN as i64 - 1;
    // The pieces of a range from bit 11 begin behind each multiple of 64 KiB.
    let ones = [5, 8 * MIB as i64 + 7, 8 * MIB as i64 + 8, last_bit - 3];
    for engine in ["hybridlog:{}", "dash:"] {
        let server = TestServer::on(engine);
        let mut client = server.client();
        for bit in ones.iter().rev() {
            client.check(&format!("SETBIT zeros {bit} 1"), ":0\r\n");
        }
        // The inverse begins with a byte that needs a mark.
        client.check("BITOP NOT ones zeros", &format!(":{LEN}\r\n"));
        client.check("BITOP OR full zeros ones", &format!(":{LEN}\r\n"));
        client.check("CONFIG SET request-max-memory 4mb", OK);
        client.ask("CONFIG RESETSTAT");
        let answers = [
            ("BITCOUNT zeros".to_owned(), 4),
            ("BITCOUNT ones".to_owned(), last_bit - 3),
            ("BITCOUNT zeros 1 -2".to_owned(), 2),
            ("BITCOUNT zeros 6 -5 BIT".to_owned(), 2),
            ("BITCOUNT zeros 5 -4 BIT".to_owned(), 4),
            ("BITCOUNT ones 11 -2 BIT".to_owned(), last_bit - 14),
            ("BITPOS zeros 1 11 -1 BIT".to_owned(), ones[1]),
            ("BITPOS ones 0 1".to_owned(), ones[1]),
            (format!("BITPOS zeros 1 {} -1 BIT", ones[2] + 1), ones[3]),
            (format!("BITPOS zeros 1 {} -5 BIT", ones[2] + 1), -1),
            ("BITPOS full 0".to_owned(), last_bit + 1),
            ("BITPOS full 0 0 -1".to_owned(), -1),
        ];
        for (command, answer) in &answers {
            assert_eq!(client.ask(command), Value::Integer(*answer), "{engine}: {command}");
        }
        assert_eq!(field(&mut client, "keyspace_hits"), answers.len());
    }
}
