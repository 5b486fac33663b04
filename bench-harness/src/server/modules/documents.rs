//! JSON.SET and JSON.GET of one field.

use std::ops::Range;

use ferrokit_engine::Result;
use rand::Rng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use crate::dataset::mix;
use crate::server::product::Product;
use crate::server::testbed::{Batch, Instance, Program, Testbed, Traffic, Verb};

const OPERATIONS: usize = 100_000;
/// The JSON of a field has this length.
const FIELD_BYTES: usize = 32;
/// Kvrocks reads the whole document each time, so it gets requests for so many bytes in a round.
const KVROCKS_BYTES: usize = 40_000_000;

/// How the string fields of a document are stored.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    OneObject,
    /// Inner objects of so many fields.
    Nested(usize),
    Hash,
}

#[derive(Clone, Copy)]
struct Shape {
    documents: usize,
    fields: usize,
    layout: Layout,
}

pub(super) fn run(testbed: &Testbed, traffic: Traffic) -> Result<()> {
    let contest = &testbed.contest;
    let small = Shape { documents: contest.scaled(10_000), fields: 32, layout: Layout::OneObject };
    let large = Shape { documents: contest.scaled(16), fields: 32_000, ..small };
    let nested = Shape { layout: Layout::Nested(32), ..large };
    for (title, shape) in
        [("1 kB", small), ("1 MB in 1,000 objects", nested), ("1 MB in one object", large)]
    {
        let mut all = Vec::new();
        for program in testbed.builds_and(Some(Product::Kvrocks)) {
            all.push(Documents::load(testbed, program, shape)?);
        }
        if shape.fields == small.fields {
            let mut hashes =
                Documents::load(testbed, testbed.own(), Shape { layout: Layout::Hash, ..shape })?;
            hashes.server.name = "ferrokit's hashes";
            all.push(hashes);
        }
        // The reads come last, and so check the writes.
        for (verb, name) in Verb::ALL.into_iter().rev() {
            for (round, index) in contest.turns(all.len()) {
                let mut batch = all[index].requests(verb);
                let server = &all[index].server;
                let rate = server.measure(traffic, &mut batch, &|| Ok(()))?;
                let load = format!("JSON.{name} of a field, {title}");
                contest.turn(round, server.name).note_cpu_rate(&load, rate)?;
            }
        }
    }
    Ok(())
}

/// A server with documents of one shape, and what it must hold. A *place* is a field of a document.
struct Documents<'a> {
    server: Instance<'a>,
    shape: Shape,
    operations: usize,
    /// For each place, the number from which its text is made.
    versions: Vec<usize>,
    /// The places in the order of their writes. No place comes twice in a round.
    order: Vec<usize>,
    writes: usize,
    rng: SmallRng,
}

impl<'a> Documents<'a> {
    fn load(testbed: &'a Testbed, program: &Program, shape: Shape) -> Result<Self> {
        let contest = &testbed.contest;
        let operations = contest.scaled(match program.product {
            Product::Kvrocks => KVROCKS_BYTES / (FIELD_BYTES * shape.fields),
            _ => OPERATIONS,
        });
        let server = testbed.start(program, &[])?;
        let mut batch = Batch::default();
        (0..shape.documents).for_each(|document| shape.push_creation(document, &mut batch));
        server.send(&mut batch)?;
        server.rest()?;
        let versions: Vec<usize> = (0..shape.documents * shape.fields).collect();
        let mut rng = contest.rng();
        let mut order = versions.clone();
        order.shuffle(&mut rng);
        Ok(Self { server, shape, operations, versions, order, writes: 0, rng })
    }

    fn requests(&mut self, verb: Verb) -> Batch {
        let places = self.versions.len();
        let mut batch = Batch::default();
        for _ in 0..self.operations {
            let place = match verb {
                Verb::Get => self.rng.random_range(0..places),
                Verb::Set => self.change_next(),
            };
            let target = self.shape.key_and_path(place);
            let text = text_of(self.versions[place]);
            let (command, reply) = match (verb, self.shape.layout) {
                (Verb::Set, Layout::Hash) => (format!("HSET {target} {text}"), "0".to_owned()),
                (Verb::Get, Layout::Hash) => (format!("HGET {target}"), text),
                (Verb::Set, _) => (format!("JSON.SET {target} \"{text}\""), "OK".to_owned()),
                (Verb::Get, _) => (format!("JSON.GET {target}"), format!("[\"{text}\"]")),
            };
            batch.push(&command, &[], reply.as_bytes());
        }
        batch
    }

    /// Gives the next place a new version, and returns the place.
    fn change_next(&mut self) -> usize {
        let place = self.order[self.writes % self.order.len()];
        self.versions[place] = self.order.len() + self.writes;
        self.writes += 1;
        place
    }
}

impl Shape {
    fn key_and_path(self, place: usize) -> String {
        let document = place / self.fields;
        let field = place % self.fields;
        match self.layout {
            Layout::OneObject => format!("doc:{document} $.field{field:05}"),
            Layout::Nested(size) => {
                format!("doc:{document} $.part{}.field{field:05}", field / size)
            }
            Layout::Hash => format!("doc:{document} field{field:05}"),
        }
    }

    fn push_creation(self, document: usize, batch: &mut Batch) {
        let text = |field| text_of(document * self.fields + field);
        let member = |field| format!("\"field{field:05}\":\"{}\"", text(field));
        let members = match self.layout {
            Layout::OneObject => list(0..self.fields, ",", &member),
            Layout::Nested(size) => list(0..self.fields / size, ",", &|part| {
                let members = list(part * size..(part + 1) * size, ",", &member);
                format!("\"part{part}\":{{{members}}}")
            }),
            Layout::Hash => {
                let pairs = list(0..self.fields, " ", &|it| format!("field{it:05} {}", text(it)));
                let command = format!("HSET doc:{document} {pairs}");
                return batch.push(&command, &[], self.fields.to_string().as_bytes());
            }
        };
        batch.push(&format!("JSON.SET doc:{document} $ {{{members}}}"), &[], b"OK");
    }
}

fn list(numbers: Range<usize>, separator: &str, text: &dyn Fn(usize) -> String) -> String {
    numbers.map(text).collect::<Vec<_>>().join(separator)
}

fn text_of(version: usize) -> String {
    format!("{:016x}", mix(version as u64))
}
