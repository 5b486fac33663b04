//! [`Spool`]: the changes that arrive during a full sync, until all entries are stored.
//!
//! They wait in the replica's engine. So a full sync holds back no log on the primary, however long
//! it takes.

use std::ops::Range;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_redis::Store;

/// Every engine takes values of this size.
const PIECE_BYTES: usize = 32 << 10;

/// A queue of messages. A piece ends with a byte that says whether more of its message follows.
#[derive(Default)]
pub(super) struct Spool {
    pieces: Range<u64>,
}

impl Spool {
    pub(crate) async fn push(&mut self, store: &Store, message: &[u8]) -> Result<()> {
        let mut pieces = message.chunks(PIECE_BYTES).peekable();
        while let Some(piece) = pieces.next() {
            let has_more = [u8::from(pieces.peek().is_some())];
            store.spool(self.pieces.end, &[piece, &has_more].concat()).await?;
            self.pieces.end += 1;
        }
        Ok(())
    }

    pub(crate) async fn pop(&mut self, store: &Store) -> Result<Option<Vec<u8>>> {
        let mut message = Vec::new();
        for number in self.pieces.by_ref() {
            let lost =
                || Error::new(ErrorKind::Corruption, "replication", "a spooled change is lost");
            message.extend(store.unspool(number).await?.ok_or_else(lost)?);
            if message.pop() == Some(0) {
                return Ok(Some(message));
            }
        }
        Ok(None)
    }
}
