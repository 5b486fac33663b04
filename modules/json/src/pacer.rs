//! [`Pacer`]: pauses a long loop, so that the other clients of its thread can run.

use ferrokit_module::pace::give_way;

/// The bytes that are parsed, printed or searched between two pauses.
pub(crate) const TURN_BYTES: usize = 32 << 10;
/// What a step costs beside its bytes.
const STEP_BYTES: usize = 8;

#[derive(Default)]
pub(crate) struct Pacer {
    bytes: usize,
}

impl Pacer {
    /// Counts a step over so many bytes.
    #[inline]
    pub(crate) async fn step(&mut self, bytes: usize) {
        self.bytes += STEP_BYTES + bytes;
        if self.bytes >= TURN_BYTES {
            self.bytes = 0;
            give_way().await;
        }
    }
}
