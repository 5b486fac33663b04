//! Commands on sorted sets: ZADD, ZRANGE, ZPOPMIN, ZUNION and others.
//!
//! Members are ordered by score, and by their bytes if scores are equal. [`End::Front`](crate::End::Front) has the
//! lowest score.

mod combine;
mod commands;
pub(crate) mod loading;
mod ranges;

use ferrokit_protocol::refusal::Result;
use ferrokit_protocol::score::Precision;
use ferrokit_work::Holding;

pub use self::combine::{Aggregate, Combination, InputScores};
pub use self::ranges::{Interval, MemberBound, Selection};
use crate::algorithms::paced;
pub use crate::collection::scored::VisitScored;
use crate::collection::{Collection, scored};
use crate::listeners::events::{Event, EventClass};

/// A member with its score.
pub type Scored = (Vec<u8>, f64);
/// Receives members with their scores, and the precision in which ZSCAN prints those.
pub type VisitScanned<'a> = dyn FnMut(&[u8], f64, Precision) + Send + 'a;

/// The conditions of ZADD. A member is written if it meets all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AddConditions {
    /// NX: the member is new.
    pub if_absent: bool,
    /// XX: the member exists.
    pub if_present: bool,
    /// GT: the member is new, or its score rises.
    pub if_greater: bool,
    /// LT: the member is new, or its score falls.
    pub if_less: bool,
}

impl AddConditions {
    fn admit(self, before: Option<f64>, score: f64) -> bool {
        let Some(before) = before else { return !self.if_present };
        !(self.if_absent || self.if_greater && score <= before || self.if_less && score >= before)
    }
}

/// What ZADD has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Added {
    /// Members that are new.
    pub new: usize,
    /// Members that are new or have another score.
    pub changed: usize,
}

/// The memory that a list of these takes.
pub(crate) fn bytes_of_members(members: &[Scored]) -> usize {
    members.iter().map(|(member, _)| Holding::bytes_of_copy(member.len())).sum()
}

async fn put_in_order(members: &mut Vec<Scored>) -> Result<()> {
    let compare =
        |a: &Scored, b: &Scored| (scored::ordered(a.1), &a.0).cmp(&(scored::ordered(b.1), &b.0));
    paced::sort_by(members, compare).await
}

/// Commits with an event, if any member is `affected`. Returns that number.
async fn commit(set: &mut Collection<'_>, event: &'static str, affected: usize) -> Result<usize> {
    if affected > 0 {
        set.notify(Event::new(EventClass::SORTED_SET, event));
        set.commit().await?;
    } else {
        set.confirm_members().await?;
    }
    Ok(affected)
}

/// Commits a set that replaces its key, with an event unless it is empty. Returns its size.
async fn commit_result(set: &mut Collection<'_>, event: &'static str) -> Result<usize> {
    let len = scored::len(set);
    if len > 0 {
        set.notify(Event::new(EventClass::SORTED_SET, event));
    }
    set.commit().await.map(|()| len)
}
