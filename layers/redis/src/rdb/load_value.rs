//! [`ValueLoader`]: reads the value of a key from a file, and stores it or reads past it.

use ferrokit_engine::ErrorKind;
use ferrokit_protocol::refusal::Refusal;

use super::file_input::FileInput;
use super::key_writer::{KeyWriter, Target};
use super::load_stream;
use super::report::{PROGRESS_BYTES, Progress, SkipReason};
use crate::collection::{ADDED_AT_ONCE, Collection};
use crate::commands::payloads::RestoreOptions;
use crate::datatypes::hashes::times::has_field_expiries;
use crate::dump::array::{ArrayPart, ArrayReader};
use crate::dump::budget::Budget;
use crate::dump::elements::{CollectionReader, Elements};
use crate::dump::filling::add_elements;
use crate::dump::module::{self, PayloadWriter};
use crate::dump::source::{STRING_BYTES_MAX, Source};
use crate::dump::stream::Revision;
use crate::dump::type_bytes::{MODULE, STREAM_3, STRING, redis, valkey};
use crate::dump::{Dialect, DumpError, Strings, require};
use crate::layout::kind::Kind;
use crate::layout::value::{ESCAPED, FIRST_MARK, Type};
use crate::store::Store;
use crate::write_path::Tally;

/// The elements of a collection are added once they have so many bytes.
const CHUNK_BYTES: usize = 256 << 10;
/// A buffer that has grown beyond this is not used again.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// What has become of a key.
pub(super) enum Outcome {
    Stored,
    /// It has expired, or has no elements.
    Expired,
    Skipped(SkipReason),
}

/// Why the load ends.
pub(super) enum Failure {
    /// The bytes break a rule, or cannot be read. The input knows which.
    Malformed,
    UnknownType(u8),
    Store(Refusal),
}

impl From<DumpError> for Failure {
    fn from(_: DumpError) -> Self {
        Self::Malformed
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Store(refusal)
    }
}

pub(super) struct ValueLoader<'a> {
    pub(super) store: &'a Store,
    pub(super) input: FileInput<'a>,
    pub(super) dialect: Dialect,
    pub(super) writer: KeyWriter<'a>,
    /// Its bytes are those at the last call of `progress`.
    pub(super) done: Progress,
    progress: &'a mut (dyn FnMut(&Progress) + Send),
    elements: Elements,
    /// The stored form of the last value.
    stored: Vec<u8>,
}

impl<'a> ValueLoader<'a> {
    pub(super) fn new(
        store: &'a Store,
        writer: KeyWriter<'a>,
        input: FileInput<'a>,
        dialect: Dialect,
        progress: &'a mut (dyn FnMut(&Progress) + Send),
    ) -> Self {
        Self {
            store,
            input,
            dialect,
            writer,
            done: Progress::default(),
            progress,
            elements: Elements::default(),
            stored: Vec::new(),
        }
    }

    /// Tells of the progress, if so many bytes were read since the last time.
    #[inline]
    pub(super) fn tell_progress(&mut self, after_bytes: u64) {
        if self.input.offset() >= self.done.bytes + after_bytes {
            self.done.bytes = self.input.offset();
            (self.progress)(&self.done);
        }
    }

    /// Fails unless the end of such a value can be found.
    #[inline]
    pub(super) fn check_type(&self, type_byte: u8) -> Result<(), Failure> {
        match (type_byte, self.dialect) {
            // 6 is a module's value without the opcodes of its items, and 8 was never used.
            (6 | 8, _) => Err(Failure::UnknownType(type_byte)),
            (..=STREAM_3, _)
            | (..=redis::ARRAY, Dialect::Redis)
            | (valkey::EXPIRING_HASH, Dialect::Valkey) => Ok(()),
            _ => Err(Failure::UnknownType(type_byte)),
        }
    }

    pub(super) async fn load(
        &mut self,
        type_byte: u8,
        target: Target<'_>,
    ) -> Result<Outcome, Failure> {
        if type_byte == STRING {
            return self.load_string(target).await;
        }
        if let Some(reader) = CollectionReader::begin(&mut self.input, type_byte, self.dialect)? {
            return self.load_collection(reader, target).await;
        }
        match (type_byte, Revision::of(type_byte, self.dialect)) {
            (_, Some(revision)) => Box::pin(self.load_stream(revision, target)).await,
            (MODULE, _) => Box::pin(self.load_module_value(target)).await,
            (redis::ARRAY, _) => Box::pin(self.load_array(target)).await,
            _ => Err(Failure::UnknownType(type_byte)),
        }
    }

    /// Reads past a value.
    pub(super) fn skip(&mut self, type_byte: u8) -> Result<(), Failure> {
        let input = &mut self.input;
        if let Some(mut reader) = CollectionReader::begin(input, type_byte, self.dialect)? {
            return self.skip_elements(&mut reader);
        }
        match (type_byte, Revision::of(type_byte, self.dialect)) {
            (_, Some(revision)) => load_stream::skip(input, revision)?,
            (STRING, _) => input.skip_string()?,
            (MODULE, _) => {
                module::read_id(input)?;
                module::read_items(input, None)?;
            }
            (redis::ARRAY, _) => {
                let mut reader = ArrayReader::begin(input)?;
                self.skip_array(&mut reader)?;
            }
            _ => return Err(Failure::UnknownType(type_byte)),
        }
        Ok(())
    }

    async fn load_string(&mut self, target: Target<'_>) -> Result<Outcome, Failure> {
        let bytes_max = self.store.string_bytes_max();
        self.stored.clear();
        self.stored.shrink_to(KEPT_BYTES_MAX);
        if !self.input.append_string_unless_longer(&mut self.stored, bytes_max)? {
            return Ok(Outcome::Skipped(SkipReason::ValueTooLong(bytes_max)));
        }
        if self.stored.first().is_some_and(|first| *first >= FIRST_MARK) {
            self.stored.insert(0, ESCAPED);
        }
        let mut tally = Tally::default();
        let mut db = self.writer.db(target.database, &mut tally);
        if self.writer.add(&db, target, &self.stored) {
            return Ok(Outcome::Stored);
        }
        let put = Box::pin(db.put_stored(target.key, &self.stored, target.expire_at)).await;
        self.outcome_of(put.map(drop), tally).await
    }

    async fn load_collection(
        &mut self,
        mut reader: CollectionReader,
        target: Target<'_>,
    ) -> Result<Outcome, Failure> {
        let bytes_max = self.store.string_bytes_max();
        let mut tally = Tally::default();
        let mut db = self.writer.db(target.database, &mut tally);
        let mut collection = db.begin_loading(target.key, reader.kind.into());
        while !reader.is_done() {
            self.read_chunk(&mut reader)?;
            let strings = &self.elements.strings;
            if strings.total_bytes() > bytes_max && strings.iter().any(|it| it.len() > bytes_max) {
                self.skip_elements(&mut reader)?;
                return Ok(Outcome::Skipped(SkipReason::ValueTooLong(bytes_max)));
            }
            // Less than a chunk is never written ahead. The expiry cycle must not look for fields
            // before the commit.
            if !reader.is_done() || is_chunk(&self.elements.strings) || self.elements.has_expiries()
            {
                collection.lock_for_pages().await;
            }
            match add_elements(&mut collection, &self.elements).await {
                Ok(are_new) => require(are_new)?,
                Err(refusal) => {
                    let outcome = skipped_for(refusal)?;
                    return self.skip_elements(&mut reader).map(|()| outcome);
                }
            }
            self.tell_progress(PROGRESS_BYTES);
        }
        if collection.is_empty() {
            return Ok(Outcome::Expired);
        }
        let committed = self.commit(collection, target).await;
        self.outcome_of(committed, tally).await
    }

    async fn load_stream(
        &mut self,
        revision: Revision,
        target: Target<'_>,
    ) -> Result<Outcome, Failure> {
        let mut tally = Tally::default();
        let mut db = self.writer.db(target.database, &mut tally);
        let mut stream = db.begin_loading(target.key, Type::Stream.into());
        stream.lock_for_pages().await;
        if let Some(reason) = load_stream::fill(self, &mut stream, revision).await? {
            return Ok(Outcome::Skipped(reason));
        }
        let committed = self.commit(stream, target).await;
        self.outcome_of(committed, tally).await
    }

    async fn load_array(&mut self, target: Target<'_>) -> Result<Outcome, Failure> {
        let bytes_max = self.store.string_bytes_max();
        let mut reader = ArrayReader::begin(&mut self.input)?;
        if reader.is_done() {
            return Ok(Outcome::Expired);
        }
        let mut tally = Tally::default();
        let mut db = self.writer.db(target.database, &mut tally);
        let mut array = db.begin_loading(target.key, Kind::Array);
        array.lock_for_pages().await;
        while !reader.is_done() {
            let part = self.read_array_chunk(&mut reader)?;
            let outcome = if part.values.iter().any(|value| value.len() > bytes_max) {
                Outcome::Skipped(SkipReason::ValueTooLong(bytes_max))
            } else if let Err(refusal) = part.add_to(&mut array).await {
                skipped_for(refusal)?
            } else {
                continue;
            };
            return self.skip_array(&mut reader).map(|()| outcome);
        }
        let committed = self.commit(array, target).await;
        self.outcome_of(committed, tally).await
    }

    fn read_array_chunk(&mut self, reader: &mut ArrayReader) -> Result<ArrayPart, DumpError> {
        self.tell_progress(PROGRESS_BYTES);
        reader.read_part(&mut self.input, &mut Budget::without_total(STRING_BYTES_MAX), is_chunk)
    }

    fn skip_array(&mut self, reader: &mut ArrayReader) -> Result<(), Failure> {
        while !reader.is_done() {
            self.read_array_chunk(reader)?;
        }
        Ok(())
    }

    async fn load_module_value(&mut self, target: Target<'_>) -> Result<Outcome, Failure> {
        let (name, version) = module::read_id(&mut self.input)?;
        if !self.store.types().knows(name, version) {
            module::read_items(&mut self.input, None)?;
            return Ok(Outcome::Skipped(SkipReason::Module(name)));
        }
        let mut payload = PayloadWriter::new(name, version);
        module::read_items(&mut self.input, Some(&mut payload))?;
        let payload = payload.finish();
        if self.store.types().is_empty_payload(name, version, &payload) {
            return Ok(Outcome::Expired);
        }
        let options =
            RestoreOptions { expire_at: target.expire_at, replaces: true, ..Default::default() };
        let mut tally = Tally::default();
        let mut db = self.writer.db(target.database, &mut tally);
        let restored = db.restore(target.key, &payload, &options).await;
        self.outcome_of(restored.map(drop), tally).await
    }

    /// Adds a small collection to the batch, and writes any other.
    async fn commit(
        &mut self,
        mut collection: Box<Collection<'_>>,
        target: Target<'_>,
    ) -> Result<(), Refusal> {
        if !has_field_expiries(&collection)
            && collection.encode_if_small(&mut self.stored)
            && self.writer.add(collection.db(), target, &self.stored)
        {
            return Ok(());
        }
        collection.lock_for_pages().await;
        collection.expire_at = target.expire_at;
        Box::pin(collection.commit()).await
    }

    /// The outcome of a key's own write.
    async fn outcome_of(
        &mut self,
        written: Result<(), Refusal>,
        tally: Tally,
    ) -> Result<Outcome, Failure> {
        self.store.committed(tally.ticket).await.map_err(Refusal::from)?;
        written.map_or_else(skipped_for, |()| Ok(Outcome::Stored))
    }

    fn read_chunk(&mut self, reader: &mut CollectionReader) -> Result<(), DumpError> {
        let mut budget = Budget::without_total(STRING_BYTES_MAX);
        self.elements.clear();
        while !reader.is_done() && !is_chunk(&self.elements.strings) {
            reader.read_part(&mut self.input, &mut budget, &mut self.elements)?;
        }
        Ok(())
    }

    fn skip_elements(&mut self, reader: &mut CollectionReader) -> Result<(), Failure> {
        while !reader.is_done() {
            self.read_chunk(reader)?;
            self.tell_progress(PROGRESS_BYTES);
        }
        Ok(())
    }
}

fn is_chunk(strings: &Strings) -> bool {
    strings.len() >= ADDED_AT_ONCE || strings.total_bytes() >= CHUNK_BYTES
}

/// A value beyond a limit is skipped. Any other failure of the engine ends the load.
fn skipped_for(refusal: Refusal) -> Result<Outcome, Failure> {
    match refusal {
        Refusal::Engine(error) if error.kind() != ErrorKind::InvalidArgument => {
            Err(Failure::Store(error.into()))
        }
        refusal => Ok(Outcome::Skipped(SkipReason::Refused(refusal.to_string()))),
    }
}
