//! [`Intent`]: what the write of a shared string means, beyond its bytes.

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::integer::{parse_integer, push_integer};
use ferrokit_protocol::refusal::{Refusal, Result};

use crate::algorithms::decimal::{self, Number};
use crate::algorithms::hyperloglog::HyperLogLog;
use crate::layout::changes::{Arithmetic, Increment, Item, Subject};
use crate::write_path::Expiry;

const ZERO: Number = Number::Fixed(0);

/// What the writes of a view mean to a [replicator](crate::shared).
#[derive(Debug, Clone, Copy)]
pub(crate) struct Intent {
    /// Whether the command chooses the key's lifetime. Otherwise a put does, and so does any write
    /// that changes it.
    pub(crate) sets_lifetime: Option<bool>,
    pub(crate) counting: Option<Counting>,
}

/// How a command increments a string.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Counting {
    Integer,
    /// By this number, unless a bound is in the way.
    Decimal(Number),
    Registers,
}

impl Intent {
    pub(crate) const NONE: Self = Self { sets_lifetime: None, counting: None };

    pub(crate) const fn counting(counting: Counting) -> Self {
        Self { sets_lifetime: None, counting: Some(counting) }
    }

    /// That of SET with this option.
    pub(crate) fn of_set(expiry: Expiry) -> &'static Self {
        match expiry {
            Expiry::Keep => &Self { sets_lifetime: Some(false), counting: None },
            _ => &Self { sets_lifetime: Some(true), counting: None },
        }
    }

    /// Whether a write other than a put has chosen the expiry `new`.
    pub(super) fn chooses(&self, old: Option<UnixMillis>, new: Option<UnixMillis>) -> bool {
        self.sets_lifetime.unwrap_or(old != new)
    }
}

impl Counting {
    /// Appends the change of an increment.
    pub(super) fn push(
        self,
        out: &mut Vec<u8>,
        subject: Subject<'_>,
        old: Option<&[u8]>,
        new: &[u8],
    ) -> Result<()> {
        let (arithmetic, amount) = match self {
            Self::Integer => (Arithmetic::Integer, integer_between(old, new)?),
            Self::Decimal(delta) => (Arithmetic::Decimal, decimal_between(old, new, delta)?),
            Self::Registers => (Arithmetic::Registers, raised_registers(old, new)?),
        };
        let increment = Increment { arithmetic, amount: &amount, old };
        subject.push(out, "set", &[Item::Increment(increment), Item::Value(new)]);
        Ok(())
    }
}

fn integer_between(old: Option<&[u8]>, new: &[u8]) -> Result<Vec<u8>> {
    let old = old.map_or(Some(0), parse_integer).ok_or(Refusal::NOT_AN_INTEGER)?;
    let new = parse_integer(new).ok_or(Refusal::NOT_AN_INTEGER)?;
    let mut text = Vec::new();
    push_integer(&mut text, new.checked_sub(old).ok_or(Refusal::OVERFLOW)?);
    Ok(text)
}

fn decimal_between(old: Option<&[u8]>, new: &[u8], delta: Number) -> Result<Vec<u8>> {
    let old = old.map_or(Some(ZERO), Number::parse).ok_or(Refusal::NOT_A_FLOAT)?;
    let amount = match decimal::add(old, delta) {
        Some(sum) if sum.as_bytes() == new => decimal::add(delta, ZERO),
        _ => Number::parse(new).and_then(|bound| decimal::add(bound, old.negated())),
    };
    Ok(amount.ok_or(Refusal::NOT_FINITE)?.into_bytes())
}

fn raised_registers(old: Option<&[u8]>, new: &[u8]) -> Result<Vec<u8>> {
    let old = HyperLogLog::of(old)?.view().registers()?;
    let new = HyperLogLog::of(Some(new))?.view().registers()?;
    let mut raised = Vec::new();
    for (index, (old, new)) in (0_u16..).zip(old.into_iter().zip(new)) {
        if new > old {
            raised.extend(index.to_be_bytes());
            raised.push(new);
        }
    }
    Ok(raised)
}
