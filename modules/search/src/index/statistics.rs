//! [`Statistics`]: the figures of FT.INFO.

use ferrokit_module::Result;

use crate::codec::{Decoder, Encoder};

/// The size and the state of an index. Bytes lie in memory or in mapped files.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct Statistics {
    /// The documents.
    pub documents: u64,
    /// The ids that documents have had.
    pub ids: u64,
    /// The terms of TEXT fields. A term counts once in each segment.
    pub terms: u64,
    /// The pairs of a term and a document.
    pub records: u64,
    /// The occurrences of terms.
    pub positions: u64,
    /// The bytes of the text index.
    pub text_bytes: u64,
    /// Those of its bytes that hold records.
    pub postings_bytes: u64,
    /// Those of its bytes that hold positions.
    pub position_bytes: u64,
    /// The bytes of the keys.
    pub key_bytes: u64,
    /// The bytes of deadlines and fingerprints.
    pub document_bytes: u64,
    /// The bytes of the values of sortable TEXT and TAG fields.
    pub sort_key_bytes: u64,
    /// The bytes of TAG, NUMERIC and GEO fields.
    pub lookup_bytes: u64,
    /// The bytes of VECTOR fields.
    pub vector_bytes: u64,
    /// The vectors that have yet to join or to leave a graph. Queries are slower until then.
    pub vector_backlog: u64,
    /// The documents that were read into the text index since the start.
    pub analyzed: u64,
    /// The keys that scans have visited since the start, while queries had to wait for them.
    pub awaited_keys: u64,
    /// The texts that an embedder has yet to get. A document counts once for each embedded field.
    pub embedding_backlog: u64,
    /// The texts that an embedder has rejected.
    pub rejected_texts: u64,
    /// The vectors of texts that were stored since the start.
    pub embedded: u64,
    /// The queries since the start.
    pub uses: u64,
    /// How often a document could not be indexed.
    pub failures: u64,
    /// The key and the reason of the last such failure.
    pub last_failure: Option<(Vec<u8>, String)>,
    /// Why the last work in the background has failed, if it has.
    pub background_error: Option<String>,
    /// While the index is built or compared with the keys: the share that is done.
    pub progress: Option<f64>,
}

impl Statistics {
    /// All bytes.
    pub fn total_bytes(&self) -> u64 {
        let of_documents = self.key_bytes + self.document_bytes + self.sort_key_bytes;
        of_documents + self.text_bytes + self.lookup_bytes + self.vector_bytes
    }

    fn counters(&mut self) -> [&mut u64; 21] {
        [
            &mut self.documents,
            &mut self.ids,
            &mut self.terms,
            &mut self.records,
            &mut self.positions,
            &mut self.text_bytes,
            &mut self.postings_bytes,
            &mut self.position_bytes,
            &mut self.key_bytes,
            &mut self.document_bytes,
            &mut self.sort_key_bytes,
            &mut self.lookup_bytes,
            &mut self.vector_bytes,
            &mut self.vector_backlog,
            &mut self.analyzed,
            &mut self.uses,
            &mut self.failures,
            &mut self.awaited_keys,
            &mut self.embedding_backlog,
            &mut self.rejected_texts,
            &mut self.embedded,
        ]
    }

    /// Adds those of another shard.
    pub(crate) fn add(&mut self, mut other: Self) {
        for (sum, part) in self.counters().into_iter().zip(other.counters()) {
            *sum = sum.saturating_add(*part);
        }
        self.progress = self.progress.into_iter().chain(other.progress).reduce(f64::min);
        self.last_failure = self.last_failure.take().or(other.last_failure);
        self.background_error = self.background_error.take().or(other.background_error);
    }

    pub(crate) fn encode(mut self, out: &mut Encoder) {
        out.list(self.counters(), |out, counter| out.integer(*counter));
        out.list(self.progress, Encoder::float);
        out.list(self.background_error, Encoder::bytes);
        out.list(self.last_failure, |out, (key, reason)| {
            out.bytes(key);
            out.bytes(reason);
        });
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        let mut statistics = Self::default();
        let counters: Vec<u64> = input.list(Decoder::integer)?;
        statistics.counters().into_iter().zip(counters).for_each(|(place, value)| *place = value);
        statistics.progress = input.optional(Decoder::float)?;
        statistics.background_error = input.optional(Decoder::string)?;
        statistics.last_failure = input.optional(|input| Ok((input.vec()?, input.string()?)))?;
        Ok(statistics)
    }
}
