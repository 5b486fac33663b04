//! `cjson`: JSON with the interface and the messages of Lua CJSON. Strings are bytes, which need
//! not be UTF-8.

mod decode;
mod encode;

use std::ops::RangeInclusive;

use super::Functions;
use crate::ffi::{Raise, Returned, Stack, Value};

pub(super) const FUNCTIONS: Functions = &[
    ("encode", encode::encode),
    ("decode", decode::decode),
    ("encode_max_depth", |stack| integer(stack, 1, 1..=i32::MAX, |it| &mut it.encode_depth_max)),
    ("decode_max_depth", |stack| integer(stack, 1, 1..=i32::MAX, |it| &mut it.decode_depth_max)),
    ("encode_number_precision", |stack| integer(stack, 1, 1..=14, |it| &mut it.digits)),
    ("encode_keep_buffer", |stack| switch(stack, Positions::OnOff, |it| &mut it.keeps_buffer)),
    ("encode_invalid_numbers", |stack| {
        switch(stack, Positions::OnOffNull, |it| &mut it.encodes_invalid)
    }),
    ("decode_invalid_numbers", |stack| {
        switch(stack, Positions::OnOff, |it| &mut it.decodes_invalid)
    }),
    ("encode_sparse_array", sparse_array),
];

/// The nesting that fits the machine stack, whatever a script allows.
const DEPTH_MAX: i32 = 2000;

#[derive(Clone, Copy, PartialEq)]
enum Switch {
    Off,
    On,
    /// Infinity and NaN are encoded as `null`.
    Null,
}

/// What a script has configured.
#[derive(Clone, Copy)]
pub(crate) struct Settings {
    encode_depth_max: i32,
    decode_depth_max: i32,
    digits: i32,
    /// A hint on allocation, without an effect on results.
    keeps_buffer: Switch,
    encodes_invalid: Switch,
    decodes_invalid: Switch,
    /// Whether an array that is too sparse becomes an object, or an error.
    converts_sparse: Switch,
    /// An array is too sparse with more positions for each element than this.
    sparse_ratio: i32,
    /// An array up to this length is never too sparse.
    sparse_safe_len: i32,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            encode_depth_max: 1000,
            decode_depth_max: 1000,
            digits: 14,
            keeps_buffer: Switch::On,
            encodes_invalid: Switch::Off,
            decodes_invalid: Switch::On,
            converts_sparse: Switch::Off,
            sparse_ratio: 2,
            sparse_safe_len: 10,
        }
    }
}

fn require_one_argument(stack: &Stack<'_>) -> Result<(), Raise> {
    if stack.top() == 1 { Ok(()) } else { Err(Raise::Argument(1, "expected 1 argument".into())) }
}

/// Changes a setting if the argument is given, and pushes its value.
fn integer(
    stack: &Stack<'_>,
    index: i32,
    range: RangeInclusive<i32>,
    setting: fn(&mut Settings) -> &mut i32,
) -> Returned {
    let mut run = stack.run();
    let setting = setting(&mut run.json);
    let value = stack.integer_argument_or(index, (*setting).into())?;
    *setting = i32::try_from(value).ok().filter(|it| range.contains(it)).ok_or_else(|| {
        Raise::Argument(
            1,
            format!("expected integer between {} and {}", range.start(), range.end()),
        )
    })?;
    stack.return_number(*setting)
}

/// The values that a switch accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Positions {
    OnOff,
    OnOffNull,
}

/// Changes a setting if the first argument is given, and pushes its value.
fn switch(
    stack: &Stack<'_>,
    positions: Positions,
    setting: fn(&mut Settings) -> &mut Switch,
) -> Returned {
    let mut run = stack.run();
    let setting = setting(&mut run.json);
    *setting = match stack.value(1) {
        Value::Nil => *setting,
        Value::Boolean(false) | Value::String(b"off") => Switch::Off,
        Value::Boolean(true) | Value::String(b"on") => Switch::On,
        Value::String(b"null") if positions == Positions::OnOffNull => Switch::Null,
        _ => {
            let option = stack.text_argument(1)?;
            return Err(Raise::Argument(1, format!("invalid option '{}'", option.escape_ascii())));
        }
    };
    match *setting {
        Switch::Null => stack.push_bytes(b"null"),
        other => stack.push_boolean(other == Switch::On),
    }
    Ok(1)
}

fn sparse_array(stack: &mut Stack<'_>) -> Returned {
    // The results must not take the places of missing arguments.
    (stack.top()..3).for_each(|_| stack.push_nil());
    switch(stack, Positions::OnOff, |it| &mut it.converts_sparse)?;
    integer(stack, 2, 0..=i32::MAX, |it| &mut it.sparse_ratio)?;
    integer(stack, 3, 0..=i32::MAX, |it| &mut it.sparse_safe_len)?;
    Ok(3)
}
