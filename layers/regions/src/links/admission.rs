//! Decides which mesh two regions have after `REGION ADD`.

use super::handshake::Meeting;
use super::message::Greeting;
use crate::Result;
use crate::crdt::{Epoch, Writer};
use crate::state::{About, Mesh, Round, Slots, failure};

const MEMBERS_MAX: usize = 64;
/// The founding round lies this far above those of the shards that have answered. A shard that
/// was not reachable needs months of writes to be further ahead.
const FOUNDING_EPOCHS: u64 = 1 << 20;

/// The primaries of one of the two regions.
pub(super) struct Party {
    /// The one that is locked for the addition.
    pub(super) speaker: Meeting,
    /// The others that have answered.
    pub(super) others: Vec<Meeting>,
}

/// What they have said.
pub(super) struct Side<'a> {
    speaker: &'a Greeting,
    others: &'a [Meeting],
}

/// The outcome of an addition.
pub(super) struct Admission {
    pub(super) mesh: Mesh,
    /// Whether the region that got the command is the one that joins.
    pub(super) is_own_guest: bool,
    pub(super) hazards: Hazards,
}

/// How an older value could replace a newer one.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Hazards {
    /// Both sides have data of their own, and those of the guest yield.
    pub(super) adopts: bool,
    /// The guest returns, and the host has forgotten the times of its changes since. So a late
    /// change of the guest wins.
    pub(super) has_forgotten: bool,
}

impl<'a> Side<'a> {
    pub(super) fn of(party: &'a Party) -> Self {
        Self { speaker: &party.speaker.peer, others: &party.others }
    }

    fn primaries(&self) -> impl Iterator<Item = &Greeting> {
        self.others.iter().map(|meeting| &meeting.peer).chain([self.speaker])
    }

    fn has_data(&self) -> bool {
        self.primaries().any(|primary| primary.has_data)
    }

    fn has_writer(&self, writer: Writer) -> bool {
        self.primaries().any(|primary| primary.writer == writer)
    }

    /// Makes the region a member.
    fn add_to(&self, mesh: &mut Mesh) {
        let Greeting { name, scope, servers, .. } = self.speaker;
        let member = mesh.raise(name, mesh.standing(name).added());
        let version = member.about.version.saturating_add(1);
        member.about = About { version, scope: scope.clone(), addresses: servers.addresses() };
    }
}

/// `new_id` is for a mesh that has to be founded. Of two regions without peers, `kept` is the host.
pub(super) fn admit(
    own: &Side<'_>,
    other: &Side<'_>,
    kept: Option<&str>,
    new_id: u64,
) -> Result<Admission> {
    let is_same = own.speaker.mesh.id == other.speaker.mesh.id;
    let mut joined = own.speaker.mesh.clone();
    joined.join(&other.speaker.mesh);
    let is_member = |side: &Side<'_>| is_same && joined.has(&side.speaker.name);
    let is_own_guest = match (is_member(own), is_member(other)) {
        (true, true) => {
            return Ok(Admission { mesh: joined, is_own_guest: true, hazards: Hazards::default() });
        }
        (false, false) => joins_stranger(own, other, kept)?,
        (is_own_member, _) => !is_own_member,
    };
    let (guest, host) = if is_own_guest { (own, other) } else { (other, own) };
    let name = &guest.speaker.name;
    let mut linked = host.speaker.linked.iter().filter(|(_, region)| *region == name);
    if !is_same && linked.any(|(writer, _)| !guest.has_writer(*writer)) {
        return Err(failure(format!("another region with the name {name} is online in the mesh")));
    }
    let mut mesh = host.speaker.mesh.clone();
    if is_same {
        mesh.raise(name, joined.standing(name));
    }
    if !mesh.has_peers_of(&host.speaker.name) {
        found(&mut mesh, host, guest, new_id);
    }
    let returns = mesh.id == guest.speaker.mesh.id;
    if returns {
        check_return(guest.speaker, host.speaker, joined.standing(name).removed_in)?;
    }
    let has_left = keeps_data(guest.speaker);
    let is_outdated =
        guest.speaker.data_round().is_outdated_by(host.speaker.round.max(mesh.founded));
    let hazards = Hazards {
        adopts: (!returns || has_left) && guest.has_data() && host.has_data(),
        has_forgotten: returns && (has_left || is_outdated),
    };
    guest.add_to(&mut mesh);
    if mesh.peers_of(name).count() >= MEMBERS_MAX {
        return Err(failure(format!("a mesh has at most {MEMBERS_MAX} regions")));
    }
    Ok(Admission { mesh, is_own_guest, hazards })
}

/// A removed region gives up its data for that of the members, so theirs must not be older.
fn check_return(guest: &Greeting, host: &Greeting, removed_in: Round) -> Result<()> {
    let name = &guest.name;
    if keeps_data(guest) || !removed_in.min(host.data_round()).is_outdated_by(guest.data_round()) {
        return Ok(());
    }
    Err(failure(format!(
        "region {name} would lose data that {} may lack: send it REGION REMOVE {name}, and then \
         add it as a newcomer",
        host.name
    )))
}

/// Returns whether a region that returns has left by itself, and so brings its data as a newcomer.
fn keeps_data(guest: &Greeting) -> bool {
    !guest.has_peers() && !guest.mesh.has_removed(&guest.name)
}

/// Returns whether `own` joins `other`, rather than the other way round.
fn joins_stranger(own: &Side<'_>, other: &Side<'_>, kept: Option<&str>) -> Result<bool> {
    match (own.speaker.has_peers(), other.speaker.has_peers()) {
        (true, true) => Err(failure(format!(
            "regions {} and {} belong to different meshes: one must first leave its own, by \
             REGION REMOVE with its name",
            own.speaker.name, other.speaker.name
        ))),
        (false, false) if kept.is_some() => Ok(kept != Some(&own.speaker.name)),
        (false, false) => Ok(other.has_data() || !own.has_data()),
        (has_own_peers, _) => Ok(!has_own_peers),
    }
}

/// The shards of a region without peers have advanced alone, and need a common round again.
fn found(mesh: &mut Mesh, host: &Side<'_>, guest: &Side<'_>, new_id: u64) {
    // The last member keeps its mesh, so that the removed ones can return as outdated.
    if !mesh.has(&host.speaker.name) {
        *mesh = Mesh { id: new_id, ..Mesh::default() };
    }
    let rounds = host.primaries().chain(guest.primaries()).map(|primary| primary.round);
    let highest = rounds.fold(mesh.founded, Round::max);
    mesh.founded = Round::first_of(Epoch(highest.epoch().0 + FOUNDING_EPOCHS));
    mesh.founder.clone_from(&host.speaker.name);
    mesh.entered = Slots::default();
    host.add_to(mesh);
}
