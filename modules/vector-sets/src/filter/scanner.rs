//! Reads the literals that expressions and JSON share, and the members of a JSON object.

use std::borrow::Cow;

use super::value::{Value, parse_number};

/// The rest of a text. Its methods skip leading white space, and return `None` for bad syntax.
pub(super) struct Scanner<'t>(pub(super) &'t [u8]);

impl<'t> Scanner<'t> {
    pub(super) fn peek(&mut self) -> Option<u8> {
        self.0 = self.0.trim_ascii_start();
        self.0.first().copied()
    }

    /// Takes a prefix, if it is there.
    pub(super) fn take(&mut self, prefix: &[u8]) -> bool {
        self.peek();
        self.0.strip_prefix(prefix).map(|rest| self.0 = rest).is_some()
    }

    pub(super) fn take_while(&mut self, belongs: impl Fn(u8) -> bool) -> &'t [u8] {
        let length = self.0.iter().take_while(|&&byte| belongs(byte)).count();
        self.0.split_off(..length).unwrap_or_default()
    }

    /// The value of a member of the object that the text begins with. What follows it is not read.
    pub(super) fn member(mut self, name: &[u8]) -> Option<Value<'t>> {
        let mut separator = b"{";
        loop {
            self.take(separator).then_some(())?;
            let is_wanted = *self.text()? == *name;
            self.take(b":").then_some(())?;
            if is_wanted {
                return self.literal(true);
            }
            self.skip_value()?;
            separator = b",";
        }
    }

    /// A scalar, or a list of them. Lists and objects within a list are skipped or refused.
    pub(super) fn literal(&mut self, skips_nested: bool) -> Option<Value<'t>> {
        if !self.take(b"[") {
            return self.scalar();
        }
        let mut elements = Vec::new();
        while !self.take(b"]") {
            if skips_nested && matches!(self.peek()?, b'[' | b'{') {
                self.skip_value()?;
            } else {
                elements.push(self.scalar()?);
            }
            if !self.take(b",") && self.peek()? != b']' {
                return None;
            }
        }
        Some(Value::List(elements))
    }

    fn scalar(&mut self) -> Option<Value<'t>> {
        match self.peek()? {
            b'"' | b'\'' => self.text().map(Value::Text),
            b'-' | b'0'..=b'9' => self.number().map(Value::Number),
            _ => match self.take_while(|byte| byte.is_ascii_alphabetic()) {
                b"true" => Some(true.into()),
                b"false" => Some(false.into()),
                b"null" => Some(Value::Null),
                _ => None,
            },
        }
    }

    fn number(&mut self) -> Option<f64> {
        let is_part = |at: usize| match self.0[at] {
            b'0'..=b'9' | b'.' | b'e' | b'E' => true,
            b'-' | b'+' => at == 0 || self.0[at - 1].eq_ignore_ascii_case(&b'e'),
            _ => false,
        };
        let length = (0..self.0.len()).take_while(|&at| is_part(at)).count();
        parse_number(self.0.split_off(..length)?)
    }

    fn text(&mut self) -> Option<Cow<'t, [u8]>> {
        let quoted = self.quoted()?;
        if quoted.contains(&b'\\') { unescape(quoted).map(Cow::Owned) } else { Some(quoted.into()) }
    }

    /// What is between two quotes.
    fn quoted(&mut self) -> Option<&'t [u8]> {
        let quote = self.peek().filter(|quote| b"\"'".contains(quote))?;
        let mut end = 1;
        while *self.0.get(end)? != quote {
            end += if self.0[end] == b'\\' { 2 } else { 1 };
        }
        Some(&self.0.split_off(..=end)?[1..end])
    }

    /// Only counts brackets, so no depth is too great.
    fn skip_value(&mut self) -> Option<()> {
        let mut depth = 0usize;
        loop {
            match self.peek()? {
                b',' | b']' | b'}' if depth == 0 => return Some(()),
                b'"' => {
                    self.quoted()?;
                    continue;
                }
                b'[' | b'{' => depth += 1,
                b']' | b'}' => depth -= 1,
                _ => {}
            }
            self.0 = &self.0[1..];
        }
    }
}

fn unescape(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::with_capacity(rest.len());
    while let Some(&byte) = rest.split_off_first() {
        if byte != b'\\' {
            text.push(byte);
            continue;
        }
        match *rest.split_off_first()? {
            b'b' => text.push(8),
            b'f' => text.push(12),
            b'n' => text.push(b'\n'),
            b'r' => text.push(b'\r'),
            b't' => text.push(b'\t'),
            b'u' => text.extend(code_point(&mut rest)?.encode_utf8(&mut [0; 4]).as_bytes()),
            other => text.push(other),
        }
    }
    Some(text)
}

/// Reads what follows `\u`: one unit of UTF-16, or a pair.
fn code_point(rest: &mut &[u8]) -> Option<char> {
    let unit = |digits: &[u8]| u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
    let first = unit(rest.split_off(..4)?)?;
    if let Some(character) = char::from_u32(u32::from(first)) {
        return Some(character);
    }
    let second = unit(rest.split_off(..6)?.strip_prefix(b"\\u")?)?;
    char::decode_utf16([first, second]).next()?.ok()
}
