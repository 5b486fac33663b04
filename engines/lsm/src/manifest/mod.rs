//! The manifest: a log of edits that records which tables make up the tree. The file `CURRENT`
//! names the current manifest, and is replaced atomically.
//!
//! ```text
//! manifest = header record*
//! header   = "FerroMAN"(8) version(4) crc32c(4) of what precedes
//! record   = crc32c(4) of what follows, length(4), edit
//! ```
//! Each record is synced before anything depends on it, so only the last one can be torn. A broken
//! record that is followed by an intact one is corruption. So is a missing record, which the tables
//! or the log reveal (see `recovery`). The first record holds the whole state.

mod edit;

use std::collections::BTreeSet;
use std::sync::Arc;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_primitives::sort;
use ferrokit_storage::atomic_file::{create_anew, join};
use ferrokit_storage::{File, Fs, OpenMode, replace_file};

pub(crate) use self::edit::{Edit, Progress, TableRecord, TreeState};
use crate::records::encoding::{Malformed, Reader};
use crate::records::partitions::PartitionMap;

/// The file that names the current manifest.
pub(crate) const CURRENT_FILE_NAME: &str = "CURRENT";
const MAGIC: [u8; 8] = *b"FerroMAN";
/// The format version that this code writes. Version 1 had neither range deletes nor ingested
/// tables.
const VERSION: u32 = 2;
/// The version of a tree that has used partitions.
const PARTITIONED_VERSION: u32 = 3;
const HEADER_BYTES: usize = 16;
const RECORD_HEADER_BYTES: usize = 8;
/// The length at which a manifest is replaced by a new one that holds only the current state.
const BYTES_MAX: u64 = 4 << 20;
/// The largest manifest that is read.
const READ_BYTES_MAX: u64 = 1 << 30;

/// The number in the file name of a manifest.
pub(crate) fn manifest_number(name: &str) -> Option<u64> {
    let digits = name.strip_prefix("MANIFEST-")?;
    digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok())?
}

fn manifest_name(number: u64) -> String {
    format!("MANIFEST-{number:06}")
}

pub(crate) struct Manifest {
    fs: Arc<dyn Fs>,
    directory: String,
    number: u64,
    file: Arc<dyn File>,
    bytes: u64,
    /// The length at which this manifest is replaced.
    bytes_max: u64,
    /// Whether a torn record follows the intact ones.
    has_torn_end: bool,
    state: TreeState,
}

/// The state in the current manifest, and the manifest's number; `None` if there is no `CURRENT`.
pub(crate) fn read_current(fs: &dyn Fs, directory: &str) -> Result<Option<(TreeState, u64)>> {
    let Some((number, path, bytes)) = read_current_bytes(fs, directory)? else { return Ok(None) };
    Ok(Some((replay(&path, &bytes)?.0, number)))
}

/// The number, the path and the content of the current manifest.
fn read_current_bytes(fs: &dyn Fs, directory: &str) -> Result<Option<(u64, String, Vec<u8>)>> {
    let current = join(directory, CURRENT_FILE_NAME);
    if !fs.exists(&current)? {
        return Ok(None);
    }
    let bad_current = || {
        Error::corruption(
            "manifest.open",
            "CURRENT names no manifest; if another engine wrote the directory, open it with that one",
            &current,
            0,
        )
    };
    let name = read_whole(fs, &current, 64)?;
    let name = std::str::from_utf8(&name).ok().and_then(|text| text.strip_suffix('\n'));
    let number = name.and_then(manifest_number).ok_or_else(bad_current)?;
    let path = join(directory, &manifest_name(number));
    if !fs.exists(&path)? {
        return Err(Error::corruption("manifest.open", "the manifest is missing", &path, 0));
    }
    let bytes = read_whole(fs, &path, READ_BYTES_MAX)?;
    Ok(Some((number, path, bytes)))
}

fn read_whole(fs: &dyn Fs, path: &str, bytes_max: u64) -> Result<Vec<u8>> {
    let file = fs.open(path, OpenMode::Read)?;
    let bytes = file.len()?;
    match usize::try_from(bytes) {
        Ok(len) if bytes <= bytes_max => file.read_at(0, len).wait(),
        _ => Err(Error::corruption("manifest.open", "the file is far too long", path, 0)),
    }
}

/// Parses a manifest image, for fuzzing.
pub(crate) fn parse(bytes: &[u8]) -> Result<()> {
    replay("fuzz", bytes).map(drop)
}

/// Applies all edits of a manifest image. Also returns the end of the last intact record.
fn replay(path: &str, bytes: &[u8]) -> Result<(TreeState, usize)> {
    let corrupt = |offset: usize, Malformed(what): Malformed| {
        Error::corruption("manifest.open", what, path, offset as u64)
    };
    check_header(path, bytes)?;
    let mut state = TreeState::empty();
    let mut at = HEADER_BYTES;
    let mut edits = 0;
    while at < bytes.len() {
        let rest = bytes.get(at..).unwrap_or_default();
        let Some((edit, len)) = read_record(rest) else {
            if edits == 0 || holds_record(rest) {
                return Err(corrupt(at, Malformed("a record fails its checksum")));
            }
            break;
        };
        let edit =
            Edit::decode(edit, state.partitions()).map_err(|malformed| corrupt(at, malformed))?;
        state.apply(&edit).map_err(|malformed| corrupt(at, malformed))?;
        at += len;
        edits += 1;
    }
    if edits == 0 {
        return Err(corrupt(at, Malformed("no state")));
    }
    Ok((state, at))
}

/// The numbers of all manifests in a directory, the latest first.
fn manifest_numbers(fs: &dyn Fs, directory: &str) -> Result<Vec<u64>> {
    let entries = fs.list(directory)?;
    let numbers = entries.iter().filter_map(|entry| manifest_number(&entry.name));
    let mut numbers: Vec<u64> = numbers.collect();
    sort::by_key(&mut numbers, |number| std::cmp::Reverse(*number));
    Ok(numbers)
}

/// The state in the latest manifest, whatever `CURRENT` says. `None` if it is damaged: an earlier
/// manifest names removed tables and lacks later ones.
///
/// # Errors
/// `VersionTooNew`, `Io` of the directory.
pub(crate) fn latest_manifest(fs: &dyn Fs, directory: &str) -> Result<Option<TreeState>> {
    for number in manifest_numbers(fs, directory)? {
        let path = join(directory, &manifest_name(number));
        let bytes = read_whole(fs, &path, READ_BYTES_MAX);
        match bytes.as_ref().map_err(Error::clone).and_then(|bytes| replay(&path, bytes)) {
            Ok((state, _)) => return Ok(Some(state)),
            Err(error) if error.kind() == ErrorKind::VersionTooNew => return Err(error),
            // A manifest that was never completed has no record.
            Err(_) if bytes.as_ref().is_ok_and(|bytes| !holds_record(bytes)) => {}
            Err(_) => return Ok(None),
        }
    }
    Ok(None)
}

/// What could be read of a damaged manifest.
pub(crate) struct Salvaged {
    pub(crate) state: TreeState,
    /// Tables that were replaced. Their files may still exist.
    pub(crate) replaced: BTreeSet<u64>,
}

/// The result of all edits that can still be read, taken from the latest manifest that has any.
pub(crate) fn salvage_manifest(fs: &dyn Fs, directory: &str) -> Result<Option<Salvaged>> {
    for number in manifest_numbers(fs, directory)? {
        let Ok(bytes) = read_whole(fs, &join(directory, &manifest_name(number)), READ_BYTES_MAX)
        else {
            continue;
        };
        let mut state = TreeState::empty();
        let mut replaced = BTreeSet::new();
        let mut at = 0;
        let mut has_state = false;
        while let Some(rest) = bytes.get(at..).filter(|rest| !rest.is_empty()) {
            let edit = read_record(rest)
                .and_then(|(edit, len)| Some((Edit::decode(edit, state.partitions()).ok()?, len)));
            match edit {
                Some((edit, len)) => {
                    has_state |= edit.progress.is_some();
                    state.apply_incomplete(&edit);
                    replaced.extend(edit.removed);
                    at += len;
                }
                None => at += 1,
            }
        }
        if has_state {
            replaced.retain(|id| !state.tables.contains_key(id));
            return Ok(Some(Salvaged { state, replaced }));
        }
    }
    Ok(None)
}

fn check_header(path: &str, bytes: &[u8]) -> Result<()> {
    let header = || -> std::result::Result<(u32, u32), Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.take(MAGIC.len())? != MAGIC {
            return Err(Malformed("no manifest"));
        }
        Ok((reader.u32()?, reader.u32()?))
    };
    let (version, stored) =
        header().map_err(|Malformed(what)| Error::corruption("manifest.open", what, path, 0))?;
    // The checksum is verified first, in every version: a damaged header must not look like a newer
    // format.
    if version == 0 || stored != crc32c::crc32c(bytes.get(..12).unwrap_or_default()) {
        return Err(Error::corruption("manifest.open", "header checksum mismatch", path, 0));
    }
    if version > PARTITIONED_VERSION {
        return Err(Error::new(
            ErrorKind::VersionTooNew,
            "manifest.open",
            format!("manifest version {version}"),
        )
        .with_file(path));
    }
    Ok(())
}

/// The edit in the record at the front, and the length of the record; `None` if it is not intact.
fn read_record(bytes: &[u8]) -> Option<(&[u8], usize)> {
    let mut reader = Reader::new(bytes);
    let stored = reader.u32().ok()?;
    let len = reader.u32().ok()? as usize;
    let edit = reader.take(len).ok()?;
    let covered = bytes.get(4..RECORD_HEADER_BYTES + len)?;
    // An edit is never empty, so zeros are not a record.
    (len > 0 && crc32c::crc32c(covered) == stored).then_some((edit, RECORD_HEADER_BYTES + len))
}

/// Whether an intact record begins anywhere after the first byte.
fn holds_record(bytes: &[u8]) -> bool {
    (1..bytes.len()).any(|at| read_record(bytes.get(at..).unwrap_or_default()).is_some())
}

impl Manifest {
    /// Opens the current manifest, to append to it; `None` if there is no `CURRENT`. Takes no space
    /// on the device. Blocks.
    ///
    /// A torn record at the end is cut by the next edit, not here: the caller may still find that
    /// the manifest lacks an edit.
    pub(crate) fn open(fs: &Arc<dyn Fs>, directory: &str) -> Result<Option<Self>> {
        let Some((number, path, mut bytes)) = read_current_bytes(&**fs, directory)? else {
            return Ok(None);
        };
        let (mut state, mut end) = replay(&path, &bytes)?;
        if end < bytes.len() {
            // The record may look torn because of a read error.
            let again = read_whole(&**fs, &path, READ_BYTES_MAX)?;
            let (state_again, end_again) = replay(&path, &again)?;
            if end_again > end {
                bytes = again;
                state = state_again;
                end = end_again;
            }
        }
        // A process that was killed may have replaced `CURRENT` without syncing the directory.
        fs.sync_dir(directory)?;
        let file = fs.open(&path, OpenMode::ReadWrite)?;
        let is_present = bytes.get(8..12) == Some(version_for(&state).to_le_bytes().as_slice());
        let has_torn_end = end < bytes.len();
        // From now on the engine relies on these edits, but the last one may be only in the page
        // cache: the process may have died before the sync, or the sync may have failed. So they
        // are written and synced again.
        bytes.truncate(end);
        file.write_at(0, bytes).wait()?;
        file.sync_all().wait()?;
        Ok(Some(Self {
            fs: Arc::clone(fs),
            directory: directory.to_owned(),
            number,
            file,
            bytes: end as u64,
            // An earlier format version does not know the edits that follow: begin a new manifest
            // at once.
            bytes_max: if is_present { BYTES_MAX } else { 0 },
            has_torn_end,
            state,
        }))
    }

    /// Writes a manifest with `state` and makes it the current one. Blocks.
    pub(crate) fn create(
        fs: &Arc<dyn Fs>,
        directory: &str,
        number: u64,
        state: TreeState,
    ) -> Result<Self> {
        Self::write(fs, directory, number, state)?.make_current()
    }

    /// Writes a manifest, but does not change `CURRENT`. Removes the file if that fails.
    fn write(fs: &Arc<dyn Fs>, directory: &str, number: u64, state: TreeState) -> Result<Self> {
        let path = join(directory, &manifest_name(number));
        Self::write_at(fs, directory, &path, number, state).inspect_err(|_| {
            // If this fails as well, the next start removes the file.
            let _ = fs.remove_file(&path);
        })
    }

    fn write_at(
        fs: &Arc<dyn Fs>,
        directory: &str,
        path: &str,
        number: u64,
        state: TreeState,
    ) -> Result<Self> {
        let file = create_anew(&**fs, path)?;
        let mut bytes = Vec::new();
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&version_for(&state).to_le_bytes());
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        bytes.extend_from_slice(&encode_record(&state.to_edit(), &PartitionMap::default()));
        let len = bytes.len() as u64;
        file.write_at(0, bytes).wait()?;
        file.sync_all().wait()?;
        fs.sync_dir(directory)?;
        Ok(Self {
            fs: Arc::clone(fs),
            directory: directory.to_owned(),
            number,
            file,
            bytes: len,
            bytes_max: BYTES_MAX.max(len * 2),
            has_torn_end: false,
            state,
        })
    }

    /// Makes this the current manifest. After `OutOfSpace` nothing has changed, and its file is
    /// removed.
    fn make_current(self) -> Result<Self> {
        let name = manifest_name(self.number);
        let current = format!("{name}\n").into_bytes();
        let replaced = replace_file(&*self.fs, &self.directory, CURRENT_FILE_NAME, current);
        match ferrokit_engine::block_on(replaced) {
            Ok(()) => Ok(self),
            Err(error) if error.kind() == ErrorKind::OutOfSpace => {
                // If this fails as well, the next start removes the file.
                let _ = self.fs.remove_file(&join(&self.directory, &name));
                Err(error)
            }
            Err(error) => Err(error.into_poison()),
        }
    }

    /// Replaces this manifest by a new one that begins with `state`. Blocks.
    pub(crate) fn replace_with(&mut self, state: TreeState) -> Result<()> {
        let new = Self::write(&self.fs, &self.directory, self.number + 1, state)?;
        let old = join(&self.directory, &manifest_name(self.number));
        *self = new.make_current()?;
        if let Err(error) = self.fs.remove_file(&old) {
            // The new manifest is current; the next start removes the old file.
            tracing::warn!(%error, "an old manifest could not be removed");
        }
        Ok(())
    }

    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    pub(crate) fn state(&self) -> &TreeState {
        &self.state
    }

    /// Makes an edit durable. Blocks. After `OutOfSpace` the edit is not applied, and may be tried
    /// again. After any other error the content of the file is unknown, and the manifest must not
    /// be used again.
    pub(crate) fn append(&mut self, edit: &Edit) -> Result<()> {
        let mut state = self.state.clone();
        state.apply(edit).map_err(|Malformed(what)| {
            Error::corruption("manifest.append", what, self.file.path(), self.bytes)
        })?;
        if version_for(&state) != version_for(&self.state) {
            return self.replace_with(state);
        }
        if self.bytes >= self.bytes_max {
            match self.replace_with(state.clone()) {
                // A full device may still have room for one more edit.
                Err(error) if error.kind() == ErrorKind::OutOfSpace && self.bytes_max > 0 => {}
                begun => return begun,
            }
        }
        if self.has_torn_end {
            self.file.set_len(self.bytes).wait()?;
            self.has_torn_end = false;
        }
        let record = encode_record(edit, self.state.partitions());
        let len = record.len() as u64;
        // If only a part is written, it is a torn record, and the next one overwrites it.
        self.file.write_at(self.bytes, record).wait()?;
        self.file.sync_data().wait().map_err(Error::into_poison)?;
        self.bytes += len;
        self.state = state;
        Ok(())
    }
}

fn version_for(state: &TreeState) -> u32 {
    if state.partitions().was_ever_used() { PARTITIONED_VERSION } else { VERSION }
}

fn encode_record(edit: &Edit, base: &PartitionMap) -> Vec<u8> {
    let edit = edit.encode(base);
    let len = u32::try_from(edit.len()).unwrap_or(u32::MAX);
    let mut covered = len.to_le_bytes().to_vec();
    covered.extend_from_slice(&edit);
    let mut record = crc32c::crc32c(&covered).to_le_bytes().to_vec();
    record.extend_from_slice(&covered);
    record
}

#[cfg(test)]
mod tests {
    use super::*;
    use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, OpKind, SimMachine};

    fn three_edits() -> (Vec<u8>, TreeState) {
        let host = SimMachine::new(1).host();
        host.fs.create_dir_all("d").unwrap();
        let mut manifest = Manifest::create(&host.fs, "d", 1, TreeState::empty()).unwrap();
        for id in 1..4 {
            let mut edit = Edit::default();
            edit.added.push(TableRecord { level: 0, id, bytes: 10, sequence: None });
            manifest.append(&edit).unwrap();
        }
        let bytes = read_whole(&*host.fs, "d/MANIFEST-000001", 1 << 20).unwrap();
        (bytes, manifest.state.clone())
    }

    #[test]
    fn edits_round_trip_and_only_a_torn_record_is_dropped() {
        let (bytes, state) = three_edits();
        assert_eq!(replay("m", &bytes).unwrap().0, state);
        let (cut, _) = replay("m", &bytes[..bytes.len() - 1]).unwrap();
        assert_eq!(cut.tables.len(), 2);
        for bit in 0..(bytes.len() - 12) * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(replay("m", &flipped).is_err(), "bit {bit}");
        }
    }
    /// An edit that adds a table.
    fn adding(id: u64) -> Edit {
        let mut edit = Edit::default();
        edit.added.push(TableRecord { level: 0, id, bytes: 10, sequence: None });
        edit
    }

    fn tables(machine: &SimMachine) -> usize {
        read_current(&machine.fs(), "d").unwrap().unwrap().0.tables.len()
    }

    fn with_edits(machine: &SimMachine) -> Manifest {
        let fs = machine.host().fs;
        fs.create_dir_all("d").unwrap();
        let mut manifest = Manifest::create(&fs, "d", 1, TreeState::empty()).unwrap();
        (1..4).for_each(|id| manifest.append(&adding(id)).unwrap());
        manifest
    }

    #[test]
    fn a_read_error_does_not_truncate_the_manifest() {
        let machine = SimMachine::new(1);
        let mut manifest = with_edits(&machine);
        let before = manifest.bytes as usize;
        manifest.append(&adding(4)).unwrap();
        let fs = machine.host().fs;
        for byte in HEADER_BYTES..manifest.bytes as usize {
            let flip = FaultKind::FlipBit { byte: Some(byte), bit: 3 };
            machine.set_faults(FaultPlan::new().on(OpKind::Read, "MANIFEST", flip, 1));
            match Manifest::open(&fs, "d") {
                Ok(opened) => assert_eq!(opened.unwrap().state.tables.len(), 4, "byte {byte}"),
                Err(error) => assert!(byte < before, "only the last edit can be torn: {error}"),
            }
            machine.set_faults(FaultPlan::new());
            assert_eq!(tables(&machine), 4, "byte {byte}");
        }
    }

    #[test]
    fn a_torn_record_is_cut_by_the_next_edit() {
        let machine = SimMachine::new(1);
        let end = with_edits(&machine).bytes;
        let fs = machine.host().fs;
        let file = fs.open("d/MANIFEST-000001", OpenMode::ReadWrite).unwrap();
        file.write_at(end, vec![7; 500]).wait().unwrap();
        for _ in 0..2 {
            let manifest = Manifest::open(&fs, "d").unwrap().unwrap();
            assert_eq!((manifest.state.tables.len(), file.len().unwrap()), (3, end + 500));
        }
        let mut manifest = Manifest::open(&fs, "d").unwrap().unwrap();
        manifest.append(&adding(4)).unwrap();
        assert_eq!(file.len().unwrap(), manifest.bytes);
        assert_eq!(tables(&machine.crash(CrashMode::DropUnsynced)), 4);
    }

    #[test]
    fn the_old_manifest_stays_in_use_without_space_for_a_new_one() {
        let mut full = 0;
        let mut poisoned = 0;
        for number in 0.. {
            let machine = SimMachine::new(1);
            let mut manifest = with_edits(&machine);
            manifest.bytes_max = 1;
            let failing = machine.io_count() + number;
            machine.set_faults(FaultPlan::new().at_io(failing, FaultKind::NoSpace));
            let appended = manifest.append(&adding(4));
            machine.set_faults(FaultPlan::new());
            if machine.io_count() <= failing {
                break;
            }
            if let Err(error) = appended {
                // Only the sync of the directory comes after the rename.
                assert_eq!(error.kind(), ErrorKind::Poisoned, "io {number}: {error}");
                poisoned += 1;
                continue;
            }
            full += usize::from(manifest.number == 1);
            manifest.append(&adding(5)).unwrap();
            assert_eq!(tables(&machine.crash(CrashMode::DropUnsynced)), 5, "io {number}");
        }
        assert!(full > 4 && poisoned == 1, "{full}, {poisoned}");
    }
}
