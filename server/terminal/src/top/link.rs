//! [`Link`]: the poller's connection. It remembers refusals, and counts its own commands.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::figures::{Histogram, Info, Reading, Sample};
use crate::client::{Connection, Interrupt, Target, Value};
use crate::error::{Error, Result};
use crate::escape;

const REPLY_BYTES_MAX: usize = 64 << 20;
/// Each attempt at a forbidden command is an entry in the server's ACL log and audit log.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(60);

pub(super) struct Link {
    connection: Connection,
    /// By command: when it was refused, and why.
    refusals: BTreeMap<&'static str, (Instant, String)>,
    own_calls: BTreeMap<String, u64>,
}

impl Link {
    pub(super) fn open(target: &Target) -> Result<Self> {
        let mut connection = Connection::open(target, &Interrupt::default())?;
        connection.limit(Some(target.timeout), REPLY_BYTES_MAX);
        if connection.ask(&["PING"])?.error().is_some_and(|it| it.starts_with(b"NOAUTH")) {
            let advice = "give --askpass, or set REDISCLI_AUTH";
            return Err(Error::Connection(format!(
                "{} needs a password: {advice}",
                target.address
            )));
        }
        let own_calls = [("ping".to_owned(), 1)].into();
        Ok(Self { connection, refusals: BTreeMap::new(), own_calls })
    }

    pub(super) fn sample(&mut self, earlier: Option<&Sample>) -> Result<Reading<Sample>> {
        let own_calls = self.own_calls.clone();
        let info = match self.read("INFO", &[])? {
            Ok(reply) => Info::parse(reply.bytes()),
            Err(reason) => return Ok(Err(reason)),
        };
        let taken = Instant::now();
        // Before version 7, Redis takes only one section at a time.
        let commands = self.read("INFO", &["commandstats"])?.unwrap_or(Value::Null);
        let commands = Info::parse(commands.bytes());
        let histograms = self.histograms(&commands, earlier)?;
        Ok(Ok(Sample { taken, info, commands, histograms, own_calls }))
    }

    /// They are the dearest part of a sample, so only those of commands with new calls are fetched.
    fn histograms(
        &mut self,
        commands: &Info,
        earlier: Option<&Sample>,
    ) -> Result<Reading<BTreeMap<String, Histogram>>> {
        let mut histograms = BTreeMap::new();
        // Without names, the server sends all.
        let mut changed = Vec::new();
        if let Some(Sample { commands: before, histograms: Ok(known), .. }) = earlier {
            for (name, counters) in commands.family("cmdstat_") {
                if before.text(&format!("cmdstat_{name}")) != Some(counters) {
                    changed.push(name);
                } else if let Some(histogram) = known.get(name) {
                    histograms.insert(name.to_owned(), histogram.clone());
                }
            }
        }
        Ok(self.read("LATENCY HISTOGRAM", &changed)?.map(|reply| {
            histograms.extend(Histogram::by_command(&reply));
            histograms
        }))
    }

    pub(super) fn read(
        &mut self,
        command: &'static str,
        arguments: &[&str],
    ) -> Result<Reading<Value>> {
        if let Some((when, reason)) = self.refusals.get(command)
            && when.elapsed() < PAUSE_AFTER_REFUSAL
        {
            return Ok(Err(reason.clone()));
        }
        let words: Vec<_> = command.split(' ').chain(arguments.iter().copied()).collect();
        let reply = self.connection.ask(&words)?;
        let Some(error) = reply.error().map(escape::text) else {
            *self.own_calls.entry(command.to_lowercase().replace(' ', "|")).or_default() += 1;
            return Ok(Ok(reply));
        };
        let reason = if error.starts_with("NOPERM") {
            format!("This user may not run {command}.")
        } else if error.to_lowercase().starts_with("err unknown") {
            format!("This server has no {command}.")
        } else {
            // Such as LOADING and BUSY, which pass.
            return Ok(Err(format!("{command} has failed: {error}")));
        };
        self.refusals.insert(command, (Instant::now(), reason.clone()));
        Ok(Err(reason))
    }
}
