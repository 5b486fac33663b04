//! [`Message`], and its form in JSON.

use std::collections::HashSet;

use base64::prelude::{BASE64_STANDARD, Engine};

/// One entry on its way out.
#[derive(Debug, Clone)]
pub struct Message {
    /// It is the same whenever the entry is sent, and no other entry has it.
    pub id: String,
    /// Messages with the same key keep their order in Kafka.
    pub key: Option<Vec<u8>>,
    /// Names and values. A name may repeat. Without any, Kafka gets a tombstone.
    pub fields: Vec<(Vec<u8>, Vec<u8>)>,
}

/// The messages of one attempt.
#[derive(Debug, Clone, Copy)]
pub struct Batch<'b> {
    /// In their order.
    pub messages: &'b [Message],
    /// Where they come from. It serves as the key of those that have none.
    pub origin: &'b [u8],
    /// The time of the attempt, in milliseconds of Unix time.
    pub sent_at_ms: u64,
}

impl Message {
    /// Appends the message as an object. A field whose name cannot be a member's goes to
    /// `other_fields`, so that none is lost.
    pub(crate) fn push_json(&self, out: &mut Vec<u8>) {
        out.extend(b"{\"id\":");
        push_bytes(out, self.id.as_bytes());
        out.extend(b",\"fields\":{");
        let mut names = HashSet::new();
        let (members, others): (Vec<_>, Vec<_>) = self
            .fields
            .iter()
            .partition(|(name, _)| str::from_utf8(name).is_ok() && names.insert(name.as_slice()));
        push_list(out, members, |out, (name, value)| {
            push_bytes(out, name);
            out.push(b':');
            push_bytes(out, value);
        });
        out.push(b'}');
        if !others.is_empty() {
            out.extend(b",\"other_fields\":[");
            push_list(out, others, |out, (name, value)| {
                out.push(b'[');
                push_list(out, [name, value], |out, bytes| push_bytes(out, bytes));
                out.push(b']');
            });
            out.push(b']');
        }
        out.push(b'}');
    }
}

impl Batch<'_> {
    /// An array of the messages.
    pub(crate) fn to_json(self) -> Vec<u8> {
        let mut out = vec![b'['];
        push_list(&mut out, self.messages, |out, message| message.push_json(out));
        out.push(b']');
        out
    }
}

/// Appends items with commas between them.
fn push_list<T>(
    out: &mut Vec<u8>,
    items: impl IntoIterator<Item = T>,
    push: impl Fn(&mut Vec<u8>, T),
) {
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        push(out, item);
    }
}

/// Appends a string, or an object for bytes that are not UTF-8.
fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    match str::from_utf8(bytes) {
        // Writing to a vector cannot fail.
        Ok(text) => _ = serde_json::to_writer(out, text),
        Err(_) => {
            out.extend(b"{\"base64\":\"");
            out.extend(BASE64_STANDARD.encode(bytes).as_bytes());
            out.extend(b"\"}");
        }
    }
}
