//! What stands between the braces of `@field:{...}`.

use ferrokit_module::Result;

use super::scanner::{Scanner, lossy, unescape};
use super::{Pattern, Tag};
use crate::refusals;

const TAGS_MAX: usize = 1 << 16;

/// Reads the tags and the closing brace.
pub(super) fn list(input: &mut Scanner<'_>) -> Result<Vec<Tag>> {
    let mut tags = Vec::new();
    add_tag(input, &mut tags)?;
    while input.take("|") {
        if tags.len() >= TAGS_MAX {
            return Err(refusals::long_list(TAGS_MAX));
        }
        add_tag(input, &mut tags)?;
    }
    input.expect("}")?;
    Ok(tags)
}

fn add_tag(input: &mut Scanner<'_>, tags: &mut Vec<Tag>) -> Result<()> {
    input.skip_spaces();
    if let Some(pattern) = input.wildcard()? {
        tags.push(Tag::Pattern(Pattern::Wildcard(pattern)));
        return Ok(());
    }
    let is_open_before = input.take_adjacent("*");
    let (text, literal) = match input.peek() {
        Some(b'"' | b'\'') => (unescape(input.quoted()?), None),
        _ => match input.parameter()? {
            Some(value) => readings_of(value, input),
            None => (unquoted(input)?, None),
        },
    };
    let is_open_behind = input.take_adjacent("*");
    let tag = |text| match (is_open_before, is_open_behind) {
        (false, false) => Tag::Exact(text),
        (false, true) => Tag::Pattern(Pattern::Prefix(lossy(text))),
        (true, false) => Tag::Pattern(Pattern::Suffix(lossy(text))),
        (true, true) => Tag::Pattern(Pattern::Infix(lossy(text))),
    };
    tags.push(tag(text));
    tags.extend(literal.map(tag));
    Ok(())
}

/// A parameter needs no escapes, but may have them. So one with backslashes stands for two tags.
fn readings_of(value: &[u8], input: &Scanner<'_>) -> (Vec<u8>, Option<Vec<u8>>) {
    let text = without_escapes(value, input);
    if text.is_empty() {
        // Spaces alone do not ask for the empty tag.
        return (value.to_vec(), None);
    }
    let has_escapes = value.contains(&b'\\') && text != value;
    (text, has_escapes.then(|| value.to_vec()))
}

/// A backslash before a letter or a digit stays.
fn without_escapes(value: &[u8], input: &Scanner<'_>) -> Vec<u8> {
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
