//! A key as a list of operations, each with the set of those that it has seen.

use std::collections::BTreeSet;

use ferrokit_engine::UnixMillis;
use ferrokit_regions::crdt::{Rank, Stamp};

pub(super) const ELEMENTS: u8 = 3;

/// The first number is the element.
#[derive(Debug, Clone, Copy)]
pub(super) enum Action {
    Assign(u8, Rank, i64),
    Add(u8, i64),
    Remove(u8),
    Delete,
    Expire,
    SetLifetime(Option<UnixMillis>),
}

#[derive(Debug)]
pub(super) struct Operation {
    pub(super) action: Action,
    pub(super) stamp: Stamp,
    /// The deadline that its writer saw.
    pub(super) deadline: Option<UnixMillis>,
    pub(super) seen: BTreeSet<usize>,
}

/// The winner of the assignments that nothing has replaced, plus all such increments.
pub(super) fn value(operations: &[Operation], element: u8) -> Option<i64> {
    let replaces =
        |action| matches!(action, Action::Assign(it, ..) | Action::Remove(it) if it == element);
    let mut winner = None;
    let mut terms = Vec::new();
    for operation in survivors(operations, replaces) {
        match operation.action {
            Action::Assign(it, rank, value) if it == element => {
                winner = winner.max(Some((rank, operation.stamp, value)));
            }
            Action::Add(it, amount) if it == element => terms.push(amount),
            _ => {}
        }
    }
    terms.extend(winner.map(|(_, _, value)| value));
    terms.into_iter().reduce(|sum, term| sum + term)
}

/// The longest lifetime that nothing has replaced, if there is one.
pub(super) fn lifetime(operations: &[Operation]) -> Option<Option<UnixMillis>> {
    let is_lifetime = |action| matches!(action, Action::SetLifetime(_));
    let lifetimes = survivors(operations, is_lifetime).filter(|it| is_lifetime(it.action));
    lifetimes.map(|it| it.deadline).max_by_key(|deadline| (deadline.is_none(), *deadline))
}

fn survivors(
    operations: &[Operation],
    replaces: impl Fn(Action) -> bool,
) -> impl Iterator<Item = &Operation> {
    let removes = |it: &&Operation| {
        matches!(it.action, Action::Delete | Action::Expire) || replaces(it.action)
    };
    let removers: Vec<_> = operations.iter().filter(removes).collect();
    let survives = move |index: &usize| !removers.iter().rev().any(|it| it.seen.contains(index));
    (0..operations.len()).filter(survives).map(|index| &operations[index])
}
