//! [`Printer`]: turns the packed form into a JSON text. It does not recurse, so it can pause.

use ferrokit_module::Result;
use ferrokit_module::pace::give_way;
use ferrokit_module::work::Holding;
use smallvec::SmallVec;

use super::Number;
use super::packed::{self, tag};
use crate::limits::{ANSWER_BYTES_MAX, DEPTH_MAX};
use crate::pacer::TURN_BYTES;
use crate::refusals::ANSWER_TOO_LARGE;

/// The white space of a JSON text. The default has none.
#[derive(Debug, Clone, Copy, Default)]
pub struct Layout<'a> {
    /// Begins a line, once for each level.
    pub indent: &'a [u8],
    /// Ends a line.
    pub newline: &'a [u8],
    /// Follows the colon of a member.
    pub space: &'a [u8],
}

impl Layout<'_> {
    pub(crate) fn is_compact(&self) -> bool {
        self.indent.is_empty() && self.newline.is_empty() && self.space.is_empty()
    }
}

struct Printer<'a> {
    layout: Layout<'a>,
    /// The value that is printed next.
    next: Option<&'a [u8]>,
    /// The arrays and objects that have begun, the outermost first.
    containers: SmallVec<[Container<'a>; 4]>,
}

struct Container<'a> {
    is_object: bool,
    has_printed: bool,
    rest: &'a [u8],
}

/// Appends the compact text of a value.
pub(crate) fn print(value: &[u8], out: &mut Vec<u8>) {
    Printer::new(value, Layout::default()).advance(out, usize::MAX);
}

/// Returns the text of a value, with pauses if it is long.
pub(crate) async fn print_paced(value: &[u8], layout: Layout<'_>) -> Result<Vec<u8>> {
    let capacity = value.len() + value.len() / 4 + 16;
    // A turn may end with a line of the greatest depth.
    let line_bytes = ANSWER_BYTES_MAX.min(DEPTH_MAX * layout.indent.len());
    let mut memory = Holding::of(capacity + line_bytes)?;
    let mut out = Vec::with_capacity(capacity);
    let mut printer = Printer::new(value, layout);
    while !printer.advance(&mut out, TURN_BYTES) {
        if out.len() > ANSWER_BYTES_MAX {
            return Err(ANSWER_TOO_LARGE);
        }
        memory.raise_to(out.capacity() + line_bytes)?;
        give_way().await;
    }
    Ok(out)
}

impl<'a> Printer<'a> {
    fn new(value: &'a [u8], layout: Layout<'a>) -> Self {
        Self { layout, next: Some(value), containers: SmallVec::new() }
    }

    /// Prints about so many bytes. Returns whether the text is complete.
    fn advance(&mut self, out: &mut Vec<u8>, bytes: usize) -> bool {
        let pause_at = out.len().saturating_add(bytes);
        while out.len() < pause_at {
            if let Some(value) = self.next.take() {
                self.begin_value(value, out);
            }
            let Some(container) = self.containers.last_mut() else { return true };
            let Some((name, value)) = container.take_child() else {
                self.end_container(out);
                continue;
            };
            if std::mem::replace(&mut container.has_printed, true) {
                out.push(b',');
            }
            self.break_line(out);
            if let Some(name) = name {
                print_string(name, out);
                out.push(b':');
                out.extend_from_slice(self.layout.space);
            }
            self.next = Some(value);
        }
        false
    }

    fn begin_value(&mut self, value: &'a [u8], out: &mut Vec<u8>) {
        match packed::tag_of(value) {
            tag @ (tag::ARRAY | tag::OBJECT) => {
                let is_object = tag == tag::OBJECT;
                out.push(if is_object { b'{' } else { b'[' });
                let rest = packed::contents(value);
                self.containers.push(Container { is_object, has_printed: false, rest });
            }
            tag::STRING => print_string(packed::contents(value), out),
            tag::TRUE => out.extend_from_slice(b"true"),
            tag::FALSE => out.extend_from_slice(b"false"),
            _ => match Number::unpack(value) {
                Some(number) => number.print(out),
                None => out.extend_from_slice(b"null"),
            },
        }
    }

    fn end_container(&mut self, out: &mut Vec<u8>) {
        let Some(container) = self.containers.pop() else { return };
        if container.has_printed {
            self.break_line(out);
        }
        out.push(if container.is_object { b'}' } else { b']' });
    }

    #[inline]
    fn break_line(&self, out: &mut Vec<u8>) {
        if self.layout.is_compact() {
            return;
        }
        out.extend_from_slice(self.layout.newline);
        for _ in &self.containers {
            // A client chooses the indent, and one line could take all memory.
            if out.len() <= ANSWER_BYTES_MAX {
                out.extend_from_slice(self.layout.indent);
            }
        }
    }
}

impl<'a> Container<'a> {
    #[inline]
    fn take_child(&mut self) -> Option<(Option<&'a [u8]>, &'a [u8])> {
        let mut name = None;
        if self.is_object {
            let (first, rest) = packed::split_sized(self.rest)?;
            name = Some(first);
            self.rest = rest;
        }
        let (value, rest) = packed::split_value(self.rest)?;
        self.rest = rest;
        Some((name, value))
    }
}

pub(crate) fn print_string(mut text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    while let Some(index) = first_to_escape(text) {
        out.extend_from_slice(&text[..index]);
        match text[index] {
            byte @ (b'"' | b'\\') => out.extend_from_slice(&[b'\\', byte]),
            0x08 => out.extend_from_slice(b"\\b"),
            0x0C => out.extend_from_slice(b"\\f"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            byte => {
                let low = b"0123456789abcdef"[usize::from(byte & 0xF)];
                out.extend_from_slice(&[b'\\', b'u', b'0', b'0', b'0' + (byte >> 4), low]);
            }
        }
        text = &text[index + 1..];
    }
    out.extend_from_slice(text);
    out.push(b'"');
}

#[inline]
fn first_to_escape(text: &[u8]) -> Option<usize> {
    let needs_escape = |byte: &u8| (*byte < b' ') | (*byte == b'"') | (*byte == b'\\');
    // Without a branch for each byte, a block becomes a few vector instructions.
    let is_plain = |block: &&[u8; 16]| !block.iter().fold(false, |any, it| any | needs_escape(it));
    let plain = 16 * text.as_chunks().0.iter().take_while(is_plain).count();
    text[plain..].iter().position(needs_escape).map(|index| plain + index)
}
