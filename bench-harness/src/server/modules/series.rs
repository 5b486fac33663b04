//! TS.ADD beside SET, and the size of a sample.

use ferrokit_engine::Result;
use rand::Rng;
use rand::rngs::SmallRng;
use rand_distr::StandardNormal;

use crate::contest::{Better, Contest};
use crate::server::check::wrong_answer;
use crate::server::control::parse_number;
use crate::server::testbed::{Access, Batch, Instance, Testbed, Traffic};

const SERIES: usize = 1_000;
const SAMPLES_A_ROUND: usize = 200;
/// The long series is written and read in pages of so many samples.
const PAGE_SAMPLES: usize = 1_000;
const PAGES: usize = 100;
const INTERVAL_MS: u64 = 10_000;
/// The standard deviation of a step.
const STEP_HUNDREDTHS: f64 = 10.0;

/// A random walk with two decimals, at a regular interval.
#[derive(Clone, Copy)]
struct Gauge {
    time_ms: u64,
    hundredths: f64,
}

impl Gauge {
    const START: Self = Self { time_ms: 1_700_000_000_000, hundredths: 5_000.0 };

    fn sample(&mut self, rng: &mut SmallRng) -> (u64, f64) {
        self.time_ms += INTERVAL_MS;
        self.hundredths += (rng.sample::<f64, _>(StandardNormal) * STEP_HUNDREDTHS).round();
        (self.time_ms, self.hundredths / 100.0)
    }
}

pub(super) fn run(testbed: &Testbed, traffic: Traffic) -> Result<()> {
    let contest = &testbed.contest;
    // No series gets two samples in a wave, whose order is open.
    let gauges = vec![Gauge::START; SERIES.max(traffic.wave())];
    let builds = testbed.builds_and(None);
    let mut all = Vec::new();
    for program in builds.iter().copied().chain([testbed.own()]) {
        let mut server = testbed.start(program, &[])?;
        let mut creation = "TS.CREATE ?";
        if all.len() == builds.len() {
            server.name = "ferrokit's SET";
            creation = "SET ? 0";
        }
        let mut batch = Batch::default();
        for number in 0..gauges.len() {
            batch.push(creation, &[format!("gauge:{number}").as_bytes()], b"OK");
        }
        server.send(&mut batch)?;
        server.rest()?;
        all.push((server, gauges.clone(), contest.rng()));
    }
    for (round, index) in contest.turns(all.len()) {
        let (server, gauges, rng) = &mut all[index];
        let mut batch = Batch::default();
        for request in 0..contest.scaled(SAMPLES_A_ROUND) * gauges.len() {
            let number = request % gauges.len();
            let (time_ms, value) = gauges[number].sample(rng);
            match index < builds.len() {
                true => push_sample(&mut batch, &format!("gauge:{number}"), time_ms, value),
                false => batch.push(&format!("SET gauge:{number} {value:.2}"), &[], b"OK"),
            }
        }
        let rate = server.measure(traffic, &mut batch, &|| Ok(()))?;
        contest.turn(round, server.name).note_cpu_rate("TS.ADD", rate)?;
    }
    all[..builds.len()].iter().try_for_each(|(server, ..)| sizes(contest, server))
}

fn push_sample(batch: &mut Batch, key: &str, time_ms: u64, value: f64) {
    batch.push(&format!("TS.ADD {key} {time_ms} {value:.2}"), &[], time_ms.to_string().as_bytes());
}

/// Writes one long series, which must come back exactly.
fn sizes(contest: &Contest, server: &Instance<'_>) -> Result<()> {
    let mut gauge = Gauge::START;
    let mut rng = contest.rng();
    let count = contest.scaled(PAGES) * PAGE_SAMPLES;
    let samples: Vec<(u64, f64)> = (0..count).map(|_| gauge.sample(&mut rng)).collect();
    let mut batch = Batch::default();
    samples.iter().for_each(|(time_ms, value)| push_sample(&mut batch, "long", *time_ms, *value));
    let in_order = Traffic { connections: 1, pipeline: PAGE_SAMPLES };
    server.explain(batch.send(&mut server.connect(in_order, Access::Plain)?))?;
    for page in samples.chunks(PAGE_SAMPLES) {
        let command = format!("TS.RANGE long {} + COUNT {PAGE_SAMPLES}", page[0].0);
        let written = page.iter().flat_map(|(time_ms, value)| [Ok(*time_ms as f64), Ok(*value)]);
        if !server.ask(&command)?.split(' ').map(str::parse::<f64>).eq(written) {
            return Err(wrong_answer(format!("{command} returns other samples")));
        }
    }
    let mut batch = Batch::default();
    batch.push_query("TS.INFO long", &[]);
    batch.push_query("DUMP long", &[]);
    server.send(&mut batch)?;
    let info = String::from_utf8_lossy(batch.reply(0));
    let usage = info.split(' ').skip_while(|word| *word != "memoryUsage").nth(1);
    let usage = parse_number(usage.unwrap_or_default())? as usize;
    for (source, bytes) in [("TS.INFO", usage), ("DUMP", batch.reply(1).len())] {
        let figure = format!("bytes for a sample of a gauge, by {source}");
        contest.turn(0, server.name).note(
            &figure,
            Better::Unranked,
            bytes as f64 / count as f64,
        )?;
    }
    Ok(())
}
