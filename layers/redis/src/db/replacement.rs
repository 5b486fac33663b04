//! The events `overwritten` and `type_changed`, of a write that replaces a whole value.
//!
//! A put does not read the value that it replaces. So its type is read before, and only while an
//! observer wants these events.

use ferrokit_engine::Parts;
use ferrokit_protocol::refusal::{Result, unless_damaged};

use super::Db;
use crate::concurrency::Boxed;
use crate::layout::header::Header;
use crate::layout::type_name::KeyType;
use crate::listeners::events::{Event, EventClass, Interest};
use crate::store::Store;

const OVERWRITTEN: Event = Event::new(EventClass::OVERWRITTEN, "overwritten");
const TYPE_CHANGED: Event = Event::new(EventClass::TYPE_CHANGED, "type_changed");

impl Store {
    #[inline]
    pub(crate) fn tells_of_replacements(&self) -> bool {
        self.interest().intersects(Interest::REPLACEMENTS)
    }
}

impl Db<'_> {
    /// The type of a key that is about to be written, if it exists and an observer cares.
    #[inline]
    pub(crate) async fn replaced_type(&mut self, key: &[u8]) -> Result<Option<KeyType>> {
        if self.store.tells_of_replacements() { self.read_type(key).await } else { Ok(None) }
    }

    /// Like [`replaced_type`](Self::replaced_type), if the caller knows that an observer cares.
    #[cold]
    pub(crate) fn read_type<'a>(&'a mut self, key: &'a [u8]) -> Boxed<'a, Option<KeyType>> {
        Box::pin(async move {
            let mut found = None;
            let mut visit = |parts: Parts<'_>| found = parts.span(Header::SPAN).map(KeyType::of);
            unless_damaged(self.peek_parts(key, &[Header::SPAN], &mut visit).await)?;
            Ok(found)
        })
    }

    /// Follows the write, with what [`replaced_type`](Self::replaced_type) has returned.
    #[inline]
    pub(crate) fn notify_replaced(&mut self, key: &[u8], old: Option<KeyType>, new: KeyType) {
        let Some(old) = old else { return };
        self.notify(OVERWRITTEN, key);
        if old != new {
            self.notify(TYPE_CHANGED, key);
        }
    }
}
