//! `struct`: packs values into binary records, as a format string says.

use super::Functions;
use super::output::append;
use crate::ffi::{BYTES_PER_WORK, Raise, Returned, Stack};

pub(super) const FUNCTIONS: Functions = &[("pack", pack), ("unpack", unpack), ("size", size)];

const INTEGER_BYTES_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Signed,
    Unsigned,
    Float,
    Padding,
    /// A string of a given length. A length of zero is taken from the data.
    Characters,
    /// A string that ends with a zero byte.
    Terminated,
}

/// The rest of a format string, and what its options have set so far.
struct Format<'f> {
    rest: &'f [u8],
    is_big_endian: bool,
    alignment: usize,
}

impl<'f> Format<'f> {
    fn new(rest: &'f [u8]) -> Self {
        Self { rest, is_big_endian: cfg!(target_endian = "big"), alignment: 1 }
    }

    /// The next field with its length.
    fn next(&mut self, stack: &Stack<'_>) -> Result<Option<(Kind, usize)>, Raise> {
        while let Some(&option) = self.rest.split_off_first() {
            stack.pace()?;
            let integer = if option.is_ascii_lowercase() { Kind::Signed } else { Kind::Unsigned };
            return Ok(Some(match option {
                b'b' | b'B' => (integer, 1),
                b'h' | b'H' => (integer, 2),
                b'l' | b'L' | b'T' => (integer, 8),
                b'i' | b'I' => match self.number(4)? {
                    len @ ..=INTEGER_BYTES_MAX => (integer, len),
                    len => {
                        return Err(format!(
                            "integral size {len} is larger than limit of {INTEGER_BYTES_MAX}"
                        )
                        .into());
                    }
                },
                b'f' => (Kind::Float, 4),
                b'd' => (Kind::Float, 8),
                b'x' => (Kind::Padding, 1),
                b'c' => (Kind::Characters, self.number(1)?),
                b's' => (Kind::Terminated, 0),
                _ => {
                    self.set(option)?;
                    continue;
                }
            }));
        }
        Ok(None)
    }

    fn set(&mut self, option: u8) -> Result<(), Raise> {
        match option {
            b' ' => {}
            b'<' | b'>' => self.is_big_endian = option == b'>',
            b'!' => match self.number(8)? {
                alignment if alignment.is_power_of_two() => self.alignment = alignment,
                other => return Err(format!("alignment {other} is not a power of 2").into()),
            },
            _ => {
                return Err(Raise::Argument(
                    1,
                    format!("invalid format option '{}'", char::from(option)),
                ));
            }
        }
        Ok(())
    }

    fn number(&mut self, default: usize) -> Result<usize, Raise> {
        let len = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let Some(digits @ [_, ..]) = self.rest.split_off(..len) else { return Ok(default) };
        let number = String::from_utf8_lossy(digits).parse::<i32>();
        Ok(number.map_err(|_| "integral size overflow")? as usize)
    }

    /// Where a field begins that follows `offset` bytes.
    fn align(&self, offset: usize, kind: Kind, len: usize) -> usize {
        if kind == Kind::Characters {
            offset
        } else {
            offset.next_multiple_of(len.clamp(1, self.alignment))
        }
    }

    fn write(&self, out: &mut Vec<u8>, bits: u64, len: usize) {
        let start = out.len();
        out.extend(bits.to_le_bytes());
        out.resize(start + len, 0);
        if self.is_big_endian {
            out[start..].reverse();
        }
    }

    fn read(&self, kind: Kind, bytes: &[u8]) -> f64 {
        let append = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
        let bits = if self.is_big_endian {
            bytes.iter().fold(0, append)
        } else {
            bytes.iter().rfold(0, append)
        };
        let unused = 64 - 8 * bytes.len().clamp(1, 8);
        match kind {
            Kind::Float if bytes.len() == 4 => f32::from_bits(bits as u32).into(),
            Kind::Float => f64::from_bits(bits),
            Kind::Signed => ((bits as i64) << unused >> unused) as f64,
            _ => bits as f64,
        }
    }
}

fn pack(stack: &mut Stack<'_>) -> Returned {
    let format = stack.text_argument(1)?;
    let mut format = Format::new(&format);
    let mut out = Vec::new();
    let mut index = 1;
    while let Some((kind, len)) = format.next(stack)? {
        stack.require_room(out.len())?;
        out.resize(format.align(out.len(), kind, len), 0);
        index += i32::from(kind != Kind::Padding);
        match kind {
            Kind::Padding => out.push(0),
            Kind::Characters | Kind::Terminated => {
                let text = stack.text_argument(index)?;
                let text = if len == 0 { Some(&*text) } else { text.get(..len) };
                let too_short = || Raise::Argument(index + 1, "string too short".into());
                append(stack, &mut out, text.ok_or_else(too_short)?)?;
                out.extend((kind == Kind::Terminated).then_some(0));
            }
            _ => {
                let number = stack.number_argument(index)?;
                let bits = match kind {
                    Kind::Float if len == 4 => (number as f32).to_bits().into(),
                    Kind::Float => number.to_bits(),
                    _ => number as i128 as u64,
                };
                format.write(&mut out, bits, len);
            }
        }
    }
    stack.return_bytes(&out)
}

/// The last result is the position after the record.
fn unpack(stack: &mut Stack<'_>) -> Returned {
    let format = stack.text_argument(1)?.into_owned();
    let mut format = Format::new(&format);
    stack.text_argument(2)?;
    let mut offset = usize::try_from(stack.integer_argument_or(3, 1)?.saturating_sub(1))
        .map_err(|_| Raise::Argument(3, "offset must be 1 or greater".into()))?;
    let too_short = || Raise::Argument(2, "data string too short".into());
    stack.truncate(2);
    while let Some((kind, mut len)) = format.next(stack)? {
        stack.require_room(0)?;
        offset = format.align(offset, kind, len);
        if kind == Kind::Characters && len == 0 {
            let previous = stack.number(-1).filter(|_| stack.top() > 2);
            len = previous.ok_or("format 'c0' needs a previous size")? as i64 as usize;
            stack.pop();
        }
        let data = stack.text_argument(2)?;
        let rest = data.get(offset..).ok_or_else(too_short)?;
        if kind == Kind::Terminated {
            len = memchr::memchr(0, rest).ok_or("unfinished string in data")?;
        }
        let bytes = rest.get(..len).ok_or_else(too_short)?;
        stack.spend(len / BYTES_PER_WORK)?;
        match kind {
            Kind::Padding => {}
            Kind::Characters | Kind::Terminated => stack.push_bytes(bytes),
            _ => stack.push_number(format.read(kind, bytes)),
        }
        offset += len + usize::from(kind == Kind::Terminated);
    }
    stack.push_number((offset + 1) as f64);
    Ok(stack.top() - 2)
}

fn size(stack: &mut Stack<'_>) -> Returned {
    let format = stack.text_argument(1)?;
    let mut format = Format::new(&format);
    let mut size = 0;
    let varies = |option| Raise::Argument(1, format!("option '{option}' has no fixed size"));
    while let Some(field) = format.next(stack)? {
        match field {
            (Kind::Terminated, _) => return Err(varies("s")),
            (Kind::Characters, 0) => return Err(varies("c0")),
            (kind, len) => size = format.align(size, kind, len) + len,
        }
    }
    stack.return_number(size as f64)
}
