//! The start of a connection. Each side greets, learns from the other's greeting, and then comes to
//! the same verdict from the two.

use std::sync::Arc;

use super::framing::{Connection, in_time};
use super::message::{Greeting, Hello, Message, Rank, unexpected};
use super::primary::{has_data, reason};
use super::{Primary, Servers, Stream};
use crate::Result;
use crate::state::{Slots, failure};

/// A connection on which both sides have greeted.
pub(super) struct Meeting {
    pub(super) connection: Connection,
    pub(super) own: Greeting,
    pub(super) peer: Greeting,
}

/// Answers a dial on a server that has no open region, such as a replica, with the servers of the
/// region `name`. It needs a tokio runtime with timers.
pub async fn redirect(stream: Box<dyn Stream>, name: &str, servers: Servers) {
    let greeting = Greeting { name: name.to_owned(), servers, ..Greeting::default() };
    let answering = async {
        let mut connection = Connection::new(stream, None)?;
        connection.receive().await?;
        connection.send(&Message::Greeting(Box::new(greeting))).await
    };
    if let Err(error) = answering.await {
        tracing::debug!("regions: {error}");
    }
}

impl Meeting {
    /// Sends a request, and takes the new greeting that answers it.
    pub(super) async fn ask(&mut self, request: Message) -> Result<()> {
        self.connection.send(&request).await?;
        let Message::Greeting(peer) = self.connection.receive().await? else {
            return Err(unexpected());
        };
        self.peer = *peer;
        Ok(())
    }
}

impl Primary {
    /// Serves a connection that another server has dialed.
    pub(crate) fn accept(self: &Arc<Self>, stream: Box<dyn Stream>) {
        let primary = Arc::clone(self);
        self.tasks.spawn(Box::pin(async move {
            if let Err(error) = primary.answer(stream).await {
                primary.report(None, &error);
            }
        }));
    }

    /// Dials an address, and exchanges greetings.
    pub(super) async fn meet(
        &self,
        address: &str,
        target: &str,
        rank: Option<Rank>,
    ) -> Result<Meeting> {
        let meeting = async {
            let stream = in_time(self.site.dial(address)).await?;
            self.meet_on(stream, target, rank).await
        };
        Box::pin(meeting).await.map_err(|error| failure(format!("{address}: {}", reason(&error))))
    }

    pub(super) async fn meet_on(
        &self,
        stream: Box<dyn Stream>,
        target: &str,
        rank: Option<Rank>,
    ) -> Result<Meeting> {
        let connection = Connection::new(stream, Some(Arc::clone(&self.local)))?;
        let own = self.greeting().await?;
        let hello = Hello { target: target.to_owned(), rank, greeting: own.clone() };
        let mut meeting = Meeting { connection, own, peer: Greeting::default() };
        meeting.ask(Message::Hello(Box::new(hello))).await?;
        Ok(meeting)
    }

    pub(super) async fn greeting(&self) -> Result<Greeting> {
        let has_data = has_data(&self.store, self.local.scope()).await?;
        let servers = self.site.servers();
        self.refresh_slots();
        let state = self.state();
        let record = &state.record;
        let links = state.sessions.iter().filter_map(|session| session.link());
        let answering = links.filter(|link| link.answers(self.now()));
        Ok(Greeting {
            name: record.name.clone(),
            servers,
            writer: self.local.writer(),
            term: state.term,
            slots: state.slots.clone(),
            gained: state.gained.clone(),
            scope: record.scope.clone(),
            mesh: record.mesh.clone(),
            round: record.round,
            stale: record.stale.clone(),
            heard: record.hearing.heard.clone(),
            has_data,
            paused: state.paused.iter().cloned().collect(),
            linked: answering.map(|link| (link.peer.writer, link.peer.name.clone())).collect(),
        })
    }

    /// Takes a greeting's news of the mesh, and notices if this store is outdated.
    pub(super) async fn learn_from(&self, peer: &Greeting) -> Result<()> {
        let (_, slots) = self.refresh_slots();
        let takes_part = !peer.slots.is_empty();
        if takes_part && !slots.is_empty() {
            self.update(&|record| {
                let was_joining = record.is_joining();
                record.learn(&peer.name, &peer.mesh, &slots)?;
                if record.is_joining() && !was_joining {
                    self.check_join(&slots)?;
                }
                let is_peer = record.mesh.id == peer.mesh.id
                    && record.has_peer(&peer.name)
                    && record.mesh.standing(&peer.name) == peer.mesh.standing(&peer.name)
                    && record.mesh.founded == peer.mesh.founded;
                if is_peer && record.round.is_outdated_by(peer.data_round()) {
                    record.outdate();
                }
                Ok(())
            })
            .await?;
        }
        let mut state = self.state();
        let is_stranger = takes_part && peer.mesh.id != state.record.mesh.id;
        if let Some(contact) = state.contact(&peer.name).filter(|_| !is_stranger) {
            contact.addresses = peer.servers.addresses();
            if takes_part {
                contact.has_paused = peer.paused.iter().any(|name| name == self.local.name());
            }
        }
        Ok(())
    }

    /// Runs a link, if the greetings allow one.
    pub(super) async fn link(&self, meeting: Meeting, rank: Rank) -> Result<()> {
        let Meeting { connection, own, peer } = meeting;
        if !can_link(&own, &peer)? {
            return Ok(());
        }
        Box::pin(self.run_link(connection, own, peer, rank)).await
    }

    /// A wrong directory must not spread its keys unasked. The shards of a cluster cannot tell,
    /// because they learn of an addition from greetings.
    fn check_join(&self, slots: &Slots) -> Result<()> {
        let is_being_added = self.admission.try_lock().is_err();
        if is_being_added || !self.began_with_data || !slots.is_all() {
            return Ok(());
        }
        Err(failure(format!(
            "region {} has started with keys that are not from these regions: start it on an \
             empty store, or share the keys by REGION ADD",
            self.local.name()
        )))
    }

    async fn answer(&self, stream: Box<dyn Stream>) -> Result<()> {
        let mut connection = Connection::new(stream, Some(Arc::clone(&self.local)))?;
        let (hello, own) = match self.take_hello(&mut connection).await {
            Ok(greetings) => greetings,
            Err(error) => {
                connection.send(&Message::Refusal(reason(&error))).await.ok();
                return Err(error);
            }
        };
        let Hello { target, rank, greeting: peer } = hello;
        let Some(rank) = rank else { return self.serve_addition(connection).await };
        let name = peer.name.clone();
        if target == own.name
            && let Err(error) = self.link(Meeting { connection, own, peer }, rank).await
        {
            self.report(Some(&name), &error);
        }
        Ok(())
    }

    async fn take_hello(&self, connection: &mut Connection) -> Result<(Hello, Greeting)> {
        let Message::Hello(hello) = connection.receive().await? else { return Err(unexpected()) };
        if hello.target == self.local.name() {
            self.learn_from(&hello.greeting).await?;
        }
        let own = self.greeting().await?;
        connection.send(&Message::Greeting(Box::new(own.clone()))).await?;
        Ok((*hello, own))
    }
}

/// Returns `false` if nothing is wrong but there is no link now. One side may just have learned
/// that it must copy, and will dial again.
fn can_link(own: &Greeting, peer: &Greeting) -> Result<bool> {
    if own.slots.is_empty() || peer.slots.is_empty() {
        return Ok(false);
    }
    if own.mesh.id != peer.mesh.id {
        let address = &peer.servers.own;
        return Err(failure(format!("the server at {address} belongs to another mesh of regions")));
    }
    let mut agrees = own.mesh.founded == peer.mesh.founded;
    for (one, other) in [(own, peer), (peer, own)] {
        let name = &one.name;
        if !one.mesh.standing(name).max(other.mesh.standing(name)).is_member() {
            return Err(failure(format!("region {name} was removed; REGION ADD adds it again")));
        }
        agrees &= one.mesh.standing(name) >= other.mesh.standing(name);
        agrees &= !one.paused.contains(&other.name);
        agrees &= !(one.is_live() && one.round.is_outdated_by(other.data_round()));
    }
    Ok(agrees)
}
