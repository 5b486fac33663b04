//! What the commands of Bloom and cuckoo filters share.

use ferrokit_module::replies::unsigned;
use ferrokit_module::{Command, Refusal, Reply, Result};

use super::words::integer;
use crate::Chunk;

pub(super) const UNKNOWN_ARGUMENT: Refusal = Refusal::text("Unknown argument received");
const BAD_ITERATOR: Refusal = Refusal::text("ERR Second argument must be numeric");

/// The iterator of SCANDUMP and LOADCHUNK.
pub(super) fn iterator(args: Command<'_>) -> Result<u64> {
    integer(args, 2, BAD_ITERATOR)
}

/// The reply of SCANDUMP. `end` stands for the data behind the last chunk.
pub(super) fn reply_chunk(reply: &mut Reply, chunk: Option<Chunk>, end: Option<&[u8]>) {
    reply.array(2);
    unsigned(reply, chunk.as_ref().map_or(0, |chunk| chunk.iterator));
    reply.bulk_or_null(chunk.as_ref().map(|chunk| chunk.data.as_slice()).or(end));
}
