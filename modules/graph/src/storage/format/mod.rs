//! The stored forms, without access to the store. Any bytes may be given to their decoders.

pub(super) mod index_keys;
pub(super) mod keys;
pub(super) mod progress;
pub(super) mod record;
pub(super) mod run;
pub(super) mod schema;
pub(super) mod state;
pub(super) mod values;

use ferrokit_primitives::leb128;

#[inline(always)]
fn take_u32(rest: &mut &[u8]) -> Option<u32> {
    leb128::take(rest)?.try_into().ok()
}

#[inline]
fn push_u32(out: &mut Vec<u8>, number: u32) {
    leb128::push(out, number.into());
}
