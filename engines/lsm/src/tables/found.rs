//! [`Found`]: a version that a read has found, and the ways to its value.

use std::borrow::Cow;
use std::sync::Arc;

use ferrokit_engine::{Entry, Parts, Result as EngineResult, Sequence, Span, UnixMillis};

use super::sst::BlockHandle;
use super::sst::block::{Block, Record};
use super::sst::hole::Hole;
use super::value_log::{ValueFile, ValueFiles, ValuePointer};
use super::{Fault, HeldBlocks, Missing};
use crate::cache::ValueCache;
use crate::memory::budget::Budget;
use crate::memtable::{EditedValues, Node};
use crate::records::Kind;

/// A version that a read has found. It borrows its value.
#[derive(Clone, Copy)]
pub(crate) struct Found<'a> {
    pub(crate) sequence: u64,
    pub(crate) kind: Kind,
    pub(crate) expire_at: Option<UnixMillis>,
    /// The value, its pointer into the value log, or the handle of an edited value.
    value: &'a [u8],
    /// The value files of the table, if the value is in one of them.
    files: Option<&'a ValueFiles>,
    /// The edited values of the memtable, if the value is one of them.
    edited: Option<&'a EditedValues>,
}

impl<'a> Found<'a> {
    /// A version in a block of a table that has these value files.
    #[inline]
    pub(crate) fn in_block(block: Block<&'a [u8]>, record: &Record, files: &'a ValueFiles) -> Self {
        let Record { sequence, kind, expire_at, .. } = *record;
        let files = if record.is_in_value_log { Some(files) } else { None };
        Self { sequence, kind, expire_at, value: block.value(record), files, edited: None }
    }

    /// A version whose value is in memory.
    #[inline]
    pub(crate) fn with_value(
        sequence: u64,
        kind: Kind,
        expire_at: Option<UnixMillis>,
        value: &'a [u8],
    ) -> Self {
        Self { sequence, kind, expire_at, value, files: None, edited: None }
    }

    /// The newest version that a hole may have held. Reading its value fails.
    pub(crate) fn in_hole(hole: &'a Hole) -> Self {
        let found = Self::with_value(hole.sequence_max, Kind::Put, None, &[]);
        Self { files: Some(&hole.values), ..found }
    }

    /// A version in a memtable.
    #[inline]
    pub(crate) fn in_memtable(node: Node<'a>) -> Self {
        let found = Self::with_value(node.sequence(), node.kind(), node.expire_at(), node.value());
        Self { edited: node.edited(), ..found }
    }

    pub(crate) fn is_edited(&self) -> bool {
        self.edited.is_some()
    }

    /// The entry of this version with `value`.
    #[inline]
    pub(crate) fn entry<'v>(&self, value: &'v [u8]) -> Entry<'v> {
        Entry { value, expire_at: self.expire_at, sequence: Some(Sequence(self.sequence)) }
    }

    /// Lends the entry. A fault if the value is in the value log and was not fetched yet.
    #[inline]
    pub(crate) fn lend<R>(
        &self,
        held: &HeldBlocks,
        visit: impl FnOnce(Entry<'_>) -> R,
    ) -> Result<R, Fault> {
        let Some((file, at)) = self.value_pointer()? else { return Ok(self.lend_resident(visit)) };
        let value = held.value(file, at).ok_or_else(|| Fault::Missing(Missing::value(file, at)))?;
        Ok(visit(self.entry(value)))
    }

    /// Lends an entry whose value is not in the value log.
    #[inline]
    pub(crate) fn lend_resident<R>(&self, visit: impl FnOnce(Entry<'_>) -> R) -> R {
        debug_assert!(self.files.is_none());
        match self.edited {
            None => visit(self.entry(self.value)),
            Some(edited) => {
                edited.lend(self.value, self.sequence, |value| visit(self.entry(value)))
            }
        }
    }

    /// Lends spans of the value, as [`lend`](Self::lend) does.
    pub(crate) fn lend_parts(
        &self,
        spans: &[Span],
        held: &HeldBlocks,
        visit: impl FnOnce(Parts<'_>),
    ) -> Result<(), Fault> {
        let packed = match self.edited {
            _ if spans.is_empty() => Vec::new(),
            Some(edited) => edited.pack(self.value, self.sequence, spans),
            None => return self.lend(held, |entry| visit(Parts::of(entry, spans))),
        };
        visit(Parts::packed(self.entry(&packed), spans, self.len(held)?));
        Ok(())
    }

    /// The value, from the cache or else read from `held` and cached. `None` if it is not in the
    /// value log, or is too long for the cache.
    pub(crate) fn cached_value(
        &self,
        held: &HeldBlocks,
        cache: &ValueCache,
        budget: &Arc<Budget>,
    ) -> Result<Option<Arc<[u8]>>, Fault> {
        let Some((file, block)) = self.value_pointer()? else { return Ok(None) };
        let place = (file.id(), block.offset);
        if let Some(value) = cache.get(place) {
            return Ok(Some(value));
        }
        self.lend(held, |entry| {
            let fits = ValueCache::admits(entry.value.len(), budget);
            fits.then(|| cache.insert(place, entry.value.into(), budget))
        })
    }

    /// The length of the value, unless only the value log has it.
    #[inline]
    pub(crate) fn known_len(&self) -> Option<usize> {
        match self.files {
            Some(_) => Some(ValuePointer::decode(self.value).ok()?.value_len? as usize),
            None if self.is_edited() => Some(EditedValues::len_of(self.value)),
            None => Some(self.value.len()),
        }
    }

    /// The length of the value.
    pub(crate) fn len(&self, held: &HeldBlocks) -> Result<usize, Fault> {
        self.known_len().map_or_else(|| self.lend(held, |entry| entry.value.len()), Ok)
    }

    /// The value, for callers that may block.
    pub(crate) fn value_now(&self) -> EngineResult<Cow<'a, [u8]>> {
        match self.files {
            None if self.is_edited() => Ok(self.lend_resident(|entry| entry.value.to_vec().into())),
            None => Ok(Cow::Borrowed(self.value)),
            Some(files) => files.read_now(self.value).map(Cow::Owned),
        }
    }

    /// The size of the stored value.
    pub(crate) fn stored_len(&self) -> usize {
        match self.value_pointer() {
            Ok(Some((_, at))) => at.len as usize,
            _ => self.value.len(),
        }
    }

    /// The position of the value in the value log, if it is there.
    #[inline]
    pub(crate) fn value_pointer(&self) -> EngineResult<Option<(&'a Arc<ValueFile>, BlockHandle)>> {
        self.files.map(|files| files.find(self.value)).transpose()
    }
}
