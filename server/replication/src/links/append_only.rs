//! Replays the append-only files of Redis and Valkey into a store that nobody else uses.
//!
//! ```text
//! file     = rdb? (command | "#" annotation CRLF)*
//! manifest = ("file" name "seq" number "type" ("b" | "i" | "h") LF)*      base, increment, history
//! ```

use std::io::BufRead;
use std::sync::Arc;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_protocol::split_line;
use ferrokit_redis::rdb::Progress;
use ferrokit_redis::replica::Applier;
use ferrokit_server_core::clients::client::{Client, Endpoints};
use ferrokit_server_core::commands::Services;
use ferrokit_server_core::commands::importing::Import;
use ferrokit_server_core::scripts;
use ferrokit_server_core::system::pool;

use super::runner::{Ran, Runner};

const OPERATION: &str = "import";
/// The pages of removed collections are deleted after so many commands.
const RECLAIM_EVERY: u64 = 100_000;

/// So much of a file tells what kind it is.
pub const HEADER_BYTES: u64 = 512;

/// Whether a file that begins so is an append-only file, or its base.
pub fn is_append_only(start: &[u8]) -> bool {
    let has = |field: &[u8]| start.windows(field.len()).any(|bytes| bytes == field);
    matches!(start, [b'*' | b'#', ..])
        || has(b"\x08aof-base\xC0\x01")
        || has(b"\x0Caof-preamble\xC0\x01")
}

/// The names of the files in a manifest, in the order of their replay.
///
/// # Errors
/// What is wrong with which line.
pub fn files_in_manifest(text: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    let text = text.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(text);
    let mut files = Vec::new();
    for (number, line) in (1..).zip(text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii)) {
        if line.is_empty() || line.starts_with(b"#") {
            continue;
        }
        let words = split_line(line).unwrap_or_default();
        let field =
            |name: &[u8]| words.as_chunks().0.iter().find(|[it, _]| it == name).map(|[_, it]| it);
        let name = field(b"file").filter(|name| !name.contains(&b'/'));
        match (name, field(b"type").map(Vec::as_slice)) {
            (Some(name), Some(b"b")) => files.insert(0, name.clone()),
            (Some(name), Some(b"i")) => files.push(name.clone()),
            (Some(_), Some(b"h")) => {}
            _ => return Err(format!("line {number} names no file of its directory with a type")),
        }
    }
    if files.is_empty() { Err("it names no file".to_owned()) } else { Ok(files) }
}

/// What a replay has done.
#[derive(Debug, Default, Clone, Copy)]
pub struct Replayed {
    pub base_keys: u64,
    pub commands: u64,
    pub failed_commands: u64,
    /// The bytes at the end that were no whole command or transaction.
    pub torn_bytes: u64,
}

/// A replay of one or several files. No key expires meanwhile: a later command may have renewed it.
pub struct Replay<'r> {
    services: &'r Arc<Services>,
    runtime: tokio::runtime::Runtime,
    pub done: Replayed,
    _applier: Applier,
}

impl<'r> Replay<'r> {
    pub fn begin(services: &'r Arc<Services>) -> Result<Self> {
        let runtime = pool::runtime();
        let runtime = runtime.map_err(|error| Error::io(OPERATION, error))?;
        let _applier = Applier::begin();
        services.host.wait(services.store().become_replica());
        Ok(Self { services, runtime, done: Replayed::default(), _applier })
    }

    /// Replays one file. Only the last one may have a torn end.
    ///
    /// # Errors
    /// `Corruption` with the offset; `Unsupported` for a command that fails; those of the store.
    pub fn file(
        &mut self,
        import: &Import<'_>,
        input: &mut (dyn BufRead + Send),
        progress: &mut (dyn FnMut(&Progress) + Send),
    ) -> Result<()> {
        let host = &self.services.host;
        let scripts = &self.services.scripts;
        if self.done.torn_bytes > 0 {
            let why = format!("the file before {} is cut off", import.name);
            return Err(Error::new(ErrorKind::Corruption, OPERATION, why));
        }
        let start =
            input.fill_buf().map_err(|it| Error::io(OPERATION, it).with_file(import.name))?;
        let mut offset = 0;
        if start.starts_with(b"R") || start.starts_with(b"V") {
            let loaded = import.load_rdb(input, progress)?;
            host.wait(scripts::reload(scripts, import.store, host))?;
            if loaded.skipped.count > 0 {
                tracing::warn!("left out {}", loaded.skipped);
            }
            self.done.base_keys += loaded.keys;
            offset = loaded.bytes;
        }
        let _inside = self.runtime.enter();
        let commands = Commands { services: self.services, import, done: &mut self.done, offset };
        self.runtime.block_on(commands.run(input, progress))
    }
}

impl Drop for Replay<'_> {
    fn drop(&mut self) {
        self.services.host.wait(self.services.store().become_primary());
    }
}

struct Commands<'c> {
    services: &'c Arc<Services>,
    import: &'c Import<'c>,
    done: &'c mut Replayed,
    /// Of the first byte that has not run.
    offset: u64,
}

impl Commands<'_> {
    async fn run(
        mut self,
        input: &mut (dyn BufRead + Send),
        progress: &mut (dyn FnMut(&Progress) + Send),
    ) -> Result<()> {
        let settings = Arc::clone(&self.services.settings);
        let client = Client::new(0, Endpoints::nowhere(), 0, settings, usize::MAX);
        let mut runner = Runner::new(self.services, Arc::new(client), 0);
        let mut unread = Vec::new();
        let mut whole_through = self.offset;
        let mut zeros = 0;
        loop {
            let more = input
                .fill_buf()
                .map_err(|it| Error::io(OPERATION, it).with_file(self.import.name))?;
            let len = more.len();
            if len == 0 {
                self.done.torn_bytes = self.offset + (unread.len() + zeros) as u64 - whole_through;
                return Ok(());
            }
            unread.extend_from_slice(more);
            input.consume(len);
            let mut rest = unread.as_slice();
            while zeros == 0
                && let Some(len) = self.run_next(&mut runner, rest).await?
            {
                rest = &rest[len..];
                self.offset += len as u64;
                if !runner.is_in_transaction() {
                    whole_through = self.offset;
                }
            }
            // After a power failure a file may end with zeros.
            if zeros > 0 || rest.starts_with(&[0]) {
                if rest.iter().any(|byte| *byte != 0) {
                    return Err(self.damaged("zeros are followed by more"));
                }
                zeros += std::mem::take(&mut rest).len();
            }
            unread.drain(..unread.len() - rest.len());
            let mut done = Progress::default();
            done.bytes = self.offset;
            done.keys = self.done.base_keys;
            progress(&done);
        }
    }

    /// Runs the command at the front, or skips the annotation. Returns its length, if it is whole.
    async fn run_next(&mut self, runner: &mut Runner<'_>, input: &[u8]) -> Result<Option<usize>> {
        match input.first() {
            None | Some(0) => return Ok(None),
            Some(b'#') => {
                return Ok(input.iter().position(|byte| *byte == b'\n').map(|end| end + 1));
            }
            Some(b'*') => {}
            Some(_) => return Err(self.damaged("no command begins here")),
        }
        let len =
            match runner.run_next(input).await.map_err(|fault| self.damaged(&fault.to_string()))? {
                Ran::Nothing => return Ok(None),
                Ran::Command(len) | Ran::AckRequest(len) => len,
                Ran::Failure(len, why) if self.import.skips_unsupported => {
                    tracing::warn!(offset = self.offset, why, "a command is left out");
                    self.done.failed_commands += 1;
                    len
                }
                Ran::Failure(_, why) => {
                    let why = format!("at offset {}, {why}", self.offset);
                    return Err(self.import.unsupported(&why));
                }
            };
        self.done.commands += 1;
        if self.done.commands.is_multiple_of(RECLAIM_EVERY) {
            let reclaimed = self.services.store().reclaim_for_a_while().await;
            reclaimed.map_err(|refusal| refusal.into_error(OPERATION))?;
        }
        Ok(Some(len))
    }

    fn damaged(&self, why: &str) -> Error {
        Error::corruption(OPERATION, why.to_owned(), self.import.name, self.offset)
    }
}
