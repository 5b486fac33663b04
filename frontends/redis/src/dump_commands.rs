//! DUMP and RESTORE: values as payloads. The format is in [`dump`].

use std::ops::ControlFlow;

use ferrokit_engine::{Entry, UnixMillis};

use crate::collection::{ADDED_AT_ONCE, Collection, Deque, Element, End};
use crate::db::Db;
use crate::dump::{self, Contents, Strings};
use crate::events::Event;
use crate::refusal::{Refusal, RefusalKind, Result};
use crate::value::{Type, Value, encode_string};
use crate::{hashes, lists, sets, sorted_sets, streams};

const UNKNOWN_TYPE: Refusal = Refusal::text("ERR a later version has written this type of value");
const TOO_LARGE: Refusal = Refusal::text("ERR an entry of the stream is too large for a payload");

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
    /// A value that has no payload; the engine's errors.
    pub async fn dump(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let contents = self.peek_contents(key).await?;
        self.looked_up(key, contents.is_some());
        let Some(contents) = contents else { return Ok(None) };
        self.touch(key);
        dump::write(&contents).map(Some).ok_or(TOO_LARGE)
    }

    /// Copies the whole value of a key into memory, as of one moment. `None` if the key is absent.
    /// Does not count as an access, a hit or a miss.
    ///
    /// # Errors
    /// A type that this version does not know; the engine's errors.
    pub async fn peek_contents(&mut self, key: &[u8]) -> Result<Option<Contents>> {
        loop {
            let (mut kind, mut string) = (None, None);
            let mut visit = |entry: Entry<'_>| {
                let value = Value::decode(entry.value);
                (kind, string) = (value.kind(), value.as_string().map(<[u8]>::to_vec));
            };
            if !self.peek(key, &mut visit).await? || string.is_some() {
                return Ok(string.map(Contents::String));
            }
            let (kind, keyspace, tally) = (kind.ok_or(UNKNOWN_TYPE)?, self.keyspace, *self.tally);
            let contents = self.at(keyspace).without_touching().export_collection(key, kind).await;
            (self.tally.hits, self.tally.misses) = (tally.hits, tally.misses);
            match contents {
                // Another client has replaced the value since its type was read.
                Err(refusal) if refusal.kind() == RefusalKind::WrongType => {
                    self.store.pause().await
                }
                contents => return contents,
            }
        }
    }

    /// RESTORE: returns whether the key was stored. An existing key is replaced only if `replaces`
    /// is set. A value that has expired is not stored, but removes the key that it replaces.
    ///
    /// # Errors
    /// A payload that [`dump::read`] refuses; the engine's errors.
    pub async fn restore(
        &mut self,
        key: &[u8],
        payload: &[u8],
        options: &RestoreOptions,
    ) -> Result<bool> {
        let contents = dump::read(payload, self.store().string_bytes_max())?;
        if options.expire_at.is_some_and(|at| at <= self.now()) {
            return self.restore_expired(key, options.replaces).await;
        }
        let is_put = if let Contents::String(value) = &contents {
            let mut scratch = Vec::new();
            let (stored, event) = (encode_string(value, &mut scratch), Event::generic("restore"));
            self.put_value(key, stored, options.expire_at, options.replaces, event).await?
        } else {
            self.restore_collection(key, contents, options).await?
        };
        if is_put && (options.idle_secs.is_some() || options.frequency.is_some()) {
            self.set_access(key, options.idle_secs.unwrap_or(0), options.frequency);
        }
        Ok(is_put)
    }

    async fn export_collection(&mut self, key: &[u8], kind: Type) -> Result<Option<Contents>> {
        let mut collection = self.read_collection(key, kind).await?;
        if !collection.exists() {
            return Ok(None);
        }
        export(&mut collection, kind).await.map(Some)
    }

    async fn restore_collection(
        &mut self,
        key: &[u8],
        contents: Contents,
        options: &RestoreOptions,
    ) -> Result<bool> {
        let mut collection = self.replace_collection(key, contents.kind()).await?;
        if collection.exists() {
            if !options.replaces {
                return Ok(false);
            }
            // The key counts as new, because the one before is removed.
            collection.notify(Event::NEW);
        }
        import(&mut collection, contents).await?;
        collection.expire_at = options.expire_at;
        collection.notify(Event::generic("restore"));
        collection.commit().await?;
        Ok(true)
    }

    async fn restore_expired(&mut self, key: &[u8], replaces: bool) -> Result<bool> {
        if !replaces {
            return Ok(!self.has(key).await?);
        }
        if self.remove(key).await? {
            self.happened(Event::generic("del"), key);
        }
        Ok(true)
    }
}

async fn export(collection: &mut Collection<'_>, kind: Type) -> Result<Contents> {
    let mut strings = Strings::default();
    match kind {
        Type::String => Err(Refusal::WRONG_TYPE),
        Type::List => {
            let ranks = 0..Deque::len(collection);
            let mut keep = |element: Element<'_>| {
                strings.push(element.value);
                ControlFlow::Continue(())
            };
            Deque::visit(collection, ranks, End::Front, &mut keep).await?;
            Ok(Contents::List(strings))
        }
        Type::Set => {
            let mut keep = |member: Element<'_>| strings.push(member.key);
            sets::MEMBERS.for_each(collection, &mut keep).await?;
            Ok(Contents::Set(strings))
        }
        Type::Hash => {
            let mut keep = |field: Element<'_>| {
                strings.push(field.key);
                strings.push(field.value);
            };
            hashes::FIELDS.for_each(collection, &mut keep).await?;
            Ok(Contents::Hash(strings))
        }
        Type::SortedSet => {
            let mut scores = Vec::new();
            let mut keep = |member: &[u8], score: f64| {
                strings.push(member);
                scores.push(score);
            };
            sorted_sets::for_each(collection, &mut keep).await?;
            Ok(Contents::SortedSet(strings, scores))
        }
        Type::Stream => streams::export(collection).await.map(Contents::Stream),
    }
}

/// Fills an empty collection. The contents are freed before the commit needs memory of its own.
async fn import(collection: &mut Collection<'_>, contents: Contents) -> Result<()> {
    match contents {
        Contents::String(_) => return Err(Refusal::WRONG_TYPE),
        Contents::List(elements) => {
            for elements in elements.iter().collect::<Vec<_>>().chunks(ADDED_AT_ONCE) {
                lists::push_all(collection, End::Back, elements).await?;
                collection.write_ahead().await?;
            }
        }
        Contents::Set(members) => {
            for members in members.iter().collect::<Vec<_>>().chunks(ADDED_AT_ONCE) {
                sets::add_all(collection, members).await?;
                collection.write_ahead().await?;
            }
        }
        Contents::Hash(fields) => {
            for fields in fields.pairs().collect::<Vec<_>>().chunks(ADDED_AT_ONCE) {
                hashes::put_all(collection, fields).await?;
                collection.write_ahead().await?;
            }
        }
        Contents::SortedSet(members, scores) => {
            for members in members.iter().zip(scores).collect::<Vec<_>>().chunks(ADDED_AT_ONCE) {
                sorted_sets::add_all(collection, members).await?;
                collection.write_ahead().await?;
            }
        }
        Contents::Stream(stream) => streams::import(collection, &stream).await?,
    }
    Ok(())
}
