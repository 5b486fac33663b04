//! [`Pacer`]: pauses a long loop, so that the other clients of its thread can run.

/// The bytes that are parsed, printed or searched between two pauses.
pub(crate) const TURN_BYTES: usize = 32 << 10;
/// What a step costs beside its bytes.
const STEP_BYTES: usize = 8;

/// Its unit of work is a byte.
pub(crate) type Pacer = ferrokit_primitives::pace::Pacer<TURN_BYTES, STEP_BYTES>;
