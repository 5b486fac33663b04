//! The keyspaces of the engine, and what each holds. Stored data depend on these numbers.
//!
//! | keyspaces | hold |
//! |---|---|
//! | 0 to 15 | the databases |
//! | 16 | [`PAGES`] |
//! | 17 | [`OWNERS`] |
//! | 18 | [`SCAN_CURSORS`] |
//! | 19 | [`METADATA`] |
//! | 20 | [`SHARD`] |
//! | 21 | [`REPLICATION`] |
//! | 22 | [`SPOOL`] |
//! | 32 to 47 | [`SPARES`] |
//! | 48 to 255 | what is [allotted](Store::allot_keyspace) to modules and hooks |
//! | 256 to 511 | [`TWINS`] |
//!
//! One entry of [`METADATA`] has the allotments:
//!
//! ```text
//! record = format (1) | (keyspace (1) | name_len (1) | name)*
//! ```

use std::ops::{Range, RangeInclusive};

use ferrokit_engine::{Error, ErrorKind, KeyspaceId, KvEngineExt, Result, WriteOptions};

use crate::commit::Write;
use crate::store::Store;

/// The number of databases, if the engine has as many keyspaces. Database *n* is keyspace *n*.
pub const DATABASES: u32 = 16;
/// The pages of collections and of long strings.
pub const PAGES: KeyspaceId = KeyspaceId(16);
/// The key of the head, for each id that has pages.
pub const OWNERS: KeyspaceId = KeyspaceId(17);
/// The cursors of scans that may continue after a restart.
pub const SCAN_CURSORS: KeyspaceId = KeyspaceId(18);
/// The libraries of functions, the intent record of a commit, the allotments, the lineage, and the
/// [records](crate::records).
pub const METADATA: KeyspaceId = KeyspaceId(19);
/// Which slots of a cluster the store holds.
pub const SHARD: KeyspaceId = KeyspaceId(20);
/// The records of replication, which stay in their store.
pub const REPLICATION: KeyspaceId = KeyspaceId(21);
/// The changes that a replica has received during a full sync, and has yet to apply.
pub const SPOOL: KeyspaceId = KeyspaceId(22);
/// One keyspace for each database that a transaction flushes. They are empty between commits.
pub const SPARES: Range<u32> = 32..32 + DATABASES;
const ALLOTTED: RangeInclusive<u8> = 48..=255;
/// A full sync gathers the next contents of keyspace *n* in keyspace 256 + *n*.
pub const TWINS: Range<u32> = 256..512;
/// The last keyspace that holds data.
pub(crate) const LAST: KeyspaceId = KeyspaceId(*ALLOTTED.end() as u32);

pub(crate) const ALLOTMENTS_KEY: &[u8] = b"keyspaces";
const FORMAT: u8 = 0;
const OPERATION: &str = "allot_keyspace";

/// Whether a keyspace is a database.
#[inline]
pub const fn is_database(keyspace: KeyspaceId) -> bool {
    keyspace.0 < DATABASES
}

impl Store {
    /// Returns the keyspace of the module or hook with this name. The first call for a name takes an
    /// empty keyspace and records that durably, so every later opening returns the same one.
    ///
    /// No command of a client reaches such a keyspace. FLUSHALL and eviction leave it alone.
    ///
    /// # Errors
    /// `InvalidArgument` for a name above 255 bytes; `Unsupported` if the engine has no keyspace
    /// left; the engine's errors.
    pub async fn allot_keyspace(&mut self, name: &str) -> Result<KeyspaceId> {
        let name_len = u8::try_from(name.len())
            .map_err(|_| Error::invalid(OPERATION, "a name has at most 255 bytes"))?;
        if !self.has_keyspace(METADATA) {
            return Err(none_left(name));
        }
        let stored = self.engine().get(METADATA, ALLOTMENTS_KEY).await?;
        let record = stored.as_deref().unwrap_or(&[FORMAT]);
        let allotments = decode(record)?;
        if let Some(known) = allotments.iter().find(|it| it.name == name.as_bytes()) {
            return Ok(KeyspaceId(known.keyspace.into()));
        }
        let keyspace = self.first_unused(&allotments).await?.ok_or_else(|| none_left(name))?;
        let record = [record, &[keyspace, name_len], name.as_bytes()].concat();
        let strongest = self.engine().capabilities().strongest_durability;
        let write = Write::put(METADATA, ALLOTMENTS_KEY, &record, None);
        self.commit(write, &WriteOptions::with_durability(strongest)).await?;
        Ok(KeyspaceId(keyspace.into()))
    }

    /// The stored allotments. Two stores with equal ones keep each module in the same keyspace.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn allotments(&self) -> Result<Vec<u8>> {
        Ok(self.engine().get(METADATA, ALLOTMENTS_KEY).await?.unwrap_or_default())
    }

    /// Whether the engine has so many keyspaces.
    pub(crate) fn has_keyspace(&self, keyspace: KeyspaceId) -> bool {
        keyspace.0 < self.engine().capabilities().max_keyspaces
    }

    /// A program with access to the engine may keep data of its own in any keyspace.
    async fn first_unused(&self, allotments: &[Allotment<'_>]) -> Result<Option<u8>> {
        for number in ALLOTTED {
            let keyspace = KeyspaceId(number.into());
            if self.has_keyspace(keyspace)
                && allotments.iter().all(|it| it.keyspace != number)
                && self.engine().keyspace_len(keyspace).await?.entries == 0
            {
                return Ok(Some(number));
            }
        }
        Ok(None)
    }
}

struct Allotment<'a> {
    keyspace: u8,
    name: &'a [u8],
}

fn decode(record: &[u8]) -> Result<Vec<Allotment<'_>>> {
    let Some(mut rest) = record.strip_prefix(&[FORMAT]) else {
        let why = "a newer version has allotted the keyspaces";
        return Err(Error::new(ErrorKind::VersionTooNew, OPERATION, why));
    };
    let mut allotments = Vec::new();
    while !rest.is_empty() {
        allotments.push(take_allotment(&mut rest).ok_or_else(|| {
            Error::new(ErrorKind::Corruption, OPERATION, "the record of keyspaces is damaged")
        })?);
    }
    Ok(allotments)
}

fn take_allotment<'a>(bytes: &mut &'a [u8]) -> Option<Allotment<'a>> {
    let keyspace = *bytes.split_off_first().filter(|it| ALLOTTED.contains(it))?;
    let name_len = *bytes.split_off_first()?;
    Some(Allotment { keyspace, name: bytes.split_off(..name_len.into())? })
}

fn none_left(name: &str) -> Error {
    let first = ALLOTTED.start();
    Error::unsupported(
        OPERATION,
        format!("the engine has no free keyspace from {first} on for \"{name}\""),
    )
}
