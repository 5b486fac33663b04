//! [`Kind`]: what a server has beside its keys and libraries.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use ferrokit_engine::Result;

use super::pair::{Difference, Pair};
use super::peer::Value;

pub(super) struct Kind {
    pub(super) name: &'static str,
    listing: &'static [&'static [u8]],
    /// It has keys of its own, so even Redis must not lack it.
    has_keys: bool,
    /// The command that describes one, and the fields that decide what it gets and where that goes.
    description: Option<(&'static [u8], &'static [&'static str])>,
}

pub(super) const TENANT: Kind =
    Kind { name: "tenant", listing: &[b"TENANT", b"LIST"], has_keys: true, description: None };
pub(super) const PIPELINE: Kind = Kind {
    name: "pipeline",
    listing: &[b"PIPELINE.LIST"],
    has_keys: false,
    description: Some((
        b"PIPELINE.INFO",
        &["database", "source", "stream", "sink", "function", "deadletter", "whole"],
    )),
};
/// Each database has its own of these two.
pub(super) const FEED: Kind = Kind {
    name: "feed",
    listing: &[b"CDC.LIST"],
    has_keys: false,
    description: Some((b"CDC.INFO", &["prefixes", "before"])),
};
pub(super) const INDEX: Kind = Kind {
    name: "index",
    listing: &[b"FT._LIST"],
    has_keys: false,
    description: Some((
        b"FT.INFO",
        &["index_definition", "attributes", "index_options", "stopwords_list"],
    )),
};

/// The outcome of one look.
#[derive(Default)]
pub(super) struct Listed {
    pub(super) differing: BTreeMap<Vec<u8>, Difference>,
    /// What has not been compared.
    pub(super) omission: Option<String>,
}

impl Pair<'_> {
    pub(super) fn compare_definitions(&mut self, kind: &Kind) -> Result<Listed> {
        let name = kind.name;
        let [first, second] = &mut self.peers;
        let (Some(one), Some(other)) = (first.names(kind.listing)?, second.names(kind.listing)?)
        else {
            let omission = Some(format!("any {name}, which this user may not list"));
            return Ok(Listed { omission, ..Listed::default() });
        };
        let counts = kind.has_keys || !(first.is_redis || second.is_redis);
        if !counts {
            let lacking = Vec::from_iter(one.symmetric_difference(&other));
            let omission =
                shown(&lacking).map(|it| format!("the {name} {it}, which only one server has"));
            return Ok(Listed { omission, ..Listed::default() });
        }
        let missing = |names: &BTreeSet<Vec<u8>>, others, side| {
            Vec::from_iter(names.difference(others).map(|it| (it.clone(), self.missing_on(side))))
        };
        let differing = [missing(&one, &other, 1), missing(&other, &one, 0)].concat();
        let mut listed = Listed { differing: differing.into_iter().collect(), omission: None };
        let common = Vec::from_iter(one.intersection(&other));
        if kind.has_keys {
            let advice = "compare with one of its users in each ADDRESS";
            listed.omission =
                shown(&common).map(|it| format!("the keys of the {name} {it}; {advice}"));
        }
        self.compare_descriptions(kind, &common, &mut listed)?;
        Ok(listed)
    }

    fn compare_descriptions(
        &mut self,
        kind: &Kind,
        names: &[&Vec<u8>],
        listed: &mut Listed,
    ) -> Result<()> {
        let Some((command, fields)) = kind.description else { return Ok(()) };
        let [first, second] = &mut self.peers;
        let mut refused = Vec::new();
        for &name in names {
            let replies = [first.ask_any(&[command, name])?, second.ask_any(&[command, name])?];
            if replies.iter().any(|reply| reply.error().is_some()) {
                refused.push(name);
                continue;
            }
            let difference = fields.iter().find_map(|field| {
                let values = replies.each_ref().map(|reply| in_any_order(reply.field(field)));
                Difference::between(&format!("the field '{field}' differs"), values)
            });
            listed.differing.extend(difference.map(|it| (name.clone(), it)));
        }
        if let Some(refused) = shown(&refused) {
            let kind = kind.name;
            listed.omission =
                Some(format!("the {kind} {refused}, which a server does not describe"));
        }
        Ok(())
    }
}

/// The order of prefixes, attributes and stop words has no effect on the data.
fn in_any_order(value: &Value) -> Vec<String> {
    let items = if let Value::Array(items) = value { items } else { slice::from_ref(value) };
    let mut items = Vec::from_iter(items.iter().map(|item| format!("{item:?}")));
    items.sort_unstable();
    items
}

/// The first name, and how many follow.
fn shown(names: &[&Vec<u8>]) -> Option<String> {
    let first = names.first()?.escape_ascii();
    Some(match names.len() - 1 {
        0 => format!("\"{first}\""),
        more => format!("\"{first}\" and {more} more"),
    })
}
