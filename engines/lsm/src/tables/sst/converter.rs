//! [`BlockConverter`]: builds a block of the current format from the records of an old one.

use std::cmp::Ordering;

use ferrokit_engine::UnixMillis;

use super::block::{BlockBuilder, RecordFlags, STORED_KEY_BYTES_MAX};
use crate::records::Kind;
use crate::records::encoding::{Malformed, Reader};
use crate::records::key::compare_versions;

/// The flags that the earlier formats had.
const OLD_FLAGS: RecordFlags = RecordFlags::DELETE.union(RecordFlags::EXPIRES);
/// The limit on the total length of the keys, unless the old block is longer. A damaged block could
/// otherwise stand for much more.
const KEY_BYTES_MAX: usize = 64 << 20;

pub(super) struct BlockConverter {
    builder: BlockBuilder,
    key: Vec<u8>,
    key_bytes: usize,
    key_bytes_max: usize,
}

impl BlockConverter {
    /// A converter for an old block of this size. All its keys begin with `prefix`.
    pub(super) fn new(builder: BlockBuilder, prefix: &[u8], old_bytes: usize) -> Self {
        let key_bytes_max = KEY_BYTES_MAX.max(old_bytes);
        Self { builder, key: prefix.to_vec(), key_bytes: 0, key_bytes_max }
    }

    /// Reads the beginning of a record: its kind and its expiry.
    pub(super) fn head(reader: &mut Reader<'_>) -> Result<(Kind, Option<UnixMillis>), Malformed> {
        let flags = RecordFlags::from_bits_retain(reader.u8()?);
        if !OLD_FLAGS.contains(flags) {
            return Err(Malformed("unknown record flags"));
        }
        let expire_at = if flags.contains(RecordFlags::EXPIRES) {
            Some(UnixMillis(reader.u64()?))
        } else {
            None
        };
        Ok((if flags.contains(RecordFlags::DELETE) { Kind::Delete } else { Kind::Put }, expire_at))
    }

    /// Adds a record. Its key is the first `shared` bytes of the previous key, and `suffix`.
    pub(super) fn add(
        &mut self,
        shared: usize,
        suffix: &[u8],
        sequence: u64,
        (kind, expire_at): (Kind, Option<UnixMillis>),
        value: &[u8],
    ) -> Result<(), Malformed> {
        if shared > self.key.len() {
            return Err(Malformed("a key shares more than the previous key has"));
        }
        self.key.truncate(shared);
        self.key.extend_from_slice(suffix);
        self.key_bytes += self.key.len();
        if self.key.len() > STORED_KEY_BYTES_MAX || self.key_bytes > self.key_bytes_max {
            return Err(Malformed("keys beyond the limit"));
        }
        if !self.builder.is_empty()
            && compare_versions(self.builder.last(), (&self.key, sequence)) != Ordering::Less
        {
            return Err(Malformed("records out of order"));
        }
        self.builder.add(&self.key, sequence, kind, expire_at, value);
        Ok(())
    }

    /// The block in the current format.
    pub(super) fn finish(mut self) -> Result<Vec<u8>, Malformed> {
        if self.builder.is_empty() {
            return Err(Malformed("block without records"));
        }
        Ok(self.builder.finish())
    }
}
