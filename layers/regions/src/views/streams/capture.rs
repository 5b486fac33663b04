//! [`Capture`]: finds what the commands on a stream have done that other regions must learn.

use ferrokit_redis::changes::{Change, Item};
use ferrokit_redis::streams::StreamId;
use ferrokit_redis::{Result, Store};

use super::names::{Incarnation, Name, encode_fields, encode_numbers, id_in};
use super::record::Record;
use crate::crdt::{Bytes, Rank};
use crate::state::Local;
use crate::views::side::{argument, malformed};
use crate::views::{Operation, no_merge};

pub(super) struct Capture<'a> {
    pub(super) store: &'a Store,
    pub(super) local: &'a Local,
    pub(super) record: &'a mut Record,
    pub(super) out: &'a mut Vec<Operation>,
}

impl Capture<'_> {
    /// Gives the stream an element that outlasts its entries and groups, unless it has that.
    pub(super) fn keep_stream(&mut self) {
        self.record.set_exists(true);
        if !self.record.elements().contains_key(&Name::Stream.encode()) {
            self.assign(Name::Stream, &[]);
        }
    }

    pub(super) fn change(&mut self, change: &Change<'_>) -> Result<()> {
        let understood = match change.command {
            "xadd" if change.note("placeholder").is_some() => Some(()),
            "xadd" => self.add(change),
            "xdel" => {
                let names = hidden_ids(change).map(|id| Name::Entry(id).encode());
                self.out.extend(names.map(|name| Operation::Remove { name }));
                Some(())
            }
            "xgroup create" => self.create_group(change),
            "xgroup destroy" => argument(change, 0).map(|group| self.destroy_group(group)),
            // With gaps, a prefix would cover entries that this store has not seen.
            "xack" if change.hidden("group").is_none() || self.local.may_have_gaps() => Some(()),
            "xack" => self.acknowledge(change),
            // An `xdel` names the entries of a trim. All the rest is local.
            "xtrim" | "xclaim" | "xnack" | "xsetid" | "xcfgset" | "xidmprecord" => Some(()),
            "xgroup setid" | "xgroup createconsumer" | "xgroup delconsumer" => Some(()),
            command => return Err(no_merge(change.key, command)),
        };
        understood.ok_or_else(|| malformed(change.key))
    }

    fn add(&mut self, change: &Change<'_>) -> Option<()> {
        let name = Name::Entry(StreamId::parse(argument(change, 0)?, 0)?).encode();
        let value = encode_fields(change.items().filter_map(|item| match item {
            Item::Put(name, value) => Some((name, value)),
            _ => None,
        }));
        self.out.push(Operation::Assign { name, value, rank: Rank::Normal });
        Some(())
    }

    fn create_group(&mut self, change: &Change<'_>) -> Option<()> {
        let group = argument(change, 0)?;
        let start = StreamId::parse(argument(change, 1)?, 0)?;
        let number = self.store.env().random.next_u64();
        self.assign(Name::Group(Incarnation { group, number }), &[start.millis, start.sequence]);
        Some(())
    }

    fn destroy_group(&mut self, group: &[u8]) {
        let mut kept = self.record.incarnations();
        kept.retain(|it| it.group != group);
        // This also finds the prefixes that have raced with an earlier destruction.
        let is_gone = |name: &Name<'_>| match name {
            Name::Group(it) | Name::Prefix(it, _) => !kept.contains(it),
            Name::Stream | Name::Entry(_) => false,
        };
        let gone = self.record.iter().map(|(name, _)| name).filter(is_gone);
        self.remove(gone.map(Name::encode).collect());
    }

    fn acknowledge(&mut self, change: &Change<'_>) -> Option<()> {
        let group = change.hidden("group")?;
        let first = id_in(change.hidden("first")?)?;
        // A stream that has just expired has no groups.
        let incarnation = self.record.incarnations().into_iter().find(|it| it.group == group);
        let Some(Incarnation { number, .. }) = incarnation else { return Some(()) };
        // Each run of a primary is an origin, so their prefixes must go with their entries.
        let is_useless = |(name, value): &(Name<'_>, &[u8])| {
            matches!(name, Name::Prefix(..))
                && (first == StreamId::MIN || id_in(value) < Some(first))
        };
        self.remove(self.record.iter().filter(is_useless).map(|(name, _)| name.encode()).collect());
        for id in hidden_ids(change) {
            let name = Name::Prefix(Incarnation { group, number }, id.origin());
            if self.record.elements().get(&name.encode()).and_then(|it| id_in(it)) < Some(id) {
                self.assign(name, &[id.millis, id.sequence, self.local.writer().0]);
            }
        }
        Some(())
    }

    fn assign(&mut self, name: Name<'_>, numbers: &[u64]) {
        let name = name.encode();
        let value = encode_numbers(numbers);
        self.record.set(name.clone(), Some(value.clone()));
        self.out.push(Operation::Assign { name, value, rank: Rank::Normal });
    }

    fn remove(&mut self, names: Vec<Bytes>) {
        for name in names {
            self.record.set(name.clone(), None);
            self.out.push(Operation::Remove { name });
        }
    }
}

fn hidden_ids(change: &Change<'_>) -> impl Iterator<Item = StreamId> {
    change.items().filter_map(|item| match item {
        Item::Hidden(b"id", id) => id_in(id),
        _ => None,
    })
}
