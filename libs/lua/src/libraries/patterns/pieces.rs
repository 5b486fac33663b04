//! [`Pieces`]: the result of a substitution that calls Lua's code.

use crate::ffi::{Raise, Returned, Stack, Value};
use crate::libraries::output::append;

const TAIL_BYTES: usize = 1024;

/// A string that grows while Lua's code may run. It has nothing to drop: all but its tail lies in
/// a Lua table, where it also counts towards the memory limit.
#[derive(Clone, Copy)]
pub(super) struct Pieces {
    /// The index of the table.
    table: i32,
    stored: i32,
    tail: [u8; TAIL_BYTES],
    tail_len: usize,
}

impl Pieces {
    /// An empty table must lie at that index whenever the string is used.
    pub(super) fn new(table: i32) -> Self {
        Self { table, stored: 0, tail: [0; TAIL_BYTES], tail_len: 0 }
    }

    pub(super) fn append(&mut self, stack: &Stack<'_>, mut bytes: &[u8]) -> Result<(), Raise> {
        loop {
            let room = &mut self.tail[self.tail_len..];
            let (now, later) = bytes.split_at(bytes.len().min(room.len()));
            room[..now.len()].copy_from_slice(now);
            self.tail_len += now.len();
            if later.is_empty() {
                return Ok(());
            }
            stack.require_room(TAIL_BYTES)?;
            stack.spend(TAIL_BYTES)?;
            self.stored += 1;
            stack.store_bytes(self.table, self.stored, &self.tail);
            self.tail_len = 0;
            bytes = later;
        }
    }

    /// Pushes the whole string.
    pub(super) fn push(&self, stack: &mut Stack<'_>) -> Returned {
        let tail = &self.tail[..self.tail_len];
        if self.stored == 0 {
            return stack.return_bytes(tail);
        }
        let mut out = Vec::with_capacity(self.stored as usize * TAIL_BYTES + tail.len());
        stack.visit_elements(self.table, 1..=self.stored, |stack, _, piece| match piece {
            Value::String(piece) => append(stack, &mut out, piece),
            _ => Ok(()),
        })?;
        out.extend_from_slice(tail);
        stack.return_bytes(&out)
    }
}
