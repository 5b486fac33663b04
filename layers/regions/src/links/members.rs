//! `REGION ADD`, `REMOVE`, `PAUSE` and `RESUME`.
//!
//! An addition locks one primary of each region, its *speaker*, in the order of the regions' names.
//! So concurrent additions on any shards of any sides run one after the other.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_primitives::sort;
use ferrokit_redis::Refusal;
use futures_util::future::{BoxFuture, join_all};
use tokio::time::{sleep, timeout};

use super::admission::{Party, Side, admit};
use super::examination::{Consent, examine};
use super::framing::Connection;
use super::handshake::Meeting;
use super::message::{Message, unexpected};
use super::primary::reason;
use super::{PeerState, Primary};
use crate::Result;
use crate::state::{Mesh, failure};

/// How long a command waits for servers that it can do without.
const PATIENCE: Duration = Duration::from_secs(3);
/// How long an addition waits behind others, each of which takes some round trips.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const PIPE_BYTES: usize = 64 << 10;

impl Primary {
    pub(crate) fn add(
        self: Arc<Self>,
        address: String,
        consent: Consent,
    ) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            let first = self.meet(&address, "", None).await?;
            let name = first.peer.name.clone();
            let announced = first.peer.servers.own.clone();
            if first.peer.writer == self.local.writer() {
                return Err(failure(format!("{address} is this server itself")));
            }
            if name == self.local.name() {
                return Err(failure(format!(
                    "the server at {address} has the same region name, {name}"
                )));
            }
            // The route must be there before the first link is dialed.
            let routes = self.record().routes_to(&name).to_vec();
            self.update(&|record| {
                record.add_route(&name, &address, &announced);
                Ok(())
            })
            .await?;
            if let Err(error) = Box::pin(self.negotiate(first, &consent)).await {
                self.update(&|record| {
                    record.routes.insert(name.clone(), routes.clone());
                    record.routes.retain(|_, routes| !routes.is_empty());
                    Ok(())
                })
                .await?;
                return Err(error);
            }
            self.state().redials += 1;
            tokio::join!(self.tell(&[]), self.await_link(&name));
            Ok(())
        })
    }

    pub(crate) fn remove(self: Arc<Self>, name: String) -> BoxFuture<'static, Result<()>> {
        Box::pin(async move {
            if self.refresh_slots().1.is_empty() {
                return Err(failure("this shard has no slots, and takes no part in the regions"));
            }
            let is_own = name == self.local.name();
            let before = self.record();
            let peers = before.peers().map(|(peer, _)| peer.as_str());
            let affected: Vec<&str> = peers.filter(|peer| is_own || *peer == name).collect();
            self.update(&|record| {
                let is_known = record.mesh.members.contains_key(&name);
                let can_remove = is_own || is_known && record.mesh.has(&record.name);
                if !can_remove {
                    return Err(no_such_region(&name));
                }
                if is_known {
                    let standing = record.mesh.standing(&name).removed(is_own, record.data_round());
                    record.mesh.raise(&name, standing);
                }
                Ok(())
            })
            .await?;
            self.site.secured().await?;
            self.tell(&affected).await;
            Ok(())
        })
    }

    pub(crate) fn pause(&self, name: &str, is_paused: bool) -> Result<()> {
        let mut state = self.state();
        if !state.record.has_peer(name) {
            return Err(no_such_region(name));
        }
        if is_paused {
            state.paused.insert(name.to_owned());
            state.sessions.of(name).filter_map(|it| it.link()).for_each(|link| link.end());
        } else {
            state.paused.remove(name);
            state.redials += 1;
        }
        Ok(())
    }

    /// Answers the questions before an addition. Acts as a speaker, if the other server asks for that.
    pub(super) async fn serve_addition(&self, mut connection: Connection) -> Result<()> {
        connection.input.silence_max = LOCK_WAIT_MAX;
        let mut admission = None;
        while let Ok(request) = connection.receive().await {
            let answer = match request {
                Message::Lock if admission.is_none() => {
                    admission = Some(self.admission.lock().await);
                    Message::Greeting(Box::new(self.greeting().await?))
                }
                Message::Enter(mesh) if admission.is_some() => match self.enter(&mesh).await {
                    Ok(()) => Message::Greeting(Box::new(self.greeting().await?)),
                    Err(error) => return connection.send(&Message::Refusal(reason(&error))).await,
                },
                Message::Question(question) => {
                    Message::Census(Box::pin(self.take_census(question)).await?)
                }
                Message::Seen(_) => Message::Seen(self.all_seen()),
                _ => return Err(unexpected()),
            };
            connection.send(&answer).await?;
        }
        Ok(())
    }

    async fn negotiate(self: &Arc<Self>, first: Meeting, consent: &Consent) -> Result<()> {
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        self.accept(Box::new(far));
        let itself = self.meet_on(Box::new(near), "", None).await?;
        let (own, other) = tokio::join!(self.survey(itself), self.survey(first));
        let mut own = own?;
        let mut other = other?;
        let mut speakers = [&mut own.speaker, &mut other.speaker];
        sort::by(&mut speakers, |one, other| one.peer.name.cmp(&other.peer.name));
        for speaker in speakers {
            speaker.connection.input.silence_max = LOCK_WAIT_MAX;
            speaker.ask(Message::Lock).await?;
        }
        let new_id = self.store.env().random.next_u64().max(1);
        let admission = admit(&Side::of(&own), &Side::of(&other), consent.kept(), new_id)?;
        let (mut guest, mut host) =
            if admission.is_own_guest { (own, other) } else { (other, own) };
        Box::pin(examine(&mut guest, &mut host, admission.hazards, consent)).await?;
        host.speaker.ask(Message::Enter(admission.mesh)).await?;
        guest.speaker.ask(Message::Enter(host.speaker.peer.mesh.clone())).await?;
        self.enter(&guest.speaker.peer.mesh).await
    }

    /// Asks all primaries of a server's region.
    async fn survey(&self, first: Meeting) -> Result<Party> {
        let name = first.peer.name.clone();
        let record = self.record();
        let addresses = first.peer.servers.other_primaries().map(|it| record.route(&name, it));
        let mut meetings = self.meet_all(addresses.map(|address| (address, "")).collect()).await;
        meetings.push(first);
        meetings.retain(|meeting| meeting.peer.name == name && !meeting.peer.slots.is_empty());
        sort::by_key(&mut meetings, |meeting| {
            (meeting.peer.has_peers(), meeting.peer.slots.contains(0))
        });
        let speaker = meetings.pop();
        let speaker =
            speaker.ok_or_else(|| failure(format!("no primary of region {name} answers")))?;
        Ok(Party { speaker, others: meetings })
    }

    async fn enter(&self, mesh: &Mesh) -> Result<()> {
        let (_, slots) = self.refresh_slots();
        if slots.is_empty() {
            return Ok(());
        }
        self.update(&|record| {
            record.enter(mesh, &slots)?;
            if record.mesh.id != mesh.id {
                return Err(failure(format!(
                    "region {} has just joined another mesh",
                    record.name
                )));
            }
            Ok(())
        })
        .await?;
        self.site.committed().await
    }

    /// Greets the other shards of this region, and some regions. No link may be left to tell them.
    async fn tell(&self, regions: &[&str]) {
        let servers = self.site.servers();
        let known: Vec<_> = regions.iter().map(|it| (self.state().addresses_of(it), *it)).collect();
        let shards = servers.other_primaries().map(|it| (it.as_str(), self.local.name()));
        let mut targets: Vec<(&str, &str)> = shards.collect();
        for (addresses, region) in &known {
            targets.extend(addresses.iter().map(|address| (address.as_str(), *region)));
        }
        self.meet_all(targets).await;
    }

    /// Returns the servers that have answered in time, of some addresses and their regions.
    async fn meet_all(&self, targets: Vec<(&str, &str)>) -> Vec<Meeting> {
        let mut meetings = Vec::new();
        for (address, region) in targets {
            meetings.push(timeout(PATIENCE, self.meet(address, region, None)));
        }
        join_all(meetings).await.into_iter().flatten().flatten().collect()
    }

    /// Lets a small region be online when the command returns.
    async fn await_link(&self, name: &str) {
        let deadline = self.now() + PATIENCE;
        while self.now() < deadline && self.record().has_peer(name) {
            if matches!(self.state().state_of(name), PeerState::Online | PeerState::Paused) {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn no_such_region(name: &str) -> Refusal {
    failure(format!("no such region '{}'", name.escape_debug()))
}
