//! [`Merge`]: writes the next file of the cold index, while operations go on.
//!
//! ```text
//! 1. Operations pause. The tail page is closed, and the counts of keys are noted.
//! 2. The keys of the pages that the older file lacks are sorted.
//! 3. They are merged with the older file's keys. Of each key only the newest record stays, and
//!    none if that is a tombstone. The others are sorted by address.
//! 4. These are merged with the older file's dead records.
//! 5. The file is synced.
//! ```
//! The result is the exact state at step 1, so it also corrects the counts.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use ferrokit_engine::{Error, ErrorKind, Op, Result};

use super::lacks_space;
use crate::address::LogicalAddress;
use crate::disk::cold_index_file::{ColdIndexFacts, ColdIndexFile, IndexedKey, KEY_BYTES};
use crate::disk::damaged::DamagedRecord;
use crate::disk::image::read_record;
use crate::disk::key_filter::KeyFilter;
use crate::disk::runs::{BLOCK_BYTES, BlockFile, Fences, Run, RunWriter};
use crate::disk::sorter::{SortedItems, Sorter};
use crate::interrupt::Attempt;
use crate::keyspaces::{Guessed, PhysicalKeyspace, owner_of};
use crate::store::Store;
use crate::store::cold::index::Generation;
use crate::store::tiers::Tiers;
use crate::store::upkeep::page_reader::PageReader;

/// A sorter gets one part in so many of the memory. More than the maximum would take too long to
/// sort while writers wait for the job.
const SORTER_MEMORY_PARTS: u64 = 32;
const SORTER_BYTES_MAX: u64 = 8 << 20;
/// A page that the object tier has failed to deliver is asked for again after this time.
const READ_RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The keys of a physical keyspace that existed at step 1.
pub(super) struct Tally {
    pub(super) physical: u64,
    /// Its count then, if that rested on a guess.
    guessed: Option<i64>,
    counted: i64,
}

impl Tally {
    /// What the guesses had taken from the count.
    pub(super) fn correction(&self) -> Option<i64> {
        self.guessed.map(|guessed| self.counted - guessed)
    }
}

/// What a part of a merge has led to.
pub(super) enum Merged {
    Going(Box<Merge>),
    /// It waits for a device, or for the object tier.
    Waiting(Box<Merge>),
    Finished(Box<ColdIndexFile>, Vec<Tally>),
}

/// A merge that is under way.
pub(super) struct Merge {
    plan: Plan,
    phase: Phase,
}

/// What all phases share.
struct Plan {
    facts: ColdIndexFacts,
    /// The log's `begin` at step 1.
    begin: LogicalAddress,
    older: Option<Arc<Generation>>,
    /// By physical keyspace.
    tallies: Vec<Tally>,
}

/// What a merge does next.
enum Phase {
    ReadPages(PagePass),
    WriteKeys(KeyPass),
    WriteDeadRecords(DeadPass),
    Sync(ColdIndexFile, Op<'static, ()>),
}

struct PagePass {
    next_page: u64,
    reader: PageReader,
    /// The last failure of the object tier, and when to read again.
    failure: Option<(Error, Duration)>,
    keys: Sorter<3>,
}

struct KeyPass {
    file: BlockFile,
    keys: SortedItems<3>,
    /// The newest record so far of the key that is being merged.
    newest: Option<IndexedKey>,
    writer: RunWriter<3>,
    filter: KeyFilter,
    dead_records: Sorter<2>,
}

struct DeadPass {
    file: BlockFile,
    keys: (Run<3>, Fences),
    filter: KeyFilter,
    dead_records: SortedItems<2>,
    writer: RunWriter<2>,
}

/// The memory that a merge of so many keys takes: two sorters, and the new filter and fences.
pub(super) fn memory_bytes(tiers: &Tiers, keys: u64) -> u64 {
    let filter_bytes = KeyFilter::bytes_for(keys, tiers.config.filter_bytes_max());
    let fence_bytes = keys * KEY_BYTES / BLOCK_BYTES * 8;
    2 * sorter_bytes(tiers) + filter_bytes + fence_bytes
}

fn sorter_bytes(tiers: &Tiers) -> u64 {
    SORTER_BYTES_MAX.min(tiers.config.memory_bytes / SORTER_MEMORY_PARTS)
}

fn new_sorter<const N: usize>(tiers: &Tiers) -> Sorter<N> {
    Sorter::new(&tiers.host.fs, &tiers.config.directory, sorter_bytes(tiers))
}

/// The items that take about as long to merge as a page takes to read.
fn items_per_part(tiers: &Tiers) -> u64 {
    tiers.config.page_bytes / KEY_BYTES
}

impl Merge {
    /// Step 1. Without `older`, all pages are read. Returns `None` if no frame is free.
    ///
    /// # Errors
    /// `Busy` if an operation does not end.
    pub(super) fn begin(
        store: &Store,
        tiers: &Tiers,
        number: u64,
        older: Option<Arc<Generation>>,
    ) -> Result<Option<Box<Self>>> {
        let tally = |physical: &PhysicalKeyspace| {
            let guessed = physical.begin_recount();
            store.guesses.forget(physical, Guessed::Never);
            Tally { physical: physical.id(), guessed, counted: 0 }
        };
        let close = || -> Attempt<_> {
            // A flush waits for this epoch, and so for the page's end marker.
            let guard = store.epochs.enter();
            let end_page = store.log.close_tail()?;
            store.log.set_read_only(end_page);
            Ok((end_page, Vec::from_iter(store.keyspaces.load_paused(&guard).written().map(tally))))
        };
        let Ok((end_page, mut tallies)) = store.while_paused("merge", close)? else {
            return Ok(None);
        };
        tallies.sort_unstable_by_key(|tally| tally.physical);
        let next_page = older.as_ref().map_or(0, |older| older.file.facts.end_page);
        let facts = ColdIndexFacts { number, end_page, ..ColdIndexFacts::default() };
        let plan = Plan { facts, begin: store.log.begin(), older, tallies };
        let reader = PageReader::default();
        let pass = PagePass { next_page, reader, failure: None, keys: new_sorter(tiers) };
        Ok(Some(Box::new(Self { plan, phase: Phase::ReadPages(pass) })))
    }

    /// The first page that compaction must leave to this merge.
    pub(super) fn next_page(&self) -> Option<u64> {
        match &self.phase {
            Phase::ReadPages(pass) => Some(pass.next_page),
            _ => None,
        }
    }

    /// Reads one page, or does as much other work.
    ///
    /// # Errors
    /// `Corruption`, `Io`, `OutOfSpace`; the caller removes the file.
    pub(super) fn step(mut self: Box<Self>, store: &Store, tiers: &Tiers) -> Result<Merged> {
        let plan = &mut self.plan;
        self.phase = match self.phase {
            Phase::ReadPages(pass) => pass.step(store, tiers, plan)?,
            Phase::WriteKeys(pass) => pass.step(tiers, plan)?,
            Phase::WriteDeadRecords(pass) => pass.step(tiers, plan)?,
            Phase::Sync(file, mut sync) => {
                let waker = tiers.job.waker();
                if Pin::new(&mut sync).poll(&mut Context::from_waker(&waker))?.is_ready() {
                    return Ok(Merged::Finished(Box::new(file), self.plan.tallies));
                }
                self.phase = Phase::Sync(file, sync);
                return Ok(Merged::Waiting(self));
            }
        };
        Ok(match &self.phase {
            Phase::ReadPages(pass) if pass.reader.is_pending() || pass.failure.is_some() => {
                Merged::Waiting(self)
            }
            _ => Merged::Going(self),
        })
    }

    /// Takes all steps on the calling thread. Blocks.
    ///
    /// # Errors
    /// As [`step`](Self::step), the first failure of the object tier, and `OutOfSpace` if less than a
    /// segment of the device is left. Another store may be writing to it.
    pub(super) fn run(
        mut self: Box<Self>,
        store: &Store,
        tiers: &Tiers,
    ) -> Result<(Box<ColdIndexFile>, Vec<Tally>)> {
        loop {
            let free_bytes = tiers.host.fs.free_bytes(&tiers.config.directory);
            if free_bytes.is_some_and(|bytes| bytes < tiers.segments.pages_bytes()) {
                return Err(lacks_space());
            }
            self = match self.step(store, tiers)? {
                Merged::Going(merge) => merge,
                Merged::Waiting(mut merge) => merge.wait().map(|()| merge)?,
                Merged::Finished(file, tallies) => return Ok((file, tallies)),
            };
        }
    }

    /// Blocks until the next step can go on.
    fn wait(&mut self) -> Result<()> {
        match &mut self.phase {
            Phase::ReadPages(PagePass { failure: Some((error, _)), .. }) => {
                return Err(error.clone());
            }
            Phase::ReadPages(pass) => pass.reader.wait(),
            Phase::Sync(_, sync) => std::mem::replace(sync, Op::ok(())).wait()?,
            Phase::WriteKeys(_) | Phase::WriteDeadRecords(_) => {}
        }
        Ok(())
    }
}

impl Plan {
    /// Returns the tally of a record's keyspace, or `None` if that was cleared.
    fn tally_of(&mut self, physical: u64) -> Option<&mut Tally> {
        let owner = owner_of(physical).unwrap_or(physical);
        let at = self.tallies.binary_search_by_key(&owner, |tally| tally.physical).ok()?;
        Some(&mut self.tallies[at])
    }
}

impl PagePass {
    /// A part of step 2.
    fn step(mut self, store: &Store, tiers: &Tiers, plan: &Plan) -> Result<Phase> {
        // Pages that were dropped since step 1 had only records of cleared keyspaces.
        self.next_page = self.next_page.max(store.log.begin_page());
        if self.next_page >= plan.facts.end_page {
            return self.finish(tiers, plan).map(Phase::WriteKeys);
        }
        let now = store.clock.monotonic();
        self.failure.take_if(|(_, retry_at)| *retry_at <= now);
        if self.failure.is_some() {
            return Ok(Phase::ReadPages(self));
        }
        let page = self.next_page;
        store.flush_before(tiers, page + 1)?;
        match self.reader.poll(tiers, page) {
            Poll::Pending => {}
            Poll::Ready(Err(error))
                if error.kind() == ErrorKind::Io && tiers.segments.is_in_objects(page) =>
            {
                tracing::warn!(%error, "a merge of the cold index waits for the object tier");
                self.failure = Some((error, now + READ_RETRY_PAUSE));
            }
            Poll::Ready(bytes) => {
                self.add_page(store, tiers, &bytes?)?;
                self.next_page += 1;
            }
        }
        Ok(Phase::ReadPages(self))
    }

    fn add_page(&mut self, store: &Store, tiers: &Tiers, bytes: &[u8]) -> Result<()> {
        let mut at = 0;
        while at < bytes.len() {
            let address = store.log.page_start(self.next_page).plus_words(at as u64 / 8);
            let (header, key, size_bytes) = match read_record(&bytes[at..], address) {
                Some(it) => (it.header, store.name(it.physical, it.key).indexed(), it.size_bytes),
                None => {
                    let error = tiers.damaged(address);
                    tiers.segments.damage.note(&error);
                    // Without this record's key, the index might lead to its older value.
                    let examined = DamagedRecord::of(&bytes[at..], address);
                    let it = examined.filter(DamagedRecord::is_proven).ok_or(error)?;
                    (it.header, store.name(it.physical, &it.key).indexed(), it.size_bytes)
                }
            };
            if !header.is_removed() {
                self.keys.push(key.with_record(address, header.is_tombstone()).0)?;
            }
            at += size_bytes;
        }
        Ok(())
    }

    fn finish(self, tiers: &Tiers, plan: &Plan) -> Result<KeyPass> {
        let older = plan.older.as_ref().map(|older| &older.file.keys);
        let keys_max = self.keys.items() + older.map_or(0, Run::items);
        let filter = KeyFilter::new(keys_max, tiers.config.filter_bytes_max());
        let keys = self.keys.finish(older)?;
        let engine = tiers.segments.layout().engine;
        let file =
            ColdIndexFile::create(&*tiers.host.fs, &tiers.config.directory, &plan.facts, engine)?;
        let writer = RunWriter::new(file.clone(), 0);
        Ok(KeyPass { file, keys, newest: None, writer, filter, dead_records: new_sorter(tiers) })
    }
}

impl KeyPass {
    /// A part of step 3.
    fn step(mut self, tiers: &Tiers, plan: &mut Plan) -> Result<Phase> {
        for _ in 0..items_per_part(tiers) {
            let Some(key) = self.keys.next()?.map(IndexedKey) else {
                return self.finish(plan).map(Phase::WriteDeadRecords);
            };
            if key.address() < plan.begin {
                continue;
            }
            match self.newest.replace(key) {
                Some(last) if !last.is_same_key(key) => self.write(last, plan)?,
                Some(older) if !older.is_tombstone() => {
                    self.dead_records.push([older.address().get(), key.address().get()])?;
                }
                _ => {}
            }
        }
        Ok(Phase::WriteKeys(self))
    }

    /// Writes a key with its newest record, if it is present.
    fn write(&mut self, key: IndexedKey, plan: &mut Plan) -> Result<()> {
        let Some(tally) = plan.tally_of(key.physical()).filter(|_| !key.is_tombstone()) else {
            return Ok(());
        };
        tally.counted += i64::from(owner_of(key.physical()).is_none());
        self.filter.insert(key);
        self.writer.push(key.0)
    }

    fn finish(mut self, plan: &mut Plan) -> Result<DeadPass> {
        self.newest.take().map_or(Ok(()), |last| self.write(last, plan))?;
        let keys = self.writer.finish()?;
        let older = plan.older.as_ref().map(|older| &older.file.dead_records);
        let dead_records = self.dead_records.finish(older)?;
        let writer = RunWriter::new(self.file.clone(), keys.0.end_block());
        Ok(DeadPass { file: self.file, keys, filter: self.filter, dead_records, writer })
    }
}

impl DeadPass {
    /// A part of step 4. After the last part, step 5 begins.
    fn step(mut self, tiers: &Tiers, plan: &Plan) -> Result<Phase> {
        for _ in 0..items_per_part(tiers) {
            let Some(dead @ [address, _]) = self.dead_records.next()? else {
                let dead_records = self.writer.finish()?;
                let index = ColdIndexFile::finish(
                    self.file.clone(),
                    plan.facts,
                    self.keys,
                    dead_records,
                    self.filter,
                )?;
                return Ok(Phase::Sync(index, self.file.file.sync_all()));
            };
            if address >= plan.begin.get() {
                self.writer.push(dead)?;
            }
        }
        Ok(Phase::WriteDeadRecords(self))
    }
}
