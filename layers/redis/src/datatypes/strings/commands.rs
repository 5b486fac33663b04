//! The methods of [`Db`] on strings.

use ferrokit_engine::{Entry, Parts, Span, UnixMillis, Update};
use ferrokit_protocol::integer::{parse_integer, push_integer};
use ferrokit_protocol::refusal::{Refusal, Result};
use smallvec::SmallVec;

use super::compared::Comparison;
use super::parts::{
    StringEdit, StringParts, range, read_string_parts, write_differences, write_string_parts,
};
use super::{Edit, Rewrite, SetOptions, StringEntry};
use crate::algorithms::bits::span_between;
use crate::algorithms::decimal::{self, Number};
use crate::db::{
    Counting, Db, Intent, ManyVisitor, PLAIN_PUTS_MAX, PUTS_OF_COMMAND_MAX, PlainPut, whole,
};
use crate::layout::type_name::KeyType;
use crate::layout::value::{StringWriter, Value, encode_string};
use crate::listeners::events::Event;
use crate::write_path::{Condition, Expiry};

const PERSIST: Event = Event::generic("persist");
const DEL: Event = Event::generic("del");

const NOT_STRINGS: Refusal = Refusal::text("ERR The specified keys must contain string values");

/// The strings of two keys.
#[derive(Default)]
struct Pair {
    strings: [Vec<u8>; 2],
    is_wrong_type: bool,
}

impl ManyVisitor for Pair {
    fn restart(&mut self) {
        *self = Self::default();
    }

    fn visit(&mut self, index: usize, entry: Entry<'_>) {
        match (Value::decode(entry.value).as_string(), self.strings.get_mut(index)) {
            (Some(bytes), Some(string)) => bytes.clone_into(string),
            _ => self.is_wrong_type = true,
        }
    }
}

#[inline]
fn sum_of(current: Option<Entry<'_>>, delta: i64) -> Result<i64> {
    let before = string_of(current)?.map_or(Some(0), parse_integer);
    before.ok_or(Refusal::NOT_AN_INTEGER)?.checked_add(delta).ok_or(Refusal::OVERFLOW)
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

    /// Like [`get`](Self::get), but returns `None` for a string with a page, which is not read.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    #[inline]
    pub async fn get_short(
        &mut self,
        key: &[u8],
        mut visit: impl FnMut(&[u8]) + Send,
    ) -> Result<Option<bool>> {
        let mut is_string = true;
        let mut is_paged = false;
        let mut visit = |entry: Entry<'_>| match Value::decode(entry.value).as_string() {
            Some(bytes) => visit(bytes),
            None if crate::layout::paged_strings::StringHead::of(entry).is_some() => {
                is_paged = true
            }
            None => is_string = false,
        };
        let is_there = self.peek_entry(key, &mut visit).await?;
        if is_paged {
            return Ok(None);
        }
        if is_there {
            self.touch(key);
        }
        self.looked_up(key, is_there);
        if is_string { Ok(Some(is_there)) } else { Err(Refusal::WRONG_TYPE) }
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
        // Even a future that is ready at once would cost the most common write some instructions.
        let replaced = match self.store.tells_of_replacements() {
            true => self.read_type(key).await?,
            false => None,
        };
        self.put_stored(key, stored, expire_at).await?;
        self.notify_replaced(key, replaced, KeyType::STRING);
        self.happened(Event::SET, key);
        if expire_at.is_some() {
            self.notify(Event::EXPIRE, key);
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
        if gets {
            return self.set_by_update(key, value, None, options, visit).await;
        }
        if condition == Condition::Always && expiry != Expiry::Keep {
            return self.set(key, value, expiry.applied_to(None)).await.map(|()| true);
        }
        let replaced = self.replaced_type(key).await?;
        let mut scratch = Vec::new();
        let stored = encode_string(value, &mut scratch);
        let is_set = condition.holds(self.put_if(key, stored, condition, expiry).await?);
        if is_set {
            self.notify_replaced(key, replaced, KeyType::STRING);
            self.notify_set(key, expiry);
        }
        Ok(is_set)
    }

    /// A SET that needs the old string. Returns whether it wrote.
    async fn set_by_update(
        &mut self,
        key: &[u8],
        value: &[u8],
        comparison: Option<Comparison<'_>>,
        options: &SetOptions,
        mut visit: impl FnMut(Option<&[u8]>) + Send,
    ) -> Result<bool> {
        let mut outcome = Ok(false);
        let mut change = |current: Option<Entry<'_>>, out: &mut Vec<u8>| {
            outcome = string_of(current).and_then(|before| {
                if options.gets {
                    visit(before);
                }
                if !options.condition.holds(before.is_some()) {
                    return Ok(false);
                }
                comparison.map_or(Ok(true), |it| it.holds(before))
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
        let intent = Intent::of_set(options.expiry);
        let decision = self.intending(intent).update_quietly(key, &mut change).await?;
        if options.gets {
            self.looked_up(key, decision.existed);
        }
        if decision.is_new() {
            self.notify(Event::NEW, key);
        }
        let is_set = outcome?;
        if is_set {
            self.notify_replaced(key, decision.existed.then_some(KeyType::STRING), KeyType::STRING);
            self.notify_set(key, options.expiry);
        }
        Ok(is_set)
    }

    fn notify_set(&mut self, key: &[u8], expiry: Expiry) {
        self.happened(Event::SET, key);
        if matches!(expiry, Expiry::At(_)) {
            self.notify(Event::EXPIRE, key);
        }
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
            outcome =
                string_of(current).inspect(|before| visit(*before)).map(|before| before.is_some());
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
            event = Some(if expire_at.is_some() { Event::EXPIRE } else { PERSIST });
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
            let edited = string_of(current).and_then(|before| edit(before, &mut writer));
            writer.finish();
            let (answer, update) = match edited {
                Ok(Edit::Keep(answer)) => (Ok(answer), Update::Keep),
                Ok(Edit::Put(answer)) => {
                    write_differences(splices, current.map_or(&[], |entry| entry.value), &out);
                    (Ok(answer), Update::Put { expire_at: current.and_then(|it| it.expire_at) })
                }
                Ok(Edit::Delete(answer)) => (Ok(answer), Update::Delete),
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
            outcome = sum_of(current, delta);
            match &outcome {
                Ok(sum) => push_integer(out, *sum),
                Err(_) => return Update::Keep,
            }
            Update::Put { expire_at: current.and_then(|entry| entry.expire_at) }
        };
        self.intending(&const { Intent::counting(Counting::Integer) })
            .update(key, &mut change)
            .await?;
        let sum = outcome?;
        self.happened(Event::string("incrby"), key);
        Ok(sum)
    }

    /// INCRBY of the first of several keys, each by its delta, with one write. It visits their sums,
    /// and returns how many there are. The next key needs [`incr_by`](Self::incr_by): it may be
    /// absent, or have to wait, or fail.
    pub fn incr_in_place(
        &mut self,
        keys: &[&[u8]],
        deltas: &[i64],
        mut visit: impl FnMut(i64),
    ) -> usize {
        let mut sums = SmallVec::<[i64; 16]>::new();
        let mut add = |index: usize, entry: Entry<'_>, out: &mut Vec<u8>| {
            let Ok(sum) = sum_of(Some(entry), deltas[index]) else { return false };
            sums.push(sum);
            push_integer(out, sum);
            true
        };
        let count = self.update_in_place(&keys[..keys.len().min(deltas.len())], &mut add);
        for (key, sum) in keys[..count].iter().zip(sums) {
            self.happened(Event::string("incrby"), key);
            visit(sum);
        }
        count
    }

    /// INCRBYFLOAT: returns the sum in its stored form.
    ///
    /// # Errors
    /// `WRONG_TYPE`, `NOT_A_FLOAT`, an overflow; the engine's errors.
    pub async fn incr_by_float(&mut self, key: &[u8], delta: Number) -> Result<String> {
        let mut outcome = Err(Refusal::NOT_A_FLOAT);
        let mut change = |current: Option<Entry<'_>>, out: &mut Vec<u8>| {
            outcome = string_of(current).and_then(|before| {
                let before = before.map_or(Some(Number::Fixed(0)), Number::parse);
                decimal::add(before.ok_or(Refusal::NOT_A_FLOAT)?, delta).ok_or(Refusal::NOT_FINITE)
            });
            match &outcome {
                Ok(sum) => out.extend_from_slice(sum.as_bytes()),
                Err(_) => return Update::Keep,
            }
            Update::Put { expire_at: current.and_then(|entry| entry.expire_at) }
        };
        self.intending(&Intent::counting(Counting::Decimal(delta)))
            .update(key, &mut change)
            .await?;
        let sum = outcome?;
        self.happened(Event::string("incrbyfloat"), key);
        Ok(sum)
    }

    /// MSET, or MSETNX with `only_if_absent`: returns whether it wrote. Either all keys change, or
    /// none.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn set_many(
        &mut self,
        pairs: &[(&[u8], &[u8])],
        only_if_absent: bool,
    ) -> Result<bool> {
        if !only_if_absent && pairs.len() <= PUTS_OF_COMMAND_MAX {
            let puts = pairs.iter().map(|&(key, value)| PlainPut { key, value, expire_at: None });
            let puts: SmallVec<[_; 8]> = puts.collect();
            if self.try_put_together(&puts).await? {
                return Ok(true);
            }
        }
        let condition = if only_if_absent { Condition::IfAbsent } else { Condition::Always };
        Box::pin(self.set_many_with(pairs, condition, Expiry::Remove)).await
    }

    /// MSETEX: writes only if the condition holds for each key, and returns whether it did.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn set_many_with(
        &mut self,
        pairs: &[(&[u8], &[u8])],
        condition: Condition,
        expiry: Expiry,
    ) -> Result<bool> {
        let locked = self.key_set(pairs.iter().map(|(key, _)| *key));
        let mut scope = self.begin(locked).await;
        let mut db = self.within(&mut scope);
        let mut db = db.intending(Intent::of_set(expiry));
        if condition != Condition::Always {
            for (done, (key, _)) in pairs.iter().enumerate() {
                if done >= PLAIN_PUTS_MAX {
                    db.store.pause().await;
                }
                if !condition.holds(db.has(key).await?) {
                    return Ok(false);
                }
            }
        }
        // Check all keys first: if this fails inside a transaction, nothing of it may be written.
        if let Some((key, _)) = pairs.iter().find(|(key, _)| db.store.is_too_long(key)) {
            return Err(db.store.too_long(key));
        }
        let mut scratch = Vec::new();
        for (done, (key, value)) in pairs.iter().enumerate() {
            if done >= PLAIN_PUTS_MAX {
                db.store.pause().await;
            }
            let kept =
                if expiry == Expiry::Keep { db.peek_expiry(key).await?.flatten() } else { None };
            let replaced = db.replaced_type(key).await?;
            db.put_stored(key, encode_string(value, &mut scratch), expiry.applied_to(kept)).await?;
            db.notify_replaced(key, replaced, KeyType::STRING);
            // Unlike in SET, Redis sends this event first.
            if matches!(expiry, Expiry::At(_)) {
                db.notify(Event::EXPIRE, key);
            }
            db.happened(Event::SET, key);
        }
        self.commit(scope).await?;
        Ok(true)
    }

    /// APPEND: returns the new length.
    ///
    /// # Errors
    /// `WRONG_TYPE`, `TOO_LONG`; the engine's errors.
    pub async fn append(&mut self, key: &[u8], suffix: &[u8]) -> Result<usize> {
        let limit = self.store().string_bytes_max();
        let append = |string: StringParts<'_>, edit: &mut StringEdit<'_>| {
            // A new key has the encoding that SET would give it.
            edit.marks &= string.exists();
            edit.write(string.len(), suffix);
            Some(string.len() + suffix.len()).filter(|len| *len <= limit).ok_or(Refusal::TOO_LONG)
        };
        let len = write_string_parts(self, key, &[], append).await?;
        self.happened_in_place(Event::string("append"), key);
        Ok(len)
    }

    /// SETRANGE: returns the new length. An empty `bytes` changes nothing.
    ///
    /// # Errors
    /// `WRONG_TYPE`, `TOO_LONG`; the engine's errors.
    pub async fn set_range(&mut self, key: &[u8], offset: usize, bytes: &[u8]) -> Result<usize> {
        let limit = self.store().string_bytes_max();
        let write = |string: StringParts<'_>, edit: &mut StringEdit<'_>| {
            if bytes.is_empty() {
                return Ok(string.len());
            }
            let end = offset.checked_add(bytes.len()).filter(|end| *end <= limit);
            let end = end.ok_or(Refusal::TOO_LONG)?;
            edit.write(offset, bytes);
            Ok(end.max(string.len()))
        };
        let len = write_string_parts(self, key, &[], write).await?;
        if !bytes.is_empty() {
            self.happened_in_place(Event::string("setrange"), key);
        }
        Ok(len)
    }

    /// STRLEN. An absent key has length 0.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn strlen(&mut self, key: &[u8]) -> Result<usize> {
        read_string_parts(self, key, &[], |string| string.len()).await
    }

    /// GETRANGE: passes the bytes from `start` to `end` to `visit`. Both are included, and negative
    /// ones count from the end. An absent key is an empty string.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn get_range(
        &mut self,
        key: &[u8],
        start: i64,
        end: i64,
        mut visit: impl FnMut(&[u8]) + Send,
    ) -> Result<()> {
        let look = |string: StringParts<'_>| visit(string.get(range(string.len(), start, end)));
        read_string_parts(self, key, &[span_between(start, end)], look).await
    }

    /// Like [`set_with`](Self::set_with), but it writes only if a comparison holds too.
    ///
    /// # Errors
    /// `WRONG_TYPE`; a digest of another length; the engine's errors.
    pub async fn set_if(
        &mut self,
        key: &[u8],
        value: &[u8],
        comparison: Comparison<'_>,
        options: &SetOptions,
        visit: impl FnMut(Option<&[u8]>) + Send,
    ) -> Result<bool> {
        self.set_by_update(key, value, Some(comparison), options, visit).await
    }

    /// DELEX and DELIFEQ: removes a string if a comparison holds, and returns whether it did.
    ///
    /// # Errors
    /// `WRONG_TYPE`; a digest of another length; the engine's errors.
    pub async fn delete_if(&mut self, key: &[u8], comparison: Comparison<'_>) -> Result<bool> {
        let mut outcome = Ok(false);
        let mut change = |current: Option<Entry<'_>>, _: &mut Vec<u8>| {
            outcome = string_of(current).and_then(|before| comparison.holds(before));
            if matches!(outcome, Ok(true)) { Update::Delete } else { Update::Keep }
        };
        let decision = self.update_quietly(key, &mut change).await?;
        self.looked_up(key, decision.existed);
        let is_removed = outcome? && decision.existed;
        if is_removed {
            self.happened(Event::generic("del"), key);
        }
        Ok(is_removed)
    }

    /// Changes a string in one atomic step, and returns whether the key was changed. `rewrite` gets
    /// the current string, may write a new one, and returns the decision. It may run more than
    /// once; the last run counts.
    ///
    /// # Errors
    /// `WRONG_TYPE`; those of `rewrite`, and nothing has changed then; the engine's errors.
    pub async fn rewrite_string(
        &mut self,
        key: &[u8],
        mut rewrite: impl FnMut(Option<StringEntry<'_>>, &mut StringWriter<'_>) -> Result<Rewrite>
        + Send,
    ) -> Result<bool> {
        let mut outcome = Ok(Rewrite::Keep);
        let mut change = |current: Option<Entry<'_>>, out: &mut Vec<u8>| {
            let mut writer = StringWriter::new(out);
            outcome = current
                .map(StringEntry::of)
                .transpose()
                .and_then(|current| rewrite(current, &mut writer));
            writer.finish();
            match outcome {
                Ok(Rewrite::Put(expiry)) => {
                    let kept = current.and_then(|entry| entry.expire_at);
                    Update::Put { expire_at: expiry.applied_to(kept) }
                }
                Ok(Rewrite::Delete) => Update::Delete,
                Ok(Rewrite::Keep) | Err(_) => Update::Keep,
            }
        };
        let is_changed = self.update(key, &mut change).await?;
        match outcome? {
            Rewrite::Put(expiry) => self.notify_set(key, expiry),
            Rewrite::Delete if is_changed => self.happened(Event::generic("del"), key),
            Rewrite::Delete | Rewrite::Keep => {}
        }
        Ok(is_changed)
    }

    /// The strings of two keys at one moment, for a comparison. An absent key is an empty string.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn get_pair(&mut self, a: &[u8], b: &[u8]) -> Result<[Vec<u8>; 2]> {
        let mut pair = Pair::default();
        self.look_up_many(&[a, b], &mut pair).await?;
        if pair.is_wrong_type { Err(NOT_STRINGS) } else { Ok(pair.strings) }
    }
}

fn string_of(entry: Option<Entry<'_>>) -> Result<Option<&[u8]>> {
    entry.map(|entry| StringEntry::of(entry).map(|string| string.bytes)).transpose()
}
