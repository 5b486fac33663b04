//! [`Script`]: what a client sends, and the check of what it gets back.

use std::ops::Range;

use ferrokit_engine::Result;

/// Requests in their wire format, one after the other. A longer run repeats them.
pub(super) trait Script {
    /// How many requests there are.
    fn len(&self) -> usize;

    /// All of them, as they go over the wire.
    fn bytes(&self) -> &[u8];

    /// Where adjacent requests are in [`bytes`](Self::bytes).
    fn span(&self, requests: Range<usize>) -> Range<usize>;

    /// Checks the first reply in `bytes` against its request, and returns its length. `None` if it
    /// has not completely arrived.
    ///
    /// # Errors
    /// `Corruption` if it is a wrong one; `Io` if the server refused.
    fn take_reply(&mut self, request: usize, bytes: &[u8]) -> Result<Option<usize>>;
}
