//! [`Column`] and [`Strings`]: the values of each document.

use std::io;

use ferrokit_spill::{Array, Budget};

use super::heap::{Handle, Heap};

const SIGN: u64 = 1 << 63;
/// The code of infinity. A cell above it is this plus the handle of a list of codes.
const CODE_MAX: u64 = 0xFFF0 << 48;

/// Maps numbers other than NaN to codes in the same order. No code is 0.
pub(crate) fn code_of(number: f64) -> u64 {
    let bits = (number + 0.0).to_bits();
    if bits & SIGN == 0 { bits | SIGN } else { !bits }
}

pub(crate) fn number_of(code: u64) -> f64 {
    f64::from_bits(if code & SIGN == 0 { !code } else { code ^ SIGN })
}

/// A list of codes for each id. A code is above 0, and at most that of infinity.
pub(crate) struct Column {
    cells: Array<u64>,
    lists: Heap,
}

impl Column {
    pub(crate) fn new(budget: &Budget) -> Self {
        Self { cells: Array::new(budget), lists: Heap::new(budget) }
    }

    pub(crate) fn get(&self, id: u32) -> impl Iterator<Item = u64> + Clone {
        let cell = self.cell(id);
        let list = if cell > CODE_MAX { self.lists.get(cell - CODE_MAX) } else { &[] };
        let single = (1..=CODE_MAX).contains(&cell).then_some(cell);
        single.into_iter().chain(list.as_chunks().0.iter().copied().map(u64::from_le_bytes))
    }

    pub(crate) fn has(&self, id: u32, codes: &[u64]) -> bool {
        self.get(id).eq(codes.iter().copied())
    }

    /// Cannot fail for an empty list.
    pub(crate) fn set(&mut self, id: u32, codes: &[u64]) -> io::Result<()> {
        if id as usize >= self.cells.len() {
            if codes.is_empty() {
                return Ok(());
            }
            self.cells.resize(id as usize + 1, 0)?;
        }
        let cell = match codes {
            [] => 0,
            [code] => *code,
            _ => {
                let list: Vec<u8> = codes.iter().flat_map(|code| code.to_le_bytes()).collect();
                CODE_MAX + self.lists.add(&list)?
            }
        };
        let before = std::mem::replace(&mut self.cells[id as usize], cell);
        if before > CODE_MAX {
            self.lists.remove(before - CODE_MAX);
        }
        Ok(())
    }

    pub(crate) fn bytes(&self) -> usize {
        self.cells.allocated_bytes() + self.lists.bytes()
    }

    pub(crate) fn rebalance(&mut self) -> io::Result<()> {
        self.cells.rebalance()?;
        self.lists.rebalance()
    }

    pub(crate) fn cell(&self, id: u32) -> u64 {
        self.cells.get(id as usize).copied().unwrap_or(0)
    }
}

/// A string, or none, for each id.
pub(crate) struct Strings {
    handles: Array<Handle>,
    heap: Heap,
}

impl Strings {
    pub(crate) fn new(budget: &Budget) -> Self {
        Self { handles: Array::new(budget), heap: Heap::new(budget) }
    }

    pub(crate) fn get(&self, id: u32) -> Option<&[u8]> {
        self.handles.get(id as usize).filter(|it| **it != 0).map(|handle| self.heap.get(*handle))
    }

    /// Returns whether the string is another than before.
    pub(crate) fn set(&mut self, id: u32, string: Option<&[u8]>) -> io::Result<bool> {
        if self.get(id) == string {
            return Ok(false);
        }
        self.handles.resize(self.handles.len().max(id as usize + 1), 0)?;
        let handle = string.map_or(Ok(0), |string| self.heap.add(string))?;
        self.clear(id);
        self.handles[id as usize] = handle;
        Ok(true)
    }

    pub(crate) fn clear(&mut self, id: u32) {
        if let Some(handle) = self.handles.get_mut(id as usize).filter(|it| **it != 0) {
            self.heap.remove(std::mem::take(handle));
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.handles.allocated_bytes() + self.heap.bytes()
    }

    pub(crate) fn rebalance(&mut self) -> io::Result<()> {
        self.handles.rebalance()?;
        self.heap.rebalance()
    }
}
