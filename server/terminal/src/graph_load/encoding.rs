//! [`Encoding`]: how the bytes of a file stand for text.

use std::str::FromStr;

/// The bytes from 0x80 to 0x9f in Windows-1252. Latin-1 has only unused controls there.
const WINDOWS_LETTERS: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    /// All fields so far were ASCII. The first other field decides.
    Undecided,
    Utf8,
    Latin1 {
        is_guess: bool,
    },
    Utf16 {
        is_big_endian: bool,
    },
}

impl Encoding {
    /// The encoding that the first bytes of a file reveal, and the length of its byte order mark.
    pub(super) fn of(start: &[u8]) -> Option<(Self, usize)> {
        match start {
            [0xef, 0xbb, 0xbf, ..] => Some((Self::Utf8, 3)),
            [0xff, 0xfe, ..] => Some((Self::Utf16 { is_big_endian: false }, 2)),
            [0xfe, 0xff, ..] => Some((Self::Utf16 { is_big_endian: true }, 2)),
            [_, 0, ..] => Some((Self::Utf16 { is_big_endian: false }, 0)),
            [0, _, ..] => Some((Self::Utf16 { is_big_endian: true }, 0)),
            _ => None,
        }
    }

    /// Splits bytes into code units. Half a unit becomes a surrogate, which `decode` refuses.
    pub(super) fn units(self, bytes: &[u8]) -> Vec<u16> {
        let Self::Utf16 { is_big_endian } = self else {
            return bytes.iter().map(|byte| u16::from(*byte)).collect();
        };
        let join = if is_big_endian { u16::from_be_bytes } else { u16::from_le_bytes };
        bytes.chunks(2).map(|pair| pair.try_into().map_or(0xd800, join)).collect()
    }

    pub(super) fn decode(&mut self, units: &[u16]) -> Result<String, &'static str> {
        if let Self::Utf16 { .. } = self {
            return String::from_utf16(units).map_err(|_| "this is not valid UTF-16");
        }
        let bytes = units.iter().map(|unit| *unit as u8);
        match (String::from_utf8(bytes.clone().collect()), *self) {
            (Ok(text), _) if text.is_ascii() => Ok(text),
            (Ok(text), Self::Undecided | Self::Utf8) => {
                *self = Self::Utf8;
                Ok(text)
            }
            (Err(_), Self::Utf8) => Err("this is not valid UTF-8; see --encoding"),
            (Ok(_), Self::Latin1 { is_guess: true }) => {
                Err("this is UTF-8, but earlier text is not; see --encoding")
            }
            (Err(_), Self::Undecided) => {
                *self = Self::Latin1 { is_guess: true };
                Ok(bytes.map(latin1).collect())
            }
            _ => Ok(bytes.map(latin1).collect()),
        }
    }
}

impl FromStr for Encoding {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        match name.to_lowercase().replace('-', "").as_str() {
            "utf8" => Ok(Self::Utf8),
            "latin1" | "windows1252" => Ok(Self::Latin1 { is_guess: false }),
            _ => Err(()),
        }
    }
}

fn latin1(byte: u8) -> char {
    let letter = byte.checked_sub(0x80).and_then(|at| WINDOWS_LETTERS.chars().nth(at.into()));
    letter.unwrap_or(byte.into())
}
