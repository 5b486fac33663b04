//! Tests of the payloads of collections: recorded ones, mutations of those, and bombs.

use ferrokit_testing::effort;

use super::{BYTES_MAX, bytes};
use crate::datatypes::streams::{StreamContents, StreamEntry};
use crate::dump::contents::Contents;
use crate::dump::listpack::ListpackWriter;
use crate::dump::values::{read, write};
use crate::dump::{Compression, DumpError, FOOTER_BYTES, finish, push_len, push_string};
use crate::layout::stream_id::StreamId;

/// The name, the payload and the description of each line of `vectors.txt`.
fn vectors() -> impl Iterator<Item = (&'static str, Vec<u8>, &'static str)> {
    include_str!("vectors.txt").lines().filter(|line| !line.starts_with('#')).map(|line| {
        let (name, rest) = line.split_once(' ').unwrap();
        let (hex, description) = rest.split_once(' ').unwrap();
        (name, bytes(hex), description)
    })
}

fn show(string: &[u8]) -> String {
    if string.len() > 20 && string.iter().all(|byte| *byte == b'x') {
        return format!("x*{}", string.len());
    }
    string.escape_ascii().to_string()
}

fn describe(contents: &Contents) -> String {
    let mut words: Vec<String> = match contents {
        Contents::String(value) => vec![show(value)],
        Contents::List(strings) | Contents::Set(strings) => strings.iter().map(show).collect(),
        Contents::Hash(fields) => {
            fields.pairs().map(|(name, value)| format!("{}={}", show(name), show(value))).collect()
        }
        Contents::SortedSet(members, scores) => {
            members.iter().zip(scores).map(|(it, score)| format!("{}={score}", show(it))).collect()
        }
        Contents::Stream(stream) => describe_stream(stream),
    };
    if !matches!(contents, Contents::List(_) | Contents::Stream(_)) {
        words.sort();
    }
    format!("{}({})", contents.kind().name(), words.join(","))
}

fn describe_stream(stream: &StreamContents) -> Vec<String> {
    let id = |id: StreamId| format!("{}-{}", id.millis, id.sequence);
    let mut words =
        vec![id(stream.last_id), id(stream.max_deleted_id), stream.entries_added.to_string()];
    for entry in &stream.entries {
        words.push(format!("entry {}", id(entry.id)));
        words.extend(entry.fields.iter().flat_map(|(name, value)| [show(name), show(value)]));
    }
    for group in &stream.groups {
        let name = show(&group.name);
        words.push(format!("group {name} {} {:?}", id(group.last_id), group.entries_read));
        for consumer in &group.consumers {
            let name = show(&consumer.name);
            words.push(format!("consumer {name} {} {:?}", consumer.seen_at, consumer.active_at));
            for it in &consumer.pending {
                words.push(format!("pending {} {} {}", id(it.id), it.delivered_at, it.count));
            }
        }
    }
    words
}

fn survives_round_trip(contents: &Contents) -> bool {
    read(&write(contents).unwrap(), BYTES_MAX).as_ref() == Ok(contents)
}

#[test]
fn recorded_payloads_are_read_and_refused_as_by_redis() {
    for (name, payload, description) in vectors() {
        let contents = read(&payload, BYTES_MAX);
        if description.starts_with("refused") {
            assert_eq!(contents, Err(DumpError::Format), "{name}");
            continue;
        }
        let contents = contents.expect(name);
        assert_eq!(describe(&contents), description, "{name}");
        assert!(survives_round_trip(&contents), "{name}");
        if name.ends_with("as-written") {
            assert_eq!(write(&contents), Some(payload), "{name}");
        }
    }
}

#[test]
fn a_truncated_value_is_refused() {
    for (name, payload, _) in vectors() {
        for len in 0..payload.len() - FOOTER_BYTES {
            let contents = read(&finish(payload[..len].to_vec()), BYTES_MAX);
            assert_eq!(contents, Err(DumpError::Format), "{name}, {len} bytes");
        }
    }
}

#[test]
fn a_mutated_payload_is_refused_or_survives_a_round_trip() {
    const SEED: u64 = 1;
    const TAGS: [u8; 10] = [0, 1, 0x7F, 0x80, 0x81, 0xC3, 0xF0, 0xF4, 0xFE, 0xFF];
    let mut state = SEED;
    let rounds = effort(100, 500);
    let mut accepted = 0;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(0x5851_F42D_4C95_7F2D).wrapping_add(1);
        (state >> 33) as usize % bound
    };
    for (name, payload, _) in vectors() {
        for round in 0..rounds {
            let mut body = payload[..payload.len() - FOOTER_BYTES].to_vec();
            for _ in 0..=below(2) {
                let at = below(body.len());
                match below(5) {
                    0 => body[at] ^= 1 << below(8),
                    1 => body[at] = TAGS[below(TAGS.len())],
                    2 => body[at] = below(256) as u8,
                    3 => body.insert(at, below(256) as u8),
                    _ => _ = body.remove(at),
                }
            }
            if let Ok(contents) = read(&finish(body), BYTES_MAX) {
                assert!(survives_round_trip(&contents), "seed {SEED}, {name}, round {round}");
                accepted += 1;
            }
        }
    }
    assert!(accepted > rounds, "only {accepted} mutations were valid");
}

#[test]
fn a_huge_count_reserves_nothing() {
    for encoding in 0..=255 {
        for count in [1 << 31, usize::MAX >> 8, usize::MAX] {
            let mut body = vec![encoding];
            push_len(&mut body, count);
            assert_eq!(read(&finish(body), BYTES_MAX), Err(DumpError::Format), "{encoding}");
        }
    }
}

/// A stream of one node, whose entries share a field name of 1 MiB.
fn stream_with_long_shared_name(entries: u8) -> Vec<u8> {
    let mut node = ListpackWriter::default();
    [i64::from(entries), 0, 1].into_iter().for_each(|item| node.push_integer(item));
    node.push(&b"x".repeat(1 << 20));
    node.push_integer(0);
    for millis in 1..=i64::from(entries) {
        [2, millis, 0, 7, 4].into_iter().for_each(|item| node.push_integer(item));
    }
    let mut body = vec![15, 1];
    push_string(&mut body, &[0; 16], Compression::None);
    push_string(&mut body, &node.finish().unwrap(), Compression::Lzf);
    body.extend_from_slice(&[entries, entries, 0, 0]);
    finish(body)
}

#[test]
fn shared_names_count_once_for_each_entry() {
    let few = stream_with_long_shared_name(3);
    let many = stream_with_long_shared_name(60);
    assert!(read(&few, BYTES_MAX).is_ok());
    assert_eq!(read(&few, 1000).err(), Some(DumpError::Format));
    assert_eq!(read(&many, BYTES_MAX).err(), Some(DumpError::Format));
}

#[test]
fn a_written_stream_is_read_however_much_it_repeats() {
    for (count, fields, name_bytes) in [(20, 1, 1 << 20), (10, 70_000, 0), (1000, 2, 10)] {
        let id = |millis: u64| StreamId { millis, sequence: 0 };
        let fields = vec![(vec![b'x'; name_bytes], Vec::new()); fields];
        let entries =
            (1..=count).map(|it| StreamEntry { id: id(it), fields: fields.clone() }).collect();
        let stream = StreamContents { entries, last_id: id(count), ..Default::default() };
        assert!(survives_round_trip(&Contents::Stream(stream)), "{count} entries");
    }
}
