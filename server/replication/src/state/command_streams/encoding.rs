//! The bytes of a command stream.

use ferrokit_protocol::push_integer;
use ferrokit_redis::changes::Change;

pub(super) const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";
pub(super) const GETACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";
const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";
const BYTES_KEPT: usize = 256 << 10;

pub(super) fn push_command(out: &mut Vec<u8>, words: &[&[u8]]) {
    push_head(out, b'*', words.len());
    for word in words {
        push_head(out, b'$', word.len());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
}

fn push_head(out: &mut Vec<u8>, kind: u8, count: usize) {
    if let Ok(digit @ ..10) = u8::try_from(count) {
        return out.extend_from_slice(&[kind, b'0' + digit, b'\r', b'\n']);
    }
    out.push(kind);
    push_integer(out, count as i64);
    out.extend_from_slice(b"\r\n");
}

fn push_select(out: &mut Vec<u8>, database: u32) {
    push_command(out, &[b"SELECT", database.to_string().as_bytes()]);
}

/// The commands of one commit. A writer encodes them before it takes the lock of a stream.
#[derive(Default)]
pub(super) struct Commit {
    bytes: Vec<u8>,
    commands: usize,
    /// Those of the first command and of the last.
    databases: Option<(u32, u32)>,
}

impl Commit {
    pub(crate) fn add(&mut self, change: &Change<'_>) {
        let database = change.database.0;
        change.commands(&mut |words| {
            let (_, last) = self.databases.get_or_insert((database, database));
            if std::mem::replace(last, database) != database {
                push_select(&mut self.bytes, database);
            }
            push_command(&mut self.bytes, words);
            self.commands += 1;
        });
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(BYTES_KEPT);
        self.commands = 0;
        self.databases = None;
    }

    /// Writes it into a stream that has selected a database. Returns the one that it has afterwards.
    pub(crate) fn write(&self, selected: u32, mut write: impl FnMut(&[u8])) -> u32 {
        let Some((first, last)) = self.databases else { return selected };
        if first != selected {
            let mut select = Vec::new();
            push_select(&mut select, first);
            write(&select);
        }
        if self.commands == 1 {
            write(&self.bytes);
        } else {
            [MULTI, &self.bytes, EXEC].into_iter().for_each(write);
        }
        last
    }
}
