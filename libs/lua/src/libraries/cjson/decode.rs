//! `cjson.decode`.

use super::{DEPTH_MAX, Settings, Switch, require_one_argument};
use crate::ffi::{Raise, Returned, Stack};
use crate::libraries::output::copy;

pub(super) fn decode(stack: &mut Stack<'_>) -> Returned {
    require_one_argument(stack)?;
    let mut text = Vec::new();
    copy(stack, &mut text, &stack.text_argument(1)?)?;
    if let [0, _, ..] | [_, 0, ..] = text[..] {
        return Err("JSON parser does not support UTF-16 or UTF-32".into());
    }
    let settings = stack.run().json;
    let mut decoder =
        Decoder { rest: &text, len: text.len(), start: 0, string: Vec::new(), settings };
    let first = decoder.token(stack)?;
    decoder.value(stack, first, 0)?;
    match decoder.token(stack)? {
        Token::End => Ok(1),
        other => Err(decoder.expected("the end", other)),
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Token {
    Punctuation(u8),
    /// Its bytes are in [`Decoder::string`].
    String,
    Number(f64),
    Boolean(bool),
    Null,
    End,
    Invalid(&'static str),
}

struct Decoder<'t> {
    rest: &'t [u8],
    len: usize,
    /// The offset of the last token, or of what is wrong with it.
    start: usize,
    string: Vec<u8>,
    settings: Settings,
}

impl Decoder<'_> {
    fn value(&mut self, stack: &mut Stack<'_>, token: Token, depth: i32) -> Result<(), Raise> {
        stack.require_room(0)?;
        stack.pace()?;
        match token {
            Token::String => stack.push_bytes(&self.string),
            Token::Number(number) => stack.push_number(number),
            Token::Boolean(boolean) => stack.push_boolean(boolean),
            Token::Null => stack.push_null(),
            Token::Punctuation(b'[') => self.table(stack, b']', depth + 1)?,
            Token::Punctuation(b'{') => self.table(stack, b'}', depth + 1)?,
            other => return Err(self.expected("value", other)),
        }
        Ok(())
    }

    fn table(&mut self, stack: &mut Stack<'_>, closing: u8, depth: i32) -> Result<(), Raise> {
        if depth > self.settings.decode_depth_max.min(DEPTH_MAX) {
            let at = self.start + 1;
            return Err(format!(
                "Found too many nested data structures ({depth}) at character {at}"
            )
            .into());
        }
        stack.push_table(0);
        let mut token = self.token(stack)?;
        if token == Token::Punctuation(closing) {
            return Ok(());
        }
        for position in 1_u32.. {
            if closing == b']' {
                stack.push_number(position.into());
            } else {
                token = self.key(stack, token)?;
            }
            self.value(stack, token, depth)?;
            stack.set()?;
            match self.token(stack)? {
                Token::Punctuation(b',') => token = self.token(stack)?,
                Token::Punctuation(byte) if byte == closing => break,
                other if closing == b']' => return Err(self.expected("comma or array end", other)),
                other => return Err(self.expected("comma or object end", other)),
            }
        }
        Ok(())
    }

    /// Pushes a key, and returns the first token of its value.
    fn key(&mut self, stack: &Stack<'_>, token: Token) -> Result<Token, Raise> {
        if token != Token::String {
            return Err(self.expected("object key string", token));
        }
        stack.push_bytes(&self.string);
        match self.token(stack)? {
            Token::Punctuation(b':') => self.token(stack),
            other => Err(self.expected("colon", other)),
        }
    }

    fn token(&mut self, stack: &Stack<'_>) -> Result<Token, Raise> {
        while let [b' ' | b'\t' | b'\r' | b'\n', rest @ ..] = self.rest {
            stack.spend(1)?;
            self.rest = rest;
        }
        self.start = self.len - self.rest.len();
        let (token, rest) = match self.rest {
            [] | [0, ..] => return Ok(Token::End),
            [byte @ (b'{' | b'}' | b'[' | b']' | b',' | b':'), rest @ ..] => {
                (Token::Punctuation(*byte), rest)
            }
            [b't', b'r', b'u', b'e', rest @ ..] => (Token::Boolean(true), rest),
            [b'f', b'a', b'l', b's', b'e', rest @ ..] => (Token::Boolean(false), rest),
            [b'n', b'u', b'l', b'l', rest @ ..] => (Token::Null, rest),
            [b'"', rest @ ..] => {
                self.rest = rest;
                return self.string(stack);
            }
            [first, ..] => match number(self.rest, self.settings.decodes_invalid) {
                Some((number, rest)) => (Token::Number(number), rest),
                None if matches!(first, b'-' | b'0'..=b'9') => {
                    return Ok(Token::Invalid("invalid number"));
                }
                None => return Ok(Token::Invalid("invalid token")),
            },
        };
        stack.spend(self.rest.len() - rest.len())?;
        self.rest = rest;
        Ok(token)
    }

    fn string(&mut self, stack: &Stack<'_>) -> Result<Token, Raise> {
        self.string.clear();
        let problem = loop {
            stack.spend(1)?;
            let (byte, rest) = match self.rest {
                [] | [0, ..] => break "unexpected end of string",
                [b'"', rest @ ..] => {
                    self.rest = rest;
                    return Ok(Token::String);
                }
                [b'\\', b'u', ..] => {
                    let units = self.rest.as_chunks().0.iter().map_while(code_unit);
                    let Some(Ok(character)) = char::decode_utf16(units).next() else {
                        break "invalid unicode escape code";
                    };
                    self.string.extend(character.encode_utf8(&mut [0; 4]).as_bytes());
                    self.rest = self.rest.get(6 * character.len_utf16()..).unwrap_or_default();
                    continue;
                }
                [b'\\', byte @ (b'"' | b'\\' | b'/'), rest @ ..] => (*byte, rest),
                [b'\\', b'b', rest @ ..] => (0x08, rest),
                [b'\\', b'f', rest @ ..] => (0x0c, rest),
                [b'\\', b'n', rest @ ..] => (b'\n', rest),
                [b'\\', b'r', rest @ ..] => (b'\r', rest),
                [b'\\', b't', rest @ ..] => (b'\t', rest),
                [b'\\', ..] => break "invalid escape code",
                [byte, rest @ ..] => (*byte, rest),
            };
            self.string.push(byte);
            self.rest = rest;
        };
        self.start = self.len - self.rest.len();
        Ok(Token::Invalid(problem))
    }

    fn expected(&self, wanted: &str, found: Token) -> Raise {
        let found = match found {
            Token::Punctuation(b'{') => "T_OBJ_BEGIN",
            Token::Punctuation(b'}') => "T_OBJ_END",
            Token::Punctuation(b'[') => "T_ARR_BEGIN",
            Token::Punctuation(b']') => "T_ARR_END",
            Token::Punctuation(b':') => "T_COLON",
            Token::Punctuation(_) => "T_COMMA",
            Token::String => "T_STRING",
            Token::Number(_) => "T_NUMBER",
            Token::Boolean(_) => "T_BOOLEAN",
            Token::Null => "T_NULL",
            Token::End => "T_END",
            Token::Invalid(problem) => problem,
        };
        format!("Expected {wanted} but found {found} at character {}", self.start + 1).into()
    }
}

fn code_unit(escape: &[u8; 6]) -> Option<u16> {
    let mut digits = escape.strip_prefix(b"\\u")?.iter();
    digits.try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
}

/// The number at the start of a text, and the rest. Beyond JSON, a lenient parser takes a plus
/// sign, leading zeros, hexadecimal integers, infinity and NaN.
fn number(text: &[u8], decodes_invalid: Switch) -> Option<(f64, &[u8])> {
    let is_lenient = decodes_invalid == Switch::On;
    let run = |from: usize, is_in: fn(&u8) -> bool| {
        from + text.iter().skip(from).take_while(|it| is_in(it)).count()
    };
    let skip =
        |at: usize, any: &[u8]| at + usize::from(text.get(at).is_some_and(|it| any.contains(it)));
    let start = skip(0, if is_lenient { b"+-" } else { b"-" });
    let end = match text.get(start..)? {
        [b'0', b'x' | b'X' | b'0'..=b'9', ..] if !is_lenient => return None,
        [b'0', b'x' | b'X', digit, ..] if digit.is_ascii_hexdigit() => {
            let digits = text.iter().skip(start + 2).map_while(|it| char::from(*it).to_digit(16));
            let size = digits.fold(0.0, |size, digit| size * 16.0 + f64::from(digit));
            let rest = text.get(run(start + 2, u8::is_ascii_hexdigit)..)?;
            return Some((if text.starts_with(b"-") { -size } else { size }, rest));
        }
        [b'.', ..] if start == 0 => return None,
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
            let mantissa = run(skip(run(start, u8::is_ascii_digit), b"."), u8::is_ascii_digit);
            let digits = skip(mantissa + 1, b"+-");
            let end = run(digits, u8::is_ascii_digit);
            if skip(mantissa, b"eE") > mantissa && end > digits { end } else { mantissa }
        }
        word if is_lenient => {
            let is_long = word.get(..8).is_some_and(|word| word.eq_ignore_ascii_case(b"infinity"));
            start + if is_long { 8 } else { 3 }
        }
        _ => return None,
    };
    let (number, rest) = text.split_at_checked(end)?;
    Some((str::from_utf8(number).ok()?.parse().ok()?, rest))
}
