//! A client's line in CLIENT LIST.

use std::fmt::Write;
use std::sync::atomic::Ordering;

use ferrokit_protocol::Protocol;

use super::address::Address;
use super::client::{Client, ClientFlags};

/// Redis has a fixed reply buffer of this size and a list of further buffers. Here there is one
/// buffer. Up to this size it is shown as `obl`, the rest as `omem` in `oll` pieces.
const REPLY_PIECE_BYTES: usize = 16 << 10;

/// The letters of the `flags` field, in the order they are shown.
const LETTERS: &[(ClientFlags, char)] = &[
    (ClientFlags::MONITOR, 'O'),
    (ClientFlags::REPLICA, 'S'),
    (ClientFlags::PRIMARY, 'M'),
    (ClientFlags::PUBSUB, 'P'),
    (ClientFlags::MULTI, 'x'),
    (ClientFlags::BLOCKED, 'b'),
    (ClientFlags::TRACKING, 't'),
    (ClientFlags::BROKEN_REDIRECT, 'R'),
    (ClientFlags::BROADCAST, 'B'),
    (ClientFlags::CLOSING, 'c'),
    (ClientFlags::READ_ONLY, 'r'),
    (ClientFlags::NO_EVICT, 'e'),
    (ClientFlags::NO_TOUCH, 'T'),
];

/// The last command of a client.
#[derive(Debug, Clone, Copy)]
pub struct LastCommand {
    pub name: &'static str,
    /// The size of its arguments, while it runs.
    pub(crate) argument_bytes: usize,
}

impl Client {
    /// The field `flags`.
    pub(crate) fn letters(&self) -> String {
        let flags = self.flags();
        let set = LETTERS.iter().filter(|(flag, _)| flags.contains(*flag));
        let mut letters: String = set.map(|(_, letter)| letter).collect();
        letters.extend(matches!(self.peer, Address::Unix(_)).then_some('U'));
        if letters.is_empty() { "N".to_owned() } else { letters }
    }

    /// Appends the client's line without a line end.
    pub fn describe(&self, now: u64, command: LastCommand, line: &mut String) {
        let argument_bytes = command.argument_bytes;
        let identity = self.identity();
        let relaxed = Ordering::Relaxed;
        let sizes = &self.sizes;
        let [channels, patterns, shard_channels] = &self.subscriptions;
        let waiting = self.waiting_bytes();
        let beyond = waiting.saturating_sub(REPLY_PIECE_BYTES);
        // Writing to a string cannot fail.
        let _ = write!(
            line,
            "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={} db={} sub={} psub={} \
             ssub={} multi={} qbuf={} qbuf-free={} argv-mem={argument_bytes} multi-mem={} rbs={} \
             rbp={} obl={} oll={} omem={beyond} tot-mem={} events={} cmd={} user={} redir={} \
             resp={} lib-name={} lib-ver={}",
            self.id,
            self.peer,
            self.local,
            self.descriptor,
            identity.name,
            now.saturating_sub(self.connected_at),
            now.saturating_sub(self.last_active_at.load(relaxed)),
            self.letters(),
            self.database.load(relaxed),
            channels.load(relaxed),
            patterns.load(relaxed),
            shard_channels.load(relaxed),
            self.queued.load(relaxed),
            sizes.input.load(relaxed),
            sizes.input_room.load(relaxed),
            sizes.queued.load(relaxed),
            sizes.reply_capacity.load(relaxed),
            sizes.reply_capacity.load(relaxed),
            waiting - beyond,
            beyond.div_ceil(REPLY_PIECE_BYTES),
            self.memory_bytes() + argument_bytes,
            if waiting > 0 { "rw" } else { "r" },
            command.name,
            String::from_utf8_lossy(&self.user_name()),
            self.redirect(),
            if self.protocol() == Protocol::Resp3 { 3 } else { 2 },
            identity.library_name,
            identity.library_version,
        );
    }
}
