//! Heads and cells as bytes, for shadows, the log and links.
//!
//! | part | form |
//! |---|---|
//! | head | `deleted`, `expired`, `replaced_lifetimes`, the list of writes, the list of lifetimes |
//! | cell | the removal, the list of assignments, the list of runs |
//! | list | the count, and the entries |
//! | removal | the epoch, and unless that is 0, the list of stamps |
//! | lifetime | the stamp, and 0, or 1 and the deadline |
//! | assignment | the stamp, twice the rank plus 1 if a value follows, the value |
//! | run | the last stamp, the birth, the time since the start, the total, four times the part plus a tag, and what was removed |
//! | stamp | a tag, and what differs from the stamp before it. So one change has its stamp only once |

use ferrokit_engine::UnixMillis;
use smallvec::SmallVec;

use super::wire::{Reader, damaged, put_bytes, put_number};
use super::{
    Amount, Assignment, Bytes, Cell, Epoch, Head, Lifetime, Rank, Removal, Run, Stamp, Time, Writer,
};
use crate::Result;

pub(super) const SAME_STAMP: u8 = 0;
pub(super) const TICK_LATER: u8 = 1;
pub(super) const TICK_EARLIER: u8 = 2;
const BASE: u8 = 3;
const SAME_WRITER: u8 = 4;
pub(super) const OTHER_WRITER: u8 = 5;

const NOT_REMOVED: u64 = 0;
const ALL_REMOVED: u64 = 1;
const PART_REMOVED: u64 = 2;

const RANKS: [Rank; 3] = [Rank::Low, Rank::Normal, Rank::High];

impl Head {
    /// Appends its bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        Encoder::new(out).head(self);
    }

    /// Reads exactly what [`encode`](Self::encode) wrote.
    ///
    /// # Errors
    /// `Corruption`.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let mut decoder = Decoder::new(bytes);
        decoder.head().filter(|_| decoder.is_done()).ok_or_else(|| damaged("the head of a key"))
    }
}

impl Cell {
    /// Appends its bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        Encoder::new(out).cell(self);
    }

    /// Reads exactly what [`encode`](Self::encode) wrote.
    ///
    /// # Errors
    /// `Corruption`.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let mut decoder = Decoder::new(bytes);
        decoder.cell().filter(|_| decoder.is_done()).ok_or_else(|| damaged("a cell of a key"))
    }
}

pub(super) struct Encoder<'a> {
    pub(super) out: &'a mut Vec<u8>,
    previous: Stamp,
}

impl<'a> Encoder<'a> {
    pub(super) fn new(out: &'a mut Vec<u8>) -> Self {
        Self { out, previous: Stamp::default() }
    }

    pub(super) fn head(&mut self, head: &Head) {
        self.removal(&head.deleted);
        self.removal(&head.expired);
        self.removal(&head.replaced_lifetimes);
        self.list(&head.writes, Self::lifetime);
        self.list(&head.lifetimes, Self::lifetime);
    }

    pub(super) fn cell(&mut self, cell: &Cell) {
        self.removal(&cell.removal);
        self.list(&cell.assignments, Self::assignment);
        self.list(&cell.runs, Self::run);
    }

    fn list<T>(&mut self, entries: &[T], put: impl Fn(&mut Self, &T)) {
        put_number(self.out, entries.len() as u64);
        entries.iter().for_each(|entry| put(self, entry));
    }

    fn removal(&mut self, removal: &Removal) {
        put_number(self.out, removal.epoch.0);
        if !removal.is_empty() {
            self.list(&removal.seen, Self::stamp);
        }
    }

    fn lifetime(&mut self, lifetime: &Lifetime) {
        self.stamp(&lifetime.stamp);
        self.out.push(u8::from(lifetime.deadline.is_some()));
        if let Some(deadline) = lifetime.deadline {
            put_number(self.out, deadline.0);
        }
    }

    fn assignment(&mut self, assignment: &Assignment) {
        self.stamp(&assignment.stamp);
        self.out.push((assignment.rank as u8) << 1 | u8::from(assignment.value.is_some()));
        if let Some(value) = &assignment.value {
            put_bytes(self.out, value);
        }
    }

    fn run(&mut self, run: &Run) {
        self.stamp(&run.last);
        put_number(self.out, run.born.0);
        put_number(self.out, run.last.time.0.wrapping_sub(run.start.0));
        run.total.encode(self.out);
        let part = u64::from(run.part) << 2;
        match &run.removed {
            None => put_number(self.out, part | NOT_REMOVED),
            Some(_) if !run.is_live() => put_number(self.out, part | ALL_REMOVED),
            Some((time, amount)) => {
                put_number(self.out, part | PART_REMOVED);
                put_number(self.out, run.last.time.0 - time.0);
                amount.encode(self.out);
            }
        }
    }

    fn stamp(&mut self, stamp: &Stamp) {
        if stamp.is_base() {
            self.out.push(BASE);
            return put_number(self.out, stamp.epoch.0);
        }
        let previous = std::mem::replace(&mut self.previous, *stamp);
        let tag = match stamp.time.0.wrapping_sub(previous.time.0) {
            _ if stamp.writer != previous.writer => OTHER_WRITER,
            _ if stamp.epoch != previous.epoch => SAME_WRITER,
            0 => SAME_STAMP,
            1 => TICK_LATER,
            u64::MAX => TICK_EARLIER,
            _ => SAME_WRITER,
        };
        self.out.push(tag);
        if tag == OTHER_WRITER {
            self.out.extend_from_slice(&stamp.writer.0.to_le_bytes());
        }
        if tag >= SAME_WRITER {
            self.out.extend_from_slice(&stamp.time.0.to_le_bytes());
            put_number(self.out, stamp.epoch.0);
        }
    }
}

pub(super) struct Decoder<'a> {
    pub(super) reader: Reader<'a>,
    previous: Stamp,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { reader: Reader(bytes), previous: Stamp::default() }
    }

    pub(super) fn is_done(&self) -> bool {
        self.reader.0.is_empty()
    }

    pub(super) fn head(&mut self) -> Option<Head> {
        Some(Head {
            deleted: self.removal()?,
            expired: self.removal()?,
            replaced_lifetimes: self.removal()?,
            writes: self.list(SmallVec::push, Self::lifetime, |it| it.stamp.writer)?,
            lifetimes: self.list(SmallVec::push, Self::lifetime, |it| it.stamp.writer)?,
        })
    }

    pub(super) fn cell(&mut self) -> Option<Cell> {
        Some(Cell {
            removal: self.removal()?,
            assignments: self.list(SmallVec::push, Self::assignment, Assignment::id)?,
            runs: self.list(Vec::push, Self::run, Run::id)?,
        })
    }

    /// The list grows with the entries that are really there, whatever its count says.
    #[inline]
    fn list<T, K: Ord, L: Default + AsRef<[T]>>(
        &mut self,
        push: impl Fn(&mut L, T),
        entry: impl Fn(&mut Self) -> Option<T>,
        order: impl Fn(&T) -> K,
    ) -> Option<L> {
        let mut list = L::default();
        for _ in 0..self.reader.number()? {
            push(&mut list, entry(self)?);
        }
        list.as_ref().is_sorted_by(|left, right| order(left) < order(right)).then_some(list)
    }

    fn removal(&mut self) -> Option<Removal> {
        match self.reader.number()? {
            0 => Some(Removal::default()),
            epoch => Some(Removal {
                epoch: Epoch(epoch),
                seen: self.list(SmallVec::push, Self::stamp, |it| it.writer)?,
            }),
        }
    }

    fn lifetime(&mut self) -> Option<Lifetime> {
        let stamp = self.stamp()?;
        let deadline = match self.reader.byte()? {
            0 => None,
            1 => Some(UnixMillis(self.reader.number()?)),
            _ => return None,
        };
        Some(Lifetime { stamp, deadline })
    }

    fn assignment(&mut self) -> Option<Assignment> {
        let stamp = self.stamp()?;
        let tag = self.reader.byte()?;
        let rank = *RANKS.get(usize::from(tag >> 1))?;
        let value = if tag & 1 == 1 { Some(Bytes::from_slice(self.reader.bytes()?)) } else { None };
        Some(Assignment { stamp, rank, value })
    }

    fn run(&mut self) -> Option<Run> {
        let last = self.stamp()?;
        let born = Epoch(self.reader.number()?);
        let start = Time(last.time.0.wrapping_sub(self.reader.number()?));
        let total = Amount::decode(&mut self.reader)?;
        let tag = self.reader.number()?;
        let part = (tag >> 2).try_into().ok()?;
        let removed = match tag & 3 {
            NOT_REMOVED => None,
            ALL_REMOVED => Some((last.time, total.clone())),
            PART_REMOVED => {
                let age = self.reader.number().filter(|age| *age > 0)?;
                Some((Time(last.time.0.checked_sub(age)?), Amount::decode(&mut self.reader)?))
            }
            _ => return None,
        };
        Some(Run { born, part, start, last, total, removed })
    }

    fn stamp(&mut self) -> Option<Stamp> {
        let stamp = &mut self.previous;
        match self.reader.byte()? {
            SAME_STAMP => {}
            TICK_LATER => stamp.time.0 = stamp.time.0.wrapping_add(1),
            TICK_EARLIER => stamp.time.0 = stamp.time.0.wrapping_sub(1),
            BASE => return self.reader.number().map(Epoch).map(Stamp::base),
            tag @ (SAME_WRITER | OTHER_WRITER) => {
                if tag == OTHER_WRITER {
                    stamp.writer = Writer(self.reader.word()?);
                }
                stamp.time = Time(self.reader.word()?);
                stamp.epoch = Epoch(self.reader.number()?);
            }
            _ => return None,
        }
        Some(*stamp).filter(|stamp| !stamp.is_base())
    }
}
