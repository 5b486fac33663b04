//! `string.find`, `match`, `gmatch` and `gsub`, with the results and messages of Lua 5.1. A search
//! can take exponential time, and Lua's own cannot pause.

mod items;
mod matcher;
mod pieces;
mod substitution;

use std::ops::Range;

use matcher::{Capture, Matcher};
pub(super) use substitution::Substitution;

use super::Functions;
use super::output::CHUNK_BYTES;
use crate::ffi::{BYTES_PER_WORK, Raise, Returned, Stack};

pub(super) const FUNCTIONS: Functions =
    &[("find", find), ("match", first_match), ("gmatch", all_matches), ("gfind", all_matches)];

const SUBJECT: i32 = 1;
const PATTERN: i32 = 2;
/// Where the search starts.
const START: i32 = 3;

fn find(stack: &mut Stack<'_>) -> Returned {
    prepare_strings(stack);
    let subject = stack.string_argument(SUBJECT)?;
    let whole_pattern = stack.string_argument(PATTERN)?;
    let from = start_argument(stack, subject.len())?;
    let pattern = up_to_zero(stack, whole_pattern)?;
    if stack.is_true(4) || !pattern.iter().copied().any(is_special) {
        let Some(start) = find_plain(stack, subject, whole_pattern, from)? else {
            return return_nil(stack);
        };
        push_bounds(stack, &(start..start + whole_pattern.len()));
        return Ok(2);
    }
    let (is_anchored, pattern) = split_anchor(pattern);
    let mut matcher = Matcher::new(stack, subject, pattern);
    let Some(whole) = matcher.find(from, is_anchored)? else { return return_nil(stack) };
    push_bounds(stack, &whole);
    Ok(2 + push_captures(stack, &matcher, &whole, matcher.captures())?)
}

fn first_match(stack: &mut Stack<'_>) -> Returned {
    prepare_strings(stack);
    let subject = stack.string_argument(SUBJECT)?;
    let pattern = up_to_zero(stack, stack.string_argument(PATTERN)?)?;
    let from = start_argument(stack, subject.len())?;
    let (is_anchored, pattern) = split_anchor(pattern);
    let mut matcher = Matcher::new(stack, subject, pattern);
    let Some(whole) = matcher.find(from, is_anchored)? else { return return_nil(stack) };
    push_captures(stack, &matcher, &whole, matcher.captures().max(1))
}

fn all_matches(stack: &mut Stack<'_>) -> Returned {
    prepare_strings(stack);
    stack.string_argument(SUBJECT)?;
    stack.string_argument(PATTERN)?;
    stack.truncate(PATTERN);
    stack.require_memory(0)?;
    stack.push_number(0.0);
    stack.make_iterator(next_match);
    Ok(1)
}

/// Here `^` is no anchor, and the start is an offset.
fn next_match(stack: &mut Stack<'_>) -> Returned {
    let subject = stack.string_argument(SUBJECT)?;
    let pattern = up_to_zero(stack, stack.string_argument(PATTERN)?)?;
    let from = stack.integer_argument(START)? as usize;
    let mut matcher = Matcher::new(stack, subject, pattern);
    let Some(whole) = matcher.find(from, false)? else { return Ok(0) };
    let results = push_captures(stack, &matcher, &whole, matcher.captures().max(1))?;
    drop(matcher);
    stack.push_number(behind(&whole) as f64);
    stack.replace(START);
    Ok(results)
}

fn prepare_strings(stack: &mut Stack<'_>) {
    stack.coerce_to_string(SUBJECT);
    stack.coerce_to_string(PATTERN);
}

/// The offset for a position that counts from 1, or from the end if it is negative.
fn start_argument(stack: &Stack<'_>, len: usize) -> Result<usize, Raise> {
    let position = stack.integer_argument_or(START, 1)?;
    let offset = if position < 0 { position + len as i64 } else { position - 1 };
    Ok(offset.clamp(0, len as i64) as usize)
}

/// In Lua 5.1 a zero byte ends a pattern.
fn up_to_zero<'p>(stack: &Stack<'_>, pattern: &'p [u8]) -> Result<&'p [u8], Raise> {
    stack.spend(pattern.len())?;
    Ok(&pattern[..memchr::memchr(0, pattern).unwrap_or(pattern.len())])
}

fn is_special(byte: u8) -> bool {
    matches!(byte, b'^' | b'$' | b'*' | b'+' | b'?' | b'.' | b'(' | b'[' | b'%' | b'-')
}

fn split_anchor(pattern: &[u8]) -> (bool, &[u8]) {
    pattern.strip_prefix(b"^").map_or((false, pattern), |rest| (true, rest))
}

/// Where the search for the next match starts.
fn behind(whole: &Range<usize>) -> usize {
    whole.end + usize::from(whole.is_empty())
}

/// Searches in overlapping windows, each in linear time.
fn find_plain(
    stack: &Stack<'_>,
    subject: &[u8],
    needle: &[u8],
    mut from: usize,
) -> Result<Option<usize>, Raise> {
    let stride = CHUNK_BYTES.max(needle.len());
    while from + needle.len() <= subject.len() {
        let window = &subject[from..subject.len().min(from + stride + needle.len())];
        let found = match needle {
            [byte] => memchr::memchr(*byte, window),
            _ => memchr::memmem::find(window, needle),
        };
        stack.spend(found.unwrap_or(window.len()) / BYTES_PER_WORK)?;
        if let Some(offset) = found {
            return Ok(Some(from + offset));
        }
        from += stride;
    }
    Ok(None)
}

fn return_nil(stack: &Stack<'_>) -> Returned {
    stack.push_nil();
    Ok(1)
}

fn push_bounds(stack: &Stack<'_>, whole: &Range<usize>) {
    stack.push_number((whole.start + 1) as f64);
    stack.push_number(whole.end as f64);
}

fn push_captures(
    stack: &Stack<'_>,
    matcher: &Matcher<'_>,
    whole: &Range<usize>,
    count: usize,
) -> Returned {
    for index in 0..count {
        match matcher.capture(index, whole)? {
            Capture::Position(position) => stack.push_number(position as f64),
            Capture::Text(text) => {
                stack.spend(text.len() / BYTES_PER_WORK)?;
                stack.return_bytes(text)?;
            }
        }
    }
    Ok(count as i32)
}
