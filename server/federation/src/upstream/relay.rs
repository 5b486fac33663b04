//! Carries out an errand to an upstream. A write is sent at most once.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_protocol::{Protocol, Reply, Slot, slot_of};
use ferrokit_server_core::network::hops::Hops;
use tokio::time::sleep;

use super::errand::{Errand, Kind};
use super::health::Fault;
use super::pool::{Lease, Mode, within};
use super::{Sender, Upstream};

/// A client would follow these, and so pass this server by.
const REDIRECTIONS: [&[u8]; 3] = [b"-MOVED ", b"-ASK ", b"-REDIRECT "];
const REDIRECTED: &str =
    "ERR the upstream redirects the request; it must serve all its keys itself";
const MODE_CHANGED: &[u8] =
    b"-ERR SELECT and HELLO cannot come between WATCH and EXEC on the keys of an upstream\r\n";
/// After so many bytes of a pipeline's replies, the client must take them before more are read.
const PORTION_BYTES: usize = 1 << 20;

/// How far an errand has come.
#[derive(Default)]
pub(crate) struct Progress {
    answered: usize,
    /// The link on which the other replies wait.
    lease: Option<Lease>,
}

impl Progress {
    pub(crate) fn has_more(&self) -> bool {
        self.lease.is_some()
    }
}

/// A client's watches on an upstream. Their link serves nothing else until they end.
struct Watch {
    upstream: Arc<Upstream>,
    slots: BTreeSet<Slot>,
    /// `None` if a watch is lost, so that EXEC must fail.
    lease: Option<Lease>,
}

impl Drop for Watch {
    fn drop(&mut self) {
        if let Some(lease) = self.lease.take() {
            self.upstream.give_back(lease);
        }
    }
}

/// What a session keeps for upstreams.
#[derive(Default)]
pub(crate) struct Forwarder {
    /// How often the client's requests were forwarded before they came here.
    hops: Hops,
    upstream_watch: Option<Watch>,
    /// No WAIT covers such a write.
    pub(crate) has_written_upstream: bool,
}

impl Forwarder {
    /// The forwarder of a client with this name.
    pub(crate) fn of_client(name: &str) -> Self {
        Self { hops: Hops::of_client(name), ..Self::default() }
    }

    pub(crate) fn unwatch(&mut self) {
        self.upstream_watch = None;
    }

    pub(crate) fn watched_upstream(&self) -> Option<&Arc<Upstream>> {
        self.upstream_watch.as_ref().map(|watch| &watch.upstream)
    }

    pub(crate) fn slots_watched_upstream(&self) -> impl Iterator<Item = Slot> {
        self.upstream_watch.iter().flat_map(|watch| &watch.slots).copied()
    }

    /// Writes the next portion of the replies. If some parts have got an error of this server,
    /// returns it with their number.
    pub(crate) async fn relay(
        &mut self,
        sender: &Sender<'_>,
        errand: &Errand,
        progress: &mut Progress,
        reply: &mut Reply,
    ) -> Option<(String, u64)> {
        let upstream = &errand.upstream;
        if !progress.has_more() {
            self.has_written_upstream |= errand.writes;
            upstream.health.requests.fetch_add(errand.parts.len() as u64, Ordering::Relaxed);
        }
        let mut replies = Vec::new();
        let relaying = async {
            let why = "it has made too many hops; the routes form a loop";
            let hops = self.hops.next().ok_or_else(|| Fault::Refused(why.into()))?;
            let mode = Mode { protocol: sender.protocol, database: sender.database, hops };
            let trip = Trip { sender, upstream, errand, mode };
            match errand.kind {
                Kind::Watch => replies.push(trip.watch(&mut self.upstream_watch).await?),
                Kind::Exec => replies.push(trip.exec(self.upstream_watch.take()).await?),
                Kind::Pipeline => trip.pipeline(progress, &mut replies).await?,
            }
            Ok(())
        };
        let outcome: Result<(), Fault> = relaying.await;
        progress.answered += replies.len();
        for answer in replies {
            match REDIRECTIONS.iter().any(|start| answer.starts_with(start)) {
                true => reply.error(REDIRECTED),
                false => reply.raw(&answer),
            }
        }
        let fault = outcome.err()?;
        let unanswered = errand.parts.len().saturating_sub(progress.answered) as u64;
        upstream.note_fault(&fault, unanswered);
        let text = fault.text(&upstream.url.name);
        (0..unanswered).for_each(|_| reply.error(&text));
        Some((text, unanswered))
    }
}

/// An errand on its way.
struct Trip<'t> {
    sender: &'t Sender<'t>,
    upstream: &'t Arc<Upstream>,
    errand: &'t Errand,
    mode: Mode,
}

impl Trip<'_> {
    async fn pipeline(
        &self,
        progress: &mut Progress,
        replies: &mut Vec<Vec<u8>>,
    ) -> Result<(), Fault> {
        if let Some(lease) = progress.lease.take() {
            return self.portion(lease, progress, replies).await;
        }
        let _turn = match self.errand.may_block {
            true => None,
            false => Some(self.upstream.turn(self.sender).await?),
        };
        // Only once, since the request itself may be what ends the link.
        let mut may_repeat = !self.errand.writes && !self.errand.may_block;
        loop {
            let lease = self.lease().await?;
            let Err(fault) = self.portion(lease, progress, replies).await else { return Ok(()) };
            if fault.is_timeout() || !std::mem::take(&mut may_repeat) {
                return Err(fault);
            }
            replies.clear();
        }
    }

    async fn portion(
        &self,
        mut lease: Lease,
        progress: &mut Progress,
        replies: &mut Vec<Vec<u8>>,
    ) -> Result<(), Fault> {
        self.exchange(&mut lease, progress.answered, replies).await?;
        if progress.answered + replies.len() < self.errand.parts.len() {
            progress.lease = Some(lease);
        } else {
            self.upstream.give_back(lease);
        }
        Ok(())
    }

    async fn watch(&self, watch: &mut Option<Watch>) -> Result<Vec<u8>, Fault> {
        let is_first = watch.is_none();
        let watch = watch.get_or_insert_with(|| Watch {
            upstream: Arc::clone(self.upstream),
            slots: BTreeSet::new(),
            lease: None,
        });
        watch.slots.extend(self.errand.awaited_keys.iter().map(|key| slot_of(key)));
        let mut lease = match watch.lease.take() {
            Some(lease) if lease.mode == self.mode => lease,
            Some(_) => return Ok(MODE_CHANGED.to_vec()),
            None if is_first => self.lease().await?,
            // EXEC fails in any case.
            None => return Ok(b"+OK\r\n".to_vec()),
        };
        lease.has_watches = true;
        let reply = self.last_reply(&mut lease).await?;
        watch.lease = (!reply.starts_with(b"-")).then_some(lease);
        Ok(reply)
    }

    async fn exec(&self, watch: Option<Watch>) -> Result<Vec<u8>, Fault> {
        let aborted = || match self.mode.protocol {
            Protocol::Resp2 => b"*-1\r\n".to_vec(),
            Protocol::Resp3 => b"_\r\n".to_vec(),
        };
        let _turn = match watch {
            Some(_) => None,
            None => Some(self.upstream.turn(self.sender).await?),
        };
        let mut lease = match watch.map(|mut watch| watch.lease.take()) {
            Some(Some(lease)) if lease.mode == self.mode => lease,
            Some(Some(_)) => return Ok(MODE_CHANGED.to_vec()),
            Some(None) => return Ok(aborted()),
            None => self.lease().await?,
        };
        // Behind a refused MULTI, the commands would run one by one.
        match lease.confirm(self.sender, "MULTI").await {
            Err(Fault::Unreachable(_)) if lease.has_watches => return Ok(aborted()),
            outcome => outcome?,
        }
        let reply = self.last_reply(&mut lease).await?;
        // After a refused EXEC, the link may still be within its transaction.
        if !reply.starts_with(b"-") {
            lease.has_watches = false;
            self.upstream.give_back(lease);
        }
        Ok(reply)
    }

    async fn lease(&self) -> Result<Lease, Fault> {
        self.upstream.lease(self.sender, self.mode).await
    }

    async fn last_reply(&self, lease: &mut Lease) -> Result<Vec<u8>, Fault> {
        let mut replies = Vec::new();
        self.exchange(lease, 0, &mut replies).await?;
        Ok(replies.pop().unwrap_or_default())
    }

    /// Sends the errand unless some parts are answered, and reads further replies.
    async fn exchange(
        &self,
        lease: &mut Lease,
        answered: usize,
        replies: &mut Vec<Vec<u8>>,
    ) -> Result<(), Fault> {
        let parts = &self.errand.parts[answered..];
        let mut requests = Vec::new();
        if answered == 0 {
            parts.iter().for_each(|part| requests.extend_from_slice(&part.bytes));
        }
        let count = parts.iter().map(|part| part.count).sum();
        let portion_bytes =
            if self.errand.kind == Kind::Pipeline { PORTION_BYTES } else { usize::MAX };
        let bytes_max = self.sender.reply_bytes_max;
        let ask = lease.link.ask_into(&requests, count, bytes_max, portion_bytes, replies);
        let outcome = if self.errand.may_block {
            tokio::select! {
                biased;
                outcome = ask => outcome,
                error = Box::pin(self.silence()) => Err(error),
            }
        } else {
            within(self.sender, ask).await
        };
        match &outcome {
            Ok(()) => self.upstream.note_answer(),
            // They have probably met the same fate, and each would lose another write.
            Err(_) => self.upstream.close_idle_links(),
        }
        outcome.map_err(Fault::Lost)
    }

    /// Completes when the upstream stops answering. A command that waits has no time limit of its
    /// own, so another link probes.
    async fn silence(&self) -> io::Error {
        let answers = || self.upstream.health.answers.load(Ordering::Relaxed);
        loop {
            let before = answers();
            sleep(self.sender.time_limit()).await;
            if answers() != before {
                continue;
            }
            let probe = async {
                let mut lease = self.lease().await?;
                lease.confirm(self.sender, "PING").await?;
                self.upstream.give_back(lease);
                self.upstream.note_answer();
                Ok(())
            };
            if let Err(Fault::Unreachable(error)) = probe.await {
                return error;
            }
        }
    }
}
