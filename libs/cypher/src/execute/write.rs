//! Changes of the graph.

use std::mem::take;

use foldhash::HashSet;

use super::evaluate::entity_of;
use super::machine::{Held, Machine, unshared_bytes};
use crate::graph::Entity;
use crate::plan::formula::{Formula, NameId, Slot};
use crate::plan::operator::{Properties, Write};
use crate::schema::{EntityKind, IndexKind, IndexName, NameKind, RangeIndex};
use crate::value::{Map, NodeId, Token};
use crate::{Error, ErrorKind, Result, Value};

type Changes = Vec<(Token, Value)>;

impl Machine<'_> {
    /// Makes the changes for the current row.
    pub(super) fn write(&mut self, writes: &[Write]) -> Result<()> {
        let mut changes = take(&mut self.spare.properties);
        for write in writes {
            self.graph.work(4)?;
            self.write_one(write, &mut changes)?;
            changes.clear();
        }
        self.spare.properties = changes;
        Ok(())
    }

    fn write_one(&mut self, write: &Write, changes: &mut Changes) -> Result<()> {
        match write {
            Write::Node { slot, labels, properties } => {
                self.gather_changes(properties, "node", changes)?;
                self.frame[*slot] = Value::Node(self.create_node(labels, changes)?);
            }
            Write::Edge { slot, kind, ends, properties } => {
                let source = self.endpoint(ends[0])?;
                let target = self.endpoint(ends[1])?;
                self.gather_changes(properties, "relationship", changes)?;
                changes.retain(|change| !change.1.is_null());
                let kind = self.added_token(*kind)?;
                let edge = self.graph.create_edge(kind, source, target, changes)?;
                self.frame[*slot] = Value::Edge(edge);
            }
            Write::Bind(slot, formula) => self.frame[*slot] = self.evaluate(formula)?,
            Write::Set { target, properties, keeps_others } => {
                let Some(entity) = self.target(target)? else { return Ok(()) };
                self.gather_changes(properties, "entity", changes)?;
                if !keeps_others {
                    self.remove_others(entity, changes)?;
                }
                self.graph.set_properties(entity, changes)?;
            }
            Write::AddLabels(slot, _) | Write::RemoveLabels(slot, _)
                if self.frame[*slot].is_null() => {}
            Write::AddLabels(slot, labels) => {
                let node = self.node(*slot)?;
                for label in labels {
                    let label = self.added_token(*label)?;
                    self.graph.add_label(node, label)?;
                }
            }
            Write::RemoveLabels(slot, labels) => {
                let node = self.node(*slot)?;
                for label in labels {
                    if let Some(label) = self.token(*label) {
                        self.graph.remove_label(node, label)?;
                    }
                }
            }
            Write::Delete(target) => self.delete(target)?,
            Write::CreateIndex(index, options) => self.create_index(index, options.as_ref())?,
            Write::DropIndex { index, may_be_type } => self.drop_index(index, *may_be_type)?,
        }
        Ok(())
    }

    fn drop_index(&mut self, index: &IndexName, may_be_type: bool) -> Result<()> {
        let is_of_label = |key: &String| {
            let label = self.graph.token(NameKind::Label, &index.label);
            label.zip(self.graph.token(NameKind::Key, key)).is_some_and(|(label, key)| {
                self.graph.defines_index(RangeIndex { entity: EntityKind::Node, label, key })
            })
        };
        if may_be_type && index.kind == IndexKind::Range && !index.keys.iter().any(is_of_label) {
            return self.graph.drop_index(&IndexName { entity: EntityKind::Edge, ..index.clone() });
        }
        self.graph.drop_index(index)
    }

    fn create_node(&mut self, labels: &[NameId], properties: &mut Changes) -> Result<NodeId> {
        self.spare.labels.clear();
        for label in labels {
            let label = self.added_token(*label)?;
            self.spare.labels.push(label);
        }
        properties.retain(|property| !property.1.is_null());
        self.graph.create_node(&self.spare.labels, properties)
    }

    fn endpoint(&self, slot: Slot) -> Result<NodeId> {
        if self.frame[slot].is_null() {
            let message = "Failed to create relationship; endpoint was not found.";
            return Err(Error::new(ErrorKind::Argument, message));
        }
        self.node(slot)
    }

    fn target(&mut self, target: &Formula) -> Result<Option<Entity>> {
        let target = self.evaluate(target)?;
        match entity_of(&target) {
            None if !target.is_null() => Err(target.mismatch("Node, Edge, or Null")),
            entity => Ok(entity),
        }
    }

    /// A null adds no name to the graph, since no entity can have a property of an unknown name.
    fn gather_changes(
        &mut self,
        properties: &Properties,
        noun: &str,
        out: &mut Changes,
    ) -> Result<()> {
        let (entries, refuses_null) = match properties {
            Properties::Listed { entries, refuses_null } => (entries, *refuses_null),
            Properties::Of(source) => return self.copy_properties(source, out),
        };
        let mut held = Held::default();
        for (key, formula) in entries {
            let value = self.evaluate(formula)?;
            held.add(self.graph, unshared_bytes(&value))?;
            let key = match value {
                Value::Null if refuses_null => {
                    let message = format!("Cannot merge {noun} using null property value");
                    return Err(Error::new(ErrorKind::Argument, message));
                }
                Value::Null => self.token(*key),
                _ => Some(self.added_token(*key)?),
            };
            out.extend(key.map(|key| (key, value)));
        }
        held.release(self.graph);
        Ok(())
    }

    fn copy_properties(&mut self, source: &Formula, out: &mut Changes) -> Result<()> {
        let source = self.evaluate(source)?;
        if let Some(entity) = entity_of(&source) {
            out.extend(self.graph.properties(entity)?);
            return Ok(());
        }
        let Value::Map(map) = &source else { return Err(source.mismatch("Map, Node, or Edge")) };
        self.note_items(map.len())?;
        for (key, value) in map.entries() {
            let key = match value {
                Value::Null => self.graph.token(NameKind::Key, key),
                _ => Some(self.graph.add_name(NameKind::Key, key)?),
            };
            out.extend(key.map(|key| (key, value.clone())));
        }
        Ok(())
    }

    fn remove_others(&mut self, entity: Entity, changes: &mut Changes) -> Result<()> {
        let old = self.graph.properties(entity)?;
        if !old.is_empty() {
            let changed: HashSet<_> = changes.iter().map(|change| change.0).collect();
            let others = old.iter().filter(|property| !changed.contains(&property.0));
            changes.extend(others.map(|property| (property.0, Value::Null)));
        }
        Ok(())
    }

    fn delete(&mut self, target: &Formula) -> Result<()> {
        self.has_deleted = true;
        match self.evaluate(target)? {
            Value::Null => Ok(()),
            Value::Node(node) => self.graph.delete(Entity::Node(node)),
            Value::Edge(edge) => self.graph.delete(Entity::Edge(edge.id)),
            Value::Path(path) => {
                path.nodes.iter().try_for_each(|node| self.graph.delete(Entity::Node(*node)))
            }
            _ => {
                let message = "Delete type mismatch, expecting either Node or Relationship.";
                Err(Error::new(ErrorKind::Type, message))
            }
        }
    }

    fn create_index(&mut self, index: &IndexName, options: Option<&Formula>) -> Result<()> {
        match self.evaluate_optional(options)? {
            None => self.graph.create_index(index, &Map::default()),
            Some(Value::Map(options)) => self.graph.create_index(index, &options),
            Some(other) => Err(other.mismatch("Map")),
        }
    }
}
