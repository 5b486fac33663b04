//! [`Pair`]: two linked regions of one server each.

use ferrokit_engine::Result;
use rand::rngs::SmallRng;

use crate::contest::{Contest, Turn};
use crate::server::testbed::{Batch, Instance, Testbed};

/// The prefixes have one length, so the keys have one size.
pub(super) const SHARED: &str = "s:";
pub(super) const LOCAL: &str = "l:";
pub(super) const KEYS: usize = 100_000;
pub(super) const VALUE: &[u8] = &[b'x'; 100];
pub(super) const LOOPBACK: &str = "127.0.0.1";
const HURRIED_SETTLE_MS: u32 = 200;

#[derive(Clone, Copy)]
pub(super) struct Setup<'a> {
    pub(super) testbed: &'a Testbed,
    pub(super) workers: u16,
    pub(super) settle_ms: u32,
}

pub(super) struct Pair<'a> {
    pub(super) contest: &'a Contest,
    pub(super) writer: Instance<'a>,
    pub(super) peer: Instance<'a>,
    rng: SmallRng,
}

impl<'a> Pair<'a> {
    /// The regions reach each other at `host`.
    pub(super) fn start(setup: Setup<'a>, host: &str, arguments: &[&str]) -> Result<Self> {
        let testbed = setup.testbed;
        let workers = setup.workers.to_string();
        let start = |name| -> Result<Instance<'a>> {
            let usual = ["--region", name, "--region-prefixes", SHARED, "--workers", &workers];
            let server = testbed.start(testbed.own(), &[&usual, arguments].concat())?;
            server.ask(&format!("CONFIG SET region-announce {host}:{}", server.address.port()))?;
            Ok(server)
        };
        let contest = &testbed.contest;
        let writer = start("writer")?;
        let peer = start("peer")?;
        let pair = Self { contest, writer, peer, rng: contest.rng() };
        pair.set_settle_time(setup.settle_ms)?;
        pair.writer.ask(&format!("REGION ADD {host} {}", pair.peer.address.port()))?;
        pair.await_online()?;
        Ok(pair)
    }

    pub(super) fn turn(&self, round: usize) -> Turn<'a> {
        self.contest.turn(round, self.writer.name)
    }

    /// Requests as of [`Batch::random`]. The `@` in `command` stands for `prefix`.
    pub(super) fn load(&mut self, command: &str, prefix: &str, requests: usize) -> Batch {
        let keys = self.contest.scaled(KEYS);
        Batch::random(&command.replace('@', prefix), VALUE, keys, requests, &mut self.rng)
    }

    pub(super) fn set_settle_time(&self, millis: u32) -> Result<()> {
        let command = format!("CONFIG SET region-settle-time {millis}");
        [&self.writer, &self.peer].iter().try_for_each(|server| server.ask(&command).map(drop))
    }

    pub(super) fn await_online(&self) -> Result<()> {
        self.await_both("the regions are online", 20, &|server| {
            let info = server.ask("INFO regions")?;
            Ok(info.contains("region_state:live") && info.contains("state=online"))
        })
    }

    pub(super) fn sync(&self) -> Result<()> {
        self.await_both("the regions have each other's writes", 0, &|server| {
            Ok(server.ask("REGION WAIT 1 1000")? == "1")
        })
    }

    /// Shortens the settle time, and waits for its effect. The rounds and sweeps are the same as
    /// with a long one, without the idle time between them.
    pub(super) fn settle(&self) -> Result<()> {
        self.set_settle_time(HURRIED_SETTLE_MS)?;
        self.await_both("no shadow and no log is left", 200, &|server| {
            let left = ["region_shadow_entries", "region_log_commits"];
            Ok(server.control()?.sum("regions", &left)? == 0)
        })
    }

    fn await_both(
        &self,
        what: &str,
        pause_ms: u64,
        holds: &dyn Fn(&Instance<'_>) -> Result<bool>,
    ) -> Result<()> {
        self.contest.wait_until(what, pause_ms, &mut || {
            self.writer.check_alive()?;
            self.peer.check_alive()?;
            Ok(holds(&self.writer)? && holds(&self.peer)?)
        })
    }
}
