//! [`Sandbox`]: the environment of scripts, which no script can change.
//!
//! Scripts see the globals and the libraries through views: empty tables whose metatables forward
//! reads and refuse writes. `sandbox.lua` builds them. The functions of Lua that ignore metatables,
//! that trust their arguments too much, or that can run long, get guards here.

use std::ffi::{CStr, CString};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use crate::ffi::{Native, Raise, Reference, Returned, Stack, State, Value};
use crate::libraries::{self, strings, tables};

const SOURCE_NAME: &CStr = c"=sandbox";
/// The size of the stack that Lua gives a C function.
const RESULTS_MAX: i32 = 8000;

const GUARDS: &[(&str, &[&str], Native)] = &[
    ("_G", &["rawset", "setmetatable"], refuse_view),
    ("table", &["insert"], |stack| refuse_view(stack).and_then(|_| tables::pace_insert(stack))),
    ("table", &["remove"], tables::pace_remove),
    ("table", &["sort"], tables::pace_sort),
    ("_G", &["rawget", "next"], look_through_view),
    ("table", &["foreach"], |stack| {
        look_through_view(stack).and_then(|_| tables::pace_callback(stack))
    }),
    ("table", &["foreachi"], tables::pace_callback),
    ("_G", &["pairs"], copy_view),
    ("_G", &["unpack"], check_range),
    ("string", &["format"], strings::count_arguments),
    ("_G", &["tonumber"], strings::count_arguments),
    // Each coroutine counts its own instructions, so a tree of short ones would never pause.
    ("coroutine", &["create"], |stack| stack.pace().map(|()| 0)),
];

/// The parts of the environment that only the interpreter can reach.
pub(crate) struct Sandbox {
    /// The globals of scripts and functions.
    pub(crate) running: Reference,
    /// The globals of a library while it is loaded.
    pub(crate) loading: Reference,
    /// The metatable that decides which of the two is seen.
    switch: Reference,
    /// The one that it shows.
    shown: Reference,
    handler: Reference,
}

impl Sandbox {
    /// `None` if the memory limit is too low, or the version is not three numbers.
    pub(crate) fn install(state: &mut State, version: &str) -> Option<Self> {
        let mut stack = state.stack();
        stack.push_globals();
        libraries::install(&mut stack);
        stack.push_native(load_string);
        stack.set_field("loadstring");
        for (library, names, guard) in GUARDS {
            stack.field(1, library);
            for name in *names {
                stack.field(2, name);
                stack.guard(*guard);
                stack.set_field(name);
            }
            stack.pop();
        }
        stack.pop();
        stack.push_handler(note_position);
        stack.compile(include_bytes!("sandbox.lua"), SOURCE_NAME).then_some(())?;
        stack.push_bytes(version.as_bytes());
        let has_returned = pin!(state.begin(None)).poll(&mut Context::from_waker(Waker::noop()));
        (has_returned == Poll::Ready(true)).then_some(())?;

        let mut stack = state.stack();
        stack.field(2, "environment");
        stack.set_globals();
        let [running, loading, switch] = ["running", "loading", "switch"].map(|name| {
            stack.field(2, name);
            stack.keep()
        });
        stack.pop();
        Some(Self { running, loading, switch, shown: running, handler: stack.keep() })
    }

    /// Shows these globals to the next call, and leaves only its error handler on the stack.
    pub(crate) fn prepare(&mut self, stack: &mut Stack<'_>, globals: Reference) {
        if self.shown != globals {
            stack.push_kept(self.switch);
            stack.push_kept(globals);
            stack.set_field("__index");
            self.shown = globals;
        }
        stack.truncate(0);
        stack.push_kept(self.handler);
    }
}

fn note_position(stack: &mut Stack<'_>) -> Returned {
    stack.run().failed_at = stack.position(SOURCE_NAME);
    Ok(1)
}

fn load_string(stack: &mut Stack<'_>) -> Returned {
    let code = stack.text_argument(1)?;
    let name = stack.text(2).unwrap_or_else(|| code.clone());
    stack.spend(name.len())?;
    let name = &name[..memchr::memchr(0, &name).unwrap_or(name.len())];
    let name = CString::new(name).unwrap_or_default();
    stack.push_nil();
    Ok(if stack.compile_paced(&code, &name)? { 1 } else { 2 })
}

/// If the first argument is a view, replaces it with its content.
fn open_view(stack: &mut Stack<'_>) -> bool {
    let top = stack.top();
    if stack.value(1) != Value::Table || !stack.push_metatable(1) {
        return false;
    }
    stack.push_null();
    let is_view = stack.get(-2) == Value::Table;
    if is_view {
        stack.replace(1);
    }
    stack.truncate(top);
    is_view
}

fn refuse_view(stack: &mut Stack<'_>) -> Returned {
    if !open_view(stack) {
        return Ok(0);
    }
    stack.push_bytes(b"Attempt to modify a readonly table");
    Err(Raise::Top)
}

fn look_through_view(stack: &mut Stack<'_>) -> Returned {
    open_view(stack);
    Ok(0)
}

/// `pairs` returns its argument, so it must not get the content itself.
fn copy_view(stack: &mut Stack<'_>) -> Returned {
    if open_view(stack) {
        stack.require_room(0)?;
        stack.truncate(1);
        stack.push_table(0);
        stack.for_each(1, |stack, key, value| {
            [2, key, value].into_iter().for_each(|index| stack.push_copy(index));
            stack.set()
        })?;
        stack.replace(1);
    }
    Ok(0)
}

/// Lua's `unpack` subtracts its bounds in 32 bits, which can overflow.
fn check_range(stack: &mut Stack<'_>) -> Returned {
    if stack.value(1) != Value::Table {
        return Ok(0);
    }
    let first = f64::from(stack.integer_argument_or(2, 1)? as i32);
    let last = f64::from(stack.integer_argument_or(3, stack.len(1) as i64)? as i32);
    if last - first >= f64::from(RESULTS_MAX) {
        return Err("too many results to unpack".into());
    }
    stack.spend((last - first) as usize)?;
    // Lua must see the very bounds that were checked.
    for (index, bound) in (2..=stack.top()).zip([first, last]) {
        stack.push_number(bound);
        stack.replace(index);
    }
    Ok(0)
}
