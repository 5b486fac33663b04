//! Random commands on a key of one type, beside the [model](super::model).

use std::collections::BTreeMap;

use rand::RngExt;

use super::model::{Fact, Model, NEVER, OBJECT};
use crate::harness::{Node, Regions, Seen, Turn, Workload, check_histories};

const HISTORIES: u64 = 6;
const NAMES: [&str; 3] = ["a", "b", "c"];
/// No history lasts so long.
const FAR_MS: u64 = 1_000_000;

type Elements = BTreeMap<String, String>;
type Write = fn(&mut Command<'_, '_>) -> String;
type Print = fn(&Elements) -> String;

#[test]
fn strings_follow_the_model() {
    check(write_string, |elements| elements[""].clone());
}

#[test]
fn counters_follow_the_model() {
    check(write_counter, |elements| elements[""].clone());
}

#[test]
fn hashes_follow_the_model() {
    check(write_hash, |elements| format!("hash {}", print_pairs(elements)));
}

#[test]
fn sets_follow_the_model() {
    check(write_set, |elements| format!("set {}", print_pairs(elements).replace('=', "")));
}

#[test]
fn sorted_sets_follow_the_model() {
    check(write_sorted_set, |elements| format!("zset {}", print_pairs(elements)));
}

#[test]
fn hyperloglogs_follow_the_model() {
    check(write_hyperloglog, |elements| format!("about {}", elements.len()));
}

#[test]
fn an_item_that_is_added_again_after_its_removal_counts() {
    let regions = Regions::new(2, 1);
    regions.run(0, "PFADD k again");
    regions.sync();
    regions.run(0, "PFADD k unseen");
    regions.run(1, "DEL k");
    regions.sync();
    regions.run(0, "PFADD k again");
    regions.settle();
    assert_eq!(regions.agreed("k"), "about 2");
}

#[test]
fn documents_follow_the_model() {
    check(write_document, |elements| format!("json {}", print_json(elements, "$")));
}

fn check(write: Write, print: Print) {
    check_histories(HISTORIES, &|| Box::new(Typed { model: Model::default(), write, print }));
}

struct Typed {
    model: Model,
    write: Write,
    print: Print,
}

impl Workload for Typed {
    fn write(&mut self, turn: &mut Turn<'_>) {
        let mut seen = turn.seen.clone();
        seen.insert(turn.id);
        let shown = self.model.elements(&seen);
        let text = Command { model: &mut self.model, turn, seen, shown, deadline: NEVER }
            .choose(self.write);
        turn.note(&text);
        turn.node.try_run(&text).unwrap();
        if text.starts_with("JSON.ARRAPPEND") {
            // The item moves before those of a later epoch.
            turn.node.settle();
        }
    }

    fn show(&self, node: &Node) -> String {
        node.show("k")
    }

    fn expected(&self, seen: &Seen) -> Option<String> {
        let elements = self.model.elements(seen);
        Some(match self.model.deadline(seen) {
            _ if elements.is_empty() => "nil".to_owned(),
            NEVER => (self.print)(&elements),
            deadline => format!("{} @{deadline}", (self.print)(&elements)),
        })
    }
}

/// Chooses a command that changes the key, and tells the model.
struct Command<'a, 't> {
    model: &'a mut Model,
    turn: &'a mut Turn<'t>,
    /// With the command itself.
    seen: Seen,
    /// Before the command.
    shown: Elements,
    deadline: u64,
}

impl Command<'_, '_> {
    fn choose(mut self, write: Write) -> String {
        if self.shown.is_empty() {
            self.delete();
        }
        self.deadline = self.model.deadline(&self.seen);
        let text = match self.below(12) {
            _ if self.shown.is_empty() => write(&mut self),
            0 => self.delete(),
            1 | 2 => format!("PEXPIREAT k {}", self.choose_lifetime()),
            3 if self.deadline != NEVER => {
                self.set_lifetime(NEVER);
                "PERSIST k".to_owned()
            }
            _ => write(&mut self),
        };
        let store = self.turn.id.0;
        self.remove_facts(&|fact| matches!(fact, Fact::Write(by, _) if *by == store));
        self.state(Fact::Write(store, self.deadline));
        if self.model.elements(&self.seen).is_empty() {
            self.delete();
        }
        text
    }

    fn below(&mut self, end: u32) -> u32 {
        self.turn.random.random_range(0..end)
    }

    fn state(&mut self, fact: Fact) {
        self.model.state(self.turn.id, fact);
    }

    fn remove_facts(&mut self, which: &dyn Fn(&Fact) -> bool) {
        self.model.remove(self.turn.id, &self.seen, which);
    }

    fn delete(&mut self) -> String {
        self.remove_facts(&|_| true);
        "DEL k".to_owned()
    }

    fn set_lifetime(&mut self, deadline: u64) {
        self.remove_facts(&|fact| matches!(fact, Fact::Lifetime(_)));
        self.state(Fact::Lifetime(deadline));
        self.deadline = deadline;
    }

    fn choose_lifetime(&mut self) -> u64 {
        let deadline = self.turn.random.random_range(FAR_MS..10 * FAR_MS);
        self.set_lifetime(deadline);
        deadline
    }

    /// Also removes the members of an object.
    fn remove<'n>(&mut self, name: &'n str) -> &'n str {
        self.remove_facts(&|fact| fact.element().is_some_and(|it| it.starts_with(name)));
        name
    }

    fn assign(&mut self, name: &str, value: &str) -> String {
        self.remove_facts(&|fact| fact.element() == Some(name));
        self.state(Fact::Value(name.to_owned(), value.to_owned()));
        value.to_owned()
    }

    fn assign_number(&mut self, name: &str) -> String {
        let number = 100 * self.below(9);
        self.assign(name, &number.to_string())
    }

    /// The units are such that no sum is rounded.
    fn increment(&mut self, name: &str, unit: f64) -> f64 {
        let by = unit * self.turn.pick(&[-7.0, -1.0, 1.0, 2.0, 5.0, 13.0]);
        self.state(Fact::Increment(name.to_owned(), by));
        by
    }

    fn has_integer(&self, name: &str) -> bool {
        self.shown.get(name).is_none_or(|value| value.parse::<i64>().is_ok())
    }
}

fn write_string(command: &mut Command<'_, '_>) -> String {
    let value = format!("v{}", command.below(100));
    if command.below(4) > 0 {
        return set_string(command, &value);
    }
    let old = command.shown.get("").cloned().unwrap_or_default();
    command.assign("", &(old + &value));
    format!("APPEND k {value}")
}

fn set_string(command: &mut Command<'_, '_>, value: &str) -> String {
    command.assign("", value);
    match command.below(4) {
        0 => format!("SET k {value} KEEPTTL"),
        1 => format!("SET k {value} PXAT {}", command.choose_lifetime()),
        _ => {
            command.set_lifetime(NEVER);
            format!("SET k {value}")
        }
    }
}

fn write_counter(command: &mut Command<'_, '_>) -> String {
    let is_text = command.shown.get("").is_some_and(|value| value == "text");
    match command.below(8) {
        0..5 if command.has_integer("") => format!("INCRBY k {}", command.increment("", 1.0)),
        0..6 if !is_text => format!("INCRBYFLOAT k {}", command.increment("", 0.5)),
        _ => {
            let value = command.turn.pick(&["100", "200", "300", "text"]);
            set_string(command, value)
        }
    }
}

fn write_hash(command: &mut Command<'_, '_>) -> String {
    let name = command.turn.pick(&NAMES);
    match command.below(8) {
        0..3 if command.shown.contains_key(name) => format!("HDEL k {}", command.remove(name)),
        3..6 if command.has_integer(name) => {
            format!("HINCRBY k {name} {}", command.increment(name, 1.0))
        }
        6 => format!("HSET k {name} {}", command.assign(name, "text")),
        _ => format!("HSET k {name} {}", command.assign_number(name)),
    }
}

fn write_set(command: &mut Command<'_, '_>) -> String {
    let name = command.turn.pick(&NAMES);
    if command.shown.contains_key(name) && command.below(3) > 0 {
        return format!("SREM k {}", command.remove(name));
    }
    command.assign(name, "");
    format!("SADD k {name}")
}

fn write_sorted_set(command: &mut Command<'_, '_>) -> String {
    let name = command.turn.pick(&NAMES);
    match command.below(3) {
        0 if command.shown.contains_key(name) => format!("ZREM k {}", command.remove(name)),
        1 => format!("ZINCRBY k {} {name}", command.increment(name, 0.25)),
        _ => format!("ZADD k {} {name}", command.assign_number(name)),
    }
}

/// The items come in groups of 1, 2, 4, 8 and 16, so their count tells which groups a key has.
fn write_hyperloglog(command: &mut Command<'_, '_>) -> String {
    let is_new = |first: &u32| !command.shown.contains_key(&first.to_string());
    let groups: Vec<_> = [1, 2, 4, 8, 16].into_iter().filter(is_new).collect();
    if groups.is_empty() {
        return command.delete();
    }
    let first = command.turn.pick(&groups);
    let items: Vec<_> = (first..2 * first).map(|item| item.to_string()).collect();
    for item in &items {
        command.state(Fact::Value(item.clone(), String::new()));
    }
    format!("PFADD k {}", items.join(" "))
}

/// Only the members `l` are arrays.
fn write_document(command: &mut Command<'_, '_>) -> String {
    let objects = command.shown.iter().filter(|(_, value)| *value == OBJECT);
    let objects: Vec<_> = objects.map(|(path, _)| path.as_str()).collect();
    if objects.is_empty() || command.turn.random.random_ratio(1, 12) {
        command.delete();
        return format!("JSON.SET k $ {}", assign_json(command, "$"));
    }
    let path = format!("{}.{}", command.turn.pick(&objects), command.turn.pick(&["a", "b", "l"]));
    let old = command.shown.get(&path).cloned();
    if old.is_some() && command.below(5) == 0 {
        return format!("JSON.DEL k {}", command.remove(&path));
    }
    for (end, _) in path.match_indices('.') {
        command.assign(&path[..end], OBJECT);
    }
    match (old, command.below(4)) {
        (Some(_), 1..) if command.has_integer(&path) => {
            format!("JSON.NUMINCRBY k {path} {}", command.increment(&path, 1.0))
        }
        (Some(_), 1..) if path.ends_with('l') => {
            let item = command.below(100).to_string();
            command.state(Fact::Item(path.clone(), command.turn.node.local.epoch(), item.clone()));
            format!("JSON.ARRAPPEND k {path} {item}")
        }
        (Some(old), _) if old.contains(',') => {
            command.assign(&path, &format!("{}]", old.rsplit_once(',').unwrap().0));
            format!("JSON.ARRPOP k {path}")
        }
        _ => format!("JSON.SET k {} {}", command.remove(&path), assign_json(command, &path)),
    }
}

/// Assigns a random value, and returns its text.
fn assign_json(command: &mut Command<'_, '_>, path: &str) -> String {
    if path.ends_with('l') {
        return command.assign(path, "[]");
    }
    if path.matches('.').count() > command.below(3) as usize {
        return command.assign_number(path);
    }
    command.assign(path, OBJECT);
    let mut members = Vec::new();
    for name in command.turn.pick::<&[&str]>(&[&[], &["a"], &["l", "b"]]) {
        members.push(format!("\"{name}\":{}", assign_json(command, &format!("{path}.{name}"))));
    }
    format!("{{{}}}", members.join(","))
}

fn print_pairs(elements: &Elements) -> String {
    Vec::from_iter(elements.iter().map(|(name, value)| format!("{name}={value}"))).join(" ")
}

fn print_json(elements: &Elements, path: &str) -> String {
    if elements[path] != OBJECT {
        return elements[path].clone();
    }
    let members = elements.keys().filter_map(|member| {
        let (_, name) = member.rsplit_once('.').filter(|(parent, _)| *parent == path)?;
        Some(format!("\"{name}\":{}", print_json(elements, member)))
    });
    format!("{{{}}}", Vec::from_iter(members).join(","))
}
