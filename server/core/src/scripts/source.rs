//! [`Source`]: the text of a script or a library, and its shebang line.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ferrokit_lua::{Chunk, Flags, check_name};
use ferrokit_protocol::split_line;
use ferrokit_redis::dump::functions::is_wasm;
use ferrokit_redis::{Refusal, Result};

use super::refusal;

/// A text as its client sent it.
pub struct Source {
    pub text: Arc<[u8]>,
    id: u64,
    shebang_len: usize,
}

impl Source {
    pub fn new(text: &[u8]) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        let shebang_len = shebang(text).map_or(0, <[u8]>::len);
        Self { text: text.into(), id: NEXT_ID.fetch_add(1, Ordering::Relaxed), shebang_len }
    }

    /// The code. It keeps the shebang's line break, so that errors name the right lines.
    pub(crate) fn chunk(&self) -> Chunk<'_> {
        Chunk { id: self.id, code: self.text.get(self.shebang_len..).unwrap_or_default() }
    }

    /// What follows the shebang's line, if that names WebAssembly.
    pub(super) fn wasm_code(&self) -> Option<&[u8]> {
        self.text.get(self.shebang_len + 1..).filter(|_| is_wasm(&self.text))
    }
}

fn shebang(text: &[u8]) -> Option<&[u8]> {
    text.strip_prefix(b"#!")?;
    text.get(..text.iter().position(|byte| *byte == b'\n')?)
}

/// The first word of a shebang, and the others.
fn words(line: &[u8]) -> Option<(String, impl Iterator<Item = String>)> {
    let mut words =
        split_line(line)?.into_iter().map(|word| String::from_utf8_lossy(&word).into_owned());
    Some((words.next()?, words))
}

/// The flags of a script. `None` if it has no shebang.
pub(super) fn script_flags(text: &[u8]) -> Result<Option<Flags>> {
    if !text.starts_with(b"#!") {
        return Ok(None);
    }
    let line = shebang(text).ok_or(Refusal::text("ERR Invalid script shebang"))?;
    let (engine, options) =
        words(line).ok_or(Refusal::text("ERR Invalid engine in script shebang"))?;
    if engine != "#!lua" {
        return Err(refusal(format!("ERR Unexpected engine in script shebang: {engine}")));
    }
    let mut flags = Flags::default();
    for option in options {
        let Some(names) = option.strip_prefix("flags=") else {
            return Err(refusal(format!("ERR Unknown lua shebang option: {option}")));
        };
        for name in names.split(',').filter(|_| !names.is_empty()) {
            let unknown = || refusal(format!("ERR Unexpected flag in script shebang: {name}"));
            flags = flags.with(name.as_bytes()).ok_or_else(unknown)?;
        }
    }
    Ok(Some(flags))
}

/// The name that a library gives itself.
pub(super) fn library_name(text: &[u8]) -> Result<String> {
    if !text.starts_with(b"#!") {
        return Err(Refusal::text("ERR Missing library metadata"));
    }
    let (engine, options) =
        shebang(text).and_then(words).ok_or(Refusal::text("ERR Invalid library metadata"))?;
    let mut name = None;
    for option in options {
        let Some((_, value)) =
            option.split_once('=').filter(|(key, _)| key.eq_ignore_ascii_case("name"))
        else {
            return Err(refusal(format!("ERR Invalid metadata value given: {option}")));
        };
        if name.replace(value.to_owned()).is_some() {
            return Err(Refusal::text(
                "ERR Invalid metadata value, name argument was given multiple times",
            ));
        }
    }
    let name = name.ok_or(Refusal::text("ERR Library name was not given"))?;
    check_name(name.as_bytes()).map_err(|why| refusal(format!("ERR {why}")))?;
    match engine.strip_prefix("#!").unwrap_or_default() {
        engine if engine.eq_ignore_ascii_case("lua") || is_wasm(text) => Ok(name),
        engine => Err(refusal(format!("ERR Engine '{engine}' not found"))),
    }
}
