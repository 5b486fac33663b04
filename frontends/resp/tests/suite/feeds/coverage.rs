//! Every write command is covered: a copy that gets only the entries of a feed equals its source.

use std::collections::BTreeSet;

use ferrokit_testing::{effort, seed};

use super::mirror::{Entry, Mirror};
use super::peer::{Peer, Reply, Request, shown, words};
use super::requests::{Requests, Template};

/// The write commands that need no template, by the start of their names.
const EXEMPT: &[(&str, &str)] = &[
    ("cdc.", "they change feeds, which no feed captures"),
    ("pipeline.", "definitions are no keys, and their streams are written as by XADD"),
    ("region|", "the members of a mesh are no keys"),
    ("attach", "it changes no key"),
    ("function|", "functions are no keys"),
    ("tenant|", "tenants are no keys"),
    ("ft.", "indexes are no keys, and documents are deleted as by DEL"),
    ("graph.apply", "only a feed makes its argument, and the copy runs it"),
    ("cluster|", "they need a cluster"),
    ("trimslots", "it needs a cluster"),
];
/// What the entries of a request may have beyond a multiple of its own bytes.
const FURTHER_BYTES_MAX: usize = 3000;
/// The families whose largest value is still small.
const SMALL: &[&str] = &["number"];
const LARGE_BYTES_MIN: usize = 2 * FURTHER_BYTES_MAX;

/// Runs requests that follow each other in ARGV, each behind the number of its words.
const SCRIPT: &str = "local at = 1
while at <= #ARGV do
    local last = at + ARGV[at]
    redis.pcall(unpack(ARGV, at + 1, last))
    at = last + 1
end";

struct Run {
    mirror: Mirror,
    requests: Requests,
    templates: Vec<Template>,
    write_commands: BTreeSet<String>,
}

impl Run {
    fn start(seed: u64, options: &str) -> Self {
        let mut mirror = Mirror::start("memory:", options);
        let mut write_commands = BTreeSet::new();
        add_write_commands(&mirror.source.ask("COMMAND"), &mut write_commands);
        let templates = Template::all(|command| write_commands.contains(command));
        Self { mirror, requests: Requests::new(seed), templates, write_commands }
    }

    fn families(&self) -> Vec<&'static str> {
        let mut families = Vec::from_iter(self.templates.iter().map(|it| it.family));
        families.dedup();
        families
    }

    fn of_family(&self, family: &str) -> Vec<Template> {
        self.templates.iter().copied().filter(|it| it.family == family).collect()
    }

    /// Runs a request, and returns it with its entries.
    fn run_alone(&mut self, template: Template, place: (&str, &str)) -> (Request, Vec<Entry>) {
        let request = self.requests.make(&mut self.mirror, template, place);
        let reply = self.mirror.source.run(&request);
        println!("{} -> {:.80}", shown(&request), format!("{reply:?}"));
        (request, self.mirror.follow())
    }

    /// Gives a key the large value of its family.
    fn fill(&mut self, family: &str, key: &str) {
        self.mirror.source.ask(&format!("DEL {key}"));
        self.mirror.follow();
        for template in self.of_family(family).into_iter().filter(|it| it.is_filling) {
            let (_, entries) = self.run_alone(template, (family, key));
            assert!(!entries.is_empty() || key.starts_with("out:"), "{} fails", template.text);
        }
    }

    fn bytes_of(&mut self, key: &str) -> usize {
        match self.mirror.source.ask(&format!("MEMORY USAGE {key}")) {
            Reply::Array(_) => 0,
            bytes => bytes.text().parse().unwrap(),
        }
    }

    /// Runs a template on a large value until it has an effect, and checks the length of its entries.
    fn cover(&mut self, template: Template, family: &str) {
        let key = &format!("in:{family}0");
        let large_bytes = if SMALL.contains(&family) { 1 } else { LARGE_BYTES_MIN };
        for attempt in 1..400 {
            if self.bytes_of(key) < large_bytes || attempt % 40 == 0 {
                self.fill(family, key);
                assert!(self.bytes_of(key) >= large_bytes, "the value of [{family}] is small");
            }
            let (request, entries) = self.run_alone(template, (family, key));
            let bytes: usize = entries.iter().map(Entry::bytes).sum();
            let bytes_max = FURTHER_BYTES_MAX + 2 * request.concat().len();
            assert!(template.may_be_long || bytes <= bytes_max, "{}: {bytes} bytes", template.text);
            if !entries.is_empty() {
                return;
            }
            if attempt % 8 == 0 {
                // It may need what another request does first.
                self.prepare(family, key);
            }
        }
        panic!("{} makes no entry", template.text);
    }

    fn prepare(&mut self, family: &str, key: &str) {
        let other = self.requests.key(family);
        if other != key && self.requests.random.one_in(2) {
            self.mirror.source.ask(&format!("DEL {other}"));
        }
        self.mirror.source.ask(&format!("PEXPIRE {key} 100000"));
        for _ in 0..4 {
            let request = self.pick(family, key);
            self.mirror.source.run(&request);
        }
        self.mirror.follow();
    }

    /// A request that does not make a large value. Now and then it is one for keys of any type.
    fn pick(&mut self, family: &str, key: &str) -> Request {
        let is_for_any = self.requests.random.one_in(7);
        let mut templates = self.of_family(if is_for_any { "any" } else { family });
        templates.retain(|it| !it.text.contains('«'));
        let template = *self.requests.random.pick(&templates);
        self.requests.make(&mut self.mirror, template, (family, key))
    }

    fn pick_many(&mut self, family: &str, is_hot: bool) -> Vec<Request> {
        let mut key = self.requests.key(family);
        let mut requests = Vec::new();
        for _ in 0..8 {
            requests.push(self.pick(family, &key));
            if !is_hot {
                key = self.requests.key(family);
            }
        }
        requests
    }

    /// Sends some requests in one of the ways that take different paths through the server.
    fn run_some(&mut self, family: &str, second: &mut Peer) {
        let way = self.requests.random.below(5);
        let mut requests = self.pick_many(family, way >= 3);
        requests.iter().for_each(|request| println!("{way}: {}", shown(request)));
        match way {
            0 => requests.iter().for_each(|request| _ = self.mirror.source.run(request)),
            1 => {
                requests.insert(0, words("MULTI"));
                requests.push(words("EXEC"));
                self.mirror.source.run_all(&requests);
            }
            2 => {
                let mut script = vec![b"EVAL".to_vec(), SCRIPT.into(), b"0".to_vec()];
                for request in requests {
                    script.push(request.len().to_string().into_bytes());
                    script.extend(request);
                }
                self.mirror.source.run(&script);
            }
            3 => _ = self.mirror.source.run_all(&requests),
            _ => {
                second.send(&requests);
                self.mirror.source.run_all(&requests);
                requests.iter().for_each(|_| _ = second.receive());
            }
        }
    }
}

fn add_write_commands(commands: &Reply, names: &mut BTreeSet<String>) {
    for command in commands.items().iter().map(Reply::items) {
        if command[2].items().iter().any(|flag| flag.text() == "write") {
            names.insert(command[0].text().to_owned());
        }
        add_write_commands(&command[9], names);
    }
}

#[test]
fn every_write_command_makes_entries_that_cost_what_it_changes() {
    let mut run = Run::start(seed(), "");
    let covered = BTreeSet::from_iter(run.templates.iter().map(|it| it.command()));
    let is_exempt = |name: &str| {
        EXEMPT.iter().any(|(start, _)| name.starts_with(start)) && !name.starts_with("ft.sug")
    };
    let missing =
        Vec::from_iter(run.write_commands.difference(&covered).filter(|it| !is_exempt(it)));
    assert!(
        missing.is_empty(),
        "describe the changes of {missing:?}, and add them to requests.txt"
    );
    for family in run.families() {
        let of_key = if family == "any" { "hash" } else { family };
        run.fill(of_key, &format!("in:{of_key}0"));
        for template in run.of_family(family).into_iter().filter(|it| !it.is_filling) {
            run.cover(template, of_key);
        }
        run.mirror.check();
        run.mirror.source.ask("FLUSHALL");
    }
}

#[test]
fn a_copy_from_the_feed_equals_the_source_after_random_requests() {
    let mut run = Run::start(seed(), "BEFORE");
    let mut second = Peer::connect(run.mirror.source_server.server.port());
    let mut third = Peer::connect(run.mirror.source_server.server.port());
    let mut families = run.families();
    families.retain(|family| *family != "any");
    for family in families {
        let key = run.requests.key(family);
        run.fill(family, &key);
        for round in 1..=effort(12, 60) {
            let takes_snapshot = round % 4 == 0;
            if takes_snapshot {
                println!("CDC.SNAPSHOT");
                third.send(&[words("CDC.SNAPSHOT feed")]);
            }
            run.run_some(family, &mut second);
            if takes_snapshot {
                assert_eq!(third.receive().text(), "OK");
            }
            run.mirror.check();
        }
        // A copy whose clock lags would date deliveries back.
        if family == "string" || family == "hash" || effort(false, family != "stream") {
            println!("10 seconds pass");
            run.mirror.source_server.clock.skip(10_000);
            run.run_some(family, &mut second);
            run.mirror.check_after_expiries();
        }
        run.mirror.source.ask("FLUSHALL");
    }
}
