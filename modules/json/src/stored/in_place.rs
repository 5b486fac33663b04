//! The most common write, as one edit of the engine: a new value for a field that lies in the state.

use ferrokit_module::types::StateEdit;
use smallvec::SmallVec;

use super::{INLINE_BYTES_MAX, State, inline_child, is_self_contained};
use crate::limits::{DEPTH_MAX, DOCUMENT_BYTES_MAX};
use crate::path::Step;
use crate::value::packed::{self, HEADER_BYTES_MAX};

/// Replaces the value behind some steps by a packed one. Returns `None`, and has written nothing, if
/// that takes more than an edit of the state, or may exceed a limit.
pub(crate) fn replace_in_place(edit: &mut StateEdit<'_>, steps: &[Step], new: &[u8]) -> Option<()> {
    let bytes = edit.state();
    let state = State::parse(bytes).ok()??;
    let mut parents = SmallVec::<[&[u8]; 8]>::new();
    let mut old = state.root;
    for step in steps {
        parents.push(old);
        old = inline_child(old, step)?;
    }
    // The length of each parent may become wide.
    let root_len_max = state.root.len() - old.len() + new.len() + steps.len() * HEADER_BYTES_MAX;
    if root_len_max > INLINE_BYTES_MAX
        || state.entry_bytes + root_len_max > DOCUMENT_BYTES_MAX
        || !is_self_contained(old)
        || packed::is_deeper_than(new, DEPTH_MAX.checked_sub(steps.len())?)
    {
        return None;
    }
    let offset_of = |part: &[u8]| part.as_ptr().addr() - bytes.as_ptr().addr();
    edit.splice(offset_of(old)..offset_of(old) + old.len(), new);
    let mut growth = new.len().cast_signed() - old.len().cast_signed();
    while let Some(parent) = parents.pop().filter(|_| growth != 0) {
        let contents = packed::contents(parent);
        let old_len = offset_of(parent) + 1..offset_of(contents);
        let new_len = packed::encode_len(contents.len().saturating_add_signed(growth));
        growth += new_len.len().cast_signed() - old_len.len().cast_signed();
        edit.splice(old_len, &new_len);
    }
    Some(())
}
