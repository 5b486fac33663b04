//! [`Scanner`]: reads the strings, numbers and words of a JSON text or of a path.

use std::borrow::Cow;

use super::Number;

/// What is wrong at the scanner's position.
pub(crate) type Fault = &'static str;

#[derive(Default)]
pub(crate) struct Scanner<'t> {
    pub(crate) text: &'t [u8],
    pub(crate) position: usize,
}

impl<'t> Scanner<'t> {
    pub(crate) fn new(text: &'t [u8]) -> Self {
        Self { text, position: 0 }
    }

    #[inline]
    pub(crate) fn rest(&self) -> &'t [u8] {
        &self.text[self.position..]
    }

    #[inline]
    pub(crate) fn peek(&self) -> Option<u8> {
        self.text.get(self.position).copied()
    }

    /// Passes these bytes, if they come next.
    #[inline]
    pub(crate) fn take(&mut self, expected: &[u8]) -> bool {
        let is_next = self.rest().starts_with(expected);
        if is_next {
            self.position += expected.len();
        }
        is_next
    }

    #[inline]
    pub(crate) fn take_while(&mut self, belongs: impl Fn(u8) -> bool) -> &'t [u8] {
        let rest = self.rest();
        let len = rest.iter().position(|byte| !belongs(*byte)).unwrap_or(rest.len());
        self.position += len;
        &rest[..len]
    }

    #[inline]
    pub(crate) fn skip_spaces(&mut self) {
        self.take_while(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
    }

    /// Reads a string from its opening quote on, and resolves its escapes.
    #[inline]
    pub(crate) fn string(&mut self, quote: u8) -> Result<Cow<'t, [u8]>, Fault> {
        self.position += 1;
        let mut string = Cow::Borrowed(self.plain_text(quote)?);
        while !self.take(&[quote]) {
            match self.peek() {
                Some(b'\\') => self.position += 1,
                Some(_) => return Err("control character found while parsing a string"),
                None => return Err("EOF while parsing a string"),
            }
            let escaped = self.escape(quote)?;
            string.to_mut().extend_from_slice(escaped.encode_utf8(&mut [0; 4]).as_bytes());
            string.to_mut().extend_from_slice(self.plain_text(quote)?);
        }
        Ok(string)
    }

    #[inline]
    fn plain_text(&mut self, quote: u8) -> Result<&'t [u8], Fault> {
        let text = self.take_while(|byte| byte != quote && byte != b'\\' && byte >= b' ');
        let is_valid = text.is_ascii() || str::from_utf8(text).is_ok();
        if is_valid { Ok(text) } else { Err("invalid unicode code point") }
    }

    fn escape(&mut self, quote: u8) -> Result<char, Fault> {
        let letter = self.peek().ok_or("EOF while parsing a string")?;
        self.position += 1;
        match letter {
            b'b' => Ok('\u{8}'),
            b'f' => Ok('\u{c}'),
            b'n' => Ok('\n'),
            b'r' => Ok('\r'),
            b't' => Ok('\t'),
            b'u' => self.code_point(),
            b'"' | b'\\' | b'/' => Ok(letter.into()),
            _ if letter == quote => Ok(letter.into()),
            _ => Err("invalid escape"),
        }
    }

    fn code_point(&mut self) -> Result<char, Fault> {
        let first = self.code_unit()?;
        let is_leading = (0xD800..0xDC00).contains(&first);
        let second = if is_leading && self.take(b"\\u") { Some(self.code_unit()?) } else { None };
        let decoded = char::decode_utf16([first].into_iter().chain(second)).next();
        decoded.and_then(Result::ok).ok_or("lone surrogate in hex escape")
    }

    fn code_unit(&mut self) -> Result<u16, Fault> {
        let digits = self.rest().get(..4).ok_or("EOF while parsing a string")?;
        let append = |unit, digit: &u8| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16);
        let unit = digits.iter().try_fold(0, append).ok_or("invalid escape")?;
        self.position += digits.len();
        Ok(unit)
    }

    pub(crate) fn number(&mut self) -> Result<Number, Fault> {
        let start = self.position;
        let is_negative = self.take(b"-");
        let digits = self.digits()?;
        if digits.len() > 1 && digits[0] == b'0' {
            return Err("invalid number");
        }
        let integer_end = self.position;
        if self.take(b".") {
            self.digits()?;
        }
        if self.take(b"e") || self.take(b"E") {
            _ = self.take(b"+") || self.take(b"-");
            self.digits()?;
        }
        if self.position == integer_end
            && let Some(integer) = integer(is_negative, digits)
        {
            return Ok(integer);
        }
        let text = str::from_utf8(&self.text[start..self.position]).ok();
        let float = text.and_then(|text| text.parse::<f64>().ok());
        float.filter(|it| it.is_finite()).map(Number::Float).ok_or("number out of range")
    }

    #[inline]
    fn digits(&mut self) -> Result<&'t [u8], Fault> {
        let digits = self.take_while(|byte| byte.is_ascii_digit());
        if digits.is_empty() { Err("invalid number") } else { Ok(digits) }
    }
}

/// Returns `None` beyond 64 bits, and for `-0`, whose sign only a float keeps.
fn integer(is_negative: bool, digits: &[u8]) -> Option<Number> {
    let append = |high: u64, digit: &u8| high.checked_mul(10)?.checked_add((digit - b'0').into());
    let magnitude = digits.iter().try_fold(0, append)?;
    if is_negative {
        return 0_i64.checked_sub_unsigned(magnitude).filter(|it| *it != 0).map(Number::Integer);
    }
    Some(magnitude.try_into().map_or(Number::Unsigned(magnitude), Number::Integer))
}
