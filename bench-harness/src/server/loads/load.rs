//! [`Load`]: data, a request and its right reply.

use std::ops::Range;

/// A request and its right reply. `template` and `reply` describe their notations.
#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub(super) request: &'static str,
    pub(super) reply: &'static str,
    /// The items of an array, if the reply is one. `reply` is then that of each element.
    pub(super) elements: Option<(u32, u32)>,
    /// Whether the server must get the requests in their order.
    pub(super) is_ordered: bool,
}

impl Step {
    pub(super) const fn new(request: &'static str, reply: &'static str) -> Self {
        Self { request, reply, elements: None, is_ordered: false }
    }

    pub(super) const fn in_order(mut self) -> Self {
        self.is_ordered = true;
        self
    }

    pub(super) const fn for_each_of(mut self, items: Range<u32>) -> Self {
        self.elements = Some((items.start, items.end));
        self
    }
}

/// What the clients do. Only `request` and `on_miss` are measured.
#[derive(Debug, Clone, Copy)]
pub(super) struct Load {
    pub(super) name: &'static str,
    /// Sent for each item before the first turn: in a random order, unless the step is ordered.
    pub(super) data: Option<Step>,
    /// Sent for the items of a turn before it.
    pub(super) before: Option<Step>,
    pub(super) request: Step,
    /// Sent for the items that `request` has not found.
    pub(super) on_miss: Option<Step>,
    /// Sent for the items of a turn after it.
    pub(super) after: Option<Step>,
    /// Reads back what the last turn has written.
    pub(super) confirm: Option<Step>,
    /// Whether a turn has no item twice. That also limits it to the size of the data.
    pub(super) has_distinct_items: bool,
}

impl Load {
    pub(super) const fn new(
        name: &'static str,
        request: &'static str,
        reply: &'static str,
    ) -> Self {
        Self::of(name, Step::new(request, reply))
    }

    pub(super) const fn of(name: &'static str, request: Step) -> Self {
        Self {
            name,
            data: None,
            before: None,
            request,
            on_miss: None,
            after: None,
            confirm: None,
            has_distinct_items: false,
        }
    }

    /// Measures `add`. `remove` follows each turn, so that the collection keeps its size.
    pub(super) const fn adding(name: &'static str, add: Step, remove: Step) -> Self {
        Self { after: Some(remove), has_distinct_items: true, ..Self::of(name, add) }
    }

    /// Measures `remove`. `add` precedes each turn, so that the collection keeps its size.
    pub(super) const fn removing(name: &'static str, add: Step, remove: Step) -> Self {
        Self { before: Some(add), has_distinct_items: true, ..Self::of(name, remove) }
    }

    pub(super) const fn on(mut self, data: Step) -> Self {
        self.data = Some(data);
        self
    }

    pub(super) const fn preceded_by(mut self, request: &'static str, reply: &'static str) -> Self {
        self.before = Some(Step::new(request, reply));
        self
    }

    pub(super) const fn filled_by(mut self, request: &'static str, reply: &'static str) -> Self {
        self.on_miss = Some(Step::new(request, reply));
        self
    }

    pub(super) const fn confirmed_by(mut self, request: &'static str, reply: &'static str) -> Self {
        self.confirm = Some(Step::new(request, reply));
        self
    }

    /// The fewest records with which its replies are right.
    pub(super) fn records_min(&self) -> u64 {
        self.request.elements.map_or(1, |(_, end)| end.into())
    }

    /// Its share of `operations`. A reply of many elements counts once for every ten of them, so
    /// that all loads take a similar time.
    pub(super) fn operations(&self, operations: u64) -> u64 {
        let elements = self.request.elements.map_or(1, |(start, end)| end - start);
        operations.div_ceil(elements.div_ceil(10).into())
    }

    /// Whether its replies stay right when the server evicts keys.
    pub(super) fn tolerates_eviction(&self) -> bool {
        self.data.is_none() && self.before.is_none() && self.after.is_none()
    }
}
