//! [`Output`]: writes the values of a result, and counts them towards the query's memory.

use ferrokit_cypher::{Error, ErrorKind, Graph, Result};
use ferrokit_module::Reply;
use ferrokit_module::text::push_float;

const FLOAT_DIGITS: usize = 15;
/// The reply may grow by so much before it is counted.
const UNCOUNTED_BYTES_MAX: usize = 1024;
const BYTES_PER_STEP: usize = 16;

pub(super) struct Output<'r> {
    pub(super) reply: &'r mut Reply,
    /// The string that is being printed.
    pub(super) text: String,
    /// Up to this mark, the reply's memory is reserved.
    counted: usize,
}

impl<'r> Output<'r> {
    pub(super) fn new(reply: &'r mut Reply) -> Self {
        Self { counted: reply.mark(), reply, text: String::new() }
    }

    /// Counts what has been written. Call it after each value, also within a list.
    #[inline]
    pub(super) fn count(&mut self, graph: &mut dyn Graph) -> Result<()> {
        if self.reply.has_overflowed() {
            return Err(Error::new(ErrorKind::Limit, "The result exceeds the client's buffer"));
        }
        let bytes = (self.reply.mark() + self.text.len()).saturating_sub(self.counted);
        if bytes <= UNCOUNTED_BYTES_MAX {
            return Ok(());
        }
        self.counted += bytes;
        graph.reserve(bytes)?;
        graph.work(bytes / BYTES_PER_STEP)
    }

    pub(super) fn boolean(&mut self, truth: bool) {
        self.reply.bulk(if truth { b"true" } else { b"false" });
    }

    pub(super) fn float(&mut self, number: f64) {
        push_float(&mut self.text, number, FLOAT_DIGITS);
        self.end_text();
    }

    /// Moves the printed string to the reply.
    pub(super) fn end_text(&mut self) {
        self.reply.bulk(self.text.as_bytes());
        self.text.clear();
    }
}
