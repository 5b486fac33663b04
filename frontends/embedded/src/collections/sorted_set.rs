//! [`SortedSet`]: the handle of a sorted set.

use std::time::Duration;

use bytes::Bytes;
use ferrokit_redis::{End, Refusal};

use super::target::{Target, on};
use super::wait::AT_ONCE;
use super::{AddConditions, Added, Combination, slices};
use crate::Result;
use crate::take::Kind;

/// Different members in the order of their scores, and of their bytes if scores are equal.
/// [`End::Front`] and rank 0 have the lowest score. A write that would store NaN is `Refused`. The
/// [module](super) describes other errors, waiting and cancellation.
#[derive(Debug, Clone)]
pub struct SortedSet<'a>(pub(super) Target<'a>);

impl SortedSet<'_> {
    /// The number of members.
    pub async fn len(&self) -> Result<usize> {
        on!(self.0, |db, key| db.sorted_set_len(key))
    }

    /// Whether the sorted set is empty or absent.
    pub async fn is_empty(&self) -> Result<bool> {
        Ok(self.len().await? == 0)
    }

    /// Sets the score of a member, and returns whether the member is new.
    pub async fn add(&self, member: impl AsRef<[u8]> + Send, score: f64) -> Result<bool> {
        Ok(self.add_many([(member, score)]).await? > 0)
    }

    /// Sets the scores of several members, and returns how many members are new.
    pub async fn add_many(
        &self,
        members: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, f64)> + Send,
    ) -> Result<usize> {
        Ok(self.add_with(members, AddConditions::default()).await?.new)
    }

    /// Sets the scores of those members that meet the conditions.
    pub async fn add_with(
        &self,
        members: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, f64)> + Send,
        conditions: AddConditions,
    ) -> Result<Added> {
        let members = Vec::from_iter(members);
        let members: Vec<_> = members.iter().map(|(name, score)| (name.as_ref(), *score)).collect();
        on!(self.0, |db, key| db.sorted_set_add(key, &members, conditions))
    }

    /// Adds to the score of a member, which counts as 0 if it is absent, and returns the sum.
    pub async fn incr_by(&self, member: impl AsRef<[u8]> + Send, delta: f64) -> Result<f64> {
        let member = member.as_ref();
        let always = AddConditions::default();
        let sum = on!(self.0, |db, key| db.sorted_set_incr_by(key, member, delta, always))?;
        Ok(sum.ok_or(Refusal::NOT_FINITE)?)
    }

    /// Removes a member, and returns whether it existed.
    pub async fn remove(&self, member: impl AsRef<[u8]> + Send) -> Result<bool> {
        Ok(self.remove_many([member]).await? > 0)
    }

    /// Removes several members, and returns how many existed.
    pub async fn remove_many(
        &self,
        members: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<usize> {
        let members = Vec::from_iter(members);
        on!(self.0, |db, key| db.sorted_set_remove(key, &slices(&members)))
    }

    /// The score of a member.
    pub async fn score(&self, member: impl AsRef<[u8]> + Send) -> Result<Option<f64>> {
        Ok(self.scores([member]).await?.pop().flatten())
    }

    /// The scores of several members.
    pub async fn scores(
        &self,
        members: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<Vec<Option<f64>>> {
        let members = Vec::from_iter(members);
        let mut scores = Vec::new();
        let mut keep = |score| scores.push(score);
        on!(self.0, |db, key| db.sorted_set_scores(key, &slices(&members), &mut keep))?;
        Ok(scores)
    }

    /// How many members come before this one.
    pub async fn rank(&self, member: impl AsRef<[u8]> + Send) -> Result<Option<usize>> {
        let found = on!(self.0, |db, key| db.sorted_set_rank(key, member.as_ref(), End::Front))?;
        Ok(found.map(|(rank, _)| rank))
    }

    /// How many members come after this one.
    pub async fn rev_rank(&self, member: impl AsRef<[u8]> + Send) -> Result<Option<usize>> {
        let found = on!(self.0, |db, key| db.sorted_set_rank(key, member.as_ref(), End::Back))?;
        Ok(found.map(|(rank, _)| rank))
    }

    /// Removes and returns the member with the lowest score.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the member stays in the set.
    pub async fn pop_min(&self) -> Result<Option<(Bytes, f64)>> {
        Ok(self.pop_many(End::Front, 1).await?.pop())
    }

    /// Removes and returns the member with the highest score.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the member stays in the set.
    pub async fn pop_max(&self) -> Result<Option<(Bytes, f64)>> {
        Ok(self.pop_many(End::Back, 1).await?.pop())
    }

    /// Removes and returns up to `count` members, from an end inwards.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the members stay in the set.
    pub async fn pop_many(&self, end: End, count: usize) -> Result<Vec<(Bytes, f64)>> {
        self.pop(end, count, AT_ONCE).await
    }

    /// Like [`pop_min`](Self::pop_min), but [waits](super#waiting) for a member.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the member stays in the set.
    pub async fn wait_pop_min(&self, timeout: Option<Duration>) -> Result<Option<(Bytes, f64)>> {
        Ok(self.pop(End::Front, 1, timeout).await?.pop())
    }

    /// Like [`pop_max`](Self::pop_max), but [waits](super#waiting) for a member.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the member stays in the set.
    pub async fn wait_pop_max(&self, timeout: Option<Duration>) -> Result<Option<(Bytes, f64)>> {
        Ok(self.pop(End::Back, 1, timeout).await?.pop())
    }

    /// The union, intersection or difference of this sorted set and those under other keys, in
    /// ascending order. Members of a plain set have the score 1. It locks the keys, as a write
    /// does.
    pub async fn combine(
        &self,
        combination: impl Into<Combination> + Send,
        others: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<Vec<(Bytes, f64)>> {
        let combination = combination.into();
        let others = Vec::from_iter(others);
        let keys = self.0.with(&others)?;
        self.0.wait_for_put_backs(&keys).await;
        let members = on!(self.0, |db, _| db.sorted_set_combine(&combination, &keys))?;
        Ok(members.into_iter().map(|(member, score)| (member.into(), score)).collect())
    }

    /// Replaces `destination` by the result of [`combine`](Self::combine), and returns its size.
    pub async fn combine_into(
        &self,
        combination: impl Into<Combination> + Send,
        others: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
        destination: impl AsRef<[u8]> + Send,
    ) -> Result<usize> {
        let combination = combination.into();
        let others = Vec::from_iter(others);
        let keys = self.0.with(&others)?;
        let to = self.0.admit(destination.as_ref())?;
        self.0.wait_for_put_backs(&keys).await;
        self.0.wait_for_put_backs(&[to]).await;
        on!(self.0, |db, _| db.sorted_set_combine_into(&combination, &keys, to))
    }

    async fn pop(
        &self,
        end: End,
        count: usize,
        timeout: Option<Duration>,
    ) -> Result<Vec<(Bytes, f64)>> {
        let taken = self.0.take(Kind::SortedSet(end), count, timeout).await?;
        Ok(taken.values.into_iter().zip(taken.scores).collect())
    }
}
