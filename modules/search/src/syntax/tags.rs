//! What stands between the braces of `@field:{...}`.

use ferrokit_module::Result;

use super::scanner::{Scanner, lossy, unescape};
use super::{Pattern, Tag};
use crate::refusals;

const TAGS_MAX: usize = 1 << 16;

/// Reads the tags and the closing brace.
pub(super) fn list(input: &mut Scanner<'_>) -> Result<Vec<Tag>> {
    let mut tags = vec![tag(input)?];
    while input.take("|") {
        if tags.len() == TAGS_MAX {
            return Err(refusals::long_list(TAGS_MAX));
        }
        tags.push(tag(input)?);
    }
    input.expect("}")?;
    Ok(tags)
}

fn tag(input: &mut Scanner<'_>) -> Result<Tag> {
    input.skip_spaces();
    if let Some(pattern) = input.wildcard()? {
        return Ok(Tag::Pattern(Pattern::Wildcard(pattern)));
    }
    let is_open_before = input.take_adjacent("*");
    let text = match input.peek() {
        Some(b'"' | b'\'') => unescape(input.quoted()?),
        _ => match input.parameter()? {
            Some(value) => of_parameter(value, input),
            None => unquoted(input)?,
        },
    };
    let is_open_behind = input.take_adjacent("*");
    Ok(match (is_open_before, is_open_behind) {
        (false, false) => Tag::Exact(text),
        (false, true) => Tag::Pattern(Pattern::Prefix(lossy(text))),
        (true, false) => Tag::Pattern(Pattern::Suffix(lossy(text))),
        (true, true) => Tag::Pattern(Pattern::Infix(lossy(text))),
    })
}

/// A value needs no escapes, but may have them. A backslash before a letter or a digit stays.
fn of_parameter(value: &[u8], input: &Scanner<'_>) -> Vec<u8> {
    let mut bytes = value.trim_ascii_start().iter().copied().peekable();
    let mut text = Vec::with_capacity(value.len());
    while let Some(byte) = bytes.next() {
        let is_escaped =
            |next: &u8| byte == b'\\' && (next.is_ascii_punctuation() || *next == b' ');
        text.push(bytes.next_if(is_escaped).unwrap_or(byte));
    }
    if input.peek() != Some(b'*') {
        text.truncate(text.trim_ascii_end().len());
    }
    text
}

fn unquoted(input: &mut Scanner<'_>) -> Result<Vec<u8>> {
    let text = unescape(input.run(|byte| !b"{}|*".contains(&byte)));
    // The tags of documents are trimmed too.
    match text.trim_ascii_end() {
        [] => Err(input.error()),
        _ if input.peek() == Some(b'*') => Ok(text),
        trimmed => Ok(trimmed.to_vec()),
    }
}
