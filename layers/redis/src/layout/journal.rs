//! The entries of [`JOURNAL`](super::keyspaces::JOURNAL): the records that the feeds have yet to
//! get, and how far the relay has come.
//!
//! ```text
//! number (8)           head
//! number % 2048 (2)    head                                     instead, for a short one: the *ring*
//! number (8) part (4)  changes                                  those before the head's
//!                      head = changes number (8) time (8) parts (4) is_in_ring (1) format (1)
//! "lease"              a number (8) that no record has reached
//! "progress"           format (1) number part offset listings_begun flushes (16 numbers) listing*
//!                      listing = feed generation has_values slots (a length and text; empty for all)
//! ```
//!
//! Numbers of a fixed length are big-endian, the others LEB128.

use ferrokit_engine::{Error, ErrorKind, UnixMillis};
use ferrokit_primitives::leb128;
use ferrokit_protocol::refusal::{Refusal, Result};

use super::handover::take_slots;
use super::keyspaces::DATABASES;

pub(crate) const LEASE_KEY: &[u8] = b"lease";
/// As the key of a head, it would be a number that is never reached.
pub(crate) const PROGRESS_KEY: &[u8] = b"progress";
pub(crate) const OPERATION: &str = "feeds";
const FORMAT: u8 = 0;

/// A head in the ring is overwritten and not deleted, which leaves an engine less to compact.
pub(crate) const RING_HEADS: u64 = 2048;
pub(crate) const RING_HEAD_BYTES_MAX: usize = 4 << 10;

pub(crate) fn ring_key(number: u64) -> [u8; 2] {
    ((number % RING_HEADS) as u16).to_be_bytes()
}

pub(crate) fn head_key(number: u64) -> [u8; 8] {
    number.to_be_bytes()
}

pub(crate) fn part_key(number: u64, part: u32) -> Vec<u8> {
    [number.to_be_bytes().as_slice(), &part.to_be_bytes()].concat()
}

/// The part of a record that is written with its commit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecordHead<'a> {
    pub(crate) changes: &'a [u8],
    pub(crate) number: u64,
    pub(crate) time: UnixMillis,
    /// The parts that were written ahead.
    pub(crate) parts: u32,
    pub(crate) is_in_ring: bool,
}

impl<'a> RecordHead<'a> {
    /// The bytes of a head beside its changes.
    pub(crate) const END_BYTES: usize = 22;

    /// Appends all but the changes.
    pub(crate) fn push_end(&self, out: &mut Vec<u8>) {
        out.extend(self.number.to_be_bytes());
        out.extend(self.time.0.to_be_bytes());
        out.extend(self.parts.to_be_bytes());
        out.extend([self.is_in_ring.into(), FORMAT]);
    }

    pub(crate) fn decode(stored: &'a [u8]) -> Result<Self> {
        let (rest, [is_in_ring, format]) = stored.split_last_chunk().ok_or_else(damaged)?;
        check_format(*format)?;
        let (rest, parts) = rest.split_last_chunk().ok_or_else(damaged)?;
        let (rest, time) = rest.split_last_chunk().ok_or_else(damaged)?;
        let (changes, number) = rest.split_last_chunk().ok_or_else(damaged)?;
        Ok(Self {
            changes,
            number: u64::from_be_bytes(*number),
            time: UnixMillis(u64::from_be_bytes(*time)),
            parts: u32::from_be_bytes(*parts),
            is_in_ring: *is_in_ring != 0,
        })
    }
}

/// The relay's state. It is written with the entries that it has appended.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The next change lies in this record, in this part, at this offset.
    pub(crate) number: u64,
    pub(crate) part: u32,
    pub(crate) offset: usize,
    pub(crate) listings_begun: u64,
    /// How often each database has lost its keys. An older count outdates a deadline.
    pub(crate) flushes: [u64; DATABASES as usize],
    pub(crate) listings: Vec<Listing>,
}

/// A feed whose keys are being listed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Listing {
    pub(crate) feed: u64,
    /// Tells it from an earlier listing of the feed.
    pub(crate) generation: u64,
    /// Whether it is a snapshot. Otherwise it only finds the expiries.
    pub(crate) has_values: bool,
    /// Present if it is only for these slots of a cluster.
    pub(crate) slots: Option<String>,
}

impl Progress {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        let own = [self.number, self.part.into(), self.offset as u64, self.listings_begun];
        own.into_iter().chain(self.flushes).for_each(|number| leb128::push(&mut out, number));
        for Listing { feed, generation, has_values, slots } in &self.listings {
            for number in [*feed, *generation, (*has_values).into()] {
                leb128::push(&mut out, number);
            }
            leb128::push_bytes(&mut out, slots.as_deref().unwrap_or_default().as_bytes());
        }
        out
    }

    pub(crate) fn decode(stored: &[u8]) -> Result<Self> {
        let (format, rest) = stored.split_first().ok_or_else(damaged)?;
        check_format(*format)?;
        Self::take(rest).ok_or_else(damaged)
    }

    fn take(mut rest: &[u8]) -> Option<Self> {
        let rest = &mut rest;
        let mut progress = Self {
            number: leb128::take(rest)?,
            part: leb128::take(rest)?.try_into().ok()?,
            offset: leb128::take(rest)?.try_into().ok()?,
            listings_begun: leb128::take(rest)?,
            ..Self::default()
        };
        for count in &mut progress.flushes {
            *count = leb128::take(rest)?;
        }
        while !rest.is_empty() {
            progress.listings.push(Listing {
                feed: leb128::take(rest)?,
                generation: leb128::take(rest)?,
                has_values: leb128::take(rest)? != 0,
                slots: Some(take_slots(rest)?).filter(|slots| !slots.is_empty()),
            });
        }
        Some(progress)
    }
}

pub(super) fn check_format(format: u8) -> Result<()> {
    let why = "a newer version has written the feeds";
    match format {
        FORMAT => Ok(()),
        _ => Err(Error::new(ErrorKind::VersionTooNew, OPERATION, why).into()),
    }
}

pub(crate) fn damaged() -> Refusal {
    Error::new(ErrorKind::Corruption, OPERATION, "a record of the feeds is damaged").into()
}
