//! [`Selection`]: finds the values of a stored document that a path selects.
//!
//! It reads only the long values that the path enters. It recurses only into filters and functions.

mod filters;
mod functions;
mod numbers;
mod slices;

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ferrokit_module::Result;
use ferrokit_module::types::ValueReader;
use ferrokit_module::work::Holding;
use regex::bytes::Regex;

use self::slices::Slice;
use crate::limits::{MATCHES_MAX, work_max};
use crate::pacer::Pacer;
use crate::path::{Path, Query, Segment, Selector, Step, from_start};
use crate::refusals::{TOO_MANY_MATCHES, TOO_MUCH_WORK};
use crate::stored::{self, arrays, objects};
use crate::value::Kind;
use crate::value::packed::{self, Pairs, Values, tag};

/// What a look at a value counts beside its bytes.
const VISIT_BYTES: usize = 8;
/// What a node takes beside its value: its place in a growing list, and in the list of results.
const NODE_BYTES: usize = 3 * size_of::<Node>();
/// What its trail adds, with the location that is made of it.
const TRAIL_BYTES: usize = 256;

/// The evaluation of one command's paths.
pub(crate) struct Selection<'s, 'c> {
    pub(crate) reader: &'s mut ValueReader<'c>,
    root: Bytes,
    work_left: u64,
    pacer: Pacer,
    /// The memory of the nodes that the running queries have listed, and the most that this has been.
    listed_bytes: usize,
    memory: Holding,
    /// The values of the path's operands that begin with `$`, by their numbers.
    absolute_operands: HashMap<usize, Vec<Bytes>>,
    /// The patterns that were compiled during the evaluation, and whether they must match a whole
    /// string. `None` for one that is invalid.
    patterns: HashMap<(Bytes, bool), Option<Arc<Regex>>>,
}

/// A stored value that a path has reached.
#[derive(Clone)]
struct Node {
    value: Bytes,
    /// `None` if nobody asks for the way.
    trail: Option<Arc<Trail>>,
}

/// The way to a node, backwards.
enum Trail {
    Root,
    Step(Arc<Trail>, Step),
}

impl Node {
    fn child(&self, value: Bytes, step: impl FnOnce() -> Step) -> Self {
        let trail = self.trail.clone().map(|parent| Arc::new(Trail::Step(parent, step())));
        Self { value, trail }
    }

    fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        let mut trail = self.trail.as_deref();
        while let Some(Trail::Step(parent, step)) = trail {
            steps.push(step.clone());
            trail = Some(parent);
        }
        steps.reverse();
        steps
    }
}

impl<'s, 'c> Selection<'s, 'c> {
    pub(crate) fn new(reader: &'s mut ValueReader<'c>, root: Bytes, document_bytes: usize) -> Self {
        Self {
            reader,
            root,
            work_left: work_max(document_bytes),
            pacer: Pacer::default(),
            listed_bytes: 0,
            memory: Holding::default(),
            absolute_operands: HashMap::new(),
            patterns: HashMap::new(),
        }
    }

    /// Returns the stored values that a path selects, or the packed ones that it computes.
    pub(crate) async fn values(&mut self, path: &Path) -> Result<Vec<Bytes>> {
        self.absolute_operands.clear();
        let root = self.root.clone();
        match &path.projection {
            None => self.values_from(root, &path.query).await,
            Some(projection) => Box::pin(self.operand(projection, &root)).await,
        }
    }

    /// Returns the steps to each value that a path selects. No index is negative.
    pub(crate) async fn locations(mut self, path: &Query) -> Result<Vec<Vec<Step>>> {
        let root = Node { value: self.root.clone(), trail: Some(Arc::new(Trail::Root)) };
        let mut locations = Vec::new();
        for node in self.run(root, path).await? {
            let steps = node.steps();
            self.spend(steps.len() * size_of::<Step>()).await?;
            locations.push(steps);
        }
        Ok(locations)
    }

    async fn values_from(&mut self, value: Bytes, query: &Query) -> Result<Vec<Bytes>> {
        let listed_bytes = self.listed_bytes;
        let nodes = self.run(Node { value, trail: None }, query).await?;
        // A filter runs a query for each candidate, and drops its values before the next.
        self.listed_bytes = listed_bytes;
        Ok(nodes.into_iter().map(|node| node.value).collect())
    }

    async fn run(&mut self, mut start: Node, query: &Query) -> Result<Vec<Node>> {
        for step in &query.steps {
            let Some(child) = self.child(&start, step).await? else { return Ok(Vec::new()) };
            start = child;
        }
        let mut nodes = vec![start];
        for segment in &query.segments {
            nodes = Box::pin(self.apply(segment, nodes)).await?;
        }
        Ok(nodes)
    }

    /// A descent visits a node before its children, and those in their order.
    async fn apply(&mut self, segment: &Segment, mut waiting: Vec<Node>) -> Result<Vec<Node>> {
        let mut selected = Vec::new();
        waiting.reverse();
        while let Some(node) = waiting.pop() {
            for selector in &segment.selectors {
                self.select(selector, &node, &mut selected).await?;
            }
            if segment.descends {
                let start = waiting.len();
                self.children(&node, is_container, &mut waiting).await?;
                waiting[start..].reverse();
            }
        }
        Ok(selected)
    }

    async fn select(
        &mut self,
        selector: &Selector,
        node: &Node,
        out: &mut Vec<Node>,
    ) -> Result<()> {
        self.spend(0).await?;
        match selector {
            Selector::Child(step) => match self.child(node, step).await? {
                Some(child) => self.push(out, child),
                None => Ok(()),
            },
            Selector::Wildcard => self.children(node, |_| true, out).await,
            Selector::Slice { start, end, step } if Kind::of(&node.value) == Kind::Array => {
                let slice = Slice::new(*start, *end, *step, arrays::len(&node.value));
                let first = out.len();
                self.elements(node, slice.span(), &|index, _| slice.contains(index), out).await?;
                if *step < 0 {
                    out[first..].reverse();
                }
                Ok(())
            }
            Selector::Slice { .. } => Ok(()),
            Selector::Filter(filter) => {
                let mut candidates = Vec::new();
                self.children(node, |_| true, &mut candidates).await?;
                for candidate in candidates {
                    if self.holds(filter, &candidate.value).await? {
                        self.push(out, candidate)?;
                    }
                }
                Ok(())
            }
        }
    }

    async fn child(&mut self, parent: &Node, step: &Step) -> Result<Option<Node>> {
        let found = stored::child(self.reader, &parent.value, step).await?;
        let is_copy = packed::tag_of(&parent.value) >= tag::LONG_STRING;
        self.spend(found.as_ref().filter(|_| is_copy).map_or(0, Bytes::len)).await?;
        // The search within a short parent is bounded, so it counts only for the pauses.
        self.pacer.spend(parent.value.len() / 4).await;
        let normalized = || match step {
            Step::Index(index @ ..0) => Step::Index(from_start(*index, arrays::len(&parent.value))),
            _ => step.clone(),
        };
        Ok(found.map(|value| parent.child(value, normalized)))
    }

    /// Appends the wanted children of any value.
    async fn children(
        &mut self,
        parent: &Node,
        is_wanted: fn(&[u8]) -> bool,
        out: &mut Vec<Node>,
    ) -> Result<()> {
        match Kind::of(&parent.value) {
            Kind::Array => {
                let all = 0..arrays::len(&parent.value);
                self.elements(parent, all, &|_, element| is_wanted(element), out).await
            }
            Kind::Object => {
                let members = match objects::members(self.reader, &parent.value).await? {
                    Cow::Borrowed(members) => parent.value.slice_ref(members),
                    Cow::Owned(members) => {
                        self.spend(members.len()).await?;
                        members.into()
                    }
                };
                for (name, value) in Pairs(&members) {
                    if is_wanted(value) {
                        let step = || Step::Name(members.slice_ref(name));
                        self.push(out, parent.child(members.slice_ref(value), step))?;
                    }
                    self.spend(0).await?;
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    async fn elements(
        &mut self,
        array: &Node,
        indexes: Range<usize>,
        is_wanted: &(dyn Fn(usize, &[u8]) -> bool + Sync),
        out: &mut Vec<Node>,
    ) -> Result<()> {
        let mut index = indexes.start;
        let mut leaves = arrays::Leaves::new(&array.value, indexes);
        while let Some(leaf) = leaves.next(self.reader).await? {
            let first = index;
            for element in Values(&leaf) {
                if is_wanted(index, element) {
                    self.push(
                        out,
                        array.child(leaf.slice_ref(element), || Step::Index(index as i64)),
                    )?;
                }
                index += 1;
            }
            self.spend(leaf.len() + (index - first) * VISIT_BYTES).await?;
        }
        Ok(())
    }

    #[inline]
    fn push(&mut self, nodes: &mut Vec<Node>, node: Node) -> Result<()> {
        if nodes.len() == MATCHES_MAX {
            return Err(TOO_MANY_MATCHES);
        }
        let trail_bytes = if node.trail.is_some() { TRAIL_BYTES } else { 0 };
        self.listed_bytes += NODE_BYTES + trail_bytes + node.value.len();
        nodes.push(node);
        Ok(self.memory.raise_to(self.listed_bytes)?)
    }

    /// Counts a visit that has copied or searched so many bytes.
    #[inline]
    async fn spend(&mut self, bytes: usize) -> Result<()> {
        let work = (VISIT_BYTES + bytes) as u64;
        self.work_left = self.work_left.checked_sub(work).ok_or(TOO_MUCH_WORK)?;
        self.pacer.spend(bytes).await;
        Ok(())
    }
}

fn is_container(value: &[u8]) -> bool {
    matches!(Kind::of(value), Kind::Array | Kind::Object)
}
