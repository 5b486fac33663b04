//! A whole value as the changes that build it, and as the old value of a change.

use std::ops::ControlFlow;

use ferrokit_engine::KeyspaceId;
use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_protocol::score::push_score;

use super::elements::{self, Order};
use crate::collection::sections::FIELDS;
use crate::collection::{Collection, Deque, End, Peeked, StepSink, scored};
use crate::concurrency::Boxed;
use crate::datatypes::arrays::{self, INDEX_MAX, Indexes};
use crate::datatypes::streams;
use crate::db::Db;
use crate::db::described::{KeyState, push_removal};
use crate::extensions::types::{self, LinkSteps};
use crate::layout::changes::{Item, Op, STEP_ELEMENTS_MAX, Steps, Subject, push_string};
use crate::layout::element::Element;
use crate::layout::kind::Kind;
use crate::layout::type_name::{KeyType, TypeName};
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::listeners::feed_counters::Amount;
use crate::listeners::readers::OpenFeed;
use crate::store::Store;
use crate::write_path::{Lookups, Overlay, Record, Source, Tally, WholeKey, WholeReason};

/// A collection with more bytes is not shown as an old value.
const OLD_BYTES_MAX: usize = 256 << 10;

pub(super) static LOOKUPS: StoreLookups = StoreLookups;

pub(super) struct StoreLookups;

impl Lookups for StoreLookups {
    fn record_whole<'a>(
        &self,
        source: Source<'a>,
        key: &'a WholeKey,
        record: &'a mut Record<'_>,
        tally: &'a mut Tally,
    ) -> Boxed<'a, ()> {
        Box::pin(async move {
            // The command has not asked for these keys.
            let mut reads = Tally::default();
            let recorded = record_whole(source, key, record, &mut reads).await;
            tally.join(reads.ticket);
            recorded
        })
    }

    fn old_value<'a>(
        &self,
        store: &'a Store,
        overlay: &'a mut Overlay,
        (database, key): (KeyspaceId, &'a [u8]),
        tally: &'a mut Tally,
    ) -> Boxed<'a, Vec<u8>> {
        Box::pin(async move {
            let feeds = store.coverage(database, key).feeds;
            let db = store.db(database, ClientId::default(), tally);
            old_value(&mut db.unnoticed().inside(overlay), key, feeds).await
        })
    }

    fn room<'a>(&self, store: &'a Store, open: &'a OpenFeed) -> Boxed<'a, Amount> {
        Box::pin(store.room_of(open))
    }
}

async fn record_whole(
    Source { overlay, base }: Source<'_>,
    WholeKey { name, reason }: &WholeKey,
    record: &mut Record<'_>,
    tally: &mut Tally,
) -> Result<()> {
    let store = record.store;
    let key = &*name.key;
    let coverage = record.readers.coverage(name.keyspace, key);
    let mut subject = Subject::new(Op::Create, name.keyspace, key);
    let mut old_items = Vec::new();
    let old_type = match *reason {
        WholeReason::Listed(feed) => {
            subject.op = Op::Read;
            subject.feed = Some(feed);
            None
        }
        WholeReason::PartlyDescribed(key_type) => key_type,
        WholeReason::Written => {
            let place = overlay.place_of(name.keyspace);
            let mut stored = store.db(place, ClientId::default(), tally).unnoticed();
            if coverage.wants_old_values {
                old_items = old_value(&mut stored, key, coverage.feeds).await?;
            }
            stored.key_state(key).await?.map(|it| it.key_type)
        }
    };
    subject.had_expiry = old_type.is_some();
    if record.is_captured {
        subject.hints.was_absent = old_type.is_none();
        subject.hints.sets_lifetime = true;
    }
    let db = store.db(name.keyspace, ClientId::default(), tally).unnoticed();
    let mut db = match base {
        Some(base) => db.upon(base, store.now(), overlay),
        None => db.inside(overlay),
    };
    let mut builder = Builder { record, subject, steps: Steps::default(), has_begun: false };
    if let Some(state) = db.key_state(key).await? {
        if state.key_type == KeyType::STRING && old_type == Some(KeyType::STRING) {
            builder.subject.op = Op::Update;
        }
        match builder.add_value(&mut db, state, (&old_items, coverage.feeds)).await {
            Err(refusal) if subject.op == Op::Read && is_unreadable(&refusal) => {
                let marker = Subject { op: Op::Marker, ..builder.subject };
                let why = refusal.into_text();
                marker.push(&mut builder.record.changes, "skipped", &[Item::cause(&why)]);
            }
            added => added?,
        }
    }
    if !builder.has_begun && old_type.is_some() {
        let subject = Subject { key_type: old_type, ..subject };
        push_removal(&mut builder.record.changes, subject, None, &old_items);
    }
    Ok(())
}

/// Such a key must not keep a snapshot from all the others.
pub(super) fn is_unreadable(refusal: &Refusal) -> bool {
    refusal.is_damage() || !refusal.may_have_written() && !is_lack_of_space(refusal)
}

fn is_lack_of_space(refusal: &Refusal) -> bool {
    use ferrokit_engine::ErrorKind::{Busy, OutOfSpace};
    matches!(refusal, Refusal::Engine(error) if matches!(error.kind(), OutOfSpace | Busy))
}

/// Adds the changes that build one value to a record.
struct Builder<'a, 's> {
    record: &'a mut Record<'s>,
    subject: Subject<'a>,
    /// The next changes.
    steps: Steps,
    has_begun: bool,
}

impl StepSink for Builder<'_, '_> {
    fn steps(&mut self) -> &mut Steps {
        &mut self.steps
    }

    fn flush(&mut self) -> Boxed<'_, ()> {
        Box::pin(async move {
            self.has_begun |= self.steps.bytes() > 0;
            self.subject.push_steps(&mut self.record.changes, &self.steps);
            self.steps.clear();
            self.record.pass_on_if_long().await?;
            self.record.store.pause().await;
            Ok(())
        })
    }
}

impl Builder<'_, '_> {
    async fn add_value(
        &mut self,
        db: &mut Db<'_>,
        state: KeyState,
        (old_items, feeds): (&[u8], usize),
    ) -> Result<()> {
        let key = self.subject.key;
        self.subject.key_type = Some(state.key_type);
        self.subject.expire_at = state.expire_at;
        if let KeyType::Module(name) = state.key_type {
            return Box::pin(self.add_module_value(db, name)).await;
        }
        match db.peek_any(key).await? {
            None => Ok(()),
            Some(Peeked::String(string)) => {
                let piece_bytes = self.record.store.piece_bytes_max(feeds);
                push_string(
                    &mut self.record.changes,
                    self.subject,
                    (&string, old_items),
                    piece_bytes,
                );
                self.has_begun = true;
                Ok(())
            }
            Some(Peeked::Collection(mut collection)) => match collection.kind() {
                Kind::Builtin(Type::Stream) => {
                    Box::pin(streams::whole::list_steps(&mut collection, self)).await
                }
                _ => self.add_elements(&mut collection).await,
            },
        }
    }

    async fn add_module_value(&mut self, db: &mut Db<'_>, name: TypeName) -> Result<()> {
        let key = self.subject.key;
        let Some(Peeked::Collection(value)) = db.peek_any(key).await? else { return Ok(()) };
        let state = types::list_steps(value, name, self).await?;
        for link in db.link_steps(name, key, &state).await? {
            self.add_link(&link);
        }
        self.flush().await
    }

    fn add_link(&mut self, link: &LinkSteps) {
        self.subject.push_steps(&mut self.record.changes, &link.own);
        let mut other = Subject {
            op: Op::Update,
            key: &link.other_key,
            expire_at: link.other_expire_at,
            had_expiry: link.other_expire_at.is_some(),
            ..self.subject
        };
        // The feed of a snapshot takes any change that names it.
        let mut feeds = self.record.readers.feeds.iter().map(|open| &open.feed);
        let listing = feeds.find(|feed| Some(feed.id) == other.feed);
        if listing.is_none_or(|feed| feed.covers(other.database, other.key)) {
            other.push_steps(&mut self.record.changes, &link.of_other);
        }
    }

    async fn add_elements(&mut self, collection: &mut Collection<'_>) -> Result<()> {
        let mut next = Some(0);
        while let Some(position) = next {
            next = elements::read(collection, position, Order::ByScore, &mut self.steps).await?;
            self.flush().await?;
        }
        Ok(())
    }
}

/// The encoded items that show a value as the old one. A long one is left out, with a note.
async fn old_value(db: &mut Db<'_>, key: &[u8], feeds: usize) -> Result<Vec<u8>> {
    let mut items = Vec::new();
    let piece_bytes = db.store.piece_bytes_max(feeds);
    let is_shown = match db.peek_any(key).await {
        Ok(None) => true,
        Ok(Some(Peeked::String(string))) if string.len() <= piece_bytes => {
            Item::BeforeValue(&string).encode(&mut items);
            true
        }
        Ok(Some(Peeked::Collection(it))) if it.stored_bytes() <= OLD_BYTES_MAX.min(piece_bytes) => {
            push_old_elements(it, &mut items).await?
        }
        Ok(Some(_)) => false,
        Err(refusal) if is_unreadable(&refusal) => false,
        Err(refusal) => return Err(refusal),
    };
    if !is_shown {
        items.clear();
        Item::BEFORE_OMITTED.encode(&mut items);
    }
    Ok(items)
}

/// Returns whether the items show the collection.
async fn push_old_elements(collection: Box<Collection<'_>>, out: &mut Vec<u8>) -> Result<bool> {
    let bytes_max = collection.piece_bytes_max();
    let mut count = 0;
    let push = |name: &[u8], value: &[u8]| {
        count += 1;
        Item::Before(name, value).encode(out);
    };
    let is_shown = visit_elements(collection, push).await?;
    Ok(is_shown && count <= STEP_ELEMENTS_MAX && out.len() <= bytes_max)
}

/// Returns whether the type has names and values for its elements.
pub(super) async fn visit_elements(
    mut collection: Box<Collection<'_>>,
    mut push: impl FnMut(&[u8], &[u8]) + Send,
) -> Result<bool> {
    match collection.kind() {
        Kind::Builtin(Type::Hash | Type::Set) => {
            FIELDS.for_each(&mut collection, &mut |it| push(it.key, it.value)).await?;
        }
        Kind::Builtin(Type::SortedSet) => {
            let mut visit = |member: &[u8], score: f64| {
                let mut text = Vec::new();
                push_score(&mut text, score);
                push(member, &text);
            };
            scored::for_each(&mut collection, &mut visit).await?;
        }
        Kind::Builtin(Type::List) => {
            let mut indexes = 0_usize..;
            let mut visit = |element: Element<'_>| {
                push(indexes.next().unwrap_or_default().to_string().as_bytes(), element.value);
                ControlFlow::Continue(())
            };
            Deque::visit(&mut collection, 0..usize::MAX, End::Front, &mut visit).await?;
        }
        Kind::Array => {
            let mut visit = |index: u64, value: &[u8]| {
                push(index.to_string().as_bytes(), value);
                ControlFlow::Continue(())
            };
            let all = Indexes { start: 0, end: INDEX_MAX };
            arrays::elements::visit(&mut collection, all, &mut visit).await?;
        }
        Kind::Module(name) => {
            if !types::visit_elements(collection, name, &mut push).await? {
                return Ok(false);
            }
        }
        Kind::Builtin(Type::String | Type::Stream) => return Ok(false),
    }
    Ok(true)
}
