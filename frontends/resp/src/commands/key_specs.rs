//! Key specifications: where the keys of a command are and how it uses them. COMMAND INFO shows
//! them, and COMMAND GETKEYS finds the keys of a request with them.

use super::table::{CommandInfo, Keys};
use crate::resp::{Command, Reply};

/// A group of a command's keys.
#[derive(Debug, Clone, Copy)]
pub(super) struct KeySpec {
    pub(super) access: &'static [&'static str],
    place: Place,
    notes: Option<&'static str>,
}

/// Where keys are.
#[derive(Debug, Clone, Copy)]
enum Place {
    /// A range of arguments. `last` counts from the first key, or from the end if it is negative.
    Range { first: usize, last: i32, step: usize },
    /// The position depends on other arguments.
    Unknown,
}

/// How keys are used that are only read, or only written.
const READ: &[&str] = &["RO", "access"];
const WRITTEN: &[&str] = &["OW", "update"];

const fn range(first: usize, last: i32, access: &'static [&'static str]) -> KeySpec {
    KeySpec { access, place: Place::Range { first, last, step: 1 }, notes: None }
}

const fn unknown(access: &'static [&'static str], notes: &'static str) -> KeySpec {
    KeySpec { access, place: Place::Unknown, notes: Some(notes) }
}

const BY_OR_GET: KeySpec =
    unknown(READ, "`BY` and `GET` read keys whose names are made from the elements");

const STORE: KeySpec = unknown(WRITTEN, "`STORE` can be anywhere among the arguments");

/// Commands that do not use all their keys alike.
const SEVERAL: &[(&str, &[KeySpec])] = &[
    ("bitop", &[range(2, 0, WRITTEN), range(3, -1, READ)]),
    ("copy", &[range(1, 0, READ), range(2, 0, WRITTEN)]),
    ("pfmerge", &[range(1, 0, &["RW", "access", "insert"]), range(2, -1, READ)]),
    ("rename", &[range(1, 0, &["RW", "access", "delete"]), range(2, 0, WRITTEN)]),
    ("renamenx", &[range(1, 0, &["RW", "access", "delete"]), range(2, 0, &["OW", "insert"])]),
    ("sort", &[range(1, 0, READ), BY_OR_GET, STORE]),
    ("sort_ro", &[range(1, 0, READ), BY_OR_GET]),
];

impl From<Keys> for KeySpec {
    fn from(keys: Keys) -> Self {
        let first = i32::try_from(keys.first).unwrap_or(i32::MAX);
        let last = if keys.last < 0 { keys.last } else { keys.last - first };
        let place = Place::Range { first: keys.first, last, step: keys.step };
        Self { access: keys.access, place, notes: keys.notes }
    }
}

/// The key specifications of a command.
pub(super) fn of(row: &CommandInfo) -> Vec<KeySpec> {
    match SEVERAL.iter().find(|(name, _)| *name == row.name) {
        Some((_, specs)) => specs.to_vec(),
        None if row.keys.first == 0 => Vec::new(),
        None => vec![row.keys.into()],
    }
}

/// Writes the key specifications as in COMMAND INFO.
pub(super) fn write(reply: &mut Reply, row: &CommandInfo) {
    let specs = of(row);
    reply.set(specs.len());
    specs.iter().for_each(|spec| spec.write(reply));
}

impl KeySpec {
    fn write(&self, reply: &mut Reply) {
        reply.map(3 + usize::from(self.notes.is_some()));
        if let Some(notes) = self.notes {
            reply.bulk(b"notes");
            reply.bulk(notes.as_bytes());
        }
        reply.bulk(b"flags");
        write_access(reply, self.access);
        let Place::Range { first, last, step } = self.place else {
            for name in ["begin_search", "find_keys"] {
                reply.bulk(name.as_bytes());
                write_spec(reply, "unknown", &[]);
            }
            return;
        };
        let number = |number: usize| i64::try_from(number).unwrap_or(i64::MAX);
        reply.bulk(b"begin_search");
        write_spec(reply, "index", &[("index", number(first))]);
        reply.bulk(b"find_keys");
        let range = [("lastkey", i64::from(last)), ("keystep", number(step)), ("limit", 0)];
        write_spec(reply, "range", &range);
    }

    /// Whether these are real keys. Channels of shards are only routed like keys.
    fn are_keys(&self) -> bool {
        !self.access.contains(&"not_key")
    }

    /// The positions of the keys in a request of `len` arguments.
    fn positions(&self, len: usize) -> impl Iterator<Item = usize> {
        let (first, end, step) = match self.place {
            Place::Range { first, last, step } => {
                let end = match usize::try_from(last) {
                    Ok(last) => first + last + 1,
                    Err(_) => (len + 1).saturating_sub(last.unsigned_abs() as usize),
                };
                (first, end.min(len), step)
            }
            Place::Unknown => (0, 0, 1),
        };
        (first..end).step_by(step.max(1))
    }
}

fn write_spec(reply: &mut Reply, kind: &str, fields: &[(&str, i64)]) {
    reply.map(2);
    reply.bulk(b"type");
    reply.bulk(kind.as_bytes());
    reply.bulk(b"spec");
    reply.map(fields.len());
    for (name, value) in fields {
        reply.bulk(name.as_bytes());
        reply.integer(*value);
    }
}

/// Writes how a key is used, as COMMAND INFO names it.
pub(super) fn write_access(reply: &mut Reply, access: &[&str]) {
    reply.set(access.len());
    access.iter().for_each(|access| reply.status(access));
}

/// Whether a command has keys.
pub(super) fn has_keys(row: &CommandInfo) -> bool {
    of(row).iter().any(KeySpec::are_keys)
}

/// Whether a BITFIELD writes: it does unless all it has are reads, each whole.
fn writes_bits(args: Command<'_>) -> bool {
    let mut index = 2;
    while let Some(operation) = args.get(index) {
        if operation.eq_ignore_ascii_case(b"get") {
            index += 3;
        } else if operation.eq_ignore_ascii_case(b"overflow") {
            index += 2;
        } else {
            return true;
        }
    }
    index != args.len()
}

/// Returns the index of SORT's destination key. It follows the last STORE that is not an argument
/// of another option.
fn sort_destination(args: Command<'_>) -> Option<usize> {
    let (mut index, mut destination) = (2, None);
    while let Some(option) = args.get(index) {
        if option.eq_ignore_ascii_case(b"limit") {
            index += 2;
        } else if option.eq_ignore_ascii_case(b"by") || option.eq_ignore_ascii_case(b"get") {
            index += 1;
        } else if option.eq_ignore_ascii_case(b"store") && index + 1 < args.len() {
            destination = Some(index + 1);
        }
        index += 1;
    }
    destination
}

/// The positions of a request's keys, with how each is used. Returns none if a group of keys is
/// missing.
pub(super) fn find(row: &CommandInfo, args: Command<'_>) -> Vec<(usize, &'static [&'static str])> {
    let is = |index: usize, word: &[u8]| {
        args.get(index).is_some_and(|argument| argument.eq_ignore_ascii_case(word))
    };
    let mut found: Vec<(usize, &'static [&'static str])> = Vec::new();
    for spec in of(row).iter().filter(|spec| spec.are_keys()) {
        let before = found.len();
        found.extend(spec.positions(args.len()).map(|position| (position, spec.access)));
        if found.len() == before && matches!(spec.place, Place::Range { .. }) {
            return Vec::new();
        }
    }
    match row.name {
        "set" => {
            let gets = (3..args.len()).any(|index| is(index, b"get"));
            found = vec![(1, if gets { &["RW", "access", "update"] } else { WRITTEN })];
        }
        "bitfield" => {
            found = vec![(1, if writes_bits(args) { &["RW", "access", "update"] } else { READ })];
        }
        "sort" => found.extend(sort_destination(args).map(|index| (index, WRITTEN))),
        _ => {}
    }
    found
}
