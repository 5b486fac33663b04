//! Compiles source text.

use std::ffi::{CStr, c_char, c_void};

use mlua_sys::{self as sys, lua_State};

use super::{Raise, Stack};

/// The parser takes quadratic time for some texts, so it gets small pieces.
const PIECE_BYTES: usize = 256;
const WORK_PER_BYTE: usize = 16;

/// The text that the parser has not read yet.
struct Source<'s> {
    rest: &'s [u8],
    /// Absent outside of a script, where no host could pause.
    pacer: Option<&'s Stack<'s>>,
    stop: Option<Raise>,
}

impl Stack<'_> {
    /// Compiles source text. Pushes its function and returns true, or pushes a message.
    pub(crate) fn compile(&self, code: &[u8], name: &CStr) -> bool {
        self.parse(&mut Source { rest: code, pacer: None, stop: None }, name)
    }

    /// Like [`Self::compile`], for a running script.
    pub(crate) fn compile_paced(&self, code: &[u8], name: &CStr) -> Result<bool, Raise> {
        let mut source = Source { rest: code, pacer: Some(self), stop: None };
        let is_compiled = self.parse(&mut source, name);
        source.stop.map_or(Ok(is_compiled), Err)
    }

    fn parse(&self, source: &mut Source<'_>, name: &CStr) -> bool {
        // Lua trusts bytecode, which it knows by the first byte. After a space that byte is a
        // syntax error.
        if source.rest.starts_with(b"\x1b") {
            source.rest = b" \x1b";
        }
        self.reserve(1);
        self.shared.may_fail.set(true);
        let source = std::ptr::from_mut(source).cast();
        // SAFETY: There is room, `read` gets the source it expects, and the parser catches its own
        // errors.
        let status = unsafe { sys::lua_load(self.lua, read, source, name.as_ptr()) };
        self.shared.may_fail.set(false);
        status == 0
    }
}

/// Lua's `lua_Reader`. A pause leaves the Lua state alone, and a stop ends the text.
unsafe extern "C-unwind" fn read(
    _: *mut lua_State,
    source: *mut c_void,
    len: *mut usize,
) -> *const c_char {
    // SAFETY: This is the pointer that `parse` gave to Lua.
    let source = unsafe { &mut *source.cast::<Source<'_>>() };
    let piece_bytes = source.rest.len().min(PIECE_BYTES);
    if let Some(stack) = source.pacer
        && let Err(stop) = stack.spend(piece_bytes * WORK_PER_BYTE)
    {
        source.stop = Some(stop);
        source.rest = &[];
    }
    let piece = source.rest.split_off(..piece_bytes).unwrap_or_default();
    // SAFETY: Lua passes a place for the length.
    unsafe { len.write(piece.len()) };
    piece.as_ptr().cast()
}
