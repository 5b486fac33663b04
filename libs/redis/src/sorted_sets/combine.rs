//! Unions, intersections and differences of sorted sets. An input may also be a plain set, whose
//! members have the score 1.

use std::collections::HashMap;

use super::{Scored, layout, put_in_order};
use crate::collection::{ADDED_AT_ONCE, Collection};
use crate::db::Db;
use crate::events::{Event, EventClass};
use crate::refusal::Result;
use crate::set_inputs::{SetInputs, nan_as_zero};
use crate::sets::SetOperation;
use crate::value::Type;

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
    pub(crate) fn apply(self, so_far: f64, score: f64) -> f64 {
        match self {
            Self::Sum => nan_as_zero(so_far + score),
            Self::Min if score < so_far => score,
            Self::Max if score > so_far => score,
            Self::Min | Self::Max => so_far,
        }
    }
}

/// The scores with which members enter a combination, before they are weighted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InputScores {
    /// Those that they have.
    Stored,
    /// 1 for each. Their sum is `AGGREGATE COUNT`.
    One,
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

/// Every method fails with `WRONG_TYPE` for an input of another type, and with the engine's errors.
impl Db<'_> {
    /// ZUNION, ZINTER and ZDIFF: returns the members in ascending order.
    pub async fn sorted_set_combine(
        &mut self,
        combination: &Combination,
        keys: &[&[u8]],
    ) -> Result<Vec<Scored>> {
        self.sorted_set_combine_with(combination, InputScores::Stored, keys).await
    }

    /// Like [`sorted_set_combine`](Self::sorted_set_combine), but it may count the members.
    pub async fn sorted_set_combine_with(
        &mut self,
        combination: &Combination,
        scores: InputScores,
        keys: &[&[u8]],
    ) -> Result<Vec<Scored>> {
        let mut members = combine_atomically(self, combination, scores, keys, usize::MAX).await?;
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
        let members =
            combine_atomically(self, &combination, InputScores::Stored, keys, limit).await?;
        Ok(members.len().min(limit))
    }

    /// ZUNIONSTORE, ZINTERSTORE and ZDIFFSTORE: replaces `destination`, and returns its size.
    pub async fn sorted_set_combine_into(
        &mut self,
        combination: &Combination,
        keys: &[&[u8]],
        destination: &[u8],
    ) -> Result<usize> {
        self.sorted_set_combine_into_with(combination, InputScores::Stored, keys, destination).await
    }

    /// Like [`sorted_set_combine_into`](Self::sorted_set_combine_into), but it may count the members.
    pub async fn sorted_set_combine_into_with(
        &mut self,
        combination: &Combination,
        scores: InputScores,
        keys: &[&[u8]],
        destination: &[u8],
    ) -> Result<usize> {
        let locked = self.key_set(keys.iter().copied().chain([destination]));
        let mut scope = self.begin(locked).await;
        let mut db = self.within(&mut scope);
        let mut inputs =
            SetInputs::open(&mut db, Type::SortedSet, combination, keys).await?.scored_by(scores);
        let event = match combination.operation {
            SetOperation::Union => "zunionstore",
            SetOperation::Intersection => "zinterstore",
            SetOperation::Difference => "zdiffstore",
        };
        let len = if inputs.fits_in_memory() {
            let members = combine(&mut db, combination, &mut inputs, usize::MAX).await?;
            db.store_sorted_set(destination, members, event).await?
        } else {
            let aggregate = combination.aggregate;
            Box::pin(store_in_batches(&mut db, &mut inputs, aggregate, destination, event)).await?
        };
        self.commit(scope).await?;
        Ok(len)
    }
}

async fn combine_atomically(
    db: &mut Db<'_>,
    combination: &Combination,
    scores: InputScores,
    keys: &[&[u8]],
    enough: usize,
) -> Result<Vec<Scored>> {
    let locked = db.key_set(keys.iter().copied());
    let mut scope = db.begin(locked).await;
    let mut inside = db.within(&mut scope);
    let members = match SetInputs::open(&mut inside, Type::SortedSet, combination, keys).await {
        Ok(inputs) => {
            combine(&mut inside, combination, &mut inputs.scored_by(scores), enough).await
        }
        Err(refusal) => Err(refusal),
    };
    // The commit sends the notifications of missed keys.
    db.commit(scope).await?;
    members
}

/// Returns the whole result. It may stop when it has `enough` members.
async fn combine(
    db: &mut Db<'_>,
    combination: &Combination,
    inputs: &mut SetInputs<'_>,
    enough: usize,
) -> Result<Vec<Scored>> {
    loop {
        let members = match combination.operation {
            SetOperation::Union => unite(db, inputs, combination.aggregate).await?,
            _ => inputs.collect(db, enough).await?,
        };
        if !inputs.restart_if_expired(db).await? {
            return Ok(members);
        }
    }
}

async fn unite(
    db: &mut Db<'_>,
    inputs: &SetInputs<'_>,
    aggregate: Aggregate,
) -> Result<Vec<Scored>> {
    let mut scores = HashMap::<Vec<u8>, f64>::new();
    let mut merge = |member: &[u8], score: f64| match scores.get_mut(member) {
        Some(so_far) => *so_far = aggregate.apply(*so_far, score),
        None => _ = scores.insert(member.to_vec(), score),
    };
    inputs.for_each(db, &mut merge).await?;
    Ok(scores.into_iter().collect())
}

/// Replaces `destination` by a result that may be larger than memory, and returns its size.
async fn store_in_batches(
    db: &mut Db<'_>,
    inputs: &mut SetInputs<'_>,
    aggregate: Aggregate,
    destination: &[u8],
    event: &'static str,
) -> Result<usize> {
    loop {
        let mut set = db.replace_collection(destination, Type::SortedSet).await?;
        while let Some(batch) = inputs.next_batch(set.db(), usize::MAX).await? {
            merge_batch(&mut set, batch, aggregate).await?;
        }
        if !inputs.restart_if_expired(set.db()).await? {
            let len = layout::len(&set);
            if len > 0 {
                set.notify(Event::new(EventClass::SORTED_SET, event));
            }
            return set.commit().await.map(|()| len);
        }
    }
}

async fn merge_batch(
    set: &mut Collection<'_>,
    mut batch: Vec<Scored>,
    aggregate: Aggregate,
) -> Result<()> {
    // In this order the batch meets each leaf once.
    put_in_order(&mut batch);
    layout::make_room(set, batch.len(), 0).await?;
    for members in batch.chunks(ADDED_AT_ONCE) {
        for (done, (member, score)) in members.iter().enumerate() {
            let before = layout::score_of(set, member).await?;
            let score = before.map_or(*score, |so_far| aggregate.apply(so_far, *score));
            if before.map(f64::to_bits) != Some(score.to_bits()) {
                layout::put(set, member, before, score).await?;
            }
            set.pace(done).await;
        }
        set.write_ahead().await?;
    }
    Ok(())
}
