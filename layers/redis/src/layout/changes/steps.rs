//! [`Steps`]: changes without their subject, which is known only at the commit.

use std::ops::Range;

use ferrokit_primitives::leb128;

use super::Item;

const LEN_BYTES: usize = 4;
/// A step takes no further element at one of these, so an entry of a feed stays short.
pub(crate) const STEP_ELEMENTS_MAX: usize = 1024;
const STEP_BYTES_MAX: usize = 64 << 10;

/// The commands that repeat what was done to one key. Each *step* becomes a [`Change`](super::Change).
///
/// A command has its name in lower case, and any subcommand after a space. The key follows it, and
/// then the items.
#[derive(Debug, Default)]
pub struct Steps {
    bytes: Vec<u8>,
    last: Option<OpenStep>,
}

/// The last step, while it takes further elements.
#[derive(Debug)]
struct OpenStep {
    /// Its command and leading arguments.
    lead: Range<usize>,
    elements: usize,
    /// They do not count, so that a feed has the same entries whether a key is shared or not.
    hidden_bytes: usize,
}

impl Steps {
    /// Adds the items of one element. They join the last step, if that has the same command and
    /// leading items, and is not yet long.
    pub fn add(&mut self, command: &str, leading: &[Item<'_>], element: &[Item<'_>]) {
        let end = self.bytes.len();
        self.bytes.extend([0; LEN_BYTES]);
        leb128::push_bytes(&mut self.bytes, command.as_bytes());
        leading.iter().for_each(|item| item.encode(&mut self.bytes));
        let lead = end + LEN_BYTES..self.bytes.len();
        let has_room = |last: &OpenStep| {
            last.elements < STEP_ELEMENTS_MAX
                && end - last.lead.start - last.hidden_bytes < STEP_BYTES_MAX
                && self.bytes[last.lead.clone()] == self.bytes[lead.clone()]
        };
        let joined = self.last.take().filter(has_room);
        if joined.is_some() {
            self.bytes.truncate(end);
        }
        let last =
            self.last.insert(joined.unwrap_or(OpenStep { lead, elements: 0, hidden_bytes: 0 }));
        last.elements += usize::from(!matches!(element, [.., Item::Unchanged(..)]));
        for item in element {
            let start = self.bytes.len();
            item.encode(&mut self.bytes);
            if item.is_hidden() {
                last.hidden_bytes += self.bytes.len() - start;
            }
        }
        write_len(&mut self.bytes, last.lead.start);
    }

    /// Adds a step that no other joins.
    pub fn add_alone(&mut self, command: &str, items: &[Item<'_>]) {
        self.close();
        push_step(&mut self.bytes, command, |out| items.iter().for_each(|item| item.encode(out)));
    }

    /// Makes the next element begin a step.
    pub(crate) fn close(&mut self) {
        self.last = None;
    }

    pub(crate) fn clear(&mut self) {
        self.close();
        self.bytes.clear();
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The encoded steps.
    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.bytes.as_slice();
        std::iter::from_fn(move || {
            let start = rest;
            take_step(&mut rest).map(|step| &start[..LEN_BYTES + step.len()])
        })
    }
}

/// Appends a step, whose items `push_items` encodes.
pub(crate) fn push_step(out: &mut Vec<u8>, command: &str, push_items: impl FnOnce(&mut Vec<u8>)) {
    out.extend([0; LEN_BYTES]);
    let start = out.len();
    leb128::push_bytes(out, command.as_bytes());
    push_items(out);
    write_len(out, start);
}

/// Returns a step without its length.
pub(super) fn take_step<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = u32::from_le_bytes(rest.split_off(..LEN_BYTES)?.try_into().ok()?);
    rest.split_off(..len as usize)
}

fn write_len(out: &mut [u8], start: usize) {
    let len = u32::try_from(out.len() - start).unwrap_or(u32::MAX);
    out[start - LEN_BYTES..start].copy_from_slice(&len.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_join_a_step_of_the_same_command_until_it_is_full() {
        let mut steps = Steps::default();
        (0..=STEP_ELEMENTS_MAX).for_each(|_| steps.add("sadd", &[], &[Item::Added(b"m")]));
        assert_eq!(steps.iter().count(), 2);
        for time in [b"1", b"1", b"2"] {
            steps.add("hpexpireat", &[Item::Argument(time)], &[Item::Field(b"f")]);
        }
        assert_eq!(steps.iter().count(), 4);
    }
}
