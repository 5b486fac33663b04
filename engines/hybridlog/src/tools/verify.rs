//! [`verify`]: checks the checkpoint, the index, the pages and the journal of a closed store for
//! damage.

use std::fmt;

use ferrokit_engine::damage::add_place;
use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::lost::as_damage;
use ferrokit_storage::{Host, Log, LogPosition};

use super::exchange;
use super::reading::{Beginning, Found, Pages};
use crate::address::LogicalAddress;
use crate::config::HybridLogConfig;
use crate::disk::checkpoint_file::{IndexShape, index_name};
use crate::disk::cold_index_file::ColdIndexFile;
use crate::disk::image::{Part, parts};
use crate::disk::partitions_file;
use crate::index::table::Table;
use crate::journal;
use crate::store::durability::recovery::{LOG_DIRECTORY, max_log_record_bytes};
use crate::store::operations::long::lost::loss_of;

/// What [`verify`] found.
#[derive(Debug, Clone, Default)]
pub struct Verified {
    /// Pages of records that the current checkpoint lists.
    pub pages: u64,
    /// Records in them that can be read.
    pub records: u64,
    /// Records of the journal that can be read.
    pub log_records: u64,
    /// The damage found, with file and offset. Empty for a sound store.
    pub damage: Vec<Error>,
}

impl fmt::Display for Verified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for error in &self.damage {
            writeln!(f, "{error}")?;
        }
        write!(
            f,
            "{} pages with {} records, {} log records: {}",
            self.pages,
            self.records,
            self.log_records,
            match self.damage.len() {
                0 => "sound".to_owned(),
                count => format!("{count} damaged places"),
            }
        )
    }
}

/// Reads all of the store in the configured directory: the checkpoint, the indexes, every record of
/// every page, also those in the object tier, and the log. Changes nothing. Blocks.
///
/// # Errors
/// `Locked` if the store is open, `NotFound` if there is none, `VersionTooNew`, `InvalidArgument`
/// if its object tier is not named, `Io` of the directory itself.
pub fn verify(host: &Host, config: &HybridLogConfig) -> Result<Verified> {
    let config = &config.clone().with_absolute_paths(&*host.fs)?;
    let _lock = host.fs.lock_dir(&config.directory)?;
    exchange::refuse_half_done(&*host.fs, &config.directory)?;
    examine(host, config)
}

/// As [`verify`], of a directory that the caller has locked.
pub(super) fn examine(host: &Host, config: &HybridLogConfig) -> Result<Verified> {
    let directory = config.directory.as_str();
    let mut verified = Verified::default();
    let found = Found::of(host, directory, &mut verified.damage)?;
    let log = join(directory, LOG_DIRECTORY);
    let has_log = host.fs.exists(&log)?
        && host.fs.list(&log)?.iter().any(|entry| entry.name.ends_with(".log"));
    if found.beginning.is_none() && !found.lacks_checkpoint && !has_log {
        let message = "there is no store in the directory";
        let nothing = Error::new(ErrorKind::NotFound, "hybridlog.verify", message);
        return Err(nothing.with_file(directory));
    }
    let mut from = LogPosition(0);
    let mut needs_log = false;
    if let Some(mut beginning) = found.beginning {
        from = beginning.facts.replay_from;
        needs_log = !beginning.facts.has_records;
        verified.index(host, directory, &beginning)?;
        verified.pages(host, config, &beginning)?;
        verified.backup(&mut beginning)?;
    }
    // A backup has no such file, and after a crash it may be older than the checkpoint.
    if host.fs.exists(&join(directory, partitions_file::NAME))? {
        as_damage(partitions_file::read(&*host.fs, directory), &mut verified.damage)?;
    }
    if has_log {
        verified.log(host, &log, from)?;
    } else if needs_log {
        let what = "the log is missing";
        verified.damage.push(Error::corruption("hybridlog.verify", what, &log, 0));
    }
    Ok(verified)
}

impl Verified {
    fn index(&mut self, host: &Host, directory: &str, beginning: &Beginning) -> Result<()> {
        let facts = &beginning.facts;
        let read = || {
            let (shape, mut words) =
                IndexShape::open(&*host.fs, directory, facts.index, facts.layout.engine)?;
            let path = join(directory, &index_name(facts.index));
            let log2 = (facts.layout.page_bytes / 8).trailing_zeros();
            let end = LogicalAddress::new(facts.end_page, 0, log2);
            let damaged = |what| Error::corruption("hybridlog.verify", what, &path, 0);
            let primaries = shape.primaries;
            let overflow = shape.overflow_used;
            Table::of_image(primaries, overflow, 0, end, || words.word(), damaged).map(drop)
        };
        as_damage(read(), &mut self.damage)?;
        let Some(cold_index) = facts.cold_index else { return Ok(()) };
        let file =
            ColdIndexFile::open(&*host.fs, directory, cold_index, facts.layout.engine, u64::MAX);
        as_damage(file.and_then(|file| file.verify()), &mut self.damage).map(drop)
    }

    fn pages(&mut self, host: &Host, config: &HybridLogConfig, from: &Beginning) -> Result<()> {
        let mut pages = Pages::of(host, config, &from.facts, &mut self.damage)?;
        for page in pages.numbers() {
            let Some(bytes) = pages.read(page, &mut self.damage)? else { continue };
            pages.check(page, &bytes, &mut self.damage);
            self.pages += 1;
            for part in parts(&bytes, pages.start_of(page)) {
                let Part::Record(_, record) = part else { continue };
                self.records += 1;
                if record.header.is_long()
                    && let Some(loss) = loss_of(record.value)
                {
                    add_place(&mut self.damage, loss);
                }
            }
        }
        Ok(())
    }

    /// Checks the journal records embedded in a backup.
    fn backup(&mut self, beginning: &mut Beginning) -> Result<()> {
        let mut bytes = Vec::new();
        loop {
            let next = beginning.records.next(max_log_record_bytes(), &mut bytes);
            if as_damage(next, &mut self.damage)? != Some(true) {
                return Ok(());
            }
            let record =
                journal::decode(beginning.facts.replay_from, &bytes, &mut Vec::new()).map(drop);
            as_damage(record, &mut self.damage)?;
            self.log_records += 1;
        }
    }

    fn log(&mut self, host: &Host, directory: &str, from: LogPosition) -> Result<()> {
        let damage = &mut self.damage;
        let check = Log::check(host, directory, from, &mut |at, bytes| {
            as_damage(journal::decode(at.start, bytes, &mut Vec::new()).map(drop), damage).map(drop)
        })?;
        self.log_records += check.records;
        self.damage.extend(check.damage);
        Ok(())
    }
}
