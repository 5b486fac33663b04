//! [`Printer`]: writes replies to the standard output.

use std::io::{self, IsTerminal, Write};

use super::format;
use crate::client::Value;
use crate::error::{Error, Result};
use crate::escape;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Style {
    Typed,
    Raw,
}

pub(super) struct Printer {
    style: Style,
    has_prompt: bool,
}

impl Printer {
    pub(super) fn new(style: Option<Style>, has_prompt: bool) -> Self {
        let default = if io::stdout().is_terminal() { Style::Typed } else { Style::Raw };
        Self { style: style.unwrap_or(default), has_prompt }
    }

    pub(super) fn reply(&self, value: &Value) -> Result<()> {
        match (self.style, value) {
            (Style::Typed, _) => write(format::typed(value).as_bytes()),
            // Without its type, a script would take it for a value.
            (Style::Raw, Value::Error(message)) => {
                crate::tell(escape::text(message));
                Ok(())
            }
            (Style::Raw, _) => write(&format::raw(value)),
        }
    }

    /// Prints a string as the lines that it consists of.
    pub(super) fn text(&self, value: &Value) -> Result<()> {
        match (self.style, value) {
            (Style::Typed, Value::Bulk(text)) => write((format::lines(text) + "\n").as_bytes()),
            (Style::Raw, _) if value.bytes().ends_with(b"\n") => write(value.bytes()),
            _ => self.reply(value),
        }
    }

    /// Tells a person at the prompt what happens. A script is not told.
    pub(super) fn remark(&self, message: impl std::fmt::Display) {
        if self.has_prompt {
            crate::tell(message);
        }
    }
}

pub(super) fn write(bytes: &[u8]) -> Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush()).map_err(Error::Terminal)
}
