//! How soon another region has the writes.

use std::time::Duration;

use ferrokit_engine::Result;
use rand::seq::index::sample;

use super::pair::{KEYS, LOOPBACK, Pair, SHARED, Setup, VALUE};
use super::writes::SET;
use crate::contest::{Bar, Better, Contest, failure, joined};
use crate::ratio::median;
use crate::server::client::Pace;
use crate::server::control::parse_number;
use crate::server::network::{FAR_HOST, with_delay};
use crate::server::testbed::{Access, Batch, Traffic};

const TRAFFIC: Traffic = Traffic::usual(16);
const REQUESTS: usize = 300_000;
/// With fewer, a small log might not overflow.
const REQUESTS_MIN: usize = 2000;
const SMALL_LOG_BYTES: u64 = 64 << 10;
const HALF_PEAK: &str = "half of the peak";
const TICK: Duration = Duration::from_millis(2);
const LAG_SECS: f64 = 10.0;
const DELAY: Duration = Duration::from_millis(200);
/// For the p99, beyond the delay.
const LAG_BAR_MS: f64 = 50.0;

/// Half of the SETs per second that a server acknowledges while its peer is online.
fn half_peak(pair: &mut Pair<'_>) -> Result<f64> {
    let requests = pair.contest.scaled(REQUESTS);
    let mut rates = Vec::new();
    for _ in 0..pair.contest.rounds {
        let mut batch = pair.load(SET, SHARED, requests);
        let elapsed_s = pair.writer.time(TRAFFIC, &mut batch)?;
        rates.push(requests as f64 / elapsed_s);
        pair.sync()?;
    }
    Ok(median(&rates).unwrap_or_default() / 2.0)
}

pub(super) fn lag(setup: Setup<'_>, congestion: Option<&str>) -> Result<()> {
    let mut near = Pair::start(setup, LOOPBACK, &[])?;
    let rate = half_peak(&mut near)?;
    near.turn(0).note(&format!("{HALF_PEAK} of SET, ops/s"), Better::Higher, rate)?;
    note_lags(near, rate, "on loopback", Duration::ZERO)?;
    with_delay(&setup.testbed.contest.env, DELAY, congestion, &|| {
        // Nobody else is in this network namespace.
        let far = Pair::start(setup, FAR_HOST, &["--bind", "0.0.0.0", "--protected-mode", "no"])?;
        // Not measured: it creates the keys, and opens the window of TCP.
        lags_ms(&far, rate, "warm-up")?;
        let control = congestion.map(|name| format!(" and {name}")).unwrap_or_default();
        note_lags(far, rate, &format!("with a delay of {DELAY:?}{control}"), DELAY)
    })
}

fn note_lags(pair: Pair<'_>, rate: f64, link: &str, delay: Duration) -> Result<()> {
    let figure = |name| format!("lag {link}, {name}, ms");
    for round in 0..pair.contest.rounds {
        let mut lags = lags_ms(&pair, rate, &round.to_string())?;
        lags.sort_by(f64::total_cmp);
        for (name, percent) in [("median", 50), ("p99", 99), ("most", 100)] {
            let lag = lags[((lags.len() - 1) * percent).div_ceil(100)];
            pair.turn(round).note(&figure(name), Better::Lower, lag)?;
        }
    }
    pair.contest.judge(&figure("p99"), None, Bar::AtMost(delay.as_millis() as f64 + LAG_BAR_MS));
    Ok(())
}

/// For each tick, from the time at which its writes are due until a reader in the other region sees
/// the last of them. That one counts the ticks, in a key that is named after the `run`.
fn lags_ms(pair: &Pair<'_>, rate: f64, run: &str) -> Result<Vec<f64>> {
    let contest @ Contest { env, stop, .. } = pair.contest;
    let size = (rate * TICK.as_secs_f64()).ceil() as usize;
    let tick_s = size as f64 / rate;
    let ticks = contest.scaled((LAG_SECS / tick_s) as usize);
    let marker = format!("{SHARED}tick:{run}");
    let keys = sample(&mut contest.rng(), contest.scaled(KEYS), contest.scaled(KEYS)).into_vec();
    let mut keys = keys.iter().cycle();
    let mut batch = Batch::default();
    for tick in 1..=ticks {
        for key in keys.by_ref().take(size - 1) {
            batch.push(&format!("SET {SHARED}string:{key:012} ?"), &[VALUE], b"OK");
        }
        batch.push(&format!("SET {marker} {tick}"), &[], b"OK");
    }
    let mut writer = pair.writer.connect(Traffic::single(size), Access::Plain)?;
    let mut reader = pair.peer.control()?;
    let begin = contest.now();
    let due = |tick: usize| begin + Duration::from_secs_f64(tick as f64 * tick_s);
    let write = || {
        (0..ticks).try_for_each(|tick| {
            stop.sleep(env, due(tick).saturating_sub(env.clock.monotonic()))?;
            writer.run(&mut batch, Pace::Closed, size as u64).map(drop)
        })
    };
    let mut lags = Vec::new();
    let mut has_all = || {
        let reply = pair.peer.explain(reader.ask(&format!("GET {marker}")))?;
        let arrived = if reply == "(nil)" { 0 } else { parse_number(&reply)? as usize };
        lags.extend((lags.len()..arrived).map(|tick| 1000.0 * contest.seconds_since(due(tick))));
        Ok(arrived == ticks)
    };
    std::thread::scope(|scope| {
        let writing = scope.spawn(write);
        while !writing.is_finished() && !has_all()? {
            contest.sleep(TICK)?;
        }
        pair.writer.explain(joined(writing))
    })?;
    contest.wait_until("all writes have arrived", TICK.as_millis() as u64, &mut has_all)?;
    Ok(lags)
}

pub(super) fn catching_up(setup: Setup<'_>) -> Result<()> {
    let mut pair = Pair::start(setup, LOOPBACK, &[])?;
    let contest = pair.contest;
    let half_peak = half_peak(&mut pair)?;
    for (way, merges) in [("from the log", false), ("by a merge", true)] {
        let figure = format!("catching up {way}, SETs/s");
        for round in 0..contest.rounds {
            let rate = catch_up(&mut pair, merges)?;
            pair.turn(round).note(&figure, Better::Higher, rate)?;
            contest.turn(round, HALF_PEAK).note(&figure, Better::Higher, half_peak)?;
        }
        contest.judge(&figure, Some(HALF_PEAK), Bar::AtLeast(3.0));
    }
    Ok(())
}

/// Returns the SETs per second, including the time to connect.
fn catch_up(pair: &mut Pair<'_>, merges: bool) -> Result<f64> {
    let requests = pair.contest.scaled(REQUESTS).max(REQUESTS_MIN);
    let mut batch = pair.load(SET, SHARED, requests);
    let Pair { contest, writer, .. } = &*pair;
    let log_bytes = if merges { SMALL_LOG_BYTES } else { 4 << 30 };
    writer.ask(&format!("CONFIG SET region-log-size {log_bytes}"))?;
    let merges_before = writer.figure("regions", "region_merges")?;
    writer.ask("REGION PAUSE peer")?;
    writer.time(TRAFFIC, &mut batch)?;
    contest.wait_until("the log is trimmed", 50, &mut || {
        Ok(writer.figure("regions", "region_log_bytes")? <= log_bytes as f64)
    })?;
    let begin = contest.now();
    writer.ask("REGION RESUME peer")?;
    pair.sync()?;
    let elapsed_s = contest.seconds_since(begin);
    pair.await_online()?;
    let has_merged = writer.figure("regions", "region_merges")? > merges_before;
    if has_merged != merges {
        return Err(failure("the peer has caught up in the other way"));
    }
    Ok(requests as f64 / elapsed_s)
}
