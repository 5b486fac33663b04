//! DUMP and RESTORE: values as payloads. The format is in [`dump`].

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_work::Holding;

use crate::collection::Peeked;
use crate::concurrency::Boxed;
use crate::datatypes::hashes::transfer::LiveFields;
use crate::datatypes::streams::{self, StreamEntry};
use crate::db::Db;
use crate::dump::expiring_fields::FieldWriter;
use crate::dump::filling::add_elements;
use crate::dump::{self, Budget, Contents, Dialect, Payload};
use crate::extensions::types::{self, AnyContents};
use crate::layout::kind::Kind;
use crate::layout::type_name::KeyType;
use crate::layout::value::{Type, encode_string};
use crate::listeners::events::Event;

/// A payload is about as long as its value, and lies in a buffer that grows by doubling.
const RESERVED_PER_BYTE: usize = 2;
const RESTORE: Event = Event::generic("restore");
pub(crate) const TOO_LARGE: Refusal =
    Refusal::text("ERR an entry of the stream is too large for a payload");

/// The options of RESTORE.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RestoreOptions {
    /// When the key expires, if ever.
    pub expire_at: Option<UnixMillis>,
    /// Whether an existing key is replaced.
    pub replaces: bool,
    /// The idle time of the key, in seconds.
    pub idle_secs: Option<u32>,
    /// The logarithmic access counter of the key.
    pub frequency: Option<u8>,
}

impl Db<'_> {
    /// DUMP: the payload of a key. `None` if the key is absent.
    ///
    /// # Errors
    /// A value that has no payload; a type that is not registered; the engine's errors.
    pub async fn dump(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.dump_for(key, Dialect::Redis).await
    }

    /// Like [`dump`](Self::dump), for a reader of this dialect. The payloads differ only for a hash
    /// with field expiries, and for a stream with released entries or idempotent producers.
    ///
    /// # Errors
    /// Those of [`dump`](Self::dump).
    pub async fn dump_for(&mut self, key: &[u8], dialect: Dialect) -> Result<Option<Vec<u8>>> {
        let payload = match self.peek_any(key).await? {
            Some(value) => payload_of(value, dialect).await?,
            None => None,
        };
        self.looked_up(key, payload.is_some());
        if payload.is_some() {
            self.touch(key);
        }
        Ok(payload)
    }

    /// Like [`peek_any_contents`](Self::peek_any_contents), for the built-in types.
    ///
    /// # Errors
    /// An array, a type of a module, or one that this version does not know; the engine's errors.
    pub async fn peek_contents(&mut self, key: &[u8]) -> Result<Option<Contents>> {
        match self.peek_any_contents(key).await? {
            None => Ok(None),
            Some(AnyContents::Builtin(contents)) => Ok(Some(contents)),
            Some(AnyContents::Module(contents)) => {
                Err(Refusal::Text(format!("ERR '{}' is no built-in type", contents.name).into()))
            }
        }
    }

    /// RESTORE: returns whether the key was stored. An existing key is replaced only if `replaces`
    /// is set. A value that has expired is not stored, but removes the key that it replaces.
    ///
    /// # Errors
    /// A payload that [`dump::read`] or the type of a module refuses; a type that is not
    /// registered; the engine's errors.
    pub async fn restore(
        &mut self,
        key: &[u8],
        payload: &[u8],
        options: &RestoreOptions,
    ) -> Result<bool> {
        let mut budget = Budget::reserving(payload.len(), self.store.string_bytes_max());
        let payload = Payload::parse(payload, &mut budget).await?;
        if let Payload::Module(reader) = &payload {
            self.store.types().for_payload(reader)?;
        }
        let has_passed = |at: &Option<UnixMillis>| at.is_some_and(|at| at <= self.now());
        let has_no_live_field = matches!(&payload, Payload::Collection(_, elements)
            if elements.has_expiries() && elements.expiries.iter().all(has_passed));
        if has_passed(&options.expire_at) || has_no_live_field {
            return self.restore_expired(key, options).await;
        }
        let replaced = self.replaced_type(key).await?;
        let key_type = kind_of(&payload).map_or(KeyType::STRING, KeyType::from);
        let is_put = if let Payload::String(value) = &payload {
            let mut scratch = Vec::new();
            let stored = encode_string(value, &mut scratch);
            self.put_value(key, stored, options.expire_at, options.replaces, RESTORE).await?
        } else {
            self.restore_collection(key, payload, options).await?
        };
        self.notify_replaced(key, replaced.filter(|_| is_put), key_type);
        if is_put && (options.idle_secs.is_some() || options.frequency.is_some()) {
            self.set_access(key, options.idle_secs.unwrap_or(0), options.frequency);
        }
        Ok(is_put)
    }

    fn restore_collection<'a>(
        &'a mut self,
        key: &'a [u8],
        payload: Payload<'a>,
        options: &'a RestoreOptions,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let kind = kind_of(&payload).ok_or(Refusal::WRONG_TYPE)?;
            let mut collection = self.replace_collection(key, kind).await?;
            // The caller tells of it, after the event of the command.
            collection.replaced_type = None;
            if collection.exists() {
                if !options.replaces {
                    return Ok(false);
                }
                // The key counts as new, because the one before is removed.
                collection.notify(Event::NEW);
            }
            // The contents are freed before the commit needs memory of its own.
            match payload {
                Payload::String(_) => return Err(Refusal::WRONG_TYPE),
                Payload::Collection(_, elements) => {
                    _ = add_elements(&mut collection, &elements).await?
                }
                Payload::Stream(stream, additions) => {
                    streams::import(&mut collection, &stream, &additions).await?
                }
                Payload::Array(elements) => elements.add_to(&mut collection).await?,
                Payload::Module(reader) => collection = types::restore(collection, reader).await?,
            }
            collection.expire_at = options.expire_at;
            collection.notify(RESTORE);
            collection.commit().await?;
            Ok(true)
        })
    }

    async fn restore_expired(&mut self, key: &[u8], options: &RestoreOptions) -> Result<bool> {
        if !options.replaces {
            return Ok(!self.has(key).await?);
        }
        self.delete_one(key).await?;
        Ok(true)
    }
}

/// `None` for a string.
fn kind_of(payload: &Payload<'_>) -> Option<Kind> {
    match payload {
        Payload::String(_) => None,
        Payload::Collection(kind, _) => Some(Kind::Builtin(*kind)),
        Payload::Stream(..) => Some(Kind::Builtin(Type::Stream)),
        Payload::Array(_) => Some(Kind::Array),
        Payload::Module(reader) => Some(Kind::Module(reader.type_name())),
    }
}

/// `None` for a hash whose fields have all expired.
fn payload_of(value: Peeked<'_>, dialect: Dialect) -> Boxed<'_, Option<Vec<u8>>> {
    Box::pin(async move {
        let mut collection = match value {
            Peeked::String(string) => {
                let _memory = Holding::of((1 + RESERVED_PER_BYTE) * string.len())?;
                return Ok(Some(dump::write_string(&string, true)));
            }
            Peeked::Collection(collection) => collection,
        };
        let kind = match collection.kind() {
            // Its writer has a reservation of its own.
            Kind::Module(name) => return types::dump(collection, name).await.map(Some),
            kind => kind,
        };
        let mut memory = Holding::of(RESERVED_PER_BYTE * collection.stored_bytes())?;
        let payload = match kind {
            Kind::Builtin(Type::Stream) => {
                let (contents, additions) = streams::export_whole(&mut collection).await?;
                memory.add(contents.entries.iter().map(StreamEntry::held_bytes).sum())?;
                dump::write_stream(contents, additions, dialect).ok_or(TOO_LARGE)?
            }
            Kind::Builtin(kind) => match LiveFields::of(&mut collection).await? {
                None => dump::plain_payload(&mut collection, kind).await?,
                Some(fields) if fields.len == 0 => return Ok(None),
                Some(fields) => FieldWriter { dialect, fields }.payload(&mut collection).await?,
            },
            _ => dump::array::payload(&mut collection).await?,
        };
        Ok(Some(payload))
    })
}
