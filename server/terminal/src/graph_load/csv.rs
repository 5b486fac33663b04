//! [`Reader`]: the records of a CSV file, whatever its encoding, separator and line ends.
//!
//! Unlike the crate `csv`, it refuses a quote that is never closed, which would swallow rows.

use std::io::Read;

use super::encoding::Encoding;

const CHUNK_BYTES: u64 = 64 << 10;
const RECORD_UNITS_MAX: usize = 16 << 20;
const SEPARATORS: [u8; 4] = *b",;\t|";
const QUOTE: u16 = b'"' as u16;
const SPACE: u16 = b' ' as u16;
const CR: u16 = b'\r' as u16;
const LF: u16 = b'\n' as u16;

/// What the user has said of the files. The reader finds out the rest.
#[derive(Default, Clone, Copy)]
pub(super) struct Dialect {
    pub(super) separator: Option<u8>,
    pub(super) encoding: Option<Encoding>,
}

pub(super) struct Reader {
    input: Box<dyn Read>,
    chunk: Vec<u16>,
    position: usize,
    line_ends: u64,
    record_units: usize,
    pub(super) encoding: Encoding,
    pub(super) separator: u8,
    pub(super) bytes_read: u64,
    /// Where the latest record begins.
    pub(super) line: u64,
}

impl Reader {
    pub(super) fn new(mut input: Box<dyn Read>, dialect: Dialect) -> Result<Self, String> {
        let start = read_chunk(&mut input)?;
        let unmarked = (dialect.encoding.unwrap_or(Encoding::Undecided), 0);
        let (encoding, mark_bytes) = Encoding::of(&start).unwrap_or(unmarked);
        let chunk = encoding.units(&start[mark_bytes..]);
        let sample = String::from_utf16_lossy(&chunk);
        // Excel takes the separator from such a first line.
        let (named, position) = match sample.as_bytes() {
            [b's', b'e', b'p', b'=', separator, b'\r' | b'\n', ..] => (Some(*separator), 5),
            _ => (None, 0),
        };
        let separator = dialect.separator.or(named).map_or_else(|| guess_separator(&sample), Ok)?;
        let bytes_read = start.len() as u64;
        Ok(Self {
            input,
            chunk,
            position,
            line_ends: 0,
            record_units: 0,
            encoding,
            separator,
            bytes_read,
            line: 1,
        })
    }

    /// Skips records whose fields are all empty.
    pub(super) fn record(&mut self) -> Result<Option<Vec<String>>, String> {
        while self.peek()?.is_some() {
            self.line = self.line_ends + 1;
            self.record_units = 0;
            let mut fields = vec![self.field()?];
            while self.take()? == Some(self.separator.into()) {
                fields.push(self.field()?);
            }
            if fields.iter().any(|field| !field.is_empty()) {
                return Ok(Some(fields));
            }
        }
        Ok(None)
    }

    fn field(&mut self) -> Result<String, String> {
        while self.peek()? == Some(SPACE) {
            self.take()?;
        }
        let units = if self.peek()? == Some(QUOTE) { self.quoted()? } else { self.bare()? };
        Ok(self.encoding.decode(&units)?)
    }

    fn bare(&mut self) -> Result<Vec<u16>, String> {
        let mut units = Vec::new();
        while let Some(unit) = self.peek()? {
            if matches!(unit, CR | LF) || unit == u16::from(self.separator) {
                break;
            }
            self.take()?;
            units.push(unit);
        }
        while units.last() == Some(&SPACE) {
            units.pop();
        }
        Ok(units)
    }

    fn quoted(&mut self) -> Result<Vec<u16>, String> {
        let mut units = Vec::new();
        self.take()?;
        loop {
            let unit = self.take()?.ok_or("a quote is never closed")?;
            if unit == QUOTE {
                if self.peek()? != Some(QUOTE) {
                    break;
                }
                self.take()?;
            }
            units.push(unit);
        }
        match self.bare()?.is_empty() {
            true => Ok(units),
            false => Err("text follows a closing quote; write a quote within quotes twice".into()),
        }
    }

    fn take(&mut self) -> Result<Option<u16>, String> {
        let Some(unit) = self.peek()? else { return Ok(None) };
        self.position += 1;
        self.record_units += 1;
        if unit == 0 {
            return Err("a zero byte is no text; save the file as CSV".into());
        }
        if self.record_units > RECORD_UNITS_MAX {
            return Err("the row is longer than 16 MiB, or a quote is never closed".into());
        }
        if unit == LF || (unit == CR && self.peek()? != Some(LF)) {
            self.line_ends += 1;
        }
        Ok(Some(unit))
    }

    fn peek(&mut self) -> Result<Option<u16>, String> {
        if self.position == self.chunk.len() {
            let bytes = read_chunk(&mut self.input)?;
            self.bytes_read += bytes.len() as u64;
            self.chunk = self.encoding.units(&bytes);
            self.position = 0;
        }
        Ok(self.chunk.get(self.position).copied())
    }
}

fn read_chunk(input: &mut dyn Read) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    input.take(CHUNK_BYTES).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    Ok(bytes)
}

/// The most frequent separator of the first line that has any. Looking beyond the first line
/// keeps a title from passing for the header of a single column.
fn guess_separator(sample: &str) -> Result<u8, &'static str> {
    let unquoted: String = sample.split('"').step_by(2).collect();
    for line in unquoted.split(['\r', '\n']).map(str::trim) {
        let mut counts = SEPARATORS.map(|it| (line.matches(char::from(it)).count(), it));
        counts.sort_unstable();
        match counts {
            [.., (0, _)] => {}
            [.., (second, _), (most, separator)] if most > second => return Ok(separator),
            _ => return Err("the separator is unclear; name it with --separator"),
        }
    }
    Ok(b',')
}
