//! [`Backlog`]: the documents in which the vector of an embedded field does not fit the text.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use ferrokit_module::{Db, Result};
use roaring::RoaringBitmap;

use super::Index;
use super::reader::Reader;
use crate::schema::{Embedded, Schema, fingerprint_of};

/// A document is in at most one of the three sets. A file does not tell them apart, so all texts
/// are due after a restart.
#[derive(Default)]
pub(super) struct Backlog {
    due: RoaringBitmap,
    /// With the fingerprint of the text at which the model has failed.
    postponed: HashMap<u32, (u64, Retry)>,
    /// The postponed documents, the earliest retry first.
    retries: BTreeSet<(Retry, u32)>,
    /// With the fingerprint of the text that the model did not take.
    rejected: HashMap<u32, u64>,
}

/// The next attempt for a postponed text.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Retry {
    /// By the monotonic clock.
    pub(crate) at: Duration,
    /// The attempts so far.
    pub(crate) failures: u32,
}

/// What becomes of a text that has got no vector.
pub(crate) enum Setback {
    Postponed(Retry),
    /// With the reason. The text is not tried again.
    Rejected(String),
}

impl Backlog {
    pub(super) fn has(&self, id: u32) -> bool {
        self.due.contains(id) || self.set_aside_text(id).is_some()
    }

    pub(super) fn waiting_len(&self) -> usize {
        self.due.len() as usize + self.postponed.len()
    }

    pub(super) fn rejected_len(&self) -> usize {
        self.rejected.len()
    }

    /// Returns whether that changes what a file would have.
    pub(super) fn set(&mut self, id: u32, unembedded: Option<u64>) -> bool {
        if unembedded.is_some() && self.set_aside_text(id) == unembedded {
            return false;
        }
        let had = self.remove(id);
        if unembedded.is_some() {
            self.due.insert(id);
        }
        had != unembedded.is_some()
    }

    /// The fingerprint of a document's text, if that is postponed or rejected.
    fn set_aside_text(&self, id: u32) -> Option<u64> {
        let postponed = self.postponed.get(&id).map(|(fingerprint, _)| fingerprint);
        postponed.or_else(|| self.rejected.get(&id)).copied()
    }

    /// Returns whether the document was in any set.
    fn remove(&mut self, id: u32) -> bool {
        // Every field of every written document comes here, and most have no backlog at all.
        if !self.has(id) {
            return false;
        }
        self.due.remove(id);
        self.rejected.remove(&id);
        if let Some((_, retry)) = self.postponed.remove(&id) {
            self.retries.remove(&(retry, id));
        }
        true
    }
}

/// The text of a document that lacks the right vector. It is empty if the document should have none.
pub(crate) async fn unembedded_text(
    db: &mut Db<'_>,
    (schema, embedded): (&Schema, &Embedded),
    key: &[u8],
) -> Result<Option<String>> {
    let mut reader = Reader::default();
    reader.read(db, schema, key).await?;
    let unembedded = reader.document.fields[embedded.field].unembedded;
    Ok(unembedded.map(|_| reader.text_of(embedded)))
}

impl Index {
    /// The first document of a field that is due, from an id on.
    pub(crate) fn next_unembedded(&self, field: usize, from: u32) -> Option<(u32, Vec<u8>)> {
        let contents = self.read();
        let id = contents.attributes.get(field)?.backlog.due.range(from..).next()?;
        Some((id, contents.key_of(id)?.to_vec()))
    }

    /// The key of the postponed document that is to be tried first.
    pub(crate) fn next_postponed(&self, field: usize) -> Option<(Retry, Vec<u8>)> {
        let contents = self.read();
        let &(retry, id) = contents.attributes.get(field)?.backlog.retries.first()?;
        Some((retry, contents.key_of(id)?.to_vec()))
    }

    /// Keeps a document out of the batches for as long as it has the text of this fingerprint.
    pub(crate) async fn set_aside(
        &self,
        db: &mut Db<'_>,
        (schema, embedded): (&Schema, &Embedded),
        (key, fingerprint): (&[u8], u64),
        setback: Setback,
    ) -> Result<()> {
        // While this is held, the index cannot learn of a newer text than the one that is read here.
        let mut upkeep = self.upkeep.lock().await;
        let text = unembedded_text(db, (schema, embedded), key).await?;
        if text.as_deref().map(fingerprint_of) != Some(fingerprint) {
            return Ok(());
        }
        let mut contents = self.write();
        let Some(id) = contents.id_of(key) else { return Ok(()) };
        let backlog = &mut contents.attributes[embedded.field].backlog;
        if !backlog.remove(id) {
            return Ok(());
        }
        match setback {
            Setback::Postponed(retry) => {
                backlog.postponed.insert(id, (fingerprint, retry));
                backlog.retries.insert((retry, id));
            }
            Setback::Rejected(why) => {
                backlog.rejected.insert(id, fingerprint);
                upkeep.note_failure(key, why);
            }
        }
        Ok(())
    }
}
