//! [`EntryFields`]: a change as the fields of a stream's entry. `docs/feeds-entries.md` lists them for users.

use std::ops::Range;

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::integer::push_integer;
use smallvec::SmallVec;

use crate::layout::changes::{Change, Item, Op};

/// Where and when an entry belongs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place {
    pub(super) time: UnixMillis,
    /// The number of the change's record.
    pub(super) transaction: u64,
    /// The number of the entry in its feed, from 1.
    pub(super) sequence: u64,
}

/// A name or a value.
enum Text<'a> {
    Lent(&'a [u8]),
    /// It lies in the buffer.
    Made(Range<usize>),
}

/// The names and values of one entry. The buffer is used again.
pub(super) struct EntryFields<'a> {
    buffer: &'a mut Vec<u8>,
    fields: SmallVec<[(Text<'a>, Text<'a>); 12]>,
}

impl<'a> EntryFields<'a> {
    pub(super) fn new(
        buffer: &'a mut Vec<u8>,
        change: &'a Change<'_>,
        place: Place,
        has_old_values: bool,
    ) -> Self {
        buffer.clear();
        let mut entry = Self { buffer, fields: SmallVec::new() };
        entry.add(b"op", letter_of(change.op).as_bytes());
        entry.add(b"key", change.key);
        entry.add(b"type", change.key_type.as_ref().map_or("none", |it| it.name()).as_bytes());
        entry.add(b"command", change.command.as_bytes());
        entry.add_number(b"ts_ms", place.time.0);
        entry.add_number(b"tx", place.transaction);
        entry.add_number(b"seq", place.sequence);
        if let Some(at) = change.expire_at {
            entry.add_number(b"expire_at_ms", at.0);
        }
        entry.add_items(change, has_old_values);
        entry
    }

    pub(super) fn pairs(&self) -> SmallVec<[(&[u8], &[u8]); 12]> {
        self.fields.iter().map(|(name, value)| (self.bytes(name), self.bytes(value))).collect()
    }

    fn bytes<'t>(&'t self, text: &'t Text<'_>) -> &'t [u8] {
        match text {
            Text::Lent(bytes) => bytes,
            Text::Made(range) => &self.buffer[range.clone()],
        }
    }

    fn add_items(&mut self, change: &'a Change<'_>, has_old_values: bool) {
        let mut arguments = 0..;
        let mut pushed = 0..;
        for item in change.items() {
            match item {
                Item::Argument(word) => self.add_counted(b"arg.", arguments.next(), word),
                Item::Value(value) => self.add(b"after", value),
                Item::Put(name, value) | Item::Scored(name, value) => {
                    self.add_named(b"after.", name, value);
                }
                Item::Added(member) => self.add_named(b"after.", member, b""),
                Item::Pushed(value) => self.add_counted(b"after.", pushed.next(), value),
                Item::Removed(name) => self.add_named(b"removed.", name, b""),
                Item::Field(name) => self.add_named(b"field.", name, b""),
                // Another feed has asked for it.
                Item::Before(..) | Item::BeforeValue(_) | Item::Note(b"before_omitted", _)
                    if !has_old_values => {}
                Item::Before(name, value) => self.add_named(b"before.", name, value),
                Item::BeforeValue(value) => self.add(b"before", value),
                Item::Note(name, value) => self.add(name, value),
                Item::Hidden(..) | Item::Unchanged(..) | Item::Increment(_) => {}
            }
        }
    }

    fn add(&mut self, name: &'a [u8], value: &'a [u8]) {
        self.fields.push((Text::Lent(name), Text::Lent(value)));
    }

    fn add_number(&mut self, name: &'a [u8], number: u64) {
        let value = self.make(|out| push_integer(out, i64::try_from(number).unwrap_or(i64::MAX)));
        self.fields.push((Text::Lent(name), value));
    }

    fn add_named(&mut self, prefix: &[u8], name: &[u8], value: &'a [u8]) {
        let name = self.make(|out| {
            out.extend_from_slice(prefix);
            out.extend_from_slice(name);
        });
        self.fields.push((name, Text::Lent(value)));
    }

    fn add_counted(&mut self, prefix: &[u8], count: Option<i64>, value: &'a [u8]) {
        let name = self.make(|out| {
            out.extend_from_slice(prefix);
            push_integer(out, count.unwrap_or_default());
        });
        self.fields.push((name, Text::Lent(value)));
    }

    fn make(&mut self, write: impl FnOnce(&mut Vec<u8>)) -> Text<'a> {
        let start = self.buffer.len();
        write(self.buffer);
        Text::Made(start..self.buffer.len())
    }
}

/// The letters are those of Debezium.
fn letter_of(op: Op) -> &'static str {
    match op {
        Op::Create => "c",
        Op::Update => "u",
        Op::Delete | Op::Expire => "d",
        Op::Read => "r",
        Op::Truncate | Op::Swap => "t",
        Op::Marker | Op::Deadline | Op::Listing => "m",
    }
}
