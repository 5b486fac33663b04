//! The methods of [`Db`] on sorted sets.

use std::collections::HashSet;
use std::ops::ControlFlow;

use ferrokit_protocol::refusal::Result;
use ferrokit_protocol::score::Precision;
use ferrokit_work::Holding;

use super::combine::{Combination, InputScores, combine, combine_atomically, store_in_batches};
use super::ranges::{Interval, Selection, copy_range, ranks_of};
use super::{
    AddConditions, Added, Scored, VisitScanned, bytes_of_members, commit, commit_result,
    put_in_order,
};
use crate::algorithms::sampling::{Draws, Sample};
use crate::collection::End;
use crate::collection::scored::{self, VisitScored};
use crate::datatypes::set_inputs::{SetInputs, intersection_len};
use crate::datatypes::sets::SetOperation;
use crate::db::Db;
use crate::layout::value::Type;
use crate::listeners::events::{Event, EventClass};

/// What a rank takes in a hash table, while that grows.
const BYTES_PER_DRAWN_RANK: usize = 32;
/// Passing over so much of a sorted set takes less time than finding one member by its rank.
const BYTES_PER_DESCENT: usize = 1024;

/// Every method fails with `WRONG_TYPE` for a key of another type, and with the engine's errors.
impl Db<'_> {
    /// ZADD. Fails without a change if it would store NaN.
    pub async fn sorted_set_add(
        &mut self,
        key: &[u8],
        members: &[(&[u8], f64)],
        conditions: AddConditions,
    ) -> Result<Added> {
        let mut set = self.write_collection(key, Type::SortedSet).await?;
        let mut added = Added::default();
        scored::make_room(&mut set, members.len(), 0).await?;
        for (done, &(member, score)) in members.iter().enumerate() {
            let before = scored::score_of(&mut set, member).await?;
            let is_admitted = conditions.admit(before, score);
            if let Some(kept) = before.filter(|it| is_admitted && *it == score) {
                scored::describe_unchanged(&mut set, member, kept);
            } else if is_admitted {
                scored::put(&mut set, member, before, score).await?;
                added.new += usize::from(before.is_none());
                added.changed += 1;
            }
            set.pace(done).await;
        }
        commit(&mut set, "zadd", added.changed).await?;
        Ok(added)
    }

    /// ZINCRBY and ZADD INCR: returns the sum, if it meets the conditions. Fails if it is NaN.
    pub async fn sorted_set_incr_by(
        &mut self,
        key: &[u8],
        member: &[u8],
        delta: f64,
        conditions: AddConditions,
    ) -> Result<Option<f64>> {
        let mut set = self.write_collection(key, Type::SortedSet).await?;
        let before = scored::score_of(&mut set, member).await?;
        let sum = before.map_or(delta, |before| before + delta);
        if !conditions.admit(before, sum) {
            return Ok(None);
        }
        scored::describe_increment(&mut set, before, delta);
        let kept = before.filter(|it| *it == sum);
        match kept {
            Some(kept) => scored::describe_unchanged(&mut set, member, kept),
            None => scored::put(&mut set, member, before, sum).await?,
        }
        commit(&mut set, "zincr", usize::from(kept.is_none())).await?;
        Ok(Some(sum))
    }

    /// ZREM: returns how many of the members existed.
    pub async fn sorted_set_remove(&mut self, key: &[u8], members: &[&[u8]]) -> Result<usize> {
        let mut set = self.write_collection(key, Type::SortedSet).await?;
        let mut removed = 0;
        for (done, member) in members.iter().enumerate() {
            removed += usize::from(scored::remove(&mut set, member).await?);
            set.pace(done).await;
        }
        commit(&mut set, "zrem", removed).await
    }

    /// ZCARD.
    pub async fn sorted_set_len(&mut self, key: &[u8]) -> Result<usize> {
        Ok(self.read_header(key, Type::SortedSet).await?.first_count())
    }

    /// ZSCORE and ZMSCORE: visits the score of each member in turn, all as of one moment. Returns
    /// whether the key exists.
    pub async fn sorted_set_scores(
        &mut self,
        key: &[u8],
        members: &[&[u8]],
        visit: &mut (dyn FnMut(Option<f64>) + Send),
    ) -> Result<bool> {
        let mut set = self.read_collection(key, Type::SortedSet).await?;
        for (done, member) in members.iter().enumerate() {
            scored::SCORES.look_ahead(&set, done, members.len(), |index| members[index]);
            visit(scored::score_of(&mut set, member).await?);
            set.pace(done).await;
        }
        Ok(set.exists())
    }

    /// ZRANK and ZREVRANK: returns the rank of a member, counted from one end, and its score.
    pub async fn sorted_set_rank(
        &mut self,
        key: &[u8],
        member: &[u8],
        from: End,
    ) -> Result<Option<(usize, f64)>> {
        let mut set = self.read_collection(key, Type::SortedSet).await?;
        let Some(score) = scored::score_of(&mut set, member).await? else { return Ok(None) };
        let (before, _) = scored::rank(&mut set, member, score).await?;
        let after = scored::len(&set).saturating_sub(before + 1);
        Ok(Some((if from == End::Front { before } else { after }, score)))
    }

    /// ZPOPMIN and ZPOPMAX: visits and removes up to `count` members, and returns how many.
    pub async fn sorted_set_pop(
        &mut self,
        key: &[u8],
        end: End,
        count: usize,
        visit: &mut VisitScored<'_>,
    ) -> Result<usize> {
        let mut set = self.write_collection(key, Type::SortedSet).await?;
        let ranks = end.ranks(count, scored::len(&set));
        scored::take_ranks(&mut set, ranks.clone(), end, visit).await?;
        commit(&mut set, if end == End::Front { "zpopmin" } else { "zpopmax" }, ranks.len()).await
    }

    /// ZMPOP: pops from the first key that exists. Returns its index and the members.
    pub async fn sorted_set_pop_first(
        &mut self,
        keys: &[&[u8]],
        end: End,
        count: usize,
    ) -> Result<Option<(usize, Vec<Scored>)>> {
        let mut scope = self.begin_if_several(keys).await;
        let mut popped = Vec::new();
        let mut memory = Holding::default();
        for (index, key) in keys.iter().enumerate() {
            let mut keep = |member: &[u8], score: f64| popped.push((memory.copy(member), score));
            if self.within(&mut scope).sorted_set_pop(key, end, count, &mut keep).await? > 0 {
                self.commit(scope).await?;
                return Ok(Some((index, popped)));
            }
            self.store.pause().await;
        }
        Ok(None)
    }

    /// ZSCAN, as [`hash_scan`](Self::hash_scan).
    pub async fn sorted_set_scan(
        &mut self,
        key: &[u8],
        cursor: u64,
        count: usize,
        visit: &mut VisitScanned<'_>,
    ) -> Result<u64> {
        let mut set = self.read_collection(key, Type::SortedSet).await?;
        let precision = if scored::is_large(&set) { Precision::Full } else { Precision::Shortest };
        let mut pass_on = |member: &[u8], score: f64| visit(member, score, precision);
        scored::scan(&mut set, cursor, count, &mut pass_on).await
    }

    /// ZRANDMEMBER, as [`hash_sample`](Self::hash_sample).
    pub async fn sorted_set_sample(
        &mut self,
        key: &[u8],
        count: i64,
        visit: &mut VisitScored<'_, ControlFlow<()>>,
    ) -> Result<()> {
        let mut set = self.read_collection(key, Type::SortedSet).await?;
        let wanted = count.unsigned_abs() as usize;
        let len = scored::len(&set);
        if len == 0 || count > 0 && wanted >= len {
            return scored::visit_while(&mut set, 0..len, End::Back, visit).await.map(drop);
        }
        let mut draws = Draws::new(set.random());
        if count > 1 && wanted > set.stored_bytes() / BYTES_PER_DESCENT {
            let mut sample = Sample::new(draws, wanted, len);
            let mut select = |member: &[u8], score: f64| match sample.takes_next() {
                true => visit(member, score),
                false => ControlFlow::Continue(()),
            };
            return scored::visit_while(&mut set, 0..len, End::Front, &mut select).await.map(drop);
        }
        let mut seen = HashSet::new();
        let _memory = Holding::of(if count > 1 { wanted * BYTES_PER_DRAWN_RANK } else { 0 })?;
        for done in 0..wanted {
            // Floyd's sampling: the bound rises, so its highest rank is free to replace a repeat.
            let highest = if count > 1 { len - wanted + done } else { len - 1 };
            let mut rank = draws.below(highest + 1);
            if count > 1 && !seen.insert(rank) {
                rank = highest;
                seen.insert(rank);
            }
            if !scored::visit_while(&mut set, rank..rank + 1, End::Front, &mut *visit).await? {
                break;
            }
            set.pace(done).await;
        }
        Ok(())
    }

    /// Replaces whatever a key holds by these different members, and returns their number.
    pub(crate) async fn store_sorted_set(
        &mut self,
        key: &[u8],
        mut members: Vec<Scored>,
        event: &'static str,
    ) -> Result<usize> {
        let _memory = Holding::of(bytes_of_members(&members))?;
        put_in_order(&mut members).await?;
        let mut set = self.replace_collection(key, Type::SortedSet).await?;
        scored::build(&mut set, &members).await?;
        if !members.is_empty() {
            set.notify(Event::new(EventClass::SORTED_SET, event));
        }
        set.commit().await?;
        Ok(members.len())
    }

    /// ZRANGE and its older forms: visits members, and returns how many.
    pub async fn sorted_set_range(
        &mut self,
        key: &[u8],
        selection: Selection<'_>,
        visit: &mut VisitScored<'_>,
    ) -> Result<usize> {
        let Selection { interval, from, skipped, count_max } = selection;
        let mut set = self.read_collection(key, Type::SortedSet).await?;
        let ranks = ranks_of(&mut set, interval, from).await?;
        let ranks = scored::window(ranks, from, skipped, count_max);
        scored::visit_ranks(&mut set, ranks.clone(), from, visit).await?;
        Ok(ranks.len())
    }

    /// ZRANGESTORE: replaces `destination`, and returns its size.
    pub async fn sorted_set_range_into(
        &mut self,
        key: &[u8],
        selection: Selection<'_>,
        destination: &[u8],
    ) -> Result<usize> {
        let mut scope = self.begin(self.key_set([key, destination])).await;
        let mut db = self.within(&mut scope);
        let len = loop {
            let mut set = db.replace_collection(destination, Type::SortedSet).await?;
            if copy_range(&mut set, key, selection).await? {
                break commit_result(&mut set, "zrangestore").await?;
            }
        };
        self.commit(scope).await?;
        Ok(len)
    }

    /// ZCOUNT and ZLEXCOUNT.
    pub async fn sorted_set_count(&mut self, key: &[u8], interval: Interval<'_>) -> Result<usize> {
        let mut set = self.read_collection(key, Type::SortedSet).await?;
        Ok(ranks_of(&mut set, interval, End::Front).await?.len())
    }

    /// ZREMRANGEBYRANK, ZREMRANGEBYSCORE and ZREMRANGEBYLEX: returns how many members are removed.
    pub async fn sorted_set_remove_range(
        &mut self,
        key: &[u8],
        interval: Interval<'_>,
    ) -> Result<usize> {
        let mut set = self.write_collection(key, Type::SortedSet).await?;
        let ranks = ranks_of(&mut set, interval, End::Front).await?;
        scored::remove_ranks(&mut set, ranks.clone()).await?;
        let event = match interval {
            Interval::Ranks(..) => "zremrangebyrank",
            Interval::Scores(..) => "zremrangebyscore",
            Interval::Members(..) => "zremrangebylex",
        };
        commit(&mut set, event, ranks.len()).await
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
        let mut members = combine_atomically(self, combination, scores, keys).await?;
        let _memory = Holding::of(bytes_of_members(&members))?;
        put_in_order(&mut members).await?;
        Ok(members)
    }

    /// ZINTERCARD: counts up to `limit`. A limit of 0 only checks the types of the keys.
    pub async fn sorted_set_intersection_len(
        &mut self,
        keys: &[&[u8]],
        limit: usize,
    ) -> Result<usize> {
        intersection_len(self, Type::SortedSet, keys, limit).await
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
            let members = combine(&mut db, combination, &mut inputs).await?;
            // From here on, the members have a reservation of their own.
            drop(inputs);
            db.store_sorted_set(destination, members, event).await?
        } else {
            let aggregate = combination.aggregate;
            Box::pin(store_in_batches(&mut db, &mut inputs, aggregate, destination, event)).await?
        };
        self.commit(scope).await?;
        Ok(len)
    }
}
