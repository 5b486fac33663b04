//! Splits Rust source into words and punctuation, and drops comments and quoted literals.

/// A word, `::`, or one character of punctuation.
pub(super) struct Token<'a> {
    pub(super) text: &'a str,
    pub(super) line: usize,
}

pub(super) fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

pub(super) fn tokens_of(mut rest: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut line = 1;
    while !rest.is_empty() {
        if let Some(len) = ignored_len(rest) {
            line += rest[..len].bytes().filter(|byte| *byte == b'\n').count();
            rest = &rest[len..];
        } else {
            let (text, after) = rest.split_at(token_len(rest));
            tokens.push(Token { text, line });
            rest = after;
        }
    }
    tokens
}

fn token_len(text: &str) -> usize {
    match text.find(|it| !is_in_word(it)) {
        Some(0) if text.starts_with("::") => 2,
        Some(0) => text.chars().next().map_or(0, char::len_utf8),
        end => end.unwrap_or(text.len()),
    }
}

/// The length of the white space, comment or literal with which `text` begins.
fn ignored_len(text: &str) -> Option<usize> {
    match text.as_bytes() {
        [b' ' | b'\t' | b'\r' | b'\n', ..] => Some(text.len() - text.trim_ascii_start().len()),
        [b'/', b'/', ..] => Some(text.find('\n').unwrap_or(text.len())),
        [b'/', b'*', ..] => text.find("*/").map(|end| end + 2),
        [b'"', ..] | [b'\'', b'\\', ..] => quoted_len(text.as_bytes()),
        // Any other apostrophe begins a lifetime.
        [b'\'', ..] if text.chars().nth(2) == Some('\'') => quoted_len(text.as_bytes()),
        [b'r', b'"' | b'#', ..] | [b'b' | b'c', b'r', b'"' | b'#', ..] => raw_string_len(text),
        _ => None,
    }
}

fn quoted_len(text: &[u8]) -> Option<usize> {
    let mut index = 1;
    while *text.get(index)? != text[0] {
        index += if text[index] == b'\\' { 2 } else { 1 };
    }
    Some(index + 1)
}

fn raw_string_len(text: &str) -> Option<usize> {
    let (_, after_prefix) = text.split_once('r')?;
    let (hashes, content) = after_prefix.split_once('"')?;
    if hashes.contains(|it| it != '#') {
        return None;
    }
    let (_, rest) = content.split_once(&format!("\"{hashes}"))?;
    Some(text.len() - rest.len())
}
