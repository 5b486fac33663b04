//! [`Tree`]: JSON in the plainest form, with the meaning of paths and commands.

use std::fmt;

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Tree {
    Null,
    Bool(bool),
    Integer(i64),
    Text(String),
    Array(Vec<Tree>),
    Object(Vec<(String, Tree)>),
}

/// A part of a path.
#[derive(Debug, Clone)]
pub(crate) enum Segment {
    Name(String),
    Index(i64),
    Wildcard,
    Slice(usize, usize),
    Descent(String),
    Above(i64),
}

/// The position of a value within each of its ancestors.
pub(crate) type Place = Vec<usize>;

impl Tree {
    pub(crate) fn children(&self) -> Vec<&Self> {
        match self {
            Self::Array(elements) => elements.iter().collect(),
            Self::Object(members) => members.iter().map(|(_, value)| value).collect(),
            _ => Vec::new(),
        }
    }

    pub(crate) fn at(&mut self, place: &[usize]) -> &mut Self {
        place.iter().fold(self, |tree, position| match tree {
            Self::Array(elements) => &mut elements[*position],
            Self::Object(members) => &mut members[*position].1,
            _ => panic!("a scalar has no children"),
        })
    }

    pub(crate) fn remove(&mut self, place: &[usize]) {
        let (position, parent) = place.split_last().unwrap();
        match self.at(parent) {
            Self::Array(elements) => drop(elements.remove(*position)),
            Self::Object(members) => drop(members.remove(*position)),
            _ => panic!("a scalar has no children"),
        }
    }

    pub(crate) fn select(&self, path: &[Segment]) -> Vec<Place> {
        let Some((segment, rest)) = path.split_first() else { return vec![Vec::new()] };
        let children = self.children();
        let below = |position: usize, path: &[Segment]| {
            let places = children[position].select(path).into_iter();
            places.map(move |place| [&[position], &place[..]].concat())
        };
        let is_selected = |position: &usize| self.selects(segment, *position, children[*position]);
        let selected = (0..children.len()).filter(is_selected);
        let mut places: Vec<Place> = selected.flat_map(|position| below(position, rest)).collect();
        if matches!(segment, Segment::Descent(_)) {
            places.extend((0..children.len()).flat_map(|position| below(position, path)));
        }
        places
    }

    fn selects(&self, segment: &Segment, position: usize, child: &Self) -> bool {
        match (self, segment) {
            (Self::Object(members), Segment::Name(name) | Segment::Descent(name)) => {
                members[position].0 == *name
            }
            (Self::Array(elements), Segment::Index(index)) => {
                [position as i64, position as i64 - elements.len() as i64].contains(index)
            }
            (Self::Array(_), Segment::Slice(start, end)) => (*start..*end).contains(&position),
            (_, Segment::Above(bound)) => matches!(child, Self::Integer(number) if number > bound),
            (_, Segment::Wildcard) => true,
            _ => false,
        }
    }

    /// RFC 7396.
    pub(crate) fn merge(&mut self, patch: &Self) {
        let Self::Object(changes) = patch else { return *self = patch.clone() };
        let mut members = match std::mem::replace(self, Self::Null) {
            Self::Object(members) => members,
            _ => Vec::new(),
        };
        for (name, change) in changes {
            if *change == Self::Null {
                members.retain(|(other, _)| other != name);
                continue;
            }
            let position = members.iter().position(|(other, _)| other == name);
            if position.is_none() {
                members.push((name.clone(), Self::Null));
            }
            let position = position.unwrap_or(members.len() - 1);
            members[position].1.merge(change);
        }
        *self = Self::Object(members);
    }
}

impl fmt::Display for Tree {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |position| if position > 0 { "," } else { "" };
        match self {
            Self::Null => write!(out, "null"),
            Self::Bool(is_true) => write!(out, "{is_true}"),
            Self::Integer(number) => write!(out, "{number}"),
            Self::Text(text) => write!(out, "\"{text}\""),
            Self::Array(elements) => {
                write!(out, "[")?;
                for (position, element) in elements.iter().enumerate() {
                    write!(out, "{}{element}", comma(position))?;
                }
                write!(out, "]")
            }
            Self::Object(members) => {
                write!(out, "{{")?;
                for (position, (name, value)) in members.iter().enumerate() {
                    write!(out, "{}\"{name}\":{value}", comma(position))?;
                }
                write!(out, "}}")
            }
        }
    }
}

impl fmt::Display for Segment {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => write!(out, ".{name}"),
            Self::Index(index) => write!(out, "[{index}]"),
            Self::Wildcard => write!(out, "[*]"),
            Self::Slice(start, end) => write!(out, "[{start}:{end}]"),
            Self::Descent(name) => write!(out, "..{name}"),
            Self::Above(bound) => write!(out, "[?(@>{bound})]"),
        }
    }
}
