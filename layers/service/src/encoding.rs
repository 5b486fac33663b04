//! The encoding of a configuration file: lines in any encoding that includes ASCII.
//!
//! Comments and passwords may be in Latin-1, lines may end as on Windows, and the file may begin
//! with a byte-order mark.

/// The byte-order mark that some editors write.
const UTF8_MARK: &[u8] = b"\xEF\xBB\xBF";

/// Splits off the byte-order mark, which may be empty.
pub fn split_mark(text: &[u8]) -> (&[u8], &[u8]) {
    let marked = if text.starts_with(UTF8_MARK) { UTF8_MARK.len() } else { 0 };
    text.split_at(marked)
}

/// Refuses UTF-16 and UTF-32.
///
/// # Errors
/// The reason, with advice.
pub fn check(text: &[u8]) -> Result<(), &'static str> {
    if text.starts_with(b"\xFF\xFE") || text.starts_with(b"\xFE\xFF") {
        return Err("it is in UTF-16; save it as UTF-8");
    }
    if text.contains(&0) {
        return Err("it holds zero bytes; if it is in UTF-16 or UTF-32, save it as UTF-8");
    }
    Ok(())
}

/// The line ending of a text: that of its first line, or a line feed.
pub fn line_end(text: &[u8]) -> &'static [u8] {
    let first = text.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
    match first.and_then(|at| text.get(at..)) {
        Some([b'\r', b'\n', ..]) => b"\r\n",
        Some([b'\r', ..]) => b"\r",
        _ => b"\n",
    }
}

/// The lines of a text, without their endings.
pub fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let separator = if line_end(text) == b"\r" { b'\r' } else { b'\n' };
    let whole = text.strip_suffix(&[separator]).unwrap_or(text);
    let lines = (!text.is_empty()).then(|| whole.split(move |byte| *byte == separator));
    lines.into_iter().flatten().map(|line| line.strip_suffix(b"\r").unwrap_or(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_end_as_on_any_system() {
        for (text, expected, end) in [
            (&b""[..], &[][..], &b"\n"[..]),
            (b"a", &["a"], b"\n"),
            (b"a\nb\n", &["a", "b"], b"\n"),
            (b"a\r\n\r\nb\r\n", &["a", "", "b"], b"\r\n"),
            (b"a\rb\r", &["a", "b"], b"\r"),
            (b"a\nb\r\n", &["a", "b"], b"\n"),
        ] {
            let found: Vec<&[u8]> = lines(text).collect();
            let expected: Vec<&[u8]> = expected.iter().map(|line| line.as_bytes()).collect();
            assert_eq!(found, expected, "{}", text.escape_ascii());
            assert_eq!(line_end(text), end, "{}", text.escape_ascii());
        }
    }
}
