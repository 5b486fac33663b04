//! The payloads of the types that modules define, in the format of Redis' modules.
//!
//! ```text
//! value = 7 id item* 0                    id and opcodes are numbers in the form of a length
//! id    = name (54 bits) version (10 bits)
//! item  = 2 number | 3 float (4) | 4 double (8) | 5 string                      little-endian
//! ```

use ferrokit_work::Holding;

use super::budget::Budget;
use super::source::{STRING_BYTES_MAX, Source};
use super::type_bytes::MODULE;
use super::{Compression, DumpError, Input, finish, push_number, push_string, require, verify};
use crate::layout::type_name::TypeName;

const VERSION_BITS: u32 = 10;

/// What the next item is.
#[derive(Clone, Copy)]
enum Opcode {
    End = 0,
    Number = 2,
    Float = 3,
    Double = 4,
    String = 5,
}

/// Reads the id with which a value begins: the name of its type, and the version.
pub(crate) fn read_id(input: &mut impl Source) -> Result<(TypeName, u16), DumpError> {
    let id = input.number()?;
    Ok((TypeName::from_bits(id >> VERSION_BITS), id as u16 & PayloadWriter::VERSION_MAX))
}

/// Reads the items of any module up to their end, and passes them to `copy`, if there is one.
pub(crate) fn read_items(
    input: &mut impl Source,
    mut copy: Option<&mut PayloadWriter>,
) -> Result<(), DumpError> {
    loop {
        let opcode = input.number()?;
        match (opcode, copy.as_deref_mut()) {
            (0, _) => return Ok(()),
            (1 | 2, Some(copy)) => copy.unsigned(input.number()?),
            (3, Some(copy)) => copy.float(f32::from_le_bytes(input.array()?)),
            (4, Some(copy)) => copy.double(f64::from_le_bytes(input.array()?)),
            (5, Some(copy)) => copy.bytes(&input.string(STRING_BYTES_MAX)?),
            (1 | 2, None) => _ = input.number()?,
            (3, None) => input.skip(size_of::<f32>())?,
            (4, None) => input.skip(size_of::<f64>())?,
            (5, None) => input.skip_string()?,
            _ => return Err(DumpError::Format),
        }
    }
}

/// Reads past the data that modules have attached to a key, in Redis 8.6 and later.
pub(crate) fn skip_key_metadata(input: &mut impl Source) -> Result<(), DumpError> {
    for _ in 0..input.number()? {
        let _class: [u8; 4] = input.array()?;
        read_items(input, None)?;
    }
    Ok(())
}

/// Writes the items of a payload, for [`ValueType::dump`](crate::types::ValueType::dump).
#[derive(Debug)]
pub struct PayloadWriter {
    body: Vec<u8>,
    memory: Holding,
}

impl PayloadWriter {
    /// The highest version that a payload can name.
    pub(crate) const VERSION_MAX: u16 = (1 << VERSION_BITS) - 1;

    pub(crate) fn new(name: TypeName, version: u16) -> Self {
        let mut body = vec![MODULE];
        push_number(&mut body, name.to_bits() << VERSION_BITS | u64::from(version));
        Self { body, memory: Holding::default() }
    }

    /// Appends an unsigned integer.
    pub fn unsigned(&mut self, number: u64) {
        self.begin(Opcode::Number);
        push_number(&mut self.body, number);
    }

    /// Appends a signed integer.
    pub fn signed(&mut self, number: i64) {
        self.unsigned(number.cast_unsigned());
    }

    /// Appends a number of single precision.
    pub fn float(&mut self, number: f32) {
        self.begin(Opcode::Float);
        self.body.extend_from_slice(&number.to_le_bytes());
    }

    /// Appends a number of double precision.
    pub fn double(&mut self, number: f64) {
        self.begin(Opcode::Double);
        self.body.extend_from_slice(&number.to_le_bytes());
    }

    /// Appends a string. A long one is compressed.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.begin(Opcode::String);
        push_string(&mut self.body, bytes, Compression::of_element(bytes));
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        self.begin(Opcode::End);
        finish(self.body)
    }

    fn begin(&mut self, opcode: Opcode) {
        // Without memory, the command ends at its next pause.
        _ = self.memory.raise_to(2 * self.body.len());
        push_number(&mut self.body, opcode as u64);
    }
}

/// The kind of the next item of a payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PayloadItem {
    /// A signed or an unsigned integer.
    Integer,
    /// A number of single precision.
    Float,
    /// A number of double precision.
    Double,
    /// A string.
    Bytes,
}

/// Reads the items of a payload, for [`ValueType::restore`](crate::types::ValueType::restore).
///
/// Each method fails with [`DumpError::Format`] unless the next item is of its kind. Each takes
/// input, so a loop over a false count ends early. Do not reserve memory for a count.
pub struct PayloadReader<'a> {
    input: Input<'a>,
    budget: Budget,
    /// That of the longest string so far. A module may hold it twice.
    memory: Holding,
    name: TypeName,
    version: u16,
}

impl<'a> PayloadReader<'a> {
    pub(super) fn new(payload: &'a [u8], string_bytes_max: usize) -> Result<Self, DumpError> {
        let mut input = Input(verify(payload)?);
        require(input.array()? == [MODULE])?;
        let (name, version) = read_id(&mut input)?;
        let budget = Budget::new(payload.len(), string_bytes_max);
        Ok(Self { input, budget, memory: Holding::default(), name, version })
    }

    /// The [version](crate::types::ValueType::PAYLOAD_VERSION) of the type that wrote the payload.
    pub fn version(&self) -> u16 {
        self.version
    }

    /// Shows what comes next, without taking it. `None` at the end.
    pub fn peek(&self) -> Result<Option<PayloadItem>, DumpError> {
        match Input(self.input.0).number()? {
            0 => Ok(None),
            2 => Ok(Some(PayloadItem::Integer)),
            3 => Ok(Some(PayloadItem::Float)),
            4 => Ok(Some(PayloadItem::Double)),
            5 => Ok(Some(PayloadItem::Bytes)),
            _ => Err(DumpError::Format),
        }
    }

    /// Takes an unsigned integer.
    pub fn unsigned(&mut self) -> Result<u64, DumpError> {
        self.expect(Opcode::Number)?;
        self.input.number()
    }

    /// Takes a signed integer.
    pub fn signed(&mut self) -> Result<i64, DumpError> {
        self.unsigned().map(u64::cast_signed)
    }

    /// Takes a number of single precision. It may be NaN.
    pub fn float(&mut self) -> Result<f32, DumpError> {
        self.expect(Opcode::Float)?;
        self.input.array().map(f32::from_le_bytes)
    }

    /// Takes a number of double precision. It may be NaN.
    pub fn double(&mut self) -> Result<f64, DumpError> {
        self.expect(Opcode::Double)?;
        self.input.array().map(f64::from_le_bytes)
    }

    /// Takes a string. All strings together are limited by
    /// [`contents_bytes_max`](super::contents_bytes_max).
    pub fn bytes(&mut self) -> Result<Vec<u8>, DumpError> {
        self.expect(Opcode::String)?;
        let bytes = self.input.string(self.budget.string_bytes_max)?;
        self.budget.spend(&bytes, size_of::<usize>())?;
        require(self.memory.raise_to(2 * bytes.len()).is_ok())?;
        Ok(bytes)
    }

    pub(crate) fn type_name(&self) -> TypeName {
        self.name
    }

    /// Fails if an item is left.
    pub(crate) fn finish(mut self) -> Result<(), DumpError> {
        self.expect(Opcode::End)
    }

    fn expect(&mut self, opcode: Opcode) -> Result<(), DumpError> {
        require(self.input.number()? == opcode as u64)
    }
}
