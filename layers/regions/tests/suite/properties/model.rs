//! The rules of a merge, without stamps, tombstones or settling.
//!
//! A command states *facts*, and removes facts that it has seen. The model keeps all of them for
//! ever. A key shows the facts of the commits that a store has, except those that one of them removes.

use std::collections::BTreeMap;

use ferrokit_regions::crdt::Epoch;

use crate::harness::{CommitId, Seen};

pub(super) const OBJECT: &str = "{}";
pub(super) const NEVER: u64 = u64::MAX;

#[derive(Clone)]
pub(super) enum Fact {
    /// An element has a value.
    Value(String, String),
    Increment(String, f64),
    /// An array has a further item.
    Item(String, Epoch, String),
    /// A command has chosen a deadline.
    Lifetime(u64),
    /// The last write of a store has left the key with this deadline.
    Write(usize, u64),
}

impl Fact {
    pub(super) fn element(&self) -> Option<&str> {
        match self {
            Self::Value(name, _) | Self::Increment(name, _) | Self::Item(name, ..) => Some(name),
            Self::Lifetime(_) | Self::Write(..) => None,
        }
    }
}

struct Record {
    fact: Fact,
    stated_by: CommitId,
    removed_by: Vec<CommitId>,
}

/// One key. The records are in the order of time.
#[derive(Default)]
pub(super) struct Model(Vec<Record>);

impl Model {
    pub(super) fn state(&mut self, by: CommitId, fact: Fact) {
        self.0.push(Record { fact, stated_by: by, removed_by: Vec::new() });
    }

    pub(super) fn remove(&mut self, by: CommitId, seen: &Seen, which: &dyn Fn(&Fact) -> bool) {
        for record in &mut self.0 {
            if seen.contains(&record.stated_by) && which(&record.fact) {
                record.removed_by.push(by);
            }
        }
    }

    /// The latest value wins, unless one is an object. Increments and items are added to it.
    pub(super) fn elements(&self, seen: &Seen) -> BTreeMap<String, String> {
        let mut facts: Vec<_> = self.facts(seen).collect();
        facts.sort_by_key(|fact| match fact {
            Fact::Value(_, value) => (0, u64::from(value == OBJECT)),
            Fact::Item(_, epoch, _) => (1, epoch.0),
            _ => (1, 0),
        });
        let mut elements = BTreeMap::<String, String>::new();
        for fact in facts {
            let Some(name) = fact.element() else { continue };
            if let Some(value) = value_after(elements.get(name).map(String::as_str), fact) {
                elements.insert(name.to_owned(), value);
            }
        }
        elements
    }

    /// The longest that was chosen, or else the longest that a write has seen.
    pub(super) fn deadline(&self, seen: &Seen) -> u64 {
        let ranked = self.facts(seen).filter_map(|fact| match fact {
            Fact::Lifetime(deadline) => Some((1, *deadline)),
            Fact::Write(_, deadline) => Some((0, *deadline)),
            _ => None,
        });
        ranked.max().map_or(NEVER, |(_, deadline)| deadline)
    }

    fn facts(&self, seen: &Seen) -> impl Iterator<Item = &Fact> {
        let stated = self.0.iter().filter(|it| seen.contains(&it.stated_by));
        stated.filter(|it| !it.removed_by.iter().any(|by| seen.contains(by))).map(|it| &it.fact)
    }
}

/// `None` if the fact does not apply to the value.
fn value_after(value: Option<&str>, fact: &Fact) -> Option<String> {
    match fact {
        Fact::Value(_, value) => Some(value.clone()),
        Fact::Increment(_, by) => {
            Some((value.unwrap_or("0").parse::<f64>().ok()? + by).to_string())
        }
        Fact::Item(.., item) => match value.unwrap_or("[]").strip_suffix(']')? {
            "[" => Some(format!("[{item}]")),
            open => Some(format!("{open},{item}]")),
        },
        Fact::Lifetime(_) | Fact::Write(..) => None,
    }
}
