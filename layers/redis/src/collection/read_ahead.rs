//! Reads the pages that a write will need, before it locks its key.
//!
//! The writers of a collection run one at a time, and so would their reads from a device. Readers
//! run side by side, and leave the pages in the engine's cache.

use ferrokit_engine::KeyspaceId;
use ferrokit_protocol::refusal::Result;

use super::scored;
use super::sections::{FIELDS, MEMBERS};
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::Tally;

/// The element that a write is going to change.
#[derive(Debug, Clone, Copy)]
pub enum Target<'a> {
    /// A field of a hash.
    Field(&'a [u8]),
    /// A member of a set.
    Member(&'a [u8]),
    /// A member of a sorted set, and its new score if that is known.
    Scored(&'a [u8], Option<f64>),
}

impl Store {
    /// Reads the pages that a write of `target` needs. No client can tell.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn read_ahead(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        target: Target<'_>,
    ) -> Result<()> {
        let mut tally = Tally::default();
        let mut db = self.db(keyspace, ClientId::default(), &mut tally).unnoticed();
        let (kind, table, element) = match target {
            Target::Field(field) => (Type::Hash, FIELDS, field),
            Target::Member(member) => (Type::Set, MEMBERS, member),
            Target::Scored(member, new) => {
                let mut set = db.read_collection(key, Type::SortedSet).await?;
                let old = scored::score_of(&mut set, member).await?;
                for score in old.into_iter().chain(new) {
                    scored::rank(&mut set, member, score).await?;
                }
                return Ok(());
            }
        };
        table.contains(&mut *db.read_collection(key, kind).await?, element).await.map(drop)
    }
}
