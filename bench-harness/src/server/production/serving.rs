//! GET and SET with users, over TLS, and with a replica.

use ferrokit_engine::Result;

use super::Trial;
use crate::contest::{Better, Turn, failure};
use crate::server::certificate::Certificate;
use crate::server::testbed::{Access, Instance, Strings, Verb};

const KEYS: usize = 100_000;
const VALUE_BYTES: usize = 100;
const REQUESTS: usize = 500_000;
/// The keys are hexadecimal, and match only the last pattern.
const USER: &str =
    "ACL SETUSER shop on >secret +@all ~cart:* ~session:*:token %R~catalog:* ~[0-9a-f]*";

pub(super) fn users(trial: &Trial<'_>) -> Result<()> {
    let server = trial.testbed.start(trial.program, &[])?;
    server.ask(USER)?;
    let mut served = Served::fill(trial, vec![server])?;
    let default = trial
        .testbed
        .contest
        .turn(trial.turn.round, &format!("{}'s default user", trial.program.name));
    let mut logins = [(&trial.turn, Access::Login("AUTH shop secret")), (&default, Access::Plain)];
    // Neither user always meets the fresher server.
    logins.rotate_left(trial.turn.round % 2);
    for (verb, name) in Verb::ALL {
        for (turn, access) in logins {
            served.measure(turn, &format!("{name} with key patterns"), verb, access)?;
        }
    }
    served.confirm()
}

pub(super) fn tls(trial: &Trial<'_>, certificate: &Certificate) -> Result<()> {
    let port = trial.testbed.free_port()?;
    let options = [
        ["--tls-port", &port.to_string()],
        ["--tls-cert-file", &certificate.file],
        ["--tls-key-file", &certificate.key_file],
        ["--tls-auth-clients", "no"],
    ];
    let server = trial.testbed.start(trial.program, options.as_flattened())?;
    let mut served = Served::fill(trial, vec![server])?;
    let access = Access::Tls(port, &certificate.client);
    for (verb, name) in Verb::ALL {
        served.measure(&trial.turn, &format!("{name} over TLS"), verb, access)?;
    }
    served.confirm()
}

pub(super) fn replica(trial: &Trial<'_>) -> Result<()> {
    let primary = trial.testbed.start(trial.program, &[])?;
    let replica = trial.testbed.start(trial.program, &[])?;
    replica.follow(&primary)?;
    let mut served = Served::fill(trial, vec![primary, replica])?;
    let syncs = served.servers[0].info("stats", "sync_full")?;
    served.measure(&trial.turn, "SET with a replica", Verb::Set, Access::Plain)?;
    if served.servers[0].info("stats", "sync_full")? != syncs {
        return Err(failure("the replica fell behind, and needed a full sync"));
    }
    served.confirm()
}

/// A primary with its keys. The CPU time of its replica, if it has one, counts too.
struct Served<'a> {
    trial: &'a Trial<'a>,
    /// The primary comes first.
    servers: Vec<Instance<'a>>,
    strings: Strings,
}

impl<'a> Served<'a> {
    fn fill(trial: &'a Trial<'a>, servers: Vec<Instance<'a>>) -> Result<Self> {
        let contest = &trial.testbed.contest;
        let strings = Strings::new(contest, contest.scaled(KEYS), VALUE_BYTES, &|_| true);
        strings.fill(&servers[0])?;
        let served = Self { trial, servers, strings };
        served.await_replica()?;
        trial.testbed.rest(&served.servers)?;
        Ok(served)
    }

    fn measure(
        &mut self,
        turn: &Turn<'_>,
        load: &str,
        verb: Verb,
        access: Access<'_>,
    ) -> Result<()> {
        let testbed = self.trial.testbed;
        let requests = testbed.contest.scaled(REQUESTS);
        let mut batch = self.strings.load(verb, requests);
        let primary = &self.servers[0];
        let mut client = primary.connect(self.trial.traffic, access)?;
        let mut elapsed_s = 0.0;
        let cpu_s = testbed.cost(&self.servers, &mut || {
            elapsed_s = primary.explain(batch.send(&mut client))?;
            self.await_replica()
        })?;
        turn.note(&format!("{load}, ops/s"), Better::Higher, requests as f64 / elapsed_s)?;
        turn.note_cpu_rate(load, requests as f64 / cpu_s)
    }

    fn await_replica(&self) -> Result<()> {
        match &self.servers[..] {
            [primary, _] => primary.await_replica(b"marker"),
            _ => Ok(()),
        }
    }

    fn confirm(&self) -> Result<()> {
        self.servers.iter().try_for_each(|server| self.strings.confirm(server))
    }
}
