//! The best ten texts by BM25, beside SQLite's FTS5.

use ferrokit_engine::Result;

use super::corpus::{Corpus, Query, STOP_WORDS, VOCABULARY};
use super::numbers_of;
use super::sqlite::{self, Sqlite};
use crate::server::check::wrong_answer;
use crate::server::testbed::{Batch, Instance, Testbed, Traffic};

const TEXTS: usize = 100_000;
const BEST: usize = 10;
const SEARCH: &str = "FT.SEARCH texts ? NOCONTENT SCORER BM25STD LIMIT 0 10 TIMEOUT 0 DIALECT 2";

pub(super) fn run(testbed: &Testbed, traffic: Traffic) -> Result<()> {
    let contest = &testbed.contest;
    let mut corpus = Corpus::new(contest.scaled(TEXTS), contest.rng());
    let texts = corpus.texts();
    let mut sqlite = Sqlite::load(testbed, &texts)?;
    let mut servers = Vec::new();
    for program in testbed.builds_and(None) {
        let server = testbed.start(program, &[])?;
        load(&server, &texts)?;
        servers.push(server);
    }
    for (kind, queries) in [
        ("a frequent term", corpus.terms(STOP_WORDS..1_000, contest.scaled(200))),
        ("a rare term", corpus.terms(1_000..VOCABULARY, contest.scaled(4_000))),
        ("a phrase of two words", corpus.phrases(contest.scaled(2_000))),
    ] {
        for (round, index) in contest.turns(servers.len() + usize::from(sqlite.is_some())) {
            let (subject, rate) = match &mut sqlite {
                Some(peer) if index == servers.len() => {
                    (sqlite::NAME, search_sqlite(peer, &queries)?)
                }
                _ => (servers[index].name, search(&servers[index], traffic, &queries)?),
            };
            contest.turn(round, subject).note_cpu_rate(&format!("FT.SEARCH for {kind}"), rate)?;
        }
    }
    Ok(())
}

fn load(server: &Instance<'_>, texts: &[String]) -> Result<()> {
    server.ask("FT.CREATE texts ON HASH PREFIX 1 t: STOPWORDS 0 SCHEMA body TEXT NOSTEM")?;
    let mut batch = Batch::default();
    for (number, text) in texts.iter().enumerate() {
        batch.push(&format!("HSET t:{number} body ?"), &[text.as_bytes()], b"1");
    }
    server.send(&mut batch)?;
    // A search waits until the index has all texts.
    server.control()?.call(SEARCH, &[b"word"])?;
    server.rest()
}

fn search(server: &Instance<'_>, traffic: Traffic, queries: &[Query]) -> Result<f64> {
    let mut batch = Batch::default();
    queries.iter().for_each(|query| batch.push_query(SEARCH, &[query.text.as_bytes()]));
    let rate = server.measure(traffic, &mut batch, &|| Ok(()))?;
    for (index, query) in queries.iter().enumerate() {
        let numbers = numbers_of(batch.reply(index), "t:")?;
        let Some(best) = numbers.strip_prefix(&[query.matches.len()]) else {
            return Err(wrong_answer(format!("{} miscounts {}", server.name, query.text)));
        };
        check_best(server.name, query, best)?;
    }
    Ok(rate)
}

fn search_sqlite(sqlite: &mut Sqlite, queries: &[Query]) -> Result<f64> {
    let texts: Vec<String> = queries.iter().map(|query| query.text.clone()).collect();
    let (cpu_s, results) = sqlite.search(&texts)?;
    for (query, best) in queries.iter().zip(&results) {
        check_best(sqlite::NAME, query, best)?;
    }
    Ok(results.len() as f64 / cpu_s.max(1e-9))
}

fn check_best(subject: &str, query: &Query, best: &[usize]) -> Result<()> {
    let hits = query.matches.iter().filter(|text| best.contains(text)).count();
    if hits == best.len() && hits == BEST.min(query.matches.len()) {
        return Ok(());
    }
    Err(wrong_answer(format!("{subject} finds {} in the texts {best:?}", query.text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_a_repeated_and_a_foreign_text_are_wrong() {
        let query = Query { text: "word".to_owned(), matches: vec![3, 5] };
        check_best("server", &query, &[5, 3]).unwrap();
        for wrong in [&[3][..], &[3, 3], &[3, 4], &[3, 5, 4]] {
            assert!(check_best("server", &query, wrong).is_err(), "{wrong:?}");
        }
    }
}
