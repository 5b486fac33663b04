//! [`Holding`]: counts the memory that a command has collected, and keeps it reserved.

use crate::pool::Purpose;
use crate::reservation::Reservation;
use crate::work::Stop;

/// A list of copies takes so much for each beside its bytes: its own allocation, and its place in a
/// list that is half empty after it has grown.
const BYTES_PER_COPY: usize = 80;

/// A sum of bytes that are reserved until this is dropped. A small sum touches nothing that is shared.
///
/// Each method that fails has stopped the command, because the server has no memory for it.
#[derive(Debug, Default)]
pub struct Holding {
    bytes: usize,
    memory: Reservation,
}

impl Holding {
    /// Holds so many bytes.
    #[inline]
    pub fn of(bytes: usize) -> Result<Self, Stop> {
        let mut holding = Self::default();
        holding.add(bytes).map(|()| holding)
    }

    /// What a copy of so many bytes takes in a list.
    #[inline]
    pub const fn bytes_of_copy(len: usize) -> usize {
        len + BYTES_PER_COPY
    }

    /// Holds more bytes.
    #[inline]
    pub fn add(&mut self, bytes: usize) -> Result<(), Stop> {
        self.raise_to(self.bytes.saturating_add(bytes))
    }

    /// Holds at least so many bytes in all.
    #[inline]
    pub fn raise_to(&mut self, bytes: usize) -> Result<(), Stop> {
        self.bytes = self.bytes.max(bytes);
        self.memory.cover(Purpose::Values, self.bytes)
    }

    /// Like [`add`](Self::add), for a visitor that cannot fail. Without memory, the command ends at
    /// its next pause or at its commit.
    #[inline]
    pub fn note(&mut self, bytes: usize) {
        _ = self.add(bytes);
    }

    /// [Notes](Self::note) a copy for a list, and makes it.
    #[inline]
    pub fn copy(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.note(Self::bytes_of_copy(bytes.len()));
        bytes.to_vec()
    }
}
