//! Idempotent producers: a stream remembers their latest messages, and adds none of those twice.
//!
//! A message expires by the time in the id of its entry. Reads hide it from then on. A producer's
//! write removes its own expired messages, and two producers that have no others.
//!
//! The keys lie in the tree of the pending entries.
//!
//! ```text
//! 0 0 1 name_len producer 0 message     -> id
//! 0 0 2 name_len producer 0 id message  -> nothing
//! 0 0 3 newest_id producer              -> nothing
//! ```

use std::ops::Range;

use ferrokit_protocol::refusal::{Refusal, Result};
use xxhash_rust::xxh3::Xxh3Default;

use super::PENDING;
use super::directory::{Bytes, collect, encode, ranks_of_prefix};
use super::extras::Extras;
use crate::collection::Collection;
use crate::layout::stream_id::StreamId;
use crate::store::Store;
use crate::store::settings::EncodingLimit;

const PREFIX: [u8; 2] = [0, 0];
const BY_NAME: u8 = 1;
const BY_ID: u8 = 2;
const PRODUCERS: [u8; 3] = [0, 0, 3];
const ID_BYTES: usize = 16;
/// A write adds at most one producer, so the expired ones cannot pile up.
const PRODUCERS_REMOVED_MAX: usize = 2;

/// How long a stream remembers messages, and how many.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// From 1 to 86,400.
    pub duration_secs: u64,
    /// Of each producer; from 1 to 10,000.
    pub messages_max: u64,
}

impl Retention {
    /// The default of a new store.
    pub const DEFAULT: Self = Self {
        duration_secs: EncodingLimit::StreamMessageSecs.default_value().cast_unsigned(),
        messages_max: EncodingLimit::StreamMessages.default_value().cast_unsigned(),
    };
    /// The highest values.
    pub const MAX: Self = Self { duration_secs: 86_400, messages_max: 10_000 };

    /// Checks the values.
    ///
    /// # Errors
    /// If one is out of its range.
    pub fn check(self) -> Result<()> {
        if !(1..=Self::MAX.duration_secs).contains(&self.duration_secs) {
            return Err(Refusal::text("ERR IDMP-DURATION must be between 1 and 86400 seconds"));
        }
        if !(1..=Self::MAX.messages_max).contains(&self.messages_max) {
            return Err(Refusal::text("ERR IDMP-MAXSIZE must be between 1 and 10000 entries"));
        }
        Ok(())
    }

    fn of_store(store: &Store) -> Self {
        let limit = |limit, max: u64| store.encoding_limit(limit).cast_unsigned().clamp(1, max);
        Self {
            duration_secs: limit(EncodingLimit::StreamMessageSecs, Self::MAX.duration_secs),
            messages_max: limit(EncodingLimit::StreamMessages, Self::MAX.messages_max),
        }
    }

    pub(super) fn of(stream: &Collection<'_>) -> Self {
        match Extras::of(stream) {
            Extras { duration_secs: 0, .. } => Self::of_store(stream.store()),
            Extras { duration_secs, messages_max, .. } => Self { duration_secs, messages_max },
        }
    }

    pub(super) fn save(self, stream: &mut Collection<'_>) -> Result<()> {
        let Self { duration_secs, messages_max } = self;
        Extras { duration_secs, messages_max, ..Extras::of(stream) }.save(stream)
    }
}

/// Names a message among those of all producers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Message<'a> {
    /// The name of its producer.
    pub producer: &'a [u8],
    /// Its name among the messages of that producer.
    pub name: &'a [u8],
}

impl Message<'_> {
    /// The name that IDMPAUTO gives to a message. It does not depend on the order of the fields, and
    /// is the one that Redis gives, so that imported messages are recognized.
    pub fn name_of(fields: &[(&[u8], &[u8])]) -> [u8; 16] {
        let mut sums = [0_u64; 2];
        let mut parity = 0;
        for (name, value) in fields {
            let mut hasher = Xxh3Default::new();
            hasher.update(name);
            hasher.update(&(name.len() as u64).to_le_bytes());
            hasher.update(value);
            let hash = hasher.digest128();
            sums = [sums[0].wrapping_add(hash as u64), sums[1].wrapping_add((hash >> 64) as u64)];
            parity ^= hash;
        }
        let low = sums[0] ^ ((parity >> 64) as u64).rotate_left(1);
        let high = sums[1] ^ (parity as u64).rotate_left(1);
        (u128::from(high) << 64 | u128::from(low)).to_le_bytes()
    }

    /// Returns the id of this message's entry, if the stream remembers it.
    pub(super) async fn find(self, stream: &mut Collection<'_>) -> Result<Option<StreamId>> {
        let oldest = oldest_live_id(stream);
        Ok(self.stored_id(stream).await?.filter(|id| *id >= oldest))
    }

    /// Records a message that has come now.
    pub(super) async fn add(self, stream: &mut Collection<'_>, id: StreamId) -> Result<()> {
        Retention::of(stream).save(stream)?;
        let extras = Extras::of(stream);
        Extras { messages_added: extras.messages_added.wrapping_add(1), ..extras }.save(stream)?;
        remove_expired_producers(stream).await?;
        self.put(stream, id).await
    }

    async fn put(self, stream: &mut Collection<'_>, id: StreamId) -> Result<()> {
        let newest_before = newest_id(stream, self.producer).await?;
        if let Some(old) = self.stored_id(stream).await? {
            PENDING.remove(stream, &key(BY_ID, self.producer, &[&old.key(), self.name])).await?;
        }
        PENDING.put(stream, &key(BY_NAME, self.producer, &[self.name]), &id.key()).await?;
        PENDING.put(stream, &key(BY_ID, self.producer, &[&id.key(), self.name]), &[]).await?;
        trim(stream, self.producer).await?;
        let producer_key =
            |newest: StreamId| [&PRODUCERS, &newest.key()[..], self.producer].concat();
        if let Some(newest) = newest_before {
            PENDING.remove(stream, &producer_key(newest)).await?;
        }
        if let Some(newest) = newest_id(stream, self.producer).await? {
            PENDING.put(stream, &producer_key(newest), &[]).await?;
        }
        Ok(())
    }

    async fn stored_id(self, stream: &mut Collection<'_>) -> Result<Option<StreamId>> {
        let value = PENDING.get(stream, &key(BY_NAME, self.producer, &[self.name])).await?;
        value.map(StreamId::of_key).map(|id| id.ok_or_else(|| stream.damaged())).transpose()
    }
}

/// What XINFO STREAM tells about idempotent producers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerInfo {
    /// What is remembered.
    pub retention: Retention,
    /// The producers of which a message is remembered.
    pub producers: usize,
    /// The messages that are remembered.
    pub messages: usize,
    /// The messages that were ever added.
    pub added: u64,
    /// The messages that were recognized, and not added again.
    pub duplicates: u64,
}

impl ProducerInfo {
    pub(super) async fn of(stream: &mut Collection<'_>) -> Result<Self> {
        let producers = live_producers(stream).await?;
        let mut messages = 0;
        for (done, producer) in producers.iter().enumerate() {
            messages += live_ranks(stream, producer).await?.len();
            stream.pace(done).await;
        }
        let Extras { messages_added: added, duplicates, .. } = Extras::of(stream);
        let retention = Retention::of(stream);
        Ok(Self { retention, producers: producers.len(), messages, added, duplicates })
    }
}

/// All that a stream knows of its producers, for payloads and files.
pub(crate) struct Idempotence {
    pub(crate) retention: Retention,
    pub(crate) producers: Vec<Producer>,
    pub(crate) added: u64,
    pub(crate) duplicates: u64,
}

pub(crate) struct Producer {
    pub(crate) name: Vec<u8>,
    /// The name of each message, and the id of its entry.
    pub(crate) messages: Vec<(Vec<u8>, StreamId)>,
}

impl Idempotence {
    /// That of a stream that has never had a producer.
    pub(crate) const UNUSED: Self =
        Self { retention: Retention::DEFAULT, producers: Vec::new(), added: 0, duplicates: 0 };

    /// `None` if the stream has never had a producer or a retention of its own.
    pub(crate) async fn export(stream: &mut Collection<'_>) -> Result<Option<Self>> {
        let Extras { duration_secs: 1.., messages_added: added, duplicates, .. } =
            Extras::of(stream)
        else {
            return Ok(None);
        };
        let mut producers = Vec::new();
        for name in live_producers(stream).await? {
            let ranks = live_ranks(stream, &name).await?;
            let mut messages = Vec::with_capacity(ranks.len());
            for rank in ranks {
                messages.push(message_at(stream, &name, rank).await?);
                stream.pace(rank).await;
            }
            producers.push(Producer { name, messages });
        }
        Ok(Some(Self { retention: Retention::of(stream), producers, added, duplicates }))
    }

    pub(crate) async fn import(&self, stream: &mut Collection<'_>) -> Result<()> {
        let is_unused = self.added == 0 && self.producers.is_empty();
        if is_unused && self.retention == Retention::of(stream) {
            return Ok(());
        }
        self.retention.save(stream)?;
        let extras = Extras::of(stream);
        Extras { messages_added: self.added, duplicates: self.duplicates, ..extras }
            .save(stream)?;
        let mut done = 0;
        for producer in &self.producers {
            for (name, id) in &producer.messages {
                Message { producer: &producer.name, name }.put(stream, *id).await?;
                stream.pace(done).await;
                done += 1;
            }
        }
        Ok(())
    }
}

pub(super) fn count_duplicate(stream: &mut Collection<'_>) -> Result<()> {
    let extras = Extras::of(stream);
    Extras { duplicates: extras.duplicates.wrapping_add(1), ..extras }.save(stream)
}

pub(super) async fn forget_all(stream: &mut Collection<'_>) -> Result<()> {
    let ranks = ranks_of_prefix(stream, PENDING, Bytes::from_slice(&PREFIX)).await?;
    PENDING.remove_range(stream, ranks).await
}

fn key(tag: u8, producer: &[u8], rest: &[&[u8]]) -> Bytes {
    let mut key = Bytes::from_slice(&PREFIX);
    key.push(tag);
    key.extend_from_slice(&encode(&[producer.len() as u64], None));
    key.extend_from_slice(producer);
    key.push(0);
    rest.iter().for_each(|part| key.extend_from_slice(part));
    key
}

/// Splits the end of a key into an id and a name.
fn id_and_name(key: &[u8], prefix_len: usize) -> Option<(StreamId, Vec<u8>)> {
    let (id, name) = key.get(prefix_len..)?.split_at_checked(ID_BYTES)?;
    Some((StreamId::of_key(id)?, name.to_vec()))
}

fn oldest_live_id(stream: &Collection<'_>) -> StreamId {
    let duration_millis = Retention::of(stream).duration_secs.saturating_mul(1000);
    StreamId::new(stream.timestamp().0.saturating_sub(duration_millis), 0)
}

async fn message_at(
    stream: &mut Collection<'_>,
    producer: &[u8],
    rank: usize,
) -> Result<(Vec<u8>, StreamId)> {
    let found = id_and_name(PENDING.at(stream, rank).await?.key, key(BY_ID, producer, &[]).len());
    found.map(|(id, name)| (name, id)).ok_or_else(|| stream.damaged())
}

async fn newest_id(stream: &mut Collection<'_>, producer: &[u8]) -> Result<Option<StreamId>> {
    match ranks_of_prefix(stream, PENDING, key(BY_ID, producer, &[])).await?.next_back() {
        Some(last) => Ok(Some(message_at(stream, producer, last).await?.1)),
        None => Ok(None),
    }
}

/// Returns the ranks of a producer's messages that have not expired, by their ids.
async fn live_ranks(stream: &mut Collection<'_>, producer: &[u8]) -> Result<Range<usize>> {
    let oldest = key(BY_ID, producer, &[&oldest_live_id(stream).key()]);
    let (start, _) = PENDING.rank(stream, &oldest).await?;
    Ok(start..ranks_of_prefix(stream, PENDING, key(BY_ID, producer, &[])).await?.end)
}

/// Returns the ranks of the producers that have expired, and of the others.
async fn producer_ranks(stream: &mut Collection<'_>) -> Result<[Range<usize>; 2]> {
    let all = ranks_of_prefix(stream, PENDING, Bytes::from_slice(&PRODUCERS)).await?;
    let oldest = [&PRODUCERS, &oldest_live_id(stream).key()[..]].concat();
    let (first_live, _) = PENDING.rank(stream, &oldest).await?;
    Ok([all.start..first_live, first_live..all.end])
}

async fn producers_at(stream: &mut Collection<'_>, ranks: Range<usize>) -> Result<Vec<Vec<u8>>> {
    collect(stream, PENDING, ranks, |it| Some(id_and_name(it.key, PRODUCERS.len())?.1)).await
}

async fn live_producers(stream: &mut Collection<'_>) -> Result<Vec<Vec<u8>>> {
    if Extras::of(stream).duration_secs == 0 {
        return Ok(Vec::new());
    }
    let [_, live] = producer_ranks(stream).await?;
    producers_at(stream, live).await
}

/// Removes the messages of a producer that have expired, or are too many.
async fn trim(stream: &mut Collection<'_>, producer: &[u8]) -> Result<()> {
    let all = ranks_of_prefix(stream, PENDING, key(BY_ID, producer, &[])).await?;
    let kept_max = Retention::of(stream).messages_max as usize;
    let kept = live_ranks(stream, producer).await?.len().min(kept_max);
    let mut names = Vec::new();
    let removed = all.start..all.end - kept;
    for rank in removed.clone() {
        names.push(message_at(stream, producer, rank).await?.0);
        stream.pace(names.len()).await;
    }
    PENDING.remove_each(stream, removed).await?;
    for (done, name) in names.iter().enumerate() {
        PENDING.remove(stream, &key(BY_NAME, producer, &[name])).await?;
        stream.pace(done).await;
    }
    Ok(())
}

async fn remove_expired_producers(stream: &mut Collection<'_>) -> Result<()> {
    let [expired, _] = producer_ranks(stream).await?;
    let removed = expired.start..expired.end.min(expired.start + PRODUCERS_REMOVED_MAX);
    let producers = producers_at(stream, removed.clone()).await?;
    PENDING.remove_each(stream, removed).await?;
    for producer in producers {
        for tag in [BY_NAME, BY_ID] {
            let ranks = ranks_of_prefix(stream, PENDING, key(tag, &producer, &[])).await?;
            PENDING.remove_range(stream, ranks).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn automatic_names_are_those_in_the_payloads_of_redis() {
        let name = |fields: &[(&[u8], &[u8])]| u128::from_le_bytes(Message::name_of(fields));
        let [first, second]: [(&[u8], &[u8]); 2] = [(b"f", b"v"), (b"g", b"w")];
        assert_eq!(name(&[first]), 0x7900_7355_baff_ed4a_81f0_27e7_9e72_956e);
        assert_eq!(name(&[first, first]), 0x646a_b2f1_03f1_29a2_cb35_2a2d_3b07_799a);
        assert_eq!(name(&[second, first]), 0xcd2b_de50_9523_7b9c_c4e8_dc5a_9309_5d84);
    }
}
