//! [`Heap`]: strings of bytes in one array.
//!
//! A block is a length of four bytes and the string, rounded up to a class of sizes. The free blocks
//! of a class are a list: each begins with the handle of the next.

use std::collections::BTreeMap;
use std::io;

use ferrokit_spill::{Array, Budget};

/// The offset of a block, plus one. So 0 is no block.
pub(super) type Handle = u64;

const LEN_BYTES: usize = size_of::<u32>();
const HANDLE_BYTES: usize = size_of::<Handle>();

pub(super) struct Heap {
    bytes: Array<u8>,
    first_free: BTreeMap<usize, Handle>,
}

/// There are four classes for each doubling.
fn block_bytes(len: usize) -> usize {
    let needed = LEN_BYTES + len;
    needed.next_multiple_of(HANDLE_BYTES.max(needed.next_power_of_two() / 8))
}

impl Heap {
    pub(super) fn new(budget: &Budget) -> Self {
        Self { bytes: Array::new(budget), first_free: BTreeMap::new() }
    }

    pub(super) fn get(&self, handle: Handle) -> &[u8] {
        let len = u32::from_le_bytes(self.start_of(handle)) as usize;
        &self.bytes[handle as usize - 1 + LEN_BYTES..][..len]
    }

    pub(super) fn add(&mut self, string: &[u8]) -> io::Result<Handle> {
        let len = u32::try_from(string.len()).map_err(|_| io::ErrorKind::OutOfMemory)?;
        let size = block_bytes(string.len());
        let handle = match self.first_free.get(&size).copied() {
            None | Some(0) => {
                let offset = self.bytes.len();
                self.bytes.resize(offset + size, 0)?;
                offset as Handle + 1
            }
            Some(handle) => {
                self.first_free.insert(size, Handle::from_le_bytes(self.start_of(handle)));
                handle
            }
        };
        let block = &mut self.bytes[handle as usize - 1..];
        block[..LEN_BYTES].copy_from_slice(&len.to_le_bytes());
        block[LEN_BYTES..][..string.len()].copy_from_slice(string);
        Ok(handle)
    }

    pub(super) fn remove(&mut self, handle: Handle) {
        let size = block_bytes(self.get(handle).len());
        let next = self.first_free.insert(size, handle).unwrap_or(0);
        self.bytes[handle as usize - 1..][..HANDLE_BYTES].copy_from_slice(&next.to_le_bytes());
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.allocated_bytes()
    }

    pub(super) fn rebalance(&mut self) -> io::Result<()> {
        self.bytes.rebalance()
    }

    fn start_of<const N: usize>(&self, handle: Handle) -> [u8; N] {
        let mut start = [0; N];
        start.copy_from_slice(&self.bytes[handle as usize - 1..][..N]);
        start
    }
}
