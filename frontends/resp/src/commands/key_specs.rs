//! Key specifications: where the keys of a command are and how it uses them. COMMAND INFO shows
//! them, and COMMAND GETKEYS finds the keys of a request with them.

use super::table::{CommandInfo, Keys};
use crate::resp::{Command, Reply, parse_integer};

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
    /// The argument at this index says how many keys follow it.
    Counted(usize),
    /// Behind a keyword, which is searched from an index on: one key, or the first half of the
    /// rest.
    Behind { keyword: &'static str, from: usize, takes_half: bool },
    /// The position depends on other arguments.
    Unknown,
}

/// How a key is used, as COMMAND INFO names it.
type Access = &'static [&'static str];

/// A key that is only read.
pub(super) const READ: Access = &["RO", "access"];
/// A key that is only written.
pub(super) const WRITTEN: Access = &["OW", "update"];
/// A key whose data are returned and removed.
pub(super) const TAKEN: Access = &["RW", "access", "delete"];

impl KeySpec {
    /// The key at an index.
    pub(super) const fn at(index: usize, access: Access) -> Self {
        Self { access, place: Place::Range { first: index, last: 0, step: 1 }, notes: None }
    }

    /// All arguments from an index on.
    pub(super) const fn rest(first: usize, access: Access) -> Self {
        Self { access, place: Place::Range { first, last: -1, step: 1 }, notes: None }
    }

    /// As many keys as the argument at `index` says, behind it.
    pub(super) const fn counted(index: usize, access: Access) -> Self {
        Self { access, place: Place::Counted(index), notes: None }
    }

    /// The key behind a keyword that may stand anywhere from an index on.
    pub(super) const fn behind(keyword: &'static str, from: usize, access: Access) -> Self {
        Self { access, place: Place::Behind { keyword, from, takes_half: false }, notes: None }
    }

    /// The first half of the arguments behind such a keyword.
    pub(super) const fn half_behind(keyword: &'static str, from: usize, access: Access) -> Self {
        Self { access, place: Place::Behind { keyword, from, takes_half: true }, notes: None }
    }

    /// Keys that no rule can find.
    pub(super) const fn unknown(access: Access, notes: &'static str) -> Self {
        Self { access, place: Place::Unknown, notes: Some(notes) }
    }
}

impl Keys {
    /// Keys that are not all used alike, or have no fixed positions.
    pub(super) const fn several(specs: &'static [KeySpec]) -> Self {
        let (mut keys, mut rest) = (Self { specs, ..Self::NONE }, specs);
        // Older clients know only one range. It covers the keys with fixed positions.
        while let [KeySpec { place: Place::Range { first, last, .. }, access, .. }, later @ ..] =
            rest
        {
            if keys.first == 0 {
                (keys.first, keys.step, keys.access) = (*first, 1, *access);
            }
            keys.last = if *last < 0 { *last } else { *first as i32 + *last };
            rest = later;
        }
        keys
    }
}

impl From<Keys> for KeySpec {
    fn from(keys: Keys) -> Self {
        let first = i32::try_from(keys.first).unwrap_or(i32::MAX);
        let last = if keys.last < 0 { keys.last } else { keys.last - first };
        let place = Place::Range { first: keys.first, last, step: keys.step };
        Self { access: keys.access, place, notes: keys.notes }
    }
}

/// The key specifications of a command.
pub(super) fn of(row: &CommandInfo) -> impl Iterator<Item = KeySpec> + use<> {
    let has_range = row.keys.specs.is_empty() && row.keys.first > 0;
    row.keys.specs.iter().copied().chain(has_range.then(|| row.keys.into()))
}

/// Writes the key specifications as in COMMAND INFO.
pub(super) fn write(reply: &mut Reply, row: &CommandInfo) {
    reply.set(of(row).count());
    of(row).for_each(|spec| spec.write(reply));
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
        let number = |number: usize| i64::try_from(number).unwrap_or(i64::MAX);
        reply.bulk(b"begin_search");
        match self.place {
            Place::Range { first: index, .. } | Place::Counted(index) => {
                write_spec(reply, "index", None, &[("index", number(index))]);
            }
            Place::Behind { keyword, from, .. } => {
                write_spec(reply, "keyword", Some(keyword), &[("startfrom", number(from))]);
            }
            Place::Unknown => write_spec(reply, "unknown", None, &[]),
        }
        reply.bulk(b"find_keys");
        let range =
            |last, step, limit| ("range", [("lastkey", last), ("keystep", step), ("limit", limit)]);
        let (kind, fields) = match self.place {
            Place::Range { last, step, .. } => range(last.into(), number(step), 0),
            Place::Behind { takes_half: false, .. } => range(0, 1, 0),
            Place::Behind { takes_half: true, .. } => range(-1, 1, 2),
            Place::Counted(_) => ("keynum", [("keynumidx", 0), ("firstkey", 1), ("keystep", 1)]),
            Place::Unknown => return write_spec(reply, "unknown", None, &[]),
        };
        write_spec(reply, kind, None, &fields);
    }

    /// Whether these are real keys. Channels of shards are only routed like keys.
    fn are_keys(&self) -> bool {
        !self.access.contains(&"not_key")
    }

    /// The positions of the keys in a request.
    pub(super) fn positions(self, args: Command<'_>) -> impl Iterator<Item = usize> + use<> {
        let len = args.len();
        let (first, end, step) = match self.place {
            Place::Range { first, last, step } => {
                let end = match usize::try_from(last) {
                    Ok(last) => first + last + 1,
                    Err(_) => (len + 1).saturating_sub(last.unsigned_abs() as usize),
                };
                (first, end.min(len), step)
            }
            Place::Counted(index) => {
                let count =
                    args.get(index).and_then(parse_integer).and_then(|it| it.try_into().ok());
                let count = count.filter(|count: &usize| index + count < len).unwrap_or(0);
                (index + 1, index + 1 + count, 1)
            }
            Place::Behind { keyword, from, takes_half } => {
                let is_keyword =
                    |index: &usize| args.at(*index).eq_ignore_ascii_case(keyword.as_bytes());
                let first = (from..len).find(is_keyword).map_or(len, |index| index + 1);
                (first, len.min(first + if takes_half { (len - first) / 2 } else { 1 }), 1)
            }
            Place::Unknown => (0, 0, 1),
        };
        (first..end).step_by(step.max(1))
    }
}

fn write_spec(reply: &mut Reply, kind: &str, keyword: Option<&str>, fields: &[(&str, i64)]) {
    reply.map(2);
    reply.bulk(b"type");
    reply.bulk(kind.as_bytes());
    reply.bulk(b"spec");
    reply.map(fields.len() + usize::from(keyword.is_some()));
    if let Some(keyword) = keyword {
        reply.bulk(b"keyword");
        reply.bulk(keyword.as_bytes());
    }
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
    of(row).any(|spec| spec.are_keys())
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
    for spec in of(row).filter(KeySpec::are_keys) {
        let before = found.len();
        found.extend(spec.positions(args).map(|position| (position, spec.access)));
        if found.len() == before && matches!(spec.place, Place::Range { .. } | Place::Counted(_)) {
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
