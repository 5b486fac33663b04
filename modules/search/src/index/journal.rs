//! [`Journal`]: the keys in which an index differs from its file. With the store's log after the
//! last entry, it tells which keys to read again after a crash. `docs/design.md` has the format.
//!
//! A journal that lacks its end is still right, if the log reaches back far enough.

#![expect(clippy::disallowed_methods, reason = "these files are only a cache, outside the engine")]

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use ferrokit_module::Result;
use ferrokit_module::follow::Version;
use ferrokit_module::store::{KeyspaceId, Store};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::codec::{Decoder, Encoder};
use crate::refusals::{DAMAGED, of_io};
use crate::schema::Schema;

const JOURNAL_FILE: &str = "journal";
/// A scan of the keys is likely to take less time than reading more of the log.
const REPLAYED_BYTES_MAX: u64 = 1 << 30;

pub(crate) type Keys = HashSet<Box<[u8]>>;

pub(crate) struct Journal {
    file: File,
    path: PathBuf,
    /// That of the index file. It seeds the checksums of the entries.
    checksum: u64,
    /// The journal has the keys of all writes before this version.
    pub(crate) complete_until: Version,
    pub(crate) entries: usize,
}

impl Journal {
    /// Replaces the journal in a directory. The index file has no write after the version `seen`.
    pub(super) fn create(
        directory: &Path,
        checksum: u64,
        seen: Version,
        (keys, complete_until): (&Keys, Version),
    ) -> Result<Self> {
        let path = directory.join(JOURNAL_FILE);
        let unfinished = path.with_extension("new");
        let file = File::create(&unfinished).map_err(of_io)?;
        let mut journal = Self { file, path, checksum, complete_until, entries: 0 };
        let mut header = Encoder::default();
        push_version(&mut header, seen);
        journal.write(&header.0)?;
        journal.append(keys, complete_until)?;
        fs::rename(unfinished, &journal.path).map_err(of_io)?;
        Ok(journal)
    }

    pub(crate) fn append(&mut self, keys: &Keys, complete_until: Version) -> Result<()> {
        let mut entry = Encoder::default();
        push_version(&mut entry, complete_until);
        entry.list(keys, Encoder::bytes);
        self.write(&entry.0)?;
        self.file.sync_data().map_err(of_io)?;
        self.complete_until = complete_until;
        self.entries += 1;
        Ok(())
    }

    /// For writes that the log will not have.
    pub(crate) fn remove(self) {
        // If it stays, the scan after the next start mends the index.
        _ = fs::remove_file(&self.path);
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        let mut out = Encoder::default();
        out.word(xxh3_64_with_seed(bytes, self.checksum));
        out.bytes(bytes);
        self.file.write_all(&out.0).map_err(of_io)
    }

    /// Whether the directory of an index has a journal.
    pub(crate) fn is_in(directory: &Path) -> bool {
        directory.join(JOURNAL_FILE).exists()
    }
}

/// The keys in which the store may differ from the index file of this checksum. `None` if any may.
pub(super) async fn changed_keys(
    directory: &Path,
    checksum: u64,
    schema: &Schema,
    store: &Store,
) -> Option<Keys> {
    let bytes = fs::read(directory.join(JOURNAL_FILE)).ok()?;
    let mut input = Decoder(&bytes);
    let seen = take_version(&mut take_checked(&mut input, checksum).ok()?).ok()?;
    if !store.descends_from(seen) {
        return None;
    }
    let mut keys = Keys::new();
    let mut complete_until = None;
    while let Ok(mut entry) = take_checked(&mut input, checksum) {
        let version = take_version(&mut entry).ok()?;
        // A power failure may have taken the writes of the last entries.
        complete_until = Some(version).filter(|it| store.descends_from(*it)).or(complete_until);
        keys.extend(entry.list::<_, Vec<_>>(Decoder::bytes).ok()?.into_iter().map(Box::from));
    }
    let complete_until = complete_until?;
    if store.version()?.position.saturating_sub(complete_until.position) > REPLAYED_BYTES_MAX {
        return None;
    }
    let mut add = |key: &[u8]| keys.extend(schema.covers(key).then(|| key.into()));
    let visited = store.visit_keys_changed_since(complete_until, KeyspaceId::DEFAULT, &mut add);
    visited.await.ok()?.then_some(keys)
}

fn take_checked<'a>(input: &mut Decoder<'a>, seed: u64) -> Result<Decoder<'a>> {
    let checksum = input.word()?;
    let bytes = input.bytes()?;
    if xxh3_64_with_seed(bytes, seed) == checksum { Ok(Decoder(bytes)) } else { Err(DAMAGED) }
}

fn push_version(out: &mut Encoder, version: Version) {
    out.word(version.history);
    out.word(version.position);
}

fn take_version(input: &mut Decoder<'_>) -> Result<Version> {
    Ok(Version { history: input.word()?, position: input.word()? })
}
