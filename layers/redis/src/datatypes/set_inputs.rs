//! [`SetInputs`]: the sets and sorted sets of a union, an intersection or a difference, read in
//! batches that fit into memory. The members of a plain set have the score 1.

use std::collections::HashSet;

use ferrokit_primitives::sort;
use ferrokit_protocol::refusal::Result;
use ferrokit_work::Holding;

use super::sets::SetOperation;
use super::sorted_sets::{Combination, InputScores, Scored, bytes_of_members};
use crate::collection::Collection;
use crate::collection::scored::{self, VisitScored};
use crate::collection::sections::MEMBERS;
use crate::db::Db;
use crate::layout::value::Type;

/// Members that are read from an input at a time.
const READ_AT_ONCE: usize = 512;
/// The memory that a member of a batch takes beside its bytes.
const MEMBER_OVERHEAD_BYTES: usize = 64;
/// What a member takes in a hash table, while that has grown and its old buckets still exist.
pub(crate) const TABLE_BYTES_PER_MEMBER: usize = 96;
/// Reading this many members in a row costs about as much as looking one up.
const READS_PER_LOOKUP: usize = 8;
/// So does reading this many bytes, beside those of the member that is looked up.
const BYTES_PER_LOOKUP: usize = 4 << 10;

/// The inputs of one command. Its transaction has locked their keys.
pub(crate) struct SetInputs<'a> {
    combination: &'a Combination,
    inputs: Vec<Input<'a>>,
    /// The memory that the largest possible result takes, and that one batch may take.
    result_bytes: usize,
    batch_bytes: usize,
    /// Where the next batch begins.
    next_input: usize,
    cursor: u64,
    /// That of the last result or batch.
    pub(crate) memory: Holding,
}

#[derive(Clone, Copy)]
struct Input<'a> {
    key: &'a [u8],
    kind: Type,
    len: usize,
    bytes: usize,
    weight: f64,
    scores: InputScores,
}

impl<'a> SetInputs<'a> {
    /// Opens the inputs of a result of the type `kind`. Those of a sorted set may also be sets.
    pub(crate) async fn open(
        db: &mut Db<'_>,
        kind: Type,
        combination: &'a Combination,
        keys: &[&'a [u8]],
    ) -> Result<Self> {
        let mut inputs = Vec::with_capacity(keys.len());
        for (index, &key) in keys.iter().enumerate() {
            let info = db.key_info(key).await?;
            let kind = info.and_then(|it| it.kind).filter(|it| *it == Type::Set).unwrap_or(kind);
            let len = match kind {
                Type::Set => db.set_len(key).await?,
                _ => db.sorted_set_len(key).await?,
            };
            let bytes = info.map_or(0, |it| it.value_bytes) + len * MEMBER_OVERHEAD_BYTES;
            let weight = combination.weights.get(index).copied().unwrap_or(1.0);
            inputs.push(Input { key, kind, len, bytes, weight, scores: InputScores::Stored });
            db.store.pause().await;
        }
        let is_union = combination.operation == SetOperation::Union;
        // Sums are rounded as in Redis only if their terms have the same order.
        if combination.operation == SetOperation::Intersection || is_union && kind != Type::Set {
            sort::by_key(&mut inputs, |input| input.len);
        }
        let sources = inputs.iter().take(if is_union { usize::MAX } else { 1 });
        let result_bytes = sources.map(|input| input.bytes).sum();
        let batch_bytes = db.store.bytes_to_hold(result_bytes);
        let memory = Holding::default();
        Ok(Self {
            combination,
            inputs,
            result_bytes,
            batch_bytes,
            next_input: 0,
            cursor: 0,
            memory,
        })
    }

    pub(crate) fn scored_by(mut self, scores: InputScores) -> Self {
        self.inputs.iter_mut().for_each(|input| input.scores = scores);
        self
    }

    pub(crate) fn fits_in_memory(&self) -> bool {
        self.result_bytes <= self.batch_bytes
    }

    pub(crate) fn is_one_set(&self) -> bool {
        self.inputs.len() == 1
    }

    /// Visits the members of each input in turn, with weighted scores.
    pub(crate) async fn for_each(
        &self,
        db: &mut Db<'_>,
        visit: &mut VisitScored<'_>,
    ) -> Result<()> {
        for input in &self.inputs {
            input.scan(db, 0, usize::MAX, visit).await?;
            db.store.pause().await;
        }
        Ok(())
    }

    /// Returns an intersection or a difference. It may stop when it has `enough` members.
    pub(crate) async fn collect(&mut self, db: &mut Db<'_>, enough: usize) -> Result<Vec<Scored>> {
        self.memory = Holding::default();
        let mut members = Vec::new();
        while members.len() < enough
            && let Some(mut batch) = self.read_batch(db, enough - members.len()).await?
        {
            // Most results are one batch, which then needs no second list.
            if members.is_empty() { members = batch } else { members.append(&mut batch) }
        }
        Ok(members)
    }

    /// Returns more members of the result, each once. A batch of a union comes from one input, so a
    /// later batch may have its members again.
    pub(crate) async fn next_batch(
        &mut self,
        db: &mut Db<'_>,
        enough: usize,
    ) -> Result<Option<Vec<Scored>>> {
        self.memory = Holding::default();
        self.read_batch(db, enough).await
    }

    async fn read_batch(&mut self, db: &mut Db<'_>, enough: usize) -> Result<Option<Vec<Scored>>> {
        let operation = self.combination.operation;
        let has_more = self.next_input == 0 || operation == SetOperation::Union;
        let Some(&input) = self.inputs.get(self.next_input).filter(|_| has_more) else {
            return Ok(None);
        };
        let mut batch = Vec::new();
        let mut bytes = 0;
        loop {
            let mut members = Vec::new();
            let mut of_step = Holding::default();
            let mut keep = |member: &[u8], score: f64| members.push((of_step.copy(member), score));
            self.cursor = input.scan(db, self.cursor, READ_AT_ONCE, &mut keep).await?;
            if operation == SetOperation::Intersection {
                members = self.intersect(db, members).await?;
            }
            bytes += members.iter().map(|it| it.0.len() + MEMBER_OVERHEAD_BYTES).sum::<usize>();
            drop(of_step);
            self.memory.add(bytes_of_members(&members))?;
            batch.append(&mut members);
            db.store.pause().await;
            if self.cursor == 0 || bytes > self.batch_bytes || batch.len() >= enough {
                break;
            }
        }
        self.next_input += usize::from(self.cursor == 0);
        if operation == SetOperation::Difference && self.inputs.len() > 1 {
            let mut are_left = self.subtract(db, &batch).await?.into_iter();
            batch.retain(|_| are_left.next() == Some(true));
        }
        Ok(Some(batch))
    }

    /// Whether an input has expired since it was opened, so that a part of it may be missing in the
    /// result. The batches then begin again.
    pub(crate) async fn restart_if_expired(&mut self, db: &mut Db<'_>) -> Result<bool> {
        let mut has_expired = false;
        for input in &mut self.inputs {
            if input.len > 0 && !db.has(input.key).await? {
                input.len = 0;
                has_expired = true;
            }
        }
        self.next_input = 0;
        self.cursor = 0;
        Ok(has_expired)
    }

    /// Returns those members of the first input that all others have.
    async fn intersect(&self, db: &mut Db<'_>, mut members: Vec<Scored>) -> Result<Vec<Scored>> {
        for input in &self.inputs[1..] {
            if members.is_empty() {
                break;
            }
            let mut other = db.write_collection(input.key, input.kind).await?;
            for (done, (member, score)) in std::mem::take(&mut members).into_iter().enumerate() {
                if let Some(found) = input.score_of(&mut other, &member).await? {
                    members.push((member, self.combination.aggregate.apply(score, found)));
                }
                other.pace(done).await;
            }
        }
        Ok(members)
    }

    /// Tells for members of the first input whether no other has them. Each other input is read or
    /// searched, whichever is cheaper. So it costs no more than its length, and its long members
    /// are not read for the sake of a few short ones.
    async fn subtract(&self, db: &mut Db<'_>, members: &[Scored]) -> Result<Vec<bool>> {
        let _table = Holding::of(members.len() * TABLE_BYTES_PER_MEMBER)?;
        let mut left = HashSet::<&[u8]>::with_capacity(members.len());
        for (member, _) in members {
            left.insert(member);
            db.store.pause().await;
        }
        let bytes: usize = left.iter().map(|member| member.len()).sum();
        let lookup_bytes = BYTES_PER_LOOKUP + bytes / left.len().max(1);
        for input in self.inputs[1..].iter().filter(|input| input.len > 0) {
            if left.is_empty() {
                break;
            }
            if input.len <= left.len() * READS_PER_LOOKUP
                && input.bytes <= left.len() * lookup_bytes
            {
                input.scan(db, 0, usize::MAX, &mut |member, _| _ = left.remove(member)).await?;
            } else {
                let mut other = db.write_collection(input.key, input.kind).await?;
                for (done, member) in std::mem::take(&mut left).into_iter().enumerate() {
                    if input.score_of(&mut other, member).await?.is_none() {
                        left.insert(member);
                    }
                    other.pace(done).await;
                }
            }
            db.store.pause().await;
        }
        let mut are_left = Vec::with_capacity(members.len());
        for (member, _) in members {
            are_left.push(left.contains(&member[..]));
            db.store.pause().await;
        }
        Ok(are_left)
    }
}

impl Input<'_> {
    fn weighted(self, score: f64) -> f64 {
        match self.scores {
            InputScores::Stored => score * self.weight,
            InputScores::One => self.weight,
        }
    }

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
        let mut weigh =
            |member: &[u8], score: f64| visit(member, nan_as_zero(self.weighted(score)));
        match self.kind {
            Type::Set => MEMBERS.scan(&mut set, cursor, count, &mut |it| weigh(it.key, 1.0)).await,
            _ => scored::scan(&mut set, cursor, count, &mut weigh).await,
        }
    }

    /// Returns the weighted score of a member. As in Redis, it is NaN for 0 times an infinity.
    async fn score_of(self, set: &mut Collection<'_>, member: &[u8]) -> Result<Option<f64>> {
        Ok(match self.kind {
            Type::Set => MEMBERS.contains(set, member).await?.then_some(self.weight),
            _ => scored::score_of(set, member).await?.map(|score| self.weighted(score)),
        })
    }
}

pub(crate) fn nan_as_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}
