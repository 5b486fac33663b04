//! The methods of [`Db`] on the values of modules, and the calls of their types.

use ferrokit_engine::Parts;

use super::registry::Registered;
use super::{
    DumpError, KeyType, PayloadReader, PayloadWriter, TypeName, ValueReader, ValueType, ValueWriter,
};
use crate::collection::{Collection, Header, Kind, Peeked};
use crate::db::Db;
use crate::refusal::Result;

impl Db<'_> {
    /// Opens a value for reading. Counts a hit or a miss.
    ///
    /// # Errors
    /// `WRONG_TYPE`; `T` is not registered; the engine's errors.
    pub async fn read_value<'c, T: ValueType>(
        &'c mut self,
        key: &'c [u8],
    ) -> Result<ValueReader<'c>> {
        self.store.types.require::<T>()?;
        self.read_collection(key, Kind::Module(T::NAME)).await.map(ValueReader::new)
    }

    /// Opens a value for changes, and locks its key until the commit. An absent key is an empty
    /// value. To change several keys atomically, [`begin`](Self::begin) a transaction.
    ///
    /// # Errors
    /// `WRONG_TYPE`; `T` is not registered; the engine's errors.
    pub async fn write_value<'c, T: ValueType>(
        &'c mut self,
        key: &'c [u8],
    ) -> Result<ValueWriter<'c>> {
        self.store.types.require::<T>()?;
        self.write_collection(key, Kind::Module(T::NAME)).await.map(ValueWriter::new)
    }

    /// Opens an empty value without an expiry, whose commit replaces whatever the key holds.
    ///
    /// # Errors
    /// `T` is not registered; the engine's errors.
    pub async fn replace_value<'c, T: ValueType>(
        &'c mut self,
        key: &'c [u8],
    ) -> Result<ValueWriter<'c>> {
        self.store.types.require::<T>()?;
        self.replace_collection(key, Kind::Module(T::NAME)).await.map(ValueWriter::new)
    }

    /// TYPE: `None` if the key is absent. Does not count as an access, a hit or a miss.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn type_of(&mut self, key: &[u8]) -> Result<Option<KeyType>> {
        let mut found = None;
        let mut visit = |parts: Parts<'_>| {
            found = Some(KeyType::of(parts.span(Header::SPAN).unwrap_or_default()));
        };
        self.peek_parts(key, &[Header::SPAN], &mut visit).await?;
        Ok(found)
    }

    /// MEMORY USAGE: the [`size`](ValueType::size) of a value whose type is registered, and the
    /// [stored bytes](crate::keys::KeyInfo::value_bytes) of any other. `None` if the key is absent.
    /// Does not count as an access, a hit or a miss.
    ///
    /// # Errors
    /// The engine's errors; those of the type.
    pub async fn value_size(&mut self, key: &[u8]) -> Result<Option<usize>> {
        let Some(info) = self.key_info(key).await? else { return Ok(None) };
        let types = &self.store.types;
        if info.kind.is_none()
            && matches!(self.type_of(key).await?, Some(KeyType::Module(_)))
            && let Some(Peeked::Collection(collection)) = self.peek_any(key).await?
            && let Kind::Module(name) = collection.kind()
            && let Ok(registered) = types.named(name)
        {
            return registered.methods.size(&mut ValueReader::new(collection)).await.map(Some);
        }
        Ok(Some(info.value_bytes))
    }

    /// Lets a type adjust the copy that this view's transaction has made.
    pub(crate) async fn adjust_copy(&mut self, key: &[u8], registered: &Registered) -> Result<()> {
        let collection = self.write_collection(key, Kind::Module(registered.name)).await?;
        let mut copy = ValueWriter::new(collection);
        registered.methods.copy(&mut copy).await?;
        copy.into_collection()?.commit().await
    }
}

/// Returns the payload of a value.
pub(crate) async fn dump(collection: Collection<'_>, name: TypeName) -> Result<Vec<u8>> {
    let registered = collection.store().types.named(name)?;
    let mut payload = PayloadWriter::new(name, registered.payload_version);
    registered.methods.dump(&mut ValueReader::new(collection), &mut payload).await?;
    Ok(payload.finish())
}

/// Fills an empty value from a payload, and returns it for the commit.
pub(crate) async fn restore<'c>(
    collection: Collection<'c>,
    mut payload: PayloadReader<'_>,
) -> Result<Collection<'c>> {
    let registered = collection.store().types.for_payload(&payload)?;
    let mut value = ValueWriter::new(collection);
    registered.methods.restore(&mut payload, &mut value).await?;
    payload.finish()?;
    let collection = value.into_collection()?;
    // As for the built-in types. The commit would remove the key.
    if collection.is_empty() { Err(DumpError::Format.into()) } else { Ok(collection) }
}
