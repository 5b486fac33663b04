//! HyperLogLog in the format of Redis: PFADD, PFCOUNT, PFMERGE, PFDEBUG and PFSELFTEST.
//!
//! A HyperLogLog is a string. It begins with a header of 16 bytes:
//!
//! | bytes | content |
//! |---|---|
//! | 0..4 | `HYLL` |
//! | 4 | the encoding: 0 dense, 1 sparse |
//! | 5..8 | zero |
//! | 8..16 | the cardinality when it was last counted, little-endian; its highest bit is set once it is out of date |
//!
//! The registers follow: 16,384 numbers from 0 to 63. They are packed into six bits each (`dense`),
//! or stored as runs of equal ones (`sparse`). A client can write any bytes to such a string, so
//! everything is checked, and refused as foreign or as corrupted.

mod dense;
mod estimate;
mod hash;
mod self_test;
mod sparse;
#[cfg(test)]
mod tests;
mod union;

use ferrokit_protocol::refusal::Refusal;

pub use self::self_test::self_test;
pub use self::union::Union;

/// Registers of a HyperLogLog.
pub const REGISTERS: usize = 1 << INDEX_BITS;
/// Bits of a hash that choose the register.
const INDEX_BITS: u32 = 14;
/// The other bits of a hash.
const RANK_BITS: u32 = 64 - INDEX_BITS;
const HEADER_BYTES: usize = 16;
const DENSE_BYTES: usize = HEADER_BYTES + REGISTERS * 6 / 8;
const MAGIC: &[u8] = b"HYLL";
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
/// Set in the last byte of the cardinality if it is out of date.
const OUT_OF_DATE: u8 = 1 << 7;

/// The number of registers with each value.
type Histogram = [u32; 64];
/// The registers, with a byte for each.
type Unpacked = [u8; REGISTERS];

/// Why a string cannot be used as a HyperLogLog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.text())]
pub enum HyperLogLogError {
    /// The string is not a HyperLogLog.
    Foreign,
    /// The header is that of a HyperLogLog, but the registers are damaged.
    Corrupted,
    /// PFDEBUG DECODE: the registers are not sparse.
    NotSparse,
}

impl HyperLogLogError {
    /// The text that a client gets.
    pub const fn text(self) -> &'static str {
        match self {
            Self::Foreign => "WRONGTYPE Key is not a valid HyperLogLog string value.",
            Self::Corrupted => "INVALIDOBJ Corrupted HLL object detected",
            Self::NotSparse => "ERR HLL encoding is not sparse",
        }
    }
}

impl From<HyperLogLogError> for Refusal {
    fn from(error: HyperLogLogError) -> Self {
        Self::text(error.text())
    }
}

/// The encoding of the registers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// Six bits each.
    Dense,
    /// Runs of equal ones.
    Sparse,
}

impl Encoding {
    /// As PFDEBUG ENCODING names it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Dense => "dense",
            Self::Sparse => "sparse",
        }
    }
}

/// A string whose header was checked. Its registers may still be damaged.
#[derive(Debug, Clone, Copy)]
pub struct View<'a> {
    encoding: Encoding,
    cached: Option<u64>,
    registers: &'a [u8],
}

impl<'a> View<'a> {
    /// Checks the header of a string.
    ///
    /// # Errors
    /// [`HyperLogLogError::Foreign`].
    pub fn of(value: &'a [u8]) -> Result<Self, HyperLogLogError> {
        let (header, registers) =
            value.split_first_chunk::<HEADER_BYTES>().ok_or(HyperLogLogError::Foreign)?;
        let &[m0, m1, m2, m3, encoding, _, _, _, cardinality @ ..] = header;
        let encoding = match encoding {
            DENSE if value.len() == DENSE_BYTES => Encoding::Dense,
            SPARSE => Encoding::Sparse,
            _ => return Err(HyperLogLogError::Foreign),
        };
        if [m0, m1, m2, m3] != MAGIC {
            return Err(HyperLogLogError::Foreign);
        }
        let cached = u64::from_le_bytes(cardinality);
        let is_out_of_date = cached.to_le_bytes()[7] & OUT_OF_DATE != 0;
        Ok(Self { encoding, cached: (!is_out_of_date).then_some(cached), registers })
    }

    /// How its registers are stored.
    pub fn encoding(self) -> Encoding {
        self.encoding
    }

    /// The cardinality that was last counted, if no register has changed since.
    pub fn cached_cardinality(self) -> Option<u64> {
        self.cached
    }

    /// Estimates how many distinct elements were added.
    ///
    /// # Errors
    /// [`HyperLogLogError::Corrupted`].
    pub fn count(self) -> Result<u64, HyperLogLogError> {
        let histogram = match self.encoding {
            Encoding::Dense => dense::histogram(self.registers),
            Encoding::Sparse => sparse::histogram(self.registers)?,
        };
        Ok(estimate::cardinality(&histogram))
    }

    /// Whether adding an element may change the registers. `false` is certain.
    pub fn may_change_by(self, element: &[u8]) -> bool {
        let (index, rank) = hash::register_and_rank(element);
        self.encoding == Encoding::Sparse || dense::get(self.registers, index) < rank
    }

    /// Raises each of the `maxima` to at least its register.
    ///
    /// # Errors
    /// [`HyperLogLogError::Corrupted`].
    fn unpack_into(self, maxima: &mut Unpacked) -> Result<(), HyperLogLogError> {
        if self.encoding == Encoding::Dense {
            dense::unpack_into(self.registers, maxima);
            return Ok(());
        }
        sparse::for_each_register(self.registers, |index, number| {
            if let Some(maximum) = maxima.get_mut(index) {
                *maximum = number.max(*maximum);
            }
        })
    }

    /// All registers.
    ///
    /// # Errors
    /// [`HyperLogLogError::Corrupted`].
    pub fn registers(self) -> Result<Vec<u8>, HyperLogLogError> {
        let mut registers = [0; REGISTERS];
        self.unpack_into(&mut registers)?;
        Ok(registers.to_vec())
    }

    /// The runs of sparse registers, in the format of PFDEBUG DECODE.
    ///
    /// # Errors
    /// [`HyperLogLogError::NotSparse`], [`HyperLogLogError::Corrupted`].
    pub fn decode(self) -> Result<String, HyperLogLogError> {
        match self.encoding {
            Encoding::Sparse => sparse::describe(self.registers),
            Encoding::Dense => Err(HyperLogLogError::NotSparse),
        }
    }
}

/// A HyperLogLog that can be changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HyperLogLog {
    /// At least a header.
    value: Vec<u8>,
    encoding: Encoding,
}

impl Default for HyperLogLog {
    fn default() -> Self {
        Self::new()
    }
}

impl HyperLogLog {
    /// An empty HyperLogLog: sparse, with a known cardinality of 0.
    pub fn new() -> Self {
        let mut value = vec![0; HEADER_BYTES];
        value[..MAGIC.len()].copy_from_slice(MAGIC);
        value[4] = SPARSE;
        sparse::push_zeros(&mut value, REGISTERS);
        Self { value, encoding: Encoding::Sparse }
    }

    /// The HyperLogLog in a string, or an empty one.
    ///
    /// # Errors
    /// [`HyperLogLogError::Foreign`].
    pub fn of(value: Option<&[u8]>) -> Result<Self, HyperLogLogError> {
        let Some(value) = value else { return Ok(Self::new()) };
        let encoding = View::of(value)?.encoding;
        Ok(Self { value: value.to_vec(), encoding })
    }

    /// The HyperLogLog with these registers, each at most 63. Its bytes do not depend on the order
    /// in which they were raised. It is sparse if that takes at most `sparse_bytes_max`.
    pub fn of_registers(registers: &[u8; REGISTERS], sparse_bytes_max: usize) -> Self {
        let mut result = Self::new();
        result.invalidate();
        result.value.truncate(HEADER_BYTES);
        if sparse::push_all(&mut result.value, registers, sparse_bytes_max) {
            return result;
        }
        result.value.truncate(HEADER_BYTES);
        result.value.resize(DENSE_BYTES, 0);
        result.value[4] = DENSE;
        result.encoding = Encoding::Dense;
        dense::pack(&registers.map(|number| number.min(63)), &mut result.value[HEADER_BYTES..]);
        result
    }

    /// The string it is stored as.
    pub fn as_bytes(&self) -> &[u8] {
        &self.value
    }

    /// A view of it.
    pub fn view(&self) -> View<'_> {
        let (header, registers) = self.value.split_at(HEADER_BYTES);
        let cached = header.last_chunk().map(|bytes| u64::from_le_bytes(*bytes));
        let cached = cached.filter(|cached| cached >> 63 == 0);
        View { encoding: self.encoding, cached, registers }
    }

    /// Adds an element, and returns whether a register grew. A sparse HyperLogLog becomes dense if
    /// it would be longer than `sparse_bytes_max`.
    ///
    /// # Errors
    /// [`HyperLogLogError::Corrupted`].
    pub fn add(
        &mut self,
        element: &[u8],
        sparse_bytes_max: usize,
    ) -> Result<bool, HyperLogLogError> {
        let (index, rank) = hash::register_and_rank(element);
        self.raise(index, rank, sparse_bytes_max)
    }

    /// Raises a register to at least `number`, and returns whether it grew.
    fn raise(
        &mut self,
        index: usize,
        number: u8,
        sparse_bytes_max: usize,
    ) -> Result<bool, HyperLogLogError> {
        if self.encoding == Encoding::Sparse {
            match sparse::raise(&mut self.value, index, number, sparse_bytes_max)? {
                sparse::Raised::Not => return Ok(false),
                sparse::Raised::Yes => {
                    self.invalidate();
                    return Ok(true);
                }
                sparse::Raised::NoRoom => {
                    self.make_dense()?;
                }
            }
        }
        let registers = self.value.get_mut(HEADER_BYTES..).unwrap_or_default();
        let is_raised = dense::raise(registers, index, number);
        if is_raised {
            self.invalidate();
        }
        Ok(is_raised)
    }

    /// Converts the registers to the dense encoding. Returns whether they were sparse.
    ///
    /// # Errors
    /// [`HyperLogLogError::Corrupted`].
    pub fn make_dense(&mut self) -> Result<bool, HyperLogLogError> {
        if self.encoding == Encoding::Dense {
            return Ok(false);
        }
        let mut value = vec![0; DENSE_BYTES];
        let (header, registers) = value.split_at_mut(HEADER_BYTES);
        header.copy_from_slice(&self.value[..HEADER_BYTES]);
        header[4] = DENSE;
        sparse::for_each_register(&self.value[HEADER_BYTES..], |index, number| {
            dense::raise(registers, index, number);
        })?;
        self.value = value;
        self.encoding = Encoding::Dense;
        Ok(true)
    }

    /// Stores the cardinality that was just counted.
    pub fn cache(&mut self, cardinality: u64) {
        self.value[8..HEADER_BYTES].copy_from_slice(&cardinality.to_le_bytes());
    }

    /// Marks the stored cardinality as out of date.
    pub fn invalidate(&mut self) {
        self.value[HEADER_BYTES - 1] |= OUT_OF_DATE;
    }
}
