//! Cold reads: reading records that are not in memory.
//!
//! This module serves an operation's cold requests (see [`answers`]). It follows each chain record
//! by record, and tries the read cache before the segments. A key that its chain lacks is looked up
//! in the [cold index](index). The first reads of all requests run concurrently.
//! For a single request, a thread that may block reads synchronously.

pub(crate) mod answers;
pub(crate) mod damage;
pub(crate) mod index;
mod indexed_reads;
pub(crate) mod read_lengths;

use ferrokit_engine::{Error, Op, Result, may_block};

use self::answers::{ChainRecord, ColdAnswers, ColdRequest, ColdValue, KeyRequest};
use self::index::{Bounds, Generation};
use self::read_lengths::READ_BYTES_MIN;
use crate::address::LogicalAddress;
use crate::disk::damaged::DamagedRecord;
use crate::disk::image::{self, StoredRecord};
use crate::disk::runs::ReadMode;
use crate::epoch::Guard;
use crate::keyspaces::owner_of;
use crate::log::record::Copied;
use crate::primitive::Ordering;
use crate::store::operations::chain::Cold;
use crate::store::operations::long::PIECE_BYTES;
use crate::store::tiers::Tiers;
use crate::store::{Name, Store};

/// More pieces than these at a time are not cached: a whole long value would displace too much.
const CACHED_PIECES_MAX: usize = 3;
/// The most concurrent record reads of one operation.
const READS_AT_A_TIME: usize = 1024;
/// Reads bypass the system's cache if that holds less than one part in so many of the pages on disk.
/// They count at their plain size, so up to twice that share of compressed pages may fit.
const CACHED_PARTS: u64 = 4;

/// A record's bytes, or the sign that the log was truncated beyond it meanwhile.
enum Fetched {
    Record { bytes: Vec<u8>, is_cached: bool },
    Gone,
}

type Parsed<'b> = (StoredRecord<'b>, Option<&'b [u8]>);

/// A record read that has been started.
enum StartedRead {
    /// From the read cache.
    Here(Vec<u8>),
    /// Its first bytes are being read.
    Begun(Op<'static, Vec<u8>>),
    /// The log was truncated beyond the record.
    Gone,
}

impl Tiers {
    /// Begins to read the record at `address`.
    fn begin_read(&self, address: LogicalAddress, how: ReadMode) -> StartedRead {
        self.begin_read_of(address, READ_BYTES_MIN, how)
    }

    /// Begins to read the next record of a chain, unless the chain ends there.
    fn begin_read_within(
        &self,
        bounds: Bounds,
        address: LogicalAddress,
        how: ReadMode,
    ) -> StartedRead {
        if address >= bounds.hot_begin { self.begin_read(address, how) } else { StartedRead::Gone }
    }

    /// Begins to read the record at `address`, which probably belongs to a physical keyspace.
    fn begin_read_in(&self, physical: u64, address: LogicalAddress, how: ReadMode) -> StartedRead {
        let len = match owner_of(physical) {
            Some(_) => PIECE_BYTES + READ_BYTES_MIN,
            None => self.read_lengths.first_read(physical),
        };
        self.begin_read_of(address, len, how)
    }

    /// Begins to read the record at `address`, which probably has at most `len` bytes.
    fn begin_read_of(&self, address: LogicalAddress, len: usize, how: ReadMode) -> StartedRead {
        if let Some(cache) = &self.read_cache
            && let Some(bytes) = cache.get(address, |_, bytes| bytes.to_vec())
        {
            self.counters.read_cache_hits.0.fetch_add(1, Ordering::Relaxed);
            return StartedRead::Here(bytes);
        }
        let offset = address.offset(self.page_words_log2) as u64 * 8;
        let left = (1_u64 << self.page_words_log2) * 8 - offset;
        let len = left.min(len as u64) as usize;
        self.read_bytes(address, len, how).map_or(StartedRead::Gone, StartedRead::Begun)
    }

    /// The record at `address`, or at least `len` bytes of it.
    fn read_bytes(
        &self,
        address: LogicalAddress,
        len: usize,
        how: ReadMode,
    ) -> Option<Op<'static, Vec<u8>>> {
        let page = address.page(self.page_words_log2);
        let offset = address.offset(self.page_words_log2) as u64 * 8;
        self.segments.read_record(page, offset, len, how)
    }

    /// The bytes of the record at `address`.
    async fn finish_read(
        &self,
        address: LogicalAddress,
        started: StartedRead,
        how: ReadMode,
    ) -> Result<Fetched> {
        let first = match started {
            StartedRead::Gone => return Ok(Fetched::Gone),
            StartedRead::Here(bytes) => return Ok(Fetched::Record { bytes, is_cached: true }),
            StartedRead::Begun(first) => first,
        };
        let is_removed = || self.segments.is_removed(address.page(self.page_words_log2));
        let mut bytes = first.await?;
        if is_removed() {
            return Ok(Fetched::Gone);
        }
        let left = ((1 << self.page_words_log2) - address.offset(self.page_words_log2)) * 8;
        let wanted = image::checked_bytes(&bytes)
            .filter(|wanted| *wanted <= left)
            .ok_or_else(|| self.damaged(address))?;
        if wanted <= bytes.len() {
            bytes.truncate(wanted);
        } else {
            let Some(whole) = self.read_bytes(address, wanted, how) else {
                return Ok(Fetched::Gone);
            };
            bytes = whole.await?;
            if is_removed() {
                return Ok(Fetched::Gone);
            }
        }
        self.counters.cold_reads.fetch_add(1, Ordering::Relaxed);
        Ok(Fetched::Record { bytes, is_cached: false })
    }

    pub(super) fn damaged(&self, address: LogicalAddress) -> Error {
        let page = address.page(self.page_words_log2);
        let offset = address.offset(self.page_words_log2);
        self.segments.corruption(page, offset as u64 * 8, "a record does not match its checksum")
    }

    /// Returns the record that was fetched, and its bytes unless they are from the read cache.
    /// `None` if it is gone.
    fn parse<'b>(
        &self,
        address: LogicalAddress,
        fetched: &'b Result<Fetched>,
    ) -> Result<Option<Parsed<'b>>> {
        let Fetched::Record { bytes, is_cached } = fetched.as_ref().map_err(Error::clone)? else {
            return Ok(None);
        };
        let record = image::read_record(bytes, address).ok_or_else(|| self.damaged(address))?;
        Ok(Some((record, (!is_cached).then_some(&bytes[..]))))
    }

    /// Notes a record that has come from a device, and caches it.
    fn note_read(&self, address: LogicalAddress, physical: u64, bytes: &[u8], caches_pieces: bool) {
        if owner_of(physical).is_none() {
            self.read_lengths.note_record(physical, bytes.len());
        }
        if (caches_pieces || owner_of(physical).is_none())
            && self.paging.is_cacheable(address.page(self.page_words_log2))
            && self.read_cache.as_ref().is_some_and(|it| it.insert(address, bytes))
        {
            // The cache has grown, so the pages must give up memory.
            self.job.wake();
        }
    }
}

impl Store {
    /// Serves cold requests, and adds the results to `answers`. A request gets no answer if its
    /// page was dropped meanwhile; the next attempt searches again.
    ///
    /// # Errors
    /// `Corruption`, `Io`; for pieces to be written, those of a put.
    pub(crate) async fn serve_requests(
        &self,
        operation: &'static str,
        requests: Vec<ColdRequest>,
        answers: &mut ColdAnswers,
    ) -> Result<()> {
        // An attempt that stopped at a cold record may not have reached its long values.
        if requests.iter().any(|request| matches!(request, ColdRequest::Whole { .. })) {
            answers.forget_unused();
        }
        let mut records = Vec::with_capacity(requests.len());
        for request in requests {
            match request {
                ColdRequest::Key(_) | ColdRequest::Chain { .. } | ColdRequest::Positions(_) => {
                    records.push(request);
                }
                ColdRequest::Whole { physical, manifest } => {
                    self.read_long_value(physical, manifest, answers).await?
                }
                ColdRequest::Pieces { keyspace, key, value } => {
                    let written = self.write_pieces(operation, keyspace, &key, &value).await?;
                    answers.add_written(keyspace, key, (value, written));
                }
            }
        }
        self.read_records(records, answers).await
    }

    /// Serves the cold requests for keys, chains and positions.
    ///
    /// # Errors
    /// `Corruption`, `Io`.
    pub(crate) async fn read_records(
        &self,
        requests: Vec<ColdRequest>,
        answers: &mut ColdAnswers,
    ) -> Result<()> {
        let Some(tiers) = &self.tiers else { return Ok(()) };
        let how = if requests.len() == 1 && may_block() {
            ReadMode::Now
        } else {
            self.awaited_mode(tiers)
        };
        let mut requests = requests.into_iter();
        while requests.len() > 0 {
            // Start all first reads before waiting for any.
            let begun = requests.by_ref().take(READS_AT_A_TIME).map(|request| {
                let read = match &request {
                    ColdRequest::Key(key) if key.start != LogicalAddress::NULL => {
                        tiers.begin_read_in(key.physical, key.start, how)
                    }
                    ColdRequest::Chain { start, .. } => tiers.begin_read(*start, how),
                    _ => StartedRead::Gone,
                };
                (request, read)
            });
            self.finish_reads(tiers, begun.collect(), how, answers).await?;
        }
        Ok(())
    }

    /// Returns how to read records without blocking.
    fn awaited_mode(&self, tiers: &Tiers) -> ReadMode {
        let pages = self.log.head_page().saturating_sub(self.log.begin_page());
        let plain_bytes = pages * tiers.config.page_bytes;
        match tiers.page_cache_bytes {
            Some(cache_bytes) if plain_bytes / CACHED_PARTS > cache_bytes => ReadMode::Direct,
            _ => ReadMode::Await,
        }
    }

    async fn finish_reads(
        &self,
        tiers: &Tiers,
        begun: Vec<(ColdRequest, StartedRead)>,
        how: ReadMode,
        answers: &mut ColdAnswers,
    ) -> Result<()> {
        let caches_pieces = begun.len() <= CACHED_PIECES_MAX;
        let mut beyond_chains = Vec::new();
        for (request, first) in begun {
            let read = ChainRead { first, how, caches_pieces };
            match request {
                ColdRequest::Key(request) => {
                    beyond_chains.extend(self.read_key(tiers, request, read, answers).await?);
                }
                ColdRequest::Chain { start, bounds } => {
                    self.read_chain(tiers, start, bounds, read, answers).await?;
                }
                ColdRequest::Positions(request) => {
                    Box::pin(self.read_positions(tiers, request, answers)).await?;
                }
                // `serve_requests` handles these.
                ColdRequest::Whole { .. } | ColdRequest::Pieces { .. } => {}
            }
        }
        if beyond_chains.is_empty() {
            return Ok(());
        }
        Box::pin(self.read_indexed_keys(tiers, beyond_chains, how, caches_pieces, answers)).await
    }

    /// Looks for a key in the read cache, and appends its value to `out`. Never waits. Returns
    /// `None` if the cache cannot answer, `Some(None)` if the key is absent.
    pub(crate) fn read_cached(
        &self,
        cold: &Cold<'_>,
        name: &Name<'_>,
        guard: &Guard<'_>,
        out: &mut Vec<u8>,
    ) -> Option<Option<Copied>> {
        let mut address = cold.address;
        while address >= cold.bounds.hot_begin {
            match self.read_cached_record(address, name, out)? {
                Cached::OfKey(answer) => return Some(answer),
                Cached::Other { previous } => address = previous,
            }
        }
        let may_have_key = |it: &&Generation| it.file.filter.may_have(name.indexed());
        let generation = self.cold_index.load(guard).filter(|_| cold.bounds.needs_cold_index());
        let Some(generation) = generation.filter(may_have_key) else {
            // If `begin` has moved, compaction may have copied the record to the tail, unseen by
            // this search.
            return (self.log.begin() == cold.bounds.begin).then_some(None);
        };
        let hint = generation.hint(name.hash);
        match self.read_cached_record(hint.filter(|it| *it >= cold.bounds.begin)?, name, out)? {
            Cached::OfKey(answer) => Some(answer),
            Cached::Other { .. } => None,
        }
    }

    /// Returns `None` if the cache lacks the record, or if that is the key's and has expired: its
    /// removal needs a full cold answer.
    fn read_cached_record(
        &self,
        address: LogicalAddress,
        name: &Name<'_>,
        out: &mut Vec<u8>,
    ) -> Option<Cached> {
        let tiers = self.tiers.as_ref()?;
        let cached = tiers.read_cache.as_ref()?.get(address, |record, _| {
            let StoredRecord { header, physical, key, value, expire_at, .. } = *record;
            if physical != name.physical || key != name.key || header.is_removed() {
                return Some(Cached::Other { previous: header.previous() });
            }
            if header.is_tombstone() {
                return Some(Cached::OfKey(None));
            }
            (!self.is_expired(expire_at)).then(|| {
                out.extend_from_slice(value);
                let copied =
                    Copied { value_len: value.len(), expire_at, is_long: header.is_long() };
                Cached::OfKey(Some(copied))
            })
        })??;
        if matches!(cached, Cached::OfKey(_)) {
            tiers.counters.read_cache_hits.0.fetch_add(1, Ordering::Relaxed);
        }
        Some(cached)
    }

    /// Searches the cold part of a key's chain. Returns the request if the cold index has to answer.
    async fn read_key(
        &self,
        tiers: &Tiers,
        request: KeyRequest,
        read: ChainRead,
        answers: &mut ColdAnswers,
    ) -> Result<Option<KeyRequest>> {
        let ChainRead { first, how, caches_pieces } = read;
        let KeyRequest { start, bounds, physical, .. } = request;
        let mut address = start;
        let mut started = first;
        while address >= bounds.hot_begin {
            let fetched = tiers.finish_read(address, started, how).await;
            address = match tiers.parse(address, &fetched) {
                Ok(None) => return Ok(None),
                Ok(Some((record, read))) => {
                    if let Some(bytes) = read {
                        tiers.note_read(address, record.physical, bytes, caches_pieces);
                    }
                    let previous = record.header.previous();
                    if request.is_for(record.physical, record.key) && !record.header.is_removed() {
                        let link = if address == start { previous } else { start };
                        answers.add_key(request, address, ColdValue::of(&record), link);
                        return Ok(None);
                    }
                    previous
                }
                Err(error) => {
                    let is_named = |it: &DamagedRecord| request.is_for(it.physical, &it.key);
                    match Box::pin(tiers.examine(address, &error)).await? {
                        Some(it)
                            if it.is_proven() && (!is_named(&it) || it.header.is_removed()) =>
                        {
                            it.header.previous()
                        }
                        record => {
                            let was_empty = record.as_ref().is_some_and(DamagedRecord::was_empty);
                            let value = ColdValue::lost(physical, &error).filter(|_| !was_empty);
                            if !record.as_ref().is_some_and(is_named) {
                                answers.add_cut(start, error);
                            }
                            answers.add_key(request, address, value, start);
                            return Ok(None);
                        }
                    }
                }
            };
            started = tiers.begin_read_within(bounds, address, how);
        }
        if bounds.needs_cold_index() {
            return Ok(Some(request));
        }
        self.answer_absent(request, answers);
        Ok(None)
    }

    /// Gives no answer if `begin` has moved: compaction may have copied the record to the tail,
    /// unseen by the search.
    fn answer_absent(&self, request: KeyRequest, answers: &mut ColdAnswers) {
        if self.log.begin() == request.bounds.begin {
            let link = request.start;
            answers.add_key(request, LogicalAddress::NULL, None, link);
        }
    }

    async fn read_chain(
        &self,
        tiers: &Tiers,
        start: LogicalAddress,
        bounds: Bounds,
        read: ChainRead,
        answers: &mut ColdAnswers,
    ) -> Result<()> {
        let ChainRead { first, how, .. } = read;
        let mut address = start;
        let mut started = first;
        let mut records = Vec::new();
        while address >= bounds.hot_begin {
            let fetched = tiers.finish_read(address, started, how).await;
            let (header, record) = match tiers.parse(address, &fetched) {
                Ok(None) => return Ok(()),
                Ok(Some((it, _))) => (it.header, ChainRecord::of(&it)),
                Err(error) => {
                    let examined = Box::pin(tiers.examine(address, &error)).await?;
                    let Some(it) = examined.filter(DamagedRecord::is_proven) else {
                        answers.add_cut(start, error);
                        break;
                    };
                    (it.header, ChainRecord::lost(it, &error))
                }
            };
            if !header.is_removed() {
                records.push(record);
            }
            address = header.previous();
            started = tiers.begin_read_within(bounds, address, how);
        }
        if self.log.begin() == bounds.begin {
            answers.add_chain(start, bounds, records);
        }
        Ok(())
    }
}

/// The reading of a chain's cold part, of which the first record is under way.
struct ChainRead {
    first: StartedRead,
    how: ReadMode,
    caches_pieces: bool,
}

/// A record in the read cache.
enum Cached {
    /// It has the key's value, or is its tombstone.
    OfKey(Option<Copied>),
    Other {
        previous: LogicalAddress,
    },
}
