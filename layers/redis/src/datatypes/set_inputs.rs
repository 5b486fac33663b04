//! [`SetInputs`]: the sets and sorted sets of a union, an intersection or a difference, read in
//! batches that fit into memory. The members of a plain set have the score 1.

use ferrokit_primitives::sort;
use ferrokit_protocol::refusal::Result;
use ferrokit_work::Holding;
use foldhash::{HashMap, HashSet, HashSetExt};

use super::sets::SetOperation;
use super::sorted_sets::{Combination, InputScores, Scored, bytes_of_members};
use crate::collection::scored::{self, VisitScored};
use crate::collection::sections::MEMBERS;
use crate::db::Db;
use crate::layout::value::Type;

/// Members that are read from an input at a time.
const READ_AT_ONCE: usize = 512;
/// The memory of the members that are compared with the other inputs of an intersection at a time.
const INTERSECTED_BYTES: usize = 128 << 10;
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
            let mut pass_on = |member: &[u8], score: f64| visit(member, nan_as_zero(score));
            input.scan(db, 0, usize::MAX, &mut pass_on).await?;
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

    /// Counts the members of an intersection, up to `limit`. It holds only one batch of them.
    async fn count(&mut self, db: &mut Db<'_>, limit: usize) -> Result<usize> {
        if let [only] = &self.inputs[..] {
            return Ok(only.len.min(limit));
        }
        loop {
            let mut count = 0;
            while count < limit
                && let Some(batch) = self.next_batch(db, limit - count).await?
            {
                count += batch.len();
            }
            if !self.restart_if_expired(db).await? {
                return Ok(count.min(limit));
            }
        }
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
            let mut of_step = Holding::default();
            let mut members = self.read_step(db, input, enough, &mut of_step).await?;
            if operation == SetOperation::Intersection && self.inputs.len() > 1 {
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

    /// Returns the next members of an input.
    async fn read_step(
        &mut self,
        db: &mut Db<'_>,
        input: Input<'_>,
        enough: usize,
        memory: &mut Holding,
    ) -> Result<Vec<Scored>> {
        let is_intersected = self.combination.operation == SetOperation::Intersection;
        let fitting = INTERSECTED_BYTES / input.bytes.div_ceil(input.len.max(1)).max(1);
        let count = if is_intersected { fitting.min(enough) } else { 0 }.max(READ_AT_ONCE);
        let mut members = Vec::with_capacity(count.min(input.len));
        let mut keep = |member: &[u8], score: f64| {
            members.push((memory.copy(member), nan_as_zero(score)));
        };
        self.cursor = input.scan(db, self.cursor, count, &mut keep).await?;
        Ok(members)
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

    /// Returns those members of the first input that all others have. Each other input is read or
    /// searched, whichever is cheaper.
    async fn intersect(&self, db: &mut Db<'_>, members: Vec<Scored>) -> Result<Vec<Scored>> {
        let _table = Holding::of(members.len() * TABLE_BYTES_PER_MEMBER)?;
        let mean_bytes = mean_bytes_of(&members);
        let mut indexes = HashMap::<&[u8], usize>::default();
        // For each member: the other inputs that have it, and its score so far.
        let mut tallies: Vec<(usize, f64)> = members.iter().map(|it| (0, it.1)).collect();
        let mut left: Vec<usize> = (0..members.len()).collect();
        for (earlier, input) in self.inputs[1..].iter().enumerate() {
            if left.is_empty() {
                break;
            }
            let mut note = |index: usize, score: f64| {
                let (inputs, so_far) = &mut tallies[index];
                if *inputs == earlier {
                    *inputs += 1;
                    *so_far = self.combination.aggregate.apply(*so_far, score);
                }
            };
            if input.is_cheaper_to_read(left.len(), mean_bytes) {
                if indexes.is_empty() {
                    indexes.extend(left.iter().map(|index| (&members[*index].0[..], *index)));
                }
                let mut look_up = |member: &[u8], score: f64| {
                    indexes.get(member).into_iter().for_each(|index| note(*index, score));
                };
                input.scan(db, 0, usize::MAX, &mut look_up).await?;
            } else {
                let sought: Vec<&[u8]> = left.iter().map(|index| &members[*index].0[..]).collect();
                input.search(db, &sought, &mut |place, score| note(left[place], score)).await?;
            }
            left.retain(|index| tallies[*index].0 > earlier);
            db.store.pause().await;
        }
        drop(indexes);
        let others = self.inputs.len() - 1;
        let common = members.into_iter().zip(tallies).filter(|(_, (inputs, _))| *inputs == others);
        Ok(common.map(|((member, _), (_, score))| (member, score)).collect())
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
        let mean_bytes = mean_bytes_of(members);
        for input in self.inputs[1..].iter().filter(|input| input.len > 0) {
            if left.is_empty() {
                break;
            }
            if input.is_cheaper_to_read(left.len(), mean_bytes) {
                input.scan(db, 0, usize::MAX, &mut |member, _| _ = left.remove(member)).await?;
            } else {
                let sought: Vec<&[u8]> = left.iter().copied().collect();
                input.search(db, &sought, &mut |place, _| _ = left.remove(sought[place])).await?;
                // Otherwise the next list would cost as much as this one.
                left.shrink_to(2 * left.len());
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

    /// Whether a read of all its members costs less than so many lookups of members of that length.
    fn is_cheaper_to_read(self, lookups: usize, member_bytes: usize) -> bool {
        self.len <= lookups * READS_PER_LOOKUP
            && self.bytes <= lookups * (BYTES_PER_LOOKUP + member_bytes)
    }

    /// One step of a scan, with weighted scores. As in Redis, 0 times an infinity is NaN.
    async fn scan(
        self,
        db: &mut Db<'_>,
        cursor: u64,
        count: usize,
        visit: &mut VisitScored<'_>,
    ) -> Result<u64> {
        // Opening it for reading would count another hit.
        let mut set = db.write_collection(self.key, self.kind).await?;
        let mut weigh = |member: &[u8], score: f64| visit(member, self.weighted(score));
        match self.kind {
            Type::Set => MEMBERS.scan(&mut set, cursor, count, &mut |it| weigh(it.key, 1.0)).await,
            _ => scored::scan(&mut set, cursor, count, &mut weigh).await,
        }
    }

    /// Visits the place and the weighted score of each sought member that the input has.
    async fn search(
        self,
        db: &mut Db<'_>,
        sought: &[&[u8]],
        visit: &mut (dyn FnMut(usize, f64) + Send),
    ) -> Result<()> {
        let mut set = db.write_collection(self.key, self.kind).await?;
        let table = if self.kind == Type::Set { MEMBERS } else { scored::SCORES };
        for (place, member) in sought.iter().enumerate() {
            table.look_ahead(&set, place, sought.len(), |index| sought[index]);
            let score = match self.kind {
                Type::Set => MEMBERS.contains(&mut set, member).await?.then_some(1.0),
                _ => scored::score_of(&mut set, member).await?,
            };
            score.into_iter().for_each(|score| visit(place, self.weighted(score)));
            set.pace(place).await;
        }
        Ok(())
    }
}

/// SINTERCARD or ZINTERCARD, as `kind` says.
pub(crate) async fn intersection_len(
    db: &mut Db<'_>,
    kind: Type,
    keys: &[&[u8]],
    limit: usize,
) -> Result<usize> {
    let mut scope = db.begin(db.key_set(keys.iter().copied())).await;
    let mut inside = db.within(&mut scope);
    let combination = Combination::from(SetOperation::Intersection);
    let len = match SetInputs::open(&mut inside, kind, &combination, keys).await {
        Ok(mut inputs) => inputs.count(&mut inside, limit).await,
        Err(refusal) => Err(refusal),
    };
    // The commit sends the notifications of missed keys.
    db.commit(scope).await?;
    len
}

fn mean_bytes_of(members: &[Scored]) -> usize {
    members.iter().map(|(member, _)| member.len()).sum::<usize>() / members.len().max(1)
}

pub(crate) fn nan_as_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}
