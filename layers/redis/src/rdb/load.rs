//! [`load()`]: reads the records of a file.

use std::io::BufRead;

use ferrokit_engine::{KeyspaceId, UnixMillis};

use super::file_input::FileInput;
use super::key_writer::{KeyWriter, Target};
use super::load_value::{Failure, Outcome, ValueLoader};
use super::module_data::{self, ModuleData};
use super::opcodes;
use super::report::{LISTED_MAX, PROGRESS_BYTES, Progress, RdbError, SkipReason, Skipped, shown};
use crate::concurrency::Boxed;
use crate::concurrency::reservation::Selection;
use crate::dump::source::{STRING_BYTES_MAX, Source};
use crate::dump::{Dialect, DumpError, functions, module};
use crate::store::Store;
use crate::write_path::Tally;

/// Earlier versions have no checksum.
const FIRST_VERSION_WITH_CHECKSUM: u16 = 5;
/// More or longer auxiliary fields are dropped. Redis 4 to 6 put a replica's scripts there.
const AUX_FIELDS_MAX: usize = 64;
const AUX_BYTES_MAX: usize = 1024;
/// The fields that ferrokit writes may be so long together. One has the definitions of indexes.
const OWN_AUX_BYTES_MAX: usize = 32 << 20;
/// The most bytes of all libraries together.
const LIBRARIES_BYTES_MAX: usize = 64 << 20;

/// The options of [`load()`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoadOptions {
    /// How many of the skipped keys are named. The default is 100.
    pub listed_max: usize,
    /// A second thread writes the small keys while the file is parsed. That is off by default, because
    /// it would wait for ever on a simulated machine whose jobs run only in the caller's waits.
    pub uses_second_thread: bool,
    /// Small keys need not be logged, because [`finish_load`](super::finish_load) follows. That is off
    /// by default.
    pub may_skip_log: bool,
}

impl Default for LoadOptions {
    fn default() -> Self {
        Self { listed_max: LISTED_MAX, uses_second_thread: false, may_skip_log: false }
    }
}

/// What a file has held.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Loaded {
    /// The version of the format. That of Valkey 9 is 80.
    pub version: u16,
    /// The names and values of the auxiliary fields; see [`aux`](Self::aux).
    pub aux_fields: Vec<(Vec<u8>, Vec<u8>)>,
    /// The source of each library of functions. The store does not have them yet.
    pub libraries: Vec<Vec<u8>>,
    /// The length of the file.
    pub bytes: u64,
    /// The keys that were stored.
    pub keys: u64,
    /// The keys that had expired, or were empty collections.
    pub expired_keys: u64,
    /// The keys that [`load_selected`] has left to other stores.
    pub unselected_keys: u64,
    /// The keys that the store cannot hold.
    pub skipped: Skipped,
    /// The records that only a module can read: its global data, and what it has attached to keys.
    pub module_records: u64,
    /// The global data among them, for [`import_module_data`](super::import_module_data).
    pub module_data: Vec<ModuleData>,
}

impl Loaded {
    /// The value of an auxiliary field, such as `redis-ver`, `valkey-ver`, `repl-id`, `repl-offset`
    /// or `repl-stream-db`. `None` if it is missing or no text.
    pub fn aux(&self, name: &str) -> Option<&str> {
        let (_, value) = self.aux_fields.iter().find(|(other, _)| other == name.as_bytes())?;
        str::from_utf8(value).ok()
    }
}

/// Writes the keys of an RDB file to a store that is empty, and that no command uses meanwhile.
///
/// It consumes exactly the bytes of the file, and blocks its thread while `input` does. `progress` is
/// called after each MiB and at the end. The writes are logged, but not synced.
///
/// # Errors
/// Any [`RdbError`] but `Unsupported`: keys that the store cannot hold are [skipped](Loaded::skipped).
/// After an error the store has a part of the keys; see [`begin_load`](super::begin_load).
pub async fn load(
    store: &Store,
    input: &mut (dyn BufRead + Send),
    options: LoadOptions,
    progress: &mut (dyn FnMut(&Progress) + Send),
) -> Result<Loaded, RdbError> {
    load_selected(store, input, options, None, progress).await
}

/// Like [`load()`]. With a selection, it only counts the other keys.
///
/// # Errors
/// As [`load()`].
pub async fn load_selected(
    store: &Store,
    input: &mut (dyn BufRead + Send),
    options: LoadOptions,
    selection: Option<&Selection>,
    progress: &mut (dyn FnMut(&Progress) + Send),
) -> Result<Loaded, RdbError> {
    let mut input = FileInput::new(input);
    let (version, dialect) = read_magic(&mut input)?;
    let writer = KeyWriter::new(store, &options);
    let mut loader = Loader {
        store,
        options,
        selection,
        values: ValueLoader::new(store, writer, input, dialect, progress),
        loaded: Loaded { version, ..Loaded::default() },
        database: 0,
        key: Vec::new(),
        next: KeyAttributes::default(),
        library_bytes: 0,
        module_bytes: 0,
        key_bytes_max: store.engine().capabilities().max_key_bytes,
    };
    loader.read_records().await?;
    loader.finish().await
}

fn read_magic(input: &mut FileInput<'_>) -> Result<(u16, Dialect), RdbError> {
    let magic: [u8; 9] = input.array().map_err(|_| input.error(String::new()))?;
    let (digits, named) = match (magic.strip_prefix(b"REDIS"), magic.strip_prefix(b"VALKEY")) {
        (Some(digits), _) => (digits, Dialect::Redis),
        (_, Some(digits)) => (digits, Dialect::Valkey),
        _ => return Err(RdbError::NotRdb),
    };
    if !digits.iter().all(u8::is_ascii_digit) {
        return Err(RdbError::NotRdb);
    }
    let version = digits.iter().fold(0, |number, digit| number * 10 + u16::from(digit - b'0'));
    if version == 0 || Dialect::of_version(version) != Some(named) {
        return Err(RdbError::Version(magic.escape_ascii().to_string()));
    }
    Ok((version, named))
}

/// What the records before a key say about it.
#[derive(Default)]
struct KeyAttributes {
    expire_at: Option<UnixMillis>,
    idle_secs: Option<u32>,
    frequency: Option<u8>,
}

struct Loader<'a> {
    store: &'a Store,
    options: LoadOptions,
    selection: Option<&'a Selection>,
    values: ValueLoader<'a>,
    loaded: Loaded,
    database: u64,
    key: Vec<u8>,
    next: KeyAttributes,
    library_bytes: usize,
    module_bytes: usize,
    key_bytes_max: usize,
}

impl Loader<'_> {
    fn read_records(&mut self) -> Boxed<'_, (), RdbError> {
        Box::pin(async move {
            loop {
                let input = &mut self.values.input;
                let start = input.offset();
                let [opcode] = input.array().map_err(|_| input.error(String::new()))?;
                match opcode {
                    opcodes::END => return Ok(()),
                    functions::EARLY_LIBRARY => {
                        let why = "it has functions of a release candidate of Redis 7.0";
                        return Err(input.error(why.to_owned()));
                    }
                    opcodes::KEY_METADATA.. => self.read_other_record(opcode).map_err(|_| {
                        let why = format!("the record {opcode} at offset {start} is malformed");
                        self.values.input.error(why)
                    })?,
                    _ => match self.read_key(opcode).await {
                        Ok(()) => {}
                        Err(failure) => return Err(self.explain(failure, start)),
                    },
                }
                self.values.tell_progress(PROGRESS_BYTES);
            }
        })
    }

    fn explain(&mut self, failure: Failure, start: u64) -> RdbError {
        let key = shown(&self.key);
        match failure {
            Failure::Store(refusal) => RdbError::Store(refusal),
            Failure::UnknownType(byte) => {
                RdbError::Damaged { offset: start, why: format!("the type {byte} is unknown") }
            }
            Failure::Malformed => {
                self.values.input.error(format!("the key {key} at offset {start} is malformed"))
            }
        }
    }

    fn read_other_record(&mut self, opcode: u8) -> Result<(), DumpError> {
        let input = &mut self.values.input;
        match opcode {
            opcodes::DATABASE => self.database = input.number()?,
            opcodes::EXPIRY_MILLIS => {
                let millis = i64::from_le_bytes(input.array()?);
                // Redis takes -1 for no expiry.
                self.next.expire_at = (millis != -1).then_some(UnixMillis(millis.max(0) as u64));
            }
            opcodes::EXPIRY_SECS => {
                let secs = i32::from_le_bytes(input.array()?);
                self.next.expire_at = Some(UnixMillis(secs.max(0) as u64 * 1000));
            }
            opcodes::IDLE => {
                self.next.idle_secs = Some(input.number()?.try_into().unwrap_or(u32::MAX))
            }
            opcodes::FREQUENCY => self.next.frequency = Some(u8::from_le_bytes(input.array()?)),
            opcodes::DATABASE_SIZE => skip_numbers(input, 2)?,
            opcodes::SLOT_INFO => skip_numbers(input, 3)?,
            opcodes::SLOT_IMPORT if self.values.dialect == Dialect::Valkey => {
                input.skip_string()?;
                let ranges = input.number()?;
                skip_numbers(input, ranges.saturating_mul(2))?;
            }
            opcodes::KEY_METADATA => {
                module::skip_key_metadata(input)?;
                self.loaded.module_records += 1;
            }
            opcodes::MODULE_AUX => {
                self.loaded.module_data.extend(module_data::read(input, &mut self.module_bytes)?);
                self.loaded.module_records += 1;
            }
            opcodes::AUX => {
                let mut name = Vec::new();
                let mut value = Vec::new();
                let has_name = input.append_string_unless_longer(&mut name, AUX_BYTES_MAX)?;
                let kept: usize = self.loaded.aux_fields.iter().map(|(_, it)| it.len()).sum();
                let is_own = name.starts_with(b"ferrokit-");
                let bytes_max =
                    if is_own { OWN_AUX_BYTES_MAX.saturating_sub(kept) } else { AUX_BYTES_MAX };
                let has_value = input.append_string_unless_longer(&mut value, bytes_max)?;
                if has_name && has_value && self.loaded.aux_fields.len() < AUX_FIELDS_MAX {
                    self.loaded.aux_fields.push((name, value));
                }
            }
            functions::LIBRARY => {
                let left = LIBRARIES_BYTES_MAX.checked_sub(self.library_bytes);
                let source = input.string(left.ok_or(DumpError::Format)?)?;
                self.library_bytes += source.len() + size_of_val(&source);
                self.loaded.libraries.push(source);
            }
            _ => return Err(DumpError::Format),
        }
        Ok(())
    }

    async fn read_key(&mut self, type_byte: u8) -> Result<(), Failure> {
        let store = self.store;
        let KeyAttributes { expire_at, idle_secs, frequency } = std::mem::take(&mut self.next);
        self.key.clear();
        self.values.check_type(type_byte)?;
        self.values.input.append_string(&mut self.key, STRING_BYTES_MAX)?;
        let left_out = if expire_at.is_some_and(|at| at <= store.now()) {
            Some(Outcome::Expired)
        } else if self.database >= store.databases().into() {
            Some(Outcome::Skipped(SkipReason::NoSuchDatabase(store.databases())))
        } else if self.key.len() > self.key_bytes_max {
            Some(Outcome::Skipped(SkipReason::KeyTooLong(self.key_bytes_max)))
        } else if self.selection.is_some_and(|selects| !selects(&self.key)) {
            self.loaded.unselected_keys += 1;
            return self.values.skip(type_byte);
        } else {
            None
        };
        let database = KeyspaceId(self.database as u32);
        let outcome = match left_out {
            Some(outcome) => self.values.skip(type_byte).map(|()| outcome)?,
            None => {
                self.values.load(type_byte, Target { database, key: &self.key, expire_at }).await?
            }
        };
        match outcome {
            Outcome::Expired => self.loaded.expired_keys += 1,
            Outcome::Skipped(reason) => {
                self.loaded.skipped.add(self.database, &self.key, reason, self.options.listed_max);
            }
            Outcome::Stored => {
                self.values.done.keys += 1;
                if idle_secs.is_some() || frequency.is_some() {
                    let mut tally = Tally::default();
                    let db = self.values.writer.db(database, &mut tally);
                    db.set_access(&self.key, idle_secs.unwrap_or(0), frequency);
                }
            }
        }
        if self.values.writer.is_full() {
            self.values.writer.flush().await?;
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<Loaded, RdbError> {
        let input = &mut self.values.input;
        let computed = input.settle();
        if self.loaded.version >= FIRST_VERSION_WITH_CHECKSUM {
            let offset = input.offset();
            let stated = u64::from_le_bytes(input.array().map_err(|_| input.error(String::new()))?);
            input.settle();
            if stated != 0 && stated != computed {
                let why =
                    format!("the checksum is {stated:016x}, but the bytes have {computed:016x}");
                return Err(RdbError::Damaged { offset, why });
            }
        }
        self.values.writer.finish().await?;
        self.values.tell_progress(0);
        let Progress { bytes, keys } = self.values.done;
        Ok(Loaded { bytes, keys, ..self.loaded })
    }
}

fn skip_numbers(input: &mut FileInput<'_>, count: u64) -> Result<(), DumpError> {
    (0..count).try_for_each(|_| input.number().map(drop))
}
