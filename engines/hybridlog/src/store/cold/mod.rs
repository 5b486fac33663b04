//! Cold reads: reading records that are not in memory.
//!
//! This module serves an operation's cold requests (see [`answers`]). It follows each chain record
//! by record, and tries the read cache before the segments. The first reads of all requests run
//! concurrently. For a single request, a thread that may block reads synchronously.

pub(crate) mod answers;
pub(crate) mod damage;
pub(crate) mod read_lengths;

use ferrokit_engine::{Error, Op, Result, may_block};

use self::answers::{ChainRecord, ColdAnswers, ColdKey, ColdRequest, ColdValue};
use self::read_lengths::READ_BYTES_MIN;
use crate::address::LogicalAddress;
use crate::disk::damaged::DamagedRecord;
use crate::disk::image::{self, StoredRecord};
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

/// A record's bytes, or the sign that the log was truncated beyond it meanwhile.
enum Fetched {
    Record { bytes: Vec<u8>, is_cached: bool },
    Gone,
}

type Parsed<'b> = (StoredRecord<'b>, Option<&'b [u8]>);

/// How bytes come from a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReadMode {
    /// On the calling thread, which has nothing else to wait for.
    Now,
    /// Asynchronously, so that reads overlap.
    Await,
}

/// A record read that has been started.
enum StartedRead {
    /// From the read cache.
    Here(Vec<u8>),
    /// Its first `len` bytes are being read.
    Begun { len: usize, first: Op<'static, Vec<u8>> },
    /// The log was truncated beyond the record.
    Gone,
}

impl Tiers {
    /// Begins to read the record at `address`.
    fn begin_read(&self, address: LogicalAddress, how: ReadMode) -> StartedRead {
        self.begin_read_of(address, READ_BYTES_MIN, how)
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
        match self.read_bytes(address, len, how) {
            Some(first) => StartedRead::Begun { len, first },
            None => StartedRead::Gone,
        }
    }

    /// `len` bytes from `address` on.
    fn read_bytes(
        &self,
        address: LogicalAddress,
        len: usize,
        how: ReadMode,
    ) -> Option<Op<'static, Vec<u8>>> {
        let page = address.page(self.page_words_log2);
        let offset = address.offset(self.page_words_log2) as u64 * 8;
        match how {
            ReadMode::Now => self.segments.read_now(page, offset, len).map(Op::from),
            ReadMode::Await => self.segments.read(page, offset, len),
        }
    }

    /// The bytes of the record at `address`.
    async fn finish_read(
        &self,
        address: LogicalAddress,
        started: StartedRead,
        how: ReadMode,
    ) -> Result<Fetched> {
        let (len, first) = match started {
            StartedRead::Gone => return Ok(Fetched::Gone),
            StartedRead::Here(bytes) => return Ok(Fetched::Record { bytes, is_cached: true }),
            StartedRead::Begun { len, first } => (len, first),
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
        if wanted <= len {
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
                ColdRequest::Key { .. } | ColdRequest::Chain { .. } => records.push(request),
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

    /// Serves the cold requests for keys and chains.
    ///
    /// # Errors
    /// `Corruption`, `Io`.
    pub(crate) async fn read_records(
        &self,
        requests: Vec<ColdRequest>,
        answers: &mut ColdAnswers,
    ) -> Result<()> {
        let Some(tiers) = &self.tiers else { return Ok(()) };
        let how = if requests.len() == 1 && may_block() { ReadMode::Now } else { ReadMode::Await };
        let mut requests = requests.into_iter();
        while requests.len() > 0 {
            // Start all first reads before waiting for any.
            let begun = requests.by_ref().take(READS_AT_A_TIME).map(|request| {
                let read = match request {
                    ColdRequest::Key { start, physical, .. } if owner_of(physical).is_some() => {
                        tiers.begin_read_of(start, PIECE_BYTES + READ_BYTES_MIN, how)
                    }
                    ColdRequest::Key { start, physical, .. } => {
                        tiers.begin_read_of(start, tiers.read_lengths.first_read(physical), how)
                    }
                    ColdRequest::Chain { start, .. } => tiers.begin_read(start, how),
                    ColdRequest::Whole { .. } | ColdRequest::Pieces { .. } => StartedRead::Gone,
                };
                (request, read)
            });
            self.finish_reads(tiers, begun.collect(), how, answers).await?;
        }
        Ok(())
    }

    async fn finish_reads(
        &self,
        tiers: &Tiers,
        begun: Vec<(ColdRequest, StartedRead)>,
        how: ReadMode,
        answers: &mut ColdAnswers,
    ) -> Result<()> {
        let caches_pieces = begun.len() <= CACHED_PIECES_MAX;
        for (request, first) in begun {
            match request {
                ColdRequest::Key { start, begin, physical, key } => {
                    let chain = Chain { start, begin, first, how, caches_pieces };
                    self.read_key(tiers, chain, physical, key, answers).await?;
                }
                ColdRequest::Chain { start, begin } => {
                    let chain = Chain { start, begin, first, how, caches_pieces };
                    self.read_chain(tiers, chain, answers).await?;
                }
                // `serve_requests` handles these.
                ColdRequest::Whole { .. } | ColdRequest::Pieces { .. } => {}
            }
        }
        Ok(())
    }

    /// Follows the cold part of a chain through the read cache, and appends the key's value to
    /// `out`. Never waits. Returns `None` if the cache cannot answer, `Some(None)` if the key is
    /// absent.
    pub(crate) fn read_cached(
        &self,
        cold: &Cold<'_>,
        name: &Name<'_>,
        out: &mut Vec<u8>,
    ) -> Option<Option<Copied>> {
        let tiers = self.tiers.as_ref()?;
        let cache = tiers.read_cache.as_ref()?;
        let mut address = cold.address;
        while address >= cold.begin {
            // `Ok` for the key's own record; `Err` with the next address for any other.
            let seen = cache.get(address, |record, _| {
                let header = record.header;
                let is_named = record.physical == name.physical && record.key == name.key;
                if !is_named || header.is_removed() {
                    return Err(header.previous());
                }
                let value_len = record.value.len();
                let expire_at = record.expire_at;
                if header.is_tombstone() {
                    return Ok(Some(None));
                }
                // An expired key must be removed, which needs a full cold answer.
                Ok((!self.is_expired(expire_at)).then(|| {
                    out.extend_from_slice(record.value);
                    Some(Copied { value_len, expire_at, is_long: header.is_long() })
                }))
            })?;
            match seen {
                Ok(None) => return None,
                Ok(Some(answer)) => {
                    tiers.counters.read_cache_hits.0.fetch_add(1, Ordering::Relaxed);
                    return Some(answer);
                }
                Err(previous) => address = previous,
            }
        }
        // If `begin` has moved, compaction may have copied the record to the tail, unseen by this
        // search.
        (self.log.begin() == cold.begin).then_some(None)
    }

    async fn read_key(
        &self,
        tiers: &Tiers,
        chain: Chain,
        physical: u64,
        key: Box<[u8]>,
        answers: &mut ColdAnswers,
    ) -> Result<()> {
        let Chain { start, begin, first, how, caches_pieces } = chain;
        let mut address = start;
        let mut started = first;
        while address >= begin {
            let fetched = tiers.finish_read(address, started, how).await;
            address = match tiers.parse(address, &fetched) {
                Ok(None) => return Ok(()),
                Ok(Some((record, read))) => {
                    if let Some(bytes) = read {
                        tiers.note_read(address, record.physical, bytes, caches_pieces);
                    }
                    let previous = record.header.previous();
                    if record.physical == physical
                        && record.key == &*key
                        && !record.header.is_removed()
                    {
                        let link = if address == start { previous } else { start };
                        let value = ColdValue::of(&record);
                        answers.add_key(start, ColdKey { physical, key, address, value, link });
                        return Ok(());
                    }
                    previous
                }
                Err(error) => {
                    let is_named = |it: &DamagedRecord| it.physical == physical && it.key == *key;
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
                            answers.add_key(
                                start,
                                ColdKey { physical, key, address, value, link: start },
                            );
                            return Ok(());
                        }
                    }
                }
            };
            started =
                if address >= begin { tiers.begin_read(address, how) } else { StartedRead::Gone };
        }
        // If `begin` has moved, compaction may have copied the record to the tail, unseen by this
        // search.
        if self.log.begin() == begin {
            let address = LogicalAddress::NULL;
            answers.add_key(start, ColdKey { physical, key, address, value: None, link: start });
        }
        Ok(())
    }

    async fn read_chain(
        &self,
        tiers: &Tiers,
        chain: Chain,
        answers: &mut ColdAnswers,
    ) -> Result<()> {
        let Chain { start, begin, first, how, .. } = chain;
        let mut address = start;
        let mut started = first;
        let mut records = Vec::new();
        while address >= begin {
            let fetched = tiers.finish_read(address, started, how).await;
            let (header, record) = match tiers.parse(address, &fetched) {
                Ok(None) => return Ok(()),
                Ok(Some((it, _))) => {
                    let value = ColdValue::of(&it);
                    (it.header, ChainRecord { physical: it.physical, key: it.key.to_vec(), value })
                }
                Err(error) => {
                    let examined = Box::pin(tiers.examine(address, &error)).await?;
                    let Some(it) = examined.filter(DamagedRecord::is_proven) else {
                        answers.add_cut(start, error);
                        break;
                    };
                    let value = ColdValue::lost(it.physical, &error).filter(|_| !it.was_empty());
                    (it.header, ChainRecord { physical: it.physical, key: it.key, value })
                }
            };
            if !header.is_removed() {
                records.push(record);
            }
            address = header.previous();
            started =
                if address >= begin { tiers.begin_read(address, how) } else { StartedRead::Gone };
        }
        if self.log.begin() == begin {
            answers.add_chain(start, records);
        }
        Ok(())
    }
}

/// The cold part of a chain, of which the first record is being read.
struct Chain {
    start: LogicalAddress,
    begin: LogicalAddress,
    first: StartedRead,
    how: ReadMode,
    caches_pieces: bool,
}
