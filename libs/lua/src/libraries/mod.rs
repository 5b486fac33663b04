//! The libraries that Redis adds to Lua.

mod bit;
pub(crate) mod cjson;
mod cmsgpack;
mod random;
mod redis;
pub(crate) mod register;
mod structs;
mod values;

use crate::ffi::{Native, Stack, Value};

type Functions = &'static [(&'static str, Native)];

/// Adds the libraries to the table on top of the stack.
pub(crate) fn install(stack: &mut Stack<'_>) {
    for (library, functions) in [
        ("bit", bit::FUNCTIONS),
        ("cjson", cjson::FUNCTIONS),
        ("cmsgpack", cmsgpack::FUNCTIONS),
        ("math", random::FUNCTIONS),
        ("redis", redis::FUNCTIONS),
        ("struct", structs::FUNCTIONS),
    ] {
        if stack.field(-1, library) == Value::Nil {
            stack.pop();
            stack.push_table(0);
        }
        for (name, function) in functions {
            stack.push_native(*function);
            stack.set_field(name);
        }
        if library == "cjson" {
            stack.push_null();
            stack.set_field("null");
        }
        stack.set_field(library);
    }
}
