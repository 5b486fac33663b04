//! [`Capture`]: repeats the commands of a commit on the index of their list.

use ferrokit_redis::changes::{Change, Item};
use ferrokit_redis::integer::parse_integer;
use ferrokit_redis::{Result, Store};

use super::index::Index;
use super::position::Position;
use crate::crdt::{Bytes, Rank};
use crate::state::Local;
use crate::views::side::{argument, malformed};
use crate::views::{Operation, no_merge};

/// A command that empties a list of so many elements does not name them.
const CLEARED_MIN: usize = 256;

pub(super) struct Capture<'a> {
    pub(super) store: &'a Store,
    pub(super) local: &'a Local,
    pub(super) key: &'a [u8],
    pub(super) index: &'a mut Index,
    pub(super) out: &'a mut Vec<Operation>,
}

impl Capture<'_> {
    pub(super) async fn change(&mut self, change: &Change<'_>) -> Result<()> {
        let (front, back) = match change.command {
            "lpush" | "rpush" | "linsert" | "lset" | "lrem" => return self.elements(change).await,
            "lpop" => (self.number(argument(change, 0))?, 0),
            "rpop" => (0, self.number(argument(change, 0))?),
            "ltrim" => {
                let last = self.number(argument(change, 1))?;
                (self.number(argument(change, 0))?, self.index.len().saturating_sub(last + 1))
            }
            command => return Err(no_merge(self.key, command)),
        };
        if front + back >= self.index.len().max(CLEARED_MIN) {
            self.index.clear();
            self.out.push(Operation::Clear);
            return Ok(());
        }
        for _ in 0..front {
            self.remove(0).await?;
        }
        for _ in 0..back {
            self.remove(self.index.len().saturating_sub(1)).await?;
        }
        Ok(())
    }

    async fn elements(&mut self, change: &Change<'_>) -> Result<()> {
        for item in change.items() {
            match item {
                Item::Pushed(value) | Item::Value(value) => {
                    let rank = match change.command {
                        "lpush" => 0,
                        "rpush" => self.index.len(),
                        _ => self.number(change.note("index"))?,
                    };
                    self.insert(rank, value).await?;
                }
                Item::Put(rank, value) => {
                    let position = self.index.at(self.store, self.number(Some(rank))?).await?;
                    self.assign(&position, value);
                }
                Item::Hidden(b"index", rank) => self.remove(self.number(Some(rank))?).await?,
                _ => {}
            }
        }
        Ok(())
    }

    async fn insert(&mut self, rank: usize, value: &[u8]) -> Result<()> {
        let left = match rank {
            0 => None,
            _ => Some(self.index.at(self.store, rank - 1).await?),
        };
        let right = match rank < self.index.len() {
            true => Some(self.index.at(self.store, rank).await?),
            false => None,
        };
        let time = self.local.tick();
        let position = Position::between(left.as_ref(), right.as_ref(), time, self.local.writer())
            .ok_or_else(|| no_merge(self.key, "further insertions at this place"))?;
        self.assign(&position, value);
        self.index.insert(self.store, rank, position).await
    }

    async fn remove(&mut self, rank: usize) -> Result<()> {
        let name = self.index.remove(self.store, rank).await?.name();
        self.out.push(Operation::Remove { name });
        Ok(())
    }

    fn assign(&mut self, position: &Position, value: &[u8]) {
        let value = Bytes::from_slice(value);
        self.out.push(Operation::Assign { name: position.name(), value, rank: Rank::Normal });
    }

    fn number(&self, text: Option<&[u8]>) -> Result<usize> {
        let number = text.and_then(parse_integer).and_then(|number| number.try_into().ok());
        number.ok_or_else(|| malformed(self.key))
    }
}
