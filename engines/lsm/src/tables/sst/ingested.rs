//! Blocks of ingested tables. They are written before it is known when their entries will take
//! effect. So all their versions have the sequence [`UNKNOWN_SEQUENCE`] in the file. The real
//! sequence is filled in when a block is read.

use super::block::{Block, BlockBuilder};
use crate::records::encoding::Malformed;

/// The sequence of all versions in the file of an ingested table. It is the smallest one, so an
/// index search for any version of a key finds the right block.
pub(crate) const UNKNOWN_SEQUENCE: u64 = 1;

/// The data block with this sequence for all its versions.
pub(super) fn with_sequence(block: Block<&[u8]>, sequence: u64) -> Result<Vec<u8>, Malformed> {
    let mut builder = BlockBuilder::data();
    for at in 0..block.len() {
        let record = block.record(at)?;
        let key = block.key(at)?;
        let add = if record.is_in_value_log {
            BlockBuilder::add_value_pointer
        } else {
            BlockBuilder::add
        };
        add(&mut builder, &key, sequence, record.kind, record.expire_at, block.value(&record));
    }
    Ok(builder.finish())
}
