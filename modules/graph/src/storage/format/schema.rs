//! [`Schema`]: the names, indexes and constraints of a graph.

use std::sync::Arc;

use ferrokit_cypher::schema::{EntityKind, IndexKind, NameKind};
use ferrokit_cypher::value::{Map, Token};
use ferrokit_cypher::{Error, ErrorKind, Result};
use ferrokit_primitives::leb128;
use foldhash::HashMap;

use super::values::{self, Encoded};
use super::{push_u32, take_u32};
use crate::run::stable_hash;
use crate::search::{SearchIndex, VectorIndex};

/// Of each kind.
const NAMES_MAX: usize = 65_535;
/// A change of the schema writes all of it.
const BYTES_MAX: usize = 4 << 20;
const NAME_KINDS: [NameKind; 3] = [NameKind::Label, NameKind::Type, NameKind::Key];
// These are stored by their place in the list.
const ENTITY_KINDS: [EntityKind; 2] = [EntityKind::Node, EntityKind::Edge];
const INDEX_KINDS: [IndexKind; 3] = [IndexKind::Range, IndexKind::FullText, IndexKind::Vector];
const CONSTRAINT_KINDS: [ConstraintKind; 2] = [ConstraintKind::Unique, ConstraintKind::Mandatory];

#[derive(Clone, Default)]
pub(crate) struct Schema {
    names: [Names; 3],
    version: u32,
    next_number: u32,
    /// The complete ones, in the order of their creation, as the constraints are.
    pub(crate) indexes: Vec<Index>,
    pub(crate) constraints: Vec<Constraint>,
    /// The indexes that one statement is filling. Writers keep them right, and nothing reads them.
    pub(crate) unfinished: Vec<Index>,
    /// Vector indexes that were given up unfinished, and still have entries.
    pub(crate) discarded: Vec<Index>,
}

#[derive(Clone, Default)]
struct Names {
    by_token: Vec<Arc<str>>,
    tokens: HashMap<Arc<str>, Token>,
}

/// The index of one property.
#[derive(Debug, Clone)]
pub(crate) struct Index {
    pub(crate) number: u32,
    pub(crate) kind: IndexKind,
    pub(crate) entity: EntityKind,
    pub(crate) label: Token,
    pub(crate) key: Token,
    /// `None` for a range index.
    pub(crate) search: Option<SearchIndex>,
}

/// What a constraint demands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConstraintKind {
    /// No two entities have the same values for all its properties.
    Unique,
    /// Each entity has all its properties.
    Mandatory,
}

#[derive(Debug, Clone)]
pub(crate) struct Constraint {
    /// The range index in which a unique constraint finds duplicates.
    pub(crate) number: u32,
    pub(crate) kind: ConstraintKind,
    pub(crate) entity: EntityKind,
    pub(crate) label: Token,
    pub(crate) keys: Vec<Token>,
    /// False if the data violated it at its creation. It has no effect then.
    pub(crate) is_operational: bool,
}

pub(crate) fn label_kind(entity: EntityKind) -> NameKind {
    match entity {
        EntityKind::Node => NameKind::Label,
        EntityKind::Edge => NameKind::Type,
    }
}

impl Index {
    pub(crate) fn is(&self, kind: IndexKind, entity: EntityKind, label: Token, key: Token) -> bool {
        (self.key, self.label, self.kind, self.entity) == (key, label, kind, entity)
    }

    pub(crate) fn as_vector(&self) -> Option<&VectorIndex> {
        self.search.as_ref()?.as_vector()
    }

    pub(crate) fn covers(&self, entity: EntityKind, labels: &[Token]) -> bool {
        self.entity == entity && labels.contains(&self.label)
    }
}

impl Constraint {
    pub(crate) fn covers(&self, entity: EntityKind, labels: &[Token]) -> bool {
        self.is_operational && self.entity == entity && labels.contains(&self.label)
    }

    /// The index of any single property could have many entities with the same value.
    pub(crate) fn has_own_index(&self) -> bool {
        self.kind == ConstraintKind::Unique && self.keys.len() > 1
    }
}

impl Schema {
    pub(crate) fn names(&self, kind: NameKind) -> &[Arc<str>] {
        &self.names[kind as usize].by_token
    }

    pub(crate) fn token(&self, kind: NameKind, name: &str) -> Option<Token> {
        self.names[kind as usize].tokens.get(name).copied()
    }

    /// Only a damaged graph has tokens without a name.
    pub(crate) fn name(&self, kind: NameKind, token: Token) -> Arc<str> {
        self.names(kind).get(token.0 as usize).cloned().unwrap_or_default()
    }

    pub(crate) fn has_token(&self, kind: NameKind, token: Token) -> bool {
        (token.0 as usize) < self.names(kind).len()
    }

    /// A complete index.
    pub(crate) fn index(
        &self,
        kind: IndexKind,
        entity: EntityKind,
        label: Token,
        key: Token,
    ) -> Option<&Index> {
        self.indexes.iter().find(|it| it.is(kind, entity, label, key))
    }

    /// The indexes that writers keep right: the complete and the unfinished ones.
    pub(crate) fn kept_indexes(&self) -> impl Iterator<Item = &Index> {
        self.indexes.iter().chain(&self.unfinished)
    }

    pub(crate) fn is_unfinished(&self, index: &Index) -> bool {
        self.unfinished.iter().any(|it| it.number == index.number)
    }

    /// A hash of the names and their tokens.
    pub(crate) fn version(&self) -> u32 {
        self.version
    }

    /// The name is new.
    pub(crate) fn add_name(&mut self, kind: NameKind, name: &str) -> Result<Token> {
        let names = &mut self.names[kind as usize];
        if names.by_token.len() >= NAMES_MAX {
            let why = format!("A graph has at most {NAMES_MAX} labels, and as many types and keys");
            return Err(Error::new(ErrorKind::Limit, why));
        }
        let token = Token(names.by_token.len() as u32);
        let place = token.0 << 3 | (kind as u32) << 1 | 1;
        self.version ^= (stable_hash(name.as_bytes()) as u32).wrapping_mul(place) >> 1;
        let name: Arc<str> = name.into();
        names.by_token.push(Arc::clone(&name));
        names.tokens.insert(name, token);
        Ok(token)
    }

    /// A number that no index has had.
    pub(crate) fn take_number(&mut self) -> Result<u32> {
        let used_up = || Error::new(ErrorKind::Limit, "The graph has had too many indexes");
        self.next_number = self.next_number.checked_add(1).ok_or_else(used_up)?;
        Ok(self.next_number - 1)
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>> {
        let mut out = Vec::new();
        for names in NAME_KINDS.map(|kind| self.names(kind)) {
            push_u32(&mut out, names.len() as u32);
            names.iter().for_each(|name| leb128::push_bytes(&mut out, name.as_bytes()));
        }
        push_u32(&mut out, self.next_number);
        push_indexes(&mut out, &self.indexes)?;
        push_u32(&mut out, self.constraints.len() as u32);
        self.constraints.iter().for_each(|constraint| push_constraint(&mut out, constraint));
        // Earlier versions refuse this end, and so cannot write past an unfinished index.
        if !self.unfinished.is_empty() || !self.discarded.is_empty() {
            push_indexes(&mut out, &self.unfinished)?;
            push_indexes(&mut out, &self.discarded)?;
        }
        if out.len() > BYTES_MAX {
            let why = format!("The names and definitions of a graph may have {BYTES_MAX} bytes");
            return Err(Error::new(ErrorKind::Limit, why));
        }
        Ok(out)
    }

    /// No bytes are the schema of a new graph.
    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut schema = Self::default();
        if bytes.is_empty() || bytes.len() > BYTES_MAX {
            return bytes.is_empty().then_some(schema);
        }
        let rest = &mut bytes;
        for kind in NAME_KINDS {
            for _ in 0..take_u32(rest)? {
                let name = take_name(rest).filter(|name| schema.token(kind, name).is_none())?;
                schema.add_name(kind, name).ok()?;
            }
        }
        schema.next_number = take_u32(rest)?;
        schema.indexes = schema.take_indexes(rest)?;
        for _ in 0..take_u32(rest)? {
            schema.constraints.push(schema.take_constraint(rest)?);
        }
        if !rest.is_empty() {
            schema.unfinished = schema.take_indexes(rest)?;
            schema.discarded = schema.take_indexes(rest)?;
        }
        let are_vectors = schema.discarded.iter().all(|it| it.kind == IndexKind::Vector);
        (rest.is_empty() && are_vectors).then_some(schema)
    }

    fn take_token(&self, kind: NameKind, rest: &mut &[u8]) -> Option<Token> {
        take_u32(rest).map(Token).filter(|token| self.has_token(kind, *token))
    }

    fn take_indexes(&self, rest: &mut &[u8]) -> Option<Vec<Index>> {
        (0..take_u32(rest)?).map(|_| self.take_index(rest)).collect()
    }

    fn take_index(&self, rest: &mut &[u8]) -> Option<Index> {
        let number = take_u32(rest)?;
        let kind = take_choice(rest, &INDEX_KINDS)?;
        let entity = take_choice(rest, &ENTITY_KINDS)?;
        let label = self.take_token(label_kind(entity), rest)?;
        let key = self.take_token(NameKind::Key, rest)?;
        let mut options = Map::default();
        for _ in 0..take_u32(rest)? {
            options.insert(take_name(rest)?.into(), Encoded::take(rest)?.decode()?);
        }
        let search = match kind {
            IndexKind::Range => None,
            _ => Some(SearchIndex::new(number, kind, &options).ok()?),
        };
        Some(Index { number, kind, entity, label, key, search })
    }

    fn take_constraint(&self, rest: &mut &[u8]) -> Option<Constraint> {
        let number = take_u32(rest)?;
        let kind = take_choice(rest, &CONSTRAINT_KINDS)?;
        let entity = take_choice(rest, &ENTITY_KINDS)?;
        let label = self.take_token(label_kind(entity), rest)?;
        let is_operational = take_choice(rest, &[false, true])?;
        let keys = (0..*rest.split_off_first()?).map(|_| self.take_token(NameKind::Key, rest));
        Some(Constraint {
            number,
            kind,
            entity,
            label,
            keys: keys.collect::<Option<_>>()?,
            is_operational,
        })
    }
}

fn push_indexes(out: &mut Vec<u8>, indexes: &[Index]) -> Result<()> {
    push_u32(out, indexes.len() as u32);
    indexes.iter().try_for_each(|index| push_index(out, index))
}

fn push_index(out: &mut Vec<u8>, index: &Index) -> Result<()> {
    push_u32(out, index.number);
    push_choice(out, &INDEX_KINDS, index.kind);
    push_choice(out, &ENTITY_KINDS, index.entity);
    push_u32(out, index.label.0);
    push_u32(out, index.key.0);
    let options = index.search.as_ref().map(SearchIndex::options).unwrap_or_default();
    push_u32(out, options.entries().len() as u32);
    for (name, value) in options.entries() {
        leb128::push_bytes(out, name.as_bytes());
        values::encode(value, out)?;
    }
    Ok(())
}

fn push_constraint(out: &mut Vec<u8>, constraint: &Constraint) {
    push_u32(out, constraint.number);
    push_choice(out, &CONSTRAINT_KINDS, constraint.kind);
    push_choice(out, &ENTITY_KINDS, constraint.entity);
    push_u32(out, constraint.label.0);
    out.push(constraint.is_operational.into());
    out.push(constraint.keys.len() as u8);
    constraint.keys.iter().for_each(|key| push_u32(out, key.0));
}

fn take_name<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    str::from_utf8(leb128::take_bytes(rest)?).ok()
}

fn push_choice<T: PartialEq>(out: &mut Vec<u8>, choices: &[T], chosen: T) {
    out.push(choices.iter().take_while(|it| **it != chosen).count() as u8);
}

fn take_choice<T: Copy>(rest: &mut &[u8], choices: &[T]) -> Option<T> {
    choices.get(usize::from(*rest.split_off_first()?)).copied()
}
