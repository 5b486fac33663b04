//! [`Size`]: how much a collection holds, and how a commit changes that.

use crate::layout::header::Header;
use crate::layout::kind::Kind;
use crate::layout::value::Type;

/// The sections of a stream that have its entries. The others only track their delivery.
const STREAM_ENTRY_SECTIONS: usize = 3;

/// The size of a collection's contents, or its change.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Size {
    pub(crate) elements: isize,
    pub(crate) bytes: isize,
}

impl Size {
    #[inline]
    pub(crate) fn of(header: &Header, kind: Kind) -> Self {
        let counted = if kind == Type::Stream { STREAM_ENTRY_SECTIONS } else { usize::MAX };
        let mut size = Self { elements: 0, bytes: header.outside_bytes.cast_signed() };
        for section in header.sections.iter().take(counted) {
            size.elements = size.elements.wrapping_add_unsigned(section.count);
            size.bytes = size.bytes.wrapping_add_unsigned(section.weight);
        }
        size
    }
}

/// What one commit does to the size of its collection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Resize {
    pub(crate) change: Size,
    pub(crate) is_removal: bool,
}
