//! The fields of states and headers. Numbers are little-endian.

pub(crate) use ferrokit_primitives::Fields;

/// The first byte of each state.
const FORMAT: u8 = 1;

/// The fields behind the format. `None` for another format.
#[inline]
pub(crate) fn state_fields(state: &[u8]) -> Option<Fields<'_>> {
    state.strip_prefix(&[FORMAT]).map(Fields)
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
