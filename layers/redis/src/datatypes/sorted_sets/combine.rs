//! Unions, intersections and differences of sorted sets. An input may also be a plain set, whose
//! members have the score 1.

use ferrokit_protocol::refusal::Result;
use ferrokit_work::Holding;
use foldhash::HashMap;

use super::{Scored, commit_result, put_in_order};
use crate::collection::{ADDED_AT_ONCE, Collection, scored};
use crate::datatypes::set_inputs::{SetInputs, TABLE_BYTES_PER_MEMBER, nan_as_zero};
use crate::datatypes::sets::SetOperation;
use crate::db::Db;
use crate::layout::value::Type;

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

pub(super) async fn combine_atomically(
    db: &mut Db<'_>,
    combination: &Combination,
    scores: InputScores,
    keys: &[&[u8]],
) -> Result<Vec<Scored>> {
    let locked = db.key_set(keys.iter().copied());
    let mut scope = db.begin(locked).await;
    let mut inside = db.within(&mut scope);
    let members = match SetInputs::open(&mut inside, Type::SortedSet, combination, keys).await {
        Ok(inputs) => combine(&mut inside, combination, &mut inputs.scored_by(scores)).await,
        Err(refusal) => Err(refusal),
    };
    // The commit sends the notifications of missed keys.
    db.commit(scope).await?;
    members
}

/// Returns the whole result.
pub(super) async fn combine(
    db: &mut Db<'_>,
    combination: &Combination,
    inputs: &mut SetInputs<'_>,
) -> Result<Vec<Scored>> {
    loop {
        let members = match combination.operation {
            SetOperation::Union => unite(db, inputs, combination.aggregate).await?,
            _ => inputs.collect(db, usize::MAX).await?,
        };
        if !inputs.restart_if_expired(db).await? {
            return Ok(members);
        }
    }
}

async fn unite(
    db: &mut Db<'_>,
    inputs: &mut SetInputs<'_>,
    aggregate: Aggregate,
) -> Result<Vec<Scored>> {
    let mut memory = Holding::default();
    let mut scores = HashMap::<Vec<u8>, f64>::default();
    let mut merge = |member: &[u8], score: f64| match scores.get_mut(member) {
        Some(so_far) => *so_far = aggregate.apply(*so_far, score),
        None => {
            memory.note(TABLE_BYTES_PER_MEMBER);
            scores.insert(memory.copy(member), score);
        }
    };
    inputs.for_each(db, &mut merge).await?;
    inputs.memory = memory;
    Ok(scores.into_iter().collect())
}

/// Replaces `destination` by a result that may be larger than memory, and returns its size.
pub(super) async fn store_in_batches(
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
            return commit_result(&mut set, event).await;
        }
    }
}

async fn merge_batch(
    set: &mut Collection<'_>,
    mut batch: Vec<Scored>,
    aggregate: Aggregate,
) -> Result<()> {
    // In this order the batch meets each leaf once.
    put_in_order(&mut batch).await?;
    scored::make_room(set, batch.len(), 0).await?;
    for members in batch.chunks(ADDED_AT_ONCE) {
        for (done, (member, score)) in members.iter().enumerate() {
            let before = scored::score_of(set, member).await?;
            let score = before.map_or(*score, |so_far| aggregate.apply(so_far, *score));
            if before.map(f64::to_bits) != Some(score.to_bits()) {
                scored::put(set, member, before, score).await?;
            }
            set.pace(done).await;
        }
        set.write_ahead().await?;
    }
    Ok(())
}
