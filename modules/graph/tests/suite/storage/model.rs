//! Random writes beside plain maps. A few nodes become hubs, and cease to be.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};

use super::{QUERY_MEMORY, VERIFY, contents};
use crate::case::Case;

const HUBS: usize = 2;
const TYPES: u32 = 3;
/// More than the state has counts for.
const LABELS: u32 = 20;
const KEYS: usize = 3;

#[derive(Default)]
struct Node {
    labels: BTreeSet<u32>,
    texts: [Option<String>; KEYS],
}

struct Edge {
    kind: u32,
    ends: [u32; 2],
}

struct Model {
    case: Case,
    random: SmallRng,
    nodes: BTreeMap<u32, Node>,
    edges: BTreeMap<u32, Edge>,
}

impl Model {
    fn numbers(&self, query: &str) -> Vec<u32> {
        self.case.rows(query).iter().map(|row| row[0].to_string().parse().unwrap()).collect()
    }

    #[track_caller]
    fn expect<'a, T>(&self, query: &str, expected: impl Iterator<Item = (&'a u32, T)>) {
        let mut found = self.numbers(query);
        found.sort_unstable();
        assert_eq!(found, Vec::from_iter(expected.map(|(id, _)| *id)), "{query}");
    }

    fn some_node(&mut self) -> u32 {
        let among = if self.random.random() { HUBS } else { usize::MAX };
        *self.nodes.keys().take(among).choose(&mut self.random).unwrap()
    }

    fn add_nodes(&mut self, count: usize) {
        let label = self.random.random_range(0..LABELS);
        for id in self
            .numbers(&format!("UNWIND range(1, {count}) AS i CREATE (n:N:L{label}) RETURN id(n)"))
        {
            assert!(
                self.nodes.insert(id, Node { labels: [label].into(), ..Node::default() }).is_none()
            );
        }
    }

    fn add_edges(&mut self, copies: usize) {
        let kind = self.random.random_range(0..TYPES);
        let pairs = Vec::from_iter((0..12).map(|_| [self.some_node(), self.some_node()]));
        let ids = self.numbers(&format!(
            "UNWIND {pairs:?} AS p MATCH (a), (b) WHERE id(a) = p[0] AND id(b) = p[1]
             CREATE (a)-[passing:T0]->(b) DELETE passing WITH a, b
             UNWIND range(1, {copies}) AS i CREATE (a)-[e:T{kind} {{i: i}}]->(b) RETURN id(e)"
        ));
        assert_eq!(ids.len(), pairs.len() * copies);
        for (at, id) in ids.into_iter().enumerate() {
            assert!(self.edges.insert(id, Edge { kind, ends: pairs[at / copies] }).is_none());
        }
    }

    /// Changes the model, and returns the clause that does the same to the node `n`.
    fn change(&mut self, id: u32) -> String {
        let node = self.nodes.get_mut(&id).unwrap();
        let label = self.random.random_range(0..LABELS);
        let key = self.random.random_range(0..KEYS);
        match self.random.random_range(0..16) {
            0 => {
                self.nodes.remove(&id);
                self.edges.retain(|_, edge| !edge.ends.contains(&id));
                "DETACH DELETE n".into()
            }
            1 | 2 => {
                let kind = label % TYPES;
                let step = key as u32 + 1;
                self.edges
                    .retain(|number, it| (it.ends[0], it.kind, number % step) != (id, kind, 0));
                format!("MATCH (n)-[e:T{kind}]->() WHERE id(e) % {step} = 0 DELETE e")
            }
            3..6 if node.labels.insert(label) => format!("SET n:L{label}"),
            3..8 => format!("REMOVE n:L{}", node.labels.pop_first().unwrap_or(label)),
            8 => {
                node.texts[key] = None;
                format!("REMOVE n.k{key}")
            }
            _ => {
                let len = *[2, 126, 126, 127, 900].choose(&mut self.random).unwrap();
                format!("SET n.k{key} = '{}'", node.texts[key].insert(format!("{label:x>len$}")))
            }
        }
    }

    fn compare_node(&self, id: u32) {
        let Some(node) = self.nodes.get(&id) else {
            return self.case.check(&format!("MATCH (n) WHERE id(n) = {id} RETURN n =>"));
        };
        let texts = node.texts.each_ref().map(|it| it.as_deref().unwrap_or("null")).join(", ");
        let query =
            format!("MATCH (n) WHERE id(n) = {id} RETURN n.k0, n.k1, n.k2, size(labels(n)) - 1");
        self.case.check(&format!("{query} => {texts}, {}", node.labels.len()));
        for label in &node.labels {
            let labelled = self.nodes.iter().filter(|(_, it)| it.labels.contains(label));
            self.expect(&format!("MATCH (n:L{label}) RETURN id(n)"), labelled);
        }
    }

    fn compare_hop(&mut self) {
        let ends = [self.some_node(), self.some_node()];
        let kind = Some(self.random.random_range(0..2 * TYPES)).filter(|it| *it < TYPES);
        let (bound, sides) =
            *[("a", &[0][..]), ("b", &[1]), ("a, b", &[0, 1])].choose(&mut self.random).unwrap();
        let [a, b] = ends;
        let name = kind.map_or(String::new(), |kind| format!(":T{kind}"));
        let start = format!("MATCH (a), (b) WHERE id(a) = {a} AND id(b) = {b} WITH {bound}");
        let typed = self.edges.iter().filter(|(_, it)| kind.is_none_or(|kind| it.kind == kind));
        let expected =
            typed.filter(|(_, it)| sides.iter().all(|side| it.ends[*side] == ends[*side]));
        self.expect(&format!("{start} MATCH (a)-[e{name}]->(b) RETURN id(e)"), expected);
    }

    fn step(&mut self) {
        match self.random.random_range(0..16) {
            0 => self.add_nodes(5),
            1 => self.add_edges(30),
            2 => self.add_edges(1),
            _ => {
                let id = self.some_node();
                let clause = self.change(id);
                self.case.rows(&format!("MATCH (n) WHERE id(n) = {id} {clause}"));
                self.compare_node(id);
            }
        }
        self.compare_hop();
    }
}

#[test]
fn random_writes_match_a_model_and_leave_nothing_behind() {
    let random = SmallRng::seed_from_u64(ferrokit_testing::seed());
    let mut model =
        Model { case: Case::in_memory(), random, nodes: BTreeMap::new(), edges: BTreeMap::new() };
    model.case.configure(QUERY_MEMORY, 1 << 20);
    model.case.check("CREATE INDEX FOR (n:N) ON (n.k0)\nCREATE INDEX FOR ()-[e:T1]-() ON (e.i)");
    (0..LABELS)
        .for_each(|label| model.case.check(&format!("CREATE INDEX FOR (n:L{label}) ON (n.k1)")));
    model.add_nodes(300);
    (0..3).for_each(|_| model.add_edges(60));
    for _ in 0..ferrokit_testing::effort(3, 20) {
        (0..50).for_each(|_| model.step());
        model.expect("MATCH (n) RETURN id(n)", model.nodes.iter());
        model.expect("MATCH ()-[e]->() RETURN id(e)", model.edges.iter());
        model.case.check(VERIFY);
    }
    model.case.check("MATCH (n) DETACH DELETE n");
    model.case.check(VERIFY);
    let left = contents(&model.case).unwrap();
    let letters: BTreeSet<_> =
        left.table.pairs().chain(left.tree.pairs()).map(|(key, _)| key[0]).collect();
    assert_eq!(letters, (*b"FMf").into(), "only the schema and the free ids");
    model.case.check("CREATE (a)-[e:T0]->(a) RETURN id(a), id(e) => 0, 0");
}

#[test]
fn a_scan_skips_the_ranges_without_its_label() {
    Case::in_memory().check(
        "UNWIND range(1, 8300) AS i CREATE ()
         UNWIND [2048, 4095, 8192] AS i MATCH (n) WHERE id(n) = i SET n:Rare
         MATCH (n:Rare) RETURN id(n) => 2048; 4095; 8192
         MATCH (n:Rare) DELETE n CREATE (m) RETURN id(m) => 8300; 8301; 8302
         UNWIND range(1, 4) AS i CREATE (n) RETURN id(n) => 2048; 4095; 8192; 8303",
    );
}
