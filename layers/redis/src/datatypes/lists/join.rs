//! Applies what [other regions](crate::shared) have done to a list.

use ferrokit_protocol::refusal::{Refusal, Result};

use super::{choose_encoding, described, push_all};
use crate::collection::{Collection, Deque, End};
use crate::concurrency::Boxed;
use crate::db::Db;
use crate::layout::changes::Item;
use crate::layout::value::Type;
use crate::listeners::events::{Event, EventClass};

/// A change of one element, by its index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListEdit<'a> {
    /// A new element gets this index.
    Insert(usize, &'a [u8]),
    /// An element gets this value, unless it has it.
    Set(usize, &'a [u8]),
    /// An element goes.
    Remove(usize),
}

impl Db<'_> {
    /// Makes edits in their order, as one write of a join.
    ///
    /// # Errors
    /// An index is out of range; `WRONG_TYPE`; the engine's errors.
    pub fn list_join<'a>(&'a mut self, key: &'a [u8], edits: &'a [ListEdit<'a>]) -> Boxed<'a, ()> {
        Box::pin(async move {
            let mut list = self.write_collection(key, Type::List).await?;
            let mut events = Vec::new();
            for (done, edit) in edits.iter().enumerate() {
                let len = Deque::len(&list);
                let event = match *edit {
                    ListEdit::Insert(rank, value) if rank <= len => {
                        Some(insert(&mut list, rank, value).await?)
                    }
                    ListEdit::Set(rank, value) if rank < len => set(&mut list, rank, value).await?,
                    ListEdit::Remove(rank) if rank < len => Some(remove(&mut list, rank).await?),
                    _ => return Err(Refusal::text("ERR index out of range")),
                };
                events.extend(event.filter(|event| !events.contains(event)));
                list.pace(done).await;
            }
            choose_encoding(&mut list, None);
            events.into_iter().for_each(|event| list.notify(Event::new(EventClass::LIST, event)));
            list.commit().await
        })
    }
}

async fn insert(list: &mut Collection<'_>, rank: usize, value: &[u8]) -> Result<&'static str> {
    if rank == Deque::len(list) {
        return push_all(list, End::Back, &[value]).await.map(|()| "rpush");
    }
    if rank == 0 {
        return push_all(list, End::Front, &[value]).await.map(|()| "lpush");
    }
    list.describe_by_reading(|list| Box::pin(describe_insert(list, rank, value))).await?;
    Deque::insert(list, rank, value).await?;
    Ok("linsert")
}

async fn set(list: &mut Collection<'_>, rank: usize, value: &[u8]) -> Result<Option<&'static str>> {
    if Deque::at(list, rank).await?.value == value {
        return Ok(None);
    }
    list.describe_by_reading(|list| described::set(list, rank, value)).await?;
    Deque::remove_range(list, rank..rank + 1).await?;
    Deque::insert(list, rank, value).await?;
    Ok(Some("lset"))
}

async fn remove(list: &mut Collection<'_>, rank: usize) -> Result<&'static str> {
    if rank == 0 || rank + 1 == Deque::len(list) {
        let end = if rank == 0 { End::Front } else { End::Back };
        list.describe_by_reading(|list| described::pop(list, end, 1)).await?;
        Deque::pop(list, end, 1, &mut |_| {}).await?;
        return Ok(if rank == 0 { "lpop" } else { "rpop" });
    }
    list.describe_by_reading(|list| Box::pin(describe_removal(list, rank))).await?;
    Deque::remove_range(list, rank..rank + 1).await?;
    Ok("lrem")
}

async fn describe_insert(list: &mut Collection<'_>, rank: usize, value: &[u8]) -> Result<()> {
    let next = Deque::at(list, rank).await?.value.to_vec();
    let pivot = describe_placeholder(list, rank);
    described::insert(list, (End::Front, &pivot), rank, value);
    describe_passing_value(list, rank + 1, &next);
    Ok(())
}

async fn describe_removal(list: &mut Collection<'_>, rank: usize) -> Result<()> {
    let placeholder = describe_placeholder(list, rank);
    list.describe_command("lrem", &[Item::Argument(b"1"), Item::Argument(&placeholder)]);
    Ok(())
}

/// No command inserts or removes by index. So a copy first gets a value there that it can find.
fn describe_placeholder(list: &mut Collection<'_>, rank: usize) -> Vec<u8> {
    let placeholder = format!("{:016x}{:016x}", list.random(), list.random()).into_bytes();
    describe_passing_value(list, rank, &placeholder);
    placeholder
}

fn describe_passing_value(list: &mut Collection<'_>, rank: usize, value: &[u8]) {
    let index = rank.to_string();
    let items = [Item::Put(index.as_bytes(), value), Item::Note(b"placeholder", b"1")];
    list.describe_command("lset", &items);
}
