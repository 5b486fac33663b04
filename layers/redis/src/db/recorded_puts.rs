//! [Plain puts](super::PlainPut) of keys whose changes are recorded.
//!
//! They are the most common writes, so they do without an overlay. They claim their keys, because
//! the record needs the order of each key's writes.

use ferrokit_engine::{WriteBatch, Written};
use ferrokit_protocol::refusal::{Refusal, Result};
use smallvec::SmallVec;

use super::plain_puts::keep_batch;
use super::{Db, PLAIN_PUTS_MAX, PlainPut};
use crate::concurrency::Boxed;
use crate::concurrency::claims::Claimed;
use crate::concurrency::key_name::KeyName;
use crate::layout::changes::{Item, Op, Subject};
use crate::layout::type_name::KeyType;
use crate::layout::value::encode_string;
use crate::listeners::readers::Readers;
use crate::write_path::{Record, Write};

/// The bytes of a change beside its key and its string.
const CHANGE_BYTES: usize = 32;

impl Db<'_> {
    /// Like [`try_put_together`](Self::try_put_together), for puts that are plain.
    pub(super) fn try_put_recorded<'a>(&'a mut self, puts: &'a [PlainPut<'_>]) -> Boxed<'a, bool> {
        Box::pin(async move {
            let Self { store, keyspace, .. } = *self;
            let claimed = match puts {
                [put] => Claimed::One(KeyName::new(keyspace, put.key)),
                _ => self.prefetch_names(puts),
            };
            let Some(claim) = store.stripes().try_claim(claimed).await else { return Ok(false) };
            let readers = store.readers();
            let Some(changes) = self.describe_puts(&readers, puts).await? else { return Ok(false) };
            let mut record = Record::new(store, readers, changes);
            record.seal(None).await?;
            let names = claim.keys().iter().map(|it| (it.hash, keyspace, &*it.key));
            let under_way = store.stripes().write_claimed(names);
            let written = self.write_puts(puts, &mut record).await.map_err(Refusal::from);
            record.end(&written);
            drop(under_way);
            self.tally.join(written?.ticket);
            claim.keys().iter().for_each(|name| store.note_access(name.hash));
            for put in puts {
                put.expire_at.into_iter().for_each(|at| store.note_expiry(keyspace, put.key, at));
            }
            drop(claim);
            puts.iter().for_each(|put| self.modified(put.key));
            Ok(true)
        })
    }

    /// Loads the locks of the keys into the processor's cache.
    fn prefetch_names(&self, puts: &[PlainPut<'_>]) -> Claimed {
        let keys: SmallVec<[_; PLAIN_PUTS_MAX]> = puts.iter().map(|put| put.key).collect();
        let hashes = self.store.prefetch_accesses(self.keyspace, &keys);
        self.store.stripes().prefetch(&hashes);
        // Names are long, so they are made in their order.
        let mut order: SmallVec<[_; PLAIN_PUTS_MAX]> = hashes.iter().copied().zip(keys).collect();
        order.sort_unstable_by_key(|(hash, _)| *hash);
        let name_of = |(hash, key)| KeyName::with_hash(hash, self.keyspace, key);
        Claimed::of(order.into_iter().map(name_of).collect())
    }

    pub(super) async fn write_puts(
        &mut self,
        puts: &[PlainPut<'_>],
        record: &mut Record<'_>,
    ) -> ferrokit_engine::Result<Written> {
        let store = self.store;
        let options = record.options(&self.write_options());
        if let [put] = puts
            && !record.is_stored()
        {
            // An engine takes a single put faster than a batch.
            record.add_to(&mut WriteBatch::new());
            let mut scratch = Vec::new();
            let stored = encode_string(put.value, &mut scratch);
            let write = Write::put(self.keyspace, put.key, stored, put.expire_at);
            return store.commit(write, &options).await;
        }
        let mut batch = self.batch_of_puts(puts);
        record.add_to(&mut batch);
        let written = store.commit(Write::Batch(&batch), &options).await;
        keep_batch(batch);
        written
    }

    /// Returns `None` if a put needs an overlay after all.
    async fn describe_puts(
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
}
