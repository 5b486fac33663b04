//! Commands on sets: SADD, SPOP, SINTER and others. A set is a `Table` without values.

use std::collections::HashSet;
use std::ops::ControlFlow;

use crate::collection::{Collection, Element, Encoding, Table};
use crate::db::{Db, VisitBytes};
use crate::encoding_limits::EncodingLimit;
use crate::events::{Event, EventClass};
use crate::integer::parse_integer;
use crate::refusal::Result;
use crate::value::Type;

pub(crate) const MEMBERS: Table = Table(0);
/// Members of the smallest set that an intersection looks up in the others at a time.
const INTERSECTED_AT_ONCE: usize = 512;

/// How several sets are combined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetOperation {
    /// The members of any set.
    Union,
    /// The members of all sets.
    Intersection,
    /// The members that only the first set has.
    Difference,
}

/// Every method fails with `WRONG_TYPE` for a key of another type, and with the engine's errors.
impl Db<'_> {
    /// SADD: returns how many of the members are new.
    pub async fn set_add(&mut self, key: &[u8], members: &[&[u8]]) -> Result<usize> {
        let mut set = self.write_collection(key, Type::Set).await?;
        let added = add_all(&mut set, members).await?;
        commit(&mut set, "sadd", added).await
    }

    /// SREM: returns how many of the members existed.
    pub async fn set_remove(&mut self, key: &[u8], members: &[&[u8]]) -> Result<usize> {
        let mut set = self.write_collection(key, Type::Set).await?;
        let removed = MEMBERS.remove_all(&mut set, members).await?;
        commit(&mut set, "srem", removed).await
    }

    /// SISMEMBER and SMISMEMBER: tells for each candidate in turn whether it is a member.
    pub async fn set_contains(
        &mut self,
        key: &[u8],
        candidates: &[&[u8]],
        visit: &mut (dyn FnMut(bool) + Send),
    ) -> Result<()> {
        let mut set = self.read_collection(key, Type::Set).await?;
        for (done, candidate) in candidates.iter().enumerate() {
            visit(MEMBERS.contains(&mut set, candidate).await?);
            set.pace(done).await;
        }
        Ok(())
    }

    /// SCARD.
    pub async fn set_len(&mut self, key: &[u8]) -> Result<usize> {
        Ok(MEMBERS.len(&self.read_collection(key, Type::Set).await?))
    }

    /// SSCAN and SMEMBERS, as [`hash_scan`](Self::hash_scan).
    pub async fn set_scan(
        &mut self,
        key: &[u8],
        cursor: u64,
        count: usize,
        visit: &mut VisitBytes<'_>,
    ) -> Result<u64> {
        let mut set = self.read_collection(key, Type::Set).await?;
        MEMBERS.scan(&mut set, cursor, count, &mut |member| visit(member.key)).await
    }

    /// SRANDMEMBER, as [`hash_sample`](Self::hash_sample).
    pub async fn set_sample(
        &mut self,
        key: &[u8],
        count: i64,
        visit: &mut VisitBytes<'_, ControlFlow<()>>,
    ) -> Result<()> {
        let mut set = self.read_collection(key, Type::Set).await?;
        MEMBERS.sample(&mut set, count, &mut |member| visit(member.key)).await
    }

    /// SPOP: visits and removes up to `count` random members, and returns how many.
    pub async fn set_pop(
        &mut self,
        key: &[u8],
        count: usize,
        visit: &mut VisitBytes<'_>,
    ) -> Result<usize> {
        let mut set = self.write_collection(key, Type::Set).await?;
        let count = count.min(MEMBERS.len(&set));
        for done in 0..count {
            let member = MEMBERS.random(&mut set).await?.key.to_vec();
            visit(&member);
            MEMBERS.remove(&mut set, &member).await?;
            set.pace(done).await;
        }
        commit(&mut set, "spop", count).await
    }

    /// SMOVE: returns whether `from` had the member.
    pub async fn set_move(&mut self, from: &[u8], to: &[u8], member: &[u8]) -> Result<bool> {
        let mut scope = self.begin(self.key_set([from, to])).await;
        let mut db = self.within(&mut scope);
        let is_member = {
            let mut source = db.write_collection(from, Type::Set).await?;
            if !source.exists() {
                return Ok(false);
            }
            MEMBERS.contains(&mut source, member).await?
        };
        // Nothing may be removed if the destination cannot take it.
        db.write_collection(to, Type::Set).await?;
        if db.store.is_too_long(to) {
            return Err(db.store.too_long(to));
        }
        if is_member && from != to {
            db.set_remove(from, &[member]).await?;
            let added = db.set_add(to, &[member]).await;
            db.all_or_nothing(added)?;
        }
        self.commit(scope).await?;
        Ok(is_member)
    }

    /// SUNION, SINTER, SINTERCARD and SDIFF: returns up to `limit` members.
    pub async fn set_combine(
        &mut self,
        operation: SetOperation,
        keys: &[&[u8]],
        limit: usize,
    ) -> Result<Vec<Vec<u8>>> {
        let mut scope = self.begin(self.key_set(keys.iter().copied())).await;
        let members = self.within(&mut scope).combine_sets(operation, keys, limit).await;
        // The commit sends the notifications of missed keys.
        self.commit(scope).await?;
        members
    }

    /// SUNIONSTORE, SINTERSTORE and SDIFFSTORE: replaces `destination`, and returns its size.
    pub async fn set_combine_into(
        &mut self,
        operation: SetOperation,
        keys: &[&[u8]],
        destination: &[u8],
    ) -> Result<usize> {
        let mut scope = self.begin(self.key_set(keys.iter().copied().chain([destination]))).await;
        let mut db = self.within(&mut scope);
        let members = db.combine_sets(operation, keys, usize::MAX).await?;
        let members: Vec<&[u8]> = members.iter().map(Vec::as_slice).collect();
        let event = match operation {
            SetOperation::Union => "sunionstore",
            SetOperation::Intersection => "sinterstore",
            SetOperation::Difference => "sdiffstore",
        };
        let mut set = db.replace_collection(destination, Type::Set).await?;
        add_all(&mut set, &members).await?;
        commit(&mut set, event, members.len()).await?;
        drop(set);
        self.commit(scope).await?;
        Ok(members.len())
    }

    /// Runs inside a transaction over the keys.
    async fn combine_sets(
        &mut self,
        operation: SetOperation,
        keys: &[&[u8]],
        limit: usize,
    ) -> Result<Vec<Vec<u8>>> {
        let mut sets = Vec::with_capacity(keys.len());
        for key in keys {
            sets.push((self.set_len(key).await?, *key));
        }
        if operation == SetOperation::Intersection {
            sets.sort_by_key(|(len, _)| *len);
        }
        let keys: Vec<&[u8]> = sets.iter().map(|(_, key)| *key).collect();
        loop {
            let mut members = match operation {
                SetOperation::Union => self.unite(&keys).await?,
                _ => {
                    self.filter_first(&keys, operation == SetOperation::Intersection, limit).await?
                }
            };
            if !self.has_any_expired(&mut sets).await? {
                members.truncate(limit);
                return Ok(members);
            }
        }
    }

    /// Whether one of these collections has expired since its length was read, so that a part of it
    /// may be missing in a result. Its length becomes 0.
    pub(crate) async fn has_any_expired(
        &mut self,
        collections: &mut [(usize, &[u8])],
    ) -> Result<bool> {
        let mut has_expired = false;
        for (len, key) in collections {
            if *len > 0 && !self.has(key).await? {
                (*len, has_expired) = (0, true);
            }
        }
        Ok(has_expired)
    }

    async fn unite(&mut self, keys: &[&[u8]]) -> Result<Vec<Vec<u8>>> {
        let (mut members, mut seen) = (Vec::new(), HashSet::new());
        let mut keep = |member: Element<'_>| {
            if keys.len() == 1 || seen.insert(member.key.to_vec()) {
                members.push(member.key.to_vec());
            }
        };
        for key in keys {
            MEMBERS.for_each(&mut self.write_collection(key, Type::Set).await?, &mut keep).await?;
        }
        // Programs have come to rely on the order of a small set of integers.
        if !self.store.exceeds(EncodingLimit::IntsetEntries, members.len())
            && members.iter().all(|member| parse_integer(member).is_some())
        {
            members.sort_by_key(|member| parse_integer(member));
        }
        Ok(members)
    }

    /// Returns the members of the first set that are in all others, or in none of them.
    async fn filter_first(
        &mut self,
        keys: &[&[u8]],
        is_in_others: bool,
        limit: usize,
    ) -> Result<Vec<Vec<u8>>> {
        let Some((first, others)) = keys.split_first() else { return Ok(Vec::new()) };
        let (mut members, mut cursor) = (Vec::new(), 0);
        loop {
            let mut candidates = Vec::new();
            let mut keep = |member: Element<'_>| candidates.push(member.key.to_vec());
            let mut set = self.write_collection(first, Type::Set).await?;
            cursor = MEMBERS.scan(&mut set, cursor, INTERSECTED_AT_ONCE, &mut keep).await?;
            drop(set);
            for key in others {
                let mut other = self.write_collection(key, Type::Set).await?;
                for (done, candidate) in std::mem::take(&mut candidates).into_iter().enumerate() {
                    if MEMBERS.contains(&mut other, &candidate).await? == is_in_others {
                        candidates.push(candidate);
                    }
                    other.pace(done).await;
                }
            }
            members.append(&mut candidates);
            if cursor == 0 || members.len() >= limit {
                return Ok(members);
            }
            self.store.pause().await;
        }
    }
}

/// Adds members, and returns how many are new. The encoding changes as in Redis.
pub(crate) async fn add_all(set: &mut Collection<'_>, members: &[&[u8]]) -> Result<usize> {
    let (store, before) = (set.store(), MEMBERS.len(set));
    let are_too_many = |encoding, count| match encoding {
        Encoding::Intset => store.exceeds(EncodingLimit::IntsetEntries, count),
        _ => store.exceeds(EncodingLimit::SetEntries, count),
    };
    if before == 0
        && members.first().is_some_and(|first| parse_integer(first).is_some())
        && !are_too_many(Encoding::Intset, members.len())
    {
        set.set_encoding(Encoding::Intset);
    }
    if are_too_many(set.encoding(), members.len()) {
        set.set_encoding(Encoding::Large);
    }
    for (done, member) in members.iter().enumerate() {
        set.pace(done).await;
        if set.encoding() != Encoding::Large {
            if MEMBERS.contains(set, member).await? {
                continue;
            }
            let number = parse_integer(member).filter(|_| set.encoding() == Encoding::Intset);
            let small = if number.is_some() { Encoding::Intset } else { Encoding::Listpack };
            let is_large = are_too_many(small, MEMBERS.len(set) + 1)
                || number.is_none() && store.exceeds(EncodingLimit::SetValue, member.len());
            set.set_encoding(if is_large { Encoding::Large } else { small });
            if set.encoding() == Encoding::Intset {
                MEMBERS.insert_sorted(set, member, |other| parse_integer(other) > number);
                continue;
            }
        }
        MEMBERS.put(set, member, &[]).await?;
    }
    Ok(MEMBERS.len(set) - before)
}

/// Commits, with an event if any member is `affected`. Returns that number.
async fn commit(set: &mut Collection<'_>, event: &'static str, affected: usize) -> Result<usize> {
    if affected > 0 {
        set.notify(Event::new(EventClass::SET, event));
    }
    set.commit().await.map(|()| affected)
}
