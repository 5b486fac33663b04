//! [`Part`]: what a hybrid query finds on one server.

use std::collections::HashMap;

use ferrokit_module::{Db, Result};

use super::ranking::Ranking;
use crate::catalog::DATABASE;
use crate::codec::{Decoder, Encoder};
use crate::pace::Pace;
use crate::query::Projection;
use crate::refusals::TOO_LARGE;
use crate::value::Row;

#[derive(Default)]
pub(crate) struct Part {
    pub(super) text: Ranking,
    pub(super) vector: Ranking,
    /// What has been loaded of each document. It lacks those that have gone.
    pub(super) documents: HashMap<Vec<u8>, Row>,
    /// Those of the index.
    pub(super) prefixes: Vec<Vec<u8>>,
}

impl Part {
    /// Loads all candidates, because only the merging server will know which of them it needs.
    pub(super) async fn load(
        &mut self,
        db: &mut Db<'_>,
        projection: &Projection,
        bytes_max: usize,
        pace: &mut Pace,
    ) -> Result<()> {
        let mut db = db.at(DATABASE).unnoticed();
        let mut bytes = 0;
        for candidate in self.text.candidates.iter().chain(&self.vector.candidates) {
            pace.after(1).await?;
            if self.documents.contains_key(&candidate.key) {
                continue;
            }
            let Some(row) = projection.load(&mut db, &candidate.key).await? else { continue };
            bytes += candidate.key.len() + row.bytes();
            if bytes > bytes_max {
                return Err(TOO_LARGE);
            }
            pace.hold(bytes)?;
            self.documents.insert(candidate.key.clone(), row);
        }
        Ok(())
    }

    /// Adds the part of another shard.
    pub(super) fn append(&mut self, other: Self) {
        self.text.append(other.text);
        self.vector.append(other.vector);
        self.documents.extend(other.documents);
        self.prefixes = other.prefixes;
    }

    pub(crate) fn encode(&self, out: &mut Encoder) {
        self.text.encode(out);
        self.vector.encode(out);
        out.list(&self.documents, |out, (key, row)| {
            out.bytes(key);
            row.encode(out);
        });
        out.list(&self.prefixes, Encoder::bytes);
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        Ok(Self {
            text: Ranking::decode(input)?,
            vector: Ranking::decode(input)?,
            documents: input.list(|input| Ok((input.vec()?, Row::decode(input)?)))?,
            prefixes: input.list(Decoder::vec)?,
        })
    }
}

/// Where the properties of the fused documents come from.
pub(super) enum Documents<'d> {
    Stored(Db<'d>, &'d Projection),
    /// By the shards.
    Sent(HashMap<Vec<u8>, Row>),
}

impl Documents<'_> {
    /// `None` for a document that has gone.
    pub(super) async fn take(&mut self, key: &[u8]) -> Result<Option<Row>> {
        match self {
            Self::Stored(db, projection) => projection.load(db, key).await,
            Self::Sent(documents) => Ok(documents.remove(key)),
        }
    }
}
