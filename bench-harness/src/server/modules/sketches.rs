//! BF.ADD, BF.EXISTS and TDIGEST.ADD beside Kvrocks, SET and GET; and the size of a Bloom filter.

use std::f64::consts::LN_2;
use std::ops::Range;

use ferrokit_engine::Result;
use rand::Rng;
use rand::rngs::SmallRng;

use crate::contest::{Better, Contest};
use crate::server::check::wrong_answer;
use crate::server::control::parse_number;
use crate::server::product::Product;
use crate::server::testbed::{Batch, Instance, Strings, Testbed, Traffic, Verb};

const ERROR_RATE: f64 = 0.01;
/// The items of all filters of a load together.
const CAPACITY: usize = 1_000_000;
const REQUESTS_A_ROUND: usize = 200_000;
/// Kvrocks rewrites a whole filter for each item. So its requests of a round, times the capacity of a
/// filter, are at most this.
const KVROCKS_ITEMS: usize = 250_000_000;
/// The keys over which a load is spread.
const SPREADS: [(usize, &str); 2] = [(1, "one key"), (1_000, "1,000 keys")];
const STRING_KEYS: usize = 100_000;
const STRING_BYTES: usize = 16;

/// A server with filters and digests.
struct Subject<'a> {
    server: Instance<'a>,
    keys: usize,
    /// Those of a round, for filters.
    requests: usize,
    /// The items so far. They are numbered from 0.
    added: usize,
    rng: SmallRng,
}

pub(super) fn run(testbed: &Testbed, traffic: Traffic) -> Result<()> {
    SPREADS.into_iter().try_for_each(|(keys, spread)| rates(testbed, traffic, keys, spread))?;
    for program in testbed.builds_and(Some(Product::Kvrocks)) {
        size(&testbed.contest, &testbed.start(program, &[])?, program.product)?;
    }
    Ok(())
}

fn rates(testbed: &Testbed, traffic: Traffic, keys: usize, spread: &str) -> Result<()> {
    let contest = &testbed.contest;
    let requests = contest.scaled(REQUESTS_A_ROUND);
    let capacity = contest.scaled(CAPACITY).div_ceil(keys);
    let mut subjects = Vec::new();
    for program in testbed.builds_and(Some(Product::Kvrocks)) {
        let server = testbed.start(program, &[])?;
        let requests = match program.product {
            Product::Kvrocks => requests.min(KVROCKS_ITEMS / capacity),
            _ => requests,
        };
        let subject = Subject { server, keys, requests, added: 0, rng: contest.rng() };
        subject.create(capacity)?;
        subjects.push(subject);
    }
    let plain = testbed.start(testbed.own(), &[])?;
    let mut strings = Strings::new(contest, contest.scaled(STRING_KEYS), STRING_BYTES, &|_| true);
    strings.fill(&plain)?;
    plain.rest()?;
    for (round, index) in contest.turns(subjects.len() + 1) {
        let note = |subject: &str, command: &str, rate: f64| {
            contest.turn(round, subject).note_cpu_rate(&format!("{command}, {spread}"), rate)
        };
        if let Some(subject) = subjects.get_mut(index) {
            let name = subject.server.name;
            note(name, "BF.ADD", subject.add_items(traffic)?)?;
            note(name, "BF.EXISTS", subject.look_up(traffic)?)?;
            note(name, "TDIGEST.ADD", subject.add_observations(traffic, requests)?)?;
            continue;
        }
        for (verb, name, command) in
            [(Verb::Set, "ferrokit's SET", "BF.ADD"), (Verb::Get, "ferrokit's GET", "BF.EXISTS")]
        {
            let mut batch = strings.load(verb, requests);
            note(name, command, plain.measure(traffic, &mut batch, &|| Ok(()))?)?;
        }
    }
    Ok(())
}

impl Subject<'_> {
    fn create(&self, capacity: usize) -> Result<()> {
        let mut batch = Batch::default();
        for key in 0..self.keys {
            batch.push(&format!("BF.RESERVE filter:{key} {ERROR_RATE} {capacity}"), &[], b"OK");
            batch.push(&format!("TDIGEST.CREATE digest:{key} COMPRESSION 100"), &[], b"OK");
        }
        self.server.send(&mut batch)?;
        self.server.rest()
    }

    /// Each item is new.
    fn add_items(&mut self, traffic: Traffic) -> Result<f64> {
        let mut batch = Batch::default();
        for item in self.added..self.added + self.requests {
            batch.push_query(&format!("BF.ADD filter:{} item:{item}", item % self.keys), &[]);
        }
        self.added += self.requests;
        let rate = self.server.measure(traffic, &mut batch, &|| Ok(()))?;
        let errors = (0..self.requests).filter(|request| batch.reply(*request) != b"1").count();
        check_errors(errors, self.requests).map(|()| rate)
    }

    /// Every other item is in its filter.
    fn look_up(&mut self, traffic: Traffic) -> Result<f64> {
        let mut batch = Batch::default();
        for request in 0..self.requests {
            let item = self.rng.random_range(0..self.added);
            let command = format!("BF.EXISTS filter:{}", item % self.keys);
            match request.is_multiple_of(2) {
                true => batch.push(&format!("{command} item:{item}"), &[], b"1"),
                false => batch.push_query(&format!("{command} absent:{request}"), &[]),
            }
        }
        let rate = self.server.measure(traffic, &mut batch, &|| Ok(()))?;
        let absent = (1..self.requests).step_by(2);
        let errors = absent.filter(|request| batch.reply(*request) != b"0").count();
        check_errors(errors, self.requests / 2).map(|()| rate)
    }

    fn add_observations(&mut self, traffic: Traffic, requests: usize) -> Result<f64> {
        let mut batch = Batch::default();
        for request in 0..requests {
            let latency = -20.0 * (1.0 - self.rng.random::<f64>()).ln();
            let key = request % self.keys;
            batch.push(&format!("TDIGEST.ADD digest:{key} {latency:.3}"), &[], b"OK");
        }
        self.server.measure(traffic, &mut batch, &|| Ok(()))
    }
}

/// A filter that is far beyond its error rate has not done the work that was measured.
fn check_errors(errors: usize, trials: usize) -> Result<()> {
    if errors as f64 <= 3.0 * ERROR_RATE * trials as f64 + 10.0 {
        return Ok(());
    }
    Err(wrong_answer(format!("the filters claim {errors} of {trials} absent items")))
}

/// Fills one filter to its capacity, and measures its bits and its errors.
fn size(contest: &Contest, server: &Instance<'_>, product: Product) -> Result<()> {
    let capacity = contest.scaled(CAPACITY);
    server.ask(&format!("BF.RESERVE filter {ERROR_RATE} {capacity}"))?;
    count_ones(server, "BF.MADD", 0..capacity)?;
    let errors = count_ones(server, "BF.MEXISTS", capacity..2 * capacity)?;
    let turn = contest.turn(0, server.name);
    let percent = 100.0 * errors as f64 / capacity as f64;
    turn.note("false positives of a full filter for 1 %, in %", Better::Unranked, percent)?;
    let optimal_bytes = capacity as f64 * -ERROR_RATE.log2() / LN_2 / 8.0;
    let mut sources = vec![("BF.INFO", "BF.INFO filter SIZE")];
    sources
        .extend((product == Product::Ferrokit).then_some(("MEMORY USAGE", "MEMORY USAGE filter")));
    for (source, command) in sources {
        let bytes = parse_number(&server.ask(command)?)? as f64;
        let figure = format!("bits of that filter over the optimum, by {source}");
        turn.note(&figure, Better::Lower, bytes / optimal_bytes)?;
    }
    Ok(())
}

/// Sends items, many in a request, and counts those that get the answer 1.
fn count_ones(server: &Instance<'_>, command: &str, items: Range<usize>) -> Result<usize> {
    const ITEMS_A_REQUEST: usize = 5_000;
    let mut ones = 0;
    for first in items.clone().step_by(ITEMS_A_REQUEST) {
        let end = items.end.min(first + ITEMS_A_REQUEST);
        let names: String = (first..end).map(|item| format!(" item:{item}")).collect();
        ones += server.ask(&format!("{command} filter{names}"))?.matches('1').count();
    }
    Ok(ones)
}
