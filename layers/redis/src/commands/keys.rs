//! Commands on keys of any type: DEL, EXISTS, RENAME, COPY, EXPIRE and others.

use std::time::Duration;

use ferrokit_engine::{Edit, Entry, KeyspaceId, Parts, UnixMillis, Update};
use ferrokit_protocol::refusal::{Refusal, Result};

use crate::collection::Peeked;
use crate::concurrency::key_name::KeyHash;
pub use crate::db::KeyInfo;
use crate::db::ownership::{copy_pages, hand_pages_over};
use crate::db::{Db, ManyVisitor};
use crate::extensions::types;
use crate::layout::kind::Kind;
use crate::layout::type_name::KeyType;
use crate::listeners::events::Event;
pub use crate::write_path::ExpireConditions;
use crate::write_path::transaction::KeySet;
use crate::write_path::{Condition, Expiry};

const DEL: Event = Event::generic("del");

/// Counts the keys that exist.
struct CountingVisitor(usize);

impl ManyVisitor for CountingVisitor {
    fn restart(&mut self) {
        self.0 = 0;
    }

    fn visit(&mut self, _: usize, _: Entry<'_>) {
        self.0 += 1;
    }

    fn needs_values(&self) -> bool {
        false
    }
}

/// An entry to be copied.
struct Copied {
    value: Vec<u8>,
    expire_at: Option<UnixMillis>,
}

impl Copied {
    fn of(entry: Entry<'_>) -> Self {
        Self { value: entry.value.to_vec(), expire_at: entry.expire_at }
    }

    /// The head of a long string counts as a string.
    fn key_type(&self) -> KeyType {
        Kind::split(&self.value).map_or(KeyType::STRING, |(kind, _)| kind.into())
    }
}

impl Db<'_> {
    /// DEL and UNLINK: returns how many keys existed. Several keys are removed atomically.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn delete(&mut self, keys: &[&[u8]]) -> Result<usize> {
        if let [key] = keys {
            return self.delete_one(key).await.map(usize::from);
        }
        let locked = self.key_set(keys.iter().copied());
        let mut scope = self.begin(locked).await;
        let mut db = self.within(&mut scope);
        let mut deleted = 0;
        for key in keys {
            db.store.pause().await;
            deleted += usize::from(db.delete_one(key).await?);
        }
        self.commit(scope).await?;
        Ok(deleted)
    }

    pub(super) async fn delete_one(&mut self, key: &[u8]) -> Result<bool> {
        let existed = self.remove(key).await?;
        if existed {
            self.happened(DEL, key);
        }
        Ok(existed)
    }

    /// EXISTS: returns how many of the keys exist. A key that is given twice counts twice. With
    /// `touches` (TOUCH) this is an access.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn exist(&mut self, keys: &[&[u8]], touches: bool) -> Result<usize> {
        let mut counting = CountingVisitor(0);
        let mut quiet = self.at(self.keyspace);
        quiet.set_touching(touches);
        if let [key] = keys {
            let is_there = quiet.visit_key(key).await?;
            quiet.looked_up(key, is_there);
            return Ok(usize::from(is_there));
        }
        quiet.look_up_many(keys, &mut counting).await?;
        Ok(counting.0.min(keys.len()))
    }

    /// Seconds since the last access of an existing key. It may be an estimate.
    pub fn idle_secs(&self, key: &[u8]) -> u32 {
        let Some(accesses) = self.store.access_table() else { return 0 };
        u32::try_from(accesses.idle_time(KeyHash::of(self.keyspace, key).0).as_secs())
            .unwrap_or(u32::MAX)
    }

    /// The logarithmic access counter of a key, if accesses are counted.
    pub fn frequency(&self, key: &[u8]) -> Option<u8> {
        let store = self.store();
        let options = store.frequency_counting()?;
        Some(store.access_table()?.frequency(KeyHash::of(self.keyspace, key).0, options))
    }

    /// Sets a key's idle time and access counter (RESTORE).
    pub fn set_access(&self, key: &[u8], idle_secs: u32, frequency: Option<u8>) {
        if let Some(accesses) = self.store.access_table() {
            let idle = Duration::from_secs(idle_secs.into());
            accesses.set(KeyHash::of(self.keyspace, key).0, idle, frequency);
        }
    }

    /// EXPIRE and its variants: returns whether the expiry was changed. A time in the past removes
    /// the key.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn expire(
        &mut self,
        key: &[u8],
        at: UnixMillis,
        conditions: ExpireConditions,
    ) -> Result<bool> {
        let now = self.now();
        let mut change = |current: Option<Parts<'_>>, _: &mut Edit| match current
            .filter(|parts| conditions.hold(parts.expire_at, at))
        {
            Some(_) if at <= now => Update::Delete,
            Some(_) => Update::Put { expire_at: Some(at) },
            None => Update::Keep,
        };
        let is_set = self.edit_entry(key, &[], &mut change).await?;
        if is_set && at <= now {
            self.happened(DEL, key);
        } else if is_set {
            self.expiry_has_changed(Event::EXPIRE, key);
        }
        Ok(is_set)
    }

    /// PERSIST: returns whether the key had an expiry.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn persist(&mut self, key: &[u8]) -> Result<bool> {
        let mut change = |current: Option<Parts<'_>>, _: &mut Edit| match current
            .and_then(|parts| parts.expire_at)
        {
            Some(_) => Update::Put { expire_at: None },
            None => Update::Keep,
        };
        let had_expiry = self.edit_entry(key, &[], &mut change).await?;
        if had_expiry {
            self.expiry_has_changed(Event::generic("persist"), key);
        }
        Ok(had_expiry)
    }

    fn expiry_has_changed(&mut self, event: Event, key: &[u8]) {
        let mut db = self.at(self.keyspace);
        db.wakes_waiters = false;
        db.happened(event, key);
    }

    /// The expiry of a key. `None` if the key is absent, `Some(None)` if it has no expiry.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn expire_time(&mut self, key: &[u8]) -> Result<Option<Option<UnixMillis>>> {
        let expiry = self.peek_expiry(key).await?;
        self.looked_up(key, expiry.is_some());
        Ok(expiry)
    }

    /// Copies the value of a key, or the head of a collection.
    async fn copy_out(&mut self, key: &[u8]) -> Result<Option<Copied>> {
        let mut copied = None;
        self.read(key, &mut |entry| copied = Some(Copied::of(entry))).await?;
        Ok(copied)
    }

    /// Copies what a move carries to the new key: no page, not even that of a string.
    async fn copy_entry(&mut self, key: &[u8]) -> Result<Option<Copied>> {
        let mut copied = None;
        if self.peek_entry(key, &mut |entry| copied = Some(Copied::of(entry))).await? {
            self.touch(key);
        }
        Ok(copied)
    }

    /// Returns whether a key exists, as an access, without reading its value.
    async fn visit_key(&mut self, key: &[u8]) -> Result<bool> {
        let is_there = self.has(key).await?;
        if is_there {
            self.touch(key);
        }
        Ok(is_there)
    }

    /// RENAME, or RENAMENX with `only_if_absent`: returns whether the key was renamed.
    ///
    /// # Errors
    /// `NO_SUCH_KEY`; the engine's errors.
    pub async fn rename(&mut self, from: &[u8], to: &[u8], only_if_absent: bool) -> Result<bool> {
        let is_inside = self.is_in_transaction();
        let may_relink = self.overlay.as_deref().is_none_or(|overlay| overlay.has_all_keys);
        let mut locked: Vec<Vec<u8>> = Vec::new();
        loop {
            let keys = [from, to].into_iter().chain(locked.iter().map(Vec::as_slice));
            let keys = self.key_set(keys);
            let mut scope = self.begin(keys).await;
            let mut db = self.within(&mut scope);
            if from == to || only_if_absent && db.has(to).await? {
                let is_there = db.visit_key(from).await?;
                return if is_there { Ok(!only_if_absent) } else { Err(Refusal::NO_SUCH_KEY) };
            }
            let copied = db.copy_entry(from).await?.ok_or(Refusal::NO_SUCH_KEY)?;
            let linked = match Kind::split(&copied.value) {
                Some((Kind::Module(name), _)) => {
                    db.store.types().check_rename(name)?;
                    if may_relink { Box::pin(db.linked_keys(from)).await? } else { Vec::new() }
                }
                _ => Vec::new(),
            };
            if !is_inside && linked != locked {
                // To wait for more keys with these locked could end in a deadlock.
                locked = linked;
                continue;
            }
            let replaced = db.replaced_type(to).await?;
            let is_one_change = db.begin_rename(from, to, &copied.value)?;
            let moved = db.move_entry(from, to, &copied).await;
            if is_one_change {
                db.end_rename(
                    from,
                    to,
                    moved.is_ok().then(|| (copied.key_type(), copied.expire_at)),
                );
            }
            moved?;
            if !linked.is_empty() {
                let relinked = Box::pin(db.relink(&linked, from, to)).await;
                db.all_or_nothing(relinked)?;
            }
            db.happened(Event::generic("rename_from"), from);
            db.happened(Event::generic("rename_to"), to);
            db.notify_replaced(to, replaced, copied.key_type());
            self.commit(scope).await?;
            return Ok(true);
        }
    }

    async fn move_entry(&mut self, from: &[u8], to: &[u8], copied: &Copied) -> Result<()> {
        self.put_as_new(to, &copied.value, copied.expire_at).await?;
        hand_pages_over(self, &copied.value, to);
        let removed = self.remove_value(from).await;
        self.all_or_nothing(removed).map(drop)
    }

    /// COPY: returns whether the key was copied. An existing destination is replaced only if
    /// `replaces` is set.
    ///
    /// # Errors
    /// A type that is not registered; the engine's errors.
    pub async fn copy(
        &mut self,
        from: &[u8],
        to: (KeyspaceId, &[u8]),
        replaces: bool,
    ) -> Result<bool> {
        let (to_keyspace, to) = to;
        let locked = KeySet::of([(self.keyspace, from), (to_keyspace, to)]);
        let mut scope = self.begin(locked).await;
        let mut db = self.within(&mut scope);
        let is_taken = !replaces && db.at(to_keyspace).has(to).await?;
        let copied = if is_taken { None } else { db.copy_out(from).await? };
        let is_there = copied.is_some() || is_taken && db.visit_key(from).await?;
        db.looked_up(from, is_there);
        let Some(copied) = copied else {
            // The commit also sends the notification of a missed key.
            self.commit(scope).await?;
            return Ok(false);
        };
        let _memory = ferrokit_work::Holding::of(copied.value.len())?;
        let module_type = match Kind::split(&copied.value) {
            Some((Kind::Module(name), _)) => Some(db.store.types().named(name)?),
            _ => None,
        };
        let mut destination = db.at(to_keyspace);
        let replaced = destination.replaced_type(to).await?;
        let key_type = copied.key_type();
        let value = copy_pages(&mut destination, copied.value, to).await?;
        destination.put_as_new(to, &value, copied.expire_at).await?;
        if let Some(module_type) = module_type {
            let adjusted = Box::pin(destination.adjust_copy(to, module_type)).await;
            destination.all_or_nothing(adjusted)?;
        }
        destination.happened(Event::generic("copy_to"), to);
        destination.notify_replaced(to, replaced, key_type);
        self.commit(scope).await?;
        Ok(true)
    }

    /// MOVE: returns whether the key was moved. It is not moved if the other database has such a
    /// key.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn move_to(&mut self, key: &[u8], keyspace: KeyspaceId) -> Result<bool> {
        let locked = KeySet::of([(self.keyspace, key), (keyspace, key)]);
        let mut scope = self.begin(locked).await;
        let mut db = self.within(&mut scope);
        if db.at(keyspace).has(key).await? {
            return db.visit_key(key).await.map(|_| false);
        }
        db.store.check_no_feed(db.keyspace, key)?;
        let Some(copied) = db.copy_entry(key).await? else { return Ok(false) };
        let mut destination = db.at(keyspace);
        destination.put_as_new(key, &copied.value, copied.expire_at).await?;
        hand_pages_over(&mut db, &copied.value, key);
        let removed = db.remove_value(key).await;
        db.all_or_nothing(removed)?;
        db.happened(Event::generic("move_from"), key);
        db.at(keyspace).happened(Event::generic("move_to"), key);
        self.commit(scope).await?;
        Ok(true)
    }

    /// Stores a value in its stored form (RESTORE, SORT with STORE), and returns whether it did. An
    /// existing key is replaced only if `replaces` is set.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn put_value(
        &mut self,
        key: &[u8],
        stored: &[u8],
        expire_at: Option<UnixMillis>,
        replaces: bool,
        event: Event,
    ) -> Result<bool> {
        let condition = if replaces { Condition::Always } else { Condition::IfAbsent };
        let expiry = expire_at.map_or(Expiry::Remove, Expiry::At);
        let existed = match self.put_if(key, stored, condition, expiry).await {
            Err(refusal) if replaces && refusal.is_damage() => {
                Box::pin(self.put_stored(key, stored, expire_at)).await? != Some(false)
            }
            existed => existed?,
        };
        if existed && replaces {
            // The key counts as new, because the one before was removed.
            self.notify(Event::NEW, key);
        }
        let is_put = replaces || !existed;
        if is_put {
            self.happened(event, key);
        }
        Ok(is_put)
    }

    /// MEMORY USAGE: the [`size`](crate::types::ValueType::size) of a value whose type is registered, and the
    /// [stored bytes](crate::keys::KeyInfo::value_bytes) of any other. `None` if the key is absent.
    /// Does not count as an access, a hit or a miss.
    ///
    /// # Errors
    /// The engine's errors; those of the type.
    pub async fn value_size(&mut self, key: &[u8]) -> Result<Option<usize>> {
        let Some(info) = self.key_info(key).await? else { return Ok(None) };
        let registry = self.store.types();
        if info.kind.is_none()
            && matches!(self.type_of(key).await?, Some(KeyType::Module(_)))
            && let Some(Peeked::Collection(collection)) = self.peek_any(key).await?
            && let Kind::Module(name) = collection.kind()
            && let Ok(registered) = registry.named(name)
        {
            return types::size(collection, registered).await.map(Some);
        }
        Ok(Some(info.value_bytes))
    }
}
