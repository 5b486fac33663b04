//! `ferrokit-server compare`: names the keys in which two running servers differ.
//!
//! It only reads, with commands that Redis, Valkey and this server all have. A key that differs is a
//! *suspect* at first, because a replica lags. It is named if it differs in every later look too.

mod arrays;
mod definitions;
mod graphs;
mod keys;
mod large_values;
mod module_values;
mod pair;
mod peer;
mod sketches;
mod streams;

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Duration;

use ferrokit_engine::{Env, Result, block_on};
use ferrokit_module::Module;
use ferrokit_server_core::server::program::show;

use self::definitions::{FEED, INDEX, Kind, Listed, PIPELINE, TENANT};
use self::pair::{Difference, Pair};
use self::peer::{Peer, Value};
use super::address::Address;
use super::progress::{Ticker, tell};
use super::{Arguments, Tool};

pub(crate) const TOOL: Tool = Tool {
    name: "compare",
    usage: "ADDRESS ADDRESS [OPTION]...",
    summary: "Names the keys in which two running servers differ",
    details: "\
An ADDRESS is HOST:PORT, or redis://[[USER]:PASSWORD@]HOST[:PORT]. Each server may be Redis, Valkey or
ferrokit-server. All databases and the libraries of functions are compared, and so are the names of
tenants, and the definitions of feeds, pipelines and indexes.
REDISCLI_AUTH supplies a password that a server demands and its ADDRESS lacks.
The exit code is 0 if they are equal, 1 if they differ, and 2 after a failure.

  --tolerance MILLISECONDS  By how much two expiries may differ [default: 1000]
  --rechecks COUNT          How often a key that differs is read again [default: 5]
  --pause MILLISECONDS      The time before each of these reads [default: 500]
  --limit COUNT             Ends after so many differences [default: 1000]
  --contents                Compares as with Redis: the values of modules by their contents
",
    run,
};

const SCANNED_AT_ONCE: usize = 256;
/// Suspects are read again once they are so many, or their names so long.
const SUSPECTS_MAX: usize = 10_000;
const SUSPECT_BYTES_MAX: usize = 16 << 20;

fn run(arguments: Arguments, _: Vec<Module>) -> Result<ExitCode> {
    let env = Env::system();
    Ok(match Comparison::begin(arguments, &env).and_then(Comparison::run) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            tell(&format!("ferrokit-server: {error}"));
            ExitCode::from(2)
        }
    })
}

/// By name.
type Differences = BTreeMap<Vec<u8>, Difference>;

struct Comparison<'e> {
    env: &'e Env,
    pair: Pair<'e>,
    rechecks: u32,
    pause: Duration,
    limit: u32,
    ticker: Ticker<'e>,
    database: u32,
    suspects: Differences,
    suspect_bytes: usize,
    /// The keys of the first server.
    compared: u64,
    differences: u32,
    omissions: BTreeSet<String>,
}

impl<'e> Comparison<'e> {
    fn begin(mut arguments: Arguments, env: &'e Env) -> Result<Self> {
        let tolerance = arguments.number("--tolerance")?.unwrap_or(1000);
        let rechecks = arguments.number("--rechecks")?.unwrap_or(5);
        let pause = Duration::from_millis(arguments.number("--pause")?.unwrap_or(500).into());
        let limit = arguments.number("--limit")?.unwrap_or(1000);
        let by_contents = arguments.flag("--contents");
        if limit == 0 {
            return Err(arguments.refused("--limit is at least 1"));
        }
        let mut address = || {
            let word = arguments.first("an ADDRESS")?;
            Address::parse(&word).map_err(|why| arguments.refused(why))
        };
        let first = address()?;
        let second = address()?;
        arguments.finish()?;
        let peers = [Peer::connect(&first)?, Peer::connect(&second)?];
        let mut pair = Pair::new(peers, &*env.clock, tolerance.into())?;
        pair.has_redis |= by_contents;
        Ok(Self {
            env,
            pair,
            rechecks,
            pause,
            limit,
            ticker: Ticker::new(&*env.clock),
            database: 0,
            suspects: BTreeMap::new(),
            suspect_bytes: 0,
            compared: 0,
            differences: 0,
            omissions: BTreeSet::new(),
        })
    }

    /// Returns the number of differences.
    fn run(mut self) -> Result<u32> {
        let differing = self.pair.differing_libraries()?;
        self.settle_names("library", differing, &|pair| pair.differing_libraries())?;
        self.compare_definitions(&TENANT)?;
        self.compare_definitions(&PIPELINE)?;
        let mut databases = BTreeSet::new();
        for peer in &mut self.pair.peers {
            databases.extend(peer.used_databases()?);
            let uncompared = peer.uncompared()?;
            self.omissions.extend(uncompared.map(|it| format!("on {}: {it}", peer.name)));
        }
        for database in databases {
            self.database = database;
            self.compare_database()?;
        }
        if let Some(group) = &self.pair.tolerated {
            tell(&format!(
                "not counted: idle consumers and counters that Redis does not replicate, first in {group}"
            ));
        }
        self.omissions.iter().for_each(|omission| tell(&format!("not compared: {omission}")));
        let keys = self.compared;
        show(&match self.differences {
            0 => format!("equal: {keys} keys\n"),
            count if self.is_at_limit() => {
                format!("different: stopped after {count} differences\n")
            }
            count => format!("different: {count} differences, {keys} keys compared\n"),
        })?;
        Ok(self.differences)
    }

    fn compare_definitions(&mut self, kind: &Kind) -> Result<()> {
        let Listed { differing, omission } = self.pair.compare_definitions(kind)?;
        self.omissions.extend(omission);
        self.settle_names(kind.name, differing, &|pair| {
            Ok(pair.compare_definitions(kind)?.differing)
        })
    }

    /// Reports those that differ in every later look too.
    fn settle_names(
        &mut self,
        kind: &str,
        mut differing: Differences,
        look: &dyn Fn(&mut Pair<'_>) -> Result<Differences>,
    ) -> Result<()> {
        for _ in 0..self.rechecks {
            if differing.is_empty() {
                break;
            }
            self.wait();
            let again = look(&mut self.pair)?;
            differing.retain(|name, _| again.contains_key(name));
        }
        for (name, difference) in differing {
            self.report(&format!("{kind} \"{}\": {difference}", name.escape_ascii()))?;
        }
        Ok(())
    }

    fn compare_database(&mut self) -> Result<()> {
        for peer in &mut self.pair.peers {
            if !peer.select(self.database)? {
                let line =
                    format!("database {}: {} has no such database", self.database, peer.name);
                return self.report(&line);
            }
        }
        self.compare_definitions(&FEED)?;
        self.compare_definitions(&INDEX)?;
        for side in [0, 1] {
            let mut cursor = b"0".to_vec();
            while !self.is_at_limit() {
                let count = SCANNED_AT_ONCE.to_string();
                let peer = &mut self.pair.peers[side];
                let reply = peer.ask(&[b"SCAN", &cursor, b"COUNT", count.as_bytes()])?;
                let (next, found) = peer.scan_step(reply)?;
                let found: Vec<&[u8]> = found.iter().map(Value::bytes).collect();
                for found in found.chunks(2 * SCANNED_AT_ONCE) {
                    self.compare_found(side, found)?;
                }
                cursor = next;
                if cursor == b"0" {
                    break;
                }
            }
        }
        self.settle_suspects()
    }

    /// Of the second server's keys, only those that the first lacks are still to be found.
    fn compare_found(&mut self, side: usize, found: &[&[u8]]) -> Result<()> {
        let differing = if side == 0 {
            self.compared += found.len() as u64;
            self.pair.differing_keys(found)?
        } else {
            self.pair.keys_missing_on_first(found)?
        };
        for (key, difference) in differing {
            self.suspect_bytes += key.len();
            self.suspects.insert(key.to_vec(), difference);
        }
        if self.suspects.len() >= SUSPECTS_MAX || self.suspect_bytes >= SUSPECT_BYTES_MAX {
            self.settle_suspects()?;
        }
        let Self { database, compared, .. } = *self;
        self.ticker.tell_if_due(|| format!("database {database}, {compared} keys compared"));
        Ok(())
    }

    fn settle_suspects(&mut self) -> Result<()> {
        let mut suspects = std::mem::take(&mut self.suspects);
        self.suspect_bytes = 0;
        for _ in 0..self.rechecks {
            if suspects.is_empty() {
                break;
            }
            self.wait();
            let names: Vec<&[u8]> = suspects.keys().map(Vec::as_slice).collect();
            let mut still = BTreeMap::new();
            for names in names.chunks(SCANNED_AT_ONCE) {
                for (key, difference) in self.pair.differing_keys(names)? {
                    still.insert(key.to_vec(), difference.after(&suspects[key]));
                }
            }
            suspects = still;
        }
        for (key, difference) in suspects {
            let database = self.database;
            self.report(&format!(
                "database {database}, key \"{}\": {difference}",
                key.escape_ascii()
            ))?;
        }
        Ok(())
    }

    fn wait(&self) {
        block_on(self.env.timer.sleep(self.pause));
    }

    fn is_at_limit(&self) -> bool {
        self.differences >= self.limit
    }

    fn report(&mut self, line: &str) -> Result<()> {
        if self.is_at_limit() {
            return Ok(());
        }
        self.differences += 1;
        show(&format!("{line}\n"))
    }
}
