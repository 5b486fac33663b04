//! Ids, counts and keys in the arguments of the commands on streams.

use ferrokit_redis::streams::{References, StreamId};
use ferrokit_redis::{Refusal, RefusalKind, Result};
use ferrokit_server_core::commands::context::Context;
use smallvec::SmallVec;

pub(super) const INVALID_ID: Refusal =
    Refusal::text("ERR Invalid stream ID specified as stream command argument");

/// Ids in a row. A few need no allocation.
pub(super) type Ids = SmallVec<[StreamId; 4]>;

pub(super) fn id(text: &[u8]) -> Result<StreamId> {
    StreamId::parse(text, 0).ok_or(INVALID_ID)
}

/// An id, `-` or `+`.
pub(super) fn id_or_extreme(text: &[u8], default_sequence: u64) -> Result<StreamId> {
    match text {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        _ => StreamId::parse(text, default_sequence).ok_or(INVALID_ID),
    }
}

/// The first id of a range. An id behind `(` is excluded.
pub(super) fn range_start(text: &[u8]) -> Result<StreamId> {
    let [b'(', excluded @ ..] = text else { return id_or_extreme(text, 0) };
    id(excluded)?.successor().ok_or(Refusal::text("ERR invalid start ID for the interval"))
}

/// The last id of a range. An id behind `(` is excluded.
pub(super) fn range_end(text: &[u8]) -> Result<StreamId> {
    let [b'(', excluded @ ..] = text else { return id_or_extreme(text, u64::MAX) };
    let excluded = StreamId::parse(excluded, u64::MAX).ok_or(INVALID_ID)?;
    excluded.predecessor().ok_or(Refusal::text("ERR invalid end ID for the interval"))
}

/// Whether argument `index` is this word, and another argument follows.
pub(super) fn is_option(cx: &Context<'_>, index: usize, word: &str) -> bool {
    index + 1 < cx.args.len() && cx.args.is(index, word)
}

/// Argument `index` as KEEPREF, DELREF or ACKED.
pub(super) fn references(cx: &Context<'_>, index: usize) -> Option<References> {
    let named = [
        ("keepref", References::Keep),
        ("delref", References::Remove),
        ("acked", References::Respect),
    ];
    named.into_iter().find(|(name, _)| cx.args.is(index, name)).map(|(_, references)| references)
}

/// Argument `index` as a count. `None` if it is negative.
pub(super) fn count(cx: &Context<'_>, index: usize) -> Result<Option<usize>> {
    let count = cx.args.integer(index)?;
    Ok((count >= 0).then_some(usize::try_from(count).unwrap_or(usize::MAX)))
}

pub(super) fn syntax(why: &str) -> Refusal {
    Refusal::Text(format!("ERR syntax error, {why}").into())
}

/// Whether a stream has a group, or `None` if the key is absent. Counts a hit or a miss.
pub(super) async fn look_up(
    cx: &mut Context<'_>,
    key: &[u8],
    group: &[u8],
) -> Result<Option<bool>> {
    let found = cx.db.stream_has_group(key, group).await;
    let exists = match &found {
        Ok(found) => found.is_some(),
        Err(refusal) => refusal.kind() == RefusalKind::WrongType,
    };
    cx.db.looked_up(key, exists);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excluded_bound_becomes_its_neighbour() {
        assert_eq!(range_start(b"(5").ok(), Some(StreamId::new(5, 1)));
        assert_eq!(range_end(b"(5-0").ok(), Some(StreamId::new(4, u64::MAX)));
        assert_eq!(range_end(b"5").ok(), Some(StreamId::new(5, u64::MAX)));
        for text in ["(", "(+", "(0-0"] {
            assert!(range_end(text.as_bytes()).is_err(), "{text}");
        }
    }
}
