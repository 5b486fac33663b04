//! INCREX: counters that stay within bounds, and get their expiry in the same step.

use ferrokit_engine::{Entry, Update};
use ferrokit_protocol::integer::parse_integer;
use ferrokit_protocol::refusal::{Refusal, Result};

use super::StringEntry;
use crate::algorithms::decimal::{self, Number};
use crate::db::{Counting, Db, Intent};
use crate::listeners::events::Event;
use crate::write_path::Expiry;

const CROSSED_BOUNDS: Refusal = Refusal::text("ERR LBOUND can't be greater than UBOUND");

/// The options of INCREX, for integers or for decimal numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BoundedIncrement<T> {
    /// What is added.
    pub delta: T,
    /// The least result.
    pub lower: Option<T>,
    /// The greatest result.
    pub upper: Option<T>,
    /// SATURATE: a sum beyond a bound becomes that bound. Otherwise it leaves the key unchanged.
    pub saturates: bool,
    /// The expiry of the key afterwards.
    pub expiry: Expiry,
    /// ENX: a key that has an expiry keeps it.
    pub keeps_expiry: bool,
}

/// The number in a key after INCREX, and what was added to it.
pub type Incremented<T> = (T, T);

impl Db<'_> {
    /// INCREX with an integer.
    ///
    /// # Errors
    /// Crossed bounds; `WRONG_TYPE`, `NOT_AN_INTEGER`, a step beyond 64 bits; the engine's errors.
    pub async fn incr_within(
        &mut self,
        key: &[u8],
        increment: BoundedIncrement<i64>,
    ) -> Result<Incremented<i64>> {
        let lower = increment.lower.unwrap_or(i64::MIN);
        let upper = increment.upper.unwrap_or(i64::MAX);
        if lower > upper {
            return Err(CROSSED_BOUNDS);
        }
        let compute = |before: Option<&[u8]>| {
            let before = before.map_or(Some(0), parse_integer).ok_or(Refusal::NOT_AN_INTEGER)?;
            let is_within = |sum: &i64| (lower..=upper).contains(sum);
            if !increment.saturates
                && before.checked_add(increment.delta).filter(is_within).is_none()
            {
                return Ok((None, (before, 0)));
            }
            let sum = before.saturating_add(increment.delta).clamp(lower, upper);
            let added = sum.checked_sub(before);
            let added = added.ok_or(Refusal::text("ERR applied increment would overflow"))?;
            Ok((Some(sum.to_string()), (sum, added)))
        };
        self.change_counter(key, increment, ("incrby", Counting::Integer), compute).await
    }

    /// INCREX with BYFLOAT: returns both numbers as INCRBYFLOAT prints them.
    ///
    /// # Errors
    /// Crossed bounds; `WRONG_TYPE`, `NOT_A_FLOAT`, an infinity; the engine's errors.
    pub async fn incr_by_float_within(
        &mut self,
        key: &[u8],
        increment: BoundedIncrement<Number>,
    ) -> Result<Incremented<String>> {
        const ZERO: Number = Number::Fixed(0);
        let lower = increment.lower.unwrap_or(Number::Float(f64::MIN));
        let upper = increment.upper.unwrap_or(Number::Float(f64::MAX));
        if upper.is_below(lower) {
            return Err(CROSSED_BOUNDS);
        }
        let add = |a, b| decimal::add(a, b).ok_or(Refusal::NOT_FINITE);
        let compute = |before: Option<&[u8]>| {
            let before = before.map_or(Some(ZERO), Number::parse).ok_or(Refusal::NOT_A_FLOAT)?;
            let unchanged = decimal::add(before, ZERO);
            let unchanged = unchanged.ok_or(Refusal::text("ERR value cannot be Infinity"))?;
            let sum = add(before, increment.delta)?;
            let number = Number::parse(sum.as_bytes()).ok_or(Refusal::NOT_FINITE)?;
            let (sum, added) = match (number.is_below(lower), upper.is_below(number)) {
                (false, false) => (sum, add(increment.delta, ZERO)?),
                _ if !increment.saturates => return Ok((None, (unchanged, "0".to_owned()))),
                (true, _) => (add(lower, ZERO)?, add(lower, before.negated())?),
                (_, true) => (add(upper, ZERO)?, add(upper, before.negated())?),
            };
            Ok((Some(sum.clone()), (sum, added)))
        };
        let counting = Counting::Decimal(increment.delta);
        self.change_counter(key, increment, ("incrbyfloat", counting), compute).await
    }

    /// `compute` returns the new text, unless the key stays unchanged, and the answer.
    async fn change_counter<N: Send + Sync, T: Send>(
        &mut self,
        key: &[u8],
        increment: BoundedIncrement<N>,
        (event, counting): (&'static str, Counting),
        compute: impl Fn(Option<&[u8]>) -> Result<(Option<String>, T)> + Sync,
    ) -> Result<T> {
        let now = self.now();
        let mut outcome = Err(Refusal::NOT_LOOKED_AT);
        let mut events = [None; 2];
        let mut change = |current: Option<Entry<'_>>, out: &mut Vec<u8>| {
            events = [None; 2];
            let before = current.map(StringEntry::of).transpose();
            outcome = before.and_then(|before| compute(before.map(|it| it.bytes)));
            let Ok((Some(text), _)) = &outcome else { return Update::Keep };
            let old = current.and_then(|entry| entry.expire_at);
            let is_kept = increment.keeps_expiry && old.is_some();
            let expiry = if is_kept { Expiry::Keep } else { increment.expiry };
            let expire_at = expiry.applied_to(old);
            if matches!(expiry, Expiry::At(at) if at <= now) {
                events[0] = current.map(|_| Event::generic("del"));
                return Update::Delete;
            }
            events[0] = Some(Event::string(event));
            events[1] = match expiry {
                Expiry::At(_) => Some(Event::EXPIRE),
                Expiry::Remove => old.map(|_| Event::generic("persist")),
                Expiry::Keep => None,
            };
            out.extend_from_slice(text.as_bytes());
            Update::Put { expire_at }
        };
        let is_chosen = increment.expiry != Expiry::Keep && !increment.keeps_expiry;
        let intent = Intent { sets_lifetime: is_chosen.then_some(true), counting: Some(counting) };
        self.intending(&intent).update(key, &mut change).await?;
        let (_, answer) = outcome?;
        events[0].into_iter().for_each(|event| self.happened(event, key));
        events[1].into_iter().for_each(|event| self.notify(event, key));
        Ok(answer)
    }
}
