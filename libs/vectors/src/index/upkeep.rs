//! Brings the graph up to date, one node at a time.

use std::io;

use super::{Graph, Index};
use crate::codec::Vector;
use crate::graph::{self, ChangedList, Entry, Linking, Progress, Walk};

/// How one vector joins or leaves the graph of an [`Index`].
#[derive(Debug)]
pub struct Plan {
    version: u64,
    slot: u32,
    step: Step,
    changes: Vec<ChangedList>,
}

#[derive(Debug)]
enum Step {
    Link { vector: Vector, level: usize },
    Unlink { entry: Option<Entry> },
}

impl Index {
    /// The vectors that have yet to join or to leave the graph.
    pub fn backlog(&self) -> usize {
        self.graph.as_ref().map_or(0, |graph| (graph.waiting.len() + graph.removed.len()) as usize)
    }

    /// Works out the next step of the backlog, if there is one. That costs as much as a search.
    /// There is none while a [`Saving`](super::Saving) exists.
    pub fn plan(&self) -> Option<Plan> {
        let graph = self.graph.as_ref().filter(|_| !self.is_being_saved())?;
        // Removals come first: they are cheaper, and free slots for what is inserted meanwhile.
        match graph.removed.min() {
            Some(slot) => Some(self.plan_unlink(graph, slot)),
            None => self.plan_link(graph, graph.waiting.min()?),
        }
    }

    /// Carries out a plan of this index, which takes microseconds. It does nothing if another plan
    /// was applied since, the vector was removed, or the index is being saved.
    ///
    /// # Errors
    /// An array cannot grow. The step then stays in the backlog.
    pub fn apply(&mut self, plan: Plan) -> io::Result<()> {
        let is_current = |graph: &Graph| graph.version == plan.version && !self.is_being_saved();
        let is_valid = self.graph.as_ref().is_some_and(is_current);
        let Some(graph) = self.graph.as_mut().filter(|_| is_valid) else { return Ok(()) };
        let slot = plan.slot;
        match plan.step {
            Step::Link { vector, level } => {
                if !graph.waiting.contains(slot) || self.slots.vector(slot) != Some(&vector) {
                    return Ok(());
                }
                graph.lists.add(slot, level)?;
                graph.waiting.remove(slot);
                if graph.entry.is_none_or(|entry| level > entry.level) {
                    graph.entry = Some(Entry { node: slot, level });
                }
            }
            Step::Unlink { entry } => {
                graph.lists.remove(slot);
                graph.removed.remove(slot);
                graph.entry = entry;
                self.slots.free(slot);
            }
        }
        for change in &plan.changes {
            graph.lists.set(change.node, change.level, &change.links);
        }
        graph.version += 1;
        Ok(())
    }

    fn plan_link(&self, graph: &Graph, slot: u32) -> Option<Plan> {
        let nodes = self.nodes(graph);
        let vector = Vector::from(self.slots.vector(slot)?);
        let level = graph.shape.level_for(graph.version);
        let mut candidates = Vec::new();
        if let Some(entry) = graph.entry {
            let mut walk = Walk::for_node(vector.clone(), level, entry, graph.shape.build_width());
            while walk.advance(&nodes, usize::MAX) != Progress::Done {}
            candidates = walk.candidates();
        }
        let Linking { level, changes } =
            graph::link(&nodes, graph.shape, slot, &vector, level, &candidates);
        Some(Plan { version: graph.version, slot, step: Step::Link { vector, level }, changes })
    }

    fn plan_unlink(&self, graph: &Graph, slot: u32) -> Plan {
        let nodes = self.nodes(graph);
        let entry = match graph.entry {
            Some(entry) if entry.node == slot => {
                graph::successor(&nodes, entry).or_else(|| self.highest_node(graph, Some(slot)))
            }
            entry => entry,
        };
        let changes = graph::unlink(&nodes, graph.shape, slot);
        Plan { version: graph.version, slot, step: Step::Unlink { entry }, changes }
    }

    pub(super) fn highest_node(&self, graph: &Graph, except: Option<u32>) -> Option<Entry> {
        let entry = |node| Some(Entry { node, level: graph.lists.levels(node).checked_sub(1)? });
        let others = (0..self.slots.count()).filter(|&node| Some(node) != except);
        others.filter_map(entry).max_by_key(|entry| entry.level)
    }
}
