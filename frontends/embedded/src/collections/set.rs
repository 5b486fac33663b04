//! [`Set`]: the handle of a set.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::elements::{Cursor, Elements};
use super::target::{Target, boxed, on};
use super::wait::AT_ONCE;
use super::{SetOperation, signed, slices};
use crate::Result;
use crate::operations::owned;
use crate::take::Kind;

/// Different members without an order, from [`unordered_set`](crate::Ferrokit::unordered_set). The
/// [module](super) describes errors.
#[derive(Debug, Clone)]
pub struct Set<'a>(pub(super) Target<'a>);

impl<'a> Set<'a> {
    /// The number of members.
    pub async fn len(&self) -> Result<usize> {
        on!(self.0, |db, key| db.set_len(key))
    }

    /// Whether the set is empty or absent.
    pub async fn is_empty(&self) -> Result<bool> {
        Ok(self.len().await? == 0)
    }

    /// Adds a member, and returns whether it is new.
    pub async fn add(&self, member: impl AsRef<[u8]> + Send) -> Result<bool> {
        Ok(on!(self.0, |db, key| db.set_add(key, &[member.as_ref()]))? > 0)
    }

    /// Adds several members, and returns how many are new.
    pub async fn add_many(
        &self,
        members: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<usize> {
        let members = Vec::from_iter(members);
        on!(self.0, |db, key| db.set_add(key, &slices(&members)))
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
        on!(self.0, |db, key| db.set_remove(key, &slices(&members)))
    }

    /// Whether the set has a member.
    pub async fn contains(&self, member: impl AsRef<[u8]> + Send) -> Result<bool> {
        Ok(self.contains_many([member]).await? == [true])
    }

    /// For each of several members, whether the set has it.
    pub async fn contains_many(
        &self,
        members: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<Vec<bool>> {
        let members = Vec::from_iter(members);
        let mut found = Vec::new();
        on!(self.0, |db, key| db.set_contains(key, &slices(&members), &mut |it| found.push(it)))?;
        Ok(found)
    }

    /// All members, as of one moment. For a large set, use [`scan`](Self::scan).
    pub async fn members(&self) -> Result<Vec<Bytes>> {
        let mut members = Vec::new();
        Members(0).read(&self.0, usize::MAX, &mut members).await?;
        Ok(members)
    }

    /// Removes and returns a random member.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the member stays in the set.
    pub async fn pop(&self) -> Result<Option<Bytes>> {
        Ok(self.pop_many(1).await?.pop())
    }

    /// Removes and returns up to `count` random members.
    ///
    /// [Cancel-safe](super#cancellation): if the future is dropped, the members stay in the set.
    pub async fn pop_many(&self, count: usize) -> Result<Vec<Bytes>> {
        Ok(self.0.take(Kind::Set, count, AT_ONCE).await?.values)
    }

    /// Up to `count` different random members.
    pub async fn sample(&self, count: usize) -> Result<Vec<Bytes>> {
        let mut members = Vec::new();
        let mut keep = |member: &[u8]| {
            members.push(owned(member));
            ControlFlow::Continue(())
        };
        on!(self.0, |db, key| db.set_sample(key, signed(count), &mut keep))?;
        Ok(members)
    }

    /// Moves a member to another set, and returns whether this set had it. If the future is
    /// dropped, the member is in one of the two sets.
    pub async fn move_to(
        &self,
        destination: impl AsRef<[u8]> + Send,
        member: impl AsRef<[u8]> + Send,
    ) -> Result<bool> {
        let to = self.0.admit(destination.as_ref())?;
        self.0.wait_for_put_backs(&[to]).await;
        on!(self.0, |db, key| self.0.moving(boxed(db.set_move(key, to, member.as_ref()))))
    }

    /// The union, intersection or difference of this set and those under other keys. It locks the
    /// keys, as a write does.
    pub async fn combine(
        &self,
        operation: SetOperation,
        others: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<Vec<Bytes>> {
        let others = Vec::from_iter(others);
        let keys = self.0.with(&others)?;
        self.0.wait_for_put_backs(&keys).await;
        let members = on!(self.0, |db, _| db.set_combine(operation, &keys, usize::MAX))?;
        Ok(members.into_iter().map(Bytes::from).collect())
    }

    /// Replaces `destination` by the result of [`combine`](Self::combine), and returns its size.
    pub async fn combine_into(
        &self,
        operation: SetOperation,
        others: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
        destination: impl AsRef<[u8]> + Send,
    ) -> Result<usize> {
        let others = Vec::from_iter(others);
        let keys = self.0.with(&others)?;
        let to = self.0.admit(destination.as_ref())?;
        self.0.wait_for_put_backs(&keys).await;
        self.0.wait_for_put_backs(&[to]).await;
        on!(self.0, |db, _| db.set_combine_into(operation, &keys, to))
    }

    /// The members. One that exists throughout is returned at least once, and exactly once if the
    /// set does not change.
    pub fn scan(&self) -> Elements<'a, Bytes> {
        Elements::new(&self.0, Members(0))
    }
}

#[derive(Clone)]
struct Members(u64);

impl Cursor for Members {
    type Item = Bytes;

    async fn read(
        &mut self,
        target: &Target<'_>,
        count: usize,
        chunk: &mut Vec<Self::Item>,
    ) -> Result<bool> {
        let mut keep = |member: &[u8]| chunk.push(owned(member));
        self.0 = on!(target, |db, key| db.set_scan(key, self.0, count, &mut keep))?;
        Ok(self.0 != 0)
    }
}
