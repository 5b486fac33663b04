//! [`Parser`]: turns a JSON text into the packed form. It does not recurse, so it can pause.

use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher;

use ferrokit_module::{Refusal, Result};

use super::packed::{self, Open, Pairs, Values, tag};
use super::scanner::{Fault, Scanner};
use super::{Number, Precision, Value};
use crate::limits::{DEPTH_MAX, DOCUMENT_BYTES_MAX};
use crate::refusals::{self, TOO_DEEP, TOO_LARGE};

/// A name is compared with so many earlier ones of its object. Beyond that, hashes find repetitions.
const COMPARED_NAMES_MAX: usize = 24;
/// The room that is reserved before a text has shown to need more.
const RESERVED_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Parser<'t> {
    scanner: Scanner<'t>,
    precision: Option<Precision>,
    out: Vec<u8>,
    /// The arrays and objects that have begun, the outermost first.
    containers: Vec<Container>,
}

struct Container {
    open: Open,
    /// `None` for an array.
    names: Option<Names>,
}

/// Finds out whether an object may have a name twice.
#[derive(Default)]
struct Names {
    count: usize,
    hashes: Option<HashSet<u64>>,
    may_repeat: bool,
}

impl<'t> Parser<'t> {
    pub(crate) fn new(text: &'t [u8], precision: Option<Precision>) -> Self {
        let out = Vec::with_capacity(text.len().min(RESERVED_BYTES_MAX) + 16);
        Self { scanner: Scanner::new(text), precision, out, containers: Vec::new() }
    }

    /// Parses about so many bytes. Returns whether the value is complete.
    pub(crate) fn advance(&mut self, bytes: usize) -> Result<bool> {
        let pause_at = self.scanner.position.saturating_add(bytes);
        while self.scanner.position < pause_at {
            let is_complete = self.begin_value()? && self.end_values()?;
            if self.out.len() > DOCUMENT_BYTES_MAX {
                return Err(TOO_LARGE);
            }
            if is_complete {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the complete value, which must be all of the text.
    pub(crate) fn finish(mut self) -> Result<Value> {
        self.scanner.skip_spaces();
        match self.scanner.peek() {
            Some(_) => Err(self.refusal("trailing characters")),
            None => Ok(Value(self.out)),
        }
    }

    /// Returns the complete value, and the length of its text.
    pub(crate) fn finish_prefix(self) -> (Value, usize) {
        (Value(self.out), self.scanner.position)
    }

    /// Reads a scalar, or the start of a container. Returns `false` if a value must follow.
    fn begin_value(&mut self) -> Result<bool> {
        self.scanner.skip_spaces();
        match self.scanner.peek() {
            Some(b'[') => self.begin_container(tag::ARRAY, b']'),
            Some(b'{') => self.begin_container(tag::OBJECT, b'}'),
            _ => self.scalar().map(|()| true).map_err(|fault| self.refusal(fault)),
        }
    }

    fn scalar(&mut self) -> Result<(), Fault> {
        match self.scanner.peek().ok_or("EOF while parsing a value")? {
            b'"' => {
                self.out.push(tag::STRING);
                packed::push_sized(&mut self.out, &self.scanner.string(b'"')?);
            }
            b'-' | b'0'..=b'9' => self.scanner.number()?.pack(&mut self.out),
            _ if self.scanner.take(b"true") => self.out.push(tag::TRUE),
            _ if self.scanner.take(b"false") => self.out.push(tag::FALSE),
            _ if self.scanner.take(b"null") => self.out.push(tag::NULL),
            _ => return Err("expected value"),
        }
        Ok(())
    }

    fn begin_container(&mut self, tag: u8, closing: u8) -> Result<bool> {
        if self.containers.len() == DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        self.scanner.position += 1;
        self.scanner.skip_spaces();
        if self.scanner.take(&[closing]) {
            self.out.extend_from_slice(&[tag, 0]);
            return Ok(true);
        }
        let open = Open::begin(&mut self.out, tag);
        self.containers.push(Container { open, names: (tag == tag::OBJECT).then(Names::default) });
        self.name().map_err(|fault| self.refusal(fault))?;
        Ok(false)
    }

    /// Reads what follows a value, up to the next one. Returns `true` if there is none.
    fn end_values(&mut self) -> Result<bool> {
        while let Some(container) = self.containers.last() {
            self.scanner.skip_spaces();
            if self.scanner.take(b",") {
                self.name().map_err(|fault| self.refusal(fault))?;
                return Ok(false);
            }
            match container.names {
                Some(_) if self.scanner.take(b"}") => self.end_container()?,
                None if self.scanner.take(b"]") => self.end_container()?,
                Some(_) => return Err(self.refusal("expected `,` or `}`")),
                None => return Err(self.refusal("expected `,` or `]`")),
            }
        }
        Ok(true)
    }

    /// In an object, reads a name and its colon.
    fn name(&mut self) -> Result<(), Fault> {
        let Some(Container { open, names: Some(names) }) = self.containers.last_mut() else {
            return Ok(());
        };
        self.scanner.skip_spaces();
        if self.scanner.peek() != Some(b'"') {
            return Err("key must be a string");
        }
        let name = self.scanner.string(b'"')?;
        names.add(&name, &self.out[open.start..]);
        packed::push_sized(&mut self.out, &name);
        self.scanner.skip_spaces();
        if self.scanner.take(b":") { Ok(()) } else { Err("expected `:`") }
    }

    fn end_container(&mut self) -> Result<()> {
        let Some(Container { open, names }) = self.containers.pop() else { return Ok(()) };
        let contents = &self.out[open.start..];
        let rewritten = match (names, self.precision) {
            (Some(names), _) if names.may_repeat => Some(without_repeated_names(contents)),
            (None, Some(precision)) if Values(contents).all(|it| Number::unpack(it).is_some()) => {
                Some(precision.round_all(contents)?)
            }
            _ => None,
        };
        if let Some(contents) = rewritten {
            self.out.truncate(open.start);
            self.out.extend_from_slice(&contents);
        }
        open.end(&mut self.out);
        Ok(())
    }

    #[cold]
    fn refusal(&self, fault: Fault) -> Refusal {
        let before = &self.scanner.text[..self.scanner.position];
        let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
        let column = 1 + before.iter().rev().take_while(|byte| **byte != b'\n').count();
        refusals::json_syntax(fault, line, column)
    }
}

impl Names {
    fn add(&mut self, name: &[u8], earlier_members: &[u8]) {
        self.count += 1;
        if self.count <= COMPARED_NAMES_MAX {
            self.may_repeat |= packed::find_member(earlier_members, name).is_some();
            return;
        }
        let insert =
            |hashes: &mut HashSet<u64>, name| hashes.insert(hashes.hasher().hash_one(name));
        let hashes = self.hashes.get_or_insert_with(|| {
            let mut hashes = HashSet::with_capacity(4 * COMPARED_NAMES_MAX);
            Pairs(earlier_members).for_each(|(earlier, _)| _ = insert(&mut hashes, earlier));
            hashes
        });
        self.may_repeat |= !insert(hashes, name);
    }
}

/// A repeated name keeps its first place and its last value.
#[cold]
fn without_repeated_names(members: &[u8]) -> Vec<u8> {
    let mut last_values = HashMap::new();
    last_values.extend(Pairs(members));
    let mut distinct = Vec::new();
    for (name, _) in Pairs(members) {
        if let Some(value) = last_values.remove(name) {
            packed::push_member(&mut distinct, name, value);
        }
    }
    distinct
}
