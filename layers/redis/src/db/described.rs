//! Describes the writes of whole values, for the [record of changes](crate::changes).
//!
//! Such a write looks at its key before and afterwards, within its transaction. The elements of a
//! collection are described by their [draft](crate::drafts::Description).

use ferrokit_engine::{Edit, EditValue, Entry, Parts, Span, Splices, UnixMillis};
use ferrokit_protocol::refusal::{Result, unless_damaged};
use smallvec::SmallVec;

use super::Db;
use super::write::{Decision, Existence, Target};
use super::{PLAIN_PUTS_MAX, PlainPut};
use crate::concurrency::Boxed;
use crate::layout::changes::{Audience, Item, Op, Subject, push_step, push_string};
use crate::layout::header::Header;
use crate::layout::keyspaces::is_database;
use crate::layout::kind::Kind;
use crate::layout::paged_strings::StringHead;
use crate::layout::type_name::KeyType;
use crate::layout::value::{FIRST_MARK, Value};
use crate::listeners::readers::Coverage;
use crate::listeners::readers::Readers;
use crate::write_path::{Change, Overlay, WriteStamp};

/// The edit of a string up to this length is described by the whole string.
const WHOLE_STRING_BYTES_MAX: usize = 1 << 10;
/// The bytes of a change beside its key and its string.
const CHANGE_BYTES: usize = 32;

/// What a key holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyState {
    pub(crate) key_type: KeyType,
    pub(crate) expire_at: Option<UnixMillis>,
    stored_len: usize,
    /// The bytes of the stored form before those of a string.
    mark_len: usize,
}

impl KeyState {
    const DAMAGED: Self =
        Self { key_type: KeyType::Unknown, expire_at: None, stored_len: 0, mark_len: 0 };

    fn of(parts: Parts<'_>) -> Self {
        let start = parts.span(Header::SPAN).unwrap_or_default();
        Self {
            key_type: KeyType::of(start),
            expire_at: parts.expire_at,
            stored_len: parts.value_len(),
            mark_len: usize::from(start.first().is_some_and(|first| *first >= FIRST_MARK)),
        }
    }
}

/// A key before a write that is to be described.
struct Before {
    state: Option<KeyState>,
    stamp: Option<WriteStamp>,
    /// Encoded items, if a feed wants the old value.
    old_value: Vec<u8>,
    coverage: Coverage,
    /// The string of a shared key that is incremented.
    counter: Option<Vec<u8>>,
}

/// How a write has changed a value.
#[derive(Clone, Copy)]
enum Written<'a> {
    /// Without a look at the old value.
    Put,
    Whole,
    Edited(Splices<'a>),
}

impl Db<'_> {
    /// Whether a write must take the way of this module. Its key need not have a reader.
    #[inline]
    pub(super) fn describes_writes(&self, key: &[u8]) -> bool {
        self.overlay.as_deref().is_some_and(|it| !it.described.is_within_write)
            && (self.store.is_recording() || self.is_shared(key))
            && is_database(self.keyspace)
    }

    #[cold]
    pub(super) fn put_described<'a>(
        &'a mut self,
        key: &'a [u8],
        (stored, expire_at): (&'a [u8], Option<UnixMillis>),
        existence: Existence,
    ) -> Boxed<'a, Option<bool>> {
        Box::pin(async move {
            let before = self.begin_write(key, true).await?;
            let existed = self.put_quietly(key, stored, expire_at, existence).await;
            self.end_write(key, before, Written::Put, existed).await
        })
    }

    /// `frees_pages` is `false` for a value whose pages stay in use.
    #[cold]
    pub(super) fn remove_described<'a>(
        &'a mut self,
        key: &'a [u8],
        frees_pages: bool,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let before = self.begin_write(key, true).await?;
            let existed =
                if frees_pages { self.remove(key).await } else { self.remove_value(key).await };
            self.end_write(key, before, Written::Whole, existed).await
        })
    }

    #[cold]
    pub(super) fn update_described<'a>(
        &'a mut self,
        key: &'a [u8],
        change: &'a mut Change<'_>,
    ) -> Boxed<'a, Decision> {
        Box::pin(async move {
            let before = self.begin_write(key, true).await?;
            let decision = self.update_quietly(key, change).await;
            self.end_write(key, before, Written::Whole, decision).await
        })
    }

    #[cold]
    pub(super) fn edit_described<'a>(
        &'a mut self,
        target: Target,
        key: &'a [u8],
        spans: &'a [Span],
        change: &'a mut EditValue<'_>,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let before = self.begin_write(key, false).await?;
            let mut made = Edit::new();
            let mut keeping = |current: Option<Parts<'_>>, edit: &mut Edit| {
                let update = change(current, edit);
                if before.is_some() {
                    made.clone_from(edit);
                }
                update
            };
            let is_changed = self.edit_target(target, key, spans, &mut keeping).await;
            // The splices of an entry may be those of a head, and not of its string.
            let is_of_value = target == Target::Value || made.splices().as_bytes().is_empty();
            let written =
                if is_of_value { Written::Edited(made.splices()) } else { Written::Whole };
            self.end_write(key, before, written, is_changed).await
        })
    }

    /// Whether the rename of this stored value is one change that does not repeat it. Then the
    /// writes until [`end_rename`](Self::end_rename) are not described.
    ///
    /// # Errors
    /// If one of the keys is a feed.
    pub(crate) fn begin_rename(&mut self, from: &[u8], to: &[u8], stored: &[u8]) -> Result<bool> {
        if !self.describes_writes(from) {
            return Ok(false);
        }
        let database = self.keyspace;
        self.store.check_no_feed(database, from)?;
        self.store.check_no_feed(database, to)?;
        let may_describe =
            |it: &Overlay| [from, to].iter().all(|key| it.may_describe(database, key));
        let is_one_change = (Kind::split(stored).is_some() || StringHead::id_in(stored).is_some())
            && self.overlay.as_deref().is_some_and(may_describe)
            // An optimistic transaction holds no key yet, so the readers may change.
            && self.base.is_none()
            // Another region may have another value under the old name.
 && !self.is_shared(from) && !self.is_shared(to)
            && self.store.readers().know_renamed(database, from, to);
        self.set_within_write(is_one_change);
        Ok(is_one_change)
    }

    /// `moved` is the type and the expiry of the value, if the rename has succeeded.
    pub(crate) fn end_rename(
        &mut self,
        from: &[u8],
        to: &[u8],
        moved: Option<(KeyType, Option<UnixMillis>)>,
    ) {
        self.set_within_write(false);
        let database = self.keyspace;
        let (Some(overlay), Some((key_type, expire_at))) = (self.overlay.as_deref_mut(), moved)
        else {
            return;
        };
        let key_type = Some(key_type);
        let subject =
            |op, key| Subject { key_type, had_expiry: true, ..Subject::new(op, database, key) };
        let out = &mut overlay.described.changes;
        Subject { expire_at, ..subject(Op::Create, to) }.push(
            out,
            "rename",
            &[Item::Note(b"from", from)],
        );
        subject(Op::Delete, from).push(out, "del", &[Item::cause("renamed")]);
        overlay.note_described(database, to, key_type);
        overlay.note_described(database, from, None);
    }

    /// Reads no more of a value than its start.
    pub(crate) async fn key_state(&mut self, key: &[u8]) -> Result<Option<KeyState>> {
        let mut state = None;
        let mut look = |parts: Parts<'_>| state = Some(KeyState::of(parts));
        let read = unless_damaged(self.peek_parts(key, &[Header::SPAN], &mut look).await)?;
        Ok(if read.is_some() { state } else { Some(KeyState::DAMAGED) })
    }

    /// Reads a string before its increment in an overlay. The time stands still from here on: if the
    /// key expired before the write, the amount would be wrong.
    async fn hold_counter(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        if let Some(overlay) = self.overlay.as_deref_mut().filter(|it| it.frozen_at.is_none()) {
            overlay.freeze_time(self.store.now());
        }
        self.copy_string(key).await
    }

    fn copy_string<'a>(&'a mut self, key: &'a [u8]) -> Boxed<'a, Option<Vec<u8>>> {
        Box::pin(async move {
            let mut string = None;
            let mut copy =
                |it: Entry<'_>| string = Value::decode(it.value).as_string().map(Vec::from);
            self.peek(key, &mut copy).await?;
            Ok(string)
        })
    }

    /// The changes of puts without an overlay. Returns `None` if a put needs an overlay after all.
    pub(super) async fn describe_puts(
        &mut self,
        readers: &Readers,
        puts: &[PlainPut<'_>],
    ) -> Result<Option<Vec<u8>>> {
        let Self { store, keyspace, .. } = *self;
        let bytes = puts.iter().map(|put| CHANGE_BYTES + put.key.len() + put.value.len()).sum();
        let mut changes = Vec::with_capacity(bytes);
        if !readers.feeds.is_empty() && puts.len() > 1 {
            let keys: SmallVec<[_; PLAIN_PUTS_MAX]> = puts.iter().map(|put| put.key).collect();
            store.engine().prefetch(keyspace, &keys);
        }
        for (index, put) in puts.iter().enumerate() {
            let is_in_scope = store.is_in_shared_scope(keyspace, put.key);
            let coverage = readers.coverage(keyspace, put.key).shared_if(is_in_scope);
            if coverage.is_feed
                || coverage.wants_old_values
                || readers.failure.is_some()
                || put.value.len() > store.piece_bytes_max(coverage.feeds)
                || store.is_too_long(put.key)
                || store.has_participant_for(keyspace, put.key)
            {
                return Ok(None);
            }
            let mut subject = Subject::new(Op::Update, keyspace, put.key);
            subject.key_type = Some(KeyType::STRING);
            subject.expire_at = put.expire_at;
            subject.hints.sets_lifetime = coverage.is_shared;
            // To a tap and a replicator it makes no difference what the key has held.
            if coverage.feeds > 0 {
                let earlier = puts[..index].iter().rfind(|it| it.key == put.key);
                let old = match earlier {
                    Some(earlier) => Some((KeyType::STRING, earlier.expire_at)),
                    None => self.key_state(put.key).await?.map(|it| (it.key_type, it.expire_at)),
                };
                if old.is_none_or(|(key_type, _)| key_type != KeyType::STRING) {
                    subject.op = Op::Create;
                }
                subject.had_expiry = old.is_some_and(|(_, expire_at)| expire_at.is_some());
            }
            if coverage.is_recorded {
                subject.push(&mut changes, "set", &[Item::Value(put.value)]);
            }
        }
        Ok(Some(changes))
    }

    fn set_within_write(&mut self, is_within: bool) {
        self.overlay.iter_mut().for_each(|it| it.described.is_within_write = is_within);
    }

    /// Returns `None` if the write is not to be described. `replaces` says that it does not keep a
    /// part of the value.
    async fn begin_write(&mut self, key: &[u8], replaces: bool) -> Result<Option<Before>> {
        let Self { store, keyspace, .. } = *self;
        store.check_no_feed(keyspace, key)?;
        let coverage = self.coverage(key);
        if coverage.is_shared {
            self.check_room_to_describe()?;
        }
        let may_describe = self.overlay.as_deref().is_some_and(|it| it.may_describe(keyspace, key));
        let mut before = None;
        // An optimistic transaction learns the old value when its commit holds the key.
        let waits_for_commit = coverage.wants_old_values && self.base.is_some();
        if coverage.is_recorded && may_describe && !waits_for_commit {
            let is_counted = coverage.is_shared && self.intent.counting.is_some();
            let counter = if is_counted { self.hold_counter(key).await? } else { None };
            let state = self.key_state(key).await?;
            let is_short = |it: KeyState| it.stored_len <= WHOLE_STRING_BYTES_MAX;
            let shows_old =
                coverage.wants_old_values && state.is_some_and(|it| replaces || is_short(it));
            let mut old_value = Vec::new();
            if let Some(overlay) = self.overlay.as_deref_mut().filter(|_| shows_old) {
                old_value =
                    store.lookups().old_value(store, overlay, (keyspace, key), self.tally).await?;
            }
            let stamp = self.write_stamp(key);
            before = Some(Before { state, stamp, old_value, coverage, counter });
        }
        self.set_within_write(true);
        Ok(before)
    }

    /// Describes a write, and passes its outcome on.
    async fn end_write<T>(
        &mut self,
        key: &[u8],
        before: Option<Before>,
        written: Written<'_>,
        outcome: Result<T>,
    ) -> Result<T> {
        self.set_within_write(false);
        let answer = outcome?;
        let Some(before) = before.filter(|it| it.stamp != self.write_stamp(key)) else {
            return Ok(answer);
        };
        let mut changes = Vec::new();
        let described = self.describe(key, &before, written, &mut changes).await;
        if let Some(key_type) = self.all_or_nothing(described)?
            && let Some(overlay) = self.overlay.as_deref_mut()
        {
            match overlay.described.changes.is_empty() {
                true => overlay.described.changes = changes,
                false => overlay.described.changes.extend(changes),
            }
            overlay.note_described(self.keyspace, key, key_type);
        }
        Ok(answer)
    }

    /// Appends the changes of a write, and returns the key's new type. Returns `None` if it takes
    /// the elements of a collection to describe it.
    async fn describe(
        &mut self,
        key: &[u8],
        before: &Before,
        written: Written<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<Option<KeyType>>> {
        let old = before.state;
        let mut subject = Subject::new(Op::Delete, self.keyspace, key);
        subject.had_expiry = old.is_some_and(|it| it.expire_at.is_some());
        let Some(new) = self.key_state(key).await? else {
            let cause = self.overlay.as_deref().and_then(|it| it.described.cause);
            subject.key_type = old.map(|it| it.key_type);
            if old.is_some() {
                push_removal(out, subject, cause, &before.old_value);
            }
            return Ok(Some(None));
        };
        let kept = old.filter(|old| old.key_type == new.key_type);
        subject.op = if kept.is_some() { Op::Update } else { Op::Create };
        subject.key_type = Some(new.key_type);
        subject.expire_at = new.expire_at;
        if before.coverage.is_shared {
            self.describe_for_replicator(&mut subject, before, written, out).await?;
        }
        let piece_bytes = self.store.piece_bytes_max(before.coverage.feeds);
        match written {
            Written::Edited(splices) if kept.is_some() && splices.as_bytes().is_empty() => {
                if subject.had_expiry || new.expire_at.is_some() {
                    subject.push_expiry(out);
                }
            }
            _ if new.key_type != KeyType::STRING => return Ok(None),
            Written::Edited(splices) if are_ranges(splices, old, new) => {
                push_ranges(out, subject, splices, (new.mark_len, piece_bytes));
                if old.is_some_and(|old| old.expire_at != new.expire_at) {
                    subject.push_expiry(out);
                }
            }
            _ => {
                let mut push = |entry: Entry<'_>| {
                    let string = Value::decode(entry.value).as_string().unwrap_or_default();
                    push_string(out, subject, (string, &before.old_value), piece_bytes);
                };
                // The key has expired between the two reads.
                if !self.peek(key, &mut push).await? {
                    return Ok(None);
                }
            }
        }
        Ok(Some(subject.key_type))
    }

    /// Gives the subject its hints. An increment gets a change of its own, because the other readers
    /// may get several or none.
    async fn describe_for_replicator(
        &mut self,
        subject: &mut Subject<'_>,
        before: &Before,
        written: Written<'_>,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        subject.hints.was_absent = before.state.is_none();
        subject.hints.sets_lifetime = match written {
            Written::Put => self.intent.sets_lifetime.unwrap_or(true),
            _ => self.intent.chooses(before.state.and_then(|it| it.expire_at), subject.expire_at),
        };
        let Some(counting) = self.intent.counting else { return Ok(()) };
        let Some(new) = self.copy_string(subject.key).await? else { return Ok(()) };
        subject.hints.audience = Audience::Replicator;
        counting.push(out, *subject, before.counter.as_deref(), &new)?;
        subject.hints.audience = Audience::Others;
        Ok(())
    }
}

/// Appends the removal of a key. `old_value` are encoded items.
pub(crate) fn push_removal(
    out: &mut Vec<u8>,
    subject: Subject<'_>,
    cause: Option<&str>,
    old_value: &[u8],
) {
    Subject { op: Op::Delete, expire_at: None, ..subject }.encode(out);
    push_step(out, "del", |out| {
        cause.into_iter().for_each(|cause| Item::cause(cause).encode(out));
        out.extend_from_slice(old_value);
    });
}

/// Whether SETRANGE repeats the edit of a string, and is much shorter than the string.
fn are_ranges(splices: Splices<'_>, old: Option<KeyState>, new: KeyState) -> bool {
    let old_len = old.map_or(0, |it| it.stored_len);
    let filled = splices.iter().filter(|it| !it.inserted.is_empty());
    let reached = filled.map(|it| it.offset + it.inserted.len()).max().unwrap_or(0);
    new.stored_len > WHOLE_STRING_BYTES_MAX.max(2 * splices.as_bytes().len())
        && old.is_none_or(|old| old.key_type == new.key_type && old.mark_len == new.mark_len)
        && splices.effect(old_len).only_writes
        && reached.max(old_len) == new.stored_len
}

fn push_ranges(
    out: &mut Vec<u8>,
    mut subject: Subject<'_>,
    splices: Splices<'_>,
    (mark_len, piece_bytes): (usize, usize),
) {
    for splice in splices.iter() {
        let of_mark = mark_len.saturating_sub(splice.offset);
        let pieces = splice.inserted.get(of_mark..).unwrap_or_default().chunks(piece_bytes);
        let start = splice.offset.saturating_sub(mark_len);
        for (offset, piece) in (start..).step_by(piece_bytes).zip(pieces) {
            subject.push(out, "setrange", &[Item::Put(offset.to_string().as_bytes(), piece)]);
            subject = subject.continued();
        }
    }
}
