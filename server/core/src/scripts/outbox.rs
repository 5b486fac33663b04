//! [`Outbox`]: the messages that a script or EXEC has published, until their writes are committed.

use ferrokit_redis::{Refusal, Result};
use ferrokit_work::{Purpose, Reservation};

use crate::clients::pubsub::{Kind, PubSub};

const BYTES_MAX: usize = 1 << 30;

struct Message {
    kind: Kind,
    channel: Box<[u8]>,
    text: Box<[u8]>,
}

/// Messages in the order in which they were published.
#[derive(Default)]
pub(crate) struct Outbox {
    messages: Vec<Message>,
    bytes: usize,
    memory: Reservation,
}

impl Outbox {
    pub(crate) fn push(&mut self, kind: Kind, channel: &[u8], text: &[u8]) -> Result<()> {
        let bytes = self.bytes + size_of::<Message>() + channel.len() + text.len();
        if bytes > BYTES_MAX {
            return Err(Refusal::text("ERR the messages of the script are over 1 GiB"));
        }
        self.memory.cover(Purpose::Transactions, bytes)?;
        self.bytes = bytes;
        self.messages.push(Message { kind, channel: channel.into(), text: text.into() });
        Ok(())
    }

    pub(crate) fn send(self, pubsub: &PubSub) {
        for Message { kind, channel, text } in self.messages {
            pubsub.publish_as(kind, &channel, &text);
        }
    }
}
