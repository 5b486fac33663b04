//! Makes foreign bytes safe to print.
//!
//! The results have no control characters, no invalid UTF-8, and nothing that is invisible, combines
//! with its neighbours or changes their direction. The escapes are those that `cli` reads in quotes.

/// Prose, such as an error message. Printable characters of any script stay.
pub(crate) fn text(bytes: &[u8]) -> String {
    escape(bytes, is_printable)
}

/// A key or an argument, as the user would type it: in quotes only if it needs them.
pub(crate) fn word(bytes: &[u8]) -> String {
    let escaped = escape(bytes, |it| is_printable(it) && !matches!(it, '"' | '\\'));
    let is_bare = escaped.len() == bytes.len() && !escaped.contains([' ', '\'']);
    if is_bare && !bytes.is_empty() { escaped } else { format!("\"{escaped}\"") }
}

/// A string as redis-cli shows it: in quotes, and in ASCII.
pub(crate) fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", escape(bytes, |it| matches!(it, ' '..='~') && !matches!(it, '"' | '\\')))
}

fn is_printable(character: char) -> bool {
    // The standard library has the tables of Unicode for this.
    matches!(character, ' '..='~') || character.escape_debug().len() == 1
}

fn escape(bytes: &[u8], stays: impl Fn(char) -> bool) -> String {
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if stays(character) {
                out.push(character);
            } else {
                push_escapes(&mut out, character.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
        push_escapes(&mut out, chunk.invalid());
    }
    out
}

fn push_escapes(out: &mut String, bytes: &[u8]) {
    for byte in bytes {
        match byte {
            0x07 => out.push_str("\\a"),
            0x08 => out.push_str("\\b"),
            _ => out.extend(byte.escape_ascii().map(char::from)),
        }
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_protocol::split_line;

    use super::*;

    #[test]
    fn text_keeps_only_what_is_visible() {
        assert_eq!(text("it's \"größer\" \\ 鍵".as_bytes()), "it's \"größer\" \\ 鍵");
        assert_eq!(text(b"\x1b[2J\r\n\x07\x7f\xff\xc3"), r"\x1b[2J\r\n\a\x7f\xff\xc3");
        assert_eq!(text("a\u{202e}b".as_bytes()), r"a\xe2\x80\xaeb");
        for hidden in "\u{9b}\u{ad}\u{301}\u{61c}\u{200b}\u{200f}\u{2028}\u{2066}\u{feff}".chars() {
            assert!(text(hidden.to_string().as_bytes()).is_ascii(), "{hidden:?}");
        }
    }

    #[test]
    fn a_word_has_quotes_only_if_it_needs_them() {
        assert_eq!(word("user:größe".as_bytes()), "user:größe");
        assert_eq!(word(b""), r#""""#);
        assert_eq!(word(b"a b"), r#""a b""#);
        assert_eq!(quoted("ö".as_bytes()), r#""\xc3\xb6""#);
    }

    #[test]
    fn what_is_shown_can_be_typed_again() {
        for byte in 0..=u8::MAX {
            let bytes = vec![byte, b'x', b'4', b'1', byte];
            for shown in [word(&bytes), quoted(&bytes)] {
                assert_eq!(split_line(shown.as_bytes()), Some(vec![bytes.clone()]), "{shown}");
            }
        }
    }
}
