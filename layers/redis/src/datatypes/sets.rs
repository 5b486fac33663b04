//! Commands on sets: SADD, SPOP, SINTER and others. A set is a `Table` without values.

use std::ops::ControlFlow;

use ferrokit_protocol::integer::parse_integer;
use ferrokit_protocol::refusal::Result;
use ferrokit_work::Holding;
use foldhash::HashSet;

use super::set_inputs::{SetInputs, TABLE_BYTES_PER_MEMBER, intersection_len};
use super::sorted_sets::Combination;
use crate::collection::sections::MEMBERS;
use crate::collection::{ADDED_AT_ONCE, Collection};
use crate::concurrency::Boxed;
use crate::db::{Db, VisitBytes};
use crate::layout::changes::Item;
use crate::layout::header::Encoding;
use crate::layout::value::Type;
use crate::listeners::events::{Event, EventClass};
use crate::store::settings::EncodingLimit;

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
        let mut removed = 0;
        for (done, member) in members.iter().enumerate() {
            removed += usize::from(remove(&mut set, member).await?);
            set.pace(done).await;
        }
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
            MEMBERS.look_ahead(&set, done, candidates.len(), |index| candidates[index]);
            visit(MEMBERS.contains(&mut set, candidate).await?);
            set.pace(done).await;
        }
        Ok(())
    }

    /// SCARD.
    pub async fn set_len(&mut self, key: &[u8]) -> Result<usize> {
        Ok(MEMBERS.len(&*self.read_collection(key, Type::Set).await?))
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
            remove(&mut set, &member).await?;
            set.bound_memory().await?;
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

    /// SUNION, SINTER and SDIFF: returns up to `limit` members.
    pub async fn set_combine(
        &mut self,
        operation: SetOperation,
        keys: &[&[u8]],
        limit: usize,
    ) -> Result<Vec<Vec<u8>>> {
        let mut scope = self.begin(self.key_set(keys.iter().copied())).await;
        let mut db = self.within(&mut scope);
        let combination = Combination::from(operation);
        let members = match SetInputs::open(&mut db, Type::Set, &combination, keys).await {
            Ok(mut inputs) => combine(&mut db, operation, &mut inputs, limit).await,
            Err(refusal) => Err(refusal),
        };
        // The commit sends the notifications of missed keys.
        self.commit(scope).await?;
        members
    }

    /// SINTERCARD: counts up to `limit`. A limit of 0 only checks the types of the keys.
    pub async fn set_intersection_len(&mut self, keys: &[&[u8]], limit: usize) -> Result<usize> {
        intersection_len(self, Type::Set, keys, limit).await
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
        let combination = Combination::from(operation);
        let mut inputs = SetInputs::open(&mut db, Type::Set, &combination, keys).await?;
        let event = match operation {
            SetOperation::Union => "sunionstore",
            SetOperation::Intersection => "sinterstore",
            SetOperation::Difference => "sdiffstore",
        };
        let len = loop {
            let mut set = db.replace_collection(destination, Type::Set).await?;
            if inputs.fits_in_memory() {
                let members = combine(set.db(), operation, &mut inputs, usize::MAX).await?;
                build(&mut set, &members).await?;
            } else {
                add_in_batches(&mut set, &mut inputs).await?;
                if inputs.restart_if_expired(set.db()).await? {
                    continue;
                }
            }
            let len = MEMBERS.len(&set);
            break commit(&mut set, event, len).await?;
        };
        self.commit(scope).await?;
        Ok(len)
    }
}

/// Returns up to `limit` members of the result.
async fn combine(
    db: &mut Db<'_>,
    operation: SetOperation,
    inputs: &mut SetInputs<'_>,
    limit: usize,
) -> Result<Vec<Vec<u8>>> {
    loop {
        let mut members = match operation {
            SetOperation::Union => unite(db, inputs).await?,
            _ => inputs.collect(db, limit).await?.into_iter().map(|(member, _)| member).collect(),
        };
        if !inputs.restart_if_expired(db).await? {
            members.truncate(limit);
            return Ok(members);
        }
    }
}

async fn unite(db: &mut Db<'_>, inputs: &mut SetInputs<'_>) -> Result<Vec<Vec<u8>>> {
    let mut memory = Holding::default();
    let mut members = Vec::new();
    let mut seen = HashSet::default();
    let mut keep = |member: &[u8], _: f64| {
        if inputs.is_one_set() {
            members.push(memory.copy(member));
        } else if seen.insert(member.to_vec()) {
            memory.note(member.len() + TABLE_BYTES_PER_MEMBER);
            members.push(memory.copy(member));
        }
    };
    inputs.for_each(db, &mut keep).await?;
    inputs.memory = memory;
    // Programs have come to rely on the order of a small set of integers.
    if !db.store.exceeds(EncodingLimit::IntsetEntries, members.len())
        && members.iter().all(|member| parse_integer(member).is_some())
    {
        members.sort_by_key(|member| parse_integer(member));
    }
    Ok(members)
}

/// Fills a new set with members that all differ.
async fn build(set: &mut Collection<'_>, members: &[Vec<u8>]) -> Result<()> {
    let limits = [EncodingLimit::IntsetEntries, EncodingLimit::SetEntries];
    if !limits.into_iter().all(|limit| set.store().exceeds(limit, members.len())) {
        let members: Vec<&[u8]> = members.iter().map(Vec::as_slice).collect();
        return add_all(set, &members).await.map(drop);
    }
    set.set_encoding(Encoding::Large);
    MEMBERS.build(set, members.len(), |index| (&members[index][..], [])).await
}

/// Fills a new set with a result that may be larger than memory.
fn add_in_batches<'a>(set: &'a mut Collection<'_>, inputs: &'a mut SetInputs<'_>) -> Boxed<'a, ()> {
    Box::pin(async move {
        while let Some(batch) = inputs.next_batch(set.db(), usize::MAX).await? {
            let mut members: Vec<&[u8]> = batch.iter().map(|(member, _)| &member[..]).collect();
            // A table that is much smaller than the batch would get it all in its first buckets.
            if MEMBERS.len(set) >= members.len() / 2 {
                members.sort_by_cached_key(|member| MEMBERS.scan_position(set, member));
            }
            for members in members.chunks(ADDED_AT_ONCE) {
                add_all(set, members).await?;
                set.write_ahead().await?;
            }
        }
        Ok(())
    })
}

/// Adds members, and returns how many are new. The encoding changes as in Redis.
pub(crate) async fn add_all(set: &mut Collection<'_>, members: &[&[u8]]) -> Result<usize> {
    let store = set.store();
    let before = MEMBERS.len(set);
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
                set.describe_unchanged("sadd", member, &[]);
                continue;
            }
            let number = parse_integer(member).filter(|_| set.encoding() == Encoding::Intset);
            let small = if number.is_some() { Encoding::Intset } else { Encoding::Listpack };
            let is_large = are_too_many(small, MEMBERS.len(set) + 1)
                || number.is_none() && store.exceeds(EncodingLimit::SetValue, member.len());
            set.set_encoding(if is_large { Encoding::Large } else { small });
            if set.encoding() == Encoding::Intset {
                MEMBERS.insert_sorted(set, member, |other| is_greater_integer(other, member));
                set.describe("sadd", &[], &[Item::Added(member)]);
                continue;
            }
        }
        if MEMBERS.put(set, member, &[]).await? {
            set.describe("sadd", &[], &[Item::Added(member)]);
        } else {
            set.describe_unchanged("sadd", member, &[]);
        }
    }
    // A member that was there may have changed the encoding.
    set.describe_nothing();
    Ok(MEMBERS.len(set) - before)
}

/// Compares two texts that [`parse_integer`] accepts, without parsing them.
#[inline]
fn is_greater_integer(a: &[u8], b: &[u8]) -> bool {
    let is_above = |a: &[u8], b: &[u8]| a.len() > b.len() || a.len() == b.len() && a.iter().gt(b);
    match (a, b) {
        ([b'-', ..], [b'-', ..]) => is_above(b, a),
        ([b'-', ..], _) => false,
        (_, [b'-', ..]) => true,
        _ => is_above(a, b),
    }
}

/// Removes a member, and returns whether it existed.
#[inline]
async fn remove(set: &mut Collection<'_>, member: &[u8]) -> Result<bool> {
    let existed = MEMBERS.remove(set, member).await?;
    if existed {
        set.describe("srem", &[], &[Item::Removed(member)]);
    }
    Ok(existed)
}

/// Commits, with an event if any member is `affected`. Returns that number.
async fn commit(set: &mut Collection<'_>, event: &'static str, affected: usize) -> Result<usize> {
    if affected > 0 {
        set.notify(Event::new(EventClass::SET, event));
    }
    set.commit().await.map(|()| affected)
}

#[cfg(test)]
mod tests {
    #[test]
    fn integers_compare_as_their_numbers() {
        let numbers = [i64::MIN, -100, -99, -21, -12, -1, 0, 1, 9, 10, 12, 21, 100, i64::MAX];
        for (a, b) in numbers.iter().flat_map(|a| numbers.iter().map(move |b| (a, b))) {
            let [text_a, text_b] = [a, b].map(|it| it.to_string().into_bytes());
            assert_eq!(super::is_greater_integer(&text_a, &text_b), a > b, "{a} and {b}");
        }
    }
}
