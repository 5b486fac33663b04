//! [`Answer`]: the reply of a guest. It is always exactly one well-formed value, since anything else
//! would put the client out of step.

use ferrokit_protocol::{Protocol, Reply};

use crate::{KEPT_BUFFER_BYTES, Stop};

/// Clients read nested values by recursion.
const DEPTH_MAX: usize = 128;
const NEW_ERRORS_MAX: usize = 1024;
/// A longer status or error is cut.
const LINE_BYTES_MAX: usize = 4 << 10;

/// The reply of a function.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// The reply, in RESP.
    pub reply: Vec<u8>,
    /// Whether the reply is an error, or contains one.
    pub has_failed: bool,
    /// The errors in the reply that did not come from the host.
    pub new_errors: Vec<String>,
}

impl Answer {
    /// The error of a call that could not go on.
    pub(crate) fn failure(why: &str, function: &str) -> Self {
        let text = format!("ERR {why} (function: {function})");
        let mut reply = Reply::new(Protocol::Resp2, usize::MAX);
        reply.error(&text);
        Self { reply: reply.unsent().to_vec(), has_failed: true, new_errors: vec![text] }
    }
}

/// A value of a reply, or the head of an array or a map.
#[derive(Clone, Copy)]
pub(crate) enum Part<'p> {
    Null,
    Integer(i64),
    Double(f64),
    String(&'p [u8]),
    Status(&'p [u8]),
    Error { text: &'p [u8], is_new: bool },
    Array(u32),
    Map(u32),
}

/// The reply that a guest has given so far.
#[derive(Default)]
pub(crate) struct AnswerWriter {
    reply: Reply,
    /// How many values each open array or map still needs.
    missing: Vec<u64>,
    has_failed: bool,
    new_errors: Vec<String>,
}

impl AnswerWriter {
    pub(crate) fn begin(&mut self, protocol: Protocol, bytes_max: usize) {
        self.reply.prepare(protocol, bytes_max);
    }

    pub(crate) fn clear(&mut self) {
        self.reply.prepare(self.reply.protocol(), self.reply.limit());
        self.reply.shrink_to(KEPT_BUFFER_BYTES);
        self.missing.clear();
        self.has_failed = false;
        self.new_errors.clear();
    }

    pub(crate) fn push(&mut self, part: Part<'_>) -> Result<(), Stop> {
        match self.missing.last_mut() {
            Some(missing) => *missing -= 1,
            None if self.reply.unsent().is_empty() => {}
            None => return Err(Stop("the function has replied twice")),
        }
        self.write(part);
        if self.reply.has_overflowed() {
            return Err(Stop("the reply is larger than the memory limit"));
        }
        if self.missing.len() > DEPTH_MAX {
            return Err(Stop("the reply is nested too deeply"));
        }
        while self.missing.last() == Some(&0) {
            self.missing.pop();
        }
        Ok(())
    }

    pub(crate) fn finish(&mut self) -> Result<Answer, Stop> {
        if !self.missing.is_empty() {
            return Err(Stop("the reply lacks elements"));
        }
        if self.reply.unsent().is_empty() {
            self.push(Part::Null)?;
        }
        Ok(Answer {
            reply: self.reply.unsent().to_vec(),
            has_failed: self.has_failed,
            new_errors: std::mem::take(&mut self.new_errors),
        })
    }

    fn write(&mut self, part: Part<'_>) {
        match part {
            Part::Null => self.reply.null(),
            Part::Integer(number) => self.reply.integer(number),
            Part::Double(number) if number.is_nan() => self.reply.printed_double("nan"),
            Part::Double(number) => self.reply.score(number),
            Part::String(bytes) => self.reply.bulk(bytes),
            Part::Status(text) => self.reply.status(&line(text)),
            Part::Error { text, is_new } => {
                let text = if text.is_empty() { "ERR".to_owned() } else { line(text) };
                self.reply.error(&text);
                self.has_failed = true;
                if is_new && self.new_errors.len() < NEW_ERRORS_MAX {
                    self.new_errors.push(text);
                }
            }
            Part::Array(len) => {
                self.reply.array(len as usize);
                self.missing.push(len.into());
            }
            Part::Map(len) => {
                self.reply.map(len as usize);
                self.missing.push(2 * u64::from(len));
            }
        }
    }
}

fn line(text: &[u8]) -> String {
    let text = text.get(..LINE_BYTES_MAX).unwrap_or(text);
    String::from_utf8_lossy(text).replace(char::is_control, " ")
}
