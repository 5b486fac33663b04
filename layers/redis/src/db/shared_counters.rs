//! Increments of shared strings. They are common, so they do without an overlay where they can.

use ferrokit_engine::{Entry, UnixMillis, Update};
use ferrokit_protocol::refusal::{Refusal, Result};
use smallvec::SmallVec;

use super::intent::Intent;
use super::write::Decision;
use super::{Db, PlainPut};
use crate::concurrency::Boxed;
use crate::concurrency::claims::Claimed;
use crate::concurrency::key_name::{KeyHash, KeyName};
use crate::layout::changes::{Op, Subject};
use crate::layout::type_name::KeyType;
use crate::layout::value::Value;
use crate::listeners::events::Event;
use crate::write_path::{Change, Record};

/// About the bytes of an increment's change beside its key.
const CHANGE_BYTES: usize = 96;

/// A counter before and after an increment.
#[derive(Default)]
struct Step {
    old: Option<SmallVec<[u8; 24]>>,
    old_expire_at: Option<UnixMillis>,
    new: Vec<u8>,
    expire_at: Option<UnixMillis>,
}

impl Db<'_> {
    /// Like [`update`](Self::update), for a shared key and an intent that counts.
    pub(crate) fn count_shared<'a>(
        &'a mut self,
        key: &'a [u8],
        intent: Intent,
        change: &'a mut Change<'_>,
    ) -> Boxed<'a, bool> {
        Box::pin(async move {
            let mut db = self.intending(&intent);
            let decision = match db.try_count_directly(key, change).await? {
                Some(decision) => decision,
                None => Box::pin(db.update_quietly(key, change)).await?,
            };
            if decision.is_new() {
                db.notify(Event::NEW, key);
            }
            Ok(decision.changes())
        })
    }

    /// Reads a string before its increment in an overlay. The time stands still from here on: if the
    /// key expired before the write, the amount would be wrong.
    pub(super) async fn hold_counter(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        if let Some(overlay) = self.overlay.as_deref_mut().filter(|it| it.frozen_at.is_none()) {
            overlay.freeze_time(self.store.now());
        }
        self.copy_string(key).await
    }

    pub(super) fn copy_string<'a>(&'a mut self, key: &'a [u8]) -> Boxed<'a, Option<Vec<u8>>> {
        Box::pin(async move {
            let mut string = None;
            let mut copy =
                |it: Entry<'_>| string = Value::decode(it.value).as_string().map(Vec::from);
            self.peek(key, &mut copy).await?;
            Ok(string)
        })
    }

    /// Returns `None` if it has written nothing, and leaves the case to an overlay.
    async fn try_count_directly(
        &mut self,
        key: &[u8],
        change: &mut Change<'_>,
    ) -> Result<Option<Decision>> {
        let Self { store, keyspace, .. } = *self;
        if self.overlay.is_some() || store.is_too_long(key) {
            return Ok(None);
        }
        let hash = KeyHash::of(keyspace, key);
        let name = KeyName::with_hash(hash, keyspace, key);
        let _claim = store.stripes().claim(Claimed::One(name)).await;
        let readers = store.readers();
        let coverage = self.coverage(key);
        if !coverage.is_shared
            || coverage.wants_old_values
            || readers.failure.is_some()
            || store.has_participant_for(keyspace, key)
        {
            return Ok(None);
        }
        let Some(step) = self.read_step(key, change).await? else { return Ok(None) };
        let expire_at = step.expire_at;
        let mut record = Record::new(store, readers, self.describe_step(key, &step)?);
        record.seal(None).await?;
        let under_way = store.stripes().write_claimed([(hash, keyspace, key)]);
        let puts = [PlainPut { key, value: &step.new, expire_at }];
        let written = self.write_puts(&puts, &mut record).await.map_err(Refusal::from);
        record.end(&written);
        drop(under_way);
        self.tally.join(written?.ticket);
        expire_at.into_iter().for_each(|at| store.note_expiry(keyspace, key, at));
        let decision = Decision { existed: step.old.is_some(), update: Update::Put { expire_at } };
        self.note_decision(hash, decision);
        Ok(Some(decision))
    }

    /// Returns `None` unless the command stores a number.
    async fn read_step(&mut self, key: &[u8], change: &mut Change<'_>) -> Result<Option<Step>> {
        let mut step = Step::default();
        let mut update = Update::Keep;
        let mut decide = |entry: Entry<'_>| {
            let Some(old) = Value::decode(entry.value).as_string() else { return };
            step.old = Some(SmallVec::from_slice(old));
            step.old_expire_at = entry.expire_at;
            update = change(Some(entry), &mut step.new);
        };
        if !self.peek_entry(key, &mut decide).await? {
            update = change(None, &mut step.new);
        }
        let Update::Put { expire_at } = update else { return Ok(None) };
        Ok(Some(Step { expire_at, ..step }))
    }

    fn describe_step(&self, key: &[u8], step: &Step) -> Result<Vec<u8>> {
        let op = if step.old.is_some() { Op::Update } else { Op::Create };
        let mut subject = Subject::new(op, self.keyspace, key);
        subject.key_type = Some(KeyType::STRING);
        subject.expire_at = step.expire_at;
        subject.had_expiry = step.old_expire_at.is_some();
        subject.hints.was_absent = step.old.is_none();
        subject.hints.sets_lifetime = self.intent.chooses(step.old_expire_at, step.expire_at);
        let mut changes = Vec::with_capacity(CHANGE_BYTES + key.len());
        let counting = self.intent.counting.ok_or(Refusal::NOT_LOOKED_AT)?;
        counting.push(&mut changes, subject, step.old.as_deref(), &step.new)?;
        Ok(changes)
    }
}
