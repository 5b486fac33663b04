//! Compares the values of modules. Redis has other payloads for them, so it is asked for the contents.

use ferrokit_engine::Result;
use ferrokit_redis::dump;

use super::keys::CHUNK_ELEMENTS;
use super::pair::{Difference, Pair};
use super::peer::Value;

const SERIES_FIELDS: [&str; 4] = ["retentionTime", "labels", "sourceKey", "rules"];
const VECTOR_SET_FIELDS: [&str; 4] = ["size", "quant-type", "vector-dim", "projection-input-dim"];
/// The share of a vector's largest component by which two quantizations may differ: one step of 127.
const QUANTIZATION_ERROR: f64 = 0.01;

impl Pair<'_> {
    /// Also for any type that this program does not know.
    pub(super) fn compare_module_value(
        &mut self,
        key: &[u8],
        type_name: &[u8],
    ) -> Result<Option<Difference>> {
        match type_name {
            b"ReJSON-RL" if self.has_redis => self.compare_documents(key),
            b"TSDB-TYPE" if self.has_redis => self.compare_series(key),
            b"vectorset" if self.has_redis => self.compare_vector_sets(key),
            b"MBbloom--" if self.has_redis => self.compare_bloom_filters(key),
            b"MBbloomCF" if self.has_redis => self.compare_cuckoo_filters(key),
            b"CMSk-TYPE" if self.has_redis => self.compare_count_min_sketches(key),
            b"TopK-TYPE" if self.has_redis => self.compare_top_k_sketches(key),
            b"TDIS-TYPE" if self.has_redis => self.compare_digests(key),
            b"graphdata" => self.compare_graphs(key),
            _ => {
                let payloads = self.ask(&[b"DUMP", key])?;
                let bodies = payloads.each_ref().map(|it| dump::without_footer(it.bytes()));
                Ok(Difference::between("the payloads of DUMP differ", bodies))
            }
        }
    }

    fn compare_documents(&mut self, key: &[u8]) -> Result<Option<Difference>> {
        let texts = self.ask(&[b"JSON.GET", key])?;
        // The order of an object's members does not count, nor the spelling of a number.
        let parse = |text: &Value| serde_json::from_slice::<serde_json::Value>(text.bytes()).ok();
        let [first, second] = &texts;
        let are_alike = first == second || parse(first).is_some_and(|it| Some(it) == parse(second));
        Ok((!are_alike).then(|| Difference::new("the documents differ", first)))
    }

    fn compare_series(&mut self, key: &[u8]) -> Result<Option<Difference>> {
        let described = self.ask(&[b"TS.INFO", key])?;
        let mut difference =
            Difference::in_fields(&SERIES_FIELDS, described.each_ref(), "the series");
        let count = CHUNK_ELEMENTS.to_string();
        let mut next = Some(0_i64);
        while let Some(first) = next.filter(|_| difference.is_none()) {
            let first = first.to_string();
            let chunks =
                self.ask(&[b"TS.RANGE", key, first.as_bytes(), b"+", b"COUNT", count.as_bytes()])?;
            let sample = |it: &Value| (it.at(0).integer(), number(it.at(1)).to_bits());
            let samples =
                chunks.each_ref().map(|it| it.items().iter().map(sample).collect::<Vec<_>>());
            difference = Difference::between("the samples differ", samples);
            next = last_of_full(&chunks[0]).and_then(|it| it.at(0).integer()?.checked_add(1));
        }
        Ok(difference)
    }

    fn compare_vector_sets(&mut self, key: &[u8]) -> Result<Option<Difference>> {
        let described = self.ask(&[b"VINFO", key])?;
        let mut difference =
            Difference::in_fields(&VECTOR_SET_FIELDS, described.each_ref(), "the vector set");
        // With REDUCE, the projections differ unless one set was copied from the other.
        let is_projected = described[0].field("projection-input-dim").integer() > Some(0);
        let count = CHUNK_ELEMENTS.to_string();
        let mut next = Some(b"-".to_vec());
        // The sizes are equal, so the names of one set suffice. Redis before 8.4 cannot list them.
        let side = usize::from(self.peers[0].is_redis);
        while let Some(first) = next.filter(|_| difference.is_none()) {
            let names = self.peers[side].ask(&[b"VRANGE", key, &first, b"+", count.as_bytes()])?;
            for name in names.items() {
                self.send(&[b"VGETATTR", key, name.bytes()]);
                self.send(&[b"VEMB", key, name.bytes()]);
            }
            self.flush()?;
            for _ in names.items() {
                let answers = self.receive()?;
                // Redis shows the empty attributes of SETATTR, until it loads the set from a file.
                let attributes = answers.each_ref().map(Value::bytes);
                let vectors = self.receive()?;
                let [one, other] = vectors.each_ref().map(Value::items);
                let mut sides = self.peers.iter().zip([one, other]);
                let is_lost = sides.any(|(peer, vector)| peer.is_redis && has_overflowed(vector));
                let are_alike =
                    one.len() == other.len() && (is_projected || is_lost || are_close(one, other));
                difference = difference
                    .or_else(|| (!are_alike).then(|| Difference::new("the vectors differ", &one)))
                    .or_else(|| Difference::between("the attributes differ", attributes));
            }
            next = last_of_full(&names).map(|name| [b"(", name.bytes()].concat());
        }
        Ok(difference)
    }
}

fn last_of_full(chunk: &Value) -> Option<&Value> {
    chunk.items().get(CHUNK_ELEMENTS as usize - 1)
}

pub(super) fn number(text: &Value) -> f64 {
    str::from_utf8(text.bytes()).ok().and_then(|it| it.parse().ok()).unwrap_or(f64::NAN)
}

/// Redis shows `nan` for a vector whose length has overflowed. Nothing is left to compare then.
fn has_overflowed(vector: &[Value]) -> bool {
    vector.iter().any(|it| number(it).is_nan())
}

/// No vector is close to one with `nan`.
fn are_close(one: &[Value], other: &[Value]) -> bool {
    let allowed = QUANTIZATION_ERROR * one.iter().map(|it| number(it).abs()).fold(0.0, f64::max);
    one.iter().zip(other).all(|(one, other)| (number(one) - number(other)).abs() <= allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_vector_is_close_to_one_with_nan() {
        let [sound, lost] = [b"1.0", b"nan"].map(|text| [Value::Bulk(text.to_vec())]);
        assert!(are_close(&sound, &sound));
        assert!(!are_close(&sound, &lost) && !are_close(&lost, &sound));
    }
}
