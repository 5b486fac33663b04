//! Asks for a password without showing it.

use std::io::{self, Read, Write};

use rustix::termios::{self, OptionalActions};

use crate::error::{Error, Result};

const PASSWORD_BYTES_MAX: u64 = 1 << 16;
const CTRL_C: u8 = 0x03;
const CTRL_D: u8 = 0x04;
const CTRL_U: u8 = 0x15;
const BACKSPACE: u8 = 0x08;
const DELETE: u8 = 0x7f;

/// Reads a line from the standard input. A terminal is in raw mode meanwhile, so that Ctrl-C arrives
/// as a key and cannot leave it without echo.
pub(super) fn ask() -> Result<Vec<u8>> {
    let input = io::stdin();
    let Ok(original) = termios::tcgetattr(&input) else { return read_line(input.lock()) };
    let set = |mode| {
        let outcome = termios::tcsetattr(&input, OptionalActions::Now, mode);
        outcome.map_err(|error| Error::Terminal(error.into()))
    };
    let mut raw = original.clone();
    raw.make_raw();
    set(&raw)?;
    let _ = write!(io::stderr(), "Password: ");
    let password = read_line(input.lock());
    set(&original)?;
    crate::tell("");
    password
}

fn read_line(input: impl io::BufRead) -> Result<Vec<u8>> {
    let mut line = Vec::<u8>::new();
    for byte in input.take(PASSWORD_BYTES_MAX).bytes() {
        match byte.map_err(Error::Terminal)? {
            b'\r' | b'\n' | CTRL_D => break,
            CTRL_C => return Err(Error::Interrupted),
            CTRL_U => line.clear(),
            // These are the later bytes of a character in UTF-8.
            BACKSPACE | DELETE => while let Some(0x80..=0xbf) = line.pop() {},
            byte => line.push(byte),
        }
    }
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_can_be_corrected() {
        assert_eq!(read_line("old\x15pö\x7fass\rnext".as_bytes()).unwrap(), b"pass");
        assert!(matches!(read_line(&b"pa\x03"[..]), Err(Error::Interrupted)));
    }
}
