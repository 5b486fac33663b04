//! What the cases of partial reads and edits share: random edits, their model, and operations of a
//! [`World`] that fail the case on an error.

use ferrokit_engine::{
    Edit, EditBatch, KeyspaceId, Offset, Parts, ReadOptions, Result, Span, UnixMillis, Update,
    WriteOptions, Written,
};

use crate::random::Rng;
use crate::world::{KS, World};

/// What a visitor of parts has seen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SeenParts {
    pub(crate) value_len: usize,
    pub(crate) parts: Vec<Vec<u8>>,
    pub(crate) expire_at: Option<UnixMillis>,
}

impl SeenParts {
    pub(crate) fn of(parts: Parts<'_>, spans: &[Span]) -> Self {
        let copy = |span: &Span| parts.span(*span).expect("a requested span is lent").to_vec();
        let value_len = parts.value_len();
        let expire_at = parts.expire_at;
        Self { value_len, parts: spans.iter().map(copy).collect(), expire_at }
    }

    /// What a visitor must see of this value.
    pub(crate) fn expected(value: &[u8], expire_at: Option<UnixMillis>, spans: &[Span]) -> Self {
        let parts = spans.iter().map(|span| value[span.within(value.len())].to_vec()).collect();
        Self { value_len: value.len(), parts, expire_at }
    }
}

/// Up to three spans, in and around a value of this length.
pub(crate) fn random_spans(rng: &mut Rng, value_len: usize) -> Vec<Span> {
    let span = |rng: &mut Rng| match (rng.below(4), rng.below(value_len + 9)) {
        (0, at) => Span { start: Offset::FromEnd(at), end: Offset::FromEnd(rng.below(at + 2)) },
        (1, at) => Span::at(at, rng.below(value_len + 1)),
        (_, at) => Span::at(at, rng.below(20)),
    };
    (0..rng.below(4)).map(|_| span(rng)).collect()
}

/// Up to three splices of all kinds, for a value of this length. Each lengthens the value by about
/// `growth` bytes at most.
pub(crate) fn random_edit(rng: &mut Rng, value_len: usize, growth: usize) -> Edit {
    let mut edit = Edit::new();
    for _ in 0..*rng.pick(&[0, 1, 1, 1, 1, 2, 3]) {
        let at = rng.below(value_len + 1);
        let bytes = rng.bytes(20);
        match rng.below(12) {
            0..=3 => edit.write(at, &bytes),
            4 | 5 => edit.splice(value_len, 0, &bytes),
            6 => edit.write(at, &rng.bytes(growth)),
            7 => edit.write(value_len + rng.below(growth), &bytes),
            8 => edit.resize(value_len.saturating_sub(rng.below(growth))),
            _ => edit.splice(at, rng.below(20), &bytes),
        };
    }
    edit
}

/// The value after an edit. It does not use the code that the engines use.
pub(crate) fn edited(value: &[u8], edit: &Edit) -> Vec<u8> {
    edit.splices().iter().fold(value.to_vec(), |value, splice| {
        let front = &value[..splice.offset.min(value.len())];
        let back = value.get(splice.offset.saturating_add(splice.removed)..).unwrap_or_default();
        [front, &vec![0; splice.offset - front.len()], splice.inserted, back].concat()
    })
}

impl World {
    pub(crate) fn try_parts(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        spans: &[Span],
    ) -> Result<Option<SeenParts>> {
        let mut found = None;
        let mut visit = |parts: Parts<'_>| {
            assert!(
                found.replace(SeenParts::of(parts, spans)).is_none(),
                "a key was visited twice"
            );
        };
        let options = ReadOptions::default();
        let seen =
            self.wait(self.engine().get_parts_with(keyspace, key, spans, &options, &mut visit))?;
        assert_eq!(seen.found, usize::from(found.is_some()));
        Ok(found)
    }

    /// Edits a key as `update` says, and returns what the function was offered.
    pub(crate) fn try_edit(
        &self,
        (keyspace, key): (KeyspaceId, &[u8]),
        spans: &[Span],
        edit: &Edit,
        update: Update,
        options: &WriteOptions,
    ) -> Result<Option<SeenParts>> {
        let mut offered = None;
        let mut change = |current: Option<Parts<'_>>, out: &mut Edit| {
            assert_eq!(*out, Edit::new(), "the edit begins empty");
            offered = current.map(|parts| SeenParts::of(parts, spans));
            out.extend(edit.splices());
            update
        };
        let written = self.wait(self.engine().edit(keyspace, key, spans, options, &mut change))?;
        assert_eq!(written.existed, Some(offered.is_some()));
        Ok(offered)
    }

    #[track_caller]
    pub(crate) fn edit(&self, key: &[u8], edit: &Edit, expire_at: Option<UnixMillis>) {
        self.try_edit((KS, key), &[], edit, Update::Put { expire_at }, &self.write_options())
            .unwrap();
    }

    pub(crate) fn try_write_edits(&self, batch: &EditBatch) -> Result<Written> {
        let batches = self.engine().as_edit_batches().expect("a need of the case");
        self.wait(batches.write_edits(batch, &self.write_options()))
    }

    /// A length at which engines cut a value into pieces or store it apart. Several such values fit
    /// a batch.
    pub(crate) fn long_len(&self) -> usize {
        let facts = self.capabilities();
        (facts.max_value_bytes.min(facts.max_batch_bytes) / 8).min(140_000)
    }
}
