//! How a sorted set is stored: a [`Tree`] in the order of the scores, and for the large encoding
//! also a [`Table`] from members to scores. A small set searches the tree for a member.
//!
//! ```text
//! tree    key = ordered score (8) | member    value = empty, or the byte 1 if the score is -0
//! table   key = member                        value = score, big-endian, without trailing zeros
//! ```
//!
//! The removal of a large range detaches subtrees, and leaves their members in the table. Such a
//! member is [forgotten](forget) when its leaf is freed. Until all are, the table is believed only
//! if the tree agrees.

use std::cmp::Ordering;
use std::ops::{ControlFlow, Range};

use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_protocol::score::push_score;
use smallvec::SmallVec;

use super::Collection;
use super::deque::End;
use super::table::Table;
use super::tree::Tree;
use crate::concurrency::{Boxed, MaybeReady};
use crate::drafts::Place;
use crate::layout::changes::{Arithmetic, Increment, Item};
use crate::layout::element::{Element, elements};
use crate::layout::header::Encoding;
use crate::store::settings::EncodingLimit;

pub(crate) const ORDER: Tree = Tree(0);
pub(crate) const SCORES: Table = Table(1);
const SIGN: u64 = 1 << 63;
/// The members that a scan or the removal of a range holds in memory at a time.
const HELD_MEMBERS_MAX: usize = 256;

const NOT_A_NUMBER: Refusal = Refusal::text("ERR resulting score is not a number (NaN)");

const INLINE_BYTES: usize = 64;

type Bytes = SmallVec<[u8; INLINE_BYTES]>;
/// Receives members with their scores.
pub type VisitScored<'a, T = ()> = dyn FnMut(&[u8], f64) -> T + Send + 'a;

pub(crate) fn len(set: &Collection<'_>) -> usize {
    ORDER.len(set)
}

pub(crate) fn is_large(set: &Collection<'_>) -> bool {
    set.encoding() == Encoding::Large
}

pub(crate) fn score_of<'a>(
    set: &'a mut Collection<'_>,
    member: &'a [u8],
) -> MaybeReady<'a, Option<f64>> {
    if is_large(set) && !set.has_detached() {
        return SCORES.get(set, member).map(|packed| packed.map(unpack));
    }
    let score_if_member = move |element: Element<'_>| {
        let is_member =
            |(other, _): &(&[u8], f64)| other.last() == member.last() && *other == member;
        decode(element).filter(is_member).map(|(_, score)| score)
    };
    if !is_large(set) && set.draft.header.sections[ORDER.0].shape == 0 {
        let mut all = elements(set.draft.bytes(Place::Section(ORDER.0)));
        return MaybeReady::ok(all.find_map(|(_, element)| score_if_member(element)));
    }
    MaybeReady::later(move || async move {
        if is_large(set) {
            let Some(score) = SCORES.get(set, member).await?.map(unpack) else { return Ok(None) };
            return Ok(rank(set, member, score).await?.1.then_some(score));
        }
        let mut found = None;
        let mut compare = |element: Element<'_>| {
            found = score_if_member(element);
            if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        ORDER.visit(set, 0..usize::MAX, End::Front, &mut compare).await?;
        Ok(found)
    })
}

/// Returns how many members come before this one, and whether the set has it with this score.
pub(crate) async fn rank(
    set: &mut Collection<'_>,
    member: &[u8],
    score: f64,
) -> Result<(usize, bool)> {
    ORDER.rank(set, &key_of(member, score)).await
}

/// Returns how many members have a lower score.
pub(crate) async fn count_below(set: &mut Collection<'_>, score: f64) -> Result<usize> {
    if score == f64::NEG_INFINITY { Ok(0) } else { Ok(rank(set, &[], score).await?.0) }
}

/// Returns how many members have this score or a lower one.
pub(crate) async fn count_up_to(set: &mut Collection<'_>, score: f64) -> Result<usize> {
    if score == f64::INFINITY { Ok(len(set)) } else { count_below(set, score.next_up()).await }
}

/// Visits the members with these ranks, beginning at one end. Returns `false` if the visitor has
/// ended the visit.
#[inline]
pub(crate) async fn visit_while(
    set: &mut Collection<'_>,
    ranks: Range<usize>,
    from: End,
    mut visit: impl FnMut(&[u8], f64) -> ControlFlow<()> + Send,
) -> Result<bool> {
    let mut is_damaged = false;
    let mut pass_on = |element: Element<'_>| {
        let decoded = decode(element);
        is_damaged = decoded.is_none();
        decoded.map_or(ControlFlow::Break(()), |(member, score)| visit(member, score))
    };
    let is_complete = ORDER.visit(set, ranks, from, &mut pass_on).await?;
    if is_damaged { Err(set.damaged()) } else { Ok(is_complete) }
}

/// Visits the members with these ranks, beginning at one end.
pub(crate) async fn visit_ranks(
    set: &mut Collection<'_>,
    ranks: Range<usize>,
    from: End,
    visit: &mut VisitScored<'_>,
) -> Result<()> {
    let pass_on = |member: &[u8], score: f64| {
        visit(member, score);
        ControlFlow::Continue(())
    };
    visit_while(set, ranks, from, pass_on).await.map(drop)
}

/// Returns the score at a rank, and how that member compares with `other`. It reads no more of a
/// long member than that takes. `None` beyond the last rank.
pub(crate) async fn compare_at(
    set: &mut Collection<'_>,
    rank: usize,
    other: &[u8],
) -> Result<Option<(f64, Ordering)>> {
    let mut found = Some(None);
    let mut compare = |element: Element<'_>| {
        found = decode(element).map(|(member, score)| Some((score, member.cmp(other))));
        ControlFlow::Break(())
    };
    ORDER.visit_starts(set, rank..rank + 1, End::Front, other.len(), &mut compare).await?;
    found.ok_or_else(|| set.damaged())
}

/// Visits all members in ascending order.
pub(crate) async fn for_each(set: &mut Collection<'_>, visit: &mut VisitScored<'_>) -> Result<()> {
    visit_ranks(set, 0..usize::MAX, End::Front, visit).await
}

/// As [`Table::scan`]. A small set is visited in one step.
pub(crate) async fn scan(
    set: &mut Collection<'_>,
    cursor: u64,
    count: usize,
    visit: &mut VisitScored<'_>,
) -> Result<u64> {
    if !is_large(set) {
        return for_each(set, visit).await.map(|()| 0);
    }
    if set.has_detached() {
        return scan_with_checks(set, cursor, count, visit).await;
    }
    SCORES.scan(set, cursor, count, &mut |it| visit(it.key, unpack(it.value))).await
}

fn scan_with_checks<'a>(
    set: &'a mut Collection<'_>,
    mut cursor: u64,
    mut count: usize,
    visit: &'a mut VisitScored<'_>,
) -> Boxed<'a, u64> {
    Box::pin(async move {
        loop {
            let mut candidates = Vec::new();
            let mut keep = |it: Element<'_>| candidates.push((it.key.to_vec(), unpack(it.value)));
            cursor = SCORES.scan(set, cursor, count.min(HELD_MEMBERS_MAX), &mut keep).await?;
            count = count.saturating_sub(candidates.len());
            for (done, (member, score)) in candidates.into_iter().enumerate() {
                if rank(set, &member, score).await?.1 {
                    visit(&member, score);
                }
                set.pace(done).await;
            }
            if cursor == 0 || count == 0 {
                return Ok(cursor);
            }
        }
    })
}

/// Removes the member of a detached leaf from the table, unless it has been added again.
pub(crate) async fn forget(set: &mut Collection<'_>, element: Element<'_>) -> Result<()> {
    let (member, score) = decode(element).ok_or_else(|| set.damaged())?;
    // Another score belongs to the tree, or to another detached leaf.
    if SCORES.get(set, member).await?.map(unpack) == Some(score)
        && !rank(set, member, score).await?.1
    {
        SCORES.remove(set, member).await?;
    }
    Ok(())
}

/// Stores members, and returns how many are new. The encoding changes as in Redis.
pub(crate) async fn add_all(set: &mut Collection<'_>, members: &[(&[u8], f64)]) -> Result<usize> {
    let len_before = len(set);
    let longest = members.iter().map(|(member, _)| member.len()).max().unwrap_or(0);
    make_room(set, members.len(), longest).await?;
    for (done, &(member, score)) in members.iter().enumerate() {
        let before = score_of(set, member).await?;
        put(set, member, before, score).await?;
        set.pace(done).await;
    }
    Ok(len(set).saturating_sub(len_before))
}

/// Fills an empty set that replaces its key, and so is recorded whole. The members must differ, and
/// be in order.
pub(crate) async fn build(set: &mut Collection<'_>, members: &[(Vec<u8>, f64)]) -> Result<()> {
    debug_assert_eq!(len(set), 0);
    if members.iter().any(|(_, score)| score.is_nan()) {
        return Err(NOT_A_NUMBER);
    }
    let longest = members.iter().map(|(member, _)| member.len()).max().unwrap_or(0);
    make_room(set, members.len(), longest).await?;
    let is_large = is_large(set);
    let leaf_element = |(member, score): &(Vec<u8>, f64)| {
        (key_of(member, *score), value_in_tree(is_large, *score))
    };
    ORDER.append_all(set, members.iter().map(leaf_element)).await?;
    if is_large {
        let element_at = |index: usize| (&members[index].0[..], pack(members[index].1));
        SCORES.build(set, members.len(), element_at).await?;
    }
    Ok(())
}

/// As in Redis, only the large encoding keeps the sign of a zero.
#[inline]
fn value_in_tree(is_large: bool, score: f64) -> &'static [u8] {
    if is_large && score.to_bits() == SIGN { &[1] } else { &[] }
}

/// Gives a score to a member whose present score is `before`.
pub(crate) async fn put(
    set: &mut Collection<'_>,
    member: &[u8],
    before: Option<f64>,
    score: f64,
) -> Result<()> {
    if score.is_nan() {
        return Err(NOT_A_NUMBER);
    }
    if let Some(before) = before {
        ORDER.remove(set, &key_of(member, before)).await?;
    } else {
        let count = len(set) + 1;
        make_room(set, count, member.len()).await?;
    }
    let value = value_in_tree(is_large(set), score);
    ORDER.put(set, &key_of(member, score), value).await?;
    if is_large(set) {
        SCORES.put(set, member, &pack(score)).await?;
    }
    describe_change(set, member, before, Some(score));
    Ok(())
}

/// Tells the replicator of a member that is added with the score that it has.
#[inline]
pub(crate) fn describe_unchanged(set: &mut Collection<'_>, member: &[u8], score: f64) {
    set.describe_for_merge(|out| out.add("zadd", &[], &[Item::Unchanged(member, &text_of(score))]));
}

/// Tells the replicator that the next score is a sum.
#[inline]
pub(crate) fn describe_increment(set: &mut Collection<'_>, old: Option<f64>, delta: f64) {
    set.describe_for_merge(|out| {
        let old = old.map(text_of);
        let amount = &text_of(delta);
        let increment = Increment { arithmetic: Arithmetic::Score, amount, old: old.as_deref() };
        out.add("zadd", &[], &[Item::Increment(increment)]);
    });
}

fn text_of(score: f64) -> Vec<u8> {
    let mut text = Vec::new();
    push_score(&mut text, score);
    text
}

/// A score of `None` stands for an absent member.
#[inline]
fn describe_change(set: &mut Collection<'_>, member: &[u8], old: Option<f64>, new: Option<f64>) {
    set.describe_with_old(old, |out, old| {
        let new = new.map(text_of);
        let (command, element) = match &new {
            Some(score) => ("zadd", Item::Scored(member, score)),
            None => ("zrem", Item::Removed(member)),
        };
        match old {
            Some(old) => out.add(command, &[], &[element, Item::Before(member, &text_of(old))]),
            None => out.add(command, &[], &[element]),
        }
    });
}

/// Describes the removal of the members with these ranks, before it.
#[cold]
fn describe_removals<'a>(set: &'a mut Collection<'_>, ranks: Range<usize>) -> Boxed<'a, ()> {
    Box::pin(async move {
        let mut members = Vec::new();
        let mut keep = |member: &[u8], score: f64| members.push((member.to_vec(), score));
        visit_ranks(set, ranks, End::Front, &mut keep).await?;
        members.iter().for_each(|(member, score)| describe_change(set, member, Some(*score), None));
        Ok(())
    })
}

/// Changes to the large encoding, if the small one cannot hold so many members or one so long.
#[inline]
pub(crate) async fn make_room(
    set: &mut Collection<'_>,
    count: usize,
    member_bytes: usize,
) -> Result<()> {
    let store = set.store();
    if !is_large(set)
        && (store.exceeds(EncodingLimit::SortedSetEntries, count)
            || store.exceeds(EncodingLimit::SortedSetValue, member_bytes))
    {
        build_table(set).await?;
    }
    Ok(())
}

fn build_table<'a>(set: &'a mut Collection<'_>) -> Boxed<'a, ()> {
    Box::pin(async move {
        let mut members = Vec::new();
        for_each(set, &mut |member, score| members.push((member.to_vec(), score))).await?;
        set.set_encoding(Encoding::Large);
        for (done, (member, score)) in members.into_iter().enumerate() {
            SCORES.put(set, &member, &pack(score)).await?;
            set.pace(done).await;
        }
        Ok(())
    })
}

/// Removes a member, and returns whether it existed.
pub(crate) async fn remove(set: &mut Collection<'_>, member: &[u8]) -> Result<bool> {
    let Some(score) = score_of(set, member).await? else { return Ok(false) };
    if is_large(set) {
        SCORES.remove(set, member).await?;
    }
    describe_change(set, member, Some(score), None);
    ORDER.remove(set, &key_of(member, score)).await
}

/// Removes the members with ranks that the set has.
pub(crate) async fn remove_ranks(set: &mut Collection<'_>, ranks: Range<usize>) -> Result<()> {
    set.describe_by_reading(|set| {
        set.describe_ranks(ranks.clone(), HELD_MEMBERS_MAX, describe_removals)
    })
    .await?;
    let ranks = ORDER.detach_within(set, ranks).await?;
    let in_table = if is_large(set) { ranks.len() } else { 0 };
    for taken in (0..in_table).step_by(HELD_MEMBERS_MAX) {
        let mut bytes = Bytes::new();
        let mut members = SmallVec::<[Range<usize>; 2]>::new();
        let mut keep = |member: &[u8], _: f64| {
            members.push(bytes.len()..bytes.len() + member.len());
            bytes.extend_from_slice(member);
        };
        let batch = window(ranks.clone(), End::Front, taken, HELD_MEMBERS_MAX);
        visit_ranks(set, batch, End::Front, &mut keep).await?;
        for (done, member) in members.into_iter().enumerate() {
            SCORES.remove(set, &bytes[member]).await?;
            set.pace(done).await;
        }
    }
    ORDER.remove_each(set, ranks).await
}

/// Visits and removes the members with ranks that the set has.
pub(crate) async fn take_ranks(
    set: &mut Collection<'_>,
    ranks: Range<usize>,
    from: End,
    visit: &mut VisitScored<'_>,
) -> Result<()> {
    if ranks.len() != 1 || !is_large(set) {
        visit_ranks(set, ranks.clone(), from, visit).await?;
        return remove_ranks(set, ranks).await;
    }
    // A queue pops one member at a time, and saves a descent here.
    let mut taken = Bytes::new();
    let mut old = None;
    let mut keep = |member: &[u8], score: f64| {
        visit(member, score);
        taken.extend_from_slice(member);
        old = Some(score);
    };
    visit_ranks(set, ranks.clone(), from, &mut keep).await?;
    describe_change(set, &taken, old, None);
    SCORES.remove(set, &taken).await?;
    ORDER.remove_each(set, ranks).await
}

/// Returns up to `count` of the ranks, after skipping some at one end.
pub(crate) fn window(ranks: Range<usize>, from: End, skipped: usize, count: usize) -> Range<usize> {
    let near = skipped.min(ranks.len());
    let far = skipped.saturating_add(count).min(ranks.len());
    match from {
        End::Front => ranks.start + near..ranks.start + far,
        End::Back => ranks.end - far..ranks.end - near,
    }
}

/// Maps scores to integers of the same order. Both zeros give the same integer.
pub(crate) fn ordered(score: f64) -> u64 {
    if score < 0.0 { !score.to_bits() } else { score.to_bits() | SIGN }
}

#[inline]
pub(crate) fn key_of(member: &[u8], score: f64) -> Bytes {
    let score = ordered(score).to_be_bytes();
    let mut inline = [0; INLINE_BYTES];
    let Some(behind_score) = inline.get_mut(score.len()..score.len() + member.len()) else {
        return Bytes::from_vec([&score, member].concat());
    };
    behind_score.copy_from_slice(member);
    inline[..score.len()].copy_from_slice(&score);
    Bytes::from_buf_and_len(inline, score.len() + member.len())
}

#[inline]
fn decode(element: Element<'_>) -> Option<(&[u8], f64)> {
    let (word, member) = element.key.split_first_chunk::<8>()?;
    let word = u64::from_be_bytes(*word);
    let bits = if word < SIGN { !word } else { word ^ SIGN };
    Some((member, if element.value.is_empty() { f64::from_bits(bits) } else { -0.0 }))
}

/// Small integers, which are the most common scores, take two to four bytes.
fn pack(score: f64) -> SmallVec<[u8; 8]> {
    let len = 8 - score.to_bits().trailing_zeros() as usize / 8;
    SmallVec::from_buf_and_len(score.to_be_bytes(), len)
}

fn unpack(packed: &[u8]) -> f64 {
    let shifts = (0..u64::BITS).step_by(8).rev();
    let bytes = packed.iter().zip(shifts).map(|(byte, shift)| u64::from(*byte) << shift);
    f64::from_bits(bytes.sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_scores_keep_their_value_and_their_order() {
        let scores = [f64::NEG_INFINITY, -2.5, -5e-324, 0.0, 5e-324, 0.1, 7.0, f64::INFINITY];
        assert!(scores.is_sorted_by(|a, b| key_of(b"z", *a) < key_of(b"a", *b)));
        for score in scores {
            let key = key_of(b"m", score);
            assert_eq!(decode(Element::new(&key, &[])), Some((b"m".as_slice(), score)));
            assert_eq!(unpack(&pack(score)), score);
        }
        assert_eq!(ordered(-0.0), ordered(0.0));
        assert!(unpack(&pack(-0.0)).is_sign_negative());
    }

    #[test]
    fn a_window_stays_within_its_ranks() {
        assert_eq!(window(10..20, End::Front, 2, 3), 12..15);
        assert_eq!(window(10..20, End::Back, 2, usize::MAX), 10..18);
        assert!(window(10..20, End::Back, usize::MAX, 1).is_empty());
    }
}
