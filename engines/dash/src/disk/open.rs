//! Opens a directory: chooses the backend, converts the files to its form, and makes the [`Pool`].
//!
//! The pool's file has the same bytes on every backend. So a store can move between them, and a
//! checkpoint opens on each.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Durability, Error, ErrorKind, Result};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::pmem::{DirectAccess, EmulatedPmem};
use ferrokit_storage::{
    DirEntry, DurableCore, File, Fs, Host, Log, LogConfig, LogPosition, OpenMode, Pmem,
    PmemProvider, PmemRegion, identity,
};

use super::metadata::Metadata;
use super::write_back::Backlog;
use super::{Disk, LOG_DIRECTORY};
use crate::config::{Backend, PoolConfig};
use crate::pool::header::Expected;
use crate::pool::journal::Journal;
use crate::pool::layout::{BLOCK_BYTES, CAPACITY_BYTES_MAX, PAGE_BYTES, header};
use crate::pool::page_file::{CHECKSUMS_FILE, POOL_FILE, PageFile, runs_of};
use crate::pool::pages::Pages;
use crate::pool::patches::{PatchCollector, Patches};
use crate::pool::second_copy::VitalPages;
use crate::pool::state::{Form, State};
use crate::pool::{Medium, Pool};

/// The log has so many segments when a write-back is due.
const LOG_SEGMENTS: u64 = 4;

/// A pool that is ready for [`Store::open`](crate::store::Store::open).
pub(crate) struct Opened {
    pub(crate) pool: Pool,
    pub(crate) expected: Expected,
    pub(crate) disk: Option<Disk>,
    /// The backend's name.
    pub(crate) backend: &'static str,
    pub(crate) strongest: Durability,
}

/// Persistent memory, or what stands in for it.
struct Direct {
    pmem: Arc<dyn Pmem>,
    name: String,
    backend: &'static str,
    /// The pool's file, if that is what is mapped.
    file: Option<Arc<dyn File>>,
}

/// A pool in memory alone.
pub(crate) fn in_memory(capacity_bytes: u64) -> Result<Opened> {
    let region = PmemRegion::new(Arc::new(EmulatedPmem::reserved(capacity_bytes)?));
    Ok(Opened {
        pool: Pool::new(region, Medium::Volatile, "memory"),
        expected: Expected { is_formatted: false, file_bytes: None },
        disk: None,
        backend: "memory",
        strongest: Durability::Memory,
    })
}

/// Opens or creates a directory. Blocks.
pub(crate) fn open(
    host: &Host,
    config: &PoolConfig,
    provider: Option<&dyn PmemProvider>,
) -> Result<Opened> {
    let fs = &*host.fs;
    // The process may change its working directory later.
    let directory = fs.absolute(&config.directory)?;
    identity::check_engine(fs, &directory, "dash")?;
    if fs.is_read_only() {
        return open_to_read(host, &directory, config.capacity_bytes);
    }
    fs.create_dir_all(&directory)?;
    let lock = fs.lock_dir(&directory)?;
    let is_external = provider.is_some() || config.device.is_some();
    let Metadata { state, vital, damage } = read_or_create_state(fs, &directory, is_external)?;
    let direct = match provider {
        Some(provider) => {
            let pmem = provider.open(POOL_FILE, config.capacity_bytes)?;
            Some(Direct { pmem, name: POOL_FILE.to_owned(), backend: "provider", file: None })
        }
        None => map(fs, &directory, config)?,
    };
    let (log, patches, end) = open_log(host, &directory, config, &state)?;
    let is_emulated = config.backend == Backend::Emulated;
    let disk = Disk {
        fs: Arc::clone(&host.fs),
        directory,
        log_begin: AtomicU64::new(state.log_begin.0),
        state: Mutex::new(state),
        log_bytes: config.log_bytes,
        emulated_file: direct.as_ref().and_then(|it| it.file.clone()).filter(|_| is_emulated),
        pool_bytes_max: Arc::new(AtomicU64::new(u64::MAX)),
        write_back_failure: Mutex::default(),
    };
    if let Some(error) = damage {
        tracing::warn!(%error, "a damaged file is replaced; nothing is lost");
        disk.write_state(&log, disk.state())?;
    }
    match (disk.state().form, &direct) {
        (Form::Logged, Some(_)) => host.wait(disk.convert_to_mapped(&log, &patches, end))?,
        (Form::Mapped, None) => disk.convert_to_logged(&log, end)?,
        _ => {}
    }
    let journal = Journal::new(DurableCore::new(log, lock), end);
    let state = disk.state();
    let is_formatted = state.stored_bytes > 0;
    let Some(direct) = direct else {
        let file = PageFile::open(fs, &disk.directory, Form::Logged, OpenMode::OpenOrCreate)?;
        return Ok(Opened {
            pool: paged_pool(file, state, patches, vital, Medium::Logged, config.capacity_bytes)?
                .with_growth_check(disk.growth_check())
                .with_journal(journal),
            expected: Expected { is_formatted, file_bytes: None },
            disk: Some(disk),
            backend: "file",
            strongest: Durability::Synced,
        });
    };
    let file_bytes = direct.file.as_ref().map(|file| file.len()).transpose()?;
    Ok(Opened {
        pool: Pool::new(PmemRegion::new(direct.pmem), Medium::Direct, &direct.name)
            .with_journal(journal),
        expected: Expected { is_formatted, file_bytes },
        disk: Some(disk),
        backend: direct.backend,
        strongest: if is_emulated { Durability::Os } else { Durability::Synced },
    })
}

fn read_or_create_state(fs: &dyn Fs, directory: &str, is_external: bool) -> Result<Metadata> {
    let Some(metadata) = Metadata::read(fs, directory)? else {
        let state = State::new(if is_external { Form::External } else { Form::Logged });
        return state.write(fs, directory).map(|()| Metadata::new(state));
    };
    let message = match (metadata.state.form == Form::External, is_external) {
        (true, false) => "the pool of this store is on a device: name it with device=",
        (false, true) => {
            "the pool of this store is in its directory: convert it to move it to a device"
        }
        _ => return Ok(metadata),
    };
    Err(Error::invalid("dash.open", message).with_file(directory))
}

/// Maps the pool as the backend asks. `None` for the backend `file`.
fn map(fs: &dyn Fs, directory: &str, config: &PoolConfig) -> Result<Option<Direct>> {
    let (access, backend) = match config.backend {
        Backend::File => return Ok(None),
        Backend::Emulated => (DirectAccess::Emulated, "emulated"),
        Backend::Auto | Backend::Dax => (DirectAccess::Dax, "dax"),
    };
    let file = match &config.device {
        Some(device) => fs.open(device, OpenMode::ReadWrite)?,
        None => fs.open(&join(directory, POOL_FILE), OpenMode::OpenOrCreate)?,
    };
    let name = file.path().to_owned();
    let bytes = config.capacity_bytes.max(file.len()?).min(CAPACITY_BYTES_MAX);
    match file.map_persistent(bytes, access)? {
        Some(pmem) => {
            Ok(Some(Direct { pmem, name, backend, file: config.device.is_none().then_some(file) }))
        }
        None if config.backend == Backend::Auto && config.device.is_none() => {
            tracing::info!(
                directory,
                "the directory is on no DAX mount; dash uses the backend file"
            );
            Ok(None)
        }
        None if access == DirectAccess::Dax => {
            let message =
                "this is no persistent memory: the system refuses a DAX mapping (MAP_SYNC)";
            Err(Error::unsupported("dash.open", message).with_file(&name))
        }
        None => Err(Error::unsupported("dash.open", "the file cannot be mapped").with_file(&name)),
    }
}

/// Returns the log, its patches if the pool needs them, and the end of its last record.
fn open_log(
    host: &Host,
    directory: &str,
    config: &PoolConfig,
    state: &State,
) -> Result<(Arc<Log>, Patches, LogPosition)> {
    let log_config = LogConfig {
        segment_bytes: (config.log_bytes / LOG_SEGMENTS).min(LogConfig::default().segment_bytes),
        max_record_bytes: 1 << 30,
        // A recycled segment would keep old values.
        recycle_segments: if config.zeroize { 0 } else { LOG_SEGMENTS as usize },
        ..LogConfig::default()
    };
    let mut collector = PatchCollector::new(CAPACITY_BYTES_MAX);
    let mut end = state.log_begin;
    let directory = join(directory, LOG_DIRECTORY);
    check_log_is_there(&*host.fs, &directory, state)?;
    let log = Log::open(host, &directory, log_config, state.log_begin, &mut |place, record| {
        end = place.end;
        if state.form == Form::Logged { collector.add(place.end, record) } else { Ok(()) }
    })?;
    check_announced(state, end, &directory)?;
    Ok((log, collector.finish(), end))
}

/// Without its log a store would seem sound, as it was at its last write-back.
fn check_log_is_there(fs: &dyn Fs, directory: &str, state: &State) -> Result<()> {
    if state.form != Form::Logged || !state.has_log {
        return Ok(());
    }
    let is_segment = |entry: &DirEntry| entry.name.ends_with(".log");
    if fs.exists(directory)? && fs.list(directory)?.iter().any(is_segment) {
        return Ok(());
    }
    Err(Error::corruption("dash.open", "the log is missing", directory, state.log_begin.0))
}

/// A write-back begins only after its records are synced.
fn check_announced(state: &State, end: LogPosition, log_directory: &str) -> Result<()> {
    match end < state.announced.end {
        true => {
            Err(Error::corruption("dash.open", "synced records are missing", log_directory, end.0))
        }
        false => Ok(()),
    }
}

/// A pool in memory that loads its pages from a file.
pub(crate) fn paged_pool(
    file: PageFile,
    state: State,
    patches: Patches,
    vital: VitalPages,
    medium: Medium,
    capacity_bytes: u64,
) -> Result<Pool> {
    file.check_len(state.stored_bytes)?;
    let name = file.path().to_owned();
    let capacity_bytes =
        capacity_bytes.max(file.len_bytes()?).max(state.stored_bytes).max(patches.end());
    let capacity_bytes = capacity_bytes.next_multiple_of(BLOCK_BYTES).min(CAPACITY_BYTES_MAX);
    let region = PmemRegion::new(Arc::new(EmulatedPmem::reserved(capacity_bytes)?));
    region.grow(state.stored_bytes.max(patches.end()))?;
    Ok(Pool::new(region, medium, &name).with_pages(Pages::new(file, state, patches, vital)))
}

/// Opens a store of any form without changing a file. What the engine changes stays in memory. The
/// caller keeps writers away. Blocks.
pub(crate) fn open_to_read(host: &Host, directory: &str, capacity_bytes: u64) -> Result<Opened> {
    let fs = &*host.fs;
    let no_store = || {
        Error::new(ErrorKind::NotFound, "dash.open", "there is no pool here").with_file(directory)
    };
    let Metadata { mut state, vital, .. } = Metadata::read(fs, directory)?.ok_or_else(no_store)?;
    if state.form == Form::External {
        let message = "a pool on a device opens only for writing; read a checkpoint of it";
        return Err(Error::unsupported("dash.open", message).with_file(directory));
    }
    let file = PageFile::open(fs, directory, state.form, OpenMode::Read).map_err(|error| {
        match error.file().filter(|_| error.kind() == ErrorKind::NotFound && state.stored_bytes > 0)
        {
            Some(path) => Error::corruption("dash.open", "the file is missing", path, 0),
            None => error,
        }
    })?;
    let mut expected = Expected { is_formatted: state.stored_bytes > 0, file_bytes: None };
    let mut patches = Patches::default();
    if state.form == Form::Mapped {
        state.stored_bytes = file.len_bytes()? / PAGE_BYTES * PAGE_BYTES;
        expected.file_bytes = Some(state.stored_bytes);
    } else {
        patches = read_closed_log(host, &join(directory, LOG_DIRECTORY), &state)?;
    }
    let pool = paged_pool(file, state, patches, vital, Medium::Volatile, capacity_bytes)?;
    Ok(Opened { pool, expected, disk: None, backend: "file", strongest: Durability::Synced })
}

fn read_closed_log(host: &Host, directory: &str, state: &State) -> Result<Patches> {
    let begin = state.log_begin;
    let mut collector = PatchCollector::new(CAPACITY_BYTES_MAX);
    let mut end = begin;
    check_log_is_there(&*host.fs, directory, state)?;
    if host.fs.exists(directory)? {
        let check = Log::check(host, directory, begin, &mut |place, record| {
            end = end.max(place.end);
            if place.start >= begin { collector.add(place.end, record) } else { Ok(()) }
        })?;
        check.damage.into_iter().next().map_or(Ok(()), Err)?;
        if check.first > begin {
            return Err(Error::corruption(
                "dash.open",
                "the first records are missing",
                directory,
                begin.0,
            ));
        }
    }
    check_announced(state, end, directory)?;
    Ok(collector.finish())
}

impl Disk {
    /// Applies the log to the file, and removes the checksums.
    async fn convert_to_mapped(
        &self,
        log: &Log,
        patches: &Patches,
        end: LogPosition,
    ) -> Result<()> {
        let file =
            PageFile::open(&*self.fs, &self.directory, Form::Logged, OpenMode::OpenOrCreate)?;
        file.check_len(self.state().stored_bytes)?;
        if end > self.state().log_begin {
            log.sync(Durability::Synced).await?;
            let pool_bytes = self.state().stored_bytes.max(patches.end());
            let backlog = Backlog { patches, end, pool_bytes };
            if let Some(page) = self.write_pages(log, &file, backlog, |_| false).await?.first() {
                return Err(file.damaged(*page));
            }
        }
        // This is the last time that damage can be found by a checksum.
        let state = self.state();
        let mut pool_bytes = 0;
        for pages in runs_of(0..state.stored_bytes / PAGE_BYTES) {
            let run = file.read_patched(pages.clone(), &state, &Patches::default())?;
            if let Some(page) = run.damaged.keys().next() {
                return Err(file.damaged(*page));
            }
            if let (0, Some(word)) =
                (pages.start, run.bytes()[header::LEN_BYTES as usize..].first_chunk())
            {
                pool_bytes = u64::from_le_bytes(*word).min(CAPACITY_BYTES_MAX);
            }
        }
        // A store to a page without space would end the process.
        file.allocate(0..pool_bytes)?;
        file.sync()?;
        self.fs.sync_dir(&self.directory)?;
        self.save_state(log, State { form: Form::Mapped, ..state })?;
        self.update_copy(log)?;
        self.fs.remove_file(&join(&self.directory, CHECKSUMS_FILE))
    }

    /// Computes the checksums of all pages.
    fn convert_to_logged(&self, log: &Log, end: LogPosition) -> Result<()> {
        let open = |form| PageFile::open(&*self.fs, &self.directory, form, OpenMode::OpenOrCreate);
        let unchecked = open(Form::Mapped)?;
        let file = open(Form::Logged)?;
        let stored_bytes = file.len_bytes()? / PAGE_BYTES * PAGE_BYTES;
        if stored_bytes < self.state().stored_bytes.min(PAGE_BYTES) {
            return Err(Error::corruption("dash.open", "the file is cut off", file.path(), 0));
        }
        for pages in runs_of(0..stored_bytes / PAGE_BYTES) {
            file.write_checksums(&unchecked.read_now(pages, stored_bytes)?)?;
        }
        file.sync()?;
        self.fs.sync_dir(&self.directory)?;
        // A pool whose formatting has not ended holds nothing.
        let stored_bytes = if self.state().stored_bytes == 0 { 0 } else { stored_bytes };
        self.save_state(log, State { log_begin: end, stored_bytes, ..State::new(Form::Logged) })
    }
}
