//! Splitting values into words, and quoting them.

use super::value::ParameterValue;

pub(crate) use ferrokit_protocol::split_line;

/// The words of a value that is given as one text.
pub(crate) fn of_value<'v>(parameter: &dyn ParameterValue, value: &'v [u8]) -> Vec<&'v [u8]> {
    if !parameter.is_list() {
        return vec![value];
    }
    let words: Vec<&[u8]> =
        value.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect();
    if words.is_empty() { vec![b""] } else { words }
}

/// Appends a word, quoted so that [`split_line`] returns it unchanged.
pub(crate) fn push_quoted(line: &mut Vec<u8>, word: &[u8]) {
    let is_plain = !word.is_empty()
        && word.iter().all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\'' | b'\\'));
    // A line that begins with `#` would be a comment.
    if is_plain && word.first() != Some(&b'#') {
        return line.extend_from_slice(word);
    }
    line.push(b'"');
    for &byte in word {
        match byte {
            b'\'' => line.push(byte),
            _ => line.extend(byte.escape_ascii()),
        }
    }
    line.push(b'"');
}
