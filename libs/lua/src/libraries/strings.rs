//! The functions of `string` that go through all bytes of a string, with pauses.

use super::Functions;
use super::output::{CHUNK_BYTES, NUMBER_WORK, append};
use crate::ffi::{Returned, Stack, VALUE_WORK, Value};

pub(super) const FUNCTIONS: Functions = &[
    ("lower", |stack| convert(stack, <[u8]>::make_ascii_lowercase)),
    ("upper", |stack| convert(stack, <[u8]>::make_ascii_uppercase)),
    ("reverse", reverse),
    ("rep", repeat),
];

fn convert(stack: &mut Stack<'_>, change: fn(&mut [u8])) -> Returned {
    stack.coerce_to_string(1);
    let text = stack.string_argument(1)?;
    return_changed(stack, text.len(), text.chunks(CHUNK_BYTES), change)
}

fn reverse(stack: &mut Stack<'_>) -> Returned {
    stack.coerce_to_string(1);
    let text = stack.string_argument(1)?;
    return_changed(stack, text.len(), text.rchunks(CHUNK_BYTES), <[u8]>::reverse)
}

fn return_changed<'c>(
    stack: &Stack<'_>,
    len: usize,
    chunks: impl Iterator<Item = &'c [u8]>,
    change: fn(&mut [u8]),
) -> Returned {
    stack.require_memory(len)?;
    let mut out = Vec::with_capacity(len);
    for chunk in chunks {
        let start = out.len();
        out.extend_from_slice(chunk);
        change(&mut out[start..]);
        stack.spend(chunk.len())?;
    }
    stack.return_bytes(&out)
}

fn repeat(stack: &mut Stack<'_>) -> Returned {
    stack.coerce_to_string(1);
    let text = stack.string_argument(1)?;
    let times = (stack.integer_argument(2)? as i32).max(0) as usize;
    let len = text.len().saturating_mul(times);
    stack.require_memory(len)?;
    if len <= CHUNK_BYTES {
        stack.spend(len)?;
        return stack.return_bytes(&text.repeat(times));
    }
    let longer = (text.len() < CHUNK_BYTES).then(|| text.repeat(CHUNK_BYTES / text.len()));
    let block = longer.as_deref().unwrap_or(text);
    let mut out = Vec::with_capacity(len);
    while out.len() < len {
        let missing = len - out.len();
        append(stack, &mut out, &block[..missing.min(block.len())])?;
    }
    stack.return_bytes(&out)
}

/// The guard of a function that reads all its arguments and cannot pause. Its work is counted in
/// advance.
pub(crate) fn count_arguments(stack: &mut Stack<'_>) -> Returned {
    let work = stack.values().map(|value| match value {
        Value::String(text) => VALUE_WORK + text.len(),
        _ => NUMBER_WORK,
    });
    stack.spend(work.sum()).map(|()| 0)
}
