//! SORT: orders the elements of a list, a set or a sorted set, in memory.
//!
//! A *pattern* names a value for each element. Its first `*` is replaced by the element to get
//! the key of a string. With `->field` at its end it names a field of a hash. `#` is the element
//! itself. Such keys are not known beforehand, so a sort that uses them locks all keys.

use std::ops::ControlFlow;

use ferrokit_protocol::refusal::{Refusal, RefusalKind, Result};
use ferrokit_protocol::score::parse_sort_weight;
use ferrokit_work::Holding;
use smallvec::SmallVec;

use crate::algorithms::paced;
use crate::collection::scored::{self, window};
use crate::collection::{ADDED_AT_ONCE, Deque, End};
use crate::datatypes::lists;
use crate::db::Db;
use crate::layout::element::Element;
use crate::layout::value::Type;
use crate::listeners::events::{Event, EventClass};
use crate::write_path::transaction::KeySet;

const NOT_A_NUMBER: Refusal =
    Refusal::text("ERR One or more scores can't be converted into double");

/// The keys that a pattern names are announced to the engine for so many elements at a time.
const PREFETCHED_ELEMENTS: usize = 16;
/// A longer key would take more time to make and hash than its prefetch saves.
const SHORT_KEY_BYTES: usize = 64;

type NamedKey = SmallVec<[u8; SHORT_KEY_BYTES]>;

/// Receives the results of a sort, and can end it. A pattern that names no value gives `None`.
pub type VisitSorted<'a> = dyn FnMut(Option<&[u8]>) -> ControlFlow<()> + Send + 'a;

/// What is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SortBy<'a> {
    /// The elements.
    #[default]
    Element,
    /// The values that a pattern names.
    Pattern(&'a [u8]),
    /// Nothing: the elements keep the order of their collection.
    Nothing,
}

/// The options of SORT.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SortOptions<'a> {
    /// What is compared.
    pub by: SortBy<'a>,
    /// Compares bytes instead of numbers.
    pub is_alphabetic: bool,
    /// Begins with the highest.
    pub is_descending: bool,
    /// Sorts a set by its bytes in spite of [`SortBy::Nothing`], since it has no order of its own.
    /// STORE implies this.
    pub is_deterministic: bool,
    /// Sorted elements that are passed over.
    pub skipped: usize,
    /// The most elements to return.
    pub count_max: Option<usize>,
    /// Patterns whose values are returned in place of each element.
    pub get: Vec<&'a [u8]>,
}

impl SortOptions<'_> {
    fn keys(&self, db: &Db<'_>, named: &[&[u8]]) -> KeySet {
        let reads_others = matches!(self.by, SortBy::Pattern(_))
            || self.get.iter().any(|pattern| pattern.contains(&b'*'));
        if reads_others { KeySet::all() } else { db.key_set(named.iter().copied()) }
    }
}

/// Both methods fail with `WRONG_TYPE` for a key that cannot be sorted, if a value that is read
/// as a number is none, and with the engine's errors.
impl Db<'_> {
    /// SORT and SORT_RO: visits the results.
    pub async fn sort(
        &mut self,
        key: &[u8],
        options: &SortOptions<'_>,
        visit: &mut VisitSorted<'_>,
    ) -> Result<()> {
        let locked = options.keys(self, &[key]);
        let mut scope = self.begin(locked).await;
        let mut db = self.within(&mut scope);
        let mut memory = Holding::default();
        let outcome = match select(&mut db, key, options, &mut memory).await {
            Ok(elements) => visit_results(&mut db, &elements, options, visit).await,
            Err(refusal) => Err(refusal),
        };
        // The commit sends the notifications of missed keys.
        self.commit(scope).await?;
        outcome
    }

    /// SORT with STORE: replaces `destination` by a list, and returns its length. Absent values
    /// become empty elements.
    pub async fn sort_into(
        &mut self,
        key: &[u8],
        options: &SortOptions<'_>,
        destination: &[u8],
    ) -> Result<usize> {
        let options = SortOptions { is_deterministic: true, ..options.clone() };
        let locked = options.keys(self, &[key, destination]);
        let mut scope = self.begin(locked).await;
        let mut db = self.within(&mut scope);
        let mut memory = Holding::default();
        let elements = select(&mut db, key, &options, &mut memory).await?;
        let mut list = db.replace_collection(destination, Type::List).await?;
        for elements in elements.chunks(ADDED_AT_ONCE) {
            let mut values = Vec::new();
            let mut of_values = Holding::default();
            let mut keep = |value: Option<&[u8]>| {
                values.push(of_values.copy(value.unwrap_or_default()));
                ControlFlow::Continue(())
            };
            visit_results(list.db(), elements, &options, &mut keep).await?;
            let values: Vec<&[u8]> = values.iter().map(Vec::as_slice).collect();
            lists::push_all(&mut list, End::Back, &values).await?;
            list.write_ahead().await?;
        }
        let len = Deque::len(&list);
        if len > 0 {
            list.notify(Event::new(EventClass::LIST, "sortstore"));
        }
        list.commit().await?;
        drop(list);
        self.commit(scope).await?;
        Ok(len)
    }
}

async fn visit_results(
    db: &mut Db<'_>,
    elements: &[Vec<u8>],
    options: &SortOptions<'_>,
    visit: &mut VisitSorted<'_>,
) -> Result<()> {
    const ITSELF: &[&[u8]] = &[b"#"];
    let patterns = if options.get.is_empty() { ITSELF } else { options.get.as_slice() };
    for (index, element) in elements.iter().enumerate() {
        for pattern in patterns {
            look_ahead(db, pattern, elements, index);
            let flow = match *pattern {
                b"#" => visit(Some(element)),
                _ => visit(look_up(db, pattern, element).await?.as_deref()),
            };
            if flow.is_break() {
                return Ok(());
            }
            db.store.pause().await;
        }
    }
    Ok(())
}

/// Returns the elements within the limits, in their final order.
async fn select(
    db: &mut Db<'_>,
    key: &[u8],
    options: &SortOptions<'_>,
    memory: &mut Holding,
) -> Result<Vec<Vec<u8>>> {
    let kind = db.key_info(key).await?.and_then(|info| info.kind);
    let skipped = options.skipped;
    let count = options.count_max.unwrap_or(usize::MAX);
    let mut elements = Vec::new();
    if kind == Some(Type::Set) {
        db.set_scan(key, 0, usize::MAX, &mut |member| elements.push(memory.copy(member))).await?;
    } else if options.by == SortBy::Nothing {
        let from = if options.is_descending { End::Back } else { End::Front };
        return read_sequence(db, key, kind, from, skipped, count, memory).await;
    } else {
        elements = read_sequence(db, key, kind, End::Front, 0, usize::MAX, memory).await?;
    }
    if options.by != SortBy::Nothing || options.is_deterministic {
        elements = put_in_order(db, elements, options, memory).await?;
    }
    Ok(elements.into_iter().skip(skipped).take(count).collect())
}

/// Reads a part of a sorted set or a list.
async fn read_sequence(
    db: &mut Db<'_>,
    key: &[u8],
    kind: Option<Type>,
    from: End,
    skipped: usize,
    count: usize,
    memory: &mut Holding,
) -> Result<Vec<Vec<u8>>> {
    let mut elements = Vec::new();
    if kind == Some(Type::SortedSet) {
        let mut set = db.read_collection(key, Type::SortedSet).await?;
        let ranks = window(0..scored::len(&set), from, skipped, count);
        let mut keep = |member: &[u8], _: f64| elements.push(memory.copy(member));
        scored::visit_ranks(&mut set, ranks, from, &mut keep).await?;
    } else {
        let mut list = db.read_collection(key, Type::List).await?;
        let ranks = window(0..Deque::len(&list), from, skipped, count);
        let mut keep = |element: Element<'_>| {
            elements.push(memory.copy(element.value));
            ControlFlow::Continue(())
        };
        Deque::visit(&mut list, ranks, from, &mut keep).await?;
    }
    Ok(elements)
}

/// What an element is compared by.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Weight {
    /// An [ordered](crate::collection::scored::ordered) number. The bytes of the elements decide between equal ones.
    Number(u64),
    /// The value of a pattern. Elements with equal ones keep their order.
    Bytes(Option<Vec<u8>>),
}

impl Weight {
    fn parse(text: &[u8]) -> Result<Self> {
        Ok(Self::Number(scored::ordered(parse_sort_weight(text).ok_or(NOT_A_NUMBER)?)))
    }
}

async fn put_in_order(
    db: &mut Db<'_>,
    mut elements: Vec<Vec<u8>>,
    options: &SortOptions<'_>,
    memory: &mut Holding,
) -> Result<Vec<Vec<u8>>> {
    memory.add(elements.len() * size_of::<(Weight, Vec<u8>)>())?;
    let mut weighted = Vec::with_capacity(elements.len());
    for index in 0..elements.len() {
        if let SortBy::Pattern(pattern) = options.by {
            look_ahead(db, pattern, &elements, index);
        }
        let element = std::mem::take(&mut elements[index]);
        let weight = match (options.by, options.is_alphabetic) {
            (SortBy::Nothing, _) | (SortBy::Element, true) => Weight::Number(0),
            (SortBy::Element, false) => Weight::parse(&element)?,
            (SortBy::Pattern(pattern), true) => {
                let value = look_up(db, pattern, &element).await?;
                memory.add(value.as_ref().map_or(0, Vec::len))?;
                Weight::Bytes(value)
            }
            (SortBy::Pattern(pattern), false) => {
                Weight::parse(&look_up(db, pattern, &element).await?.unwrap_or_default())?
            }
        };
        weighted.push((weight, element));
        db.store.pause().await;
    }
    let compare = |a: &(Weight, Vec<u8>), b: &(Weight, Vec<u8>)| {
        let order = if matches!(a.0, Weight::Number(_)) { a.cmp(b) } else { a.0.cmp(&b.0) };
        if options.is_descending { order.reverse() } else { order }
    };
    paced::sort_by(&mut weighted, compare).await?;
    Ok(weighted.into_iter().map(|(_, element)| element).collect())
}

/// Comes before the lookup for the element at `index`. Now and then it announces the next keys, so
/// that the waits for their memory overlap.
#[inline]
fn look_ahead(db: &Db<'_>, pattern: &[u8], elements: &[Vec<u8>], index: usize) {
    if !index.is_multiple_of(PREFETCHED_ELEMENTS) {
        return;
    }
    let next = elements[index..].iter().take(PREFETCHED_ELEMENTS);
    let short = next.filter(|element| pattern.len() + element.len() <= SHORT_KEY_BYTES);
    let keys: Vec<NamedKey> = short.filter_map(|it| Some(substitute(pattern, it)?.0)).collect();
    let keys: SmallVec<[_; PREFETCHED_ELEMENTS]> = keys.iter().map(NamedKey::as_slice).collect();
    db.store.engine().prefetch(db.place(), &keys);
    db.store.prefetch_accesses(db.keyspace, &keys);
}

/// Returns the value that a pattern names. A key of the wrong type counts as absent.
async fn look_up(db: &mut Db<'_>, pattern: &[u8], element: &[u8]) -> Result<Option<Vec<u8>>> {
    let Some((key, field)) = substitute(pattern, element) else { return Ok(None) };
    let mut value = None;
    let read = match field {
        Some(field) => db.hash_get(&key, &[field], &mut |it| value = it.map(<[u8]>::to_vec)).await,
        None => db.get(&key, |it: &[u8]| value = Some(it.to_vec())).await.map(drop),
    };
    match read {
        Err(refusal) if refusal.kind() != RefusalKind::WrongType => Err(refusal),
        _ => Ok(value),
    }
}

/// Returns the key and the field that a pattern names for an element.
fn substitute<'p>(pattern: &'p [u8], element: &[u8]) -> Option<(NamedKey, Option<&'p [u8]>)> {
    let star = pattern.iter().position(|byte| *byte == b'*')?;
    let prefix = &pattern[..star];
    let rest = &pattern[star + 1..];
    // An arrow without a byte behind it is part of the key.
    let arrow = rest.windows(3).position(|bytes| bytes.starts_with(b"->"));
    let suffix = &rest[..arrow.unwrap_or(rest.len())];
    let mut key = NamedKey::with_capacity(prefix.len() + element.len() + suffix.len());
    [prefix, element, suffix].into_iter().for_each(|part| key.extend_from_slice(part));
    Some((key, arrow.map(|arrow| &rest[arrow + 2..])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_names_a_key_and_perhaps_a_field() {
        for (pattern, key, field) in [
            ("a*b*", "a7b*", None),
            ("a*b->c->d", "a7b", Some("c->d")),
            ("a->b*->", "a->b7->", None),
        ] {
            let expected = (key.as_bytes().into(), field.map(str::as_bytes));
            assert_eq!(substitute(pattern.as_bytes(), b"7"), Some(expected));
        }
        assert_eq!(substitute(b"constant", b"7"), None);
    }
}
