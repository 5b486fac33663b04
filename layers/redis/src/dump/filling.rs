//! Adds the [`Elements`] of a payload or a file to a new collection.

use ferrokit_protocol::integer::parse_integer;
use ferrokit_protocol::refusal::{Refusal, Result};

use super::elements::Elements;
use crate::collection::sections::{FIELDS, MEMBERS};
use crate::collection::{ADDED_AT_ONCE, Collection, Deque, End, scored};
use crate::datatypes::sorted_sets::loading;
use crate::datatypes::{hashes, lists, sets};
use crate::layout::header::Encoding;
use crate::layout::kind::Kind;
use crate::layout::value::Type;
use crate::store::settings::EncodingLimit;

/// Adds elements to a list, set, hash or sorted set that has got all its elements this way. Fields that
/// have expired are left out. Returns `false` if an element was there already.
pub(crate) async fn add_elements(
    collection: &mut Collection<'_>,
    elements: &Elements,
) -> Result<bool> {
    let Elements { strings, scores, expiries, .. } = elements;
    let mut repeated = 0;
    match collection.kind() {
        Kind::Builtin(Type::List) => {
            for elements in strings.iter().collect::<Vec<_>>().chunks(ADDED_AT_ONCE) {
                Deque::append_all(collection, elements).await?;
                collection.write_ahead().await?;
            }
            // This chooses the encoding.
            lists::push_all(collection, End::Back, &[]).await?;
        }
        Kind::Builtin(Type::Set) => {
            for members in strings.iter().collect::<Vec<_>>().chunks(ADDED_AT_ONCE) {
                if !fill_set(collection, members).await? {
                    repeated += members.len() - sets::add_all(collection, members).await?;
                }
                collection.write_ahead().await?;
            }
        }
        Kind::Builtin(Type::Hash) if elements.has_expiries() => {
            let now = collection.now();
            let all = strings.pairs().zip(expiries).map(|((field, value), at)| (field, value, *at));
            let live: Vec<_> = all.filter(|(_, _, at)| at.is_none_or(|at| now < at)).collect();
            for fields in live.chunks(ADDED_AT_ONCE) {
                let len_before = FIELDS.len(collection);
                hashes::put_all_expiring(collection, fields).await?;
                repeated += len_before + fields.len() - FIELDS.len(collection);
                collection.write_ahead().await?;
            }
        }
        Kind::Builtin(Type::Hash) => {
            for fields in strings.pairs().collect::<Vec<_>>().chunks(ADDED_AT_ONCE) {
                if !fill_hash(collection, fields).await? {
                    repeated += fields.len() - hashes::put_all(collection, fields).await?;
                }
                collection.write_ahead().await?;
            }
        }
        Kind::Builtin(Type::SortedSet) => {
            let members: Vec<_> = strings.iter().zip(scores.iter().copied()).collect();
            for members in members.chunks(ADDED_AT_ONCE) {
                if !loading::fill_if_small(collection, members).await? {
                    repeated += members.len() - scored::add_all(collection, members).await?;
                }
                collection.write_ahead().await?;
            }
        }
        _ => return Err(Refusal::WRONG_TYPE),
    }
    Ok(repeated == 0)
}

/// Fills an empty hash at once, if that is possible.
async fn fill_hash(hash: &mut Collection<'_>, fields: &[(&[u8], &[u8])]) -> Result<bool> {
    let store = hash.store();
    let longest = fields.iter().map(|(field, value)| field.len().max(value.len())).max();
    let is_large = store.exceeds(EncodingLimit::HashEntries, fields.len())
        || store.exceeds(EncodingLimit::HashValue, longest.unwrap_or(0));
    let encoding = if is_large { Encoding::Large } else { Encoding::Listpack };
    FIELDS.fill(hash, encoding, fields).await
}

/// Fills an empty set at once, if that is possible.
async fn fill_set(set: &mut Collection<'_>, members: &[&[u8]]) -> Result<bool> {
    if !set.is_empty() {
        return Ok(false);
    }
    let store = set.store();
    let longest = members.iter().map(|member| member.len()).max().unwrap_or(0);
    let numbers: Option<Vec<i64>> = members.iter().map(|member| parse_integer(member)).collect();
    let encoding = match numbers {
        Some(_) if store.exceeds(EncodingLimit::IntsetEntries, members.len()) => return Ok(false),
        Some(numbers) if numbers.is_sorted() => Encoding::Intset,
        Some(_) => return Ok(false),
        None if store.exceeds(EncodingLimit::SetEntries, members.len()) => Encoding::Large,
        None if store.exceeds(EncodingLimit::SetValue, longest) => Encoding::Large,
        None => Encoding::Listpack,
    };
    let pairs: Vec<(&[u8], &[u8])> = members.iter().map(|member| (*member, &[][..])).collect();
    MEMBERS.fill(set, encoding, &pairs).await
}
