//! [`Monitors`]: the clients that receive every command (MONITOR).

use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::UnixMillis;

use super::client::{Client, ClientFlags};
use crate::system::lock;

/// The monitors of a server.
#[derive(Default)]
pub(crate) struct Monitors {
    clients: Mutex<Vec<Arc<Client>>>,
    /// Changed under the lock, and read without it by every command.
    has_clients: AtomicBool,
}

impl Monitors {
    #[inline]
    pub(crate) fn any(&self) -> bool {
        self.has_clients.load(Ordering::Relaxed)
    }

    /// Makes a client a monitor.
    pub(crate) fn add(&self, client: &Arc<Client>) {
        client.add_flags(ClientFlags::MONITOR);
        let mut clients = lock(&self.clients);
        clients.push(Arc::clone(client));
        self.has_clients.store(true, Ordering::SeqCst);
    }

    /// Ends MONITOR for a client, if it is a monitor.
    pub(crate) fn remove(&self, client: &Client) {
        if !client.is(ClientFlags::MONITOR) {
            return;
        }
        client.remove_flags(ClientFlags::MONITOR);
        let mut clients = lock(&self.clients);
        clients.retain(|it| it.id != client.id);
        self.has_clients.store(!clients.is_empty(), Ordering::SeqCst);
    }

    /// Sends a line to all monitors. They all get lines in the same order.
    pub(crate) fn send(&self, line: &str) {
        lock(&self.clients).iter().for_each(|client| client.push_raw(line.as_bytes()));
    }
}

/// The line of a command: the time, the database, its origin and the quoted arguments.
pub(crate) fn line<'a>(
    now: UnixMillis,
    database: u32,
    origin: &dyn Display,
    arguments: impl Iterator<Item = &'a [u8]>,
) -> String {
    let secs = now.0 / 1000;
    let millis = now.0 % 1000;
    let mut line = format!("+{secs}.{millis:03}000 [{database} {origin}]");
    for argument in arguments {
        line.push_str(" \"");
        quote(argument, &mut line);
        line.push('"');
    }
    line.push_str("\r\n");
    line
}

/// Appends bytes as Redis shows them between quotes.
fn quote(bytes: &[u8], line: &mut String) {
    for &byte in bytes {
        match byte {
            0x07 => line.push_str("\\a"),
            0x08 => line.push_str("\\b"),
            b'\'' => line.push('\''),
            _ => line.extend(byte.escape_ascii().map(char::from)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_printable_is_escaped() {
        let mut line = String::new();
        quote(b"a \"b\\\n\r\t\x07\x08\x00\x7f\xff~", &mut line);
        assert_eq!(line, "a \\\"b\\\\\\n\\r\\t\\a\\b\\x00\\x7f\\xff~");
    }
}
