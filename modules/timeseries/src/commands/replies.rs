//! The parts that several replies have.

use ferrokit_module::replies::unsigned;
use ferrokit_module::text::push_score;
use ferrokit_module::{Protocol, Reply};

use crate::read::{Pacer, Rows};
use crate::sample::Sample;

pub(super) fn is_resp3(reply: &Reply) -> bool {
    reply.protocol() == Protocol::Resp3
}

/// Writes the values of samples: a double in RESP3, and a simple string in RESP2.
#[derive(Default)]
pub(super) struct Values {
    line: Vec<u8>,
    pacer: Pacer,
}

impl Values {
    fn value(&mut self, reply: &mut Reply, value: f64) {
        self.line.clear();
        self.line.push(if is_resp3(reply) { b',' } else { b'+' });
        match value.is_nan() {
            true => self.line.extend_from_slice(if is_resp3(reply) { b"nan" } else { b"NaN" }),
            false => push_score(&mut self.line, value),
        }
        self.line.extend_from_slice(b"\r\n");
        reply.raw(&self.line);
    }

    pub(super) fn sample(&mut self, reply: &mut Reply, sample: Option<Sample>) {
        let Some(sample) = sample else { return reply.array(0) };
        reply.array(2);
        unsigned(reply, sample.timestamp);
        self.value(reply, sample.value);
    }

    /// With `are_nested`, the values of a row are an array of their own.
    pub(super) async fn rows(&mut self, reply: &mut Reply, rows: &Rows, are_nested: bool) {
        reply.array(rows.len());
        for (timestamp, values) in rows.iter() {
            reply.array(if are_nested { 2 } else { 1 + values.len() });
            unsigned(reply, timestamp);
            if are_nested {
                reply.array(values.len());
            }
            values.iter().for_each(|value| self.value(reply, *value));
            if reply.has_overflowed() {
                return;
            }
            self.pacer.spend(values.len()).await;
        }
    }
}

/// The header of a map, which RESP2 sends as an array of arrays.
pub(super) fn entries(reply: &mut Reply, count: usize) {
    if is_resp3(reply) { reply.map(count) } else { reply.array(count) }
}

/// Begins one of the [`entries`], with so many further elements. RESP3 puts several into an array.
pub(super) fn entry(reply: &mut Reply, key: &[u8], elements: usize) {
    if !is_resp3(reply) {
        reply.array(1 + elements);
    }
    reply.bulk(key);
    if is_resp3(reply) && elements > 1 {
        reply.array(elements);
    }
}

pub(super) fn labels(reply: &mut Reply, labels: &[(&[u8], Option<&[u8]>)]) {
    entries(reply, labels.len());
    for (name, value) in labels {
        entry(reply, name, 1);
        reply.bulk_or_null(*value);
    }
}
