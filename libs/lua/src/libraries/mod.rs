//! The libraries that Redis adds to Lua, and the functions of Lua's own that must be able to pause.

mod bit;
pub(crate) mod cjson;
mod cmsgpack;
mod collector;
#[cfg(test)]
mod comparison;
mod output;
mod patterns;
mod random;
mod redis;
pub(crate) mod register;
pub(crate) mod strings;
mod structs;
pub(crate) mod tables;
mod values;

use crate::ffi::{Native, Stack, Value};

type Functions = &'static [(&'static str, Native)];

/// Adds the libraries to the table on top of the stack.
pub(crate) fn install(stack: &mut Stack<'_>) {
    for (library, functions) in [
        ("_G", collector::FUNCTIONS),
        ("bit", bit::FUNCTIONS),
        ("cjson", cjson::FUNCTIONS),
        ("cmsgpack", cmsgpack::FUNCTIONS),
        ("math", random::FUNCTIONS),
        ("redis", redis::FUNCTIONS),
        ("string", patterns::FUNCTIONS),
        ("string", strings::FUNCTIONS),
        ("struct", structs::FUNCTIONS),
        ("table", tables::FUNCTIONS),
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
    stack.field(-1, "string");
    stack.push_stepwise::<patterns::Substitution>();
    stack.set_field("gsub");
    stack.pop();
    stack.field(-1, "coroutine");
    stack.follow_coroutines();
    stack.pop();
}
