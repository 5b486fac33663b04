//! The option FORMAT, with which a client of RESP3 gets values in the types of the protocol.

use ferrokit_module::{Call, Protocol, Refusal, Reply, Result};

use super::replies;
use crate::pacer::Pacer;
use crate::value::print_paced;
use crate::{Elements, Layout, Members, ValueRef, View};

const WRONG_FORMAT: Refusal = Refusal::text("ERR wrong reply format");
const NEEDS_RESP3: Refusal = Refusal::text("ERR FORMAT argument is not supported on RESP2");

/// How a reply shows a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// As JSON text.
    Text,
    /// A scalar in a type of RESP3, and an array or an object as JSON text.
    ExpandScalars,
    /// All in the types of RESP3.
    Expand,
    /// As JSON.RESP does, in arrays that begin with a bracket.
    Bracketed,
}

/// Whether an argument begins the option. `format` is also the legacy path of a member, so in small
/// letters it needs the name of a format behind it.
pub(super) fn is_format_option(word: &[u8], next: Option<&[u8]>) -> bool {
    let is_next = |name: &str| next.is_some_and(|it| it.eq_ignore_ascii_case(name.as_bytes()));
    if word == b"FORMAT" {
        return next.is_some();
    }
    word.eq_ignore_ascii_case(b"FORMAT")
        && ["STRING", "STRINGS", "EXPAND1", "EXPAND"].into_iter().any(is_next)
}

impl Format {
    /// Parses the word behind FORMAT. `text` is the command's name for its default.
    pub(super) fn parse(call: &Call<'_>, word: &[u8], text: &str) -> Result<Self> {
        let formats =
            [(text, Self::Text), ("EXPAND1", Self::ExpandScalars), ("EXPAND", Self::Expand)];
        let named =
            formats.into_iter().find(|(name, _)| word.eq_ignore_ascii_case(name.as_bytes()));
        let (_, format) = named.ok_or(WRONG_FORMAT)?;
        // Nobody reads the reply of a replayed command.
        let has_types = call.reply.protocol() == Protocol::Resp3 || call.frontend.is_replaying();
        if format == Self::Text || has_types { Ok(format) } else { Err(NEEDS_RESP3) }
    }

    pub(super) async fn write(
        self,
        reply: &mut Reply,
        value: ValueRef<'_>,
        pacer: &mut Pacer,
    ) -> Result<()> {
        let is_container = matches!(value.view(), View::Array(_) | View::Object(_));
        if self == Self::Text || (self == Self::ExpandScalars && is_container) {
            reply.bulk(&print_paced(value.0, Layout::default()).await?);
            pacer.spend(value.0.len()).await;
            return Ok(());
        }
        let mut containers = Vec::from_iter(self.begin(reply, value));
        pacer.spend(0).await;
        while let Some(rest) = containers.last_mut() {
            let child = match rest {
                Rest::Elements(elements) => elements.next(),
                Rest::Members(members) => members.next().map(|(name, value)| {
                    reply.bulk(name.as_bytes());
                    value
                }),
            };
            match child {
                Some(child) => containers.extend(self.begin(reply, child)),
                None => _ = containers.pop(),
            }
            pacer.spend(0).await;
        }
        Ok(())
    }

    /// Writes a scalar, or the start of an array or an object.
    fn begin<'a>(self, reply: &mut Reply, value: ValueRef<'a>) -> Option<Rest<'a>> {
        let has_brackets = self == Self::Bracketed;
        match value.view() {
            View::Null => reply.null(),
            View::Bool(is_true) if has_brackets => {
                reply.status(if is_true { "true" } else { "false" });
            }
            View::Bool(is_true) => reply.raw(if is_true { b"#t\r\n" } else { b"#f\r\n" }),
            View::Number(number) => replies::number(reply, number),
            View::String(text) => reply.bulk(text.as_bytes()),
            View::Array(elements) => {
                reply.array(usize::from(has_brackets) + elements.clone().count());
                if has_brackets {
                    reply.status("[");
                }
                return Some(Rest::Elements(elements));
            }
            View::Object(members) => {
                let len = members.clone().count();
                if has_brackets {
                    reply.array(1 + 2 * len);
                    reply.status("{");
                } else {
                    reply.map(len);
                }
                return Some(Rest::Members(members));
            }
        }
        None
    }
}

/// The children of an array or an object that are yet to be written.
enum Rest<'a> {
    Elements(Elements<'a>),
    Members(Members<'a>),
}
