//! [`Backlog`]: the documents in which the vector of an embedded field does not fit the text.

use std::collections::HashMap;

use ferrokit_module::{Db, Result};
use roaring::RoaringBitmap;

use super::Index;
use super::reader::Reader;
use crate::schema::{Embedded, Schema};

#[derive(Default)]
pub(super) struct Backlog {
    pub(super) due: RoaringBitmap,
    /// With the fingerprint of the text that the model did not take. No file has them, so they are
    /// tried again after a restart.
    pub(super) rejected: HashMap<u32, u64>,
}

impl Backlog {
    pub(super) fn has(&self, id: u32) -> bool {
        self.due.contains(id) || self.rejected.contains_key(&id)
    }

    /// Returns whether that changes what a file would have.
    pub(super) fn set(&mut self, id: u32, unembedded: Option<u64>) -> bool {
        let had = self.has(id);
        if had && self.rejected.get(&id).copied() != unembedded {
            self.rejected.remove(&id);
        }
        match unembedded {
            Some(_) if self.rejected.contains_key(&id) => {}
            Some(_) => _ = self.due.insert(id),
            None => _ = self.due.remove(id),
        }
        had != unembedded.is_some()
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
    /// The first document in the backlog of a field from an id on.
    pub(crate) fn next_unembedded(&self, field: usize, from: u32) -> Option<(u32, Vec<u8>)> {
        let contents = self.read();
        let id = contents.attributes.get(field)?.backlog.due.range(from..).next()?;
        Some((id, contents.key_of(id)?.to_vec()))
    }

    /// Takes a document out of the backlog until its text changes.
    pub(crate) async fn reject(&self, field: usize, key: &[u8], fingerprint: u64, why: String) {
        self.upkeep.lock().await.note_failure(key, why);
        let mut contents = self.write();
        let Some(id) = contents.id_of(key) else { return };
        let backlog = &mut contents.attributes[field].backlog;
        if backlog.due.remove(id) {
            backlog.rejected.insert(id, fingerprint);
        }
    }
}
