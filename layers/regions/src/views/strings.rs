//! A string as one element with an empty name. Counters and HyperLogLogs are strings.

use async_trait::async_trait;
use ferrokit_redis::changes::{Change, Item};
use ferrokit_redis::{Db, Result};

use super::{Operation, Scanned, Update, View, Written, no_merge};
use crate::crdt::Bytes;

pub(super) struct Strings;

#[async_trait]
impl View for Strings {
    async fn capture(&mut self, written: Written<'_>, out: &mut Vec<Operation>) -> Result<()> {
        let Written { key, changes, after, .. } = written;
        if changes.iter().all(|change| change.command == "set") {
            changes.iter().for_each(|change| capture_set(change, out));
            return Ok(());
        }
        let mut after = after.ok_or_else(|| no_merge(key, "this edit of a string"))?;
        out.push(match self.get(&mut after, key, &[]).await? {
            Some(value) => Operation::storing(&[], &value, None),
            None => Operation::Remove { name: Bytes::new() },
        });
        Ok(())
    }

    async fn get(&mut self, db: &mut Db<'_>, key: &[u8], _: &[u8]) -> Result<Option<Bytes>> {
        let mut value = None;
        db.get(key, |string| value = Some(Bytes::from_slice(string))).await?;
        Ok(value)
    }

    async fn scan(&mut self, db: &mut Db<'_>, key: &[u8], _: &[u8]) -> Result<Scanned> {
        let element = self.get(db, key, &[]).await?.map(|value| (Bytes::new(), value));
        Ok(Scanned { elements: Vec::from_iter(element), next: None })
    }

    async fn put(
        &mut self,
        db: &mut Db<'_>,
        key: &[u8],
        updates: &[Update],
    ) -> Result<Vec<Operation>> {
        match updates.last().and_then(|update| update.value.as_deref()) {
            Some(value) => db.set(key, value, None).await?,
            None => _ = db.delete(&[key]).await?,
        }
        Ok(Vec::new())
    }
}

fn capture_set(change: &Change<'_>, out: &mut Vec<Operation>) {
    let mut increment = None;
    for item in change.items() {
        match item {
            Item::Increment(found) => increment = Some(found),
            Item::Value(value) => out.push(Operation::storing(&[], value, increment)),
            _ => {}
        }
    }
}
