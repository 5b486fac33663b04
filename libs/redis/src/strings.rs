//! Commands on strings: GET, SET and others.

use ferrokit_engine::{Entry, Parts, Span, UnixMillis, Update};

use crate::db::Db;
use crate::db::whole;
use crate::decimal::{self, Number};
use crate::events::Event;
use crate::integer::{parse_integer, push_integer};
use crate::refusal::{Refusal, Result};
use crate::string_parts::write_differences;
use crate::value::{StringWriter, Value, encode_string};

pub(crate) const SET: Event = Event::string("set");
const EXPIRE: Event = Event::generic("expire");
const PERSIST: Event = Event::generic("persist");
const DEL: Event = Event::generic("del");

/// An edit reads the value that it replaces. Above this length, locking the key for a put is cheaper.
const REPLACED_BY_EDIT_BYTES_MAX: usize = 4 << 10;

/// The condition under which SET writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Condition {
    /// Always.
    #[default]
    Always,
    /// NX: only if the key is absent.
    IfAbsent,
    /// XX: only if the key exists.
    IfPresent,
}

impl Condition {
    pub(crate) fn holds(self, exists: bool) -> bool {
        self == Self::Always || exists == (self == Self::IfPresent)
    }
}

/// The expiry of a key after a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Expiry {
    /// The key no longer expires.
    #[default]
    Remove,
    /// The expiry does not change.
    Keep,
    /// The key expires at this time.
    At(UnixMillis),
}

impl Expiry {
    pub(crate) fn applied_to(self, current: Option<UnixMillis>) -> Option<UnixMillis> {
        match self {
            Self::Remove => None,
            Self::Keep => current,
            Self::At(at) => Some(at),
        }
    }
}

/// The options of SET.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct SetOptions {
    /// The condition for writing.
    pub condition: Condition,
    /// The new expiry.
    pub expiry: Expiry,
    /// Whether the caller wants the previous value, which must then be a string.
    pub gets: bool,
}

/// The decision of an edit, with its answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Edit<T> {
    /// The key stays as it is.
    Keep(T),
    /// The key gets the written bytes as its value, and keeps its expiry.
    Put(T),
    /// The key is removed.
    Delete(T),
}

/// The string that a key holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StringEntry<'a> {
    /// Its bytes.
    pub bytes: &'a [u8],
    /// When it expires, if ever.
    pub expire_at: Option<UnixMillis>,
}

impl<'a> StringEntry<'a> {
    /// The string of an entry.
    ///
    /// # Errors
    /// [`Refusal::WRONG_TYPE`].
    #[inline]
    pub fn of(entry: Entry<'a>) -> Result<Self> {
        let bytes = Value::decode(entry.value).as_string().ok_or(Refusal::WRONG_TYPE)?;
        Ok(Self { bytes, expire_at: entry.expire_at })
    }
}

impl Db<'_> {
    /// Passes the string of a key to `visit`, and returns whether the key exists.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    #[inline]
    pub async fn get(&mut self, key: &[u8], mut visit: impl FnMut(&[u8]) + Send) -> Result<bool> {
        let mut is_string = true;
        let visit = |entry: Entry<'_>| match Value::decode(entry.value).as_string() {
            Some(bytes) => visit(bytes),
            None => is_string = false,
        };
        let is_there = self.peek_value(key, visit).await?;
        if is_there {
            self.touch(key);
        }
        self.looked_up(key, is_there);
        if is_string { Ok(is_there) } else { Err(Refusal::WRONG_TYPE) }
    }

    /// Stores a string, whatever the key held before.
    ///
    /// # Errors
    /// The engine's errors.
    #[inline]
    pub async fn set(
        &mut self,
        key: &[u8],
        value: &[u8],
        expire_at: Option<UnixMillis>,
    ) -> Result<()> {
        let mut scratch = Vec::new();
        let stored = encode_string(value, &mut scratch);
        self.put_stored(key, stored, expire_at).await?;
        self.happened(SET, key);
        if expire_at.is_some() {
            self.notify(EXPIRE, key);
        }
        Ok(())
    }

    /// SET with its options: returns whether it wrote. With `gets`, `visit` gets the previous
    /// string. It may run more than once; the last run counts.
    ///
    /// # Errors
    /// `WRONG_TYPE` with `gets`; the engine's errors.
    pub async fn set_with(
        &mut self,
        key: &[u8],
        value: &[u8],
        options: &SetOptions,
        visit: impl FnMut(Option<&[u8]>) + Send,
    ) -> Result<bool> {
        let SetOptions { condition, expiry, gets } = *options;
        let is_set = if gets {
            self.get_and_set(key, value, options, visit).await?
        } else if condition == Condition::Always && expiry != Expiry::Keep {
            return self.set(key, value, expiry.applied_to(None)).await.map(|()| true);
        } else {
            let mut scratch = Vec::new();
            let stored = encode_string(value, &mut scratch);
            condition.holds(self.put_if(key, stored, condition, expiry).await?)
        };
        if is_set {
            self.happened(SET, key);
            if matches!(expiry, Expiry::At(_)) {
                self.notify(EXPIRE, key);
            }
        }
        Ok(is_set)
    }

    /// Returns whether it wrote. Sends a notification only if the key is new or missed.
    async fn get_and_set(
        &mut self,
        key: &[u8],
        value: &[u8],
        options: &SetOptions,
        mut visit: impl FnMut(Option<&[u8]>) + Send,
    ) -> Result<bool> {
        let mut outcome = Ok(false);
        let mut existed = false;
        let mut change = |current: Option<Entry<'_>>, out: &mut Vec<u8>| {
            existed = current.is_some();
            outcome = current.map(StringEntry::of).transpose().map(|before| {
                visit(before.map(|before| before.bytes));
                options.condition.holds(existed)
            });
            if !matches!(outcome, Ok(true)) {
                return Update::Keep;
            }
            let mut writer = StringWriter::new(out);
            writer.extend(value);
            writer.finish();
            let kept = current.and_then(|entry| entry.expire_at);
            Update::Put { expire_at: options.expiry.applied_to(kept) }
        };
        let decision = self.update_quietly(key, &mut change).await?;
        self.looked_up(key, existed);
        if decision.is_new() {
            self.notify(Event::NEW, key);
        }
        outcome
    }

    /// Stores an encoded value if a condition holds, without reading a long value before it. Returns
    /// whether the key existed. Sends a notification only if the key is new.
    pub(crate) async fn put_if(
        &mut self,
        key: &[u8],
        stored: &[u8],
        condition: Condition,
        expiry: Expiry,
    ) -> Result<bool> {
        if self.needs_page(key, stored) {
            return Box::pin(self.put_paged_if(key, stored, condition, expiry)).await;
        }
        if self.overlay.is_some() {
            return Box::pin(self.put_locked_if(key, stored, condition, expiry)).await;
        }
        let mut existed = false;
        let mut change = |current: Option<Parts<'_>>, edit: &mut ferrokit_engine::Edit| {
            existed = current.is_some();
            let len = current.map_or(0, |parts| parts.value_len());
            if !condition.holds(existed) || len > REPLACED_BY_EDIT_BYTES_MAX {
                return Update::Keep;
            }
            edit.splice(0, len, stored);
            Update::Put { expire_at: expiry.applied_to(current.and_then(|parts| parts.expire_at)) }
        };
        if self.edit_entry(key, &[], &mut change).await? || !condition.holds(existed) {
            return Ok(existed);
        }
        Box::pin(self.put_locked_if(key, stored, condition, expiry)).await
    }

    async fn put_locked_if(
        &mut self,
        key: &[u8],
        stored: &[u8],
        condition: Condition,
        expiry: Expiry,
    ) -> Result<bool> {
        let mut scope = self.begin(self.key_set([key])).await;
        let mut db = self.within(&mut scope);
        let before = db.peek_expiry(key).await?;
        if condition.holds(before.is_some()) {
            db.put_stored(key, stored, expiry.applied_to(before.flatten())).await?;
        } else if before.is_some() {
            db.touch(key);
        }
        self.commit(scope).await?;
        Ok(before.is_some())
    }

    /// GETDEL: passes the string of a key to `visit` and removes the key. Returns whether it
    /// existed.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn get_del(
        &mut self,
        key: &[u8],
        mut visit: impl FnMut(Option<&[u8]>) + Send,
    ) -> Result<bool> {
        let mut outcome = Ok(false);
        let mut change = |current: Option<Entry<'_>>, _: &mut Vec<u8>| {
            let current = current.map(StringEntry::of).transpose();
            if let Ok(before) = &current {
                visit(before.map(|before| before.bytes));
            }
            outcome = current.map(|before| before.is_some());
            if matches!(outcome, Ok(true)) { Update::Delete } else { Update::Keep }
        };
        self.update(key, &mut change).await?;
        let was_there = outcome?;
        self.looked_up(key, was_there);
        if was_there {
            self.happened(DEL, key);
        }
        Ok(was_there)
    }

    /// GETEX: passes the string of a key to `visit` and changes its expiry. Returns whether the key
    /// existed. A time in the past removes it.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn get_ex(
        &mut self,
        key: &[u8],
        expiry: Expiry,
        mut visit: impl FnMut(Option<&[u8]>) + Send,
    ) -> Result<bool> {
        let now = self.now();
        let mut outcome = Ok(false);
        let mut event = None;
        let mut change = |current: Option<Parts<'_>>, _: &mut ferrokit_engine::Edit| {
            event = None;
            let before = match current.map(whole).map(StringEntry::of).transpose() {
                Ok(before) => before,
                Err(refusal) => {
                    outcome = Err(refusal);
                    return Update::Keep;
                }
            };
            visit(before.map(|before| before.bytes));
            outcome = Ok(before.is_some());
            let Some(before) = before else { return Update::Keep };
            let expire_at = expiry.applied_to(before.expire_at);
            if expire_at == before.expire_at && !matches!(expiry, Expiry::At(_)) {
                return Update::Keep;
            }
            if Entry::is_expired_at(expire_at, now) {
                event = Some(DEL);
                return Update::Delete;
            }
            event = Some(if expire_at.is_some() { EXPIRE } else { PERSIST });
            Update::Put { expire_at }
        };
        self.edit(key, &[Span::ALL], &mut change).await?;
        let is_there = outcome?;
        self.looked_up(key, is_there);
        if let Some(event) = event {
            self.happened(event, key);
        }
        Ok(is_there)
    }

    /// Edits a string in one atomic step. `edit` gets the current string, may write a new one, and
    /// returns the decision. It may run more than once; the last run counts. Sends no notification:
    /// see [`happened`](Self::happened).
    ///
    /// # Errors
    /// `WRONG_TYPE`; those of `edit`, and nothing has changed then; the engine's errors.
    pub async fn edit_string<T: Send>(
        &mut self,
        key: &[u8],
        mut edit: impl FnMut(Option<&[u8]>, &mut StringWriter<'_>) -> Result<Edit<T>> + Send,
    ) -> Result<T> {
        let mut outcome = None;
        let mut change = |current: Option<Parts<'_>>, splices: &mut ferrokit_engine::Edit| {
            let current = current.map(whole);
            let mut out = Vec::new();
            let mut writer = StringWriter::edited(&mut out);
            let edited = current.map(StringEntry::of).transpose().and_then(|before| {
                let bytes = before.map(|before| before.bytes);
                Ok((edit(bytes, &mut writer)?, before.and_then(|before| before.expire_at)))
            });
            writer.finish();
            let (answer, update) = match edited {
                Ok((Edit::Keep(answer), _)) => (Ok(answer), Update::Keep),
                Ok((Edit::Put(answer), expire_at)) => {
                    write_differences(splices, current.map_or(&[], |entry| entry.value), &out);
                    (Ok(answer), Update::Put { expire_at })
                }
                Ok((Edit::Delete(answer), _)) => (Ok(answer), Update::Delete),
                Err(refusal) => (Err(refusal), Update::Keep),
            };
            outcome = Some(answer);
            update
        };
        self.edit(key, &[Span::ALL], &mut change).await?;
        outcome.unwrap_or(Err(Refusal::NOT_LOOKED_AT))
    }

    /// INCRBY and its variants: returns the sum.
    ///
    /// # Errors
    /// `WRONG_TYPE`, `NOT_AN_INTEGER`, an overflow; the engine's errors.
    pub async fn incr_by(&mut self, key: &[u8], delta: i64) -> Result<i64> {
        let mut outcome = Err(Refusal::NOT_AN_INTEGER);
        let mut change = |current: Option<Entry<'_>>, out: &mut Vec<u8>| {
            outcome = current.map(StringEntry::of).transpose().and_then(|before| {
                let before = before.map_or(Some(0), |before| parse_integer(before.bytes));
                before.ok_or(Refusal::NOT_AN_INTEGER)?.checked_add(delta).ok_or(Refusal::OVERFLOW)
            });
            match &outcome {
                Ok(sum) => push_integer(out, *sum),
                Err(_) => return Update::Keep,
            }
            Update::Put { expire_at: current.and_then(|entry| entry.expire_at) }
        };
        self.update(key, &mut change).await?;
        let sum = outcome?;
        self.happened(Event::string("incrby"), key);
        Ok(sum)
    }

    /// INCRBYFLOAT: returns the sum in its stored form.
    ///
    /// # Errors
    /// `WRONG_TYPE`, `NOT_A_FLOAT`, an overflow; the engine's errors.
    pub async fn incr_by_float(&mut self, key: &[u8], delta: Number) -> Result<String> {
        let mut outcome = Err(Refusal::NOT_A_FLOAT);
        let mut change = |current: Option<Entry<'_>>, out: &mut Vec<u8>| {
            outcome = current.map(StringEntry::of).transpose().and_then(|before| {
                let before =
                    before.map_or(Some(Number::Fixed(0)), |before| Number::parse(before.bytes));
                decimal::add(before.ok_or(Refusal::NOT_A_FLOAT)?, delta).ok_or(Refusal::NOT_FINITE)
            });
            match &outcome {
                Ok(sum) => out.extend_from_slice(sum.as_bytes()),
                Err(_) => return Update::Keep,
            }
            Update::Put { expire_at: current.and_then(|entry| entry.expire_at) }
        };
        self.update(key, &mut change).await?;
        let sum = outcome?;
        self.happened(Event::string("incrbyfloat"), key);
        Ok(sum)
    }
}
