//! Unions, intersections and differences of sorted sets. An input may also be a plain set, whose
//! members have the score 1.

use std::collections::HashMap;

use super::{Scored, VisitScored, layout, put_in_order};
use crate::collection::Collection;
use crate::db::Db;
use crate::refusal::Result;
use crate::sets::{MEMBERS, SetOperation};
use crate::value::Type;

/// Members of the first input that are looked up in the others at a time.
const FILTERED_AT_ONCE: usize = 512;

/// How the scores that a member has in several inputs become one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Aggregate {
    /// Their sum. Opposite infinities give 0.
    #[default]
    Sum,
    /// The lowest.
    Min,
    /// The highest.
    Max,
}

impl Aggregate {
    fn apply(self, so_far: f64, score: f64) -> f64 {
        match self {
            Self::Sum => nan_as_zero(so_far + score),
            Self::Min if score < so_far => score,
            Self::Max if score > so_far => score,
            Self::Min | Self::Max => so_far,
        }
    }
}

/// How sorted sets are combined.
#[derive(Debug, Clone, PartialEq)]
pub struct Combination {
    /// Which members the result has.
    pub operation: SetOperation,
    /// The factor for the scores of each key. Keys beyond the last weight have 1.
    pub weights: Vec<f64>,
    /// How weighted scores become one.
    pub aggregate: Aggregate,
}

impl From<SetOperation> for Combination {
    fn from(operation: SetOperation) -> Self {
        Self { operation, weights: Vec::new(), aggregate: Aggregate::Sum }
    }
}

/// A set or a sorted set whose key the transaction has locked.
#[derive(Clone, Copy)]
struct Input<'a> {
    key: &'a [u8],
    kind: Type,
    len: usize,
    weight: f64,
}

/// Every method fails with `WRONG_TYPE` for an input of another type, and with the engine's errors.
impl Db<'_> {
    /// ZUNION, ZINTER and ZDIFF: returns the members in ascending order.
    pub async fn sorted_set_combine(
        &mut self,
        combination: &Combination,
        keys: &[&[u8]],
    ) -> Result<Vec<Scored>> {
        let mut members = combine_atomically(self, combination, keys, usize::MAX).await?;
        put_in_order(&mut members);
        Ok(members)
    }

    /// ZINTERCARD: counts up to `limit`. A limit of 0 only checks the types of the keys.
    pub async fn sorted_set_intersection_len(
        &mut self,
        keys: &[&[u8]],
        limit: usize,
    ) -> Result<usize> {
        let combination = Combination::from(SetOperation::Intersection);
        Ok(combine_atomically(self, &combination, keys, limit).await?.len().min(limit))
    }

    /// ZUNIONSTORE, ZINTERSTORE and ZDIFFSTORE: replaces `destination`, and returns its size.
    pub async fn sorted_set_combine_into(
        &mut self,
        combination: &Combination,
        keys: &[&[u8]],
        destination: &[u8],
    ) -> Result<usize> {
        let locked = self.key_set(keys.iter().copied().chain([destination]));
        let mut scope = self.begin(locked).await;
        let mut db = self.within(&mut scope);
        let members = combine(&mut db, combination, keys, usize::MAX).await?;
        let event = match combination.operation {
            SetOperation::Union => "zunionstore",
            SetOperation::Intersection => "zinterstore",
            SetOperation::Difference => "zdiffstore",
        };
        let len = db.store_sorted_set(destination, members, event).await?;
        self.commit(scope).await?;
        Ok(len)
    }
}

async fn combine_atomically(
    db: &mut Db<'_>,
    combination: &Combination,
    keys: &[&[u8]],
    enough: usize,
) -> Result<Vec<Scored>> {
    let locked = db.key_set(keys.iter().copied());
    let mut scope = db.begin(locked).await;
    let members = combine(&mut db.within(&mut scope), combination, keys, enough).await;
    // The commit sends the notifications of missed keys.
    db.commit(scope).await?;
    members
}

/// Runs inside a transaction over the keys. It may stop when it has `enough` members.
async fn combine(
    db: &mut Db<'_>,
    combination: &Combination,
    keys: &[&[u8]],
    enough: usize,
) -> Result<Vec<Scored>> {
    let mut inputs = Vec::with_capacity(keys.len());
    for (index, &key) in keys.iter().enumerate() {
        let (kind, len) = match db.key_info(key).await?.and_then(|info| info.kind) {
            Some(Type::Set) => (Type::Set, db.set_len(key).await?),
            _ => (Type::SortedSet, db.sorted_set_len(key).await?),
        };
        let weight = combination.weights.get(index).copied().unwrap_or(1.0);
        inputs.push(Input { key, kind, len, weight });
        db.store.pause().await;
    }
    // Also for a union: sums are rounded as in Redis only if their terms have the same order.
    if combination.operation != SetOperation::Difference {
        inputs.sort_by_key(|input| input.len);
    }
    let mut lens: Vec<_> = inputs.iter().map(|input| (input.len, input.key)).collect();
    loop {
        let members = match combination.operation {
            SetOperation::Union => unite(db, &inputs, combination.aggregate).await?,
            _ => filter_first(db, &inputs, combination, enough).await?,
        };
        if !db.has_any_expired(&mut lens).await? {
            return Ok(members);
        }
    }
}

async fn unite(db: &mut Db<'_>, inputs: &[Input<'_>], aggregate: Aggregate) -> Result<Vec<Scored>> {
    let mut scores = HashMap::<Vec<u8>, f64>::new();
    let mut merge = |member: &[u8], score: f64| match scores.get_mut(member) {
        Some(so_far) => *so_far = aggregate.apply(*so_far, score),
        None => _ = scores.insert(member.to_vec(), score),
    };
    for input in inputs {
        input.scan(db, 0, usize::MAX, &mut merge).await?;
        db.store.pause().await;
    }
    Ok(scores.into_iter().collect())
}

/// Returns the members of the first input that are in all others, or in none of them.
async fn filter_first(
    db: &mut Db<'_>,
    inputs: &[Input<'_>],
    combination: &Combination,
    enough: usize,
) -> Result<Vec<Scored>> {
    let Some((first, others)) = inputs.split_first() else { return Ok(Vec::new()) };
    let is_in_others = combination.operation == SetOperation::Intersection;
    let (mut members, mut cursor) = (Vec::new(), 0);
    while members.len() < enough {
        let mut candidates = Vec::new();
        let mut keep = |member: &[u8], score: f64| candidates.push((member.to_vec(), score));
        cursor = first.scan(db, cursor, FILTERED_AT_ONCE, &mut keep).await?;
        for input in others {
            let mut other = db.write_collection(input.key, input.kind).await?;
            for (done, (member, score)) in std::mem::take(&mut candidates).into_iter().enumerate() {
                let found = input.score_of(&mut other, &member).await?;
                if found.is_some() == is_in_others {
                    let score = found.map_or(score, |it| combination.aggregate.apply(score, it));
                    candidates.push((member, score));
                }
                other.pace(done).await;
            }
        }
        members.append(&mut candidates);
        if cursor == 0 {
            break;
        }
        db.store.pause().await;
    }
    Ok(members)
}

impl Input<'_> {
    /// One step of a scan, with weighted scores.
    async fn scan(
        self,
        db: &mut Db<'_>,
        cursor: u64,
        count: usize,
        visit: &mut VisitScored<'_>,
    ) -> Result<u64> {
        // Opening it for reading would count another hit.
        let mut set = db.write_collection(self.key, self.kind).await?;
        let mut weigh = |member: &[u8], score: f64| visit(member, nan_as_zero(score * self.weight));
        match self.kind {
            Type::Set => MEMBERS.scan(&mut set, cursor, count, &mut |it| weigh(it.key, 1.0)).await,
            _ => layout::scan(&mut set, cursor, count, &mut weigh).await,
        }
    }

    /// Returns the weighted score of a member. As in Redis, it is NaN for 0 times an infinity.
    async fn score_of(self, set: &mut Collection<'_>, member: &[u8]) -> Result<Option<f64>> {
        Ok(match self.kind {
            Type::Set => MEMBERS.contains(set, member).await?.then_some(self.weight),
            _ => layout::score_of(set, member).await?.map(|score| score * self.weight),
        })
    }
}

fn nan_as_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}
