//! `cjson.encode`.

use super::{DEPTH_MAX, Settings, Switch, require_one_argument};
use crate::ffi::{Raise, Returned, Stack, Value};
use crate::libraries::output::CHUNK_BYTES;
use crate::numbers;

/// As in Redis, a table with a higher key, such as a time in milliseconds, is an object.
const ARRAY_LEN_MAX: usize = i32::MAX as usize;

pub(super) fn encode(stack: &mut Stack<'_>) -> Returned {
    require_one_argument(stack)?;
    let mut encoder = Encoder { out: Vec::new(), settings: stack.run().json };
    encoder.value(stack, 1, 0)?;
    if encoder.out.len() > CHUNK_BYTES {
        // The text and Lua's copy of it are reserved, but not the buffer's spare room beside them.
        encoder.out.shrink_to_fit();
    }
    stack.return_bytes(&encoder.out)
}

struct Encoder {
    out: Vec<u8>,
    settings: Settings,
}

impl Encoder {
    fn value(&mut self, stack: &mut Stack<'_>, index: i32, depth: i32) -> Result<(), Raise> {
        stack.require_room(self.out.len())?;
        stack.pace()?;
        match stack.value(index) {
            Value::Nil | Value::Null => self.out.extend(b"null"),
            Value::Boolean(true) => self.out.extend(b"true"),
            Value::Boolean(false) => self.out.extend(b"false"),
            Value::Number(number) => self.number(number)?,
            Value::String(bytes) => self.string(stack, bytes)?,
            Value::Table => self.table(stack, index, depth + 1)?,
            other => return Err(refusal(other, "type not supported")),
        }
        Ok(())
    }

    fn table(&mut self, stack: &mut Stack<'_>, table: i32, depth: i32) -> Result<(), Raise> {
        if depth > self.settings.encode_depth_max.min(DEPTH_MAX) {
            return Err(format!("Cannot serialise, excessive nesting ({depth})").into());
        }
        let shape = stack.paced_shape(table)?;
        let Some(len @ 1..=ARRAY_LEN_MAX) = shape.last_position else {
            return self.object(stack, table, depth);
        };
        let ratio = self.settings.sparse_ratio as usize;
        if ratio > 0 && len > shape.entries * ratio && len > self.settings.sparse_safe_len as usize
        {
            return match self.settings.converts_sparse {
                Switch::On => self.object(stack, table, depth),
                _ => Err(refusal(Value::Table, "excessively sparse array")),
            };
        }
        for position in 1..=len {
            self.out.push(if position == 1 { b'[' } else { b',' });
            stack.element(table, position);
            self.value(stack, stack.top(), depth)?;
            stack.pop();
        }
        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, stack: &mut Stack<'_>, table: i32, depth: i32) -> Result<(), Raise> {
        self.out.push(b'{');
        let start = self.out.len();
        stack.for_each(table, |stack, key, value| {
            if self.out.len() > start {
                self.out.push(b',');
            }
            match stack.value(key) {
                Value::String(bytes) => self.string(stack, bytes)?,
                Value::Number(number) => {
                    self.out.push(b'"');
                    self.number(number)?;
                    self.out.push(b'"');
                }
                other => return Err(refusal(other, "table key must be a number or string")),
            }
            self.out.push(b':');
            self.value(stack, value, depth)
        })?;
        self.out.push(b'}');
        Ok(())
    }

    fn number(&mut self, number: f64) -> Result<(), Raise> {
        match (number.is_finite(), self.settings.encodes_invalid) {
            (false, Switch::Off) => {
                return Err(refusal(Value::Number(number), "must not be NaN or Inf"));
            }
            (false, Switch::Null) => self.out.extend(b"null"),
            _ => self.out.extend(numbers::general(number, self.settings.digits).as_bytes()),
        }
        Ok(())
    }

    fn string(&mut self, stack: &Stack<'_>, bytes: &[u8]) -> Result<(), Raise> {
        self.out.push(b'"');
        for chunk in bytes.chunks(CHUNK_BYTES) {
            stack.spend(chunk.len())?;
            self.escape(stack, chunk)?;
        }
        self.out.push(b'"');
        Ok(())
    }

    fn escape(&mut self, stack: &Stack<'_>, bytes: &[u8]) -> Result<(), Raise> {
        for &byte in bytes {
            match byte {
                b'"' | b'\\' | b'/' => self.out.extend([b'\\', byte]),
                0x08 => self.out.extend(b"\\b"),
                0x0c => self.out.extend(b"\\f"),
                b'\n' => self.out.extend(b"\\n"),
                b'\r' => self.out.extend(b"\\r"),
                b'\t' => self.out.extend(b"\\t"),
                _ if byte.is_ascii_control() => {
                    stack.require_room(self.out.len())?;
                    stack.pace()?;
                    self.out.extend(format!("\\u{byte:04x}").as_bytes());
                }
                _ => self.out.push(byte),
            }
        }
        Ok(())
    }
}

fn refusal(value: Value<'_>, why: &str) -> Raise {
    format!("Cannot serialise {}: {why}", value.type_name()).into()
}
