//! Commands on sorted sets: ZADD, ZRANGE, ZPOPMIN, ZUNION and others.
//!
//! Members are ordered by score, and by their bytes if scores are equal. [`End::Front`] has the
//! lowest score.

mod combine;
pub(crate) mod layout;
pub(crate) mod loading;
mod ranges;

use std::collections::HashSet;
use std::ops::ControlFlow;

pub use self::combine::{Aggregate, Combination, InputScores};
pub(crate) use self::layout::{add_all, for_each, len};
pub use self::ranges::{Interval, MemberBound, Selection};
use crate::collection::{Collection, End};
use crate::db::Db;
use crate::events::{Event, EventClass};
use crate::refusal::{Refusal, Result};
use crate::score::Precision;
use crate::value::Type;

const NOT_A_NUMBER: Refusal = Refusal::text("ERR resulting score is not a number (NaN)");

/// A member with its score.
pub type Scored = (Vec<u8>, f64);
/// Receives members with their scores.
pub type VisitScored<'a, T = ()> = dyn FnMut(&[u8], f64) -> T + Send + 'a;
/// Receives members with their scores, and the precision in which ZSCAN prints those.
pub type VisitScanned<'a> = dyn FnMut(&[u8], f64, Precision) + Send + 'a;

/// The conditions of ZADD. A member is written if it meets all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AddConditions {
    /// NX: the member is new.
    pub if_absent: bool,
    /// XX: the member exists.
    pub if_present: bool,
    /// GT: the member is new, or its score rises.
    pub if_greater: bool,
    /// LT: the member is new, or its score falls.
    pub if_less: bool,
}

impl AddConditions {
    fn admit(self, before: Option<f64>, score: f64) -> bool {
        let Some(before) = before else { return !self.if_present };
        !(self.if_absent || self.if_greater && score <= before || self.if_less && score >= before)
    }
}

/// What ZADD has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Added {
    /// Members that are new.
    pub new: usize,
    /// Members that are new or have another score.
    pub changed: usize,
}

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
        layout::make_room(&mut set, members.len(), 0).await?;
        for (done, &(member, score)) in members.iter().enumerate() {
            let before = layout::score_of(&mut set, member).await?;
            if conditions.admit(before, score) && before != Some(score) {
                layout::put(&mut set, member, before, score).await?;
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
        let before = layout::score_of(&mut set, member).await?;
        let sum = before.map_or(delta, |before| before + delta);
        if !conditions.admit(before, sum) {
            return Ok(None);
        }
        if before != Some(sum) {
            layout::put(&mut set, member, before, sum).await?;
            commit(&mut set, "zincr", 1).await?;
        }
        Ok(Some(sum))
    }

    /// ZREM: returns how many of the members existed.
    pub async fn sorted_set_remove(&mut self, key: &[u8], members: &[&[u8]]) -> Result<usize> {
        let mut set = self.write_collection(key, Type::SortedSet).await?;
        let mut removed = 0;
        for (done, member) in members.iter().enumerate() {
            removed += usize::from(layout::remove(&mut set, member).await?);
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
            visit(layout::score_of(&mut set, member).await?);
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
        let Some(score) = layout::score_of(&mut set, member).await? else { return Ok(None) };
        let (before, _) = layout::rank(&mut set, member, score).await?;
        let after = layout::len(&set).saturating_sub(before + 1);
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
        let ranks = end.ranks(count, layout::len(&set));
        layout::take_ranks(&mut set, ranks.clone(), end, visit).await?;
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
        for (index, key) in keys.iter().enumerate() {
            let mut keep = |member: &[u8], score: f64| popped.push((member.to_vec(), score));
            if self.within(&mut scope).sorted_set_pop(key, end, count, &mut keep).await? > 0 {
                self.commit(scope).await?;
                return Ok(Some((index, popped)));
            }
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
        let precision = if layout::is_large(&set) { Precision::Full } else { Precision::Shortest };
        let mut pass_on = |member: &[u8], score: f64| visit(member, score, precision);
        layout::scan(&mut set, cursor, count, &mut pass_on).await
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
        let len = layout::len(&set);
        if len == 0 || count > 0 && wanted >= len {
            return layout::visit_while(&mut set, 0..len, End::Back, visit).await.map(drop);
        }
        let mut seen = HashSet::new();
        for done in 0..wanted {
            // Floyd's sampling: the bound rises, so its highest rank is free to replace a repeat.
            let highest = if count > 1 { len - wanted + done } else { len - 1 };
            let mut rank = set.random_below(highest + 1);
            if count > 1 && !seen.insert(rank) {
                rank = highest;
                seen.insert(rank);
            }
            if !layout::visit_while(&mut set, rank..rank + 1, End::Front, visit).await? {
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
        // Insertion in ascending order fills each leaf.
        put_in_order(&mut members);
        let members: Vec<(&[u8], f64)> =
            members.iter().map(|(member, score)| (member.as_slice(), *score)).collect();
        let mut set = self.replace_collection(key, Type::SortedSet).await?;
        if add_all(&mut set, &members).await? > 0 {
            set.notify(Event::new(EventClass::SORTED_SET, event));
        }
        set.commit().await?;
        Ok(members.len())
    }
}

fn put_in_order(members: &mut [Scored]) {
    members
        .sort_unstable_by(|a, b| (layout::ordered(a.1), &a.0).cmp(&(layout::ordered(b.1), &b.0)));
}

/// Commits with an event, if any member is `affected`. Returns that number.
async fn commit(set: &mut Collection<'_>, event: &'static str, affected: usize) -> Result<usize> {
    if affected > 0 {
        set.notify(Event::new(EventClass::SORTED_SET, event));
        set.commit().await?;
    }
    Ok(affected)
}
