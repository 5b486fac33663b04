//! One key of one store. Like a real one, it forgets the stamps of what is settled.

use std::collections::BTreeMap;

use ferrokit_engine::KeyspaceId;
use ferrokit_regions::crdt::{
    Amount, Arithmetic, Bytes, Cell, Delta, Element, Epoch, Head, Kind, Stamp,
};

use super::model::Action;

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Replica {
    pub(super) head: Head,
    pub(super) cells: BTreeMap<u8, Cell>,
}

impl Replica {
    /// With `is_float`, a seventh of each increment is added, so that the order of sums matters.
    pub(super) fn act(&mut self, action: Action, stamp: Stamp, is_float: bool) -> Delta {
        let mut cells = Vec::new();
        match action {
            Action::Assign(name, rank, value) => {
                let value = value.to_string().into_bytes().into();
                cells.push((name, self.cell(name).assign(stamp, rank, value)));
            }
            Action::Add(name, amount) => {
                let amount = self.amount(name, amount, is_float);
                cells.push((name, self.cell(name).add(stamp, amount)));
            }
            Action::Remove(name) => cells.push((name, self.cell(name).remove(stamp))),
            Action::SetLifetime(deadline) => self.head.set_lifetime(stamp, deadline),
            Action::Delete => self.head.delete(stamp),
            Action::Expire => self.head.expire(stamp),
        }
        if matches!(action, Action::Delete | Action::Expire) {
            self.drop_covered();
            for (name, cell) in &mut self.cells {
                cells.extend(cell.remove_runs(stamp.epoch, None).map(|delta| (*name, delta)));
            }
        } else {
            self.head.write(stamp, self.head.deadline());
        }
        delta_of(self.head.delta(stamp), cells)
    }

    /// Also checks what the joins say of changes.
    pub(super) fn join(&mut self, delta: &Delta) {
        let before = self.head.clone();
        let joined = self.head.join(&delta.head);
        assert_eq!(joined.is_changed, before != self.head);
        for (element, other) in &delta.cells {
            let cell = self.cells.entry(element.name[0]).or_default();
            let before = cell.clone();
            assert_eq!(cell.join(other, &self.head).is_changed, before != *cell);
        }
        if joined.deletes_more || joined.expires_more {
            self.drop_covered();
        }
        self.cells.retain(|_, cell| !cell.is_empty());
    }

    pub(super) fn settle(&mut self, now: Epoch) {
        for cell in self.cells.values_mut() {
            let value = cell.value();
            cell.hide();
            cell.settle(now, &self.head);
            cell.reveal(value.as_deref().unwrap_or_default());
            assert_eq!(cell.value(), value);
            if cell.is_settled(now) {
                let base = |value| Cell::base(self.head.base_epoch(now), Some(value));
                *cell = value.map(base).unwrap_or_default();
            }
        }
        self.cells.retain(|_, cell| !cell.is_empty());
        self.head.settle(now);
        if self.head.is_settled(now) && self.head.lifetime().is_some() {
            self.head = Head::base(now, self.head.deadline());
        }
    }

    pub(super) fn state(&self) -> Delta {
        delta_of(self.head.clone(), self.cells.clone().into_iter().collect())
    }

    pub(super) fn value(&self, name: u8) -> Option<String> {
        Some(String::from_utf8(self.cells.get(&name)?.value()?.to_vec()).unwrap())
    }

    fn amount(&self, name: u8, amount: i64, is_float: bool) -> Amount {
        if !is_float {
            return Amount::integer(amount.into());
        }
        let before = self.value(name).unwrap_or_else(|| "0".into());
        let after = (before.parse::<f64>().unwrap() + amount as f64 / 7.0).to_string();
        Amount::between(Arithmetic::Score, Some(before.as_bytes()), after.as_bytes()).unwrap()
    }

    fn cell(&mut self, name: u8) -> &mut Cell {
        self.cells.entry(name).or_default()
    }

    fn drop_covered(&mut self) {
        for cell in self.cells.values_mut() {
            cell.drop_covered(&self.head);
        }
    }
}

fn delta_of(head: Head, cells: Vec<(u8, Cell)>) -> Delta {
    let element = |name| Element { kind: Kind::Hash, name: Bytes::from_slice(&[name]) };
    let cells = cells.into_iter().map(|(name, cell)| (element(name), cell)).collect();
    Delta { head, cells, ..Delta::new(KeyspaceId(1), b"key") }
}
