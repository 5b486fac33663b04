//! [`Backlog`]: the last bytes of a stream, in blocks of memory.

use std::collections::VecDeque;

const BLOCK_BYTES: usize = 64 << 10;

pub(super) struct Backlog {
    /// All but the last are full.
    blocks: VecDeque<Vec<u8>>,
    /// The last block that was dropped. A full backlog allocates nothing.
    spare: Option<Vec<u8>>,
    start: u64,
    end: u64,
}

impl Backlog {
    pub(super) fn empty_at(offset: u64) -> Self {
        Self { blocks: VecDeque::new(), spare: None, start: offset, end: offset }
    }

    /// The offset of the first byte that is kept.
    pub(crate) fn start(&self) -> u64 {
        self.start
    }

    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// Returns whether that has taken another block.
    pub(crate) fn append(&mut self, mut bytes: &[u8]) -> bool {
        self.end += bytes.len() as u64;
        if let Some(last) = self.blocks.back_mut() {
            let (fitting, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - last.len()));
            last.extend_from_slice(fitting);
            bytes = rest;
        }
        for chunk in bytes.chunks(BLOCK_BYTES) {
            let mut block = self.spare.take().unwrap_or_else(|| Vec::with_capacity(BLOCK_BYTES));
            block.clear();
            block.extend_from_slice(chunk);
            self.blocks.push_back(block);
        }
        !bytes.is_empty()
    }

    /// Drops the full blocks that end at or before an offset.
    pub(super) fn drop_before(&mut self, offset: u64) {
        while self.start + BLOCK_BYTES as u64 <= offset.min(self.end) {
            self.spare = self.blocks.pop_front();
            self.start += BLOCK_BYTES as u64;
        }
    }

    /// Appends up to `bytes_max` bytes from an offset on. Returns how many; `None` if they are gone.
    pub(super) fn copy(&self, offset: u64, bytes_max: usize, out: &mut Vec<u8>) -> Option<usize> {
        let skipped = usize::try_from(offset.checked_sub(self.start)?).ok()?;
        let mut within = skipped % BLOCK_BYTES;
        let mut copied = 0;
        for block in self.blocks.iter().skip(skipped / BLOCK_BYTES) {
            let rest = block.get(std::mem::take(&mut within)..)?;
            let part = &rest[..rest.len().min(bytes_max - copied)];
            out.extend_from_slice(part);
            copied += part.len();
            if copied == bytes_max {
                break;
            }
        }
        Some(copied)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_returns_the_bytes_at_each_offset_that_it_keeps() {
        let first = 7;
        let all: Vec<u8> = (0..5 * BLOCK_BYTES).map(|index| (index % 251) as u8).collect();
        let mut backlog = Backlog::empty_at(first);
        let mut rest = all.as_slice();
        for len in [1, BLOCK_BYTES - 1, 0, 2 * BLOCK_BYTES + 5, 2 * BLOCK_BYTES - 5] {
            backlog.append(rest.split_off(..len).unwrap());
            backlog.drop_before(backlog.end().saturating_sub(BLOCK_BYTES as u64 + 9));
            let end = (backlog.end() - first) as usize;
            for offset in (backlog.start()..=backlog.end()).rev().step_by(4099) {
                let from = (offset - first) as usize;
                let mut out = Vec::new();
                assert_eq!(backlog.copy(offset, 70_000, &mut out), Some(70_000.min(end - from)));
                assert!(out == all[from..from + out.len()], "at {offset}");
            }
        }
        assert_eq!(backlog.start(), first + 3 * BLOCK_BYTES as u64);
        assert_eq!(backlog.copy(backlog.start() - 1, 1, &mut Vec::new()), None);
    }
}
