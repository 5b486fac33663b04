//! Converts the reply of a command to a Lua value.

use std::str::FromStr;

use crate::ffi::{Raise, Stack};

/// The field that marks an error which the server's statistics include already.
pub(crate) const COUNTED: &str = "ignore_error_stats_update";
const MALFORMED: Raise = Raise::Reply("the command gave no reply that a script can read");

/// Pushes the reply at the start of `input`, and advances past it.
pub(crate) fn push(stack: &mut Stack<'_>, input: &mut &[u8]) -> Result<(), Raise> {
    stack.require_room(input.len())?;
    let end = input.iter().position(|byte| *byte == b'\r').ok_or(MALFORMED)?;
    let (&kind, line) = take(input, end)?.split_first().ok_or(MALFORMED)?;
    match kind {
        b'$' | b'*' if line == b"-1" => stack.push_boolean(false),
        b'$' => stack.push_bytes(take(input, parse(line)?)?),
        b':' => stack.push_number(parse::<i64>(line)? as f64),
        b'_' => stack.push_nil(),
        b'#' => stack.push_boolean(line == b"t"),
        b'+' => stack.push_tagged("ok", line),
        b'(' => stack.push_tagged("big_number", line),
        b'-' => {
            push_error(stack, line);
            stack.push_boolean(true);
            stack.set_field(COUNTED);
        }
        b',' => {
            stack.push_table(0);
            stack.push_number(parse(line)?);
            stack.set_field("double");
        }
        b'=' => {
            let (format, text) = take(input, parse(line)?)?.split_at_checked(4).ok_or(MALFORMED)?;
            stack.push_table(0);
            stack.push_tagged("string", text);
            stack.push_bytes(&format[..3]);
            stack.set_field("format");
            stack.set_field("verbatim_string");
        }
        b'*' => {
            let len = parse(line)?;
            stack.push_table(len);
            for position in 1..=len {
                push(stack, input)?;
                stack.set_element(position);
            }
        }
        b'%' => push_entries(stack, input, parse(line)?, "map")?,
        b'~' => push_entries(stack, input, parse(line)?, "set")?,
        b'|' => {
            // Scripts do not see attributes.
            push_entries(stack, input, parse(line)?, "map")?;
            stack.pop();
            push(stack, input)?;
        }
        _ => return Err(MALFORMED),
    }
    Ok(())
}

/// Pushes an error reply. A text of one word gets the code `ERR`.
pub(crate) fn push_error(stack: &mut Stack<'_>, text: &[u8]) {
    let (code, mut message) = match text.iter().position(|byte| *byte == b' ') {
        Some(space) => text.split_at(space + 1),
        None => (b"ERR ".as_slice(), text),
    };
    while let [b'\r' | b'\n', rest @ ..] | [rest @ .., b'\r' | b'\n'] = message {
        message = rest;
    }
    stack.push_tagged("err", &[code, message].concat());
}

fn push_entries(
    stack: &mut Stack<'_>,
    input: &mut &[u8],
    len: usize,
    tag: &str,
) -> Result<(), Raise> {
    stack.push_table(0);
    stack.push_table(0);
    for _ in 0..len {
        push(stack, input)?;
        if tag == "set" {
            stack.push_boolean(true)
        } else {
            push(stack, input)?
        }
        stack.set()?;
    }
    stack.set_field(tag);
    Ok(())
}

/// Takes `len` bytes, and skips the line break after them.
fn take<'i>(input: &mut &'i [u8], len: usize) -> Result<&'i [u8], Raise> {
    let (taken, rest) = input.split_at_checked(len).ok_or(MALFORMED)?;
    *input = rest.strip_prefix(b"\r\n").ok_or(MALFORMED)?;
    Ok(taken)
}

fn parse<T: FromStr>(line: &[u8]) -> Result<T, Raise> {
    str::from_utf8(line).ok().and_then(|text| text.parse().ok()).ok_or(MALFORMED)
}
