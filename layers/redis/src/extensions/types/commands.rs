//! The methods of [`Db`] on the values of modules, and the calls of their types.

use ferrokit_engine::{Edit, Parts, Span, Update};
use ferrokit_protocol::refusal::Result;

use super::ValueType;
use super::reader::ValueReader;
use super::registry::Registered;
use super::state_edit::StateEdit;
use super::structure::AnyContents;
use super::writer::ValueWriter;
use crate::collection::{Collection, Peeked};
use crate::db::Db;
use crate::dump::module::{PayloadReader, PayloadWriter};
use crate::dump::{Contents, DumpError, contents_of};
use crate::layout::header::Header;
use crate::layout::kind::{ARRAY_NAME, Kind};
use crate::layout::type_name::{KeyType, TypeName};
use crate::listeners::events::EventClass;
use crate::listeners::notice::Holds;

impl Db<'_> {
    /// Opens a value for reading. Counts a hit or a miss.
    ///
    /// # Errors
    /// `WRONG_TYPE`; `T` is not registered; the engine's errors.
    pub async fn read_value<'c, T: ValueType>(
        &'c mut self,
        key: &'c [u8],
    ) -> Result<ValueReader<'c>> {
        self.store.types().require::<T>()?;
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
        self.store.types().require::<T>()?;
        self.write_collection(key, Kind::Module(T::NAME)).await.map(ValueWriter::new)
    }

    /// Like [`write_value`](Self::write_value), but all parts begin empty. The key keeps its expiry.
    /// A large value can then be [written ahead](ValueWriter::write_ahead) of its commit.
    ///
    /// # Errors
    /// `WRONG_TYPE`; `T` is not registered; the engine's errors.
    pub async fn rewrite_value<'c, T: ValueType>(
        &'c mut self,
        key: &'c [u8],
    ) -> Result<ValueWriter<'c>> {
        self.store.types().require::<T>()?;
        let mut collection = self.write_collection(key, Kind::Module(T::NAME)).await?;
        drop(collection.begin_rewrite());
        Ok(ValueWriter::new(collection))
    }

    /// Opens an empty value without an expiry, whose commit replaces whatever the key holds.
    ///
    /// # Errors
    /// `T` is not registered; the engine's errors.
    pub async fn replace_value<'c, T: ValueType>(
        &'c mut self,
        key: &'c [u8],
    ) -> Result<ValueWriter<'c>> {
        self.store.types().require::<T>()?;
        self.replace_collection(key, Kind::Module(T::NAME)).await.map(ValueWriter::new)
    }

    /// This view, for the handler of a module. Unlike [`at`](Self::at), it keeps what the command
    /// shares with others on its key.
    #[inline]
    pub fn reborrow(&mut self) -> Db<'_> {
        let (mut db, sharing) = self.split_sharing();
        db.sharing = sharing;
        db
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

    /// Lets a type adjust the copy that this view's transaction has made.
    pub(crate) async fn adjust_copy(&mut self, key: &[u8], registered: &Registered) -> Result<()> {
        let collection = self.write_collection(key, Kind::Module(registered.name)).await?;
        let mut copy = ValueWriter::new(collection);
        registered.methods.copy(&mut copy).await?;
        copy.into_collection()?.commit().await
    }

    /// Copies the whole value of a key into memory, as of one moment. `None` if the key is absent.
    /// Does not count as an access, a hit or a miss. A module's type need not be registered.
    /// An array has the parts of a module's value, under the name `std-array`.
    ///
    /// # Errors
    /// A type that this version does not know; the engine's errors.
    pub async fn peek_any_contents(&mut self, key: &[u8]) -> Result<Option<AnyContents>> {
        let contents = match self.peek_any(key).await? {
            None => return Ok(None),
            Some(Peeked::String(string)) => AnyContents::Builtin(Contents::String(string)),
            Some(Peeked::Collection(mut collection)) => match collection.kind() {
                Kind::Builtin(kind) => {
                    AnyContents::Builtin(contents_of(&mut collection, kind).await?)
                }
                Kind::Module(name) => AnyContents::Module(super::export(collection, name).await?),
                Kind::Array => AnyContents::Module(super::export(collection, ARRAY_NAME).await?),
            },
        };
        Ok(Some(contents))
    }

    /// Changes bytes of a value's state atomically, and returns what `change` returns. That is one
    /// edit of the engine, and much cheaper than [`write_value`](Self::write_value). `change` may be
    /// called more than once, and must not block.
    ///
    /// `None` means that nothing was done, and the caller should use `write_value`: `change` has
    /// returned `None`, the key holds no such value, this view is inside a transaction, or the
    /// keyspace events of modules are on.
    ///
    /// # Errors
    /// `T` is not registered; the engine's errors.
    #[inline]
    pub async fn edit_state<T: ValueType, R: Send>(
        &mut self,
        key: &[u8],
        change: impl Fn(&mut StateEdit<'_>) -> Option<R> + Sync,
    ) -> Result<Option<R>> {
        self.store.types().require::<T>()?;
        if !self.may_edit_head(key, EventClass::MODULE) {
            return Ok(None);
        }
        let mut outcome = None;
        let mut if_possible = |current: Option<Parts<'_>>, edit: &mut Edit| {
            outcome = current
                .and_then(|parts| StateEdit::apply(parts.span(Span::ALL)?, T::NAME, edit, &change));
            match outcome {
                Some((_, true)) => {
                    Update::Put { expire_at: current.and_then(|parts| parts.expire_at) }
                }
                Some((_, false)) | None => Update::Keep,
            }
        };
        if self.edit_in_place(key, &mut if_possible).await? {
            let Self { store, keyspace, .. } = *self;
            if T::IS_STATE_FOLLOWED {
                store.followers().note(keyspace, key);
                store.followers().note_value(keyspace, key, Holds::Module(T::NAME));
            }
            store.tell_observer(keyspace, key, self.client);
        } else if outcome.is_some() {
            self.touch(key);
        }
        Ok(outcome.map(|(outcome, _)| outcome))
    }
}

/// Returns the payload of a value.
pub(crate) async fn dump(collection: Box<Collection<'_>>, name: TypeName) -> Result<Vec<u8>> {
    let registered = collection.store().types().named(name)?;
    let mut payload = PayloadWriter::new(name, registered.payload_version);
    registered.methods.dump(&mut ValueReader::new(collection), &mut payload).await?;
    Ok(payload.finish())
}

/// Fills an empty value from a payload, and returns it for the commit.
pub(crate) async fn restore<'c>(
    collection: Box<Collection<'c>>,
    mut payload: PayloadReader<'_>,
) -> Result<Box<Collection<'c>>> {
    let registered = collection.store().types().for_payload(&payload)?;
    let mut value = ValueWriter::new(collection);
    registered.methods.restore(&mut payload, &mut value).await?;
    payload.finish()?;
    let collection = value.into_collection()?;
    // As for the built-in types. The commit would remove the key.
    if collection.is_empty() { Err(DumpError::Format.into()) } else { Ok(collection) }
}

/// Returns the size that a value's type reports.
pub(crate) async fn size(
    collection: Box<Collection<'_>>,
    registered: &Registered,
) -> Result<usize> {
    registered.methods.size(&mut ValueReader::new(collection)).await
}
