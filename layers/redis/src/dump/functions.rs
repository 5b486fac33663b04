//! The libraries of functions: the payload of FUNCTION DUMP, and their place in the engine.
//!
//! A payload has the byte `0xF5` and a string with the source text for each library, then the usual
//! footer. The engine holds one payload with all libraries, so every change is atomic. It lies
//! outside the databases, so FLUSHALL leaves it.

use ferrokit_engine::{Entry, ReadOptions};
use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_protocol::split_line;

use super::source::Source;
use super::{Compression, Input, finish, push_string, verify};
use crate::layout::keyspaces::METADATA;
use crate::store::Store;
use crate::write_path::{Tally, Write};

pub(crate) const LIBRARY: u8 = 0xF5;
/// Written by the release candidates of Redis 7.0.
pub(crate) const EARLY_LIBRARY: u8 = 0xF6;
pub(crate) const LIBRARIES_KEY: &[u8] = b"libraries";
pub(crate) const TOO_FEW_KEYSPACES: Refusal =
    Refusal::text("ERR functions need an engine with at least 20 keyspaces");

/// Whether the first line of a library names WebAssembly, which Redis and Valkey cannot load.
pub fn is_wasm(library: &[u8]) -> bool {
    let words = library.split(|byte| *byte == b'\n').next().and_then(split_line);
    words.unwrap_or_default().first().is_some_and(|word| word.eq_ignore_ascii_case(b"#!wasm"))
}

/// The payload of these source texts.
pub fn write<'c>(libraries: impl Iterator<Item = &'c [u8]>) -> Vec<u8> {
    let mut payload = Vec::new();
    for code in libraries {
        payload.push(LIBRARY);
        push_string(&mut payload, code, Compression::Lzf);
    }
    finish(payload)
}

/// The source texts of a payload, which may take `bytes_max` bytes together.
///
/// # Errors
/// If the payload is damaged, or holds something else.
pub fn read(payload: &[u8], mut bytes_max: usize) -> Result<Vec<Vec<u8>>> {
    const MALFORMED: Refusal = Refusal::text("ERR Failed loading library payload");
    let mut input = Input(verify(payload)?);
    let mut libraries = Vec::new();
    while let Ok([kind]) = input.array() {
        let code = match kind {
            LIBRARY => input.string(bytes_max).map_err(|_| MALFORMED)?,
            EARLY_LIBRARY => return Err(Refusal::text("ERR Pre-GA function format not supported")),
            _ => return Err(Refusal::text("ERR given type is not a function")),
        };
        bytes_max = bytes_max.checked_sub(code.len() + size_of_val(&code)).ok_or(MALFORMED)?;
        libraries.push(code);
    }
    Ok(libraries)
}

impl Store {
    /// The source texts of the stored libraries.
    ///
    /// # Errors
    /// The engine's errors, and those of [`read`].
    pub async fn libraries(&self) -> Result<Vec<Vec<u8>>> {
        let mut libraries = Ok(Vec::new());
        if self.has_keyspace(METADATA) {
            let mut visit = |entry: Entry<'_>| libraries = read(entry.value, usize::MAX);
            let _seen = self
                .engine()
                .get_with(METADATA, LIBRARIES_KEY, &ReadOptions::APPLIED, &mut visit)
                .await?;
        }
        libraries
    }

    /// Replaces the stored libraries.
    ///
    /// # Errors
    /// The engine's errors. A refusal if the engine has too few keyspaces.
    pub async fn set_libraries(&self, libraries: &[&[u8]], tally: &mut Tally) -> Result<()> {
        if !self.has_keyspace(METADATA) {
            return Err(TOO_FEW_KEYSPACES);
        }
        let options = self.write_options(None);
        let written = if libraries.is_empty() {
            self.commit(Write::delete(METADATA, LIBRARIES_KEY), &options).await?
        } else {
            let payload = write(libraries.iter().copied());
            self.commit(Write::put(METADATA, LIBRARIES_KEY, &payload, None), &options).await?
        };
        tally.join(written.ticket);
        tally.changes += 1;
        Ok(())
    }
}
