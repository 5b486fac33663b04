//! Reading parts of a value.
//!
//! A value in one record is read as in [`read`](super::read), but only the spans are copied. An edit
//! of a long value holds the latch of the key's record, and gives it a new version. So a reader of
//! pieces compares that version, and only after a conflict takes the latch itself. A record on disk
//! has neither. But an edit moves it to memory first, which changes its index entry.

use ferrokit_engine::{KeyspaceId, Op, Parts, Seen, Span};

use super::chain::{Cold, Found, Lookup};
use super::long::{Manifest, damaged};
use super::read::lent;
use super::scratch::Scratch;
use crate::epoch::Guard;
use crate::index::table::Access;
use crate::interrupt::{Attempt, Interrupt};
use crate::log::record::{Copied, Latched, Unreadable, copied_spans, packed_len};
use crate::store::cold::answers::ColdAnswers;
use crate::store::{Name, Store};

/// More bytes of a long value than these are taken from a copy of the whole, so that the key's
/// latch is held only briefly.
const LATCHED_BYTES_MAX: usize = 4 << 20;

/// One attempt to read spans of a key.
pub(super) struct PartsRead<'a> {
    pub(super) guard: &'a Guard<'a>,
    pub(super) answers: &'a ColdAnswers,
    pub(super) name: &'a Name<'a>,
    pub(super) spans: &'a [Span],
}

impl PartsRead<'_> {
    fn copy(&self, value: &[u8], out: &mut Vec<u8>) {
        for span in copied_spans(self.spans, value.len()) {
            out.extend_from_slice(&value[span.within(value.len())]);
        }
    }
}

/// Lends what a read of `spans` has copied.
pub(super) fn lent_parts<'a>(bytes: &'a [u8], copied: Copied, spans: &'a [Span]) -> Parts<'a> {
    match packed_len(spans, copied.value_len) <= copied.value_len {
        true => Parts::packed(lent(bytes, copied), spans, copied.value_len),
        false => Parts::of(lent(bytes, copied), spans),
    }
}

impl Store {
    /// Reads spans of a key; `visit` gets a copy that no writer touches.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub(crate) fn get_parts<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        visit: &'a mut (dyn FnMut(Parts<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.retry("get_parts", move |answers| {
            let mut bytes = Scratch::take();
            let (copied, ticket) = self.attempt("get_parts", |guard| {
                bytes.clear();
                let keyspaces = self.keyspaces.load(guard)?;
                let name = &self.name(keyspaces.of(keyspace)?.id(), key);
                let copied =
                    self.read_parts(&PartsRead { guard, answers, name, spans }, &mut bytes)?;
                Ok((copied, self.ticket_of(keyspaces, name)))
            })?;
            if let Some(copied) = copied {
                visit(lent_parts(&bytes, copied, spans));
            }
            Ok(Seen { found: usize::from(copied.is_some()), ticket })
        })
    }

    #[inline(always)]
    fn read_parts(&self, read: &PartsRead<'_>, out: &mut Vec<u8>) -> Attempt<Option<Copied>> {
        let PartsRead { guard, answers, name, spans } = *read;
        let found = match self.find(self.table_for(name, guard)?, name, Access::Shared)? {
            Lookup::Found(found) => found,
            Lookup::Absent(_) => return Ok(None),
            Lookup::Cold(cold) => {
                let mut stored = Scratch::take();
                let copied = self.read_cold(&cold, name, guard, answers, &mut stored)?;
                return copied.map(|it| self.cold_parts(read, &cold, &stored, it, out)).transpose();
            }
        };
        let copied = if found.record.header().is_long() {
            self.parts_of_long_record(read, &found, out)?
        } else {
            match found.record.read_spans(spans, out) {
                Ok(copied) => copied,
                Err(Unreadable::Tombstone) => return Ok(None),
                Err(Unreadable::Dead | Unreadable::Latched) => return Err(Interrupt::Again),
            }
        };
        if !self.is_expired(copied.expire_at) {
            return Ok(Some(copied));
        }
        self.remove_expired_on_read(guard, answers, name, |it| self.expire_found(it, &found))?;
        Ok(None)
    }

    /// Copies the spans of a key whose record has shown a manifest.
    fn parts_of_long_record(
        &self,
        read: &PartsRead<'_>,
        found: &Found<'_>,
        out: &mut Vec<u8>,
    ) -> Attempt<Copied> {
        let start = out.len();
        let unlatched = found.record.unless_written(|| {
            let mut stored = Scratch::take();
            let copied = found.record.read(&mut stored).ok().filter(|it| it.is_long);
            let expire_at = copied.ok_or(Interrupt::Again)?.expire_at;
            self.long_parts(read, Manifest::parse(&stored)?, expire_at, out)
        });
        if let Some(copied) = unlatched {
            return self.unless_evicted(found, copied);
        }
        out.truncate(start);
        let latched = found.record.latch().filter(Latched::is_long).ok_or(Interrupt::Again)?;
        self.latched_parts(read, found, &latched, out)
    }

    /// Copies the spans of a key whose record is latched.
    pub(super) fn latched_parts(
        &self,
        read: &PartsRead<'_>,
        found: &Found<'_>,
        latched: &Latched<'_>,
        out: &mut Vec<u8>,
    ) -> Attempt<Copied> {
        let Some(manifest) = Manifest::of(latched)? else {
            return Ok(latched.copy_spans(read.spans, out));
        };
        self.unless_evicted(found, self.long_parts(read, manifest, latched.expire_at(), out))
    }

    /// Once a page is evicted, an editor takes its records from the disk, and leaves these untouched.
    fn unless_evicted(&self, found: &Found<'_>, copied: Attempt<Copied>) -> Attempt<Copied> {
        if found.address >= self.log.head() { copied } else { Err(Interrupt::Again) }
    }

    /// Copies the spans of a key whose record is on disk, and holds `stored`.
    pub(super) fn cold_parts(
        &self,
        read: &PartsRead<'_>,
        cold: &Cold<'_>,
        stored: &[u8],
        copied: Copied,
        out: &mut Vec<u8>,
    ) -> Attempt<Copied> {
        if !copied.is_long {
            read.copy(stored, out);
            return Ok(copied);
        }
        let copied = self.long_parts(read, Manifest::parse(stored)?, copied.expire_at, out);
        // Even a missing piece is no error if the key has changed meanwhile.
        if cold.is_unchanged() { copied } else { Err(Interrupt::Again) }
    }

    fn long_parts(
        &self,
        read: &PartsRead<'_>,
        manifest: Manifest,
        expire_at: u64,
        out: &mut Vec<u8>,
    ) -> Attempt<Copied> {
        let PartsRead { guard, answers, name, spans } = *read;
        let ranges = spans.iter().map(|span| span.within(manifest.len));
        if packed_len(spans, manifest.len) > manifest.len.min(LATCHED_BYTES_MAX) {
            read.copy(&self.whole(answers, name.physical, manifest)?.0, out);
        } else if !self.read_pieces(guard, answers, name.physical, manifest, ranges, out)? {
            return Err(damaged().into());
        }
        Ok(Copied { value_len: manifest.len, expire_at, is_long: false })
    }
}
