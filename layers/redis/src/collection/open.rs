//! Opens the value of a key as a [`Collection`].

use ferrokit_engine::{Entry, Parts};
use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::{Refusal, RefusalKind, Result, unless_damaged};

use super::Collection;
use super::pages::damaged;
use crate::concurrency::MaybeReady;
use crate::db::Db;
use crate::drafts::{CombinedWrite, Sharing};
use crate::layout::header::Header;
use crate::layout::kind::Kind;
use crate::layout::value::{Type, Value};
use crate::listeners::events::{EventClass, Interest};

const UNKNOWN_TYPE: Refusal = Refusal::text("ERR a later version has written this type of value");

/// A value of any type, as of one moment.
pub(crate) enum Peeked<'c> {
    String(Vec<u8>),
    Collection(Box<Collection<'c>>),
}

/// Whether an opening counts as a hit or a miss.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lookup {
    Counted,
    Uncounted,
}

impl Db<'_> {
    /// Whether a write whose event has this class may do without a claim.
    #[inline]
    pub(crate) fn may_edit_head(&self, key: &[u8], class: EventClass) -> bool {
        // Only a claim sends the events of several writers in the order of their writes.
        let has_event = self.store.interest().includes(Interest::in_events(class));
        !has_event
            && self.overlay.is_none()
            && !matches!(self.sharing, Sharing::Combined(_))
            // Only a draft describes the elements that it changes.
            && !self.needs_overlay(key)
    }

    /// Opens a collection for reading, as of one moment. Counts a hit or a miss.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    #[inline]
    pub(crate) fn read_collection<'c>(
        &'c mut self,
        key: &'c [u8],
        kind: impl Into<Kind>,
    ) -> MaybeReady<'c, Box<Collection<'c>>> {
        self.open_for_reading(key, kind.into())
    }

    fn open_for_reading<'c>(
        &'c mut self,
        key: &'c [u8],
        kind: Kind,
    ) -> MaybeReady<'c, Box<Collection<'c>>> {
        let (db, sharing) = self.split_sharing();
        let mut kept = None;
        if let Sharing::Read(last) = sharing {
            if let Some(copies) = last.try_take(&db, key, kind) {
                return MaybeReady::ok(Collection::read_again(db, key, copies, last));
            }
            last.clear();
            kept = Some(last);
        }
        let mut collection = Collection::new(db, key, kind);
        let kept =
            kept.and_then(|it| Some((it, collection.store().stripes().version(collection.hash)?)));
        let finish = move |mut collection: Box<Collection<'c>>, read: Result<()>| {
            collection.db.looked_up(key, collection.exists);
            read?;
            if let Some((kept, version)) = kept.filter(|_| collection.exists) {
                collection.keep_in(kept, version);
            }
            Ok(collection)
        };
        match collection.try_read_head_latched() {
            Ok(false) => MaybeReady::later(move || async move {
                let read = collection.read_head_latched().await;
                finish(collection, read)
            }),
            read => MaybeReady::Ready(finish(collection, read.map(drop))),
        }
    }

    /// Copies a string, or opens a collection of any kind for reading. `None` if the key is absent.
    /// Does not count as an access, a hit or a miss.
    ///
    /// # Errors
    /// A type that this version does not know; the engine's errors.
    pub(crate) fn peek_any<'c>(
        &'c mut self,
        key: &'c [u8],
    ) -> impl Future<Output = Result<Option<Peeked<'c>>>> {
        compiled_once(async move {
            let mut collection = Collection::new(self.at(self.keyspace), key, Type::String.into());
            collection.db.set_touching(false);
            loop {
                let mut kind = None;
                let mut string = None;
                let mut visit = |entry: Entry<'_>| {
                    kind = Kind::split(entry.value).map(|(kind, _)| kind);
                    string = Value::decode(entry.value).as_string().map(<[u8]>::to_vec);
                };
                if !collection.db.peek(key, &mut visit).await? || string.is_some() {
                    return Ok(string.map(Peeked::String));
                }
                collection.kind = kind.ok_or(UNKNOWN_TYPE)?;
                match collection.read_head_latched().await {
                    Ok(()) => {
                        return Ok(collection.exists.then_some(Peeked::Collection(collection)));
                    }
                    // Another client has replaced the value since its type was read.
                    Err(refusal) if refusal.kind() == RefusalKind::WrongType => {
                        collection.latch = None
                    }
                    Err(refusal) => return Err(refusal),
                }
                collection.db.store.pause().await;
            }
        })
    }

    /// Reads only the header of a collection, which is empty if the key is absent. Counts a hit or a
    /// miss.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub(crate) async fn read_header(
        &mut self,
        key: &[u8],
        kind: impl Into<Kind>,
    ) -> Result<Header> {
        let kind = kind.into();
        let mut read = Ok(Header::default());
        let mut visit = |head: Parts<'_>| {
            let start = head.span(Header::SPAN).unwrap_or_default();
            let Some(mut rest) = kind.strip_from(start) else {
                return read = Err(Refusal::WRONG_TYPE);
            };
            let header = Header::take(&mut rest);
            let contents_len = head.value_len() - (start.len() - rest.len());
            read =
                header.filter(|it| it.contents_len() == contents_len).ok_or_else(|| damaged(key));
        };
        let exists = self.peek_entry_parts(key, &[Header::SPAN], &mut visit).await?;
        if exists {
            self.touch(key);
        }
        self.looked_up(key, exists);
        read
    }

    /// Opens a collection for changes, and locks its key until the commit. It counts no hit or
    /// miss, so transactions also use it for a second look at a key.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    #[inline]
    pub(crate) fn write_collection<'c>(
        &'c mut self,
        key: &'c [u8],
        kind: impl Into<Kind>,
    ) -> MaybeReady<'c, Box<Collection<'c>>> {
        self.open_for_writing(key, kind.into(), Lookup::Uncounted)
    }

    /// Like [`write_collection`](Self::write_collection), but counts a hit or a miss.
    #[inline]
    pub(crate) fn write_collection_counted<'c>(
        &'c mut self,
        key: &'c [u8],
        kind: impl Into<Kind>,
    ) -> MaybeReady<'c, Box<Collection<'c>>> {
        self.open_for_writing(key, kind.into(), Lookup::Counted)
    }

    fn open_for_writing<'c>(
        &'c mut self,
        key: &'c [u8],
        kind: Kind,
        lookup: Lookup,
    ) -> MaybeReady<'c, Box<Collection<'c>>> {
        let (mut db, sharing) = self.split_sharing();
        let combined = match sharing {
            Sharing::Combined(combined) => Some(combined),
            Sharing::None | Sharing::Read(_) => None,
        };
        if combined.is_some() {
            // Another command may commit these changes.
            ferrokit_work::note_write();
        }
        match combined {
            Some(combined) if combined.is_open() => {
                if lookup == Lookup::Counted {
                    db.looked_up(key, true);
                }
                MaybeReady::Ready(Collection::join_combined(db, key, kind, combined))
            }
            combined => Collection::new(db, key, kind).lock_and_read(combined, lookup),
        }
    }

    /// Opens an empty collection without an expiry, whose commit replaces whatever the key holds.
    ///
    /// # Errors
    /// The engine's errors.
    pub(crate) async fn replace_collection<'c>(
        &'c mut self,
        key: &'c [u8],
        kind: impl Into<Kind>,
    ) -> Result<Box<Collection<'c>>> {
        let mut collection = Collection::new(self.at(self.keyspace), key, kind.into());
        collection.lock().await;
        collection.check_no_feed()?;
        collection.check_merge_rule()?;
        let mut look = |parts: Parts<'_>| collection.replaced_id = Header::pages_in(parts);
        let exists = collection.db.peek_entry_parts(key, &[Header::SPAN], &mut look).await;
        collection.exists = unless_damaged(exists)?.unwrap_or(true);
        collection.replaced_type = collection.db.replaced_type(key).await?;
        collection.clear_head();
        Ok(collection)
    }

    /// Opens an empty collection for a key that is absent, without a lock. It must be
    /// [locked](Collection::lock_for_pages) before it has pages to write ahead or to commit.
    pub(crate) fn begin_loading<'c>(
        &'c mut self,
        key: &'c [u8],
        kind: Kind,
    ) -> Box<Collection<'c>> {
        let mut collection = Collection::new(self.at(self.keyspace), key, kind);
        collection.clear_head();
        collection
    }
}

impl<'c> Collection<'c> {
    /// If the key exists, it opens `combined`.
    #[inline(never)]
    fn lock_and_read(
        mut self: Box<Self>,
        combined: Option<&'c mut CombinedWrite>,
        lookup: Lookup,
    ) -> MaybeReady<'c, Box<Self>> {
        let finish = move |mut collection: Box<Self>, read: Result<()>| {
            if lookup == Lookup::Counted {
                collection.db.looked_up(collection.key, collection.exists);
            }
            read?;
            collection.check_merge_rule()?;
            collection.begin_description();
            combined.into_iter().for_each(|combined| collection.begin_combined(combined));
            Ok(collection)
        };
        match if self.try_lock() { self.try_read_head() } else { Ok(false) } {
            Ok(false) => MaybeReady::later(move || async move {
                self.lock().await;
                let read = self.read_head().await;
                finish(self, read)
            }),
            read => MaybeReady::Ready(finish(self, read.map(drop))),
        }
    }
}
