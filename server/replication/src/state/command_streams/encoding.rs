//! The bytes of a command stream.

use ferrokit_redis::changes::Change;
use ferrokit_redis_client::push_request;

pub(super) const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";
pub(super) const GETACK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";
const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";
const BYTES_KEPT: usize = 256 << 10;

fn push_select(out: &mut Vec<u8>, database: u32) {
    push_request(out, &[b"SELECT".as_slice(), database.to_string().as_bytes()]);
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
            push_request(&mut self.bytes, words);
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
