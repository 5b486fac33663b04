//! The record of changes: what a commit has done, by key and element.
//!
//! A [`Change`] is a deterministic command of Redis whose arguments are marked with their roles. So
//! a follower can run it, and a feed can show which elements it concerns.
//!
//! ```text
//! change  = subject step
//! subject = op (1) flags (1) database (1) type (1) [name (9)] key [expire_at] [feed]
//! step    = len (4, little-endian) command item*
//! item    = tag (1) bytes [bytes]
//! ```
//!
//! `key`, `command` and `bytes` begin with their length. Lengths and other numbers are LEB128.

mod commands;
mod hidden;
mod item;
mod steps;

use ferrokit_engine::{KeyspaceId, UnixMillis};
use ferrokit_primitives::leb128;

pub(crate) use self::commands::{SET_ASIDE, TAKE_BACK};
pub(crate) use self::hidden::Audience;
pub use self::hidden::Hints;
pub use self::item::{Arithmetic, Increment, Item};
pub use self::steps::Steps;
pub(crate) use self::steps::{STEP_ELEMENTS_MAX, push_step};
use super::type_name::{KeyType, TypeName};
use super::value::Type;

const HAS_EXPIRY: u8 = 1;
const HAD_EXPIRY: u8 = 2;
const HAS_FEED: u8 = 4;

/// In the order of their codes, which begin at 1. 0 stands for no type.
const TYPES: [KeyType; 8] = [
    KeyType::Builtin(Type::String),
    KeyType::Builtin(Type::List),
    KeyType::Builtin(Type::Hash),
    KeyType::Builtin(Type::Set),
    KeyType::Builtin(Type::SortedSet),
    KeyType::Builtin(Type::Stream),
    KeyType::Array,
    KeyType::Unknown,
];
const MODULE_TYPE: u8 = 0xFF;

/// What a change does. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Op {
    /// The key begins anew. It loses whatever it has held.
    Create = 0,
    /// The key's value or expiry changes.
    Update = 1,
    /// The key is removed.
    Delete = 2,
    /// Like [`Create`](Self::Create), for a key that a snapshot lists.
    Read = 3,
    /// The database loses all its keys.
    Truncate = 4,
    /// The database gets the keys of another one. A swap is one such change for each.
    Swap = 5,
    /// The key has expired.
    Expire = 6,
    /// No data change. It is a message to the consumers of a feed.
    Marker = 7,
    /// No data change. It tells the relay of the key's expiry.
    Deadline = 8,
    /// No data change. It begins or ends the listing of a feed's keys.
    Listing = 9,
}

impl Op {
    const ALL: [Self; 10] = [
        Self::Create,
        Self::Update,
        Self::Delete,
        Self::Read,
        Self::Truncate,
        Self::Swap,
        Self::Expire,
        Self::Marker,
        Self::Deadline,
        Self::Listing,
    ];

    /// Whether it is about one key.
    pub const fn has_key(self) -> bool {
        !matches!(self, Self::Truncate | Self::Swap | Self::Marker | Self::Listing)
    }
}

/// What a change is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subject<'a> {
    /// What the change does.
    pub op: Op,
    /// The database.
    pub database: KeyspaceId,
    /// The key, if the [op](Op::has_key) has one.
    pub key: &'a [u8],
    /// The type of the value. For a removal, the type that it had.
    pub key_type: Option<KeyType>,
    /// The key's expiry after the change. For [`Op::Expire`], the one that has passed.
    pub expire_at: Option<UnixMillis>,
    /// What only a [replicator](crate::shared) learns.
    pub hints: Hints,
    /// Whether the key may have had an expiry before the change.
    pub(crate) had_expiry: bool,
    /// The one feed that the change is for. It has changed no data then.
    pub(crate) feed: Option<u64>,
}

impl<'a> Subject<'a> {
    /// About the most bytes that its stored form has beside the key.
    pub(crate) const BYTES_BESIDE_KEY: usize = 32;

    pub(crate) fn new(op: Op, database: KeyspaceId, key: &'a [u8]) -> Self {
        Self {
            op,
            database,
            key,
            key_type: None,
            expire_at: None,
            hints: Hints::default(),
            had_expiry: false,
            feed: None,
        }
    }

    /// The subject of the next change of the same write.
    pub(crate) fn continued(&self) -> Self {
        let hints = Hints { audience: self.hints.audience, ..Hints::default() };
        Self { op: Op::Update, hints, ..*self }
    }

    /// Appends a change of this subject.
    pub(crate) fn push(&self, out: &mut Vec<u8>, command: &str, items: &[Item<'_>]) {
        self.encode(out);
        push_step(out, command, |out| items.iter().for_each(|item| item.encode(out)));
    }

    /// Appends a change for each step. All but the first are updates, and so this is afterwards.
    pub(crate) fn push_steps(&mut self, out: &mut Vec<u8>, steps: &Steps) {
        for step in steps.iter() {
            self.encode(out);
            out.extend_from_slice(step);
            *self = self.continued();
        }
    }

    /// Appends the change that gives the key the expiry of this subject.
    pub(crate) fn push_expiry(&self, out: &mut Vec<u8>) {
        let update = self.continued();
        match self.expire_at {
            Some(at) => update.push(out, "pexpireat", &[Item::Argument(&text_of(at))]),
            None => update.push(out, "persist", &[]),
        }
    }

    /// Appends the first half of a change. A step must follow.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        let flags = flag(self.expire_at.is_some(), HAS_EXPIRY)
            | flag(self.had_expiry, HAD_EXPIRY)
            | flag(self.feed.is_some(), HAS_FEED)
            | self.hints.flags();
        out.extend([self.op as u8, flags, self.database.0 as u8]);
        if let Some(KeyType::Module(name)) = self.key_type {
            out.push(MODULE_TYPE);
            out.extend(name.as_bytes());
        } else {
            let index = TYPES.iter().position(|it| Some(*it) == self.key_type);
            out.push(index.map_or(0, |index| index as u8 + 1));
        }
        leb128::push_bytes(out, self.key);
        for number in self.expire_at.map(|at| at.0).into_iter().chain(self.feed) {
            leb128::push(out, number);
        }
    }

    fn take(rest: &mut &'a [u8]) -> Option<Self> {
        let &[op, flags, database, type_code] = rest.split_off(..4)? else { return None };
        let key_type = match type_code {
            0 => None,
            MODULE_TYPE => {
                let name = rest.split_off(..TypeName::LEN)?.try_into().ok()?;
                Some(KeyType::Module(TypeName::from_bytes(name)?))
            }
            code => Some(*TYPES.get(usize::from(code) - 1)?),
        };
        let key = leb128::take_bytes(rest)?;
        let mut number_if = |flag: u8| match flags & flag {
            0 => Some(None),
            _ => leb128::take(rest).map(Some),
        };
        Some(Self {
            op: *Op::ALL.get(usize::from(op))?,
            database: KeyspaceId(database.into()),
            key,
            key_type,
            expire_at: number_if(HAS_EXPIRY)?.map(UnixMillis),
            hints: Hints::of(flags),
            had_expiry: flags & HAD_EXPIRY != 0,
            feed: number_if(HAS_FEED)?,
        })
    }
}

/// One change of a key or of a database. It dereferences to its [`Subject`].
#[derive(Debug, Clone, Copy)]
pub struct Change<'a> {
    subject: Subject<'a>,
    /// The command that repeats it, in lower case. A subcommand follows after a space.
    pub command: &'a str,
    items: &'a [u8],
    /// The whole change as it is stored.
    pub(crate) encoded: &'a [u8],
}

impl<'a> std::ops::Deref for Change<'a> {
    type Target = Subject<'a>;

    fn deref(&self) -> &Subject<'a> {
        &self.subject
    }
}

impl<'a> Change<'a> {
    /// The arguments after the key, and what is known beside them.
    pub fn items(&self) -> impl Iterator<Item = Item<'a>> + Clone + use<'a> {
        let mut rest = self.items;
        std::iter::from_fn(move || Item::take(&mut rest))
    }

    /// The value of the [note](Item::Note) with this name.
    pub fn note(&self, name: &str) -> Option<&'a [u8]> {
        self.items().find_map(|item| match item {
            Item::Note(found, value) if found == name.as_bytes() => Some(value),
            _ => None,
        })
    }

    /// About the bytes of its entry in a feed, which also has a time, numbers and names of fields.
    pub(crate) fn entry_bytes(&self) -> usize {
        self.encoded.len() + 100
    }

    fn take(rest: &mut &'a [u8]) -> Option<Self> {
        let start = *rest;
        let subject = Subject::take(rest)?;
        let mut items = steps::take_step(rest)?;
        let command = str::from_utf8(leb128::take_bytes(&mut items)?).ok()?;
        Some(Self { subject, command, items, encoded: &start[..start.len() - rest.len()] })
    }
}

/// The changes of a commit, in their order.
#[derive(Debug, Clone)]
pub struct Changes<'a>(&'a [u8]);

impl<'a> Changes<'a> {
    pub(crate) fn new(encoded: &'a [u8]) -> Self {
        Self(encoded)
    }

    /// The bytes that were not taken. After the last change, any are damage.
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.0
    }
}

impl<'a> Iterator for Changes<'a> {
    type Item = Change<'a>;

    fn next(&mut self) -> Option<Change<'a>> {
        let mut rest = self.0;
        let change = Change::take(&mut rest)?;
        self.0 = rest;
        Some(change)
    }
}

/// A time as an argument. Redis takes none above `i64::MAX`.
pub(crate) fn text_of(at: UnixMillis) -> Vec<u8> {
    at.0.min(i64::MAX.unsigned_abs()).to_string().into_bytes()
}

/// Appends the changes that give a key a string. One of more than `piece_bytes` comes in pieces.
/// `old` are encoded items.
pub(crate) fn push_string(
    out: &mut Vec<u8>,
    subject: Subject<'_>,
    (string, old): (&[u8], &[u8]),
    piece_bytes: usize,
) {
    let (first, rest) = string.split_at(string.len().min(piece_bytes));
    subject.encode(out);
    push_step(out, "set", |out| {
        Item::Value(first).encode(out);
        out.extend_from_slice(old);
    });
    for piece in rest.chunks(piece_bytes) {
        subject.continued().push(out, "append", &[Item::Value(piece)]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_read_back_unless_it_is_cut_off() {
        let items = [Item::Put(b"f", b""), Item::Before(b"f", &[7; 300]), Item::Note(b"a", b"b")];
        let types = TYPES.into_iter().chain([KeyType::Module(TypeName::new("acme-ring"))]);
        for (op, key_type) in Op::ALL.into_iter().zip(types.map(Some).chain([None])) {
            let subject = Subject {
                key_type,
                expire_at: Some(UnixMillis(u64::MAX)),
                feed: Some(9),
                ..Subject::new(op, KeyspaceId(15), b"key")
            };
            let mut encoded = Vec::new();
            subject.push(&mut encoded, "hset", &items);
            let change = Changes::new(&encoded).next().unwrap();
            assert_eq!((*change, change.command), (subject, "hset"));
            assert!(change.items().eq(items));
            assert!((0..encoded.len()).all(|len| Changes::new(&encoded[..len]).next().is_none()));
        }
    }
}
