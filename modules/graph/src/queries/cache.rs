//! [`Cache`]: parsed queries and their plans, by their texts.
//!
//! All graphs share it. A plan is used on any graph that it fits, so no write invalidates anything.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use ferrokit_cypher::syntax::Checked;
use ferrokit_cypher::{Graph, Plan, Result};
use ferrokit_primitives::lock;
use foldhash::HashMap;

const BYTES_MAX: usize = 64 << 20;
/// A longer query has its data in its text, and will hardly come again.
const ENTRY_BYTES_MAX: usize = BYTES_MAX / 32;
/// Graphs of different sizes or indexes need different plans for one text.
const PLANS_MAX: usize = 4;

#[derive(Default)]
pub(super) struct Cache(Mutex<Contents>);

#[derive(Default)]
struct Contents {
    entries: HashMap<Arc<str>, Entry>,
    /// The next candidate for eviction is in front.
    order: VecDeque<Arc<str>>,
    bytes: usize,
}

struct Entry {
    prepared: Arc<Prepared>,
    bytes: usize,
    /// It has been used since it last went to the back, and gets a second chance.
    is_used: bool,
}

pub(super) struct Prepared {
    pub(super) checked: Checked,
    /// About the memory of `checked`. The cache allows as much for each plan.
    pub(super) bytes: usize,
    /// The newest is the first.
    plans: Mutex<Vec<Arc<Plan>>>,
}

impl Cache {
    pub(super) fn get(&self, text: &str) -> Option<Arc<Prepared>> {
        if text.len() > ENTRY_BYTES_MAX {
            return None;
        }
        let mut contents = lock(&self.0);
        let entry = contents.entries.get_mut(text)?;
        entry.is_used = true;
        Some(Arc::clone(&entry.prepared))
    }

    pub(super) fn insert(
        &self,
        text: &str,
        checked: Checked,
        bytes: usize,
        count_max: usize,
    ) -> Arc<Prepared> {
        let prepared = Arc::new(Prepared { checked, bytes, plans: Mutex::default() });
        let bytes = bytes * (1 + PLANS_MAX);
        let mut contents = lock(&self.0);
        if count_max == 0 || bytes > ENTRY_BYTES_MAX || contents.entries.contains_key(text) {
            return prepared;
        }
        contents.trim(count_max - 1, BYTES_MAX - bytes);
        let text = Arc::<str>::from(text);
        let entry = Entry { prepared: Arc::clone(&prepared), bytes, is_used: false };
        contents.entries.insert(Arc::clone(&text), entry);
        contents.order.push_back(text);
        contents.bytes += bytes;
        prepared
    }

    pub(super) fn trim(&self, count_max: usize) {
        lock(&self.0).trim(count_max, BYTES_MAX);
    }

    /// The number of queries, and about their memory.
    pub(super) fn size(&self) -> (usize, usize) {
        let contents = lock(&self.0);
        (contents.entries.len(), contents.bytes)
    }
}

impl Contents {
    fn trim(&mut self, count_max: usize, bytes_max: usize) {
        while (self.entries.len() > count_max || self.bytes > bytes_max)
            && let Some(text) = self.order.pop_front()
            && let Some(entry) = self.entries.get_mut(&text)
        {
            if std::mem::take(&mut entry.is_used) {
                self.order.push_back(text);
            } else {
                self.bytes -= entry.bytes;
                self.entries.remove(&text);
            }
        }
    }
}

impl Prepared {
    pub(super) fn plan_for(&self, graph: &mut dyn Graph) -> Result<Arc<Plan>> {
        // The lock is released before a look at the graph, which may wait.
        let known = |index: usize| lock(&self.plans).get(index).cloned();
        for plan in (0..PLANS_MAX).map_while(known) {
            if plan.fits(graph)? {
                return Ok(plan);
            }
        }
        let plan = Arc::new(Plan::new(&self.checked, graph)?);
        if plan.extra_bytes() > self.bytes {
            return Ok(plan);
        }
        let mut plans = lock(&self.plans);
        plans.insert(0, Arc::clone(&plan));
        plans.truncate(PLANS_MAX);
        Ok(plan)
    }
}
