//! A long object has an entry for each member, which is found by its name. A command that needs the order
//! of the members reads all of them anyway, and sorts them by their ordinals.
//!
//! ```text
//! value = LONG_OBJECT sized(id (6) len (4))
//! entry = id name -> ordinal (6) value
//! ```

use std::borrow::Cow;
use std::ops::ControlFlow;

use bytes::Bytes;
use ferrokit_module::pace;
use ferrokit_module::types::ValueReader;
use ferrokit_module::work::Holding;
use ferrokit_module::{End, Result};

use super::entries::{self, ID_BYTES, Id, Part};
use super::{Editor, INLINE_BYTES_MAX};
use crate::pacer::Pacer;
use crate::refusals::DAMAGED;
use crate::value::packed::{self, HEADER_BYTES_MAX, Pairs, tag};

/// A long object that shrinks to this becomes short again. The gap keeps it from changing to and fro.
const JOINED_BYTES_MAX: usize = INLINE_BYTES_MAX / 2;
const JOINED_MEMBERS_MAX: usize = 64;

pub(super) fn len(object: &[u8]) -> usize {
    match packed::tag_of(object) {
        tag::LONG_OBJECT => Part::of(object).map_or(0, |part| part.len),
        _ => Pairs(packed::contents(object)).count(),
    }
}

pub(super) async fn long_member(
    reader: &mut ValueReader<'_>,
    object: &[u8],
    name: &[u8],
) -> Result<Option<Bytes>> {
    let key = Part::of(object)?.id.key(name);
    let entry = Box::pin(reader.tree_get(&key)).await?;
    entry.map(|it| it.get(ID_BYTES..).map(Bytes::copy_from_slice).ok_or(DAMAGED)).transpose()
}

/// Returns the member with the lowest name that is not below `least`, and its stored value.
pub(super) async fn member_from(
    reader: &mut ValueReader<'_>,
    object: &[u8],
    least: &[u8],
) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
    let copy = |(name, value): (&[u8], &[u8])| (name.to_vec(), value.to_vec());
    if packed::tag_of(object) != tag::LONG_OBJECT {
        let later = Pairs(packed::contents(object)).filter(|(name, _)| *name >= least);
        return Ok(later.min().map(copy));
    }
    let id = Part::of(object)?.id;
    let rank = reader.tree_rank(&id.key(least)).await?;
    let mut member = None;
    let mut keep = |key: &[u8], entry: &[u8]| {
        member = key.strip_prefix(&id.0).zip(entry.get(ID_BYTES..)).map(copy);
        ControlFlow::Break(())
    };
    reader.tree_visit(rank..rank + 1, End::Front, &mut keep).await?;
    Ok(member)
}

/// Returns the names and stored values of an object in their order, packed.
pub(crate) async fn members<'a>(
    reader: &mut ValueReader<'_>,
    object: &'a [u8],
) -> Result<Cow<'a, [u8]>> {
    if packed::tag_of(object) != tag::LONG_OBJECT {
        return Ok(packed::contents(object).into());
    }
    let members = Box::pin(long_members(reader, Part::of(object)?, usize::MAX)).await?;
    members.map(Cow::Owned).ok_or(DAMAGED)
}

/// Returns `None` as soon as the members exceed `bytes_max`.
async fn long_members(
    reader: &mut ValueReader<'_>,
    object: Part,
    bytes_max: usize,
) -> Result<Option<Vec<u8>>> {
    let mut by_name = Vec::new();
    let mut places = Vec::new();
    let mut memory = Holding::default();
    let mut collect = |name: &[u8], entry: &[u8]| {
        let Some((ordinal, value)) = entry.split_first_chunk() else {
            return ControlFlow::Break(());
        };
        let start = by_name.len();
        packed::push_member(&mut by_name, name, value);
        if by_name.len() > bytes_max {
            return ControlFlow::Break(());
        }
        // Each member is in a growing list by its name, and then in the result.
        memory.note(Holding::bytes_of_copy(3 * (by_name.len() - start)));
        places.push((Id(*ordinal).number(), start..by_name.len()));
        ControlFlow::Continue(())
    };
    entries::visit(reader, object.id, object.len, &mut collect).await?;
    if places.len() < object.len {
        return Ok(None);
    }
    pace::sort_by(&mut places, |left, right| left.0.cmp(&right.0)).await?;
    let mut members = Vec::with_capacity(by_name.len());
    let mut pacer = Pacer::default();
    for (_, place) in places {
        members.extend_from_slice(&by_name[place]);
        pacer.spend(0).await;
    }
    Ok(Some(members))
}

impl Editor<'_, '_> {
    /// Returns the object with a stored value under a name. A new member is the last one.
    pub(crate) async fn put_member(
        &mut self,
        object: &[u8],
        name: &[u8],
        value: &[u8],
    ) -> Result<Vec<u8>> {
        if packed::tag_of(object) == tag::LONG_OBJECT {
            return Box::pin(self.put_long_member(Part::of(object)?, name, value)).await;
        }
        let members = packed::contents(object);
        let changed = match packed::find_member(members, name) {
            Some((place, old)) => {
                let before = &members[..place.end - old.len()];
                packed::assemble(tag::OBJECT, &[before, value, &members[place.end..]])
            }
            None => {
                let mut member = Vec::new();
                packed::push_member(&mut member, name, value);
                packed::assemble(tag::OBJECT, &[members, &member])
            }
        };
        Ok(self.store(changed.into()).await?.into_owned())
    }

    async fn put_long_member(
        &mut self,
        mut object: Part,
        name: &[u8],
        value: &[u8],
    ) -> Result<Vec<u8>> {
        let key = object.id.key(name);
        let old = self.reader().tree_get(&key).await?;
        let old_len = old.map(<[u8]>::len);
        let ordinal = match old {
            Some(entry) => Id(*entry.first_chunk().ok_or(DAMAGED)?),
            None => self.new_id(),
        };
        let entry = [&ordinal.0, value].concat();
        self.put_entry(&key, old_len, &entry).await?;
        object.len += usize::from(old_len.is_none());
        if old_len.is_some_and(|old_len| entry.len() < old_len) {
            return self.join_if_small(object).await;
        }
        Ok(object.to_value(tag::LONG_OBJECT))
    }

    /// Returns the object without a member that it has.
    pub(crate) async fn remove_member(&mut self, object: &[u8], name: &[u8]) -> Result<Vec<u8>> {
        if packed::tag_of(object) != tag::LONG_OBJECT {
            let members = packed::contents(object);
            let (place, _) = packed::find_member(members, name).ok_or(DAMAGED)?;
            return Ok(packed::assemble(
                tag::OBJECT,
                &[&members[..place.start], &members[place.end..]],
            ));
        }
        let mut object = Part::of(object)?;
        let key = object.id.key(name);
        let len = self.reader().tree_get(&key).await?.ok_or(DAMAGED)?.len();
        self.remove_entry(&key, len).await?;
        object.len = object.len.checked_sub(1).ok_or(DAMAGED)?;
        self.join_if_small(object).await
    }

    async fn join_if_small(&mut self, object: Part) -> Result<Vec<u8>> {
        if object.len <= JOINED_MEMBERS_MAX
            && let Some(members) = long_members(self.reader(), object, JOINED_BYTES_MAX).await?
        {
            self.remove_member_entries(object, &members).await?;
            return Ok(packed::assemble(tag::OBJECT, &[&members]));
        }
        Ok(object.to_value(tag::LONG_OBJECT))
    }

    /// Returns the object of these members, whose values are stored.
    pub(super) async fn make_object(&mut self, members: &[u8]) -> Result<Vec<u8>> {
        if HEADER_BYTES_MAX + members.len() <= INLINE_BYTES_MAX {
            return Ok(packed::assemble(tag::OBJECT, &[members]));
        }
        let mut object = Part { id: self.new_id(), len: 0 };
        for (name, value) in Pairs(members) {
            let entry = [&self.new_id().0, value].concat();
            self.put_entry(&object.id.key(name), None, &entry).await?;
            object.len += 1;
        }
        Ok(object.to_value(tag::LONG_OBJECT))
    }

    pub(super) async fn free_members(&mut self, object: &[u8]) -> Result<()> {
        let members = members(self.reader(), object).await?;
        let mut pacer = Pacer::default();
        for (_, value) in Pairs(&members) {
            self.free(value).await?;
            pacer.spend(value.len()).await;
        }
        if packed::tag_of(object) == tag::LONG_OBJECT {
            self.remove_member_entries(Part::of(object)?, &members).await?;
        }
        Ok(())
    }

    async fn remove_member_entries(&mut self, object: Part, members: &[u8]) -> Result<()> {
        let bytes = Pairs(members).map(|(name, value)| 2 * ID_BYTES + name.len() + value.len());
        self.remove_entries(object.id, object.len, bytes.sum()).await
    }
}
