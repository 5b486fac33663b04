//! [`State`]: what every command on a document reads.
//!
//! ```text
//! state = WHOLE root | SPLIT next_id (6) entry_bytes (4) root
//! ```

use ferrokit_module::Result;

use super::entries::{Id, Part};
use crate::refusals::{DAMAGED, LATER_FORMAT};

/// The first byte is also the version of the format.
const WHOLE: u8 = 1;
const SPLIT: u8 = 2;

#[derive(Clone, Copy)]
pub(crate) struct State<'a> {
    pub(super) next_id: Id,
    /// The keys and values in the tree.
    pub(super) entry_bytes: usize,
    pub(crate) root: &'a [u8],
}

impl<'a> State<'a> {
    /// Returns `None` for the state of an absent key.
    #[inline]
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Option<Self>> {
        match bytes.split_first() {
            None => Ok(None),
            Some((&WHOLE, root)) => Ok(Some(Self { next_id: Id::default(), entry_bytes: 0, root })),
            Some((&SPLIT, rest)) => {
                let (counters, root) = rest.split_first_chunk().ok_or(DAMAGED)?;
                let Part { id: next_id, len: entry_bytes } = Part::decode(counters);
                Ok(Some(Self { next_id, entry_bytes, root }))
            }
            Some(_) => Err(LATER_FORMAT),
        }
    }

    pub(super) fn encode(self) -> Vec<u8> {
        if self.is_whole() {
            return [&[WHOLE], self.root].concat();
        }
        let counters = Part { id: self.next_id, len: self.entry_bytes }.encode();
        [&[SPLIT][..], &counters, self.root].concat()
    }

    /// Whether the document has no long value.
    pub(crate) fn is_whole(self) -> bool {
        self.entry_bytes == 0
    }

    pub(crate) fn document_bytes(self) -> usize {
        self.root.len() + self.entry_bytes
    }
}
