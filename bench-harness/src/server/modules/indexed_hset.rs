//! HSET of a TAG and a NUMERIC field, with and without an index.

use ferrokit_engine::Result;
use rand::Rng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use crate::server::testbed::{Batch, Instance, Testbed, Traffic, expect};

const HASHES: usize = 100_000;
const BRANDS: usize = 100;
const CENTS_MAX: usize = 1_000_000;

pub(super) fn run(testbed: &Testbed, traffic: Traffic) -> Result<()> {
    let contest = &testbed.contest;
    let mut all = Vec::new();
    for program in testbed.builds_and(None) {
        let server = testbed.start(program, &[])?;
        server.ask("FT.CREATE articles ON HASH PREFIX 1 p: SCHEMA brand TAG price NUMERIC")?;
        all.push(Shop { server, is_indexed: true, articles: Vec::new(), rng: contest.rng() });
    }
    let mut server = testbed.start(testbed.own(), &[])?;
    server.name = "ferrokit without the index";
    all.push(Shop { server, is_indexed: false, articles: Vec::new(), rng: contest.rng() });
    all.iter_mut().try_for_each(|shop| shop.load(contest.scaled(HASHES)))?;
    for (round, index) in contest.turns(all.len()) {
        let shop = &mut all[index];
        let mut batch = shop.change_all();
        let rate = shop.server.measure(traffic, &mut batch, &|| shop.check_index())?;
        let turn = contest.turn(round, shop.server.name);
        turn.note_cpu_rate("HSET into an index of TAG and NUMERIC fields", rate)?;
    }
    Ok(())
}

struct Article {
    number: usize,
    brand: usize,
    cents: usize,
}

impl Article {
    /// Changes both fields, and returns the command that does the same.
    fn change(&mut self, rng: &mut SmallRng) -> String {
        let Self { number, brand, cents } = self;
        *brand = (*brand + rng.random_range(1..BRANDS)) % BRANDS;
        *cents = (*cents + rng.random_range(1..CENTS_MAX)) % CENTS_MAX;
        format!("HSET p:{number} brand brand{brand} price {}.{:02}", *cents / 100, *cents % 100)
    }
}

/// A server, and the hashes that it must hold.
struct Shop<'a> {
    server: Instance<'a>,
    is_indexed: bool,
    articles: Vec<Article>,
    rng: SmallRng,
}

impl Shop<'_> {
    fn load(&mut self, count: usize) -> Result<()> {
        let mut batch = Batch::default();
        for number in 0..count {
            let mut article = Article { number, brand: number % BRANDS, cents: 0 };
            let command = format!("{} name product-{number}", article.change(&mut self.rng));
            batch.push(&command, &[], b"3");
            self.articles.push(article);
        }
        self.server.send(&mut batch)?;
        self.check_index()?;
        self.server.rest()
    }

    /// Each hash changes once, so that an index cannot save work by lagging.
    fn change_all(&mut self) -> Batch {
        self.articles.shuffle(&mut self.rng);
        let mut batch = Batch::default();
        for article in &mut self.articles {
            batch.push(&article.change(&mut self.rng), &[], b"0");
        }
        batch
    }

    /// The index must have all changes.
    fn check_index(&self) -> Result<()> {
        if !self.is_indexed {
            return Ok(());
        }
        let hits = self.articles.iter().filter(|it| it.brand == 7 && it.cents <= CENTS_MAX / 2);
        let query = format!("@brand:{{brand7}} @price:[0 {}]", CENTS_MAX / 200);
        let command = "FT.SEARCH articles ? LIMIT 0 0 TIMEOUT 0 DIALECT 2";
        let reply = self.server.control()?.call(command, &[query.as_bytes()])?;
        expect(&query, &reply, hits.count().to_string().as_bytes())
    }
}
