//! Opens the links to an upstream, and keeps the idle ones.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_protocol::Protocol;
use ferrokit_redis_client::{Connection, Login, Requests};
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::network::hops::Hops;
use ferrokit_server_core::network::link::{Endpoint, GREETING_BYTES_MAX, connect};
use ferrokit_server_core::system::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use super::health::Fault;
use super::{Sender, Upstream};
use crate::parameters::upstreams::UpstreamUrl;

/// An older link is closed at the next use of its pool.
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);
/// So many errands may be on their way at a time, however small the pool is.
const TURNS_MIN: usize = 16;

/// What the greeting of a link has chosen. It never changes, so no write can follow a failed SELECT.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Mode {
    pub protocol: Protocol,
    pub database: u32,
    pub(super) hops: Hops,
}

/// A link that is logged in, and on which no reply is outstanding.
pub(super) struct Lease {
    pub(super) link: Connection,
    pub(super) mode: Mode,
    pub(super) has_watches: bool,
    worker: usize,
    idle_links_max: usize,
    used_at: Instant,
}

impl Lease {
    fn new(link: Connection, sender: &Sender<'_>, mode: Mode) -> Self {
        let idle_links_max = sender.pool_size();
        let worker = sender.worker;
        Self { link, mode, has_watches: false, worker, idle_links_max, used_at: Instant::now() }
    }

    /// Runs a command without arguments that must succeed before the client's requests are sent.
    pub(super) async fn confirm(
        &mut self,
        sender: &Sender<'_>,
        command: &str,
    ) -> Result<(), Fault> {
        let request = Requests::of(&[command.as_bytes()]);
        let replies = within(sender, self.link.ask(&request, GREETING_BYTES_MAX)).await;
        Fault::unless_accepted(command, &replies.map_err(Fault::Unreachable)?.concat())
    }
}

#[derive(Default)]
pub(super) struct Pool {
    /// The oldest link is first.
    idle: Mutex<VecDeque<Lease>>,
    /// With their number, which follows a parameter.
    turns: Mutex<Option<(usize, Arc<Semaphore>)>>,
}

impl Pool {
    pub(crate) fn count(&self) -> usize {
        lock(&self.idle).len()
    }

    fn turns(&self, count: usize) -> Arc<Semaphore> {
        let mut turns = lock(&self.turns);
        turns.take_if(|(known, _)| *known != count);
        let (_, semaphore) = turns.get_or_insert_with(|| (count, Arc::new(Semaphore::new(count))));
        Arc::clone(semaphore)
    }

    fn take(&self, mode: Mode) -> Option<Lease> {
        let mut idle = lock(&self.idle);
        while idle.front().is_some_and(|oldest| oldest.used_at.elapsed() > IDLE_TIME_MAX) {
            idle.pop_front();
        }
        loop {
            let index = idle.iter().rposition(|lease| lease.mode == mode)?;
            let mut lease = idle.remove(index)?;
            if lease.link.is_silent() {
                return Some(lease);
            }
        }
    }
}

impl Upstream {
    pub(crate) fn retire(&self) {
        self.is_retired.store(true, Ordering::Relaxed);
        self.close_idle_links();
    }

    /// Waits until fewer errands are on their way than the pool has room for. Each further one would
    /// open a link and close it again, until the machine has no ports left.
    pub async fn turn(&self, sender: &Sender<'_>) -> Result<OwnedSemaphorePermit, Fault> {
        let turns = self.pools[sender.worker].turns(sender.pool_size().max(TURNS_MIN));
        let turn = async { turns.acquire_owned().await.map_err(io::Error::other) };
        within(sender, turn).await.map_err(Fault::Unreachable)
    }

    pub(super) fn close_idle_links(&self) {
        self.pools.iter().for_each(|pool| lock(&pool.idle).clear());
    }

    /// An idle link without watches, or a new one.
    pub(super) async fn lease(&self, sender: &Sender<'_>, mode: Mode) -> Result<Lease, Fault> {
        if let Some(mut lease) = self.pools[sender.worker].take(mode)
            && (!lease.has_watches || lease.confirm(sender, "UNWATCH").await.is_ok())
        {
            return Ok(Lease::new(lease.link, sender, mode));
        }
        if self.is_down() {
            return Err(Fault::Unreachable(ErrorKind::NotConnected.into()));
        }
        // Boxed, because the state of TLS is large.
        let opened = within(sender, Box::pin(self.open(sender.settings, mode))).await;
        let link = opened.inspect_err(|_| self.note_down()).map_err(Fault::Unreachable)??;
        self.health.connects.fetch_add(1, Ordering::Relaxed);
        Ok(Lease::new(link, sender, mode))
    }

    pub(super) fn give_back(&self, lease: Lease) {
        let mut idle = lock(&self.pools[lease.worker].idle);
        if self.is_retired.load(Ordering::Relaxed) {
            return;
        }
        let surplus = (idle.len() + 1).saturating_sub(lease.idle_links_max);
        idle.push_back(Lease { used_at: Instant::now(), ..lease });
        idle.drain(..surplus);
    }

    /// The inner error is the upstream's own refusal.
    async fn open(&self, settings: &Settings, mode: Mode) -> io::Result<Result<Connection, Fault>> {
        let UpstreamUrl { host, port, uses_tls, tls_name, user, password, .. } = &self.url;
        let database = mode.database.to_string();
        let login = password.as_ref().map(|password| Login::new(user, password));
        let mut greeting = Vec::from_iter(login.as_ref().map(Login::words));
        greeting.push(mode.hops.hello(mode.protocol).into());
        if mode.database != 0 {
            greeting.push(vec![b"SELECT", database.as_bytes()]);
        }
        let mut requests = Requests::default();
        greeting.iter().for_each(|words| requests.add(words));
        let tls_name = tls_name.as_ref();
        let endpoint = Endpoint { host, port: *port, uses_tls: *uses_tls, tls_name };
        let mut link = connect(settings, endpoint).await?;
        let replies = link.ask(&requests, GREETING_BYTES_MAX).await?;
        let accepted = greeting.iter().zip(replies).try_for_each(|(words, reply)| {
            // Redis 5 has no HELLO, and speaks RESP2.
            let is_needless = words[0] == b"HELLO"
                && mode.protocol == Protocol::Resp2
                && reply.starts_with(b"-ERR unknown command");
            let command = String::from_utf8_lossy(words[0]);
            if is_needless { Ok(()) } else { Fault::unless_accepted(&command, &reply) }
        });
        Ok(accepted.map(|()| link))
    }
}

pub(super) async fn within<T>(
    sender: &Sender<'_>,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    timeout(sender.time_limit(), work).await?
}
