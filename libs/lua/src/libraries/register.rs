//! `redis.register_function`, with which a library declares a [`Function`].

use crate::Flags;
use crate::ffi::{Raise, Reference, Returned, Stack, Value};

/// A function of a library.
#[derive(Debug, Clone, Default)]
pub struct Function {
    /// Its name, which passes [`check_name`].
    pub name: String,
    /// What FUNCTION LIST says about it.
    pub description: Option<Vec<u8>>,
    /// What it may do.
    pub flags: Flags,
}

/// Checks the name of a library or a function.
///
/// # Errors
/// The message for the client, without an error code.
pub fn check_name(name: &[u8]) -> Result<&str, &'static str> {
    let is_valid =
        !name.is_empty() && name.iter().all(|it| it.is_ascii_alphanumeric() || *it == b'_');
    str::from_utf8(name).ok().filter(|_| is_valid).ok_or(
        "Library names can only contain letters, numbers, or underscores(_) and must be at least \
         one character long",
    )
}

type Declared = Result<(Function, Reference), &'static str>;

pub(super) fn register(stack: &mut Stack<'_>) -> Returned {
    let declared = match stack.top() {
        _ if stack.run().registered.is_none() => {
            Err("redis.register_function can only be called on FUNCTION LOAD command")
        }
        1 => by_names(stack),
        2 => by_positions(stack),
        _ => Err("wrong number of arguments to redis.register_function"),
    };
    let (function, callback) = declared.map_err(Raise::Reply)?;
    let mut run = stack.run();
    run.registered_bytes += size_of::<Function>()
        + 2 * function.name.len()
        + function.description.as_ref().map_or(0, Vec::len);
    stack.require_room(run.registered_bytes)?;
    match run
        .registered
        .get_or_insert_default()
        .insert(function.name.to_ascii_lowercase(), (function, callback))
    {
        Some(_) => Err(Raise::Reply("Function already exists in the library")),
        None => Ok(0),
    }
}

fn by_positions(stack: &mut Stack<'_>) -> Declared {
    let name = stack.text(1).ok_or("first argument to redis.register_function must be a string")?;
    if stack.value(2) != Value::Function {
        return Err("second argument to redis.register_function must be a function");
    }
    Ok((Function { name: check_name(&name)?.to_owned(), ..Function::default() }, stack.keep()))
}

fn by_names(stack: &mut Stack<'_>) -> Declared {
    if stack.value(1) != Value::Table {
        return Err(
            "calling redis.register_function with a single argument is only applicable to \
                    Lua table (representing named arguments).",
        );
    }
    let mut name = None;
    let mut description = None;
    let mut callback = None;
    let mut flags = Flags::default();
    stack.for_each(1, |stack, key, value| {
        let key = stack
            .text(key)
            .ok_or("named argument key given to redis.register_function is not a string")?;
        let text = stack.text(value).map(Vec::from);
        match key.to_ascii_lowercase().as_slice() {
            b"function_name" => {
                name = Some(text.ok_or(
                    "function_name argument given to redis.register_function must be a string",
                )?)
            }
            b"description" => {
                description = Some(text.ok_or(
                    "description argument given to redis.register_function must be a string",
                )?)
            }
            b"callback" if stack.value(value) == Value::Function => callback = Some(stack.keep()),
            b"callback" => {
                return Err(
                    "callback argument given to redis.register_function must be a function",
                );
            }
            b"flags" => flags = read_flags(stack, value)?,
            _ => return Err("unknown argument given to redis.register_function"),
        }
        Ok(())
    })?;
    let name = name.ok_or("redis.register_function must get a function name argument")?;
    let callback = callback.ok_or("redis.register_function must get a callback argument")?;
    Ok((Function { name: check_name(&name)?.to_owned(), description, flags }, callback))
}

fn read_flags(stack: &mut Stack<'_>, table: i32) -> Result<Flags, &'static str> {
    if stack.value(table) != Value::Table {
        return Err(
            "flags argument to redis.register_function must be a table representing function flags",
        );
    }
    let mut flags = Flags::default();
    let mut position = 1;
    while stack.element(table, position) != Value::Nil {
        let name = stack.text(-1).unwrap_or_default().to_ascii_lowercase();
        flags = flags.with(&name).ok_or("unknown flag given")?;
        stack.pop();
        position += 1;
    }
    Ok(flags)
}
