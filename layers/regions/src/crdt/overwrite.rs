//! [`Overwrite`]: the state that a plain SET leaves, read and written without a head or a cell.
//!
//! The bytes are those of the general encoding. Only the way to them is shorter.

use ferrokit_engine::{KeyspaceId, UnixMillis};

use super::encoding::{OTHER_WRITER, SAME_STAMP, TICK_EARLIER, TICK_LATER};
use super::wire::{Reader, put_bytes, put_number};
use super::{EncodedDelta, Epoch, Kind, Rank, Stamp, Time, Writer};

const WITHOUT_VALUE: u8 = (Rank::Normal as u8) << 1;
const WITH_VALUE: u8 = WITHOUT_VALUE | 1;

/// A deletion, a lifetime and the assignment of a string, whose removals name no other writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Overwrite {
    pub(crate) stamp: Stamp,
    pub(crate) deadline: Option<UnixMillis>,
}

impl Overwrite {
    /// Whether the join of both is this one.
    pub(crate) fn replaces(&self, earlier: &Self) -> bool {
        let Stamp { time, writer, epoch } = earlier.stamp;
        earlier.stamp.is_known(self.stamp.epoch)
            || (writer == self.stamp.writer && time < self.stamp.time && epoch <= self.stamp.epoch)
    }

    /// Reads a head and a hidden cell, if they have this form.
    pub(crate) fn of_shadow(head: &[u8], cell: &[u8]) -> Option<Self> {
        let mut head = Reader(head);
        let mut cell = Reader(cell);
        let found = Self::take_head(&mut head)?;
        let has_stamp = take_removal(&mut cell)? == found.stamp;
        let ends = head.0.is_empty() && cell.0 == [1, TICK_LATER, WITHOUT_VALUE, 0];
        (has_stamp && ends).then_some(found)
    }

    /// Reads a delta and its string, if it has this form.
    pub(crate) fn of_delta<'a>(delta: &EncodedDelta<'a>) -> Option<(Self, &'a [u8])> {
        let mut reader = Reader(delta.state);
        let found = Self::take_head(&mut reader)?;
        skip(&mut reader, [Kind::String as u8, 0])?;
        reader.number().filter(|epoch| *epoch == found.stamp.epoch.0)?;
        skip(&mut reader, [1, TICK_EARLIER, 1, TICK_LATER, WITH_VALUE])?;
        let value = reader.bytes()?;
        (reader.0 == [0]).then_some((found, value))
    }

    pub(crate) fn put_head(&self, out: &mut Vec<u8>) {
        self.put_removal(out);
        out.push(0);
        put_number(out, self.stamp.epoch.0);
        out.extend_from_slice(&[1, SAME_STAMP]);
        for tag in [TICK_LATER, SAME_STAMP] {
            out.extend_from_slice(&[1, tag, u8::from(self.deadline.is_some())]);
            self.deadline.into_iter().for_each(|deadline| put_number(out, deadline.0));
        }
    }

    pub(crate) fn put_hidden_cell(&self, out: &mut Vec<u8>) {
        self.put_removal(out);
        out.extend_from_slice(&[1, TICK_LATER, WITHOUT_VALUE, 0]);
    }

    /// Appends a delta without its length.
    pub(crate) fn put_delta(
        &self,
        database: KeyspaceId,
        key: &[u8],
        value: &[u8],
        out: &mut Vec<u8>,
    ) {
        put_number(out, database.0.into());
        put_bytes(out, key);
        self.put_head(out);
        out.extend_from_slice(&[Kind::String as u8, 0]);
        put_number(out, self.stamp.epoch.0);
        out.extend_from_slice(&[1, TICK_EARLIER, 1, TICK_LATER, WITH_VALUE]);
        put_bytes(out, value);
        out.push(0);
    }

    fn put_removal(&self, out: &mut Vec<u8>) {
        let Stamp { time, writer, epoch } = self.stamp;
        put_number(out, epoch.0);
        out.extend_from_slice(&[1, OTHER_WRITER]);
        out.extend_from_slice(&writer.0.to_le_bytes());
        out.extend_from_slice(&(time.0 - 1).to_le_bytes());
        put_number(out, epoch.0);
    }

    fn take_head(reader: &mut Reader<'_>) -> Option<Self> {
        let stamp = take_removal(reader)?;
        skip(reader, [0])?;
        reader.number().filter(|epoch| *epoch == stamp.epoch.0)?;
        skip(reader, [1, SAME_STAMP, 1, TICK_LATER])?;
        let deadline = take_deadline(reader)?;
        skip(reader, [1, SAME_STAMP])?;
        (take_deadline(reader)? == deadline).then_some(Self { stamp, deadline })
    }
}

/// Returns the stamp of the remover.
fn take_removal(reader: &mut Reader<'_>) -> Option<Stamp> {
    let epoch = Epoch(reader.number().filter(|epoch| *epoch > 0)?);
    skip(reader, [1, OTHER_WRITER])?;
    let writer = Writer(reader.word().filter(|writer| *writer > 0)?);
    let time = Time(reader.word()?.checked_add(1)?);
    (reader.number()? == epoch.0).then_some(Stamp { time, writer, epoch })
}

fn take_deadline(reader: &mut Reader<'_>) -> Option<Option<UnixMillis>> {
    match reader.byte()? {
        0 => Some(None),
        1 => Some(Some(UnixMillis(reader.number()?))),
        _ => None,
    }
}

fn skip<const N: usize>(reader: &mut Reader<'_>, expected: [u8; N]) -> Option<()> {
    reader.0 = reader.0.split_first_chunk().filter(|(found, _)| **found == expected)?.1;
    Some(())
}

#[cfg(test)]
mod tests {
    use super::super::{Bytes, Cell, Delta, Element};
    use super::*;

    fn bytes(put: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
        let mut out = Vec::new();
        put(&mut out);
        out
    }

    #[test]
    fn the_bytes_are_those_of_the_general_encoding() {
        for deadline in [None, Some(UnixMillis(70_000))] {
            let stamp = Stamp { time: Time(900), writer: Writer(5), epoch: Epoch(300) };
            let overwrite = Overwrite { stamp, deadline };
            let mut delta = Delta::new(KeyspaceId(2), b"key");
            delta.head.delete(stamp);
            delta.head.set_lifetime(stamp, deadline);
            let mut cell = Cell::default();
            let sent = cell.assign(stamp, Rank::Normal, Bytes::from_slice(b"v"));
            delta.cells.push((Element { kind: Kind::String, name: Bytes::new() }, sent));
            cell.hide();
            let head = bytes(|out| delta.head.encode(out));
            let cell = bytes(|out| cell.encode(out));
            let commit = bytes(|out| delta.encode(out));
            assert_eq!(bytes(|out| overwrite.put_hidden_cell(out)), cell);
            assert_eq!(
                bytes(|out| overwrite.put_delta(KeyspaceId(2), b"key", b"v", out)),
                commit[1..]
            );
            assert_eq!(Overwrite::of_shadow(&head, &cell), Some(overwrite));
            let encoded = EncodedDelta::split(&commit).next().unwrap().unwrap();
            assert_eq!(Overwrite::of_delta(&encoded), Some((overwrite, &b"v"[..])));
        }
    }
}
