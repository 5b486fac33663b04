//! Every version and encoding of RDB files is read, and damage is found.

use std::io::{BufReader, Read};

use ferrokit_engine::block_on;
use ferrokit_redis::rdb::{self, Format, LoadOptions, RdbError, SaveOptions, SkipReason};
use ferrokit_redis::{Store, dump};
use ferrokit_storage::sim::SimMachine;

use super::{LIBRARY, assert_equal, comparison, filled, fixture, load, printed, run_all, save};
use crate::support::{Client, TestServer, Value};

/// 4,000,000,001,000 milliseconds.
const LATER: [u8; 8] = 4_000_000_001_000_u64.to_le_bytes();

fn store_in_memory() -> Store {
    let host = SimMachine::new(1).host();
    Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env).with_paged_strings()
}

fn file_of(magic: &str, records: &[&[u8]]) -> Vec<u8> {
    [magic.as_bytes(), &records.concat(), &[0xFF], &[0; 8]].concat()
}

/// What no server at hand writes: encodings of Redis before 2.6 and of release candidates, and the
/// records of clusters and modules.
fn assembled_file() -> Vec<u8> {
    file_of(
        "REDIS0013",
        &[
            b"\xF7\x01\x02\x02\x01\x07\x03abcd\x04abcdefgh\x05\x02xy\x00",
            b"\xFE\x00\xFB\x05\x01\xF4\x01\x02\x00",
            b"\xFD\x00\x00\x00\x7F\xF8\x40\x64\x00\x07seconds\x01s",
            b"\xFD\x01\x00\x00\x00\x00\x04past\x01p",
            b"\xF3\x01meta\x02\x05\x00\x00\x06tagged\x01t",
            b"\x09\x06zipmap\x09\x01\x01f\x01\x02v..\xFF",
            b"\x02\x05empty\x00",
            b"\x16\x05early\x03\x81\x00\x00\x03\xA3\x52\x94\x43\xE8\x01a\x011\x00\x01b\x012\x05\x01c\x013",
            b"\x17\x06packed\x16\x16\x00\x00\x00\x03\x00\x81a\x02\x01\x01\xF4",
            &LATER,
            b"\x09\xFF",
            b"\xFE\x10\x01\x06beyond\x01\x01x",
        ],
    )
}

#[test]
fn the_files_of_real_servers_hold_what_their_commands_give() {
    let loaded = TestServer::on("memory:");
    for (names, level) in [
        (&[("redis-2.8", 6)][..], 2.8),
        (&[("redis-6.2", 9)], 6.2),
        (&[("redis-7.0", 10), ("redis-7.2", 11)], 7.2),
        (&[("redis-8.6", 13), ("redis-8.8", 14), ("valkey-9.1", 80)], 7.4),
    ] {
        let expected = filled("memory:", level);
        for (name, version) in names {
            println!("{name}");
            let file = fixture(name);
            let report = load(loaded.server.store(), &file).unwrap();
            assert_equal(expected.server.port(), loaded.server.port());
            assert_eq!((report.version, report.bytes), (*version, file.len() as u64));
            assert_eq!(report.skipped.count, 0);
            assert_eq!(report.libraries == [LIBRARY.as_bytes()], level >= 7.0);
            let (server, release) = name.split_once('-').unwrap();
            let named = report.aux(&format!("{server}-ver"));
            assert_eq!(named.is_some_and(|it| it.starts_with(release)), level > 2.8);
        }
    }
}

#[cfg(feature = "vector-sets")]
#[test]
fn what_only_redis_8_has_is_converted() {
    let server = TestServer::on("memory:");
    let report = load(server.server.store(), &fixture("redis-8.8-extras")).unwrap();
    assert_eq!(report.skipped.count, 0);
    let mut client = server.client();
    assert_eq!(client.scan(""), ["array", "plain", "produced", "released", "ring", "vectors"]);
    let pending = client.ask("XPENDING released group - + 9");
    let owners: Vec<&str> = pending.array().iter().map(|it| it.array()[1].text()).collect();
    assert_eq!(owners, ["", "ann"]);
    client.check("XCLAIM released group bob 1000000000000 1-1 2-1 JUSTID", "*1\r\n$3\r\n1-1\r\n");
}

#[test]
fn arrays_producers_and_released_entries_survive_the_format_of_redis_8_8() {
    let original = TestServer::on("memory:");
    load(original.server.store(), &fixture("redis-8.8-extras")).unwrap();
    let mut client = original.client();
    client.ask("DEL vectors");
    run_all(&mut client, (0..3000).map(|number| format!("ARSET long {number}000 {number:0100}")));
    let id = client.ask("XADD released IDMP producer message * a 1");
    let (file, _) = save(
        original.server.store(),
        SaveOptions { format: Format::Redis8_8, ..SaveOptions::default() },
    );
    let copy = TestServer::on("memory:");
    load(copy.server.store(), &file).unwrap();
    assert_equal(original.server.port(), copy.server.port());
    let mut loaded = copy.client();
    assert_eq!(loaded.ask("XINFO STREAM released FULL"), client.ask("XINFO STREAM released FULL"));
    assert_eq!(loaded.ask("XADD released IDMP producer message * a 1"), id);
    loaded.check("ARSET long 2999000 changed", ":0\r\n");
    let differences =
        printed(&comparison(original.server.port(), copy.server.port(), &["--pause", "1"]), 1);
    assert!(differences.contains("key \"long\": the elements differ"), "{differences}");

    // In an older format, a consumer without a name has the released entry.
    let (file, saved) = save(
        original.server.store(),
        SaveOptions { skips_unsupported: true, ..SaveOptions::default() },
    );
    assert!(saved.skipped.count == 3 && saved.skipped.listed[0].reason == SkipReason::Array);
    let older = TestServer::on("memory:");
    load(older.server.store(), &file).unwrap();
    assert_eq!(older.client().ask("XINFO CONSUMERS released group").array().len(), 2);
}

#[test]
fn old_encodings_and_the_records_of_clusters_and_modules_are_read() {
    let server = TestServer::on("memory:");
    let report = load(server.server.store(), &assembled_file()).unwrap();
    assert_eq!((report.keys, report.expired_keys, report.module_records), (5, 2, 2));
    assert_eq!(report.skipped.listed[0].reason, SkipReason::NoSuchDatabase(16));
    let mut client = server.client();
    client.check("EXPIRETIME seconds", ":2130706432\r\n");
    client.check("GET tagged", "$1\r\nt\r\n");
    client.check("HGETALL zipmap", "*2\r\n$1\r\nf\r\n$1\r\nv\r\n");
    client.check("HPEXPIRETIME early FIELDS 3 a b c", "*3\r\n:4000000001000\r\n:-1\r\n:-2\r\n");
    client.check("HPEXPIRETIME packed FIELDS 1 a", "*1\r\n:4000000001000\r\n");
    let importing = file_of("VALKEY080", &[b"\xF3\x03job\x01\x00\x05", b"\x00\x01k\x01v"]);
    assert_eq!(load(server.server.store(), &importing).unwrap().keys, 1);
}

#[test]
fn what_exceeds_a_limit_is_skipped_and_the_list_is_bounded() {
    let store = store_in_memory();
    store.set_string_bytes_max(3);
    let key_len = store.engine().capabilities().max_key_bytes + 1;
    let long_key =
        [b"\x00\x80", &(key_len as u32).to_be_bytes()[..], &vec![b'k'; key_len], b"\x00"];
    let records: [&[u8]; 4] = [
        &long_key.concat(),
        b"\x01\x01l\x02\x04long\x01x",
        &b"\x00\x01s\x04long".repeat(200),
        b"\x00\x01k\x01v",
    ];
    let report = load(&store, &file_of("REDIS0011", &records)).unwrap();
    assert_eq!((report.keys, report.skipped.count, report.skipped.listed.len()), (1, 202, 100));
    let reasons: Vec<_> = report.skipped.listed[..2].iter().map(|it| it.reason.clone()).collect();
    assert_eq!(reasons, [SkipReason::KeyTooLong(key_len - 1), SkipReason::ValueTooLong(3)]);
}

#[test]
fn a_load_consumes_exactly_the_file_however_its_bytes_arrive() {
    let store = store_in_memory();
    let stream = [&fixture("redis-8.8")[..], b"*1\r\n"].concat();
    for capacity in [1, 7, 1 << 20] {
        let mut input = BufReader::with_capacity(capacity, stream.as_slice());
        block_on(rdb::begin_load(&store)).unwrap();
        block_on(rdb::load(&store, &mut input, LoadOptions::default(), &mut |_| {})).unwrap();
        let mut rest = String::new();
        input.read_to_string(&mut rest).unwrap();
        assert_eq!(rest, "*1\r\n");
    }
}

#[test]
fn false_lengths_and_contradictions_are_errors() {
    let store = store_in_memory();
    let huge = b"\x81\x7F\xFF\xFF\xFF\xFF\xFF\xFF\xFF";
    for start in
        [&b"\x00"[..], b"\x00\x01k", b"\x00\x01k\xC3\x01", b"\x01\x01k", b"\x15\x01k", b"\xF5"]
    {
        let error = load(&store, &file_of("REDIS0011", &[start, huge])).unwrap_err();
        assert!(error.to_string().contains("offset"), "{error}");
    }
    let repeated = load(&store, &file_of("REDIS0011", &[b"\x02\x01k\x02\x01a\x01a"])).unwrap_err();
    let expected = "the file is damaged at offset 17: the key \"k\" at offset 9 is malformed";
    assert_eq!(repeated.to_string(), expected);
    for magic in ["REDIS0015", "REDIS0080", "VALKEY081"] {
        assert!(matches!(load(&store, &file_of(magic, &[])), Err(RdbError::Version(_))));
    }
    assert!(matches!(load(&store, b"*1\r\n$4\r\nPING\r\n"), Err(RdbError::NotRdb)));
}

#[test]
fn a_cut_or_a_flipped_bit_is_found_at_any_offset() {
    let store = store_in_memory();
    for (file, step) in [(fixture("redis-8.8-extras"), 3), (fixture("redis-2.8"), 1201)] {
        for offset in (0..file.len()).step_by(step) {
            let cut = load(&store, &file[..offset]);
            let is_named =
                matches!(cut, Err(RdbError::Truncated { offset: at }) if at == offset as u64);
            assert!(is_named, "{offset}: {cut:?}");
            let mut flipped = file.clone();
            flipped[offset] ^= 1 << (offset % 8);
            let refused = load(&store, &flipped);
            assert!(!matches!(refused, Ok(_) | Err(RdbError::Store(_))), "{offset}: {refused:?}");
        }
    }
}

/// Without a checksum, the damage reaches the readers of values and the store.
#[test]
fn the_fuzz_target_survives_mutated_files() {
    let random = SimMachine::new(ferrokit_testing::seed()).host().env.random;
    let store = store_in_memory();
    let mut outcomes = [0; 2];
    let files = [
        (assembled_file(), 200),
        (fixture("redis-8.8-extras"), 200),
        (fixture("redis-6.2"), 3),
        (fixture("valkey-9.1"), 3),
    ];
    for (mut file, rounds) in files {
        *file.last_chunk_mut().unwrap() = [0; 8];
        for _ in 0..rounds {
            let mut mutated = file.clone();
            mutated[random.next_u64() as usize % file.len()] = random.next_u64() as u8;
            outcomes[usize::from(block_on(rdb::load_anything(&store, &mutated)))] += 1;
        }
    }
    println!("refused and loaded: {outcomes:?}");
    assert!(outcomes.iter().all(|count| *count > 30), "{outcomes:?}");
}

#[test]
fn each_format_holds_what_it_says() {
    let original = filled("memory:", 7.4);
    let store = original.server.store();
    let copy = TestServer::on("memory:");
    for (format, magic) in [(Format::Redis, "REDIS0012"), (Format::Valkey, "VALKEY080")] {
        let aux_fields = vec![("repl-offset".to_owned(), "17".to_owned())];
        let (file, _) = save(store, SaveOptions { format, aux_fields, ..SaveOptions::default() });
        assert!(file.starts_with(magic.as_bytes()));
        assert_eq!(load(copy.server.store(), &file).unwrap().aux("repl-offset"), Some("17"));
        assert_equal(original.server.port(), copy.server.port());
    }
    let mut file = Vec::new();
    let refused = block_on(rdb::save(store, &[], &mut file, SaveOptions::default(), &mut |_| {}));
    assert!(matches!(refused, Err(RdbError::Unsupported(skipped)) if skipped.count == 2));
    assert!(matches!(load(copy.server.store(), &file), Err(RdbError::Truncated { .. })));
    let (file, saved) =
        save(store, SaveOptions { skips_unsupported: true, ..SaveOptions::default() });
    assert_eq!(
        (load(copy.server.store(), &file).unwrap().keys, saved.skipped.count),
        (saved.keys, 2)
    );
    let (file, _) =
        save(store, SaveOptions { drops_field_expiries: true, ..SaveOptions::default() });
    assert_eq!(load(copy.server.store(), &file).unwrap().version, 11);
    copy.client().check("HPEXPIRETIME session FIELDS 2 a b", "*2\r\n:-1\r\n:-1\r\n");
}

fn restore(client: &mut Client, key: &str, body: &[&[u8]], version: u16) -> Value {
    let mut payload = [&body.concat()[..], &version.to_le_bytes()].concat();
    payload.extend(dump::crc64(&payload).to_le_bytes());
    let start = format!(
        "*4\r\n$7\r\nRESTORE\r\n${}\r\n{key}\r\n$1\r\n0\r\n${}\r\n",
        key.len(),
        payload.len()
    );
    client.send(&[start.as_bytes(), &payload, b"\r\n"].concat());
    client.read_value()
}

#[test]
fn restore_reads_type_22_by_the_version_and_dump_keeps_field_expiries() {
    let server = TestServer::on("memory:");
    let mut client = server.client();
    let ok = Value::Text("OK".into());
    let of_valkey: [&[u8]; 4] = [b"\x16\x02\x01a\xC0\x01", &LATER, b"\x01b\xC0\x02", &[0xFF; 8]];
    assert_eq!(restore(&mut client, "h", &of_valkey, 80), ok);
    assert_eq!(
        restore(&mut client, "x", &of_valkey, 14),
        Value::Error("ERR Bad data format".into())
    );
    assert_eq!(restore(&mut client, "past", &[b"\x16\x01\x05\x01a\x01b"], 12), ok);
    assert_eq!(client.scan(""), ["h"]);
    client.send(&crate::support::request(&["DUMP", "h"]));
    client.expect(
        &[b"$30\r\n\x18", &LATER[..], b"\x02\x01\x01a\xC0\x01\x00\x01b\xC0\x02\x0C\x00"].concat(),
    );
}
