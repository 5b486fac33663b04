//! How a [`Connection`] sends a long string: it reads the next piece when the socket has the last.

use ferrokit_redis::strings::StringReader;
use ferrokit_work::FREE_BYTES;

use super::Connection;
use super::exchange::{Exchanged, Purpose};

/// Such a piece stays in the processor's cache, and takes about one turn.
const PIECE_BYTES_MAX: usize = 256 << 10;
/// Such a piece needs no reservation. So a reply that has begun never waits for memory.
const PIECE_BYTES_MIN: usize = FREE_BYTES / 4;
/// A piece takes at most one part in so many of the memory that is left.
const PIECE_PARTS_OF_ROOM: usize = 16;
/// What a buffer of replies reserves, with a margin for its steps.
const RESERVED_PER_BYTE: usize = 3;

impl Connection {
    /// Completes a reply whose header is written.
    pub(super) async fn stream(&mut self, mut string: StringReader) -> Exchanged {
        let mut purpose = Purpose::StreamUntilInput;
        let mut has_further_requests = false;
        loop {
            let began = self.worker.services.monotonic();
            if self.add_piece(&mut string).await.is_none() {
                return Exchanged::Cut;
            }
            if string.remaining() == 0 {
                self.workspace.iter_mut().for_each(|it| it.reply.raw(b"\r\n"));
                return Exchanged::Sent;
            }
            let now = self.worker.services.monotonic();
            self.worker.fair_share.tenants.charge(&self.desk.share, now - began, now);
            // A client may read nothing until its later requests have run. The rest then waits as
            // any reply does, if there is room.
            while !(has_further_requests && self.may_buffer(string.remaining())) {
                match self.exchange(purpose, 0).await {
                    Exchanged::Cut => return Exchanged::Cut,
                    Exchanged::Sent | Exchanged::Idle => break,
                    Exchanged::Input(bytes) => {
                        self.worker.note_input(bytes);
                        has_further_requests = true;
                        purpose = Purpose::Stream;
                    }
                    Exchanged::Ended => purpose = Purpose::Stream,
                }
            }
            self.worker.fair_share.wait(&mut self.turn).await;
        }
    }

    /// Whether so many more bytes may wait in the replies.
    fn may_buffer(&self, len: usize) -> bool {
        let unsent = self.workspace.as_ref().map_or(0, |it| it.reply.unsent().len());
        unsent + len <= self.worker.services.limits.output_soft_bytes
            && RESERVED_PER_BYTE * len <= self.state.session.client.work.room_bytes()
    }

    /// After a failure the connection must end, since no error can follow half a reply.
    async fn add_piece(&mut self, string: &mut StringReader) -> Option<()> {
        let client = &self.state.session.client;
        let reply = &mut self.workspace.as_mut()?.reply;
        let len = client.work.room_bytes() / PIECE_PARTS_OF_ROOM;
        let len = len.clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX);
        let mark = reply.mark();
        let write = |bytes: &[u8]| {
            reply.rewind(mark);
            reply.raw(bytes);
        };
        if let Err(refusal) = string.read(self.desk.services.store(), len, write).await {
            tracing::warn!(client = %client.peer, %refusal, "disconnected within a long reply");
            self.worker.stats().output_disconnections.add(1);
            return None;
        }
        (!self.has_overflowed()).then_some(())
    }
}
