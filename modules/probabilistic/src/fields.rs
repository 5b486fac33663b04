//! The fields of states and headers. Numbers are little-endian.

/// The first byte of each state.
const FORMAT: u8 = 1;

/// Takes fields from the front of a record. Each method returns `None` at its end.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

macro_rules! numbers {
    ($($number:ident)+) => {$(
        #[inline]
        pub(crate) fn $number(&mut self) -> Option<$number> {
            let (bytes, rest) = self.0.split_first_chunk()?;
            self.0 = rest;
            Some($number::from_le_bytes(*bytes))
        }
    )+};
}

impl<'a> Fields<'a> {
    /// The fields behind the format. `None` for another format.
    #[inline]
    pub(crate) fn of_state(state: &'a [u8]) -> Option<Self> {
        state.strip_prefix(&[FORMAT]).map(Self)
    }

    numbers!(u8 u16 u32 u64 f64);

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Joins fields to a record.
#[derive(Default)]
pub(crate) struct Record(pub(crate) smallvec::SmallVec<[u8; 64]>);

impl Record {
    /// Begins a state with its format.
    #[inline]
    pub(crate) fn of_state() -> Self {
        let mut record = Self::default();
        record.put([FORMAT]);
        record
    }

    #[inline]
    pub(crate) fn put<const N: usize>(&mut self, field: [u8; N]) {
        // For so few bytes this is quicker than `extend_from_slice`, which calls `memmove`.
        self.0.extend(field);
    }
}

/// The number in up to eight bytes.
#[inline]
pub(crate) fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte))
}
