//! Hashes. Each field is an element, and so is [its expiry](FieldExpiry).

use async_trait::async_trait;
use ferrokit_engine::UnixMillis;
use ferrokit_redis::changes::{Change, Item};
use ferrokit_redis::integer::parse_integer;
use ferrokit_redis::keys::ExpireConditions;
use ferrokit_redis::{Db, Result};

use super::tables::{SCANNED_AT_ONCE, cursor_in, cursor_of};
use super::{Operation, Scanned, Update, View, Written, no_merge};
use crate::crdt::wire::damaged;
use crate::crdt::{Bytes, FieldExpiry, Rank};

const EXPIRED: Item<'_> = Item::Note(b"cause", b"expired");

pub(super) struct Hashes;

#[async_trait]
impl View for Hashes {
    async fn capture(&mut self, written: Written<'_>, out: &mut Vec<Operation>) -> Result<()> {
        for change in written.changes {
            match change.command {
                "hset" => capture_values(change, out)?,
                "hdel" => capture_removals(change, out),
                "hpexpireat" => capture_expiry(change, FieldExpiry::At(deadline_in(change)?), out),
                "hpersist" => capture_expiry(change, FieldExpiry::Never, out),
                other => return Err(no_merge(written.key, &other.to_uppercase())),
            }
        }
        Ok(())
    }

    async fn get(&mut self, db: &mut Db<'_>, key: &[u8], name: &[u8]) -> Result<Option<Bytes>> {
        if let Some(field) = FieldExpiry::field_in(name) {
            let times = Box::pin(db.hash_expire_times(key, &[field])).await?;
            return Ok(times[0].flatten().map(|at| FieldExpiry::At(at).encode()));
        }
        let mut value = None;
        db.hash_get(key, &[name], &mut |it| value = it.map(Bytes::from_slice)).await?;
        Ok(value)
    }

    /// An expiry comes after its field, so that a copy finds the field there.
    async fn scan(&mut self, db: &mut Db<'_>, key: &[u8], cursor: &[u8]) -> Result<Scanned> {
        let mut elements = Vec::new();
        let mut keep = |name: &[u8], value: &[u8]| {
            elements.push((Bytes::from_slice(name), Bytes::from_slice(value)));
        };
        let next = db.hash_scan(key, cursor_in(cursor), SCANNED_AT_ONCE, &mut keep).await?;
        let fields: Vec<&[u8]> = elements.iter().map(|(name, _)| &**name).collect();
        let times = Box::pin(db.hash_expire_times(key, &fields)).await?;
        let expiry_of = |(field, time): (&[u8], Option<Option<UnixMillis>>)| {
            let deadline = time.flatten()?;
            Some((FieldExpiry::name(field), FieldExpiry::At(deadline).encode()))
        };
        let expiries: Vec<_> = fields.into_iter().zip(times).filter_map(expiry_of).collect();
        elements.extend(expiries);
        Ok(Scanned { elements, next: cursor_of(next) })
    }

    async fn put(
        &mut self,
        db: &mut Db<'_>,
        key: &[u8],
        updates: &[Update],
    ) -> Result<Vec<Operation>> {
        let mut added = Vec::new();
        let mut removed = Vec::new();
        let mut expiries = Vec::new();
        for Update { name, value } in updates {
            match (FieldExpiry::field_in(name), value.as_deref()) {
                (Some(field), value) => {
                    expiries.push((value.and_then(|it| FieldExpiry::decode(it).deadline()), field));
                }
                (None, Some(value)) => added.push((&**name, value)),
                (None, None) => removed.push(&**name),
            }
        }
        // In this order, the key is not empty in between.
        if !added.is_empty() {
            db.hash_set(key, &added).await?;
        }
        if !removed.is_empty() {
            Box::pin(db.hash_remove(key, &removed)).await?;
        }
        if !expiries.is_empty() {
            Box::pin(put_expiries(db, key, &expiries)).await?;
        }
        Ok(Vec::new())
    }

    /// The hash cannot show the expiry of a field that it lacks.
    fn shows(&self, name: &[u8]) -> bool {
        FieldExpiry::field_in(name).is_none()
    }
}

fn capture_values(change: &Change<'_>, out: &mut Vec<Operation>) -> Result<()> {
    let mut increment = None;
    for item in change.items() {
        match item {
            Item::Increment(found) => increment = Some(found),
            Item::Put(field, _) if FieldExpiry::field_in(field).is_some() => {
                return Err(no_merge(change.key, "a field with this reserved name"));
            }
            Item::Put(field, value) => out.push(Operation::storing(field, value, increment.take())),
            _ => {}
        }
    }
    Ok(())
}

fn capture_removals(change: &Change<'_>, out: &mut Vec<Operation>) {
    let have_expired = change.items().any(|item| item == EXPIRED);
    for item in change.items() {
        match item {
            Item::Removed(field) => {
                out.push(Operation::Remove { name: Bytes::from_slice(field) });
                if have_expired {
                    out.push(assignment(field, FieldExpiry::Passed));
                }
            }
            // The field had an expiry.
            Item::Unchanged(field, _) => {
                out.push(Operation::Remove { name: FieldExpiry::name(field) });
            }
            _ => {}
        }
    }
}

fn capture_expiry(change: &Change<'_>, expiry: FieldExpiry, out: &mut Vec<Operation>) {
    for item in change.items() {
        if let Item::Field(field) | Item::Unchanged(field, _) = item {
            out.push(assignment(field, expiry));
        }
    }
}

fn deadline_in(change: &Change<'_>) -> Result<UnixMillis> {
    let deadline = change.items().find_map(|item| match item {
        Item::Argument(time) => parse_integer(time)?.try_into().ok(),
        _ => None,
    });
    deadline.map(UnixMillis).ok_or_else(|| damaged("the expiry of a field"))
}

fn assignment(field: &[u8], expiry: FieldExpiry) -> Operation {
    Operation::Assign { name: FieldExpiry::name(field), value: expiry.encode(), rank: Rank::Normal }
}

async fn put_expiries(
    db: &mut Db<'_>,
    key: &[u8],
    expiries: &[(Option<UnixMillis>, &[u8])],
) -> Result<()> {
    for alike in expiries.chunk_by(|first, second| first.0 == second.0) {
        let fields: Vec<&[u8]> = alike.iter().map(|(_, field)| *field).collect();
        match alike[0].0 {
            Some(at) => db.hash_expire(key, &fields, at, ExpireConditions::default()).await?,
            None => db.hash_persist(key, &fields).await?,
        };
    }
    Ok(())
}
