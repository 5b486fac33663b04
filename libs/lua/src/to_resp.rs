//! [`Answer`]: converts the result of a script to a reply.

use ferrokit_work::{Purpose, Reservation};

use crate::Protocol;
use crate::ffi::{BYTES_PER_WORK, Raise, Stack, VALUE_WORK, Value};
use crate::from_resp::COUNTED;
use crate::numbers::{push_bulk, push_header, shortest, truncate};

/// Tables can contain themselves.
const DEPTH_MAX: usize = 1000;
const NEW_ERRORS_MAX: usize = 1024;

/// The reply of a script.
#[derive(Debug, Default)]
pub struct Answer {
    /// The reply, in RESP.
    pub reply: Vec<u8>,
    /// Whether the reply is an error, or contains one.
    pub has_failed: bool,
    /// The errors in the reply that did not come from the host.
    pub new_errors: Vec<String>,
}

/// Where an error was made.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// In a command, so the host has counted it.
    Host,
    Script,
}

impl Origin {
    /// The origin of an error that is a table.
    pub(crate) fn of(stack: &mut Stack<'_>, table: i32) -> Self {
        if stack.field(table, COUNTED) == Value::Boolean(true) { Self::Host } else { Self::Script }
    }
}

impl Answer {
    /// An error whose text begins with its code.
    pub(crate) fn failure(text: &[u8], origin: Origin) -> Self {
        let mut answer = Self::default();
        answer.error(text, origin);
        answer
    }

    /// Makes the value on top of the stack the answer of the run. If the host stops the script
    /// meanwhile, it puts that error in the value's place, and returns false.
    pub(crate) fn encode(stack: &mut Stack<'_>) -> bool {
        let (protocol, bytes_max) = stack.run().answer_form;
        let result = stack.top();
        let is_resp3 = protocol == Protocol::Resp3;
        let answer = Self { reply: Vec::with_capacity(64), ..Self::default() };
        let memory = Reservation::default();
        let mut encoder =
            Encoder { answer, memory, is_resp3, bytes_max, depth_left: DEPTH_MAX, is_cut: false };
        let answer = match encoder.value(stack, result) {
            Ok(()) => encoder.answer,
            Err(Fault::TooLarge(text)) => Self::failure(text.as_bytes(), Origin::Script),
            Err(Fault::Stopped(text)) => {
                stack.truncate(result - 1);
                stack.push_error(text);
                return false;
            }
        };
        stack.run().answer = Some(answer);
        true
    }

    fn error(&mut self, mut text: &[u8], origin: Origin) {
        while let [rest @ .., b'\r' | b'\n'] = text {
            text = rest;
        }
        self.has_failed = true;
        if origin == Origin::Script && self.new_errors.len() < NEW_ERRORS_MAX {
            self.new_errors.push(String::from_utf8_lossy(text).into_owned());
        }
        self.line(b'-', text);
    }

    fn line(&mut self, kind: u8, text: &[u8]) {
        self.reply.push(kind);
        self.reply.extend(on_one_line(text).take_while(|byte| *byte != 0));
        self.reply.extend_from_slice(b"\r\n");
    }
}

fn on_one_line(text: &[u8]) -> impl Iterator<Item = u8> {
    text.iter().map(|&byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte })
}

/// Why a result has no reply, with the text of the error.
enum Fault {
    TooLarge(&'static str),
    Stopped(&'static str),
}

impl From<Raise> for Fault {
    fn from(raise: Raise) -> Self {
        Self::Stopped(if let Raise::Reply(text) = raise { text } else { "the script was stopped" })
    }
}

struct Encoder {
    answer: Answer,
    memory: Reservation,
    is_resp3: bool,
    bytes_max: usize,
    depth_left: usize,
    /// A table was too deep. No further one is entered, since a table that contains itself twice
    /// would take for ever.
    is_cut: bool,
}

impl Encoder {
    fn value(&mut self, stack: &mut Stack<'_>, index: i32) -> Result<(), Fault> {
        let mut own_start = self.answer.reply.len();
        let has_booleans = stack.run().protocol == Protocol::Resp3;
        match stack.value(index) {
            Value::String(bytes) => push_bulk(&mut self.answer.reply, b'$', bytes),
            Value::Number(number) => self.header(b':', truncate(number)),
            Value::Boolean(is_true) if has_booleans && self.is_resp3 => {
                self.answer.line(b'#', if is_true { b"t" } else { b"f" });
            }
            Value::Boolean(is_true) if has_booleans || is_true => self.header(b':', is_true.into()),
            Value::Table if self.is_cut || self.depth_left == 0 => {
                self.is_cut = true;
                self.answer.error(b"ERR reached lua stack limit", Origin::Script);
            }
            Value::Table => {
                let top = stack.top();
                let is_scalar = self.tagged_scalar(stack, index);
                stack.truncate(top);
                if !is_scalar {
                    self.depth_left -= 1;
                    self.aggregate(stack, index)?;
                    own_start = self.answer.reply.len();
                    self.depth_left += 1;
                    stack.truncate(top);
                }
            }
            _ if self.is_resp3 => self.answer.line(b'_', b""),
            _ => self.header(b'$', -1),
        }
        if self.answer.reply.len() > self.bytes_max {
            return Err(Fault::TooLarge("ERR the reply of the script is too large"));
        }
        // A small table can name a long string, or another table, any number of times.
        let bytes = self.answer.reply.capacity();
        let own_bytes = self.answer.reply.len() - own_start;
        self.memory.cover(Purpose::Scripts, bytes).map_err(|stop| Fault::TooLarge(stop.0))?;
        Ok(stack.spend(VALUE_WORK + own_bytes / BYTES_PER_WORK)?)
    }

    /// Writes a table such as `{ok = "OK"}`. Returns false if it is none of that kind.
    fn tagged_scalar(&mut self, stack: &mut Stack<'_>, table: i32) -> bool {
        if let Value::String(text) = stack.field(table, "err") {
            let text = text.to_vec();
            self.answer.error(&text, Origin::of(stack, table));
        } else if let Value::String(text) = stack.field(table, "ok") {
            self.answer.line(b'+', text);
        } else if let Value::Number(number) = stack.field(table, "double") {
            // Unlike an argument, a reply keeps the sign of zero.
            let text = if number == 0.0 { number.to_string() } else { shortest(number) };
            self.number(b',', text.as_bytes());
        } else if let Value::String(text) = stack.field(table, "big_number") {
            self.number(b'(', &on_one_line(text).collect::<Vec<_>>());
        } else if stack.field(table, "verbatim_string") == Value::Table {
            let Value::String(format) = stack.field(-1, "format") else { return false };
            let format: Vec<u8> =
                format.iter().chain(b"   ").take(3).chain(b":").copied().collect();
            let Value::String(text) = stack.field(-2, "string") else { return false };
            if self.is_resp3 {
                push_bulk(&mut self.answer.reply, b'=', &[&format, text].concat());
            } else {
                push_bulk(&mut self.answer.reply, b'$', text);
            }
        } else {
            return false;
        }
        true
    }

    fn aggregate(&mut self, stack: &mut Stack<'_>, table: i32) -> Result<(), Fault> {
        if stack.field(table, "map") == Value::Table {
            let len = stack.shape(-1).entries as i64;
            if self.is_resp3 {
                self.header(b'%', len)
            } else {
                self.header(b'*', 2 * len)
            }
            return stack.for_each(-1, |stack, key, value| {
                self.value(stack, key)?;
                self.value(stack, value)
            });
        }
        if stack.field(table, "set") == Value::Table {
            self.header(if self.is_resp3 { b'~' } else { b'*' }, stack.shape(-1).entries as i64);
            return stack.for_each(-1, |stack, key, _| self.value(stack, key));
        }
        let mut len = 0;
        while stack.element(table, len + 1) != Value::Nil {
            stack.pop();
            len += 1;
        }
        self.header(b'*', len as i64);
        for position in 1..=len {
            stack.pop();
            stack.element(table, position);
            self.value(stack, stack.top())?;
        }
        Ok(())
    }

    /// Writes a number of a kind that is a string in RESP2.
    fn number(&mut self, kind: u8, text: &[u8]) {
        if self.is_resp3 {
            self.answer.line(kind, text)
        } else {
            push_bulk(&mut self.answer.reply, b'$', text)
        }
    }

    fn header(&mut self, kind: u8, number: i64) {
        push_header(&mut self.answer.reply, kind, number);
    }
}
