//! Reads and writes of a hash that lies in its [head](crate::collection::head), as most objects do.

use std::cmp::Reverse;

use ferrokit_engine::{Edit, Entry, Span};
use ferrokit_protocol::refusal::Result;
use smallvec::SmallVec;

use super::VisitField;
use crate::collection::head::{Head, edit_head, read_in_head, splice_difference};
use crate::collection::sections::FIELDS;
use crate::db::Db;
use crate::layout::element::{Element, element_at, elements, find_key};
use crate::layout::header::Encoding;
use crate::layout::value::Type;
use crate::listeners::events::EventClass;
use crate::store::Store;
use crate::store::settings::EncodingLimit;

/// A write of a longer hash, or of more fields, takes a draft.
const EDITED: Span = Span::at(0, 2 << 10);
const EDITED_FIELDS_MAX: usize = 8;
/// An update in place logs the whole hash, where an edit would log only its change.
const LOGGED_WHOLE_BYTES_MAX: usize = 256;
/// More fields than these are searched with pauses.
const SEARCHED_FIELDS_MAX: usize = 32;

/// Visits the value of each field in turn. Returns `false` if nothing was done.
pub(crate) async fn get_fields_in_head(
    db: &mut Db<'_>,
    key: &[u8],
    fields: &[&[u8]],
    visit: &mut (dyn FnMut(Option<&[u8]>) + Send),
) -> Result<bool> {
    if fields.len() > SEARCHED_FIELDS_MAX {
        return Ok(false);
    }
    let store = db.store;
    let read = |head: Head<'_>| {
        let Some(table) = live_fields(store, &head) else { return false };
        for field in fields {
            let found = find_key(table, field, |_| true);
            visit(found.and_then(|it| element_at(table, it.start)).map(|(_, it)| it.value));
        }
        true
    };
    read_in_head(db, key, Type::Hash, read).await
}

/// Visits all fields. Returns `false` if nothing was done.
pub(crate) async fn list_fields_in_head(
    db: &mut Db<'_>,
    key: &[u8],
    visit: &mut VisitField<'_>,
) -> Result<bool> {
    let store = db.store;
    let read = |head: Head<'_>| {
        // A draft reports any damage.
        let is_whole = |table: &&[u8]| elements(table).count() == head.header.first_count();
        let Some(table) = live_fields(store, &head).filter(is_whole) else { return false };
        elements(table).for_each(|(_, it)| visit(it.key, it.value));
        true
    };
    read_in_head(db, key, Type::Hash, read).await
}

/// Stores fields, and returns how many are new. `None` if nothing was done.
pub(crate) async fn set_fields_in_head(
    db: &mut Db<'_>,
    key: &[u8],
    fields: &[(&[u8], &[u8])],
) -> Result<Option<usize>> {
    let store = db.store;
    if !are_plain(store, fields) {
        return Ok(None);
    }
    let set = |head: Head<'_>, edit: &mut Edit| set_fields(store, head, fields, edit);
    edit_head(db, key, (Type::Hash, EventClass::HASH), EDITED, set).await
}

impl Db<'_> {
    /// HSET of the first of several keys, with one write. Each key gets an equal part of `fields`. It
    /// visits the numbers of new fields, and returns how many keys are done. The next key needs
    /// [`hash_set`](Self::hash_set): it may be absent or large, or have to wait, or fail.
    pub fn hash_set_in_place(
        &mut self,
        keys: &[&[u8]],
        fields: &[(&[u8], &[u8])],
        visit: impl FnMut(usize),
    ) -> usize {
        let store = self.store;
        if keys.is_empty() || !self.may_edit_head(keys[0], EventClass::HASH) {
            return 0;
        }
        let per_key = fields.len() / keys.len();
        let mut added = SmallVec::<[usize; 16]>::new();
        let mut edit = Edit::new();
        let mut set = |index: usize, entry: Entry<'_>, out: &mut Vec<u8>| {
            let fields = &fields[index * per_key..][..per_key];
            let len = entry.value.len();
            let head = Head::parse(entry.value, len, Type::Hash);
            let head = head.filter(|_| len <= LOGGED_WHOLE_BYTES_MAX && are_plain(store, fields));
            edit.clear();
            let Some(new) = head.and_then(|it| set_fields(store, it, fields, &mut edit)) else {
                return false;
            };
            added.push(new);
            out.extend_from_slice(entry.value);
            edit.splices().apply(out);
            true
        };
        let count = self.update_in_place(keys, &mut set);
        for key in &keys[..count] {
            self.tally.changes += 1;
            store.tell(self.keyspace, key, self.notice().of_edit());
        }
        added[..count].iter().copied().for_each(visit);
        count
    }
}

/// Whether some fields are few, short and different.
#[inline]
fn are_plain(store: &Store, fields: &[(&[u8], &[u8])]) -> bool {
    let is_plain = |(index, (field, value)): (usize, &(&[u8], &[u8]))| {
        !store.exceeds(EncodingLimit::HashValue, field.len().max(value.len()))
            && fields[..index].iter().all(|(earlier, _)| earlier != field)
    };
    (1..=EDITED_FIELDS_MAX).contains(&fields.len()) && fields.iter().enumerate().all(is_plain)
}

/// Adds the splices that store [plain](are_plain) fields, and returns how many are new. `None` if the
/// hash needs a draft.
fn set_fields(
    store: &Store,
    mut head: Head<'_>,
    fields: &[(&[u8], &[u8])],
    edit: &mut Edit,
) -> Option<usize> {
    let table = head.elements_of(FIELDS.0)?;
    let before = head.header.sections[FIELDS.0];
    if head.header.encoding != Encoding::Listpack
        || head.header.deadline.is_some()
        || store.exceeds(EncodingLimit::HashEntries, before.count + fields.len())
    {
        return None;
    }
    let mut places = SmallVec::<[_; EDITED_FIELDS_MAX]>::new();
    for (index, (field, _)) in fields.iter().enumerate() {
        let found = find_key(table, field, |_| true);
        places.push((found.unwrap_or(table.len()..table.len()), index));
    }
    // From the back, so that no splice moves the place of a later one.
    places.sort_unstable_by_key(|(range, index)| Reverse((range.start, *index)));
    let start = head.start_of(FIELDS.0);
    for (range, index) in &places {
        let (field, value) = fields[*index];
        let old = element_at(table, range.start).map(|(_, old)| old.value);
        // Most writes give a field another value of the same length.
        if let Some(old) = old.filter(|old| old.len() == value.len()) {
            splice_difference(start + range.end - old.len(), old, value, edit);
            continue;
        }
        let encoded = Element::new(field, value).encode();
        head.count(FIELDS.0, range, &encoded);
        splice_difference(start + range.start, &table[range.clone()], &encoded, edit);
    }
    let after = head.header.sections[FIELDS.0];
    if after != before {
        head.write_header(Type::Hash, edit);
    }
    Some(after.count - before.count)
}

/// The table of a head, unless it lies in pages or a field has expired.
#[inline]
fn live_fields<'a>(store: &Store, head: &Head<'a>) -> Option<&'a [u8]> {
    let is_live = head.header.deadline.is_none_or(|deadline| store.now() < deadline);
    head.elements_of(FIELDS.0).filter(|_| is_live)
}
