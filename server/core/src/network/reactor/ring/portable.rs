//! The [`Ring`] of systems without io_uring: it cannot be opened.

use std::fs::File;
use std::io;
use std::os::fd::RawFd;

use super::{Completion, Operation, Received, Then};

pub(crate) enum Ring {}

impl Ring {
    pub(crate) fn open() -> io::Result<(Self, File)> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub(crate) fn has_events(&mut self) -> bool {
        match *self {}
    }

    pub(crate) fn run<'b>(
        &mut self,
        _: impl Iterator<Item = (RawFd, &'b [u8])>,
        _: &mut [usize],
        _: impl Iterator<Item = (u32, Operation)>,
        _: Then,
        _: &mut Vec<Completion>,
    ) {
        match *self {}
    }

    pub(crate) fn bytes(&self, _: &Received) -> &[u8] {
        match *self {}
    }

    pub(crate) fn give_back(&mut self, _: Received) {
        match *self {}
    }
}
