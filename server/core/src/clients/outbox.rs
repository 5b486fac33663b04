//! [`Outbox`]: the pushes that other tasks have for a client.

use std::sync::Arc;

use ferrokit_protocol::Reply;
use ferrokit_work::{FREE_BYTES, Purpose, Reservation, Work};

/// The memory that an empty outbox keeps.
const KEPT_BYTES: usize = 512;

#[derive(Default)]
pub(super) struct Outbox {
    pub(super) bytes: Vec<u8>,
    /// It belongs to the client, although the senders fill it.
    memory: Reservation,
}

impl Outbox {
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns whether the client has the memory for `len` more bytes.
    pub(super) fn try_reserve(&mut self, client: &Arc<Work>, len: usize) -> bool {
        // The buffer grows by doubling.
        let bytes = 2 * (self.len() + len);
        if bytes > FREE_BYTES && self.memory.bytes() == 0 {
            self.memory = Reservation::of(client, Purpose::Replies);
        }
        self.memory.try_cover_if_owned(bytes).is_ok()
    }

    pub(super) fn move_to(&mut self, reply: &mut Reply) {
        // The reply reserves as much.
        self.memory.release();
        reply.raw(&self.bytes);
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_BYTES);
    }
}
