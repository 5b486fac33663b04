//! A long string is cut into chunks, so an append changes only the last one.
//!
//! ```text
//! value = LONG_STRING sized(id (6) len (4))
//! entry = id index (4, big-endian) -> bytes
//! ```

use std::ops::ControlFlow;

use ferrokit_module::Result;
use ferrokit_module::types::ValueReader;

use super::Editor;
use super::entries::{self, ID_BYTES, Part};
use crate::refusals::DAMAGED;
use crate::value::packed::{self, tag};

/// The length of all chunks but the last. The stored form depends on it.
const CHUNK_BYTES: usize = 4000;
const KEY_BYTES: usize = ID_BYTES + size_of::<u32>();

pub(super) fn len(string: &[u8]) -> usize {
    match packed::tag_of(string) {
        tag::LONG_STRING => Part::of(string).map_or(0, |part| part.len),
        _ => packed::contents(string).len(),
    }
}

/// Appends the bytes of a long string.
pub(super) async fn read_long(
    reader: &mut ValueReader<'_>,
    string: &[u8],
    out: &mut Vec<u8>,
) -> Result<()> {
    let part = Part::of(string)?;
    let mut append = |_: &[u8], chunk: &[u8]| {
        out.extend_from_slice(chunk);
        ControlFlow::Continue(())
    };
    entries::visit(reader, part.id, part.len.div_ceil(CHUNK_BYTES), &mut append).await
}

impl Editor<'_, '_> {
    /// Returns the string with more bytes at its end.
    pub(crate) async fn append_text(&mut self, string: &[u8], suffix: &[u8]) -> Result<Vec<u8>> {
        if packed::tag_of(string) == tag::LONG_STRING {
            return self.append_chunks(Part::of(string)?, suffix).await;
        }
        let longer = packed::assemble(tag::STRING, &[packed::contents(string), suffix]);
        Ok(self.store(longer.into()).await?.into_owned())
    }

    pub(super) async fn make_long_string(&mut self, text: &[u8]) -> Result<Vec<u8>> {
        let empty = Part { id: self.new_id(), len: 0 };
        self.append_chunks(empty, text).await
    }

    async fn append_chunks(&mut self, mut part: Part, mut suffix: &[u8]) -> Result<Vec<u8>> {
        while !suffix.is_empty() {
            let key = part.id.key(&((part.len / CHUNK_BYTES) as u32).to_be_bytes());
            let used = part.len % CHUNK_BYTES;
            let (added, rest) = suffix.split_at(suffix.len().min(CHUNK_BYTES - used));
            if used == 0 {
                self.put_entry(&key, None, added).await?;
            } else {
                let chunk = [self.reader().tree_get(&key).await?.ok_or(DAMAGED)?, added].concat();
                self.put_entry(&key, Some(used), &chunk).await?;
            }
            part.len += added.len();
            suffix = rest;
        }
        Ok(part.to_value(tag::LONG_STRING))
    }

    pub(super) async fn free_long_string(&mut self, string: &[u8]) -> Result<()> {
        let part = Part::of(string)?;
        let chunks = part.len.div_ceil(CHUNK_BYTES);
        self.remove_entries(part.id, chunks, chunks * KEY_BYTES + part.len).await
    }
}
