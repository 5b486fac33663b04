//! [`Budget`]: the limit on the memory that the contents of a payload may take.
//!
//! A count never reserves memory: elements are added as they are found. But compression multiplies
//! the elements, and the entries of a stream can all refer to the same long field names.

use ferrokit_work::Holding;

use super::{DumpError, require};

/// What the contents of any payload may take.
const BASE_BYTES: usize = 16 << 20;
/// What each byte of a payload adds. The payloads that this crate writes need less than half of it.
const EXPANSION_MAX: usize = 256;
/// Contents lie in lists that grow by doubling, and are lent to their collection in a further one.
const RESERVED_PER_BYTE: usize = 3;

/// The most bytes of contents that [`read`](super::read) accepts in a payload of this length.
pub const fn contents_bytes_max(payload_bytes: usize) -> usize {
    payload_bytes.saturating_mul(EXPANSION_MAX).saturating_add(BASE_BYTES)
}

/// The memory that is left for one payload.
pub(crate) struct Budget {
    left_bytes: usize,
    pub(crate) string_bytes_max: usize,
    /// Present if all contents are held at once.
    memory: Option<Holding>,
}

impl Budget {
    pub(crate) fn new(payload_bytes: usize, string_bytes_max: usize) -> Self {
        Self { left_bytes: contents_bytes_max(payload_bytes), string_bytes_max, memory: None }
    }

    /// Keeps the memory of the contents reserved, as long as it lives.
    pub(crate) fn reserving(payload_bytes: usize, string_bytes_max: usize) -> Self {
        Self { memory: Some(Holding::default()), ..Self::new(payload_bytes, string_bytes_max) }
    }

    /// For a reader that holds only a few parts at a time.
    pub(crate) fn without_total(string_bytes_max: usize) -> Self {
        Self { left_bytes: usize::MAX, string_bytes_max, memory: None }
    }

    /// Accounts for a string, and for the bytes that keep track of it.
    #[inline]
    pub(crate) fn spend(&mut self, string: &[u8], overhead_bytes: usize) -> Result<(), DumpError> {
        let bytes = string.len() + overhead_bytes;
        self.left_bytes = self.left_bytes.checked_sub(bytes).ok_or(DumpError::Format)?;
        self.hold(RESERVED_PER_BYTE * bytes)?;
        require(string.len() <= self.string_bytes_max)
    }

    /// Without memory the command is stopped, and its client gets that error in place of this one.
    #[inline]
    pub(crate) fn hold(&mut self, bytes: usize) -> Result<(), DumpError> {
        require(self.memory.as_mut().is_none_or(|memory| memory.add(bytes).is_ok()))
    }
}
