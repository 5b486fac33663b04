//! [`Scratch`]: buffers that threads keep, so that operations on small values allocate nothing.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};

use ferrokit_engine::Edit;

/// A larger buffer is freed after use: each thread keeps three, outside the configured memory.
const MAX_KEPT_BYTES: usize = 1 << 20;

thread_local! {
    /// An update needs two: for the value it changes, and for the new one.
    static KEPT: [Cell<Vec<u8>>; 2] = const { [Cell::new(Vec::new()), Cell::new(Vec::new())] };
    static KEPT_EDIT: Cell<Edit> = const { Cell::new(Edit::new()) };
}

/// An initially empty buffer. The thread that drops it keeps the allocation for reuse.
pub(crate) struct Scratch(Vec<u8>);

impl Scratch {
    #[inline]
    pub(crate) fn take() -> Self {
        // An exiting thread may have lost its buffers already, and gets a new one.
        let kept = KEPT.try_with(|[first, second]| first.replace(second.take()));
        Self(kept.unwrap_or_default())
    }
}

impl Drop for Scratch {
    #[inline]
    fn drop(&mut self) {
        let mut buffer = std::mem::take(&mut self.0);
        if (1..=MAX_KEPT_BYTES).contains(&buffer.capacity()) {
            buffer.clear();
            let _ = KEPT.try_with(|[first, second]| second.set(first.replace(buffer)));
        }
    }
}

impl Deref for Scratch {
    type Target = Vec<u8>;

    #[inline]
    fn deref(&self) -> &Vec<u8> {
        &self.0
    }
}

impl DerefMut for Scratch {
    #[inline]
    fn deref_mut(&mut self) -> &mut Vec<u8> {
        &mut self.0
    }
}

/// As [`Scratch`], for an edit.
pub(crate) struct ScratchEdit(Edit);

impl ScratchEdit {
    #[inline]
    pub(crate) fn take() -> Self {
        Self(KEPT_EDIT.try_with(Cell::take).unwrap_or_default())
    }
}

impl Drop for ScratchEdit {
    #[inline]
    fn drop(&mut self) {
        let mut edit = std::mem::take(&mut self.0);
        if edit.capacity() <= MAX_KEPT_BYTES {
            edit.clear();
            let _ = KEPT_EDIT.try_with(|kept| kept.set(edit));
        }
    }
}

impl Deref for ScratchEdit {
    type Target = Edit;

    #[inline]
    fn deref(&self) -> &Edit {
        &self.0
    }
}

impl DerefMut for ScratchEdit {
    #[inline]
    fn deref_mut(&mut self) -> &mut Edit {
        &mut self.0
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn two_small_buffers_are_used_again_and_large_ones_are_not() {
        let places = |buffers: [&Scratch; 2]| buffers.map(|buffer| buffer.as_ptr() as usize);
        let mut outer = Scratch::take();
        let mut inner = Scratch::take();
        outer.extend_from_slice(b"outer");
        inner.extend_from_slice(b"inner");
        let before = places([&outer, &inner]);
        drop(inner);
        drop(outer);
        let outer = Scratch::take();
        let mut inner = Scratch::take();
        assert!(outer.is_empty() && inner.is_empty());
        assert_eq!(places([&outer, &inner]), before);
        inner.reserve(MAX_KEPT_BYTES + 1);
        drop(inner);
        assert_eq!(Scratch::take().capacity(), 0);
    }
}
