//! [`Memtier`]: runs `memtier_benchmark` with the arguments of a benchmark, scaled down.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use ferrokit_engine::{Error, Result};

use crate::contest::{Contest, failure};
use crate::server::running::{RunningServer, read_text};

/// The longest time for filling a server, or for the last requests of a burst.
const PATIENCE: Duration = Duration::from_secs(60);
const CONNECTIONS_MAX: u64 = 50;
const RESULT_FILE: &str = "result.json";

pub(super) struct Memtier<'a> {
    pub(super) contest: &'a Contest,
    pub(super) program: PathBuf,
    /// The most keys that it uses, and the most requests that fill a server.
    pub(super) keys: u64,
}

impl Memtier<'_> {
    pub(super) fn preload(&self, server: SocketAddr, arguments: &[String]) -> Result<()> {
        self.run(server, &Arguments::of(arguments).for_preload(self.keys)?).map(drop)
    }

    /// Sends requests for a second. Returns how many were answered.
    pub(super) fn burst(&self, server: SocketAddr, arguments: &[String]) -> Result<u64> {
        self.run(server, &Arguments::of(arguments).for_burst(self.keys)?)
    }

    fn run(&self, server: SocketAddr, arguments: &[String]) -> Result<u64> {
        let contest = self.contest;
        let mut command = Command::new(&self.program);
        command.args(arguments).args(["--json-out-file", RESULT_FILE]);
        command.args(["-s", &server.ip().to_string(), "-p", &server.port().to_string()]);
        let directory = contest.scratch.directory()?;
        let process = RunningServer::spawn(&contest.env, "memtier", command, &directory)?;
        let deadline = contest.now() + PATIENCE;
        contest.wait_until("memtier has ended", 10, &mut || {
            if contest.now() > deadline {
                return Err(failure(format!("memtier has not ended within {PATIENCE:?}")));
            }
            process.has_ended()
        })?;
        let result = read_text(&directory.join(RESULT_FILE));
        process.stop()?;
        let answered = result.ok().as_deref().and_then(answered_in);
        answered.filter(|it| *it > 0).ok_or_else(|| failure("memtier reports no requests"))
    }
}

/// The file is no valid JSON: it has the bytes of commands as they are, and `nan`.
fn answered_in(result: &str) -> Option<u64> {
    let (_, all) = result.rsplit_once("\"ALL STATS\"")?;
    let (_, totals) = all.split_once("\"Totals\"")?;
    let (_, count) = totals.split_once("\"Count\":")?;
    count.trim_start().split(|it: char| !it.is_ascii_digit()).next()?.parse().ok()
}

/// A command line on which each value is a word of its own.
struct Arguments(Vec<String>);

impl Arguments {
    fn of(words: &[String]) -> Self {
        let mut separate = Vec::new();
        for word in words {
            match word.split_once('=').filter(|_| word.starts_with("--")) {
                Some((name, value)) => separate.extend([name, value].map(str::to_owned)),
                None => separate.push(word.clone()),
            }
        }
        Self(separate)
    }

    /// One connection fills the server, so keys in sequence have no gaps.
    fn for_preload(mut self, keys: u64) -> Result<Vec<String>> {
        let connections = self.take_connections()?;
        let requests = match self.take(&["-n", "--requests"]) {
            Some(all) if all == "allkeys" => all,
            each => number(each, 10_000)?.saturating_mul(connections).min(keys).to_string(),
        };
        self.take(&["--pipeline"]);
        self.finish(keys, &["-c", "1", "--pipeline", "50", "-n", &requests])
    }

    fn for_burst(mut self, keys: u64) -> Result<Vec<String>> {
        let connections = self.take_connections()?.min(CONNECTIONS_MAX);
        self.take(&["-n", "--requests"]);
        self.finish(keys, &["-c", &connections.to_string(), "--test-time", "1"])
    }

    /// Those of all its threads.
    fn take_connections(&mut self) -> Result<u64> {
        let each = number(self.take(&["-c", "--clients"]), 50)?;
        Ok(each.saturating_mul(number(self.take(&["-t", "--threads"]), 4)?))
    }

    fn finish(mut self, keys: u64, added: &[&str]) -> Result<Vec<String>> {
        self.take(&["--test-time"]);
        self.take(&["-x", "--run-count"]);
        let first = self.take(&["--key-minimum"]);
        self.0.extend(first.iter().flat_map(|it| ["--key-minimum".to_owned(), it.clone()]));
        let last = number(self.take(&["--key-maximum"]), 10_000_000)?;
        let last = last.min(number(first, 0)?.saturating_add(keys)).to_string();
        let words = ["--key-maximum", &last, "-t", "1"].into_iter().chain(added.iter().copied());
        self.0.extend(words.map(str::to_owned));
        Ok(self.0)
    }

    /// Removes an option, and returns its last value.
    fn take(&mut self, names: &[&str]) -> Option<String> {
        let mut value = None;
        while let Some(at) = self.0.iter().position(|word| names.contains(&word.as_str())) {
            self.0.remove(at);
            value = (at < self.0.len()).then(|| self.0.remove(at));
        }
        value
    }
}

fn number(value: Option<String>, default: u64) -> Result<u64> {
    let Some(text) = value else { return Ok(default) };
    text.parse().map_err(|_| Error::invalid("bench.specification", format!("{text} is no number")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(line: &str) -> Arguments {
        Arguments::of(&shlex::split(line).unwrap())
    }

    #[test]
    fn a_load_keeps_its_commands_and_its_pipeline() {
        let line = "--command='SET a=b 1' --pipeline 10 -c 3 --threads=2 --test-time 120 -x 3 \
                    --key-minimum=5 --key-maximum 9000";
        let burst = "--command|SET a=b 1|--pipeline|10|--key-minimum|5|--key-maximum|105|-t|1|-c|6|--test-time|1";
        assert_eq!(arguments(line).for_burst(100).unwrap().join("|"), burst);
        let burst = "--key-maximum 100 -t 1 -c 50 --test-time 1";
        assert_eq!(arguments("-n 7").for_burst(100).unwrap().join(" "), burst);
        assert!(arguments("-c many").for_burst(100).is_err());
    }

    #[test]
    fn a_preload_has_the_requests_of_all_its_connections_up_to_the_keys() {
        for (requests, scaled) in [("7", "42"), ("70", "100"), ("allkeys", "allkeys")] {
            let line = format!("-c 3 -t 2 --pipeline 9 --key-maximum 50 -n {requests}");
            let preload = format!("--key-maximum 50 -t 1 -c 1 --pipeline 50 -n {scaled}");
            assert_eq!(arguments(&line).for_preload(100).unwrap().join(" "), preload);
        }
    }
}
