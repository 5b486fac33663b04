//! [`Cache`]: the scripts that EVALSHA can name.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use ferrokit_lua::{Flags, digest};
use ferrokit_redis::{Refusal, Result};

use super::source::{Source, script_flags};

/// At this size the scripts that only EVAL has sent are dropped. Some programs put their arguments
/// into the text, and never send the same script twice.
const BYTES_MAX: usize = 256 << 20;

/// A script of EVAL or SCRIPT LOAD.
pub struct Script {
    pub digest: [u8; 40],
    pub source: Source,
    /// `None` without a shebang.
    pub flags: Option<Flags>,
    /// SCRIPT LOAD has promised to keep it.
    pub(crate) is_pinned: AtomicBool,
}

impl Script {
    pub fn parse(text: &[u8]) -> Result<Self> {
        let flags = script_flags(text)?;
        Ok(Self { digest: digest(text), source: Source::new(text), flags, is_pinned: false.into() })
    }

    /// The flags of a text, if it has a valid shebang.
    pub(crate) fn flags_of(text: &[u8]) -> Option<Flags> {
        script_flags(text).ok().flatten()
    }

    fn bytes(&self) -> usize {
        2 * size_of::<Self>() + self.source.text.len()
    }
}

#[derive(Default)]
struct Table {
    scripts: HashMap<[u8; 40], Arc<Script>>,
    /// The same scripts. SHA-1 would cost an EVAL ten times as much as this table's hash.
    texts: HashMap<Arc<[u8]>, Arc<Script>>,
    bytes: usize,
}

/// The scripts by their digests.
#[derive(Default)]
pub struct Cache(RwLock<Table>);

impl Cache {
    /// The script with this digest, in any case.
    pub fn get(&self, digest: &[u8]) -> Option<Arc<Script>> {
        let mut digest = <[u8; 40]>::try_from(digest).ok()?;
        digest.make_ascii_lowercase();
        self.0.read().unwrap_or_else(PoisonError::into_inner).scripts.get(&digest).cloned()
    }

    /// The script with this text.
    pub fn find(&self, text: &[u8]) -> Option<Arc<Script>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).texts.get(text).cloned()
    }

    pub fn insert(&self, script: Script) -> Result<Arc<Script>> {
        let mut table = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let Table { scripts, texts, bytes } = &mut *table;
        if *bytes + script.bytes() > BYTES_MAX {
            scripts.retain(|_, script| script.is_pinned.load(Ordering::Relaxed));
            texts.retain(|_, script| scripts.contains_key(&script.digest));
            *bytes = scripts.values().map(|script| script.bytes()).sum();
        }
        if *bytes + script.bytes() > BYTES_MAX {
            return Err(Refusal::text("ERR the scripts would be over 256 MiB; use SCRIPT FLUSH"));
        }
        Ok(Arc::clone(scripts.entry(script.digest).or_insert_with(|| {
            *bytes += script.bytes();
            let script = Arc::new(script);
            texts.insert(Arc::clone(&script.source.text), Arc::clone(&script));
            script
        })))
    }

    pub fn clear(&self) {
        let table = std::mem::take(&mut *self.0.write().unwrap_or_else(PoisonError::into_inner));
        crate::system::lazy_free::end(table.bytes, move || drop(table));
    }

    /// The number of scripts, and their bytes.
    pub(crate) fn size(&self) -> (usize, u64) {
        let table = self.0.read().unwrap_or_else(PoisonError::into_inner);
        (table.scripts.len(), table.bytes as u64)
    }
}
