//! [`Scratch`]: memory that commands reuse.

use ferrokit_protocol::ReplySegment;

/// How many keys and replies it keeps room for.
const KEPT_ENTRIES: usize = 1024;

/// Memory that commands reuse.
#[derive(Default)]
pub(crate) struct Scratch {
    /// When the request began that counts for its slot, and where its reply begins.
    pub(super) metered_from: Option<(std::time::Duration, usize)>,
    /// The handler of a run has done nothing, so that each request must run by itself.
    pub(super) is_run_declined: bool,
    keys: Vec<&'static [u8]>,
    pub(super) segments: Vec<ReplySegment>,
}

impl Scratch {
    /// Frees what a large command has left.
    pub(crate) fn shrink(&mut self) {
        self.segments.clear();
        self.segments.shrink_to(KEPT_ENTRIES);
    }

    /// An empty vector of keys, which must be given back.
    pub(crate) fn take_keys<'a>(&mut self) -> Vec<&'a [u8]> {
        std::mem::take(&mut self.keys)
    }

    /// Keeps the memory of the vector.
    pub(crate) fn give_back_keys(&mut self, mut keys: Vec<&[u8]>) {
        keys.clear();
        keys.shrink_to(KEPT_ENTRIES);
        // The vector is empty, so collecting keeps just its allocation.
        self.keys = keys.into_iter().map(|_| -> &'static [u8] { &[] }).collect();
    }
}
