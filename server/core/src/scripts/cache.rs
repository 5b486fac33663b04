//! [`Cache`]: the scripts that EVALSHA can name.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use ferrokit_lua::{Flags, digest};
use ferrokit_redis::{Refusal, Result};
use ferrokit_work::Allowance;

use super::source::{Source, script_flags};

/// The most bytes of the scripts of all tenants, whatever the budget.
pub(crate) const BYTES_MAX: usize = 256 << 20;
const FULL: Refusal = Refusal::text("ERR the cache of scripts is full; use SCRIPT FLUSH");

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
    /// The same scripts. SHA-1 would cost an EVAL many times as much as this table's hash.
    texts: foldhash::HashMap<Arc<[u8]>, Arc<Script>>,
}

/// The scripts by their digests.
pub struct Cache {
    table: RwLock<Table>,
    memory: Allowance,
}

impl Cache {
    pub(crate) fn new(memory: Allowance) -> Self {
        Self { table: RwLock::default(), memory }
    }

    /// The script with this digest, in any case.
    pub fn get(&self, digest: &[u8]) -> Option<Arc<Script>> {
        let mut digest = <[u8; 40]>::try_from(digest).ok()?;
        digest.make_ascii_lowercase();
        self.table.read().unwrap_or_else(PoisonError::into_inner).scripts.get(&digest).cloned()
    }

    /// The script with this text.
    pub fn find(&self, text: &[u8]) -> Option<Arc<Script>> {
        self.table.read().unwrap_or_else(PoisonError::into_inner).texts.get(text).cloned()
    }

    /// Without room, it drops the scripts that only EVAL has sent. Some programs put their arguments
    /// into the text, and never send the same script twice. A script for which even that makes no
    /// room is not kept.
    pub fn insert(&self, script: Script) -> Arc<Script> {
        let script = Arc::new(script);
        self.keep(&script, &mut self.table.write().unwrap_or_else(PoisonError::into_inner));
        script
    }

    /// Keeps a script until SCRIPT FLUSH.
    pub(crate) fn pin(&self, script: &Arc<Script>) -> Result<()> {
        let mut table = self.table.write().unwrap_or_else(PoisonError::into_inner);
        let kept = self.keep(script, &mut table).ok_or(FULL)?;
        kept.is_pinned.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn keep<'t>(&self, script: &Arc<Script>, table: &'t mut Table) -> Option<&'t Script> {
        if !table.scripts.contains_key(&script.digest) {
            if !self.memory.has_room_for(script.bytes()) {
                self.drop_unpinned(table);
            }
            if self.memory.has_room_for(script.bytes()) {
                self.memory.add(script.bytes());
                table.scripts.insert(script.digest, Arc::clone(script));
                table.texts.insert(Arc::clone(&script.source.text), Arc::clone(script));
            }
        }
        table.scripts.get(&script.digest).map(Arc::as_ref)
    }

    fn drop_unpinned(&self, table: &mut Table) {
        let dropped = table.scripts.extract_if(|_, it| !it.is_pinned.load(Ordering::Relaxed));
        for (_, script) in dropped {
            table.texts.remove(&script.source.text);
            self.memory.subtract(script.bytes());
        }
    }

    /// Gives memory up that other tenants have come to need.
    pub(crate) fn give_way(&self) {
        if !self.memory.has_room_for(0) {
            self.drop_unpinned(&mut self.table.write().unwrap_or_else(PoisonError::into_inner));
        }
    }

    pub fn clear(&self) {
        let mut table = self.table.write().unwrap_or_else(PoisonError::into_inner);
        let bytes = self.memory.bytes();
        self.memory.subtract(bytes);
        crate::system::lazy_free::free(std::mem::take(&mut *table), bytes);
    }

    /// The number of scripts, and their bytes.
    pub(crate) fn size(&self) -> (usize, u64) {
        let table = self.table.read().unwrap_or_else(PoisonError::into_inner);
        (table.scripts.len(), self.memory.bytes() as u64)
    }
}
