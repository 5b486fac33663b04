//! Any bytes as one line of text: `\xNN` is a byte, and `\\` is a backslash.

use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt;

use clap::builder::{OsStringValueParser, TypedValueParser};

/// The bytes that an argument stands for.
#[derive(Debug, Clone)]
pub(super) struct Binary(pub(super) Vec<u8>);

/// Parses an argument in any encoding.
pub(super) fn binary() -> impl TypedValueParser<Value = Binary> {
    OsStringValueParser::new().try_map(|text: OsString| {
        unescape(text.into_vec()).map(Binary).ok_or(r"write \xNN for a byte, \\ for a backslash")
    })
}

pub(crate) fn unescape(text: Vec<u8>) -> Option<Vec<u8>> {
    let digit = |byte: u8| u8::try_from(char::from(byte).to_digit(16)?).ok();
    let mut rest = text.into_iter();
    let mut bytes = Vec::new();
    while let Some(byte) = rest.next() {
        bytes.push(match byte {
            b'\\' => match rest.next()? {
                b'\\' => b'\\',
                b'x' => digit(rest.next()?)? * 16 + digit(rest.next()?)?,
                _ => return None,
            },
            _ => byte,
        });
    }
    Some(bytes)
}

/// Writes a line of escaped fields with tabs between them.
pub(super) fn write_line(output: &mut dyn Write, fields: &[&[u8]]) -> io::Result<()> {
    let mut line = Vec::new();
    for (index, field) in fields.iter().enumerate() {
        if index > 0 {
            line.push(b'\t');
        }
        for &byte in *field {
            match byte {
                b'\\' => line.extend_from_slice(br"\\"),
                b' '..=b'~' => line.push(byte),
                _ => write!(line, "\\x{byte:02x}")?,
            }
        }
    }
    line.push(b'\n');
    output.write_all(&line)
}
