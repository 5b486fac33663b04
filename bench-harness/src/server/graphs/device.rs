//! The reads from the device for one hop, in a graph of four times the engine's memory.

use ferrokit_engine::Result;
use rand::Rng;
use rand::seq::SliceRandom;

use super::queries::{KEY, ONE, batch_of};
use super::social::SocialGraph;
use crate::contest::{Bar, Better, Contest, failure};
use crate::server::check::wrong_answer;
use crate::server::control::parse_number;
use crate::server::testbed::{ENGINE, Instance, Testbed, Traffic};

const PAGE_BYTES: u64 = 64 << 10;
const PAGES_MIN: u64 = 8;
const QUERIES: usize = 200;
const BY_ID: &str = "from an ID to the neighbours' IDs, reads";
const HOPS: [(&str, &str, &str); 3] = [
    (BY_ID, "MATCH (a)", "WHERE id(a) = $a RETURN id(b)"),
    ("from the index to the neighbours' IDs, reads", ONE, "RETURN id(b)"),
    ("from the index to the neighbours' names, reads", ONE, "RETURN b.name"),
];
const TRAFFIC: Traffic = Traffic::single(1);

pub(super) fn run(testbed: &Testbed, graph: &SocialGraph) -> Result<()> {
    let contest = &testbed.contest;
    let degree = graph.median_degree();
    let (mut typical, others): (Vec<_>, Vec<_>) =
        (0..graph.people()).partition(|person| graph.degrees[*person] == degree);
    typical.shuffle(&mut contest.rng());
    let count = contest.scaled(QUERIES).min(typical.len() / HOPS.len() / contest.rounds);
    if count == 0 {
        return Err(failure("the graph has too few nodes of median degree for so many rounds"));
    }
    let engine = format!("{ENGINE}?page={PAGE_BYTES}");
    for program in testbed.builds_and(None) {
        let mut server = testbed.start(program, &["--engine", &engine])?;
        server.time(TRAFFIC, &mut batch_of(&graph.node_queries()))?;
        server.time(TRAFFIC, &mut batch_of(&graph.edge_queries(0, 1)))?;
        let ids = node_ids(&server, graph.people())?;
        shrink_to_a_quarter(contest, &mut server, &engine)?;
        let mut rng = contest.rng();
        // No node is measured twice, or used for the warm-up.
        let mut groups = typical.chunks(count);
        for (figure, start, end) in HOPS {
            let query = |person: &usize| {
                let a = if figure == BY_ID { ids[*person] } else { *person as u64 };
                format!("CYPHER a={a} {start}-[:KNOWS]->(b) {end}")
            };
            let warm_up = (0..10 * count).map(|_| &others[rng.random_range(0..others.len())]);
            reads_per_query(&server, warm_up.map(query).collect())?;
            for (round, group) in (0..contest.rounds).zip(&mut groups) {
                let reads = reads_per_query(&server, group.iter().map(query).collect())?;
                contest.turn(round, server.name).note(figure, Better::Lower, reads)?;
            }
        }
    }
    contest.judge(BY_ID, None, Bar::AtMost(3.0));
    Ok(())
}

/// The server's ID of each person.
fn node_ids(server: &Instance<'_>, people: usize) -> Result<Vec<u64>> {
    let query = "MATCH (p:Person) WITH p ORDER BY p.id RETURN collect(id(p))";
    let mut batch = batch_of(&[query.to_owned()]);
    server.time(TRAFFIC, &mut batch)?;
    let reply = String::from_utf8_lossy(batch.reply(0));
    // The column's name, the list and each ID follow a word for their type.
    let ids: Vec<_> = reply.split(' ').skip(4).step_by(2).map_while(|id| id.parse().ok()).collect();
    if ids.len() == people { Ok(ids) } else { Err(wrong_answer("not one ID for each person")) }
}

fn shrink_to_a_quarter(contest: &Contest, server: &mut Instance<'_>, engine: &str) -> Result<()> {
    let data_bytes = parse_number(&server.ask(&format!("MEMORY USAGE {KEY} SAMPLES 0"))?)?;
    let memory_bytes = data_bytes / 4 / PAGE_BYTES * PAGE_BYTES;
    if memory_bytes < PAGES_MIN * PAGE_BYTES {
        return Err(failure("the load device needs a graph of 2 MiB: raise --edges"));
    }
    let mut control = server.control()?;
    control.ask("SAVE")?;
    control.send("SHUTDOWN", &[])?;
    contest.wait_until("a server has ended", 10, &mut || server.process.has_ended())?;
    server.process.add_arguments(&["--engine", &format!("{engine}&memory={memory_bytes}")]);
    server.process.respawn()?;
    server.await_start()?;
    let turn = contest.turn(0, server.name);
    turn.note("the graph, MiB", Better::Lower, super::mib(data_bytes))?;
    turn.note("the engine's memory, MiB", Better::Unranked, super::mib(memory_bytes))
}

fn reads_per_query(server: &Instance<'_>, queries: Vec<String>) -> Result<f64> {
    let reads = || server.control()?.sum("engine", &["engine_reads_disk", "engine_reads_mapped"]);
    let before = reads()?;
    server.time(TRAFFIC, &mut batch_of(&queries))?;
    Ok((reads()? - before) as f64 / queries.len() as f64)
}
