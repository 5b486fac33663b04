//! Allots [keyspaces](crate::keyspaces) to modules and hooks, by name.

use ferrokit_engine::{Error, ErrorKind, KeyspaceId, KvEngineExt, Result, WriteOptions};

use crate::layout::keyspaces::{ALLOTMENTS_KEY, ALLOTTED, METADATA};
use crate::store::Store;
use crate::write_path::Write;

const FORMAT: u8 = 0;
const OPERATION: &str = "allot_keyspace";

struct Allotment<'a> {
    keyspace: u8,
    name: &'a [u8],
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
