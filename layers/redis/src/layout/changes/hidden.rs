//! The parts of a change that only a replicator gets. They are never stored.

use super::{Change, Item, Subject, push_step};

const SETS_LIFETIME: u8 = 1 << 3;
const WAS_ABSENT: u8 = 1 << 4;
const IS_EMPTIED: u8 = 1 << 5;
const FOR_REPLICATOR: u8 = 1 << 6;
const FOR_OTHERS: u8 = 1 << 7;

/// How the change of a shared key came about. For other readers all is `false`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Hints {
    /// The write of a string or of a whole value has chosen `expire_at`, as SET and COPY do. KEEPTTL,
    /// APPEND, INCR and HSET keep it. The commands `pexpireat` and `persist` always choose it.
    pub sets_lifetime: bool,
    /// A [`Create`](super::Op::Create) has found no key. Otherwise it replaces a value. A plain SET
    /// does not look.
    pub was_absent: bool,
    /// A [`Delete`](super::Op::Delete) is the loss of the last element. The changes before it
    /// have removed all elements.
    pub is_emptied: bool,
    pub(crate) audience: Audience,
}

/// The readers of a change.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Audience {
    #[default]
    All,
    Replicator,
    /// The feeds and the tap.
    Others,
}

impl Hints {
    pub(super) fn flags(self) -> u8 {
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        flag(self.sets_lifetime, SETS_LIFETIME)
            | flag(self.was_absent, WAS_ABSENT)
            | flag(self.is_emptied, IS_EMPTIED)
            | flag(self.audience == Audience::Replicator, FOR_REPLICATOR)
            | flag(self.audience == Audience::Others, FOR_OTHERS)
    }

    pub(super) fn of(flags: u8) -> Self {
        Self {
            sets_lifetime: flags & SETS_LIFETIME != 0,
            was_absent: flags & WAS_ABSENT != 0,
            is_emptied: flags & IS_EMPTIED != 0,
            audience: match flags & (FOR_REPLICATOR | FOR_OTHERS) {
                FOR_REPLICATOR => Audience::Replicator,
                FOR_OTHERS => Audience::Others,
                _ => Audience::All,
            },
        }
    }
}

impl<'a> Change<'a> {
    /// The value of the first [hidden note](Item::Hidden) with this name.
    pub fn hidden(&self, name: &str) -> Option<&'a [u8]> {
        self.items().find_map(|item| match item {
            Item::Hidden(found, value) if found == name.as_bytes() => Some(value),
            _ => None,
        })
    }

    /// Appends this change as the feeds and the tap get it. One whose items are all hidden is left out.
    pub(crate) fn push_visible(&self, out: &mut Vec<u8>) {
        let mut visible = self.items().filter(|item| !item.is_hidden()).peekable();
        let is_all_hidden = !self.items.is_empty() && visible.peek().is_none();
        if is_all_hidden || self.hints.audience == Audience::Replicator {
            return;
        }
        Subject { hints: Hints::default(), ..self.subject }.encode(out);
        push_step(out, self.command, |out| visible.for_each(|item| item.encode(out)));
    }
}
