//! How the libraries read their arguments and build their results.

use std::borrow::Cow;
use std::convert::Infallible;

use crate::ffi::{Raise, Returned, Stack, Value};
use crate::numbers;

/// What the keys of a table look like.
pub(crate) struct Shape {
    pub(crate) entries: usize,
    /// The highest key, if all keys are positive integers.
    pub(crate) last_position: Option<usize>,
}

impl Value<'_> {
    pub(crate) fn type_name(self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Boolean(_) => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Table => "table",
            Self::Function => "function",
            Self::Thread => "thread",
            Self::Null => "userdata",
        }
    }
}

impl Stack<'_> {
    /// A string, or a number as Lua writes it.
    pub(crate) fn text(&self, index: i32) -> Option<Cow<'_, [u8]>> {
        match self.value(index) {
            Value::String(bytes) => Some(bytes.into()),
            Value::Number(number) => Some(numbers::general(number, 14).into_bytes().into()),
            _ => None,
        }
    }

    pub(crate) fn is_true(&self, index: i32) -> bool {
        !matches!(self.value(index), Value::Nil | Value::Boolean(false))
    }

    pub(crate) fn text_argument(&self, index: i32) -> Result<Cow<'_, [u8]>, Raise> {
        self.text(index).ok_or_else(|| self.expected(index, "string"))
    }

    /// Takes no number. [`Self::coerce_to_string`] comes first where Lua would take one.
    #[inline]
    pub(crate) fn string_argument(&self, index: i32) -> Result<&[u8], Raise> {
        match self.value(index) {
            Value::String(bytes) => Ok(bytes),
            _ => Err(self.expected(index, "string")),
        }
    }

    pub(crate) fn table_argument(&self, index: i32) -> Result<(), Raise> {
        if self.value(index) == Value::Table { Ok(()) } else { Err(self.expected(index, "table")) }
    }

    pub(crate) fn number_argument(&self, index: i32) -> Result<f64, Raise> {
        self.number(index).ok_or_else(|| self.expected(index, "number"))
    }

    pub(crate) fn integer_argument(&self, index: i32) -> Result<i64, Raise> {
        self.number_argument(index).map(numbers::truncate)
    }

    pub(crate) fn integer_argument_or(&self, index: i32, default: i64) -> Result<i64, Raise> {
        if self.value(index) == Value::Nil { Ok(default) } else { self.integer_argument(index) }
    }

    #[cold]
    fn expected(&self, index: i32, wanted: &str) -> Raise {
        let found = if index > self.top() { "no value" } else { self.value(index).type_name() };
        Raise::Argument(index, format!("{wanted} expected, got {found}"))
    }

    /// For the reply of a script, which has no host to pause for.
    pub(crate) fn shape(&mut self, table: i32) -> Shape {
        let Ok(shape) = self.survey::<Infallible>(table, |_| Ok(()));
        shape
    }

    pub(crate) fn paced_shape(&mut self, table: i32) -> Result<Shape, Raise> {
        self.survey(table, Self::pace)
    }

    fn survey<E>(&mut self, table: i32, pace: impl Fn(&Self) -> Result<(), E>) -> Result<Shape, E> {
        let mut shape = Shape { entries: 0, last_position: Some(0) };
        self.for_each(table, |stack, key, _| {
            shape.entries += 1;
            shape.last_position = match stack.value(key) {
                Value::Number(key) if key >= 1.0 && key.fract() == 0.0 => {
                    shape.last_position.map(|last| last.max(key as usize))
                }
                _ => None,
            };
            pace(stack)
        })?;
        Ok(shape)
    }

    pub(crate) fn require_room(&self, bytes: usize) -> Result<(), Raise> {
        if self.has_room(bytes) { Ok(()) } else { Err("not enough memory".into()) }
    }

    #[inline]
    pub(crate) fn require_memory(&self, bytes: usize) -> Result<(), Raise> {
        if self.has_memory(bytes) { Ok(()) } else { Err("not enough memory".into()) }
    }

    /// Pushes a table with one field.
    pub(crate) fn push_tagged(&mut self, tag: &str, text: &[u8]) {
        self.push_table(0);
        self.push_bytes(text);
        self.set_field(tag);
    }

    /// Pushes an error reply with the code `ERR`.
    pub(crate) fn push_error(&mut self, message: &str) {
        self.push_tagged("err", format!("ERR {message}").as_bytes());
    }

    pub(crate) fn return_bytes(&self, bytes: &[u8]) -> Returned {
        self.require_room(bytes.len())?;
        self.push_bytes(bytes);
        Ok(1)
    }

    pub(crate) fn return_number(&self, number: impl Into<f64>) -> Returned {
        self.push_number(number.into());
        Ok(1)
    }
}
