//! [`Element`], and the elements that have no type in the standard library.

use ferrokit_engine::{Error, Result, Versionstamp};

/// An element whose type is known only at run time.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Element {
    /// No value.
    Null,
    /// A byte string.
    Bytes(Vec<u8>),
    /// A Unicode string.
    String(String),
    /// A nested tuple.
    Tuple(Vec<Element>),
    /// An integer.
    Integer(Integer),
    /// A float of 32 bits.
    Float(f32),
    /// A float of 64 bits.
    Double(f64),
    /// A boolean.
    Bool(bool),
    /// A UUID.
    Uuid(Uuid),
    /// A versionstamp.
    Stamp(Stamp),
}

/// An integer of up to 255 bytes, which is the limit of the format.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Integer {
    negative: bool,
    magnitude: Vec<u8>,
}

impl Integer {
    /// The integer with a sign and a big-endian absolute value.
    ///
    /// # Errors
    /// `InvalidArgument` if it is too large.
    pub fn new(negative: bool, magnitude: &[u8]) -> Result<Self> {
        let magnitude = significant(magnitude);
        if magnitude.len() > usize::from(u8::MAX) {
            return Err(Error::invalid("tuple.integer", "an integer has at most 255 bytes"));
        }
        Ok(Self { negative: negative && !magnitude.is_empty(), magnitude: magnitude.to_vec() })
    }

    /// Whether it is less than zero.
    pub fn is_negative(&self) -> bool {
        self.negative
    }

    /// The absolute value, big-endian and without leading zeros.
    pub fn magnitude(&self) -> &[u8] {
        &self.magnitude
    }

    /// The value as a primitive integer, if it fits.
    pub fn to_primitive<T: TryFrom<i128> + TryFrom<u128>>(&self) -> Option<T> {
        let append = |sum: u128, byte: &u8| Some(sum.checked_mul(256)? | u128::from(*byte));
        let magnitude = self.magnitude.iter().try_fold(0, append)?;
        if self.negative {
            <T as TryFrom<i128>>::try_from(0_i128.checked_sub_unsigned(magnitude)?).ok()
        } else {
            <T as TryFrom<u128>>::try_from(magnitude).ok()
        }
    }
}

impl From<i128> for Integer {
    fn from(value: i128) -> Self {
        let magnitude = significant(&value.unsigned_abs().to_be_bytes()).to_vec();
        Self { negative: value < 0, magnitude }
    }
}

/// A UUID in network byte order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Uuid(pub [u8; 16]);

/// A versionstamp of 96 bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Stamp {
    /// The stamp of the commit. All its bits are set while it is incomplete.
    pub commit: Versionstamp,
    /// Orders the stamps of one transaction.
    pub user_version: u16,
}

impl Stamp {
    const PENDING: Versionstamp = Versionstamp([0xff; Versionstamp::BYTES]);

    /// A stamp that the commit completes.
    pub fn incomplete(user_version: u16) -> Self {
        Self { commit: Self::PENDING, user_version }
    }

    /// Whether the commit is known.
    pub fn is_complete(&self) -> bool {
        self.commit != Self::PENDING
    }
}

pub(super) fn significant(mut magnitude: &[u8]) -> &[u8] {
    while let [0, rest @ ..] = magnitude {
        magnitude = rest;
    }
    magnitude
}
