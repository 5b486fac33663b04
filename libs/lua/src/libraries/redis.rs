//! `redis`: commands, replies and the log. The constants are in `sandbox.lua`.

use std::mem::take;

use super::output::CHUNK_BYTES;
use super::{Functions, register};
use crate::ffi::{Raise, Returned, Stack, Value};
use crate::numbers::{push_bulk, push_bulk_number, push_header};
use crate::{LogLevel, Protocol, from_resp, hexadecimal};

pub(super) const FUNCTIONS: Functions = &[
    ("call", |stack| if call(stack)? { Ok(1) } else { Err(Raise::Top) }),
    ("pcall", |stack| call(stack).map(|_| 1)),
    ("acl_check_cmd", check_permission),
    ("error_reply", |stack| {
        make_reply(stack, |stack, text| {
            from_resp::push_error(stack, text.strip_prefix(b"-").unwrap_or(text))
        })
    }),
    ("status_reply", |stack| make_reply(stack, |stack, text| stack.push_tagged("ok", text))),
    ("log", log),
    ("register_function", register::register),
    ("set_repl", set_replication),
    ("setresp", set_protocol),
    ("sha1hex", sha1_hex),
];

/// Runs a command and pushes its reply. Returns false if that is an error.
fn call(stack: &mut Stack<'_>) -> Result<bool, Raise> {
    if let Err(message) = encode_request(stack) {
        stack.push_error(message);
        return Ok(false);
    }
    stack.truncate(0);
    stack.with_host(|stack, host, waiter| {
        let request = take(&mut stack.run().request);
        let protocol = stack.run().protocol;
        let mut reply = host.call(&request, protocol, waiter)?;
        stack.run().request = request;
        let is_error = reply.starts_with(b"-");
        Ok(from_resp::push(stack, &mut reply).map(|()| !is_error))
    })?
}

fn encode_request(stack: &Stack<'_>) -> Result<(), &'static str> {
    let arguments = stack.values();
    if arguments.len() == 0 {
        return Err("Please specify at least one argument for this redis lib call");
    }
    let request = &mut stack.run().request;
    request.clear();
    push_header(request, b'*', arguments.len() as i64);
    for argument in arguments {
        match argument {
            Value::String(bytes) if !stack.has_memory(request.len() + bytes.len()) => {
                return Err("not enough memory");
            }
            Value::String(bytes) => push_bulk(request, b'$', bytes),
            Value::Number(number) => push_bulk_number(request, number),
            _ => return Err("Lua redis lib command arguments must be strings or integers"),
        }
    }
    Ok(())
}

fn check_permission(stack: &mut Stack<'_>) -> Returned {
    encode_request(stack).map_err(Raise::Reply)?;
    let is_permitted = stack.with_host(|stack, host, _| Ok(host.permits(&stack.run().request)))?;
    let unknown = Raise::Reply("Invalid command passed to redis.acl_check_cmd()");
    stack.push_boolean(is_permitted.ok_or(unknown)?);
    Ok(1)
}

fn make_reply(stack: &mut Stack<'_>, push: fn(&mut Stack<'_>, &[u8])) -> Returned {
    stack.require_room(0)?;
    match stack.value(1) {
        Value::String(text) if stack.top() == 1 => {
            let text = text.to_vec();
            push(stack, &text);
        }
        _ => stack.push_error("wrong number or type of arguments"),
    }
    Ok(1)
}

fn log(stack: &mut Stack<'_>) -> Returned {
    if stack.top() < 2 {
        return Err(Raise::Reply("redis.log() requires two arguments or more."));
    }
    let level = match stack.number(1).map(|level| level as i64) {
        Some(0) => LogLevel::Debug,
        Some(1) => LogLevel::Verbose,
        Some(2) => LogLevel::Notice,
        Some(3) => LogLevel::Warning,
        Some(_) => return Err(Raise::Reply("Invalid debug level.")),
        None => return Err(Raise::Reply("First argument must be a number (log level).")),
    };
    let words: Vec<_> = (2..=stack.top()).filter_map(|index| stack.text(index)).collect();
    stack.require_room(words.iter().map(|word| word.len()).sum())?;
    let message = String::from_utf8_lossy(&words.join(&b' ')).into_owned();
    stack.with_host(|_, host, _| host.log(level, message)).map(|()| 0)
}

/// Scripts use this to keep temporary keys out of the log. An engine's log is its data, so every
/// write is logged all the same.
fn set_replication(stack: &mut Stack<'_>) -> Returned {
    match (stack.top(), stack.number(1).unwrap_or(0.0) as i64) {
        (1, 0..=3) => Ok(0),
        (1, _) => Err(Raise::Reply(
            "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        )),
        _ => Err(Raise::Reply("redis.set_repl() requires one argument.")),
    }
}

fn set_protocol(stack: &mut Stack<'_>) -> Returned {
    stack.run().protocol = match (stack.top(), stack.number(1).unwrap_or(0.0) as i64) {
        (1, 2) => Protocol::Resp2,
        (1, 3) => Protocol::Resp3,
        (1, _) => return Err(Raise::Reply("RESP version must be 2 or 3.")),
        _ => return Err(Raise::Reply("redis.setresp() requires one argument.")),
    };
    Ok(0)
}

fn sha1_hex(stack: &mut Stack<'_>) -> Returned {
    if stack.top() != 1 {
        return Err(Raise::Reply("wrong number of arguments"));
    }
    let mut hash = sha1_smol::Sha1::new();
    for chunk in stack.text(1).unwrap_or_default().chunks(CHUNK_BYTES) {
        stack.spend(chunk.len())?;
        hash.update(chunk);
    }
    stack.return_bytes(&hexadecimal(hash.digest()))
}
