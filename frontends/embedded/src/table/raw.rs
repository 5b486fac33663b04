//! [`RawTable`]: a handle without its Rust types, which sends each operation to its scope.

use super::CodecError;
use crate::collections::{Boxed, Target};
use crate::rows::{Change, Decide, Found, Read, Request, Row, Schema, stored};
use crate::{Error, ErrorKind, Result};

/// The most bytes of a row's key that an error shows.
const SHOWN_KEY_BYTES: usize = 64;

#[derive(Clone)]
pub(super) struct RawTable<'a> {
    pub(super) target: Target<'a>,
    pub(super) schema: Schema,
}

impl RawTable<'_> {
    pub(super) fn read(&self, read: Read) -> Boxed<'_, Result<Found>> {
        run(&self.target, Request { expected: Some(&self.schema), read, decide: None })
    }

    /// Reads and then changes the table, atomically.
    pub(super) fn change<'r>(&'r self, read: Read, decide: Decide<'r>) -> Boxed<'r, Result<Found>> {
        run(&self.target, Request { expected: Some(&self.schema), read, decide: Some(decide) })
    }

    /// Changes the table without reading it.
    pub(super) async fn write(&self, change: Change) -> Result<()> {
        self.change(Read::Nothing, Box::new(|_| Ok(Some(change)))).await.map(drop)
    }

    pub(super) fn insertion(&self, rows: Vec<Row>) -> Result<Change> {
        let limits = self.target.kv.capabilities();
        for (_, value) in &rows {
            limits.check_value("table", &self.target.key, value)?;
        }
        Ok(Change::Insert(self.schema.clone(), rows))
    }

    #[cold]
    pub(super) fn codec_error(&self, verb: &str, key: &[u8], cause: &CodecError) -> Error {
        let key = key.get(..SHOWN_KEY_BYTES).unwrap_or(key).escape_ascii();
        let name = String::from_utf8_lossy(&self.target.key);
        let message = format!("cannot {verb} the row \"{key}\" of the table \"{name}\": {cause}");
        Error::new(ErrorKind::Codec, message)
    }
}

pub(super) fn run<'r>(target: &'r Target<'_>, request: Request<'r>) -> Boxed<'r, Result<Found>> {
    if let Some(transaction) = target.as_optimistic() {
        return Box::pin(transaction.run_on_table(&target.key, request));
    }
    Box::pin(async move {
        let mut call = target.call().await?;
        if let Some(changes) = target.table_changes().filter(|_| request.decide.is_some()) {
            changes.note_change(&target.key);
        }
        let (mut db, name) = call.view();
        let outcome = stored::run(&mut db, name, request).await;
        call.settle(Ok(outcome)).await?
    })
}
