//! [`Scale`]: makes a benchmark smaller.
//!
//! Its keys, its requests and its memory shrink by one factor. So it keeps its share of misses, the
//! lengths of its collections, and its evictions.

use ferrokit_engine::{Error, Result};

const CONNECTIONS_MAX: u64 = 50;
/// A range of keys up to here stays, since commands may name those keys one by one.
const FEW_KEYS: u64 = 1000;
/// The defaults of memtier.
const USUAL_LAST_KEY: u64 = 10_000_000;
const USUAL_CLIENTS: u64 = 50;
const USUAL_THREADS: u64 = 4;

/// The arguments of one run of memtier.
pub(super) struct Run {
    first_key: u64,
    last_key: u64,
    /// Of all its threads.
    connections: u64,
    requests: Requests,
    pipeline: Option<String>,
    others: Vec<String>,
}

#[derive(Clone, Copy)]
enum Requests {
    ForSomeTime,
    OneForEachKey,
    /// Of all connections.
    Counted(u64),
}

impl Run {
    pub(super) fn parse(words: &[String]) -> Result<Self> {
        let mut others = Vec::new();
        for word in words {
            match word.split_once('=').filter(|_| word.starts_with("--")) {
                Some((name, value)) => others.extend([name, value].map(str::to_owned)),
                None => others.push(word.clone()),
            }
        }
        let mut take = |names: &[&str]| take_option(&mut others, names);
        let number_or = |value: Option<String>, usual| value.map_or(Ok(usual), |it| number(&it));
        let clients = number_or(take(&["-c", "--clients"]), USUAL_CLIENTS)?;
        let threads = number_or(take(&["-t", "--threads"]), USUAL_THREADS)?;
        let connections = clients.saturating_mul(threads).max(1);
        let requests = match take(&["-n", "--requests"]).as_deref() {
            None => Requests::ForSomeTime,
            Some("allkeys") => Requests::OneForEachKey,
            Some(each) => Requests::Counted(number(each)?.saturating_mul(connections)),
        };
        take(&["--test-time"]);
        take(&["-x", "--run-count"]);
        Ok(Self {
            first_key: number_or(take(&["--key-minimum"]), 0)?,
            last_key: number_or(take(&["--key-maximum"]), USUAL_LAST_KEY)?,
            connections,
            requests,
            pipeline: take(&["--pipeline"]),
            others,
        })
    }

    pub(super) fn limits_its_rate(&self) -> bool {
        self.others.iter().any(|word| word == "--rate-limiting")
    }

    pub(super) fn keys(&self) -> u64 {
        self.last_key.saturating_sub(self.first_key).saturating_add(1)
    }

    /// A run that has only a time is taken to reach each key once.
    pub(super) fn requests(&self) -> u64 {
        match self.requests {
            Requests::Counted(requests) => requests,
            Requests::ForSomeTime | Requests::OneForEachKey => self.keys(),
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Scale {
    factor: f64,
    requests_max: u64,
}

impl Scale {
    /// Makes `size` no larger than `size_max`. No load with a count has more requests than that.
    pub(super) fn new(size: u64, size_max: u64) -> Self {
        Self { factor: (size_max as f64 / size as f64).min(1.0), requests_max: size_max }
    }

    pub(super) fn apply(self, number: u64) -> u64 {
        (number as f64 * self.factor).round() as u64
    }

    /// One connection fills the server, so keys in sequence have no gaps.
    pub(super) fn preload(self, run: &Run) -> Vec<String> {
        let requests = match run.requests {
            Requests::OneForEachKey => "allkeys".to_owned(),
            _ => self.apply(run.requests()).to_string(),
        };
        self.arguments(run, &["-c", "1", "--pipeline", "50", "-n", &requests])
    }

    /// A load keeps its count, which may be all that its data lasts for.
    pub(super) fn load(self, run: &Run) -> Vec<String> {
        let connections = run.connections.min(CONNECTIONS_MAX);
        let requests = self.apply(run.requests()).clamp(1, self.requests_max);
        let each = requests.div_ceil(connections).to_string();
        let end = match run.requests {
            Requests::ForSomeTime => ["--test-time", "1"],
            Requests::OneForEachKey | Requests::Counted(_) => ["-n", &each],
        };
        let pipeline = run.pipeline.as_deref().unwrap_or("1");
        let connections = connections.to_string();
        self.arguments(run, &["-c", &connections, "--pipeline", pipeline, end[0], end[1]])
    }

    fn arguments(self, run: &Run, added: &[&str]) -> Vec<String> {
        let scaled = |key: u64| self.apply(key).max(key.min(FEW_KEYS)).to_string();
        let mut words = run.others.clone();
        // memtier refuses its own default.
        if run.first_key > 0 {
            words.extend(["--key-minimum".to_owned(), scaled(run.first_key)]);
        }
        words.extend(["--key-maximum".to_owned(), scaled(run.last_key)]);
        words.extend(["-t", "1"].iter().chain(added).map(|word| (*word).to_owned()));
        words
    }
}

/// Removes an option, and returns its last value.
fn take_option(words: &mut Vec<String>, names: &[&str]) -> Option<String> {
    let mut value = None;
    while let Some(at) = words.iter().position(|word| names.contains(&word.as_str())) {
        words.remove(at);
        value = (at < words.len()).then(|| words.remove(at));
    }
    value
}

pub(super) fn number(text: &str) -> Result<u64> {
    text.parse().map_err(|_| Error::invalid("bench.specification", format!("{text} is no number")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(line: &str) -> Run {
        Run::parse(&shlex::split(line).unwrap()).unwrap()
    }

    #[test]
    fn a_load_keeps_its_commands_its_pipeline_and_its_count() {
        let scale = Scale::new(1000, 100);
        let load = |line| scale.load(&run(line)).join("|");
        let line = "--command='SET a=b 1' --pipeline 10 -c 3 --threads=2 --test-time 120 -x 3 \
                    --key-minimum=5 --key-maximum 90000";
        let keys = "--command|SET a=b 1|--key-minimum|5|--key-maximum|9000";
        assert_eq!(load(line), format!("{keys}|-t|1|-c|6|--pipeline|10|--test-time|1"));
        let usual = "--key-maximum|1000000|-t|1";
        assert_eq!(load("-n 30 -c 2 -t 1"), format!("{usual}|-c|2|--pipeline|1|-n|3"));
        assert_eq!(load("-n 9999"), format!("{usual}|-c|50|--pipeline|1|-n|2"));
        assert!(Run::parse(&["-c".into(), "many".into()]).is_err());
    }

    #[test]
    fn a_preload_has_the_requests_of_all_its_connections() {
        for (end, requests) in [("-n 70", "42"), ("--test-time 9", "5"), ("-n allkeys", "allkeys")]
        {
            let run = run(&format!("-c 3 -t 2 --pipeline 9 --key-maximum 49 {end}"));
            let preload = format!("--key-maximum 49 -t 1 -c 1 --pipeline 50 -n {requests}");
            assert_eq!(Scale::new(1000, 100).preload(&run).join(" "), preload);
        }
    }
}
