//! [`split_words()`] splits an inline request into words, [`split_line()`] any line.

use crate::arguments::{Arguments, Place};

/// Splits a line into words. A word may have quoted parts: `"..."` with escapes (`\n`, `\xHH`, ...)
/// or `'...'` with `\'` only. A closing quote must end the word. Returns `None` if a quote stays
/// open.
pub(crate) fn split_words(line: &[u8], arguments: &mut Arguments) -> Option<()> {
    let mut rest = line;
    loop {
        let space = rest.iter().take_while(|byte| is_space(**byte)).count();
        rest = rest.get(space..)?;
        if rest.is_empty() {
            return Some(());
        }
        let start = arguments.unescaped.len();
        rest = take_word(rest, &mut arguments.unescaped)?;
        let len = arguments.unescaped.len() - start;
        arguments
            .places
            .push(Place { start: u32::try_from(start).ok()?, len: u32::try_from(len).ok()? });
    }
}

/// Splits a line by the same rules.
pub fn split_line(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut arguments = Arguments { is_inline: true, ..Arguments::new() };
    split_words(line, &mut arguments)?;
    Some(arguments.command(line).from(0).map(Vec::from).collect())
}

/// Appends the first word of `rest` to `out`. Returns the remaining text.
fn take_word<'a>(mut rest: &'a [u8], out: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        match rest {
            [] => return Some(rest),
            [b' ' | b'\n' | b'\r' | b'\t', ..] => return Some(rest),
            [quote @ (b'"' | b'\''), after @ ..] => {
                let after = take_quoted(*quote, after, out)?;
                let ends = after.first().is_none_or(|byte| is_space(*byte));
                return ends.then_some(after);
            }
            [byte, after @ ..] => {
                out.push(*byte);
                rest = after;
            }
        }
    }
}

/// Appends quoted text to `out`. Returns the text after the closing quote.
fn take_quoted<'a>(quote: u8, mut rest: &'a [u8], out: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, after) = match (quote, rest) {
            (_, []) => return None,
            (b'\'', [b'\\', b'\'', after @ ..]) => (b'\'', after),
            (b'"', [b'\\', b'x', high, low, after @ ..])
                if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                (hex_value(*high)? << 4 | hex_value(*low)?, after)
            }
            (b'"', [b'\\', b'n', after @ ..]) => (b'\n', after),
            (b'"', [b'\\', b'r', after @ ..]) => (b'\r', after),
            (b'"', [b'\\', b't', after @ ..]) => (b'\t', after),
            (b'"', [b'\\', b'b', after @ ..]) => (8, after),
            (b'"', [b'\\', b'a', after @ ..]) => (7, after),
            (b'"', [b'\\', other, after @ ..]) => (*other, after),
            (_, [byte, after @ ..]) if *byte == quote => return Some(after),
            (_, [byte, after @ ..]) => (*byte, after),
        };
        out.push(byte);
        rest = after;
    }
}

/// White space between words. As in Redis, vertical white space within a word is part of it.
fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

fn hex_value(digit: u8) -> Option<u8> {
    char::from(digit).to_digit(16).map(|value| value as u8)
}
